//! The context of one MCP request: its route and its client. Streams keep it for as long as they run.

use std::sync::Arc;

use http::StatusCode;
use serde_json::Value;
use tollgate_api::mcp::{
    BATCHING, CAPABILITIES_META, JsonRpcError, Message, Naming, SESSION_VERSIONS, STATELESS, VERSION_META,
    is_stateless,
};
use tollgate_crds::McpRoute;
use tollgate_oauth::User;

use super::session::{ClientSession, hash, random_id};
use super::state::McpGateway;
use super::transport::{SESSION_HEADER, VERSION_HEADER, header_str};
use tollgate_pipeline::ToolServers;
use tollgate_pipeline::call::Call;
use tollgate_pipeline::call::caller::Caller;
use tollgate_pipeline::refusal::Refusal;

/// The max size of the client capabilities that are kept. More could make the session ID exceed header size limits.
const MAX_CAPABILITIES_BYTES: usize = 2_048;

/// One client's request to the servers of an MCPRoute.
pub(crate) struct McpContext {
    pub(super) gateway: Arc<McpGateway>,
    /// The configuration revision that authenticated the client.
    pub(super) revision: u64,
    pub(super) route: Arc<McpRoute>,
    /// For each server, the mapping between its own names and the names that clients see.
    pub(super) namings: Vec<Naming>,
    pub(super) servers: ToolServers,
    pub(super) caller: Caller,
    /// The person whose tokens the client may use. It is set only if one of the servers has a sign-in.
    pub(super) user: Option<User>,
    /// The request after authentication, without its body.
    pub(super) head: Call,
    pub(super) client: McpClient,
}

/// What is known about the MCP client.
#[derive(Clone)]
pub(crate) struct McpClient {
    pub(super) session: Option<ClientSession>,
    /// Whether the client uses the stateless protocol.
    pub(super) is_stateless: bool,
    pub(super) version: String,
    /// The client's capabilities as JSON, or empty if it has none.
    pub(super) capabilities: String,
}

/// Who sent a message, and in which request.
#[derive(Clone, Copy)]
pub(crate) struct Sender<'a> {
    pub(crate) caller: &'a Caller,
    pub(crate) head: &'a Call,
}

impl McpClient {
    /// Identifies the client's session and protocol. An `initialize` request gets a new session.
    pub(super) fn new(
        gateway: &McpGateway,
        route: &McpRoute,
        Sender { caller, head }: Sender<'_>,
        message: Option<&Message>,
    ) -> Result<Self, Refusal> {
        // A request that names no version, in its `_meta` or in a header, has the version `BATCHING` (2025-03-26).
        let meta = message.map_or_default(Message::meta);
        let header = header_str(&head.headers, VERSION_HEADER);
        let version =
            meta.text(VERSION_META).or(header.map(str::to_owned)).unwrap_or_else(|| BATCHING.to_owned());
        // A session ID takes precedence over a stateless version.
        let session_id = header_str(&head.headers, SESSION_HEADER);
        if session_id.is_none() && is_stateless(&version) {
            let capabilities = normalize(meta.get(CAPABILITIES_META).map(serde_json::value::RawValue::get));
            return Ok(Self { session: None, is_stateless: true, version, capabilities });
        }

        let owner = &*caller.consumer.owner();
        let session = if let Some(initialize) = message.filter(|message| message.method() == "initialize") {
            Some(new_session(gateway, owner, initialize))
        } else {
            let session = session_id.map(|id| decrypt_session(gateway, route, owner, id)).transpose()?;
            if let Some(version) = header {
                check_version(version, session.as_ref())?;
            }
            session
        };

        let capabilities = session.as_ref().map_or_default(|session| session.capabilities.clone());
        Ok(Self { session, is_stateless: false, version, capabilities })
    }
}

/// Creates the session for an `initialize` request of the consumer `owner`. The handshake adds its legs, which are the
/// sessions with the individual servers.
fn new_session(gateway: &McpGateway, owner: &str, initialize: &Message) -> ClientSession {
    let capabilities =
        normalize(initialize.params().get("capabilities").map(serde_json::value::RawValue::get));
    let node = Some(gateway.member.node.id());
    ClientSession { subject: owner.to_owned(), legs: Vec::new(), capabilities, id: random_id(), node }
}

/// Accepts the protocol versions that the gateway supports, and any that a server in the session has negotiated.
fn check_version(version: &str, session: Option<&ClientSession>) -> Result<(), Refusal> {
    let is_negotiated =
        session.is_some_and(|session| session.legs.iter().any(|leg| leg.version.as_deref() == Some(version)));
    if SESSION_VERSIONS.contains(&version) || version == STATELESS || is_negotiated {
        return Ok(());
    }
    let supported: Vec<String> = SESSION_VERSIONS.into_iter().map(str::to_owned).collect();
    Err(JsonRpcError::unsupported_version(version, &supported).into())
}

/// Decrypts a session ID. Fails if the session belongs to another consumer or has ended.
fn decrypt_session(
    gateway: &McpGateway,
    route: &McpRoute,
    owner: &str,
    id: &str,
) -> Result<ClientSession, Refusal> {
    let session = gateway.mcp.cipher.decrypt::<ClientSession>(&route.name.to_string(), id);
    let mut session = session.filter(|session| session.subject == owner).ok_or_else(session_not_found)?;
    if session.id.is_empty() {
        session.id = hash([id]); // An earlier release issued the session without this field.
        session.capabilities = normalize(Some(&session.capabilities));
    }
    if gateway.mcp.ended_sessions.get(&session.id).is_some() { Err(session_not_found()) } else { Ok(session) }
}

/// Gives equal capabilities the same text, so that their clients share a connection. The text is empty if there are
/// none, or if they cannot be made small enough.
fn normalize(capabilities: Option<&str>) -> String {
    let Some(Value::Object(mut all)) = capabilities.and_then(|text| serde_json::from_str(text).ok()) else {
        return String::new();
    };
    all.sort_keys();
    // If they are too large, keep only those that let a server send requests to the client.
    if capabilities.is_some_and(|text| text.len() > MAX_CAPABILITIES_BYTES) {
        all.retain(|name, _| matches!(name.as_str(), "elicitation" | "roots" | "sampling"));
    }
    if all.is_empty() {
        return String::new();
    }
    let text = Value::Object(all).to_string();
    if text.len() <= MAX_CAPABILITIES_BYTES { text } else { String::new() }
}

/// The error that tells the client to start a new session (Streamable HTTP, "Session management").
fn session_not_found() -> Refusal {
    JsonRpcError::new(StatusCode::NOT_FOUND, -32_001, "Session not found: start a new session").into()
}

/// Checks that the token was issued for the URL that the client used, if the route names no other audience.
pub(crate) fn check_audience(route: &McpRoute, caller: &Caller, head: &Call) -> Result<(), Refusal> {
    if !route.audience_is_url {
        return Ok(());
    }
    let url = head.base_url() + &route.path;
    let is_url = |audience: &Value| {
        audience.as_str().is_some_and(|audience| audience.trim_end_matches('/') == url.trim_end_matches('/'))
    };
    let audience = &caller.claims["aud"];
    if is_url(audience) || audience.as_array().is_some_and(|all| all.iter().any(is_url)) {
        return Ok(());
    }
    Err(Refusal::BadToken { reason: "the audience (`aud`) is not the URL of this MCP endpoint" })
}

/// The value of [`McpContext::user`].
pub(crate) fn verified_user(gateway: &McpGateway, route: &McpRoute, caller: &Caller) -> Option<User> {
    if !route.has_user_sign_in() {
        return None;
    }
    User::of_consumer(&gateway.config.latest(), caller.consumer.authenticated()?)
}

impl McpContext {
    /// Whether the route has one server, whose names pass unchanged.
    pub(super) fn is_passthrough(&self) -> bool {
        self.namings.first().is_some_and(|naming| naming.is_passthrough)
    }
}
