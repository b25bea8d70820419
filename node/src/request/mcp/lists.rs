//! Merges the tool, prompt or resource lists of all servers, filtered to the entries that the client may see.

use std::sync::Arc;
use std::time::{Duration, Instant};

use http::Response;
use tollgate_api::mcp::{Fields, Message, Page, UNKNOWN_METHOD, merge_pages};

use super::context::McpContext;
use super::health::{self, gather};
use super::link::Link;
use super::list_cache::ListKey;
use super::response::result_response;
use super::transport::{Failure, SHORT_TIMEOUT, negotiate};
use crate::request::refusal::Refusal;
use crate::request::stream::relay::Unmetered;

/// The max number of pages read from one server for one list response.
const MAX_PAGES: usize = 100;

impl McpContext {
    pub(super) async fn list(self: &Arc<Self>, request: &Message) -> Result<Response<Unmetered>, Refusal> {
        let links = self.links(request);
        let outcomes = gather(&links, SHORT_TIMEOUT, |link| async move { link.list(request).await }).await;
        // A cursor is the client's mistake if it is rejected, and means nothing to a probe.
        for (link, outcome) in
            links.iter().zip(&outcomes).filter(|_| request.params().get("cursor").is_none())
        {
            let is_unsupported = matches!(outcome, Err(Failure::Rejected(error)) if error.error_code() == Some(UNKNOWN_METHOD));
            if outcome.is_err() && !is_unsupported {
                health::probe(link.clone(), request.clone());
            }
        }
        if !links.is_empty() && outcomes.iter().all(Result::is_err) {
            return self.first_failure(&links, outcomes, request);
        }
        let is_complete = outcomes.iter().all(Result::is_ok);
        let pages = outcomes.into_iter().flatten().collect();
        Ok(result_response(
            request,
            &merge_pages(request.method(), pages, (self.client.is_stateless, is_complete)),
        ))
    }
}

impl Link {
    /// Returns the server's complete list or, if it is the route's only server, the page that the client requested.
    async fn list(&self, request: &Message) -> Result<Page, Failure> {
        let (mcp, method) = (&self.context, request.method());
        let owner = format!("{} {}", self.principal, mcp.client.capabilities);
        let key = ListKey { server: self.server_key(), method: method.to_owned(), owner };
        let (cache, is_first_page) = (&mcp.gateway.mcp.list_cache, request.params().get("cursor").is_none());
        let (results, age) = if let Some(cached) = cache.get(&key).filter(|_| is_first_page) {
            cached
        } else {
            let requested = Instant::now();
            let results: Arc<[Fields]> = self.fetch_pages(request.clone()).await?.into();
            if is_first_page {
                cache.insert(key, &results, requested);
            }
            (results, Duration::ZERO)
        };
        let mut merged = Page { is_public: !mcp.is_per_user(self.index), ..Page::default() };
        for result in &*results {
            let page =
                Page::read(method, result, self.naming(), |name| mcp.is_visible(self.index, method, name));
            merged.entries.extend(page.entries);
            merged.is_public &= page.is_public;
            merged.ttl_ms = [merged.ttl_ms, page.ttl_ms].into_iter().flatten().min();
            merged.next = page.next.filter(|_| mcp.namings.len() == 1);
        }
        let age_ms = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
        merged.ttl_ms = merged.ttl_ms.map(|ttl| ttl.saturating_sub(age_ms));
        Ok(merged)
    }

    /// Fetches the list, one result per page. If the route has several servers, a server that does not support the
    /// method returns no pages instead of an error.
    async fn fetch_pages(&self, mut request: Message) -> Result<Vec<Fields>, Failure> {
        let (is_only_server, mut results) = (self.context.namings.len() == 1, Vec::new());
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
