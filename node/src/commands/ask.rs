//! The CLI's blocking client for a node's admin API.

use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, StatusCode, Uri, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;

use crate::settings::Ask;

/// Timeout for a whole request, including the response body.
const TIMEOUT: Duration = Duration::from_mins(1);
/// Maximum size of a response body.
const MOST_BYTES: usize = 256 << 20;

/// A request body and its content type.
pub(super) struct Message {
    pub(super) kind: &'static str,
    pub(super) body: Bytes,
}

/// Sends a request without a body. Returns the response body or an error message.
pub(super) fn ask(whom: &Ask, method: Method, path: &str) -> Result<String, String> {
    tell(whom, method, path, None)
}

/// Like `call_admin`, with an optional request body.
pub(super) fn tell(
    whom: &Ask,
    method: Method,
    path: &str,
    message: Option<Message>,
) -> Result<String, String> {
    deliver(whom, method, path, message)?.taken(whom)
}

/// A response of the admin API.
pub(super) struct Answer {
    status: StatusCode,
    text: String,
}

impl Answer {
    /// Returns the body on success, and otherwise the node's error message.
    pub(super) fn taken(self, whom: &Ask) -> Result<String, String> {
        if self.status.is_success() {
            return Ok(self.text);
        }
        Err(told(&self.text).unwrap_or_else(|| format!("{}: {}", whom.admin, self.status)))
    }
}

/// Sends a request and returns the response, whatever its status. An error means that no complete response arrived.
pub(super) fn deliver(
    whom: &Ask,
    method: Method,
    path: &str,
    message: Option<Message>,
) -> Result<Answer, String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| format!("cannot start the async runtime: {error}"))?;
    let within =
        if path.starts_with("/v1/ledger") { TIMEOUT + tollgate_ledger::query::LONGEST } else { TIMEOUT };
    let asked = async { tokio::time::timeout(within, exchange(whom, method, path, message)).await };
    runtime.block_on(asked).map_err(|_elapsed| format!("{}: no response within {within:?}", whom.admin))?
}

async fn exchange(
    whom: &Ask,
    method: Method,
    path: &str,
    message: Option<Message>,
) -> Result<Answer, String> {
    let Ask { admin, admin_token } = whom;
    let mut request = Request::builder().method(method).uri(at(admin, path)?);
    if let Some(token) = admin_token {
        request = request.header(header::AUTHORIZATION, format!("Bearer {token}"));
    }
    if let Ok(name) = std::env::var("TOLLGATE_OPERATOR").or_else(|_| std::env::var("USER")) {
        request = request.header(crate::admin::audit::OPERATOR, super::look::escaped(&name));
    }
    let body = message.map_or_else(Bytes::new, |Message { kind, body }| {
        request = std::mem::take(&mut request).header(header::CONTENT_TYPE, kind);
        body
    });
    let request = request.body(Full::new(body)).map_err(|error| error.to_string())?;
    let client: Client<HttpConnector, Full<Bytes>> = Client::builder(TokioExecutor::new()).build_http();
    let answer = client.request(request).await.map_err(|error| {
        let cause = std::error::Error::source(&error).map_or(String::new(), |cause| format!(": {cause}"));
        format!("cannot reach {admin}{cause}; is a node running there?")
    })?;
    let status = answer.status();
    let body = Limited::new(answer.into_body(), MOST_BYTES).collect().await;
    let body = body.map_err(|error| format!("{admin}: cannot read the response: {error}"))?.to_bytes();
    let text = String::from_utf8_lossy(&body).into_owned();
    Ok(Answer { status, text })
}

/// Builds the URL of an admin API path. The scheme is optional, so the address given to `tollgate run --admin` also
/// works.
fn at(admin: &str, path: &str) -> Result<Uri, String> {
    let scheme = if admin.contains("://") { "" } else { "http://" };
    let uri = format!("{scheme}{}{path}", admin.trim_end_matches('/')).parse().ok();
    let uri = uri.filter(|uri: &Uri| uri.scheme_str() == Some("http") && uri.authority().is_some());
    uri.ok_or_else(|| format!("--admin: expected an address such as 127.0.0.1:1064, got `{admin}`"))
}

/// Extracts the message from an error response.
fn told(text: &str) -> Option<String> {
    let value: serde_json::Value = serde_json::from_str(text).ok()?;
    value.pointer("/error/message")?.as_str().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::at;

    #[test]
    fn an_admin_api_is_named_by_its_address_or_url() {
        for (admin, url) in [
            ("http://[::1]:7/", "http://[::1]:7/v1/status"),
            ("127.0.0.1:1064", "http://127.0.0.1:1064/v1/status"),
            ("node-2:80", "http://node-2:80/v1/status"),
        ] {
            assert_eq!(at(admin, "/v1/status").unwrap(), url);
        }
        for admin in ["https://a", "http://", "", "a b"] {
            let refused = at(admin, "/v1/status").unwrap_err();
            assert!(refused.contains("expected an address") && refused.contains(admin), "{admin}: {refused}");
        }
    }
}
