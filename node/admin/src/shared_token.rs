//! The shared admin token (`TOLLGATE_ADMIN_TOKEN`), and what protects a node that has none.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use http::uri::Authority;
use http::{HeaderMap, Request, StatusCode, Uri, header};
use parking_lot::RwLock;
use tollgate_admin_types::error::ApiError;

/// The values of the admin token that are valid now. There are several while it is being replaced. Clones share them.
#[derive(Clone)]
pub struct SharedToken(Arc<RwLock<Vec<String>>>);

impl SharedToken {
    /// Accepts these values.
    pub fn new(values: Vec<String>) -> Self {
        Self(Arc::new(RwLock::new(values)))
    }

    /// Accepts these values from now on. Returns whether they differ from the previous ones.
    pub fn replace(&self, values: Vec<String>) -> bool {
        let mut current = self.0.write();
        let differs = *current != values;
        *current = values;
        differs
    }

    /// Checks the bearer token in constant time to prevent timing attacks.
    pub(super) fn is_in(&self, headers: &HeaderMap) -> bool {
        let sent = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
        let Some(sent) = sent.and_then(|value| value.strip_prefix("Bearer ")) else { return false };
        let is_sent = |token: &String| {
            let difference =
                sent.bytes().zip(token.bytes()).fold(0, |difference, (a, b)| difference | (a ^ b));
            sent.len() == token.len() && difference == 0
        };
        let values = self.0.read();
        values.iter().any(is_sent) && !sent.is_empty() && !tollgate_crds::is_unexpanded_variable(sent)
    }
}

impl fmt::Debug for SharedToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SharedToken(..)")
    }
}

/// An admin address that other hosts could use without authentication.
#[derive(Debug, thiserror::Error)]
#[error("--admin {address} is not a loopback address: set TOLLGATE_ADMIN_TOKEN to enable authentication")]
pub struct UnprotectedAddress {
    address: SocketAddr,
}

/// Rejects a non-loopback address if no token is set.
pub fn check_address(address: SocketAddr, token: Option<&SharedToken>) -> Result<(), UnprotectedAddress> {
    if address.ip().is_loopback() || token.is_some() { Ok(()) } else { Err(UnprotectedAddress { address }) }
}

/// Checks the admin token. If the node has no admin token, rejects cross-site requests from browsers instead.
pub(super) fn authenticate<B>(token: Option<&SharedToken>, request: &Request<B>) -> Result<(), ApiError> {
    if token.is_none() && is_cross_site(request.uri(), request.headers()) {
        let message = "without TOLLGATE_ADMIN_TOKEN, the host must be an IP address or localhost, and cross-origin requests are forbidden";
        return Err(ApiError::new(StatusCode::FORBIDDEN, message));
    }
    let message = "expected the admin token as a bearer token; the CLI reads it from TOLLGATE_ADMIN_TOKEN";
    let is_accepted = token.is_none_or(|token| token.is_in(request.headers()));
    if is_accepted { Ok(()) } else { Err(ApiError::new(StatusCode::UNAUTHORIZED, message)) }
}

/// Detects cross-site browser requests, which can reach loopback from any page. `Origin` reveals state-changing
/// requests, and `Host` reveals DNS rebinding.
fn is_cross_site(uri: &Uri, headers: &HeaderMap) -> bool {
    let text = |name| headers.get(name).and_then(|value: &http::HeaderValue| value.to_str().ok());
    let host = uri.authority().map(Authority::as_str).or_else(|| text(header::HOST)).unwrap_or_default();
    // Remove the port. In `[::1]`, the last colon belongs to the address.
    let name =
        host.rsplit_once(':').map_or(host, |(name, port)| if port.ends_with(']') { host } else { name });
    let is_address = name.trim_matches(['[', ']']).parse::<std::net::IpAddr>().is_ok();
    let is_local = host.is_empty() || is_address || name == "localhost";
    let origin = text(header::ORIGIN)
        .map(|origin| origin.trim_start_matches("http://").trim_start_matches("https://"));
    !is_local || origin.is_some_and(|origin| origin != host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cross_site_requests_are_detected() {
        #[rustfmt::skip]
        let rows = [
            (Some("127.0.0.1:1064"), None,                           false, "a program"),
            (Some("[::1]:1064"),     None,                           false, "another address"),
            (Some("[::1]"),          None,                           false, "without a port"),
            (Some("localhost:1064"), None,                           false, "its name"),
            (None,                   None,                           false, "HTTP/1.0 has no host"),
            (Some("localhost:1064"), Some("http://localhost:1064"),  false, "a page of our own"),
            (Some("127.0.0.1:1064"), Some("https://evil.example"),   true,  "another site's form"),
            (Some("127.0.0.1:1064"), Some("null"),                   true,  "a page from a file"),
            (Some("evil.example"),   None,                           true,  "a name that points here"),
        ];
        for (host, origin, want, message) in rows {
            let mut headers = HeaderMap::new();
            for (name, value) in [(header::HOST, host), (header::ORIGIN, origin)] {
                headers.extend(value.map(|value| (name, http::HeaderValue::from_static(value))));
            }
            assert_eq!(is_cross_site(&Uri::from_static("/v1/nodes"), &headers), want, "{message}");
        }
        let named = Uri::from_static("http://evil.example/v1/nodes");
        assert!(is_cross_site(&named, &HeaderMap::new()), "HTTP/2 has the host in its path");
    }

    #[test]
    fn a_non_loopback_address_requires_a_token() {
        let cases = [
            ("127.0.0.1:1064", None, true),
            ("[::1]:1064", None, true),
            ("0.0.0.0:1064", None, false),
            ("0.0.0.0:1064", Some("secret"), true),
        ];
        for (address, token, expected) in cases {
            let token = token.map(|token: &str| SharedToken::new(vec![token.to_owned()]));
            assert_eq!(
                check_address(address.parse().unwrap(), token.as_ref()).is_ok(),
                expected,
                "{address} {token:?}"
            );
        }
    }
}
