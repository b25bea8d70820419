//! The protocols that clients speak.

pub(crate) mod http_route;
pub(crate) mod key_info;
pub(crate) mod model;
pub(crate) mod models;
pub(crate) mod objects;
pub mod websocket;

use bytes::Bytes;
use http::{HeaderValue, Response, header};

use crate::relay::ResponseBody;

pub(crate) fn json(body: Bytes) -> Response<ResponseBody> {
    let mut response = Response::new(ResponseBody::from_bytes(body));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}
