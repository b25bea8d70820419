//! MCP operations that fan out to all servers of a route: initialization, lists, notifications and event streams. A
//! server that fails or times out is skipped, so that it cannot block the others.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use http::{HeaderValue, Method, Response, StatusCode};
use serde_json::json;
use tollgate_api::mcp::{
    ACKNOWLEDGED, EventCursor, Fields, JsonRpcError, LISTEN, Message, Page, Relay, SESSION_VERSIONS,
    STATELESS, Subject, UNKNOWN_METHOD, discover_result, initialize_result, merge_pages,
};

use super::context::{McpContext, SESSION_HEADER, header_str};
use super::handshake::{HandshakeError, gateway_request};
use super::response::{empty_response, id_of, json_response, method_not_allowed, result_response, sse_event};
use super::response_stream::{McpStream, Source};
use super::server_request::{self, FAN_OUT_TIMEOUT, ServerRequest};
use super::state::{BackendSession, ClientSession};
use crate::request::refusal::Refusal;
use crate::request::stream::relay::Unmetered;
use crate::telemetry::context::RequestContext;

/// The max size of the client capabilities that are stored in a session ID.
const MAX_CAPABILITIES_BYTES: usize = 2_048;
/// The max number of pages read from one server for one list response.
const MAX_PAGES: usize = 100;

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
enum ListError {
    SessionExpired,
    Refused(Refusal),
    JsonRpc(Message),
}

impl McpContext<'_> {
    /// Initializes all servers and combines their sessions into one client session.
    pub(super) async fn initialize(
        &self,
        request: &Message,
        context: &mut RequestContext,
    ) -> Result<Response<Unmetered>, Refusal> {
        let servers = self.authorized_servers(request);
        let outcomes =
            join_all(servers.iter().map(|server_index| self.handshake(*server_index, request))).await;
        let (mut sessions, mut results, mut first_error) = (Vec::new(), Vec::new(), None);
        for (server_index, outcome) in servers.iter().zip(outcomes) {
            match outcome {
                Ok((session, result)) => {
                    sessions.push(session);
                    results.push((self.route.servers[*server_index].name.as_str(), result));
                }
                Err(error) => {
                    tracing::warn!(server = %self.route.servers[*server_index].name, unmet = ?error, "skipping an MCP server that failed to initialize");
                    first_error.get_or_insert(error);
                }
            }
        }
        if sessions.is_empty() {
            return match first_error {
                Some(HandshakeError::JsonRpc(error)) => Ok(json_response(error.to_json())),
                Some(HandshakeError::Refused(refusal)) => Err(refusal),
                None => Err(self.no_server_error()),
            };
        }
        let has_sessions = sessions.iter().any(|session| session.id.is_some() || session.is_stateless());
        let result = match &results[..] {
            [(_, result)] if self.namings.len() == 1 && !sessions[0].is_stateless() => result.clone(),
            _ => initialize_result(&negotiate_version(request, &sessions), &results),
        };
        if let Some(info) = &mut context.mcp {
            for (side, fields) in [("client", &request.params()), ("server", &result)] {
                let declared = fields.object("capabilities").unwrap_or_default();
                let names = CAPABILITIES.into_iter().filter(|name| declared.get(name).is_some());
                info.capabilities.extend(names.map(|name| (side, name.to_owned())));
            }
        }
        let mut response = result_response(request, &result);
        if has_sessions || !self.namings[0].is_passthrough {
            let capabilities = request.params().get("capabilities").map(ToString::to_string);
            // Larger capabilities could make the session ID exceed header size limits.
            let capabilities =
                capabilities.filter(|text| text.len() <= MAX_CAPABILITIES_BYTES).unwrap_or_default();
            let session =
                ClientSession { subject: self.client.consumer.clone(), legs: sessions, capabilities };
            let id = self.gateway.mcp.cipher.encrypt(&self.route.name.to_string(), &session);
            let id = HeaderValue::from_str(&id).expect("base64 is a valid header value");
            response.headers_mut().insert(SESSION_HEADER, id);
        }
        Ok(response)
    }

    /// Handles `server/discover` for a stateless client by merging the results of all servers.
    pub(super) async fn discover_all(&self, request: &Message) -> Result<Response<Unmetered>, Refusal> {
        let servers = self.authorized_servers(request);
        let query = async |server_index: usize| match self.discover(server_index).await {
            Ok(Some(info)) => Ok(info),
            Ok(None) => self.open_gateway_session(server_index).await.map(|(_, info)| info),
            Err(refusal) => Err(HandshakeError::Refused(refusal)),
        };
        let results = join_all(servers.iter().map(|server_index| query(*server_index))).await;
        let results = servers.iter().zip(results).filter_map(|(server_index, info)| {
            Some((self.route.servers[*server_index].name.as_str(), info.ok()?))
        });
        let results: Vec<(&str, Fields)> = results.collect();
        if results.is_empty() {
            return Err(self.no_server_error());
        }
        let versions: Vec<String> =
            [STATELESS].iter().chain(&SESSION_VERSIONS).map(|version| (*version).to_owned()).collect();
        let result = discover_result(&versions, &results);
        Ok(result_response(request, &result))
    }

    /// Merges the lists of all servers, filtered to the entries that this client may see.
    pub(super) async fn list(&self, request: &Message) -> Result<Response<Unmetered>, Refusal> {
        let servers = self.authorized_servers(request);
        let cache = &self.gateway.mcp.list_cache;
        let fetch = async |server_index: usize| {
            let server_key = self.server_key(server_index);
            let is_only_server = self.namings.len() == 1;
            if cache.is_unresponsive(&server_key) && !is_only_server {
                return Err(ListError::Refused(self.unreachable(server_index, "it timed out recently")));
            }
            let pages = tokio::time::timeout(FAN_OUT_TIMEOUT, self.list_server(server_index, request)).await;
            cache.record_outcome(&server_key, pages.is_ok());
            pages.unwrap_or_else(|_| Err(ListError::Refused(self.fan_out_timeout(server_index))))
        };
        let results = join_all(servers.iter().map(|server_index| fetch(*server_index))).await;
        let (mut pages, mut first_error) = (Vec::new(), None);
        for (server_index, outcome) in servers.iter().zip(results) {
            match outcome {
                Ok(page) => pages.push(page),
                Err(ListError::SessionExpired) if self.backend_session(*server_index).is_some() => {
                    return Err(session_not_found());
                }
                Err(error) => {
                    tracing::warn!(server = %self.route.servers[*server_index].name, "skipping an MCP server whose list is unavailable");
                    first_error.get_or_insert(error);
                }
            }
        }
        match first_error {
            Some(ListError::Refused(refusal)) if pages.is_empty() => return Err(refusal),
            Some(ListError::JsonRpc(error)) if pages.is_empty() => {
                return Ok(json_response(error.to_json()));
            }
            Some(_) | None => {}
        }
        let result = merge_pages(request.method(), pages, (self.client.is_stateless, first_error.is_none()));
        Ok(result_response(request, &result))
    }

    /// Returns one server's complete list or, if it is the route's only server, the page that the client requested.
    async fn list_server(&self, server_index: usize, request: &Message) -> Result<Page, ListError> {
        let (method, cache, server_key) =
            (request.method(), &self.gateway.mcp.list_cache, self.server_key(server_index));
        let is_first_page = request.params().get("cursor").is_none();
        let cached = cache.get(&server_key, method, &self.client.consumer).filter(|_| is_first_page);
        let (results, age) = if let Some(cached) = cached {
            cached
        } else {
            let results: Arc<[Fields]> = self.fetch_pages(server_index, request).await?.into();
            if is_first_page {
                cache.insert(&server_key, method, &self.client.consumer, &results);
            }
            (results, Duration::ZERO)
        };
        let mut merged = Page { is_public: true, ..Page::default() };
        for result in &*results {
            let page = Page::read(method, result, &self.namings[server_index], |name| {
                self.is_visible(server_index, method, name)
            });
            merged.entries.extend(page.entries);
            merged.is_public &= page.is_public;
            merged.ttl_ms = [merged.ttl_ms, page.ttl_ms].into_iter().flatten().min();
            merged.next = page.next;
        }
        let age_ms = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
        merged.ttl_ms = merged.ttl_ms.map(|ttl| ttl.saturating_sub(age_ms));
        Ok(merged)
    }

    /// Fetches a server's list, one result per page. If the route has several servers, a server that does not support
    /// the method returns no pages instead of an error.
    async fn fetch_pages(&self, server_index: usize, request: &Message) -> Result<Vec<Fields>, ListError> {
        let session = self.resolve_session(server_index).await.map_err(ListError::Refused)?;
        let is_only_server = self.namings.len() == 1;
        let mut request = request.clone();
        if session.as_ref().is_some_and(BackendSession::is_stateless) {
            server_request::add_stateless_meta(&mut request, "");
        } else if self.client.is_stateless && session.is_some() {
            server_request::remove_stateless_meta(&mut request);
        }
        let mut results = Vec::new();
        for _ in 0..MAX_PAGES {
            let outgoing = self.post_message(server_index, &request, session.as_ref());
            let (response, _) =
                self.send(server_index, outgoing, FAN_OUT_TIMEOUT).await.map_err(ListError::Refused)?;
            if response.status() == StatusCode::NOT_FOUND
                && session.as_ref().is_some_and(|session| session.id.is_some())
            {
                self.gateway.mcp.set_gateway_session(self.session_key(server_index), None);
                return Err(ListError::SessionExpired);
            }
            let message =
                self.read_response(server_index, response, &request).await.map_err(ListError::Refused)?;
            let Some(result) = message.result_fields() else {
                let error_code = message.error().and_then(|error| error.get("code")?.get().parse().ok());
                let is_unsupported = error_code == Some(UNKNOWN_METHOD) && !is_only_server;
                return if is_unsupported { Ok(results) } else { Err(ListError::JsonRpc(message)) };
            };
            let next = result.text("nextCursor").filter(|next| !next.is_empty() && !is_only_server);
            results.push(result);
            let Some(next) = next else { break };
            let mut params = request.params();
            params.set("cursor", &next);
            request.set_params(&params);
        }
        Ok(results)
    }

    /// Sends a message to every server that has a session with this client.
    pub(super) async fn broadcast(&self, message: &Message) -> Result<(), Refusal> {
        let send = async |server_index: usize| {
            let session = self.backend_session(server_index).filter(|session| !session.is_stateless())?;
            let outgoing = self.post_message(server_index, message, Some(session));
            let (response, _) = self.send(server_index, outgoing, FAN_OUT_TIMEOUT).await.ok()?;
            Some(response.status())
        };
        let statuses = join_all(self.authorized_servers(message).into_iter().map(send)).await;
        if statuses.contains(&Some(StatusCode::NOT_FOUND)) { Err(session_not_found()) } else { Ok(()) }
    }

    /// Ends the client's session on every server.
    pub(super) async fn end_sessions(&self) -> Response<Unmetered> {
        let end = async |server_index: usize| {
            let session = self.backend_session(server_index);
            if session.is_some_and(|session| session.id.is_some()) {
                let outgoing = self.bodyless_request(server_index, Method::DELETE, (session, None));
                if let Err(refusal) = self.send(server_index, outgoing, Duration::from_secs(2)).await {
                    tracing::debug!(?refusal, "cannot end the session on an MCP server");
                }
            }
        };
        join_all(self.selected_servers().into_iter().map(end)).await;
        empty_response(StatusCode::NO_CONTENT)
    }

    /// Handles GET: merges the server-initiated messages of all servers into one SSE stream.
    pub(super) async fn listen(&self, context: &mut RequestContext) -> Result<Response<Unmetered>, Refusal> {
        let cursor = header_str(&self.accepted.headers, "last-event-id")
            .and_then(EventCursor::decode)
            .unwrap_or_default();
        let mut sources = Vec::new();
        for server_index in self.selected_servers() {
            let Some(session) = self.backend_session(server_index) else { continue };
            if cursor.is_response && !cursor.last_ids.contains_key(&server_index) {
                continue;
            }
            let naming = self.namings[server_index].clone();
            let (outgoing, relay) = if session.is_stateless() {
                let requested = json!({"toolsListChanged": true, "promptsListChanged": true, "resourcesListChanged": true});
                let mut request = gateway_request(LISTEN, &json!({"notifications": requested}));
                server_request::add_stateless_meta(&mut request, "");
                let outgoing = self.post_message(server_index, &request, Some(session));
                (outgoing, Relay::new(naming, Some((LISTEN.to_owned(), id_of(&request)))))
            } else {
                let last_event_id = cursor.last_ids.get(&server_index).map(String::as_str);
                let outgoing =
                    self.bodyless_request(server_index, Method::GET, (Some(session), last_event_id));
                (outgoing, Relay::new(naming, None))
            };
            sources.extend(self.event_source(server_index, outgoing, relay).await);
        }
        self.stream_response(sources, cursor, Vec::new(), context)
    }

    /// Handles `subscriptions/listen`, the stateless equivalent of GET, in which the client selects its notifications.
    pub(super) async fn subscribe(
        &self,
        request: &Message,
        context: &mut RequestContext,
    ) -> Result<Response<Unmetered>, Refusal> {
        let mut sources = Vec::new();
        let requested = request.params().object("notifications").unwrap_or_default();
        for server_index in self.authorized_servers(request) {
            let Ok(session) = self.resolve_session(server_index).await else { continue };
            let mut request = request.clone();
            let mut notifications = requested.clone();
            if let Some(uris) = requested.list("resourceSubscriptions") {
                let server_uris = uris.iter().filter_map(|uri| {
                    let uri = Subject::Resource(serde_json::from_str(uri.get()).ok()?);
                    self.namings[server_index].server_subject(&uri).map(|subject| subject.text().to_owned())
                });
                notifications.set("resourceSubscriptions", &server_uris.collect::<Vec<_>>());
            }
            let id = id_of(&request);
            let naming = self.namings[server_index].clone();
            let (outgoing, relay) = if let Some(session) = &session {
                self.subscribe_resources(server_index, session, &notifications).await;
                let outgoing = self.bodyless_request(server_index, Method::GET, (Some(session), None));
                (outgoing, Relay::new(naming, None).with_subscription(id))
            } else {
                request.edit_params(|params| params.set("notifications", &notifications));
                let outgoing = self.post_message(server_index, &request, None);
                (outgoing, Relay::new(naming, Some((LISTEN.to_owned(), id))))
            };
            sources.extend(self.event_source(server_index, outgoing, relay).await);
        }
        let meta = json!({"io.modelcontextprotocol/subscriptionId": id_of(request)});
        let ack = json!({"jsonrpc": "2.0", "method": ACKNOWLEDGED, "params": {"notifications": requested, "_meta": meta}});
        let buffer = sse_event(ack.to_string().into_bytes());
        self.stream_response(sources, EventCursor::default(), buffer, context)
    }

    /// Subscribes to the requested resources on a session-based server.
    async fn subscribe_resources(
        &self,
        server_index: usize,
        session: &BackendSession,
        notifications: &Fields,
    ) {
        for uri in notifications.list("resourceSubscriptions").unwrap_or_default() {
            let method = "resources/subscribe";
            let request = Message::request(1, method, &json!({"uri": uri}));
            let outgoing = self.post_request(server_index, request, Some(session), (method, None));
            if let Err(refusal) = self.send(server_index, outgoing, FAN_OUT_TIMEOUT).await {
                tracing::debug!(?refusal, "cannot subscribe to an MCP resource");
            }
        }
    }

    /// A source for one server's event stream. `None` if the server has no endpoint or the token exchange fails.
    async fn event_source(
        &self,
        server_index: usize,
        outgoing: ServerRequest,
        relay: Relay,
    ) -> Option<Source> {
        let outgoing = self.with_user_token(server_index, outgoing).await.ok()?;
        let endpoint = self.endpoint(server_index, outgoing.address.as_deref()).ok()?;
        Some(Source::reconnecting((server_index, self.server_key(server_index)), outgoing, endpoint, relay))
    }

    fn stream_response(
        &self,
        sources: Vec<Source>,
        cursor: EventCursor,
        buffer: Vec<u8>,
        context: &mut RequestContext,
    ) -> Result<Response<Unmetered>, Refusal> {
        if sources.is_empty() {
            return Ok(method_not_allowed());
        }
        let permit = self.gateway.mcp.try_acquire_stream();
        let permit = permit.ok_or_else(|| {
            JsonRpcError::new(StatusCode::SERVICE_UNAVAILABLE, -32_000, "too many open streams")
        })?;
        context.streamed = true;
        let stream = McpStream::new(sources, self.gateway.mcp.list_cache.clone());
        Ok(McpStream { cursor, buffer, _permit: Some(permit), ..stream }.into_sse_response())
    }

    /// The error for a request that has no server to go to.
    fn no_server_error(&self) -> Refusal {
        if self.route.servers.is_empty() {
            return Refusal::NoBackend { route: self.route.name.to_string() };
        }
        Refusal::McpForbidden {
            message: "not authorized to use any MCP server of this route".to_owned(),
            scopes: Vec::new(),
        }
    }

    /// The indexes of the servers to which the client may send this message.
    fn authorized_servers(&self, message: &Message) -> Vec<usize> {
        let mut servers = self.selected_servers();
        servers.retain(|server_index| self.authorize(*server_index, message, None).is_ok());
        servers
    }
}

/// The oldest protocol version among the session-based servers, so that the client uses only features that all of them
/// support.
fn negotiate_version(request: &Message, sessions: &[BackendSession]) -> String {
    let sessions = sessions.iter().filter(|session| !session.is_stateless());
    let oldest = sessions.filter_map(|session| session.version.clone()).min();
    let requested = request.params().text("protocolVersion");
    let requested = requested.filter(|requested| SESSION_VERSIONS.contains(&requested.as_str()));
    oldest.or(requested).unwrap_or_else(|| SESSION_VERSIONS[0].to_owned())
}

/// The error that tells the client to start a new session (Streamable HTTP, "Session management").
pub(super) fn session_not_found() -> Refusal {
    JsonRpcError::new(StatusCode::NOT_FOUND, -32_001, "Session not found: start a new session").into()
}
