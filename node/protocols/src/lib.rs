//! The protocols that clients speak. Each module turns its wire format into calls for the request pipeline
//! (`tollgate_pipeline::driver`), and the results back. This crate has no HTTP client, so it can reach a backend only
//! through that pipeline.

#![allow(missing_docs, reason = "the crate is internal, and a field whose name says enough has no comment")]
#![allow(clippy::missing_panics_doc, reason = "each `expect` says why it cannot fail")]

pub mod console;
pub mod http_route;
pub mod key_info;
pub mod model;
pub mod models;
pub mod objects;
pub mod websocket;

use bytes::Bytes;
use http::{HeaderValue, Response, header};

use tollgate_pipeline::ResponseBody;

/// A 200 response with a JSON body.
pub(crate) fn json(body: Bytes) -> Response<ResponseBody> {
    let mut response = Response::new(ResponseBody::from_bytes(body));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}
