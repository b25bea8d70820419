//! The CLI's blocking client for a node's admin API.

use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, StatusCode, Uri, header};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tollgate_admin_types::audit::OPERATOR_HEADER;
use tollgate_admin_types::backup;
use tollgate_admin_types::error::{ErrorCode, ErrorResponse};
use tollgate_crds::{Egress, Roots};
use tollgate_upstream::SendOnceError;
use tollgate_upstream::connect::TransportConfig;

use super::sessions;
use crate::settings::AdminArgs;

/// Timeout for a whole request, including the response body.
const TIMEOUT: Duration = Duration::from_mins(1);
/// Maximum size of a response body.
const MAX_BYTES: usize = 256 << 20;
/// Maximum size of the state in a backup.
const MAX_STATE_BYTES: usize = 2 << 30;

/// A request body and its content type.
pub(super) struct RequestBody {
    pub(super) content_type: &'static str,
    pub(super) body: Bytes,
}

impl RequestBody {
    pub(super) fn json(body: &impl Serialize) -> Self {
        let body = serde_json::to_vec(body).expect("a request is plain data");
        Self { content_type: "application/json", body: body.into() }
    }
}

/// Sends a request without a body. Returns the response body or an error message.
pub(super) fn call_admin(target: &AdminArgs, method: Method, path: &str) -> Result<String, String> {
    call_admin_with_body(target, method, path, None)
}

/// Like `call_admin`, with an optional request body.
pub(super) fn call_admin_with_body(
    target: &AdminArgs,
    method: Method,
    path: &str,
    payload: Option<RequestBody>,
) -> Result<String, String> {
    send_request(target, method, path, payload)?.into_text(target)
}

/// Sends a request with a JSON body. Returns the response body or an error message.
pub(super) fn post_json(target: &AdminArgs, path: &str, body: &impl Serialize) -> Result<String, String> {
    call_admin_with_body(target, Method::POST, path, Some(RequestBody::json(body)))
}

/// A response of the admin API.
pub(super) struct AdminResponse {
    pub(super) status: StatusCode,
    body: Bytes,
}

impl AdminResponse {
    /// Parses the body, whatever the status. Returns `None` if it is not a `T`.
    pub(super) fn json<T: DeserializeOwned>(&self) -> Option<T> {
        serde_json::from_slice(&self.body).ok()
    }

    /// Whether the node knows the operation, but not the key that it selects.
    pub(super) fn is_unknown_key(&self) -> bool {
        self.json::<ErrorResponse>().is_some_and(|body| body.error.has_code(ErrorCode::KeyNotFound))
    }

    /// Returns the body on success, and otherwise the node's error message.
    pub(super) fn into_text(self, target: &AdminArgs) -> Result<String, String> {
        self.into_bytes(target).map(|body| String::from_utf8_lossy(&body).into_owned())
    }

    /// Like `into_text`, for a binary body.
    pub(super) fn into_bytes(self, target: &AdminArgs) -> Result<Bytes, String> {
        if self.status.is_success() {
            return Ok(self.body);
        }
        Err(error_message(&self.body).unwrap_or_else(|| format!("{}: {}", target.admin, self.status)))
    }
}

/// Sends a request and returns the response, whatever its status. An error means that no complete response arrived.
pub(super) fn send_request(
    target: &AdminArgs,
    method: Method,
    path: &str,
    payload: Option<RequestBody>,
) -> Result<AdminResponse, String> {
    let AdminArgs { admin_token, admin_token_file, .. } = target;
    let token = match (admin_token, admin_token_file) {
        (Some(token), _) => Some(token.clone()),
        (None, Some(path)) => {
            let text = std::fs::read_to_string(path)
                .map_err(|error| format!("--admin-token-file {}: {error}", path.display()))?;
            // If every line looks like a comment, the whole text is the token: one that a node takes from an
            // environment variable may start with `#`.
            let first = crate::admin_token::lines(&text).into_iter().next();
            Some(first.unwrap_or_else(|| text.trim().to_owned()))
        }
        (None, None) => sessions::current(target)?.map(|tokens| tokens.session_token),
    };
    send_with_token(target, token.as_deref(), method, path, payload)
}

/// Like `send_request`, with this bearer token or none.
pub(super) fn send_with_token(
    target: &AdminArgs,
    token: Option<&str>,
    method: Method,
    path: &str,
    payload: Option<RequestBody>,
) -> Result<AdminResponse, String> {
    let runtime = tollgate_upstream::outbound::runtime()?;
    // Ledger queries and backups can run for a long time on the node.
    let timeout = if path.starts_with("/v1/ledger") || path.starts_with(backup::PATH) {
        TIMEOUT + tollgate_ledger::query::MAX_QUERY_DURATION
    } else {
        TIMEOUT
    };
    let response =
        async { tokio::time::timeout(timeout, exchange(target, token, method, path, payload)).await };
    runtime
        .block_on(response)
        .map_err(|_elapsed| format!("{}: no response within {timeout:?}", target.admin))?
}

async fn exchange(
    AdminArgs { admin, admin_ca, .. }: &AdminArgs,
    token: Option<&str>,
    method: Method,
    path: &str,
    payload: Option<RequestBody>,
) -> Result<AdminResponse, String> {
    let mut request = Request::builder().method(method).uri(admin_url(admin, path)?);
    if let Some(token) = token {
        request = request.header(header::AUTHORIZATION, format!("Bearer {token}").into_bytes());
    }
    if let Some(name) = operator_name() {
        request = request.header(OPERATOR_HEADER, super::output::escape_query(&name));
    }
    if let Some(payload) = &payload {
        request = request.header(header::CONTENT_TYPE, payload.content_type);
    }
    let body = payload.map_or_default(|payload| payload.body);
    let request = request.body(body).map_err(|error| error.to_string())?;

    // The admin token must not pass a proxy in the clear.
    let egress =
        if request.uri().scheme_str() == Some("https") { Egress::Environment } else { Egress::Direct };
    let mut transport = TransportConfig::for_uri(request.uri(), egress);
    if let Some(path) = admin_ca {
        let pem = std::fs::read_to_string(path)
            .map_err(|error| format!("--admin-ca {}: {error}", path.display()))?;
        if !pem.contains("-----BEGIN CERTIFICATE-----") {
            return Err(format!("--admin-ca {}: expected a certificate in PEM format", path.display()));
        }
        transport.set_roots(Roots::Pem(pem));
    }

    let max_bytes = if path == backup::PATH { MAX_STATE_BYTES } else { MAX_BYTES };
    let response = tollgate_upstream::send_once_over(request, &transport, max_bytes).await.map_err(
        |error| match error {
            SendOnceError::Unverified(cause) => {
                format!("cannot verify {admin}: {cause}; --admin-ca names its CA, and its certificate must name this host")
            }
            SendOnceError::Handshake(cause) => {
                format!("cannot reach {admin}: {cause}; if its admin port has no TLS, use http://")
            }
            SendOnceError::NotConnected(cause) | SendOnceError::NoResponse(cause) => {
                format!("cannot reach {admin}: {cause}; is a node running there?")
            }
            SendOnceError::TooLarge(_) | SendOnceError::Incomplete(_) => format!("{admin}: {error}"),
        },
    )?;
    Ok(AdminResponse { status: response.status(), body: response.into_body() })
}

/// The operator's name for the audit log.
pub(super) fn operator_name() -> Option<String> {
    std::env::var("TOLLGATE_OPERATOR").or_else(|_| std::env::var("USER")).ok()
}

/// Builds the URL of an admin API path. The scheme is optional, so the address given to `tollgate run --admin` also
/// works.
pub(super) fn admin_url(admin: &str, path: &str) -> Result<Uri, String> {
    let scheme = if admin.contains("://") { "" } else { "http://" };
    let uri = format!("{scheme}{}{path}", admin.trim_end_matches('/')).parse().ok();
    let uri = uri
        .filter(|uri: &Uri| matches!(uri.scheme_str(), Some("http" | "https")) && uri.authority().is_some());
    uri.ok_or_else(|| format!("--admin: expected an address such as 127.0.0.1:1064, got `{admin}`"))
}

/// Extracts the message from an error response.
fn error_message(body: &[u8]) -> Option<String> {
    let ErrorResponse { error } = serde_json::from_slice(body).ok()?;
    let hint = "the node may be older than this command (see `tollgate node list`)";
    // The node's message for an unknown path has advice for API users, which does not help a user of the CLI.
    Some(error.message.replace("GET / lists all operations", hint))
}

#[cfg(test)]
mod tests {
    use super::{admin_url, error_message};

    #[test]
    fn an_unknown_operation_points_to_the_version_of_the_node() {
        let shown = |message| {
            error_message(serde_json::json!({"error": {"message": message}}).to_string().as_bytes()).unwrap()
        };
        assert_eq!(
            shown("unknown operation GET /v1/doctor; GET / lists all operations"),
            "unknown operation GET /v1/doctor; the node may be older than this command (see `tollgate node list`)"
        );
        assert_eq!(shown("unknown budget"), "unknown budget");
    }

    #[test]
    fn an_admin_api_is_named_by_its_address_or_url() {
        for (admin, url) in [
            ("http://[::1]:7/", "http://[::1]:7/v1/status"),
            ("127.0.0.1:1064", "http://127.0.0.1:1064/v1/status"),
            ("https://a", "https://a/v1/status"),
            ("node-2:80", "http://node-2:80/v1/status"),
        ] {
            assert_eq!(admin_url(admin, "/v1/status").unwrap(), url);
        }
        for admin in ["ftp://a", "http://", "", "a b"] {
            let refused = admin_url(admin, "/v1/status").unwrap_err();
            assert!(refused.contains("expected an address") && refused.contains(admin), "{admin}: {refused}");
        }
    }
}
