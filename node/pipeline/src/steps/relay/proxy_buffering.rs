//! Tells a reverse proxy in front of the gateway to pass a stream on as it arrives. By default, nginx holds a response
//! until a buffer is full (`ngx_http_proxy_module`, `proxy_buffering`).

use http::{HeaderName, HeaderValue, Response};
use hyper::body::Body as _;
use tollgate_telemetry::context::RequestContext;

use super::ResponseBody;

const ACCEL_BUFFERING: HeaderName = HeaderName::from_static("x-accel-buffering");

/// Marks a response that the client requested as a stream, or whose length is unknown, whatever its content type. If
/// the upstream has set the header, its value is kept.
pub fn disable_proxy_buffering(response: &mut Response<ResponseBody>, context: &RequestContext) {
    if (context.streamed && response.status().is_success()) || response.body().size_hint().exact().is_none() {
        response.headers_mut().entry(ACCEL_BUFFERING).or_insert(HeaderValue::from_static("no"));
    }
}
