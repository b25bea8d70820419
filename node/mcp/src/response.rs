//! Responses that the MCP proxy generates itself, including refusals as JSON-RPC errors.

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use serde::Serialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tollgate_api::error::ApiError;
use tollgate_api::mcp::{Block, JsonRpcError, Message, REFUSED};
use tollgate_crds::McpRoute;
use tollgate_telemetry::context::RequestContext;

use tollgate_pipeline::Unmetered;
use tollgate_pipeline::call::Incoming;
use tollgate_pipeline::refusal::Refusal;

/// Renders the refusals of one MCP endpoint.
#[derive(Default)]
pub struct ErrorFormat {
    /// The URL of the route's protected resource metadata, at the host that the client used.
    metadata_url: Option<String>,
    /// The scopes that a client should request.
    scopes: Vec<String>,
}

impl ErrorFormat {
    pub fn new(route: &McpRoute, incoming: &Incoming) -> Self {
        let metadata_url = route.resource_metadata.as_ref().map(|path| incoming.base_url() + path);
        Self { metadata_url, scopes: route.scopes.clone() }
    }

    /// Builds the error response. A refused tool call becomes a tool result with `isError`, because clients rarely show
    /// JSON-RPC errors to the model.
    pub fn render(&self, refusal: Refusal, context: &mut RequestContext) -> Response<Bytes> {
        refusal.record(context);
        let id = context.mcp.as_ref().and_then(|message| message.id.as_deref());
        let is_call = context.mcp.as_ref().is_some_and(|message| message.method == "tools/call");

        if let Some(response) = refusal.immediate_response() {
            return response.clone();
        }
        if let Refusal::ExternalAuthDenied { status, headers, body } = refusal {
            // The external authorization service has written the response.
            let mut response = Response::new(body);
            *response.status_mut() = status;
            *response.headers_mut() = *headers;
            return response;
        }
        if let Refusal::McpSignIn { response: Some(response), .. } = refusal {
            return with_json(StatusCode::OK, response.into());
        }
        if let Refusal::McpForbidden { message, scopes } = refusal {
            let challenge =
                if scopes.is_empty() { None } else { self.challenge(Some("insufficient_scope"), &scopes) };
            return error_response(
                &JsonRpcError::new(StatusCode::FORBIDDEN, REFUSED, message),
                id,
                challenge,
            );
        }

        let token_error = is_invalid_token(&refusal).then_some("invalid_token");
        let mut challenge = server_challenge(&refusal);
        let rpc_error = if let Refusal::Mcp(rpc_error) = refusal {
            *rpc_error
        } else {
            let is_draining = matches!(refusal, Refusal::Draining);
            let (error, details) = describe(refusal);
            // Authentication errors, size errors and a drain keep their HTTP status. Any other refusal of a request
            // that has an ID is sent with status 200, as a tool result or a JSON-RPC error.
            let keeps_status = is_draining
                || matches!(
                    error.status,
                    StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN | StatusCode::PAYLOAD_TOO_LARGE
                );
            let status = match id {
                Some(id) if is_call && !keeps_status => {
                    return with_json(StatusCode::OK, tool_error(id, &error.message, &details).to_json());
                }
                Some(_) if !keeps_status => StatusCode::OK,
                Some(_) | None => error.status,
            };
            JsonRpcError { data: Some(details), ..JsonRpcError::new(status, REFUSED, error.message) }
        };

        // An MCP server's own challenge takes precedence over the gateway's.
        if challenge.is_none() && rpc_error.status == StatusCode::UNAUTHORIZED {
            challenge = self.challenge(token_error, &self.scopes);
        }
        error_response(&rpc_error, id, challenge)
    }

    /// The `WWW-Authenticate` header (RFC 6750, section 3, and RFC 9728, section 5.1).
    fn challenge(&self, error: Option<&str>, scopes: &[String]) -> Option<HeaderValue> {
        let mut parts: Vec<String> = error.map(|error| format!("error=\"{error}\"")).into_iter().collect();
        if !scopes.is_empty() {
            parts.push(format!("scope=\"{}\"", scopes.join(" ")));
        }
        parts.extend(self.metadata_url.as_ref().map(|url| format!("resource_metadata=\"{url}\"")));
        HeaderValue::from_bytes(format!("Bearer {}", parts.join(", ")).trim_end().as_bytes()).ok()
    }
}

/// Whether the client sent a credential that is not valid, as opposed to none.
fn is_invalid_token(refusal: &Refusal) -> bool {
    matches!(
        refusal,
        Refusal::BadToken { .. } | Refusal::UnknownKey | Refusal::ExpiredKey(_) | Refusal::Inactive(..)
    )
}

/// The `WWW-Authenticate` header with which an MCP server has rejected the client's token.
fn server_challenge(refusal: &Refusal) -> Option<HeaderValue> {
    let Refusal::McpChallenge { challenge, .. } = refusal else { return None };
    HeaderValue::from_bytes(challenge.as_bytes()).ok()
}

/// A JSON-RPC error for the request `id`. `challenge` is the value of its `WWW-Authenticate` header.
fn error_response(
    error: &JsonRpcError,
    id: Option<&RawValue>,
    challenge: Option<HeaderValue>,
) -> Response<Bytes> {
    let mut response = with_json(error.status, error.to_json(id));
    if let Some(challenge) = challenge {
        response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
    }
    response
}

/// The event that ends the stream of a failed request. As in [`ErrorFormat::render`], a tool call gets a tool result.
pub(crate) fn failure_event(method: &str, id: &RawValue, refusal: Refusal) -> Vec<u8> {
    let (ApiError { message, .. }, details) = describe(refusal);
    let response = if method == "tools/call" {
        tool_error(id, &message, &details)
    } else {
        Message::failure(id, REFUSED, &message)
    };
    sse_event(response.to_json())
}

/// A refusal's error, and its details for programs.
fn describe(refusal: Refusal) -> (ApiError, Value) {
    let reason = refusal.name();
    let error = refusal.into_error();
    let details = json!({"reason": reason, "status": error.status.as_u16()});
    (error, details)
}

fn tool_error(id: &RawValue, text: &str, details: &Value) -> Message {
    let result = json!({
        "content": [{"type": "text", "text": text}],
        "isError": true,
        "resultType": "complete", // Stateless clients require it; others ignore it.
        "_meta": {"tollgate/refusal": details},
    });
    Message::result(id, &result)
}

/// A response with the result of `request`.
pub(crate) fn result_response(request: &Message, result: &impl Serialize) -> Response<Unmetered> {
    json_response(Message::result(request.id_or_null(), result).to_json())
}

/// A 200 response with one JSON-RPC message.
pub(crate) fn json_response(body: Vec<u8>) -> Response<Unmetered> {
    with_json(StatusCode::OK, body).map(Unmetered::Complete)
}

fn with_json(status: StatusCode, body: Vec<u8>) -> Response<Bytes> {
    let mut response = Response::new(Bytes::from(body));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

pub(crate) fn method_not_allowed() -> Response<Unmetered> {
    let mut response = empty_response(StatusCode::METHOD_NOT_ALLOWED);
    response.headers_mut().insert(header::ALLOW, HeaderValue::from_static("POST"));
    response
}

/// Sets the SSE content type, and tells intermediaries not to cache or transform the response.
pub(crate) fn set_sse_headers(headers: &mut HeaderMap) {
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache, no-transform"));
}

/// Encodes a JSON-RPC message as an SSE event.
pub(crate) fn sse_event(data: Vec<u8>) -> Vec<u8> {
    let mut event = Vec::new();
    Block { data, ..Block::default() }.write(&mut event);
    event
}

/// A response with an empty body.
pub(crate) fn empty_response(status: StatusCode) -> Response<Unmetered> {
    let mut response = Response::new(Unmetered::Complete(Bytes::new()));
    *response.status_mut() = status;
    response
}
