//! The health path of the client port. It needs no credential, so it gives no reason, and it is not logged.

use bytes::Bytes;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use tollgate_crds::Listener;
use tollgate_pipeline::ResponseBody;
use tollgate_pipeline::state::gateway::Gateway;
use tollgate_pipeline::state::readiness::Readiness;

/// HTTPRoutes that match this path take precedence.
pub(super) const DEFAULT_PATH: &str = "/readyz";

/// Whether the request is for the path that a ClientTrafficPolicy names.
pub(super) fn is_configured<B>(listener: Option<&Listener>, request: &Request<B>) -> bool {
    listener.and_then(|listener| listener.health_path.as_deref()).is_some_and(|path| is_check(path, request))
}

/// Whether the request is a health check at `path`.
pub(super) fn is_check<B>(path: &str, request: &Request<B>) -> bool {
    request.uri().path() == path && matches!(*request.method(), Method::GET | Method::HEAD | Method::OPTIONS)
}

pub(super) fn respond(gateway: &Gateway) -> Response<ResponseBody> {
    let (status, text) = match gateway.readiness() {
        Readiness::Ready | Readiness::Partitioned(_) => (StatusCode::OK, "ready\n"),
        Readiness::NotReady(_) => (StatusCode::SERVICE_UNAVAILABLE, "not ready\n"),
    };
    let mut response = Response::new(ResponseBody::from_bytes(Bytes::from_static(text.as_bytes())));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain"));
    response
}
