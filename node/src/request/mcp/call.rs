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
use tollgate_api::mcp::{Kind, Message, Reader, STATELESS, Subject, is_same_id};
use tollgate_crds::{JwtAccess, McpKey, McpKeyPlace};
use tollgate_runtime::clock;
use tollgate_upstream::Endpoint;
use tollgate_upstream::aws::Unsigned;
use tollgate_upstream::body::UpstreamBody;

use super::state::Leg;
use super::visit::{SESSION, VERSION, Visit};
use crate::request::forward::send::{self, PermitBody};
use crate::request::refusal::Refusal;

/// The timeout for requests that go to all servers, so that an unresponsive server cannot block the others.
pub(super) const FOR_ALL: Duration = Duration::from_secs(10);
/// The timeout for a request to one server. Tools can be slow; Envoy AI Gateway uses the same value.
pub(super) const FOR_ONE: Duration = Duration::from_mins(30);
/// The max size of a buffered response: a list page, or a response whose names must be rewritten.
const LARGEST: usize = 32 * 1024 * 1024;

const BOTH: HeaderValue = HeaderValue::from_static("application/json, text/event-stream");
const JSON: HeaderValue = HeaderValue::from_static("application/json");
const METHOD: HeaderName = HeaderName::from_static("mcp-method");
const NAME: HeaderName = HeaderName::from_static("mcp-name");
pub(super) const LAST_EVENT: HeaderName = HeaderName::from_static("last-event-id");
/// The `_meta` key for the lowest log level that a stateless client wants to receive.
pub(super) const LOG_META: &str = "io.modelcontextprotocol/logLevel";
/// Trace headers that are forwarded (W3C Trace Context and Baggage).
const TRACE: [HeaderName; 3] = [
    HeaderName::from_static("traceparent"),
    HeaderName::from_static("tracestate"),
    HeaderName::from_static("baggage"),
];

/// An HTTP request from the gateway to an MCP server.
#[derive(Clone)]
pub(super) struct Letter {
    pub(super) method: Method,
    pub(super) path: String,
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
    /// The address of the endpoint that holds the session.
    pub(super) address: Option<String>,
}

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// A message's method and subject, which the stateless protocol repeats in `Mcp-Method` and `Mcp-Name`.
pub(super) type About<'a> = (&'a str, Option<&'a Subject>);

impl Visit<'_> {
    /// Builds a POST request in the protocol of `session` or, if that is `None`, in the client's protocol.
    pub(super) fn letter(&self, place: usize, body: Bytes, leg: Option<&Leg>, about: About<'_>) -> Letter {
        let mut headers = self.headers(place, leg);
        headers.insert(header::ACCEPT, BOTH);
        headers.insert(header::CONTENT_TYPE, JSON);
        let is_stateless = leg.map_or(self.client.is_stateless, Leg::is_stateless);
        if is_stateless && !self.namings[place].is_plain || leg.is_some_and(Leg::is_stateless) {
            let (method, subject) = about;
            set(&mut headers, METHOD, HeaderValue::from_str(method).ok());
            set(&mut headers, NAME, subject.and_then(|subject| encoded(subject.text())));
        } else if !is_stateless {
            headers.remove(METHOD);
            headers.remove(NAME);
        }
        self.addressed(place, Method::POST, headers, body, leg)
    }

    /// Builds a request without a body: GET for the server's event stream, or DELETE to end a session.
    pub(super) fn bare_letter(
        &self,
        place: usize,
        method: Method,
        (leg, last_event): (Option<&Leg>, Option<&str>),
    ) -> Letter {
        let mut headers = self.headers(place, leg);
        headers.insert(header::ACCEPT, if method == Method::GET { EVENTS } else { BOTH });
        set(&mut headers, LAST_EVENT, last_event.and_then(|id| HeaderValue::from_str(id).ok()));
        self.addressed(place, method, headers, Bytes::new(), leg)
    }

    fn addressed(
        &self,
        place: usize,
        method: Method,
        mut headers: HeaderMap,
        body: Bytes,
        leg: Option<&Leg>,
    ) -> Letter {
        let server = &self.route.servers[place];
        let mut path = server.path.clone();
        if let Some(key) = &server.key {
            prove(key, &self.accepted.headers, &mut headers, &mut path);
        }
        let address = leg.map(|leg| leg.address.clone()).filter(|address| !address.is_empty());
        Letter { method, path, headers, body, address }
    }

    fn headers(&self, place: usize, leg: Option<&Leg>) -> HeaderMap {
        let client = &self.accepted.headers;
        let mut headers = HeaderMap::new();
        for (name, value) in
            client.iter().filter(|(name, _)| name.as_str().starts_with("mcp-") || TRACE.contains(name))
        {
            headers.append(name.clone(), value.clone());
        }
        headers.remove(SESSION);
        if let Some(leg) = leg {
            let id = leg.id.as_ref().and_then(|id| HeaderValue::from_str(id).ok());
            set(&mut headers, HeaderName::from_static(SESSION), id);
            let version = leg.version.as_ref().and_then(|version| HeaderValue::from_str(version).ok());
            if let Some(version) = version {
                headers.insert(VERSION, version);
            }
        }
        let claims = self.route.rules[place].access.iter().filter_map(|access| access.jwt.as_ref());
        let claims = claims.flat_map(|JwtAccess { issuers, .. }| issuers).flat_map(|issuer| &issuer.claims);
        for claim in claims {
            set(&mut headers, claim.header.clone(), client.get(&claim.header).cloned());
        }
        for (name, there) in &self.route.servers[place].forwarded {
            set(&mut headers, there.clone(), client.get(name).cloned());
        }
        headers
    }

    /// Sends a request and waits for the response headers. Also returns the address of the endpoint that was used.
    pub(super) async fn send(
        &self,
        place: usize,
        letter: Letter,
        within: Duration,
    ) -> Result<(Response<PermitBody>, String), Refusal> {
        let letter = self.for_user(place, letter).await?;
        let endpoint = self.endpoint(place, letter.address.as_deref())?;
        let address = endpoint.address().to_owned();
        let backend = || self.route.rules[place].candidates[0].backend.name.to_string();
        let request = letter
            .request(&endpoint)
            .map_err(|reason| Refusal::Unreachable { backend: backend(), reason })?;
        let request = self.signed(place, request, &letter.body).await?;
        let response = send::send(self.gateway, &endpoint, request, Some(within)).await;
        let response = response.map_err(|error| error.into_refusal(backend()))?;
        endpoint.breaker.succeeded();
        if response.status() == StatusCode::UNAUTHORIZED {
            return Err(Refusal::NotTaken { backend: backend() }); // The gateway's key, not the client's.
        }
        Ok((response, address))
    }

    /// Adds the user's access token, if the server is configured for OAuth token exchange.
    pub(super) async fn for_user(&self, place: usize, mut letter: Letter) -> Result<Letter, Refusal> {
        let Some(exchange) = &self.route.servers[place].exchange else { return Ok(letter) };
        let token = self.gateway.mcp.exchanged(exchange, &self.plan.caller.token).await;
        let value = token.and_then(|token| {
            HeaderValue::try_from(format!("Bearer {token}")).map_err(|_| "invalid header value".to_owned())
        });
        let mut value = value.map_err(|error| {
            tracing::warn!(server = %self.route.servers[place].name, %error, "OAuth token exchange failed");
            Refusal::Unreachable { backend: self.backend(place), reason: "OAuth token exchange failed" }
        })?;
        value.set_sensitive(true);
        letter.headers.insert(header::AUTHORIZATION, value);
        Ok(letter)
    }

    /// Signs the request with SigV4, if the server uses AWS authentication.
    async fn signed(
        &self,
        place: usize,
        mut request: Request<UpstreamBody>,
        body: &Bytes,
    ) -> Result<Request<UpstreamBody>, Refusal> {
        let upstream = self.plan.config.upstream(&self.route.rules[place].candidates[0]);
        let Some(signer) = upstream.and_then(|upstream| upstream.proof.signer.as_ref()) else {
            return Ok(request);
        };
        let (method, uri) = (request.method().clone(), request.uri().clone());
        let body = Segments::from(body.clone());
        let unsigned = Unsigned { method: &method, uri: &uri, body: &body, at: clock::now() };
        if let Err(error) = signer.sign(&unsigned, None, request.headers_mut()).await {
            tracing::warn!(server = %self.route.servers[place].name, %error, "cannot sign the request");
            return Err(Refusal::Unreachable {
                backend: self.backend(place),
                reason: "AWS request signing failed",
            });
        }
        Ok(request)
    }

    /// Selects an endpoint of a server, preferring the one at `address`.
    pub(super) fn endpoint(&self, place: usize, address: Option<&str>) -> Result<Endpoint, Refusal> {
        let candidate = &self.route.rules[place].candidates[0];
        let upstream = self.plan.config.upstream(candidate);
        let endpoint = upstream.and_then(|upstream| upstream.one(address, self.gateway.elapsed_ms()));
        endpoint.cloned().ok_or_else(|| Refusal::NoEndpoint { backend: candidate.backend.name.to_string() })
    }
}

const EVENTS: HeaderValue = HeaderValue::from_static("text/event-stream");

impl Letter {
    /// Builds the HTTP request for `endpoint`.
    pub(super) fn request(&self, endpoint: &Endpoint) -> Result<Request<UpstreamBody>, &'static str> {
        let uri = endpoint.uri(&self.path).map_err(|_| "its URI is invalid")?;
        let mut request = Request::new(UpstreamBody::from(Segments::from(self.body.clone())));
        *request.method_mut() = self.method.clone();
        *request.uri_mut() = uri;
        request.headers_mut().clone_from(&self.headers);
        Ok(request)
    }
}

fn set(headers: &mut HeaderMap, name: HeaderName, value: Option<HeaderValue>) {
    match value {
        Some(value) => drop(headers.insert(name, value)),
        None => drop(headers.remove(name)),
    }
}

fn prove(key: &McpKey, client: &HeaderMap, headers: &mut HeaderMap, path: &mut String) {
    let McpKey { value, place, only_if_absent } = key;
    let mut show = |name: HeaderName, text: String| {
        let own = client.get(&name).filter(|_| *only_if_absent).cloned();
        let value = own.or_else(|| {
            let mut value = HeaderValue::from_str(&text).ok()?;
            value.set_sensitive(true);
            Some(value)
        });
        if let Some(value) = value {
            headers.insert(name, value);
        }
    };
    match place {
        McpKeyPlace::Bearer => show(header::AUTHORIZATION, format!("Bearer {}", value.expose())),
        McpKeyPlace::Header(name) => show(name.clone(), value.expose().to_owned()),
        McpKeyPlace::Query(name) => {
            let mark = if path.contains('?') { '&' } else { '?' };
            path.push(mark);
            path.push_str(&in_query(name));
            path.push('=');
            path.push_str(&in_query(value.expose()));
        }
    }
}

fn in_query(text: &str) -> String {
    percent_encoding::utf8_percent_encode(text, percent_encoding::NON_ALPHANUMERIC).to_string()
}

/// Encodes text as an MCP header value (MCP 2026-07-28, "Value encoding").
fn encoded(text: &str) -> Option<HeaderValue> {
    let is_plain = text.bytes().all(|byte| (b' '..=b'~').contains(&byte))
        && text.trim() == text
        && !text.starts_with(ENCODED);
    let written = if is_plain { text.to_owned() } else { format!("{ENCODED}{}?=", BASE64.encode(text)) };
    HeaderValue::from_str(&written).ok()
}

const ENCODED: &str = "=?base64?";

/// Decodes an MCP header value.
pub(super) fn decoded(value: &str) -> Option<String> {
    let inner = value.strip_prefix(ENCODED).and_then(|rest| rest.strip_suffix("?="));
    match inner {
        Some(inner) => String::from_utf8(BASE64.decode(inner).ok()?).ok(),
        None => Some(value.to_owned()),
    }
}

/// Whether a response is an SSE stream.
pub(super) fn is_stream(headers: &HeaderMap) -> bool {
    let kind = headers.get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    kind.split(';').next().unwrap_or_default().trim().eq_ignore_ascii_case("text/event-stream")
}

/// Reads a complete body of up to `MAX_RESPONSE_BYTES`.
pub(super) async fn whole<B: Body<Data = Bytes, Error: Into<BoxError>>>(body: B) -> Result<Bytes, String> {
    let collected = Limited::new(body, LARGEST).collect().await;
    collected.map(http_body_util::Collected::to_bytes).map_err(|error| error.to_string())
}

/// Reads the response to the request with this `id`, from a JSON body or an SSE stream.
pub(super) async fn answer(response: Response<PermitBody>, id: &RawValue) -> Result<Message, String> {
    let (head, mut body) = response.into_parts();
    let is_it = |message: &Message| {
        *message.kind() == Kind::Answer && message.id().is_some_and(|other| is_same_id(other, id))
    };
    if !is_stream(&head.headers) {
        let body = whole(body).await?;
        let broken = |fault: tollgate_api::mcp::Fault| format!("status {}, {}", head.status, fault.message);
        return Message::read(&body).map_err(broken);
    }
    let (mut reader, mut read) = (Reader::default(), 0);
    while let Some(frame) = body.frame().await {
        let Ok(chunk) = frame.map_err(|error| error.to_string())?.into_data() else { continue };
        read += chunk.len();
        if read > LARGEST {
            return Err(format!("the response is larger than {LARGEST} bytes"));
        }
        let blocks = reader.feed(&chunk).map_err(|malformed| malformed.message)?;
        if let Some(found) = blocks.iter().filter_map(|block| Message::read(&block.data).ok()).find(is_it) {
            return Ok(found);
        }
    }
    Err("the stream ended without a response".to_owned())
}

/// Adds the `_meta` fields that a stateless server requires in place of a session.
pub(super) fn as_stateless(message: &mut Message, capabilities: &str) {
    use tollgate_api::mcp::{CAPABILITIES_META, CLIENT_META, VERSION_META};
    let mut params = message.params();
    let mut meta = params.object("_meta").unwrap_or_default();
    meta.set(VERSION_META, STATELESS);
    meta.set(CLIENT_META, &serde_json::json!({"name": "tollgate", "version": env!("CARGO_PKG_VERSION")}));
    let capabilities = serde_json::from_str(capabilities).unwrap_or_else(|_| serde_json::json!({}));
    meta.set(CAPABILITIES_META, &capabilities);
    meta.set(LOG_META, "info"); // Session-based clients get logs without opting in.
    params.set("_meta", &meta);
    message.set_params(&params);
}

/// Removes the stateless protocol's fields from a message for a session-based server.
pub(super) fn as_in_a_session(message: &mut Message) {
    use tollgate_api::mcp::{CAPABILITIES_META, CLIENT_META, VERSION_META};
    message.edit_params(|params| {
        let Some(mut meta) = params.object("_meta") else { return };
        for name in [VERSION_META, CLIENT_META, CAPABILITIES_META, LOG_META] {
            meta.remove(name);
        }
        params.remove("inputResponses");
        params.remove("requestState");
        if meta.is_empty() { params.remove("_meta") } else { params.set("_meta", &meta) }
    });
}
