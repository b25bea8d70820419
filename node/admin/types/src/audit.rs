//! The audit log: `/v1/audit`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The header that carries the operator's name, percent-encoded.
pub const OPERATOR_HEADER: &str = "x-tollgate-operator";

/// The changes that operators have made, newest first.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AuditLog {
    pub changes: Vec<AuditRecord>,
    /// Whether older changes were left out because of `limit`.
    pub more: bool,
}

/// One change that an operator has made.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AuditRecord {
    pub at_ms: u64,
    pub by: String,
    pub action: String,
    pub resource: String,
    pub detail: String,
}
