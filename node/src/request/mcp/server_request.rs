//! Builds and sends requests to MCP servers, and reads their responses.
//!
//! Client credentials are not forwarded by default. A server receives only MCP and trace headers, the headers that the
//! route lists, and the gateway's credential.

use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD as BASE64;
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Limited};
use hyper::body::Body;
use serde_json::value::RawValue;
use tollgate_api::edit::Segments;
use tollgate_api::mcp::{
    CAPABILITIES_META, CLIENT_META, Kind, Message, Reader, STATELESS, Subject, VERSION_META, is_same_id,
};
use tollgate_crds::{JwtAccess, McpKey, McpKeyLocation};
use tollgate_runtime::clock;
use tollgate_upstream::Endpoint;
use tollgate_upstream::aws::UnsignedRequest;
use tollgate_upstream::body::UpstreamBody;

use super::context::{McpContext, SESSION_HEADER, VERSION_HEADER, header_str};
use super::state::BackendSession;
use crate::request::forward::send::{self, PermitBody};
use crate::request::refusal::Refusal;

/// The timeout for requests that go to all servers, so that an unresponsive server cannot block the others.
pub(super) const FAN_OUT_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for a request to one server. Tools can be slow; Envoy AI Gateway uses the same value.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_mins(30);
/// The max size of a buffered response: a list page, or a response whose names must be rewritten.
const MAX_RESPONSE_BYTES: usize = 32 * 1024 * 1024;

const JSON_OR_SSE: HeaderValue = HeaderValue::from_static("application/json, text/event-stream");
const JSON: HeaderValue = HeaderValue::from_static("application/json");
const SSE: HeaderValue = HeaderValue::from_static("text/event-stream");
const METHOD_HEADER: HeaderName = HeaderName::from_static("mcp-method");
const NAME_HEADER: HeaderName = HeaderName::from_static("mcp-name");
pub(super) const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");
/// The `_meta` key for the lowest log level that a stateless client wants to receive.
pub(super) const LOG_LEVEL_META: &str = "io.modelcontextprotocol/logLevel";
/// Trace headers that are forwarded (W3C Trace Context and Baggage).
const TRACE_HEADERS: [HeaderName; 3] = [
    HeaderName::from_static("traceparent"),
    HeaderName::from_static("tracestate"),
    HeaderName::from_static("baggage"),
];

/// An HTTP request from the gateway to an MCP server.
#[derive(Clone)]
pub(super) struct ServerRequest {
    pub(super) method: Method,
    pub(super) path: String,
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
    /// The address of the endpoint that holds the session.
    pub(super) address: Option<String>,
}

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// A message's method and subject, which the stateless protocol repeats in `Mcp-Method` and `Mcp-Name`.
pub(super) type MessageTarget<'a> = (&'a str, Option<&'a Subject>);

impl McpContext<'_> {
    /// Like `post_request`, for a message that has no subject.
    pub(super) fn post_message(
        &self,
        server_index: usize,
        message: &Message,
        session: Option<&BackendSession>,
    ) -> ServerRequest {
        self.post_request(server_index, message.to_json().into(), session, (message.method(), None))
    }

    /// Builds a POST request in the protocol of `session` or, if that is `None`, in the client's protocol.
    pub(super) fn post_request(
        &self,
        server_index: usize,
        body: Bytes,
        session: Option<&BackendSession>,
        (method, subject): MessageTarget<'_>,
    ) -> ServerRequest {
        let mut headers = self.request_headers(server_index, session);
        headers.insert(header::ACCEPT, JSON_OR_SSE);
        headers.insert(header::CONTENT_TYPE, JSON);
        let is_stateless = session.map_or(self.client.is_stateless, BackendSession::is_stateless);
        if is_stateless && !self.namings[server_index].is_passthrough
            || session.is_some_and(BackendSession::is_stateless)
        {
            set_or_remove(&mut headers, METHOD_HEADER, HeaderValue::from_str(method).ok());
            let name = subject.and_then(|subject| encode_header_value(subject.text()));
            set_or_remove(&mut headers, NAME_HEADER, name);
        } else if !is_stateless {
            headers.remove(METHOD_HEADER);
            headers.remove(NAME_HEADER);
        }
        self.build_request(server_index, Method::POST, headers, body, session)
    }

    /// Builds a request without a body: GET for the server's event stream, or DELETE to end a session.
    pub(super) fn bodyless_request(
        &self,
        server_index: usize,
        method: Method,
        (session, last_event_id): (Option<&BackendSession>, Option<&str>),
    ) -> ServerRequest {
        let mut headers = self.request_headers(server_index, session);
        headers.insert(header::ACCEPT, if method == Method::GET { SSE } else { JSON_OR_SSE });
        let last_event_id = last_event_id.and_then(|id| HeaderValue::from_str(id).ok());
        set_or_remove(&mut headers, LAST_EVENT_ID, last_event_id);
        self.build_request(server_index, method, headers, Bytes::new(), session)
    }

    fn build_request(
        &self,
        server_index: usize,
        method: Method,
        mut headers: HeaderMap,
        body: Bytes,
        session: Option<&BackendSession>,
    ) -> ServerRequest {
        let server = &self.route.servers[server_index];
        let mut path = server.path.clone();
        if let Some(key) = &server.key {
            add_api_key(key, &self.accepted.headers, &mut headers, &mut path);
        }
        let address = session.map(|session| session.address.clone()).filter(|address| !address.is_empty());
        ServerRequest { method, path, headers, body, address }
    }

    fn request_headers(&self, server_index: usize, session: Option<&BackendSession>) -> HeaderMap {
        let client_headers = &self.accepted.headers;
        let mut headers = HeaderMap::new();
        for (name, value) in client_headers {
            if name.as_str().starts_with("mcp-") || TRACE_HEADERS.contains(name) {
                headers.append(name.clone(), value.clone());
            }
        }
        headers.remove(SESSION_HEADER);
        if let Some(session) = session {
            let id = session.id.as_ref().and_then(|id| HeaderValue::from_str(id).ok());
            set_or_remove(&mut headers, HeaderName::from_static(SESSION_HEADER), id);
            let version = session.version.as_ref().and_then(|version| HeaderValue::from_str(version).ok());
            if let Some(version) = version {
                headers.insert(VERSION_HEADER, version);
            }
        }
        let claims = self.route.rules[server_index].access.iter().filter_map(|access| access.jwt.as_ref());
        let claims = claims.flat_map(|JwtAccess { issuers, .. }| issuers).flat_map(|issuer| &issuer.claims);
        for claim in claims {
            set_or_remove(&mut headers, claim.header.clone(), client_headers.get(&claim.header).cloned());
        }
        for (name, upstream_name) in &self.route.servers[server_index].forward_headers {
            set_or_remove(&mut headers, upstream_name.clone(), client_headers.get(name).cloned());
        }
        headers
    }

    /// Sends a request and waits for the response headers. Also returns the address of the endpoint that was used.
    pub(super) async fn send(
        &self,
        server_index: usize,
        outgoing: ServerRequest,
        timeout: Duration,
    ) -> Result<(Response<PermitBody>, String), Refusal> {
        let outgoing = self.with_user_token(server_index, outgoing).await?;
        let endpoint = self.endpoint(server_index, outgoing.address.as_deref())?;
        let address = endpoint.address().to_owned();
        let backend = || self.backend_name(server_index);
        let request = outgoing.to_http(&endpoint).map_err(|reason| self.unreachable(server_index, reason))?;
        let request = self.sign(server_index, request, &outgoing.body).await?;
        let response = send::send(self.gateway, &endpoint, request, Some(timeout)).await;
        let response = response.map_err(|error| error.into_refusal(backend()))?;
        endpoint.breaker.record_success();
        if response.status() == StatusCode::UNAUTHORIZED {
            return Err(Refusal::CredentialRejected { backend: backend() }); // The gateway's key, not the client's.
        }
        Ok((response, address))
    }

    /// Adds the user's access token, if the server is configured for OAuth token exchange.
    pub(super) async fn with_user_token(
        &self,
        server_index: usize,
        mut outgoing: ServerRequest,
    ) -> Result<ServerRequest, Refusal> {
        let Some(exchange) = &self.route.servers[server_index].exchange else { return Ok(outgoing) };
        let token = self.gateway.mcp.exchange_token(exchange, &self.plan.caller.token).await;
        let value = token.and_then(|token| {
            HeaderValue::try_from(format!("Bearer {token}")).map_err(|_| "invalid header value".to_owned())
        });
        let mut value = value.map_err(|error| {
            tracing::warn!(server = %self.route.servers[server_index].name, %error, "OAuth token exchange failed");
            self.unreachable(server_index, "OAuth token exchange failed")
        })?;
        value.set_sensitive(true);
        outgoing.headers.insert(header::AUTHORIZATION, value);
        Ok(outgoing)
    }

    /// Signs the request with SigV4, if the server uses AWS authentication.
    async fn sign(
        &self,
        server_index: usize,
        mut request: Request<UpstreamBody>,
        body: &Bytes,
    ) -> Result<Request<UpstreamBody>, Refusal> {
        let upstream = self.plan.config.upstream(&self.route.rules[server_index].candidates[0]);
        let Some(signer) = upstream.and_then(|upstream| upstream.auth.signer.as_ref()) else {
            return Ok(request);
        };
        let (method, uri) = (request.method().clone(), request.uri().clone());
        let body = Segments::from(body.clone());
        let unsigned = UnsignedRequest { method: &method, uri: &uri, body: &body, at: clock::now() };
        if let Err(error) = signer.sign(&unsigned, None, request.headers_mut()).await {
            tracing::warn!(server = %self.route.servers[server_index].name, %error, "cannot sign the request");
            return Err(self.unreachable(server_index, "AWS request signing failed"));
        }
        Ok(request)
    }

    /// Selects an endpoint of a server, preferring the one at `address`.
    pub(super) fn endpoint(&self, server_index: usize, address: Option<&str>) -> Result<Endpoint, Refusal> {
        let candidate = &self.route.rules[server_index].candidates[0];
        let upstream = self.plan.config.upstream(candidate);
        let endpoint =
            upstream.and_then(|upstream| upstream.sticky_endpoint(address, self.gateway.elapsed_ms()));
        endpoint.cloned().ok_or_else(|| Refusal::NoEndpoint { backend: candidate.backend.name.to_string() })
    }
}

impl ServerRequest {
    /// Builds the HTTP request for `endpoint`.
    pub(super) fn to_http(&self, endpoint: &Endpoint) -> Result<Request<UpstreamBody>, &'static str> {
        let uri = endpoint.uri(&self.path).map_err(|_| "its URI is invalid")?;
        let mut request = Request::new(UpstreamBody::from(Segments::from(self.body.clone())));
        *request.method_mut() = self.method.clone();
        *request.uri_mut() = uri;
        request.headers_mut().clone_from(&self.headers);
        Ok(request)
    }
}

fn set_or_remove(headers: &mut HeaderMap, name: HeaderName, value: Option<HeaderValue>) {
    match value {
        Some(value) => drop(headers.insert(name, value)),
        None => drop(headers.remove(name)),
    }
}

fn add_api_key(key: &McpKey, client_headers: &HeaderMap, headers: &mut HeaderMap, path: &mut String) {
    let McpKey { value, location, only_if_absent } = key;
    let mut insert = |name: HeaderName, text: String| {
        let client_value = client_headers.get(&name).filter(|_| *only_if_absent).cloned();
        let value = client_value.or_else(|| {
            let mut value = HeaderValue::from_str(&text).ok()?;
            value.set_sensitive(true);
            Some(value)
        });
        if let Some(value) = value {
            headers.insert(name, value);
        }
    };
    match location {
        McpKeyLocation::Bearer => insert(header::AUTHORIZATION, format!("Bearer {}", value.expose())),
        McpKeyLocation::Header(name) => insert(name.clone(), value.expose().to_owned()),
        McpKeyLocation::Query(name) => {
            let separator = if path.contains('?') { '&' } else { '?' };
            *path = format!("{path}{separator}{}={}", encode_query(name), encode_query(value.expose()));
        }
    }
}

fn encode_query(text: &str) -> percent_encoding::PercentEncode<'_> {
    percent_encoding::utf8_percent_encode(text, percent_encoding::NON_ALPHANUMERIC)
}

/// Encodes text as an MCP header value (MCP 2026-07-28, "Value encoding").
fn encode_header_value(text: &str) -> Option<HeaderValue> {
    let is_plain = text.bytes().all(|byte| (b' '..=b'~').contains(&byte))
        && text.trim() == text
        && !text.starts_with(BASE64_PREFIX);
    let value = if is_plain { text.to_owned() } else { format!("{BASE64_PREFIX}{}?=", BASE64.encode(text)) };
    HeaderValue::from_str(&value).ok()
}

const BASE64_PREFIX: &str = "=?base64?";

/// Decodes an MCP header value.
pub(super) fn decode_header_value(value: &str) -> Option<String> {
    let inner = value.strip_prefix(BASE64_PREFIX).and_then(|rest| rest.strip_suffix("?="));
    match inner {
        Some(inner) => String::from_utf8(BASE64.decode(inner).ok()?).ok(),
        None => Some(value.to_owned()),
    }
}

/// Whether a response is an SSE stream.
pub(super) fn is_event_stream(headers: &HeaderMap) -> bool {
    let content_type = header_str(headers, "content-type").unwrap_or_default();
    content_type.split(';').next().unwrap_or_default().trim().eq_ignore_ascii_case("text/event-stream")
}

/// Reads a complete body of up to `MAX_RESPONSE_BYTES`.
pub(super) async fn read_body<B: Body<Data = Bytes, Error: Into<BoxError>>>(
    body: B,
) -> Result<Bytes, String> {
    let collected = Limited::new(body, MAX_RESPONSE_BYTES).collect().await;
    collected.map(http_body_util::Collected::to_bytes).map_err(|error| error.to_string())
}

/// Reads the response to the request with this `id`, from a JSON body or an SSE stream.
pub(super) async fn read_response(response: Response<PermitBody>, id: &RawValue) -> Result<Message, String> {
    let (head, mut body) = response.into_parts();
    let is_match = |message: &Message| {
        *message.kind() == Kind::Response && message.id().is_some_and(|other| is_same_id(other, id))
    };
    if !is_event_stream(&head.headers) {
        let body = read_body(body).await?;
        return Message::read(&body).map_err(|error| format!("status {}, {}", head.status, error.message));
    }
    let (mut reader, mut total_bytes) = (Reader::default(), 0);
    while let Some(frame) = body.frame().await {
        let Ok(chunk) = frame.map_err(|error| error.to_string())?.into_data() else { continue };
        total_bytes += chunk.len();
        if total_bytes > MAX_RESPONSE_BYTES {
            return Err(format!("the response is larger than {MAX_RESPONSE_BYTES} bytes"));
        }
        let blocks = reader.feed(&chunk).map_err(|malformed| malformed.message)?;
        if let Some(found) = blocks.iter().filter_map(|block| Message::read(&block.data).ok()).find(is_match)
        {
            return Ok(found);
        }
    }
    Err("the stream ended without a response".to_owned())
}

/// Adds the `_meta` fields that a stateless server requires in place of a session.
pub(super) fn add_stateless_meta(message: &mut Message, capabilities: &str) {
    let mut params = message.params();
    let mut meta = params.object("_meta").unwrap_or_default();
    meta.set(VERSION_META, STATELESS);
    meta.set(CLIENT_META, &serde_json::json!({"name": "tollgate", "version": env!("CARGO_PKG_VERSION")}));
    let capabilities = serde_json::from_str(capabilities).unwrap_or_else(|_| serde_json::json!({}));
    meta.set(CAPABILITIES_META, &capabilities);
    meta.set(LOG_LEVEL_META, "info"); // Session-based clients get logs without opting in.
    params.set("_meta", &meta);
    message.set_params(&params);
}

/// Removes the stateless protocol's fields from a message for a session-based server.
pub(super) fn remove_stateless_meta(message: &mut Message) {
    message.edit_params(|params| {
        let Some(mut meta) = params.object("_meta") else { return };
        for name in [VERSION_META, CLIENT_META, CAPABILITIES_META, LOG_LEVEL_META] {
            meta.remove(name);
        }
        params.remove("inputResponses");
        params.remove("requestState");
        if meta.is_empty() { params.remove("_meta") } else { params.set("_meta", &meta) }
    });
}
