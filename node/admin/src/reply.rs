//! What handlers return. Each type both builds its HTTP response and describes it for the OpenAPI document.

use axum::body::Body;
use axum::response::Response;
use futures_util::future::Either;
use http::{HeaderValue, StatusCode, header};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;
use serde_json::json;
use tollgate_admin_types::error::{ApiError, ErrorResponse};

pub(super) const JSON: &str = "application/json";
pub(super) const TEXT: &str = "text/plain; charset=utf-8";

/// A handler's return type.
pub(super) trait Reply {
    fn into_response(self) -> Response;

    /// The successful responses that this type can produce.
    fn responses() -> Vec<(StatusCode, Content)>;
}

/// One representation of a request or response body.
#[derive(Clone, Copy)]
pub(super) struct Content {
    pub(super) media_type: &'static str,
    pub(super) schema: fn(&mut SchemaGenerator) -> Schema,
}

/// A JSON response, by default with status 200.
pub(super) struct Json<T, const STATUS: u16 = 200>(pub(super) T);

/// A JSON response with status 202.
pub(super) type Accepted<T> = Json<T, 202>;

/// The result of a handler that returns JSON and can fail.
pub(crate) type JsonResult<T> = Result<Json<T>, ApiError>;

pub(super) fn response(status: StatusCode, content_type: &'static str, body: impl Into<Body>) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    // Responses depend on the caller, and some contain tokens.
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

fn json_response(status: u16, body: &impl Serialize) -> Response {
    response(status_code(status), JSON, format!("{:#}\n", json!(body)))
}

fn status_code(status: u16) -> StatusCode {
    StatusCode::from_u16(status).expect("statuses are constants")
}

impl Content {
    pub(super) fn of<T: JsonSchema>(media_type: &'static str) -> Self {
        Self { media_type, schema: SchemaGenerator::subschema_for::<T> }
    }
}

impl<T: Serialize + JsonSchema, const STATUS: u16> Reply for Json<T, STATUS> {
    fn into_response(self) -> Response {
        json_response(STATUS, &self.0)
    }

    fn responses() -> Vec<(StatusCode, Content)> {
        vec![(status_code(STATUS), Content::of::<T>(JSON))]
    }
}

impl Reply for String {
    fn into_response(self) -> Response {
        response(StatusCode::OK, TEXT, self)
    }

    fn responses() -> Vec<(StatusCode, Content)> {
        vec![(StatusCode::OK, Content::of::<Self>(TEXT))]
    }
}

impl<A: Reply, B: Reply> Reply for Either<A, B> {
    fn into_response(self) -> Response {
        match self {
            Self::Left(reply) => reply.into_response(),
            Self::Right(reply) => reply.into_response(),
        }
    }

    fn responses() -> Vec<(StatusCode, Content)> {
        [A::responses(), B::responses()].concat()
    }
}

impl<R: Reply> Reply for Result<R, ApiError> {
    fn into_response(self) -> Response {
        self.map_or_else(ApiError::into_response, R::into_response)
    }

    fn responses() -> Vec<(StatusCode, Content)> {
        R::responses()
    }
}

/// An error lists no responses, because the OpenAPI document gives every operation the same default error response.
impl Reply for ApiError {
    fn into_response(self) -> Response {
        json_response(self.status, &ErrorResponse { error: self })
    }

    fn responses() -> Vec<(StatusCode, Content)> {
        Vec::new()
    }
}
