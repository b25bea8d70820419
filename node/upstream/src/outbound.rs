//! HTTP calls to operator-configured services: object stores, webhooks and collectors. They use the same TLS and proxy
//! settings as calls to providers. Errors include only the host, because a webhook's path is often a secret.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Uri, header};
use tokio::runtime::Runtime;
use tollgate_crds::Egress;

const MAX_RESPONSE_BYTES: usize = 8 << 20;
const POST_TIMEOUT: Duration = Duration::from_secs(10);

/// An HTTP endpoint that accepts JSON.
pub struct JsonEndpoint {
    uri: Uri,
    headers: HeaderMap,
}

impl JsonEndpoint {
    /// Validates the URL.
    pub fn new(url: &str, mut headers: HeaderMap) -> Result<Self, String> {
        let uri =
            url.trim().parse::<Uri>().ok().filter(|uri| matches!(uri.scheme_str(), Some("http" | "https")));
        let uri = uri.filter(|uri| uri.authority().is_some_and(|host| !host.as_str().contains('@')));
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        Ok(Self { uri: uri.ok_or("expected an http:// or https:// URL without a user name")?, headers })
    }

    /// Sends a POST request and blocks until the response arrives. Must not be called on an async runtime thread.
    pub fn post(&self, json: String) -> Result<StatusCode, String> {
        self.post_with(json, HeaderMap::new())
    }

    /// Like [`JsonEndpoint::post`], with further headers.
    pub fn post_with(&self, json: String, headers: HeaderMap) -> Result<StatusCode, String> {
        let mut request = Request::new(Bytes::from(json));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = self.uri.clone();
        *request.headers_mut() = self.headers.clone();
        request.headers_mut().extend(headers);
        Ok(runtime()?.block_on(call(request, POST_TIMEOUT))?.status())
    }
}

/// Builds a single-threaded runtime for requests from synchronous code.
pub fn runtime() -> Result<Runtime, String> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| format!("cannot start the async runtime: {error}"))
}

/// Sends a request and reads the whole response. Does not follow redirects.
pub async fn call(request: Request<Bytes>, timeout: Duration) -> Result<Response<Bytes>, String> {
    let host = request.uri().host().unwrap_or_default().to_owned();
    let exchange = crate::send_once(request, &Egress::Environment, MAX_RESPONSE_BYTES);
    let result = tokio::time::timeout(timeout, exchange)
        .await
        .map_err(|_| format!("{host}: no response within {timeout:?}"))?;
    result.map_err(|error| format!("{host}: {error}"))
}
