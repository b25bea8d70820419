//! Sends the requests to an MCP server's provider, whose addresses are untrusted.
//!
//! An origin is *configured* if the operator has written it: the server's own, or its `issuer`. Any other must use
//! HTTPS and resolve to a public address, so that a server cannot point the gateway at the operator's network. No
//! redirect is followed, and time and size are limited.

use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, Response, Uri, header};
use tollgate_crds::{Backend, Egress, Endpoint, UserSignIn};
use tollgate_upstream::connect::{TransportConfig, is_public_address};
use tollgate_upstream::{SendOnceError, send_once_over};
use url::{Host, Position, Url};

use crate::error::Error;

/// The timeout of one request. It is longer than that of opening a connection.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_RESPONSE_BYTES: usize = 64 << 10;
const MAX_URL_BYTES: usize = 1_024;

/// Why a request has no response.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FetchError {
    /// The request has certainly not arrived.
    #[error("{0}")]
    NotSent(String),
    /// The request may have been processed.
    #[error("{0}")]
    Unknown(String),
}

impl From<FetchError> for Error {
    fn from(error: FetchError) -> Self {
        Self::Provider(error.to_string())
    }
}

/// Sends the requests for one MCP server. It has no server if that was removed from the configuration.
#[derive(Clone, Copy)]
pub(crate) struct Fetcher<'a>(pub(crate) Option<&'a UserSignIn>);

impl Fetcher<'_> {
    /// Parses a discovered URL, and checks that it may be used.
    pub(crate) fn check(self, text: &str) -> Result<Url, FetchError> {
        let url = parse(text).ok_or_else(|| {
            FetchError::NotSent("the server names an address that is not a plain HTTP URL".to_owned())
        })?;
        if self.is_configured(&url) || may_be_public(&url) {
            return Ok(url);
        }
        Err(FetchError::NotSent(format!(
            "{} is not a public https:// address; to trust it, set it as userSignIn.issuer",
            url.origin().ascii_serialization()
        )))
    }

    /// Sends a request to `url`, whatever URI it has.
    pub(crate) async fn send(
        self,
        url: &str,
        mut request: Request<Bytes>,
    ) -> Result<Response<Bytes>, FetchError> {
        let url = self.check(url)?;
        if self.is_backend(&url) {
            return self.send_to_backend(path_and_query(&url), request).await;
        }
        *request.uri_mut() = uri(url.as_str())?;
        let transport = TransportConfig::for_uri(request.uri(), Egress::Environment);
        let transport = if self.is_configured(&url) { transport } else { transport.public_only() };
        send(request, &transport).await
    }

    /// Sends a request to the MCP server's backend, with its TLS and proxy settings.
    pub(crate) async fn send_to_backend(
        self,
        path: &str,
        mut request: Request<Bytes>,
    ) -> Result<Response<Bytes>, FetchError> {
        let no_endpoint = || FetchError::NotSent("the server has no endpoint".to_owned());
        let backend = &self.0.ok_or_else(no_endpoint)?.backend;
        let endpoint = backend.endpoints.first().ok_or_else(no_endpoint)?;
        *request.uri_mut() = uri(&format!("{}{path}", origin(backend, endpoint)))?;
        let transport = TransportConfig::for_endpoint(backend, endpoint);
        send(request, &if transport.h2 { transport } else { transport.http1_only() }).await
    }

    fn is_configured(self, url: &Url) -> bool {
        let Some(server) = self.0 else { return false };
        let mut written = server.issuer.iter().chain([&server.resource]);
        self.is_backend(url) || written.any(|configured| has_origin(configured, url))
    }

    fn is_backend(self, url: &Url) -> bool {
        let Some(UserSignIn { backend, .. }) = self.0 else { return false };
        let mut hosts = backend.endpoints.iter().filter(|endpoint| matches!(endpoint, Endpoint::Host { .. }));
        hosts.any(|endpoint| has_origin(&origin(backend, endpoint), url))
    }
}

/// A request for a JSON document, or with one.
pub(crate) fn json_request(body: Option<&serde_json::Value>) -> Request<Bytes> {
    let request = Request::builder().header(header::ACCEPT, "application/json");
    let request = match body {
        Some(body) => request
            .method(Method::POST)
            .header(header::CONTENT_TYPE, "application/json")
            .body(body.to_string().into()),
        None => request.body(Bytes::new()),
    };
    request.expect("the headers are constants")
}

pub(crate) fn has_origin(text: &str, url: &Url) -> bool {
    Url::parse(text).is_ok_and(|other| other.origin() == url.origin())
}

pub(crate) fn path_and_query(url: &Url) -> &str {
    &url[Position::BeforePath..Position::AfterQuery]
}

/// Accepts an HTTP URL without a login or a fragment.
fn parse(text: &str) -> Option<Url> {
    let url = Url::parse(text).ok()?;
    let is_plain = url.username().is_empty() && url.password().is_none() && url.fragment().is_none();
    let is_http = matches!(url.scheme(), "http" | "https");
    (is_plain && is_http && url.as_str().len() <= MAX_URL_BYTES).then_some(url)
}

/// Whether a URL can belong to a public service. The addresses of a host name are checked when it is connected to.
fn may_be_public(url: &Url) -> bool {
    let is_public = match url.host() {
        Some(Host::Ipv4(address)) => is_public_address(address.into()),
        Some(Host::Ipv6(address)) => is_public_address(address.into()),
        Some(Host::Domain(name)) => {
            let name = name.trim_end_matches('.');
            name.contains('.') && !name.ends_with(".localhost")
        }
        None => false,
    };
    is_public && url.scheme() == "https"
}

/// The scheme and the address of one of a backend's endpoints.
fn origin(backend: &Backend, endpoint: &Endpoint) -> String {
    let scheme = if backend.tls.is_some() { "https" } else { "http" };
    match endpoint {
        Endpoint::Host { .. } => {
            let origin = format!("{scheme}://{endpoint}");
            // This drops a default port, which some servers reject in `Host`.
            Url::parse(&origin).map_or(origin, |url| url.origin().ascii_serialization())
        }
        Endpoint::Unix { .. } => format!("{scheme}://localhost"),
    }
}

fn uri(text: &str) -> Result<Uri, FetchError> {
    text.parse().map_err(|error| FetchError::NotSent(format!("the server names an invalid URL: {error}")))
}

async fn send(
    mut request: Request<Bytes>,
    transport: &TransportConfig,
) -> Result<Response<Bytes>, FetchError> {
    let host = request.uri().host().unwrap_or_default().to_owned();
    request.headers_mut().insert(header::USER_AGENT, header::HeaderValue::from_static("tollgate"));
    let response =
        tokio::time::timeout(TIMEOUT, send_once_over(request, transport, MAX_RESPONSE_BYTES)).await;
    let response =
        response.map_err(|_| FetchError::Unknown(format!("{host}: no response within {TIMEOUT:?}")))?;
    response.map_err(|error| match error {
        SendOnceError::NotConnected(_) | SendOnceError::Unverified(_) | SendOnceError::Handshake(_) => {
            FetchError::NotSent(format!("{host}: {error}"))
        }
        SendOnceError::NoResponse(_) | SendOnceError::TooLarge(_) | SendOnceError::Incomplete(_) => {
            FetchError::Unknown(format!("{host}: {error}"))
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only the text is checked, so nothing is sent.
    #[test]
    fn a_discovered_url_must_be_public_https() {
        #[rustfmt::skip]
        let rows = [
            ("https://login.example.com/token?a=1", true),
            ("https://login.example.com:8443/",     true),
            ("http://login.example.com/",           false),
            ("https://a:b@login.example.com/",      false),
            ("https://login.example.com/#a",        false),
            ("javascript:alert(1)",                 false),
            ("https://localhost./",                 false),
            ("https://a.localhost/",                false),
            ("https://intranet/",                   false),
            ("https://0x7f.1/",                     false),
            ("https://10.0.0.1/",                   false),
            ("https://[::ffff:127.0.0.1]/",         false),
        ];
        for (url, is_allowed) in rows {
            assert_eq!(Fetcher(None).check(url).is_ok(), is_allowed, "{url}");
        }
        assert!(Fetcher(None).check(&format!("https://example.com/{}", "a".repeat(MAX_URL_BYTES))).is_err());
    }
}
