//! Errors for invalid input, and error responses in each dialect's format.
//!
//! An error is described once, independent of dialect. Only the tables below map an [`ErrorKind`] to strings on the
//! wire. They have no wildcard arm, so a new kind does not compile until every table handles it.

use std::fmt::Display;

use bytes::Bytes;
use http::StatusCode;
use serde::Serialize;

use crate::endpoint::Dialect;

/// Invalid data from a client or an upstream. The message is safe to show to the client.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Malformed {
    /// One sentence that states what was expected, what was received, and where.
    pub message: String,
    /// The path of the invalid field, if any, such as `stream_options.include_usage`.
    pub param: Option<String>,
}

impl Malformed {
    /// An error that is not specific to one field.
    pub fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), param: None }
    }

    /// An error in the field at `path`.
    pub fn at(path: impl Into<String>, message: impl Into<String>) -> Self {
        Self { message: message.into(), param: Some(path.into()) }
    }
}

/// The request cannot be translated for the target. Results in status 422 with the field's path.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Untranslatable {
    /// One sentence that states what the target does not support, and why.
    pub message: String,
    /// The path of the unsupported field, if any.
    pub param: Option<String>,
}

impl Untranslatable {
    /// The target does not support the request as a whole.
    pub fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), param: None }
    }

    /// The target does not support the field at `path`.
    pub fn at(path: impl Into<String>, message: impl Into<String>) -> Self {
        Self { message: message.into(), param: Some(path.into()) }
    }

    /// Refuses the field at `path` with the standard message. `reason` completes the sentence and ends with a period.
    pub(crate) fn unsupported(path: impl Display, reason: &str) -> Self {
        Self::at(path.to_string(), format!("`{path}` cannot be translated for this model: {reason}"))
    }
}

/// The category of an error, at the level of detail that clients act on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ErrorKind {
    /// The request is invalid, and retrying does not help.
    InvalidRequest,
    /// The client could not be authenticated.
    Authentication,
    /// The client is authenticated but not authorized.
    Permission,
    /// No such model or path.
    NotFound,
    /// The body is over a size limit.
    TooLarge,
    /// A rate limit was exceeded. The client can retry later.
    RateLimited,
    /// The budget is exhausted. An immediate retry does not help.
    QuotaExhausted,
    /// The gateway or the provider is temporarily out of capacity.
    Overloaded,
    /// A timeout expired.
    Timeout,
    /// The provider failed or sent an invalid response.
    Upstream,
    /// The gateway failed.
    Internal,
}

impl ErrorKind {
    /// The HTTP status for an error that has none, such as an error event in a stream that began with 200.
    pub fn status(self) -> StatusCode {
        match self {
            Self::InvalidRequest => StatusCode::BAD_REQUEST,
            Self::Authentication => StatusCode::UNAUTHORIZED,
            Self::Permission => StatusCode::FORBIDDEN,
            Self::NotFound => StatusCode::NOT_FOUND,
            Self::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            Self::RateLimited | Self::QuotaExhausted => StatusCode::TOO_MANY_REQUESTS,
            // Anthropic's status code. HTTP defines none for this case.
            Self::Overloaded => StatusCode::from_u16(529).unwrap_or(StatusCode::SERVICE_UNAVAILABLE),
            Self::Timeout => StatusCode::GATEWAY_TIMEOUT,
            Self::Upstream => StatusCode::BAD_GATEWAY,
            Self::Internal => StatusCode::INTERNAL_SERVER_ERROR,
        }
    }

    /// Maps an upstream's HTTP status to a kind, for use when the body is not more specific.
    pub fn from_status(status: StatusCode) -> Self {
        match status.as_u16() {
            401 => Self::Authentication,
            402 => Self::QuotaExhausted,
            403 => Self::Permission,
            404 => Self::NotFound,
            408 | 504 => Self::Timeout,
            413 => Self::TooLarge,
            // Bedrock's status for a model error.
            424 => Self::Upstream,
            429 => Self::RateLimited,
            503 | 529 => Self::Overloaded,
            400..=499 => Self::InvalidRequest,
            _ => Self::Upstream,
        }
    }
}

/// The code that Anthropic's SDK raises as `ThreadUnsupportedRequestError`. A thread is a conversation that Anthropic
/// stores.
const THREAD_UNSUPPORTED: &str = "thread_unsupported_request";

/// An error response, independent of dialect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{status}: {message}")]
pub struct ApiError {
    /// The HTTP status.
    pub status: StatusCode,
    /// The category of the error.
    pub kind: ErrorKind,
    /// One sentence for the client.
    pub message: String,
    /// A machine-readable code that overrides the kind's default code.
    pub code: Option<String>,
    /// The path of the request field that caused the error.
    pub param: Option<String>,
    /// Further members of the provider's error object, which the client gets unchanged.
    pub details: Option<Box<Details>>,
}

/// Members of an error object.
pub type Details = serde_json::Map<String, serde_json::Value>;

impl ApiError {
    /// An error with the kind's default status and code.
    pub(crate) fn from_kind(kind: ErrorKind, message: String) -> Self {
        Self { status: kind.status(), kind, message, code: None, param: None, details: None }
    }

    /// Records which request field was refused.
    ///
    /// `previous_response_id` and `thread` refer to a conversation that a provider stores. For these two, the error
    /// also gets the code that makes clients retry with their whole conversation in the request.
    #[must_use]
    pub fn with_refused_param(self, param: Option<String>) -> Self {
        let (status, code) = match param.as_deref() {
            Some("previous_response_id") => (self.status, Some("previous_response_not_found".to_owned())),
            Some("thread") => (StatusCode::BAD_REQUEST, Some(THREAD_UNSUPPORTED.to_owned())),
            Some(_) | None => (self.status, self.code),
        };
        Self { status, code, param, ..self }
    }

    /// Encodes the response body in `dialect`. The Anthropic and Cohere formats include `request_id`.
    #[expect(clippy::missing_panics_doc, reason = "structs of strings always serialise")]
    pub fn render(&self, dialect: Dialect, request_id: &str) -> Bytes {
        let json = match dialect {
            Dialect::OpenAi => serde_json::to_vec(&OpenAiBody { error: OpenAiError::of(self) }),
            Dialect::Anthropic => serde_json::to_vec(&AnthropicBody {
                r#type: "error",
                error: AnthropicError::of(self),
                request_id,
            }),
            Dialect::Cohere => serde_json::to_vec(&CohereBody { id: request_id, message: &self.message }),
            Dialect::Gemini => serde_json::to_vec(&GoogleBody {
                error: GoogleError {
                    code: self.status.as_u16(),
                    message: &self.message,
                    status: google_status(self.kind),
                    details: self.details.as_deref(),
                },
            }),
        };
        Bytes::from(json.expect("structs of strings always serialise"))
    }
}

#[derive(Serialize)]
struct CohereBody<'a> {
    id: &'a str,
    message: &'a str,
}

#[derive(Serialize)]
struct OpenAiBody<'a> {
    error: OpenAiError<'a>,
}

/// The error object that OpenAI clients read, both in response bodies and in streams.
#[derive(Serialize)]
pub(crate) struct OpenAiError<'a> {
    message: &'a str,
    r#type: &'static str,
    param: Option<&'a str>,
    pub(crate) code: Option<&'a str>,
    #[serde(flatten)]
    details: Option<&'a Details>,
}

impl<'a> OpenAiError<'a> {
    pub(crate) fn of(error: &'a ApiError) -> Self {
        let (r#type, code) = openai_type_and_code(error.kind);
        Self {
            message: &error.message,
            r#type,
            param: error.param.as_deref(),
            code: error.code.as_deref().or(code),
            details: error.details.as_deref(),
        }
    }
}

#[derive(Serialize)]
struct AnthropicBody<'a> {
    r#type: &'static str,
    error: AnthropicError<'a>,
    request_id: &'a str,
}

/// The error object that Anthropic clients read, both in response bodies and in streams.
#[derive(Serialize)]
pub(crate) struct AnthropicError<'a> {
    r#type: &'static str,
    message: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    details: Option<AnthropicDetails<'a>>,
    #[serde(flatten)]
    others: Option<&'a Details>,
}

#[derive(Serialize)]
struct AnthropicDetails<'a> {
    error_code: &'a str,
}

impl<'a> AnthropicError<'a> {
    pub(crate) fn of(error: &'a ApiError) -> Self {
        // Anthropic's format has no general error code, so only this one is passed on.
        let code = error.code.as_deref().filter(|code| *code == THREAD_UNSUPPORTED);
        let details = code.map(|error_code| AnthropicDetails { error_code });
        Self {
            r#type: anthropic_type(error.kind),
            message: &error.message,
            details,
            others: error.details.as_deref(),
        }
    }
}

#[derive(Serialize)]
struct GoogleBody<'a> {
    error: GoogleError<'a>,
}

#[derive(Serialize)]
struct GoogleError<'a> {
    code: u16,
    message: &'a str,
    status: &'static str,
    #[serde(flatten)]
    details: Option<&'a Details>,
}

/// The `google.rpc.Code` name for a kind.
const fn google_status(kind: ErrorKind) -> &'static str {
    match kind {
        ErrorKind::InvalidRequest | ErrorKind::TooLarge => "INVALID_ARGUMENT",
        ErrorKind::Authentication => "UNAUTHENTICATED",
        ErrorKind::Permission => "PERMISSION_DENIED",
        ErrorKind::NotFound => "NOT_FOUND",
        ErrorKind::RateLimited | ErrorKind::QuotaExhausted => "RESOURCE_EXHAUSTED",
        ErrorKind::Overloaded => "UNAVAILABLE",
        ErrorKind::Timeout => "DEADLINE_EXCEEDED",
        ErrorKind::Upstream | ErrorKind::Internal => "INTERNAL",
    }
}

/// OpenAI's `type` and default `code`.
const fn openai_type_and_code(kind: ErrorKind) -> (&'static str, Option<&'static str>) {
    match kind {
        ErrorKind::InvalidRequest | ErrorKind::NotFound => ("invalid_request_error", None),
        ErrorKind::Authentication => ("authentication_error", Some("invalid_api_key")),
        ErrorKind::Permission => ("permission_error", None),
        ErrorKind::TooLarge => ("invalid_request_error", Some("request_too_large")),
        ErrorKind::RateLimited => ("rate_limit_error", Some("rate_limit_exceeded")),
        ErrorKind::QuotaExhausted => ("insufficient_quota", Some("insufficient_quota")),
        ErrorKind::Overloaded => ("server_error", Some("overloaded")),
        ErrorKind::Timeout => ("server_error", Some("timeout")),
        ErrorKind::Upstream => ("server_error", Some("upstream_error")),
        ErrorKind::Internal => ("server_error", Some("internal_error")),
    }
}

/// Anthropic's `type`.
pub(crate) const fn anthropic_type(kind: ErrorKind) -> &'static str {
    match kind {
        ErrorKind::InvalidRequest => "invalid_request_error",
        ErrorKind::Authentication => "authentication_error",
        ErrorKind::Permission => "permission_error",
        ErrorKind::NotFound => "not_found_error",
        ErrorKind::TooLarge => "request_too_large",
        ErrorKind::RateLimited | ErrorKind::QuotaExhausted => "rate_limit_error",
        ErrorKind::Overloaded => "overloaded_error",
        ErrorKind::Timeout => "timeout_error",
        ErrorKind::Upstream | ErrorKind::Internal => "api_error",
    }
}

#[cfg(test)]
mod tests {
    use http::StatusCode;
    use serde_json::{Value, json};

    use super::ErrorKind::{self, *};
    use super::{ApiError, Dialect};

    #[test]
    fn renders_errors_in_each_dialect() {
        #[rustfmt::skip]
        let cases = [
            // kind            OpenAI's type            its usual code                 Anthropic's type         Google's status
            (InvalidRequest,   "invalid_request_error", Value::Null,                   "invalid_request_error", "INVALID_ARGUMENT"),
            (Authentication,   "authentication_error",  json!("invalid_api_key"),      "authentication_error", "UNAUTHENTICATED"),
            (Permission,       "permission_error",      Value::Null,                   "permission_error", "PERMISSION_DENIED"),
            (NotFound,         "invalid_request_error", Value::Null,                   "not_found_error", "NOT_FOUND"),
            (TooLarge,         "invalid_request_error", json!("request_too_large"),    "request_too_large", "INVALID_ARGUMENT"),
            (RateLimited,      "rate_limit_error",      json!("rate_limit_exceeded"),  "rate_limit_error", "RESOURCE_EXHAUSTED"),
            (QuotaExhausted,   "insufficient_quota",    json!("insufficient_quota"),   "rate_limit_error", "RESOURCE_EXHAUSTED"),
            (Overloaded,       "server_error",          json!("overloaded"),           "overloaded_error", "UNAVAILABLE"),
            (Timeout,          "server_error",          json!("timeout"),              "timeout_error", "DEADLINE_EXCEEDED"),
            (Upstream,         "server_error",          json!("upstream_error"),       "api_error",     "INTERNAL"),
            (Internal,         "server_error",          json!("internal_error"),       "api_error",     "INTERNAL"),
        ];
        let message = "a \"quoted\"\n\u{1} word";
        for (kind, openai, code, anthropic, google) in cases {
            let mut error = ApiError {
                status: StatusCode::IM_A_TEAPOT,
                kind,
                message: message.to_owned(),
                code: None,
                param: Some("model".to_owned()),
                details: None,
            };
            let rendered = |error: &ApiError, dialect| {
                serde_json::from_slice::<Value>(&error.render(dialect, "req-1")).unwrap()
            };
            let expected =
                json!({"error": {"message": message, "type": openai, "param": "model", "code": code}});
            assert_eq!(rendered(&error, Dialect::OpenAi), expected);
            let expected = json!({
                "type": "error", "error": {"type": anthropic, "message": message}, "request_id": "req-1",
            });
            assert_eq!(rendered(&error, Dialect::Anthropic), expected);
            let expected = json!({"error": {"code": 418, "message": message, "status": google}});
            assert_eq!(rendered(&error, Dialect::Gemini), expected);
            error.code = Some("model_not_found".to_owned());
            assert_eq!(
                rendered(&error, Dialect::OpenAi)["error"]["code"],
                "model_not_found",
                "its own code wins"
            );
        }
    }

    #[test]
    fn every_upstream_status_has_a_kind() {
        #[rustfmt::skip]
        let cases = [
            (400, InvalidRequest), (401, Authentication), (402, QuotaExhausted), (403, Permission), (404, NotFound),
            (408, Timeout), (413, TooLarge), (422, InvalidRequest), (424, Upstream), (429, RateLimited), (500, Upstream),
            (502, Upstream), (503, Overloaded), (504, Timeout), (529, Overloaded), (302, Upstream),
        ];
        for (status, kind) in cases {
            assert_eq!(ErrorKind::from_status(StatusCode::from_u16(status).unwrap()), kind, "{status}");
        }
    }
}
