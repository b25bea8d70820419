//! One-off HTTP requests: calls to credential endpoints, and downloads. The caller's `Egress` says whether to connect
//! directly, through the backend's proxy, or through the proxy from the environment.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, Method, Request, Response, Uri, header};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use serde_json::Value;
use tollgate_crds::{Egress, REDACTED};
use url::Url;

use super::connect::{ConnectFailure, Connector, TransportConfig};

const MAX_RESPONSE_BYTES: usize = 256 * 1024;
/// Max characters of a server's error message to report.
const MAX_ERROR_CHARS: usize = 300;
const MAX_REDIRECTS: usize = 5;

/// A request whose body is complete in memory.
pub(super) type FetchRequest = Request<Bytes>;

/// A failed request. The message names the server and its response, and never includes the request's contents.
#[derive(Debug)]
pub(super) struct FetchError {
    /// The server returned a 4xx status.
    pub(super) is_client_error: bool,
    message: String,
}

/// Why [`send_once`] has no response.
#[derive(Debug, thiserror::Error)]
pub enum SendOnceError {
    /// No connection was opened, for this reason.
    #[error("{0}")]
    NotConnected(String),
    /// The connection closed before the response, for this reason.
    #[error("{0}")]
    NoResponse(String),
    /// The server cannot be verified, for this reason: its certificate is rejected, or the TLS settings are unusable.
    #[error("{0}")]
    Unverified(String),
    /// The TLS handshake failed for this other reason.
    #[error("{0}")]
    Handshake(String),
    /// The body is longer than this limit.
    #[error("the response is too large: the limit is {0} bytes")]
    TooLarge(usize),
    /// The body ended early, for this reason.
    #[error("cannot read the response body: {0}")]
    Incomplete(String),
}

impl From<SendOnceError> for String {
    fn from(error: SendOnceError) -> Self {
        error.to_string()
    }
}

impl From<FetchError> for String {
    fn from(error: FetchError) -> Self {
        error.message
    }
}

/// Downloads an `http` or `https` URL, following redirects. The caller sets the timeout.
pub async fn download(url: &str, max_bytes: usize) -> Result<Bytes, String> {
    let mut uri: Uri = url.parse().map_err(|error| format!("invalid URL: {error}"))?;
    for _ in 0..=MAX_REDIRECTS {
        let request = get_request(&uri.to_string(), &[("user-agent", "tollgate")])?;
        let (head, body) = send_once(request, &Egress::Environment, max_bytes).await?.into_parts();
        if head.status.is_success() {
            return Ok(body);
        }
        let location = match head.headers.get(header::LOCATION).map(HeaderValue::to_str) {
            Some(Ok(location)) if head.status.is_redirection() => location,
            Some(_) | None => return Err(format!("the server returned {}", head.status)),
        };
        uri = redirect_target(&uri, location)
            .ok_or_else(|| format!("refusing an invalid or insecure redirect to `{location}`"))?;
    }
    Err(format!("more than {MAX_REDIRECTS} redirects"))
}

/// Resolves a `Location` header. Returns `None` if it is invalid or leads from HTTPS to plain HTTP.
fn redirect_target(from: &Uri, location: &str) -> Option<Uri> {
    let target = Url::parse(&from.to_string()).ok()?.join(location).ok()?;
    let is_allowed =
        target.scheme() == "https" || (target.scheme() == "http" && from.scheme_str() == Some("http"));
    if is_allowed { target.as_str().parse().ok() } else { None }
}

/// Sends a request and returns the response body. Any status other than 2xx is an error.
pub(super) async fn fetch_text(
    request: FetchRequest,
    timeout: Duration,
    egress: &Egress,
) -> Result<String, FetchError> {
    let server = request.uri().authority().map_or_default(ToString::to_string);
    let failed = |message| FetchError { is_client_error: false, message };
    let has_no_body = request.body().is_empty();
    let secrets = secrets_of(&request);
    let result = tokio::time::timeout(timeout, send_once(request, egress, MAX_RESPONSE_BYTES)).await;
    let response = result
        .map_err(|_| failed(format!("{server} did not respond within {} s", timeout.as_secs())))?
        .map_err(|error| failed(format!("{server}: {error}")))?;
    let status = response.status();
    let body = String::from_utf8_lossy(response.body()).into_owned();
    if status.is_success() {
        return Ok(body);
    }
    // The error will be logged, and the server may have echoed the request's secrets.
    let body = secrets.iter().fold(body, |body, secret| body.replace(secret, REDACTED));
    // A response in an unknown format is quoted only if the request had no body that it could echo.
    let fallback = if has_no_body { Some(body.as_str()) } else { None };
    let message = format!("{server} returned {status}{}", error_detail(&body, fallback));
    Err(FetchError { is_client_error: status.is_client_error(), message })
}

/// The values in a request that must not appear in the log: the body's fields whose names suggest a secret, all values
/// of the query string, and the credential in the `Authorization` header.
fn secrets_of(request: &FetchRequest) -> Vec<String> {
    let is_secret =
        |name: &str| ["secret", "token", "assertion"].iter().any(|word| name.to_lowercase().ends_with(word));
    // The body is a JSON object or a URL-encoded form.
    let fields: Vec<(String, String)> = match serde_json::from_slice::<Value>(request.body()) {
        Ok(Value::Object(fields)) => {
            fields.into_iter().filter_map(|(name, value)| Some((name, value.as_str()?.to_owned()))).collect()
        }
        Ok(_) | Err(_) => form_urlencoded::parse(request.body()).into_owned().collect(),
    };
    let in_body = fields.into_iter().filter(|(name, _)| is_secret(name)).map(|(_, value)| value);
    let pairs = request.uri().query().unwrap_or_default().split('&');
    let in_query = pairs.filter_map(|pair| pair.split_once('=')).map(|(_, value)| value);
    // The credential follows the scheme, as in `Bearer abc`.
    let in_header = request
        .headers()
        .get(header::AUTHORIZATION)
        .and_then(|value| value.to_str().ok()?.rsplit(' ').next());
    let all = in_body.chain(in_query.chain(in_header).map(str::to_owned));
    // A value shorter than the word `REDACTED` is not replaced, because it could match ordinary words.
    all.filter(|secret| secret.len() >= REDACTED.len()).collect()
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
        request = request.header(*name, value.as_bytes());
    }
    let request = request.body(Bytes::from(body));
    request.map_err(|error| format!("cannot build a request for {}: {error}", tollgate_crds::redact_url(uri)))
}

/// Sends one request on a connection of its own, and reads the whole response. It follows no redirect, and the caller
/// sets the timeout.
pub async fn send_once(
    request: Request<Bytes>,
    egress: &Egress,
    max_bytes: usize,
) -> Result<Response<Bytes>, SendOnceError> {
    let transport = TransportConfig::for_uri(request.uri(), egress.clone());
    send_once_over(request, &transport, max_bytes).await
}

/// Like [`send_once`], with other connection settings.
pub async fn send_once_over(
    request: Request<Bytes>,
    transport: &TransportConfig,
    max_bytes: usize,
) -> Result<Response<Bytes>, SendOnceError> {
    let connector = Connector::new(transport).map_err(SendOnceError::Unverified)?;
    // No connection pooling: requests are minutes apart and may run on different workers.
    let client: Client<_, Full<Bytes>> =
        Client::builder(TokioExecutor::new()).pool_max_idle_per_host(0).build(connector);
    let response = client.request(request.map(Full::new)).await.map_err(|error| {
        // hyper's own message is generic, so its cause is reported if it has one.
        let cause = std::error::Error::source(&error).unwrap_or(&error).to_string();
        let failure = ConnectFailure::of(&error);
        if matches!(failure, ConnectFailure::Certificate(_)) {
            SendOnceError::Unverified(cause)
        } else if matches!(failure, ConnectFailure::Tls(_)) {
            SendOnceError::Handshake(cause)
        } else if error.is_connect() {
            SendOnceError::NotConnected(cause)
        } else {
            SendOnceError::NoResponse(cause)
        }
    })?;
    let (head, body) = response.into_parts();
    match Limited::new(body, max_bytes).collect().await {
        Ok(body) => Ok(Response::from_parts(head, body.to_bytes())),
        Err(error) if error.is::<LengthLimitError>() => Err(SendOnceError::TooLarge(max_bytes)),
        Err(error) => Err(SendOnceError::Incomplete(error.to_string())),
    }
}

/// Extracts the message from an OAuth (RFC 6749, section 5.2), Google or AWS error response. A body in any other format
/// might echo secrets from the request, so `fallback` is used instead. The result is one short line that starts with a
/// colon, or is empty.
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
    let text = text.trim();
    if text.is_empty() { None } else { Some(text) }
}

#[cfg(test)]
mod tests {
    use super::{error_detail, redirect_target};

    #[test]
    fn redirects_are_resolved_and_keep_tls() {
        #[rustfmt::skip]
        let cases = [
            ("https://b/z", Some("https://b/z")),
            ("//b/z",       Some("https://b/z")),
            ("/z?q=1",      Some("https://a/z?q=1")),
            ("z",           Some("https://a/x/z")),
            ("http://a/z",  None),
        ];
        for (location, expected) in cases {
            let target = redirect_target(&"https://a/x/y".parse().unwrap(), location);
            assert_eq!(target.map(|target| target.to_string()).as_deref(), expected, "{location}");
        }
    }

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
