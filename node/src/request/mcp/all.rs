//! MCP operations that fan out to all servers of a route: initialization, lists, notifications and event streams. A
//! server that fails or times out is skipped, so that it cannot block the others.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use http::{HeaderValue, Method, Response, StatusCode};
use serde_json::json;
use tollgate_api::mcp::{
    ACKNOWLEDGED, Block, Fault, Fields, LISTEN, Marks, Message, Page, Relay, STATELESS, Subject,
    UNKNOWN_METHOD, WITH_SESSIONS, discovered, initialized, listed,
};

use super::call::{self, FOR_ALL};
use super::flow::{self, Flow, Source};
use super::greet::Unmet;
use super::response::{bare, id_of, json_response, mark_as_stream, wrong_method};
use super::state::{Leg, Session};
use super::visit::{SESSION, Visit, text};
use crate::request::refusal::Refusal;
use crate::request::stream::relay::Unmetered;
use crate::telemetry::context::Trail;

/// The max size of the client capabilities that are stored in a session ID.
const LONGEST_CAPABILITIES: usize = 2_048;
/// The max number of pages read from one server for one list response.
const MOST_PAGES: usize = 100;

/// The client and server capabilities that are counted in metrics.
const CAPABILITIES: [&str; 10] = [
    "completions",
    "elicitation",
    "experimental",
    "logging",
    "prompts",
    "resources",
    "roots",
    "sampling",
    "tasks",
    "tools",
];

/// The reason that one server's list could not be fetched.
enum Missing {
    Session,
    Refused(Refusal),
    Error(Message),
}

impl Visit<'_> {
    /// Initializes all servers and combines their sessions into one client session.
    pub(super) async fn initialize(
        &self,
        request: &Message,
        trail: &mut Trail,
    ) -> Result<Response<Unmetered>, Refusal> {
        let served = self.allowed(request);
        let outcomes = join_all(served.iter().map(|place| self.greet(*place, request))).await;
        let (mut legs, mut told, mut failed) = (Vec::new(), Vec::new(), None);
        for (place, greeted) in served.iter().zip(outcomes) {
            match greeted {
                Ok((leg, result)) => {
                    legs.push(leg);
                    told.push((self.route.servers[*place].name.as_str(), result));
                }
                Err(unmet) => {
                    tracing::warn!(server = %self.route.servers[*place].name, unmet = ?unmet, "skipping an MCP server that failed to initialize");
                    failed.get_or_insert(unmet);
                }
            }
        }
        let id = id_of(request);
        if legs.is_empty() {
            return match failed {
                Some(Unmet::Error(error)) => Ok(json_response(StatusCode::OK, error.to_json())),
                Some(Unmet::Refused(refusal)) => Err(refusal),
                None => Err(self.nobody()),
            };
        }
        let has_sessions = legs.iter().any(|leg| leg.id.is_some() || leg.is_stateless());
        let result = match &told[..] {
            [(_, result)] if self.namings.len() == 1 && !legs[0].is_stateless() => result.clone(),
            _ => initialized(&version(request, &legs), &told),
        };
        if let Some(said) = &mut trail.tools {
            let sides = [("client", request.params()), ("server", result.clone())];
            let names = sides.iter().flat_map(|(side, fields)| {
                let all = fields.object("capabilities").unwrap_or_default();
                CAPABILITIES
                    .into_iter()
                    .filter(move |name| all.get(name).is_some())
                    .map(move |name| (*side, name.to_owned()))
            });
            said.capabilities = names.collect();
        }
        let mut response = json_response(StatusCode::OK, Message::result(&id, &result));
        if has_sessions || !self.namings[0].is_plain {
            let capabilities = request.params().get("capabilities").map(ToString::to_string);
            // Larger capabilities could make the session ID exceed header size limits.
            let capabilities =
                capabilities.filter(|text| text.len() <= LONGEST_CAPABILITIES).unwrap_or_default();
            let session = Session { subject: self.client.subject.clone(), legs, capabilities };
            let id = self.gateway.mcp.vault.seal(&self.route.name.to_string(), &session);
            let id = HeaderValue::from_str(&id).expect("base64 is a valid header value");
            response.headers_mut().insert(SESSION, id);
        }
        Ok(response)
    }

    /// Handles `server/discover` for a stateless client by merging the results of all servers.
    pub(super) async fn describe(&self, request: &Message) -> Result<Response<Unmetered>, Refusal> {
        let served = self.allowed(request);
        let one = async |place: usize| match self.discover(place).await {
            Ok(Some(info)) => Ok(info),
            Ok(None) => self.meet(place).await.map(|(_, info)| info),
            Err(refusal) => Err(Unmet::Refused(refusal)),
        };
        let told = join_all(served.iter().map(|place| one(*place))).await;
        let told = served
            .iter()
            .zip(told)
            .filter_map(|(place, info)| Some((self.route.servers[*place].name.as_str(), info.ok()?)));
        let told: Vec<(&str, Fields)> = told.collect();
        if told.is_empty() {
            return Err(self.nobody());
        }
        let versions: Vec<String> =
            [STATELESS].iter().chain(&WITH_SESSIONS).map(|version| (*version).to_owned()).collect();
        let result = discovered(&versions, &told);
        Ok(json_response(StatusCode::OK, Message::result(&id_of(request), &result)))
    }

    /// Merges the lists of all servers, filtered to the entries that this client may see.
    pub(super) async fn list(&self, request: &Message) -> Result<Response<Unmetered>, Refusal> {
        let served = self.allowed(request);
        let lists = &self.gateway.mcp.lists;
        let one = async |place: usize| {
            let key = self.key(place);
            let is_alone = self.namings.len() == 1;
            if lists.is_silent(&key) && !is_alone {
                return Err(Missing::Refused(Refusal::Unreachable {
                    backend: self.backend(place),
                    reason: "it timed out recently",
                }));
            }
            let pages = tokio::time::timeout(FOR_ALL, self.pages(place, request)).await;
            lists.heard(&key, pages.is_ok());
            pages.unwrap_or_else(|_| {
                Err(Missing::Refused(Refusal::UpstreamTimeout {
                    backend: self.backend(place),
                    timeout: FOR_ALL,
                }))
            })
        };
        let parts = join_all(served.iter().map(|place| one(*place))).await;
        let (mut pages, mut failed) = (Vec::new(), None);
        for (place, part) in served.iter().zip(parts) {
            match part {
                Ok(page) => pages.push(page),
                Err(Missing::Session) if self.leg(*place).is_some() => return Err(ended()),
                Err(missing) => {
                    tracing::warn!(server = %self.route.servers[*place].name, "skipping an MCP server whose list is unavailable");
                    failed.get_or_insert(missing);
                }
            }
        }
        match failed {
            Some(Missing::Refused(refusal)) if pages.is_empty() => return Err(refusal),
            Some(Missing::Error(error)) if pages.is_empty() => {
                return Ok(json_response(StatusCode::OK, error.to_json()));
            }
            Some(_) | None => {}
        }
        let result = listed(request.method(), pages, (self.client.is_stateless, failed.is_none()));
        Ok(json_response(StatusCode::OK, Message::result(&id_of(request), &result)))
    }

    /// Returns one server's complete list or, if it is the route's only server, the page that the client requested.
    async fn pages(&self, place: usize, request: &Message) -> Result<Page, Missing> {
        let (method, lists, server) = (request.method(), &self.gateway.mcp.lists, self.key(place));
        let is_whole = request.params().get("cursor").is_none();
        let kept = lists.get(&server, method, &self.client.subject).filter(|_| is_whole);
        let (results, age) = if let Some(kept) = kept {
            kept
        } else {
            let results: Arc<[Fields]> = self.results(place, request).await?.into();
            if is_whole {
                lists.keep(&server, method, &self.client.subject, &results);
            }
            (results, Duration::ZERO)
        };
        let mut all = Page { is_public: true, ..Page::default() };
        for result in &*results {
            let page =
                Page::read(method, result, &self.namings[place], |name| self.shows(place, method, name));
            all.entries.extend(page.entries);
            all.is_public &= page.is_public;
            all.ttl_ms = [all.ttl_ms, page.ttl_ms].into_iter().flatten().min();
            all.next = page.next;
        }
        let age_ms = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
        all.ttl_ms = all.ttl_ms.map(|ttl| ttl.saturating_sub(age_ms));
        Ok(all)
    }

    /// Fetches a server's list, one result per page. With several servers, one that lacks the method has no pages.
    async fn results(&self, place: usize, request: &Message) -> Result<Vec<Fields>, Missing> {
        let leg = self.speaking(place).await.map_err(Missing::Refused)?;
        let is_alone = self.namings.len() == 1;
        let mut request = request.clone();
        if leg.as_ref().is_some_and(Leg::is_stateless) {
            call::as_stateless(&mut request, "");
        } else if self.client.is_stateless && leg.is_some() {
            call::as_in_a_session(&mut request);
        }
        let mut results = Vec::new();
        for _ in 0..MOST_PAGES {
            let letter = self.letter(place, request.to_json().into(), leg.as_ref(), (request.method(), None));
            let (response, _) = self.send(place, letter, FOR_ALL).await.map_err(Missing::Refused)?;
            if response.status() == StatusCode::NOT_FOUND && leg.as_ref().is_some_and(|leg| leg.id.is_some())
            {
                self.gateway.mcp.keep(&self.key(place), &self.session_key(), None);
                return Err(Missing::Session);
            }
            let answer = self.answer(place, response, &request).await.map_err(Missing::Refused)?;
            let Some(result) = answer.outcome() else {
                let has_none = answer.error().and_then(|error| error.get("code")?.get().parse().ok());
                let is_empty = has_none == Some(UNKNOWN_METHOD) && !is_alone;
                return if is_empty { Ok(results) } else { Err(Missing::Error(answer)) };
            };
            let next = result.text("nextCursor").filter(|next| !next.is_empty() && !is_alone);
            results.push(result);
            let Some(next) = next else { break };
            let mut params = request.params();
            params.set("cursor", &next);
            request.set_params(&params);
        }
        Ok(results)
    }

    /// Sends a message to every server that has a session with this client.
    pub(super) async fn tell_all(&self, message: &Message) -> Result<(), Refusal> {
        let tell = async |place: usize| {
            let leg = self.leg(place).filter(|leg| !leg.is_stateless())?;
            let letter = self.letter(place, message.to_json().into(), Some(leg), (message.method(), None));
            self.send(place, letter, FOR_ALL).await.ok().map(|(response, _)| response.status())
        };
        let told = join_all(self.allowed(message).into_iter().map(tell)).await;
        if told.contains(&Some(StatusCode::NOT_FOUND)) { Err(ended()) } else { Ok(()) }
    }

    /// Ends the client's session on every server.
    pub(super) async fn end(&self) -> Response<Unmetered> {
        let end = async |place: usize| {
            if self.leg(place).is_some_and(|leg| leg.id.is_some()) {
                let letter = self.bare_letter(place, Method::DELETE, (self.leg(place), None));
                if let Err(refusal) = self.send(place, letter, Duration::from_secs(2)).await {
                    tracing::debug!(?refusal, "cannot end the session on an MCP server");
                }
            }
        };
        join_all(self.served().into_iter().map(end)).await;
        bare(StatusCode::NO_CONTENT)
    }

    /// Handles GET: merges the server-initiated messages of all servers into one SSE stream.
    pub(super) async fn listen(&self, trail: &mut Trail) -> Result<Response<Unmetered>, Refusal> {
        let marks = text(&self.accepted.headers, "last-event-id").and_then(Marks::read).unwrap_or_default();
        let mut sources = Vec::new();
        for place in self.served() {
            let Some(leg) = self.leg(place) else { continue };
            if marks.is_answer && !marks.heard.contains_key(&place) {
                continue;
            }
            let naming = self.namings[place].clone();
            let (letter, relay) = if leg.is_stateless() {
                let wanted = json!({"toolsListChanged": true, "promptsListChanged": true, "resourcesListChanged": true});
                let request = Message::request(1, LISTEN, &json!({"notifications": wanted}));
                let Ok(mut request) = Message::read(&request) else { continue };
                call::as_stateless(&mut request, "");
                let letter = self.letter(place, request.to_json().into(), Some(leg), (LISTEN, None));
                (letter, Relay::new(naming, Some((LISTEN.to_owned(), id_of(&request)))))
            } else {
                let last_event = marks.heard.get(&place).map(String::as_str);
                (self.bare_letter(place, Method::GET, (Some(leg), last_event)), Relay::new(naming, None))
            };
            let Ok(letter) = self.for_user(place, letter).await else { continue };
            let Ok(endpoint) = self.endpoint(place, letter.address.as_deref()) else { continue };
            sources.push(Source::listening((place, self.key(place)), letter, endpoint, relay));
        }
        self.stream(sources, marks, Vec::new(), trail)
    }

    /// Handles `subscriptions/listen`, the stateless equivalent of GET, in which the client selects its notifications.
    pub(super) async fn subscribe(
        &self,
        request: &Message,
        trail: &mut Trail,
    ) -> Result<Response<Unmetered>, Refusal> {
        let mut sources = Vec::new();
        let wanted = request.params().object("notifications").unwrap_or_default();
        for place in self.allowed(request) {
            let Ok(leg) = self.speaking(place).await else { continue };
            let mut request = request.clone();
            let mut notifications = wanted.clone();
            if let Some(uris) = wanted.list("resourceSubscriptions") {
                let own = uris.iter().filter_map(|uri| {
                    let uri = Subject::Resource(serde_json::from_str(uri.get()).ok()?);
                    self.namings[place].inner(&uri).map(|subject| subject.text().to_owned())
                });
                notifications.set("resourceSubscriptions", &own.collect::<Vec<_>>());
            }
            let id = id_of(&request);
            let naming = self.namings[place].clone();
            let (letter, relay) = if let Some(leg) = &leg {
                self.watch(place, leg, &notifications).await;
                let letter = self.bare_letter(place, Method::GET, (Some(leg), None));
                (letter, Relay::new(naming, None).subscribed(id))
            } else {
                request.edit_params(|params| params.set("notifications", &notifications));
                let letter = self.letter(place, request.to_json().into(), None, (LISTEN, None));
                (letter, Relay::new(naming, Some((LISTEN.to_owned(), id))))
            };
            let Ok(letter) = self.for_user(place, letter).await else { continue };
            let Ok(endpoint) = self.endpoint(place, letter.address.as_deref()) else { continue };
            sources.push(Source::listening((place, self.key(place)), letter, endpoint, relay));
        }
        let meta = json!({"io.modelcontextprotocol/subscriptionId": id_of(request)});
        let told = json!({"jsonrpc": "2.0", "method": ACKNOWLEDGED, "params": {"notifications": wanted, "_meta": meta}});
        let mut ready = Vec::new();
        Block { data: told.to_string().into_bytes(), ..Block::default() }.write(&mut ready);
        self.stream(sources, Marks::default(), ready, trail)
    }

    /// Subscribes to the requested resources on a session-based server.
    async fn watch(&self, place: usize, leg: &Leg, notifications: &Fields) {
        for uri in notifications.list("resourceSubscriptions").unwrap_or_default() {
            let method = "resources/subscribe";
            let request = Message::request(1, method, &json!({"uri": uri}));
            let letter = self.letter(place, request, Some(leg), (method, None));
            if let Err(refusal) = self.send(place, letter, FOR_ALL).await {
                tracing::debug!(?refusal, "cannot subscribe to an MCP resource");
            }
        }
    }

    fn stream(
        &self,
        sources: Vec<Source>,
        marks: Marks,
        ready: Vec<u8>,
        trail: &mut Trail,
    ) -> Result<Response<Unmetered>, Refusal> {
        if sources.is_empty() {
            return Ok(wrong_method());
        }
        let permit = self.gateway.mcp.stream();
        let permit = permit
            .ok_or_else(|| Fault::new(StatusCode::SERVICE_UNAVAILABLE, -32_000, "too many open streams"))?;
        trail.streamed = true;
        let flow = Flow {
            sources,
            marks,
            ready,
            beat: Some(flow::beat()),
            lists: self.gateway.mcp.lists.clone(),
            _permit: Some(permit),
        };
        let mut response = Response::new(flow.into_body());
        mark_as_stream(response.headers_mut());
        Ok(response)
    }

    /// The error for a request that has no server to go to.
    fn nobody(&self) -> Refusal {
        if self.route.servers.is_empty() {
            return Refusal::NoBackend { route: self.route.name.to_string() };
        }
        Refusal::McpForbidden {
            message: "not authorized to use any MCP server of this route".to_owned(),
            scopes: Vec::new(),
        }
    }

    /// The indexes of the servers to which the client may send this message.
    fn allowed(&self, message: &Message) -> Vec<usize> {
        self.served().into_iter().filter(|place| self.may(*place, message, None).is_ok()).collect()
    }
}

/// The oldest protocol version among the session-based servers, so that the client uses only features that all of them
/// support.
fn version(request: &Message, legs: &[Leg]) -> String {
    let spoken = legs.iter().filter(|leg| !leg.is_stateless()).filter_map(|leg| leg.version.clone()).min();
    let asked = request.params().text("protocolVersion");
    let asked = asked.filter(|asked| WITH_SESSIONS.contains(&asked.as_str()));
    spoken.or(asked).unwrap_or_else(|| WITH_SESSIONS[0].to_owned())
}

/// The error that tells the client to start a new session (Streamable HTTP, "Session management").
pub(super) fn ended() -> Refusal {
    Fault::new(StatusCode::NOT_FOUND, -32_001, "Session not found: start a new session").into()
}
