//! Finds out whether an MCP server uses sessions or is stateless (MCP 2026-07-28, Streamable HTTP, "Backward
//! compatibility"), and whether it still knows a session.

use http::StatusCode;
use serde_json::json;
use tollgate_api::mcp::{Fields, Message, SESSION_VERSIONS, STATELESS, add_stateless_meta};
use tollgate_pipeline::CheckedMessage;

use super::{
    Failure, HttpClient, Outgoing, SESSION_HEADER, SHORT_TIMEOUT, Target, header_str, read_response, within,
};
use crate::session::BackendSession;

/// A session, and the server's description of itself.
pub(crate) struct Negotiated {
    pub session: BackendSession,
    pub info: Fields,
}

/// Sends `request`, an `initialize`. If the server rejects it, tries `server/discover`.
pub(crate) async fn initialize(
    client: HttpClient<'_>,
    target: &Target,
    request: &CheckedMessage,
) -> Result<Negotiated, Failure> {
    // There is no session yet. The empty address below lets any replica of the server respond.
    let mut session = BackendSession::default();
    let attempt = async {
        let (response, address) =
            target.send(client, "", &Outgoing::post(request, &session), SHORT_TIMEOUT).await?;
        session.id = header_str(response.headers(), SESSION_HEADER).map(str::to_owned);
        session.address = address;
        let response = read_response(response, request.id_or_null()).await?;
        response.result_fields().ok_or(Failure::Rejected(response))
    };
    match within(SHORT_TIMEOUT, attempt).await {
        Ok(info) => {
            let version = info.text("protocolVersion").or_else(|| request.params().text("protocolVersion"));
            Ok(Negotiated { session: BackendSession { version, ..session }, info })
        }
        Err(failure @ (Failure::Rejected(_) | Failure::Status(400..=405))) => {
            let info = discover(client, target).await.ok().flatten().ok_or(failure)?;
            Ok(Negotiated { session: BackendSession::stateless(), info })
        }
        Err(failure) => Err(failure),
    }
}

/// Sends `server/discover` and caches whether the server is stateless. Returns `None` if it is not.
pub(crate) async fn discover(client: HttpClient<'_>, target: &Target) -> Result<Option<Fields>, Failure> {
    let mut response = send_discover(client, target).await?;
    // Retry once if the error lists the stateless version as supported.
    let data = response.as_ref().and_then(Message::error).and_then(|error| error.object("data"));
    if data.is_some_and(|data| lists_stateless(&data, "supported")) {
        response = send_discover(client, target).await?;
    }
    let info = response.as_ref().and_then(stateless_info);
    client.servers.is_stateless.insert(target.key.clone(), info.is_some());
    Ok(info)
}

/// Sends `server/discover`. Returns `None` if the response is not JSON-RPC. Fails if the outcome says nothing about the
/// server's protocol, as with a timeout, a rate limit or a proxy's error.
async fn send_discover(client: HttpClient<'_>, target: &Target) -> Result<Option<Message>, Failure> {
    let request = discover_request();
    let outgoing = Outgoing::post(&request, &BackendSession::stateless());
    let attempt = async {
        let (response, _) = target.send(client, "", &outgoing, SHORT_TIMEOUT).await?;
        if let status @ (403 | 408 | 429 | 502..) = response.status().as_u16() {
            return Err(Failure::Status(status));
        }
        match read_response(response, request.id_or_null()).await {
            Err(failure @ Failure::Interrupted(_)) => Err(failure),
            result => Ok(result.ok()),
        }
    };
    within(SHORT_TIMEOUT, attempt).await
}

/// Whether a response with `status` means that the server has forgotten the session or changed its protocol. The
/// specification requires 404, but many servers send 400, and both have other causes. A second request tells them
/// apart.
pub(super) async fn is_lost(
    client: HttpClient<'_>,
    target: &Target,
    session: &BackendSession,
    status: StatusCode,
) -> bool {
    let is_suspect = |status: StatusCode| matches!(status.as_u16(), 400 | 404 | 410);
    if session.is_stateless() {
        return status == StatusCode::BAD_REQUEST && matches!(discover(client, target).await, Ok(None));
    } else if session.version.is_none() || !is_suspect(status) {
        return false;
    }
    // A ping is always valid, so if it fails in the same way, the session is the cause.
    let ping = Outgoing::post(&CheckedMessage::request(&request_id(), "ping", &json!({})), session);
    let response = target.send(client, &session.address, &ping, SHORT_TIMEOUT).await;
    response.is_ok_and(|(response, _)| is_suspect(response.status()))
}

/// The `initialize` request of a session that the gateway owns. `capabilities` is JSON, or empty.
pub(crate) fn initialize_request(capabilities: &str) -> CheckedMessage {
    let params = json!({
        "protocolVersion": SESSION_VERSIONS[0],
        "capabilities": serde_json::from_str::<Fields>(capabilities).unwrap_or_default(),
        "clientInfo": {"name": "tollgate", "version": env!("CARGO_PKG_VERSION")},
    });
    CheckedMessage::request(&0, "initialize", &params)
}

/// The notification that completes `initialize`.
pub(crate) fn initialized() -> CheckedMessage {
    CheckedMessage::notification("notifications/initialized", &json!({}))
}

pub(crate) fn discover_request() -> CheckedMessage {
    let mut request = CheckedMessage::request(&1, "server/discover", &json!({}));
    // The empty string declares no client capabilities.
    add_stateless_meta(&mut request, "");
    request
}

/// The result of `server/discover`, if the server supports the stateless protocol.
pub(crate) fn stateless_info(response: &Message) -> Option<Fields> {
    response.result_fields().filter(|result| lists_stateless(result, "supportedVersions"))
}

/// An ID that is unlikely to be in use by the session's client. It fits a 32-bit integer.
pub(crate) fn request_id() -> u64 {
    rand::random_range(1 << 20..1 << 30)
}

fn lists_stateless(fields: &Fields, member: &str) -> bool {
    fields.list(member).unwrap_or_default().iter().any(|version| version.get().trim_matches('"') == STATELESS)
}
