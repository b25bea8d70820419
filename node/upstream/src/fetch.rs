//! One-off HTTP requests to credential endpoints. They use the backend's proxy, or else the proxy from the environment.
//! Local metadata endpoints are reached directly.

use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Body;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use serde_json::Value;
use tollgate_crds::Egress;

use super::connect::{Connector, TransportConfig};

const MAX_RESPONSE_BYTES: usize = 256 * 1024;
/// Max characters of a server's error message to report.
const MAX_ERROR_CHARS: usize = 300;

/// A request whose body is complete in memory.
pub(super) type FetchRequest = Request<Full<Bytes>>;

/// A failed request. The message names the server and its response, and never includes the request's contents.
#[derive(Debug)]
pub(super) struct FetchError {
    /// The server returned a 4xx status.
    pub(super) is_client_error: bool,
    message: String,
}

impl From<FetchError> for String {
    fn from(error: FetchError) -> Self {
        error.message
    }
}

/// Sends a request and returns the response body. Any status other than 2xx is an error.
pub(super) async fn fetch_text(
    request: FetchRequest,
    timeout: Duration,
    egress: &Egress,
) -> Result<String, FetchError> {
    let server = request.uri().authority().map(ToString::to_string).unwrap_or_default();
    let failed = |message| FetchError { is_client_error: false, message };
    let has_no_body = request.body().is_end_stream();
    let result = tokio::time::timeout(timeout, send(request, egress)).await;
    let (status, body) = result
        .map_err(|_| failed(format!("{server} did not respond within {} s", timeout.as_secs())))?
        .map_err(|error| failed(format!("{server}: {error}")))?;
    if status.is_success() {
        return Ok(body);
    }
    let fallback = if has_no_body { Some(body.as_str()) } else { None };
    let message = format!("{server} returned {status}{}", error_detail(&body, fallback));
    Err(FetchError { is_client_error: status.is_client_error(), message })
}

/// Builds a POST request with a URL-encoded form.
pub(super) fn form_request(uri: &str, fields: &[(&str, &str)]) -> Result<FetchRequest, String> {
    let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
    let headers = [("content-type", "application/x-www-form-urlencoded"), ("accept", "application/json")];
    build_request(Method::POST, uri, &headers, body)
}

/// Builds a GET request.
pub(super) fn get_request(uri: &str, headers: &[(&str, &str)]) -> Result<FetchRequest, String> {
    build_request(Method::GET, uri, headers, String::new())
}

/// Builds a request. Fails if the URI or a header is invalid.
pub(super) fn build_request(
    method: Method,
    uri: &str,
    headers: &[(&str, &str)],
    body: String,
) -> Result<FetchRequest, String> {
    let mut request = Request::builder().method(method).uri(uri);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let request = request.body(Full::new(Bytes::from(body)));
    request.map_err(|error| format!("cannot build a request for {uri}: {error}"))
}

async fn send(request: FetchRequest, egress: &Egress) -> Result<(StatusCode, String), String> {
    let connector = Connector::new(&TransportConfig::for_uri(request.uri(), egress.clone()))?;
    // No connection pooling: requests are minutes apart and may run on different workers.
    let client: Client<_, Full<Bytes>> =
        Client::builder(TokioExecutor::new()).pool_max_idle_per_host(0).build(connector);
    let response = client.request(request).await.map_err(|error| {
        let cause = std::error::Error::source(&error).map(|cause| format!(": {cause}"));
        format!("{error}{}", cause.unwrap_or_default())
    })?;
    let status = response.status();
    let body = Limited::new(response.into_body(), MAX_RESPONSE_BYTES).collect().await;
    let body = body.map_err(|error| format!("cannot read the response body: {error}"))?.to_bytes();
    Ok((status, String::from_utf8_lossy(&body).into_owned()))
}

/// Extracts the message from an OAuth (RFC 6749, section 5.2), Google or AWS error response. A body in any other format
/// might echo secrets from the request, so `fallback` is used instead.
fn error_detail(body: &str, fallback: Option<&str>) -> String {
    let parsed = serde_json::from_str::<Value>(body).unwrap_or_default();
    let field = |name: &str| parsed.get(name).and_then(Value::as_str);
    let google_message = parsed.pointer("/error/message").and_then(Value::as_str);
    let detail = [
        field("error"),
        field("error_description"),
        google_message,
        field("message"),
        xml_element(body, "Code"),
        xml_element(body, "Message"),
    ];
    let detail: Vec<&str> = detail.into_iter().flatten().collect();
    let detail = if detail.is_empty() { fallback.unwrap_or_default().to_owned() } else { detail.join(": ") };
    let detail = detail.split_whitespace().collect::<Vec<_>>().join(" ");
    let detail: String = detail.chars().take(MAX_ERROR_CHARS).collect();
    if detail.is_empty() { detail } else { format!(": {detail}") }
}

/// Returns the text of the first XML element called `name`. Does not decode entities.
pub(super) fn xml_element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = xml.split_once(&format!("<{name}>"))?;
    let (text, _) = rest.split_once(&format!("</{name}>"))?;
    Some(text.trim()).filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use super::error_detail;

    #[test]
    fn only_error_fields_are_reported() {
        #[rustfmt::skip]
        let cases = [
            // body                                                                       expected
            (r#"{"error": "invalid_client", "error_description": "no\n such client"}"#,    ": invalid_client: no such client"),
            (r#"{"error": {"code": 403, "message": "Permission denied"}}"#,               ": Permission denied"),
            (r#"{"message": "Service unavailable", "echo": "s3cret"}"#,                   ": Service unavailable"),
            ("<ErrorResponse><Error><Code>AccessDenied</Code><Message>Not authorized</Message></Error></ErrorResponse>", ": AccessDenied: Not authorized"),
            ("client_secret=s3cret was wrong",                                            ""),
            ("[1]",                                                                       ""),
        ];
        for (body, expected) in cases {
            assert_eq!(error_detail(body, None), expected, "{body}");
        }
        assert_eq!(error_detail("no keys today", Some("no keys today")), ": no keys today");
    }
}
