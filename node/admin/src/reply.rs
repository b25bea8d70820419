//! What handlers return. Each type both builds its HTTP response and describes it for the OpenAPI document.

use std::fmt::Display;

use axum::body::Body;
use axum::response::Response;
use futures_util::future::Either;
use http::{HeaderValue, StatusCode, header};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;
use serde_json::json;
use tollgate_crds::{Problem, Severity};

use super::revocation::report::RevocationReport;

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
pub struct Json<T, const STATUS: u16 = 200>(pub(super) T);

/// A JSON response with status 202.
pub(super) type Accepted<T> = Json<T, 202>;

/// The result of a handler that returns JSON and can fail.
pub(crate) type JsonResult<T> = Result<Json<T>, ApiError>;

/// Why a request failed.
#[derive(Debug, Serialize, JsonSchema)]
pub struct ApiError {
    pub(super) message: String,
    /// The HTTP status code.
    status: u16,
    /// What is wrong with the submitted resources.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    problems: Vec<ConfigProblem>,
    /// Set if a key was revoked on some nodes, but the cluster has not committed its deletion.
    #[serde(skip_serializing_if = "Option::is_none")]
    revocation: Option<Box<RevocationReport>>,
}

/// The body of every error response.
#[derive(Serialize, JsonSchema)]
pub(super) struct ErrorResponse {
    error: ApiError,
}

/// A problem in a resource.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct ConfigProblem {
    resource: String,
    field: String,
    value: String,
    expected: String,
    /// `rejected` or `not honoured`.
    severity: &'static str,
    at: Option<Location>,
}

/// A line of a configuration file.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Location {
    pub(super) file: String,
    pub(super) line: usize,
}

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

impl ApiError {
    pub(super) fn new(status: StatusCode, message: impl Display) -> Self {
        Self { message: message.to_string(), status: status.as_u16(), problems: Vec::new(), revocation: None }
    }

    pub(super) fn bad_request(message: impl Display) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub(super) fn unauthorized(message: impl Display) -> Self {
        Self::new(StatusCode::UNAUTHORIZED, message)
    }

    pub(super) fn forbidden(message: impl Display) -> Self {
        Self::new(StatusCode::FORBIDDEN, message)
    }

    pub(super) fn not_found(message: impl Display) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }

    pub(super) fn conflict(message: impl Display) -> Self {
        Self::new(StatusCode::CONFLICT, message)
    }

    pub(super) fn unprocessable(message: impl Display) -> Self {
        Self::new(StatusCode::UNPROCESSABLE_ENTITY, message)
    }

    pub(super) fn unavailable(message: impl Display) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }

    pub(super) fn with_problems(self, problems: &[Problem]) -> Self {
        Self { problems: problems.iter().map(ConfigProblem::from).collect(), ..self }
    }

    pub(super) fn with_revocation(self, report: RevocationReport) -> Self {
        Self { revocation: Some(Box::new(report)), ..self }
    }

    pub(super) fn status(&self) -> StatusCode {
        status_code(self.status)
    }

    pub(super) fn has_status(&self, status: StatusCode) -> bool {
        self.status == status.as_u16()
    }

    pub(super) fn into_response(self) -> Response {
        json_response(self.status, &ErrorResponse { error: self })
    }
}

impl From<&Problem> for ConfigProblem {
    fn from(problem: &Problem) -> Self {
        let Problem { resource, field, value, expected, severity, location: at } = problem.clone();
        let severity = match severity {
            Severity::Rejected => "rejected",
            Severity::Ignored => "not honoured",
        };
        let at = at.map(|at| Location { file: at.file, line: at.line });
        Self { resource, field, value, expected, severity, at }
    }
}
