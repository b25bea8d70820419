//! The revisions of the configuration: `/v1/history` and `/v1/rollback`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::resources::ResourceChange;

pub const PATH: &str = "/v1/history";
pub const ROLLBACK_PATH: &str = "/v1/rollback";

/// One page of revisions, newest first.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RevisionList {
    /// Each lists its first ten changes, without their fields.
    pub revisions: Vec<Revision>,
    /// Whether the history has older revisions that match.
    pub more: bool,
}

/// One change to the configuration.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Revision {
    /// Numbers rise, but have gaps.
    pub revision: u64,
    pub at_ms: u64,
    /// The author, as in the audit log.
    pub by: String,
    /// `files`, `api`, `kubernetes`, `keys` or `rollback`.
    pub source: String,
    pub changes: Vec<ResourceChange>,
    /// The number of changes on all pages.
    pub total: usize,
}

/// A request to undo revisions. Without `to` and `only`, it undoes the newest.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RollbackRequest {
    /// Undo all revisions after this one.
    pub to: Option<u64>,
    /// Undo this revision alone.
    pub only: Option<u64>,
    /// Show what would change without changing anything.
    pub dry_run: bool,
}
