//! Protocol negotiation with MCP servers, which are either session-based or stateless (MCP 2026-07-28 and later).
//!
//! Either kind of client can use either kind of server. If only the client is stateless, the gateway keeps its own
//! session with the server (a *gateway-owned* session). If only the server is stateless, the gateway adds the
//! information from the client's session to every request.

use serde_json::{Value, json};
use tollgate_api::mcp::{Fields, Message, SESSION_VERSIONS, STATELESS};

use super::context::{McpContext, SESSION_HEADER, VERSION_HEADER, header_str};
use super::response::id_of;
use super::server_request::{self, FAN_OUT_TIMEOUT};
use super::state::{BackendSession, SessionKey};
use crate::request::forward::send::PermitBody;
use crate::request::refusal::Refusal;

/// The session and the server's description of itself.
pub(super) type HandshakeResult = Result<(BackendSession, Fields), HandshakeError>;

/// The reason that no session was established.
#[derive(Debug)]
pub(super) enum HandshakeError {
    /// The server was unreachable or sent an invalid response.
    Refused(Refusal),
    /// The server returned a JSON-RPC error.
    JsonRpc(Message),
}

impl McpContext<'_> {
    /// Returns the session to use with a server, and opens one if needed. `None` means that the client's protocol is
    /// used unchanged.
    pub(super) async fn resolve_session(
        &self,
        server_index: usize,
    ) -> Result<Option<BackendSession>, Refusal> {
        if let Some(session) = self.backend_session(server_index) {
            return Ok(Some(session.clone()));
        }
        if !self.client.is_stateless && self.client.session.is_none() {
            return Ok(None);
        }
        // The client is stateless, or the server was unavailable when the client's session started.
        let state = &self.gateway.mcp;
        let server_key = self.server_key(server_index);
        let is_stateless = match state.is_stateless(&server_key) {
            Some(cached) => cached,
            None => self.discover(server_index).await?.is_some(),
        };
        if is_stateless {
            return Ok((!self.client.is_stateless).then(|| BackendSession::stateless(server_key)));
        }
        if let Some(session) = state.gateway_session(&self.session_key(server_index)) {
            return Ok(Some(session));
        }
        match self.open_gateway_session(server_index).await {
            Ok((session, _)) => Ok(Some(session)),
            Err(HandshakeError::Refused(refusal)) => Err(refusal),
            Err(HandshakeError::JsonRpc(_)) => {
                Err(self.invalid_response(server_index, "it rejected `initialize`"))
            }
        }
    }

    /// Opens and caches a gateway-owned session for a client that has none with this server. The session declares the
    /// client's capabilities.
    pub(super) async fn open_gateway_session(&self, server_index: usize) -> HandshakeResult {
        let capabilities: Value =
            serde_json::from_str(&self.client.capabilities).unwrap_or_else(|_| json!({}));
        let params = json!({
            "protocolVersion": SESSION_VERSIONS[0],
            "capabilities": capabilities,
            "clientInfo": {"name": "tollgate", "version": env!("CARGO_PKG_VERSION")},
        });
        let request = gateway_request("initialize", &params);
        let (session, result) = self.send_initialize(server_index, &request).await?;
        let initialized = br#"{"jsonrpc":"2.0","method":"notifications/initialized"}"#;
        let target = ("notifications/initialized", None);
        let outgoing = self.post_request(server_index, initialized.to_vec().into(), Some(&session), target);
        self.send(server_index, outgoing, FAN_OUT_TIMEOUT).await.map_err(HandshakeError::Refused)?;
        self.gateway.mcp.set_gateway_session(self.session_key(server_index), Some(session.clone()));
        Ok((session, result))
    }

    /// Initializes a server. If `initialize` is rejected, tries `server/discover` in case the server is stateless.
    pub(super) async fn handshake(&self, server_index: usize, request: &Message) -> HandshakeResult {
        let error = match self.send_initialize(server_index, request).await {
            Err(HandshakeError::JsonRpc(error)) => error,
            outcome @ (Ok(_) | Err(HandshakeError::Refused(_))) => return outcome,
        };
        match self.discover(server_index).await {
            Ok(Some(mut result)) => {
                // A stateless server cannot remember a client's resource subscriptions.
                result.edit("capabilities", |capabilities| {
                    capabilities.edit("resources", |resources| resources.remove("subscribe"));
                });
                Ok((BackendSession::stateless(self.route.servers[server_index].name.clone()), result))
            }
            Ok(None) | Err(_) => Err(HandshakeError::JsonRpc(error)),
        }
    }

    async fn send_initialize(&self, server_index: usize, request: &Message) -> HandshakeResult {
        let server = self.route.servers[server_index].name.clone();
        let initial = BackendSession { server, ..BackendSession::default() };
        let mut outgoing = self.post_message(server_index, request, Some(&initial));
        outgoing.headers.remove(VERSION_HEADER); // No version has been negotiated yet.
        let (response, address) =
            self.send(server_index, outgoing, FAN_OUT_TIMEOUT).await.map_err(HandshakeError::Refused)?;
        let id = header_str(response.headers(), SESSION_HEADER).map(str::to_owned);
        let message =
            self.read_response(server_index, response, request).await.map_err(HandshakeError::Refused)?;
        let Some(result) = message.result_fields() else { return Err(HandshakeError::JsonRpc(message)) };
        Ok((BackendSession { id, version: result.text("protocolVersion"), address, ..initial }, result))
    }

    /// Sends `server/discover` and caches whether the server is stateless. Returns `None` if it is not.
    pub(super) async fn discover(&self, server_index: usize) -> Result<Option<Fields>, Refusal> {
        let mut request = gateway_request("server/discover", &json!({}));
        server_request::add_stateless_meta(&mut request, "");
        let outgoing =
            self.post_message(server_index, &request, Some(&BackendSession::stateless(String::new())));
        let send = async || {
            let (response, _) = self.send(server_index, outgoing.clone(), FAN_OUT_TIMEOUT).await?;
            Ok::<_, Refusal>(self.read_response(server_index, response, &request).await.ok())
        };
        let lists_stateless = |result: &Fields, member: &str| {
            let versions = result.list(member).unwrap_or_default();
            versions.iter().any(|version| version.get().trim_matches('"') == STATELESS)
        };
        let mut message = send().await?;
        // Retry once if the error lists the stateless version as supported.
        let data = message.as_ref().and_then(Message::error).and_then(|error| error.object("data"));
        if data.is_some_and(|data| lists_stateless(&data, "supported")) {
            message = send().await?;
        }
        let result = message
            .and_then(|message| message.result_fields())
            .filter(|result| lists_stateless(result, "supportedVersions"));
        self.gateway.mcp.record_protocol(self.server_key(server_index), result.is_some());
        Ok(result)
    }

    /// Reads the response to `request`, within `FAN_OUT_TIMEOUT`.
    pub(super) async fn read_response(
        &self,
        server_index: usize,
        response: http::Response<PermitBody>,
        request: &Message,
    ) -> Result<Message, Refusal> {
        let id = id_of(request);
        match tokio::time::timeout(FAN_OUT_TIMEOUT, server_request::read_response(response, &id)).await {
            Ok(Ok(message)) => Ok(message),
            Ok(Err(reason)) => Err(self.invalid_response(server_index, &reason)),
            Err(_) => Err(self.fan_out_timeout(server_index)),
        }
    }

    pub(super) fn invalid_response(&self, server_index: usize, reason: &str) -> Refusal {
        Refusal::InvalidResponse { backend: self.backend_name(server_index), reason: reason.to_owned() }
    }

    pub(super) fn unreachable(&self, server_index: usize, reason: &'static str) -> Refusal {
        Refusal::Unreachable { backend: self.backend_name(server_index), reason }
    }

    pub(super) fn fan_out_timeout(&self, server_index: usize) -> Refusal {
        Refusal::UpstreamTimeout { backend: self.backend_name(server_index), timeout: FAN_OUT_TIMEOUT }
    }

    pub(super) fn backend_name(&self, server_index: usize) -> String {
        self.route.rules[server_index].candidates[0].backend.name.to_string()
    }

    /// The key of a gateway-owned session. Clients with the same consumer and capabilities share one.
    pub(super) fn session_key(&self, server_index: usize) -> SessionKey {
        (self.server_key(server_index), format!("{} {}", self.client.consumer, self.client.capabilities))
    }

    /// The key that identifies a server in this node's caches, independent of the route.
    pub(super) fn server_key(&self, server_index: usize) -> String {
        format!("{}{}", self.backend_name(server_index), self.route.servers[server_index].path)
    }
}

/// A request that the gateway itself sends to a server.
pub(super) fn gateway_request(method: &str, params: &Value) -> Message {
    Message::read(&Message::request(1, method, params)).expect("a generated request is valid")
}
