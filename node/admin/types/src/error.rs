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

impl ApiError {
    pub fn new(status: StatusCode, message: impl Display) -> Self {
        Self { message: message.to_string(), status: status.as_u16(), problems: Vec::new(), revocation: None }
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
    pub fn with_problems(self, problems: &[Problem]) -> Self {
        Self { problems: problems.iter().map(ConfigProblem::from).collect(), ..self }
    }

    #[must_use]
    pub fn with_revocation(self, report: RevocationReport) -> Self {
        Self { revocation: Some(Box::new(report)), ..self }
    }

    pub fn status(&self) -> StatusCode {
        StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
    }

    pub fn has_status(&self, status: StatusCode) -> bool {
        self.status == status.as_u16()
    }
}
