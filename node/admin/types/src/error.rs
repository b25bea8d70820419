//! The body of every error response.

use std::fmt::Display;

use http::StatusCode;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tollgate_crds::Problem;

use crate::resources::ConfigProblem;
use crate::revocation::RevocationReport;

/// Why a request failed.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ApiError {
    /// Says what went wrong in a form that programs can rely on, such as `key_not_found`. The manual lists the codes.
    #[serde(default)]
    pub code: String,
    /// The cause in words, which may change in any release.
    pub message: String,
    /// The HTTP status code.
    #[serde(default)]
    pub status: u16,
    /// What is wrong with the submitted resources.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<ConfigProblem>,
    /// Set if a key was revoked on some nodes, but the cluster has not committed its deletion.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revocation: Option<Box<RevocationReport>>,
}

/// The body of every error response.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ErrorResponse {
    pub error: ApiError,
}

/// The errors that have a more specific code than their status gives them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorCode {
    InvalidName,
    InvalidConfiguration,
    KeyNotFound,
    AlreadyExists,
    AmbiguousId,
    LimitNotRaisable,
    ReadOnlyResource,
    UpgradeNeeded,
    ConcurrentChange,
    OutcomeUnknown,
    PartlyRevoked,
}

impl ErrorCode {
    pub const fn name(self) -> &'static str {
        match self {
            Self::InvalidName => "invalid_name",
            Self::InvalidConfiguration => "invalid_configuration",
            Self::KeyNotFound => "key_not_found",
            Self::AlreadyExists => "already_exists",
            Self::AmbiguousId => "ambiguous_id",
            Self::LimitNotRaisable => "limit_not_raisable",
            Self::ReadOnlyResource => "read_only_resource",
            Self::UpgradeNeeded => "upgrade_needed",
            Self::ConcurrentChange => "concurrent_change",
            Self::OutcomeUnknown => "outcome_unknown",
            Self::PartlyRevoked => "partly_revoked",
        }
    }
}

const fn code_of(status: StatusCode) -> &'static str {
    match status.as_u16() {
        401 => "unauthenticated",
        403 => "forbidden",
        404 => "not_found",
        405 => "unknown_operation",
        408 => "timeout",
        409 => "conflict",
        413 => "too_large",
        422 => "unprocessable",
        400..500 => "invalid_request",
        502..=504 => "unavailable",
        _ => "internal",
    }
}

impl ApiError {
    pub fn new(status: StatusCode, message: impl Display) -> Self {
        Self {
            code: code_of(status).to_owned(),
            message: message.to_string(),
            status: status.as_u16(),
            problems: Vec::new(),
            revocation: None,
        }
    }

    pub fn bad_request(message: impl Display) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub fn unauthorized(message: impl Display) -> Self {
        Self::new(StatusCode::UNAUTHORIZED, message)
    }

    pub fn forbidden(message: impl Display) -> Self {
        Self::new(StatusCode::FORBIDDEN, message)
    }

    pub fn not_found(message: impl Display) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }

    pub fn conflict(message: impl Display) -> Self {
        Self::new(StatusCode::CONFLICT, message)
    }

    pub fn unprocessable(message: impl Display) -> Self {
        Self::new(StatusCode::UNPROCESSABLE_ENTITY, message)
    }

    pub fn unavailable(message: impl Display) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }

    #[must_use]
    pub fn with_code(self, code: ErrorCode) -> Self {
        Self { code: code.name().to_owned(), ..self }
    }

    #[must_use]
    pub fn with_problems(self, problems: &[Problem]) -> Self {
        Self { problems: problems.iter().map(ConfigProblem::from).collect(), ..self }
            .with_code(ErrorCode::InvalidConfiguration)
    }

    #[must_use]
    pub fn with_revocation(self, report: RevocationReport) -> Self {
        Self { revocation: Some(Box::new(report)), ..self }.with_code(ErrorCode::PartlyRevoked)
    }

    pub fn status(&self) -> StatusCode {
        StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
    }

    pub fn has_code(&self, code: ErrorCode) -> bool {
        self.code == code.name()
    }

    pub fn has_status(&self, status: StatusCode) -> bool {
        self.status == status.as_u16()
    }
}
