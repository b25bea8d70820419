//! Merges the tool, prompt or resource lists of all servers, filtered to the entries that the client may see.
//!
//! A `Link` reaches one server of the route. `namings` has one element for each server, which says whether its names
//! get a prefix. A *subject* is the tool, prompt, resource or task that a message names.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hashbrown::HashSet;
use http::Response;
use serde_json::json;
use serde_json::value::RawValue;
use tollgate_api::mcp::{Fields, Naming, Page, Subject, UNKNOWN_METHOD, add_stateless_meta, merge_pages};
use tollgate_pipeline::CheckedMessage;

use super::context::McpContext;
use super::gather::{gather, probe};
use super::link::Link;
use super::list_cache::ListKey;
use super::response::result_response;
use super::transport::{Failure, SHORT_TIMEOUT, negotiate};
use tollgate_pipeline::Unmetered;
use tollgate_pipeline::refusal::Refusal;

/// The max number of pages read from one server for one list response.
const MAX_PAGES: usize = 100;

impl McpContext {
    /// Handles a request for a list. Servers that fail are left out, unless all do.
    pub(super) async fn list(
        self: &Arc<Self>,
        request: &CheckedMessage,
    ) -> Result<Response<Unmetered>, Refusal> {
        let links = self.links(request);
        let mut outcomes =
            gather(&links, SHORT_TIMEOUT, |link| async move { link.list(request).await }).await;
        for (link, outcome) in links.iter().zip(&mut outcomes) {
            if let Err(Failure::SignIn(need)) = outcome {
                *outcome = Ok(link.page_without_sign_in(request.method(), need));
            }
        }
        // Fail if a server's authentication challenge has to reach the client.
        self.check_token(&links, &outcomes)?;

        // Probe the servers that failed: repeat the request in the background, and notify listening clients when it
        // succeeds. A request with a cursor is not repeated, because the cursor may be the client's mistake.
        if request.params().get("cursor").is_none() {
            for (link, outcome) in links.iter().zip(&outcomes) {
                match outcome {
                    // Retries cannot fix a missing token or an unsupported method.
                    Ok(_) | Err(Failure::Challenge(..)) => {}
                    Err(Failure::Rejected(error)) if error.error_code() == Some(UNKNOWN_METHOD) => {}
                    Err(_) => probe(link.clone(), request.clone()),
                }
            }
        }
        if !links.is_empty() && outcomes.iter().all(Result::is_err) {
            return self.first_failure(&links, outcomes, request);
        }

        let is_complete = outcomes.iter().all(Result::is_ok);
        let mut pages: Vec<Page> = outcomes.into_iter().flatten().collect();
        // Servers without a prefix can list the same name. Only the first entry is kept.
        if self.namings.iter().filter(|naming| !naming.is_prefixed).count() > 1 {
            let mut seen = HashSet::new();
            for page in &mut pages {
                page.entries.retain(|entry| seen.insert(entry_name(request.method(), entry)));
            }
        }
        Ok(result_response(
            request,
            &merge_pages(request.method(), pages, (self.client.is_stateless, is_complete)),
        ))
    }

    /// Returns the index of the server that owns `subject`, and that server's name for it. If several may, it is the
    /// first that lists the name. If none lists it, it is the first candidate.
    pub(super) async fn find_owner(self: &Arc<Self>, subject: &Subject) -> Option<(usize, Subject)> {
        let mut owners = self.owners(subject);
        if owners.len() < 2 {
            return owners.pop();
        }
        let method = if matches!(subject, Subject::Tool(_)) { "tools/list" } else { "prompts/list" };
        let request = self.own_request(method);
        let links: Vec<Link> = owners.iter().map(|(index, _)| self.link(*index)).collect();
        let request = &request;
        let pages =
            Box::pin(gather(&links, SHORT_TIMEOUT, |link| async move { link.list(request).await })).await;
        let has_name =
            |page: &Page| page.entries.iter().any(|entry| entry_name(method, entry) == subject.text());
        let position = pages.iter().position(|page| page.as_ref().is_ok_and(has_name));
        Some(owners.swap_remove(position.unwrap_or(0)))
    }

    /// A request without parameters that the gateway sends for this client.
    pub(super) fn own_request(&self, method: &str) -> CheckedMessage {
        let mut request = CheckedMessage::request(&negotiate::request_id(), method, &json!({}));
        if self.client.is_stateless {
            add_stateless_meta(&mut request, &self.client.capabilities);
        }
        request
    }
}

fn entry_name(method: &str, entry: &RawValue) -> String {
    Naming::entry_name(method, &Fields::read(entry).unwrap_or_default())
}

impl Link {
    /// Returns the server's complete list or, if it is the route's only server, the page that the client requested.
    async fn list(&self, request: &CheckedMessage) -> Result<Page, Failure> {
        let mcp = &self.context;
        let method = request.method();
        // A list may depend on who asks, on the account that they have connected, and on the client's capabilities.
        let owner = format!("{} {} {}", self.principal, self.generation(), mcp.client.capabilities);
        let key = ListKey { server: self.server_key(), method: method.to_owned(), owner };
        let cache = &mcp.gateway.mcp.list_cache;
        // Only a request without a cursor uses the cache. `results` has the server's result for each page.
        let is_first_page = request.params().get("cursor").is_none();
        let (results, age) = if let Some(cached) = cache.get(&key)
            && is_first_page
        {
            cached
        } else {
            let requested = Instant::now();
            let results: Arc<[Fields]> = self.fetch_pages(request.clone()).await?.into();
            if is_first_page {
                cache.insert(key, &results, requested);
            }
            (results, Duration::ZERO)
        };
        Ok(self.visible_entries(method, &results, age))
    }

    /// Combines the server's pages into one, with only the entries that the client may see. `age` is the time that the
    /// pages have spent in the cache.
    fn visible_entries(&self, method: &str, results: &[Fields], age: Duration) -> Page {
        let mcp = &self.context;
        // A public list is the same for all clients, so shared caches may keep it.
        let mut merged = Page { is_public: !mcp.is_per_user(self.index), ..Page::default() };
        for result in results {
            let page =
                Page::read(method, result, self.naming(), |name| mcp.is_visible(self.index, method, name));
            merged.entries.extend(page.entries);
            merged.is_public &= page.is_public;
            merged.ttl_ms = [merged.ttl_ms, page.ttl_ms].into_iter().flatten().min();
            merged.next = if mcp.namings.len() == 1 { page.next } else { None };
        }
        // The time in the gateway's cache counts against the list's lifetime.
        let age_ms = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
        merged.ttl_ms = merged.ttl_ms.map(|ttl| ttl.saturating_sub(age_ms));
        merged
    }

    /// Fetches the list, one result per page. For a route's only server, that is just the requested page, because the
    /// client follows the cursor itself. With several servers, it is up to `MAX_PAGES` pages, and a server that does
    /// not support the method returns no pages instead of an error.
    async fn fetch_pages(&self, mut request: CheckedMessage) -> Result<Vec<Fields>, Failure> {
        let is_only_server = self.context.namings.len() == 1;
        let mut results = Vec::new();
        for _ in 0..MAX_PAGES {
            let response = self.request(&request).await?;
            let Some(result) = response.result_fields() else {
                let is_unsupported = response.error_code() == Some(UNKNOWN_METHOD) && !is_only_server;
                return if is_unsupported { Ok(results) } else { Err(Failure::Rejected(response)) };
            };
            let next = result.text("nextCursor").filter(|next| !next.is_empty() && !is_only_server);
            results.push(result);
            let Some(next) = next else { break };
            let mut params = request.params();
            params.set("cursor", &next);
            request.set_params(&params);
            request.set_id(&negotiate::request_id());
        }
        Ok(results)
    }
}
