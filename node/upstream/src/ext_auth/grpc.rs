//! Asks an external authorization service over gRPC whether a request is allowed.
//!
//! It calls the `Check` method of `envoy.service.auth.v3.Authorization`. The field numbers are from
//! Envoy's `external_auth.proto` and `attribute_context.proto`. Unused fields are omitted.

use std::collections::BTreeMap;

use bytes::{BufMut as _, Bytes};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode, header};
use prost::Message;
use tollgate_crds::ExtAuth;

use super::{CheckedRequest, Decision};
use crate::Endpoint;

const CHECK: &str = "/envoy.service.auth.v3.Authorization/Check";
/// A gRPC message is preceded by a compression flag (one byte) and its length (four bytes).
const PREFIX_BYTES: usize = 5;

#[derive(Message)]
struct CheckRequest {
    #[prost(message, optional, tag = "1")]
    attributes: Option<AttributeContext>,
}

#[derive(Message)]
struct Peer {
    #[prost(message, optional, tag = "1")]
    address: Option<Address>,
}

#[derive(Message)]
struct Address {
    #[prost(message, optional, tag = "1")]
    socket_address: Option<SocketAddress>,
}

#[derive(Message)]
struct SocketAddress {
    #[prost(string, tag = "2")]
    address: String,
}

#[derive(Message)]
struct AttributeContext {
    #[prost(message, optional, tag = "1")]
    source: Option<Peer>,
    #[prost(message, optional, tag = "4")]
    request: Option<Request>,
    #[prost(btree_map = "string, string", tag = "10")]
    context_extensions: BTreeMap<String, String>,
}

#[derive(Message)]
struct Request {
    #[prost(message, optional, tag = "2")]
    http: Option<HttpRequest>,
}

#[derive(Message)]
struct HttpRequest {
    #[prost(string, tag = "2")]
    method: String,
    #[prost(btree_map = "string, string", tag = "3")]
    headers: BTreeMap<String, String>,
    #[prost(string, tag = "4")]
    path: String,
    #[prost(string, tag = "5")]
    host: String,
    #[prost(string, tag = "6")]
    scheme: String,
    #[prost(string, tag = "11")]
    body: String,
    /// Set if the body is not UTF-8, which `body` cannot hold unchanged.
    #[prost(bytes = "vec", tag = "12")]
    raw_body: Vec<u8>,
}

#[derive(Message)]
struct CheckResponse {
    #[prost(message, optional, tag = "1")]
    status: Option<Status>,
    #[prost(message, optional, tag = "2")]
    denied_response: Option<DeniedResponse>,
    #[prost(message, optional, tag = "3")]
    ok_response: Option<OkResponse>,
}

/// `google.rpc.Status` in a `CheckResponse`, where the code 0 allows the request. In a `DeniedResponse` it is Envoy's
/// `HttpStatus`, whose code is an HTTP status. Both have the same layout.
#[derive(Message)]
struct Status {
    #[prost(int32, tag = "1")]
    code: i32,
}

#[derive(Message)]
struct DeniedResponse {
    #[prost(message, optional, tag = "1")]
    status: Option<Status>,
    #[prost(message, repeated, tag = "2")]
    headers: Vec<HeaderOption>,
    #[prost(bytes = "vec", tag = "3")]
    body: Vec<u8>,
}

#[derive(Message)]
struct OkResponse {
    #[prost(message, repeated, tag = "2")]
    headers: Vec<HeaderOption>,
    #[prost(string, repeated, tag = "5")]
    headers_to_remove: Vec<String>,
}

#[derive(Message)]
struct HeaderOption {
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
    #[prost(message, optional, tag = "2")]
    append: Option<bool>,
}

#[derive(Message)]
struct Header {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
    /// Takes precedence over `value` unless it is empty.
    #[prost(bytes = "vec", tag = "3")]
    raw_value: Vec<u8>,
}

/// Calls `Check` at one address of the service. `context` has the key-value pairs that the policy passes to the service
/// (Envoy's context extensions).
pub(super) async fn check(
    endpoint: &Endpoint,
    settings: &ExtAuth,
    context: &BTreeMap<String, String>,
    request: CheckedRequest<'_>,
) -> Result<Decision, String> {
    let socket = SocketAddress { address: request.source.to_canonical().to_string() };
    let attributes = AttributeContext {
        source: Some(Peer { address: Some(Address { socket_address: Some(socket) }) }),
        request: Some(Request { http: Some(http_request(settings, request)) }),
        context_extensions: context.clone(),
    };
    let message = CheckRequest { attributes: Some(attributes) }.encode_to_vec();

    let mut body = vec![0]; // The compression flag: not compressed.
    body.put_u32(u32::try_from(message.len()).map_err(|_| "the request is too large")?);
    body.extend(message);
    let headers = [(header::CONTENT_TYPE, "application/grpc"), (header::TE, "trailers")];
    let headers = headers.into_iter().map(|(name, value)| (name, HeaderValue::from_static(value))).collect();
    let (head, body) = super::send(endpoint, &Method::POST, CHECK, headers, body.into()).await?.into_parts();

    // A response without a message has its gRPC status in the headers. Status 0 is OK.
    let trailers = body.trailers().unwrap_or(&head.headers);
    let trailer = |name: &str| trailers.get(name).and_then(|value| value.to_str().ok());
    let status = trailer("grpc-status");
    let message = trailer("grpc-message");
    match status {
        Some("0") => {}
        Some(code) => {
            return Err(format!("it responded with gRPC status {code} {}", message.unwrap_or_default()));
        }
        None => return Err(format!("it responded with HTTP status {} and no gRPC status", head.status)),
    }

    let body = body.to_bytes();
    // The first byte of the prefix is the compression flag.
    let (Some(0), Some(message)) = (body.first(), body.get(PREFIX_BYTES..)) else {
        return Err("it sent no uncompressed message".into());
    };
    decision(CheckResponse::decode(message).map_err(|error| error.to_string())?)
}

fn http_request(settings: &ExtAuth, request: CheckedRequest<'_>) -> HttpRequest {
    let host = request.headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or(request.host);
    let method = request.method.as_str();
    let scheme = if request.is_tls { "https" } else { "http" };
    let pseudo = [(":authority", host), (":method", method), (":path", request.path), (":scheme", scheme)];
    let mut headers: BTreeMap<String, String> =
        pseudo.map(|(name, value)| (name.into(), value.into())).into();
    // An empty list means all headers. The values of a repeated header are joined with commas.
    let is_wanted = |name| settings.request_headers.is_empty() || settings.request_headers.contains(name);
    for name in request.headers.keys().filter(|name| is_wanted(*name)) {
        let values =
            request.headers.get_all(name).iter().map(|value| String::from_utf8_lossy(value.as_bytes()));
        headers.insert(name.to_string(), values.collect::<Vec<_>>().join(","));
    }
    let body = String::from_utf8_lossy(request.body);
    let raw_body = if body.as_bytes() == request.body { Vec::new() } else { request.body.to_vec() };
    HttpRequest {
        method: method.into(),
        headers,
        path: request.path.into(),
        host: host.into(),
        scheme: scheme.into(),
        body: body.into_owned(),
        raw_body,
    }
}

/// Converts the service's response into a decision.
fn decision(
    CheckResponse { status, denied_response, ok_response }: CheckResponse,
) -> Result<Decision, String> {
    let is_allowed = match status {
        Some(status) => status.code == 0,
        // Without a status, only an explicit `ok_response` allows the request. An empty message does not.
        None => ok_response.is_some(),
    };
    if is_allowed {
        let OkResponse { headers, headers_to_remove } = ok_response.unwrap_or_default();
        // A header replaces the request's header of that name, unless it is marked to be appended.
        let replaced =
            headers.iter().filter(|one| one.append != Some(true)).filter_map(|one| one.header.as_ref());
        let remove =
            replaced.map(|header| &header.key).chain(&headers_to_remove).filter_map(|name| name.parse().ok());
        return Ok(Decision::Allow { remove: remove.collect(), add: header_map(headers)? });
    }

    let DeniedResponse { status, headers, body } = denied_response.unwrap_or_default();
    // The client gets the service's response. A missing, invalid or 1xx status becomes 403.
    let status = status.and_then(|status| StatusCode::from_u16(status.code.try_into().ok()?).ok());
    let mut response = Response::new(Bytes::from(body));
    *response.status_mut() =
        status.filter(|status| !status.is_informational()).unwrap_or(StatusCode::FORBIDDEN);
    *response.headers_mut() = header_map(headers)?;
    response.headers_mut().remove(header::CONTENT_LENGTH);
    Ok(Decision::Deny(response))
}

fn header_map(options: Vec<HeaderOption>) -> Result<HeaderMap, String> {
    let parse = |Header { key, value, raw_value }| {
        let value = HeaderValue::try_from(if raw_value.is_empty() { value } else { raw_value });
        key.parse::<HeaderName>()
            .ok()
            .zip(value.ok())
            .ok_or_else(|| format!("it sent the invalid header {key:?}"))
    };
    options.into_iter().filter_map(|option| option.header).map(parse).collect()
}
