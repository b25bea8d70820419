//! One-off HTTP requests to credential endpoints. They use the backend's proxy, or else the proxy from the environment.
//! Local metadata endpoints are reached directly.

use std::time::Duration;

use bytes::Bytes;
use http::{Request, StatusCode, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Body;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use serde_json::Value;
use tollgate_crds::Egress;

use super::connect::{Connector, Reach};

const LONGEST_ANSWER: usize = 256 * 1024;
/// Max characters of a server's error message to report.
const LONGEST_COMPLAINT: usize = 300;

/// A failed request. The message names the server and its response, and never includes the request's contents.
#[derive(Debug)]
pub(super) struct Unanswered {
    /// The server returned a 4xx status.
    pub(super) is_refusal: bool,
    why: String,
}

impl From<Unanswered> for String {
    fn from(unanswered: Unanswered) -> Self {
        unanswered.why
    }
}

/// Sends a request and returns the response body. Any status other than 2xx is an error.
pub(super) async fn ask(
    request: Request<Full<Bytes>>,
    timeout: Duration,
    way: &Egress,
) -> Result<String, Unanswered> {
    let whom = request.uri().authority().map(ToString::to_string).unwrap_or_default();
    let failed = |why| Unanswered { is_refusal: false, why };
    let told_nothing = request.body().is_end_stream();
    let answered = tokio::time::timeout(timeout, exchange(request, way)).await;
    let (status, body) = answered
        .map_err(|_| failed(format!("{whom} did not respond within {} s", timeout.as_secs())))?
        .map_err(|error| failed(format!("{whom}: {error}")))?;
    if status.is_success() {
        return Ok(body);
    }
    let said = if told_nothing { Some(body.as_str()) } else { None };
    let why = format!("{whom} returned {status}{}", complaint(&body, said));
    Err(Unanswered { is_refusal: status.is_client_error(), why })
}

/// Builds a POST request with a URL-encoded form.
pub(super) fn form(uri: &str, fields: &[(&str, &str)]) -> Result<Request<Full<Bytes>>, String> {
    let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
    let request = Request::post(uri)
        .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded")
        .header(header::ACCEPT, "application/json")
        .body(Full::new(Bytes::from(body)));
    request.map_err(|error| format!("cannot build a request for {uri}: {error}"))
}

async fn exchange(request: Request<Full<Bytes>>, way: &Egress) -> Result<(StatusCode, String), String> {
    let connector = Connector::new(&Reach::other(request.uri(), way.clone()))?;
    // No connection pooling: requests are minutes apart and may run on different workers.
    let client: Client<_, Full<Bytes>> =
        Client::builder(TokioExecutor::new()).pool_max_idle_per_host(0).build(connector);
    let response = client.request(request).await.map_err(|error| {
        let cause = std::error::Error::source(&error).map(|cause| format!(": {cause}"));
        format!("{error}{}", cause.unwrap_or_default())
    })?;
    let status = response.status();
    let body = Limited::new(response.into_body(), LONGEST_ANSWER).collect().await;
    let body = body.map_err(|error| format!("cannot read the response body: {error}"))?.to_bytes();
    Ok((status, String::from_utf8_lossy(&body).into_owned()))
}

/// Extracts the message from an OAuth (RFC 6749, section 5.2), Google or AWS error response. A body in any other format
/// might echo secrets from the request, so `fallback` is used instead.
fn complaint(body: &str, otherwise: Option<&str>) -> String {
    let answer = serde_json::from_str::<Value>(body).unwrap_or_default();
    let member = |name: &str| answer.get(name).and_then(Value::as_str);
    let of_google = answer.pointer("/error/message").and_then(Value::as_str);
    let said = [
        member("error"),
        member("error_description"),
        of_google,
        member("message"),
        element(body, "Code"),
        element(body, "Message"),
    ];
    let said: Vec<&str> = said.into_iter().flatten().collect();
    let said = if said.is_empty() { otherwise.unwrap_or_default().to_owned() } else { said.join(": ") };
    let said = said.split_whitespace().collect::<Vec<_>>().join(" ");
    let said: String = said.chars().take(LONGEST_COMPLAINT).collect();
    if said.is_empty() { said } else { format!(": {said}") }
}

/// Returns the text of the first XML element called `name`. Does not decode entities.
pub(super) fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = xml.split_once(&format!("<{name}>"))?;
    let (text, _) = rest.split_once(&format!("</{name}>"))?;
    Some(text.trim()).filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use super::complaint;

    #[test]
    fn only_what_is_an_error_is_told() {
        #[rustfmt::skip]
        let cases = [
            // body                                                                       told
            (r#"{"error": "invalid_client", "error_description": "no\n such client"}"#,    ": invalid_client: no such client"),
            (r#"{"error": {"code": 403, "message": "Permission denied"}}"#,               ": Permission denied"),
            (r#"{"message": "Service unavailable", "echo": "s3cret"}"#,                   ": Service unavailable"),
            ("<ErrorResponse><Error><Code>AccessDenied</Code><Message>Not authorized</Message></Error></ErrorResponse>", ": AccessDenied: Not authorized"),
            ("client_secret=s3cret was wrong",                                            ""),
            ("[1]",                                                                       ""),
        ];
        for (body, told) in cases {
            assert_eq!(complaint(body, None), told, "{body}");
        }
        assert_eq!(complaint("no keys today", Some("no keys today")), ": no keys today");
    }
}
