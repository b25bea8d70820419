//! Schemas for what has no Rust type with a schema.
//!
//! `tollgate-ratelimit` does not depend on schemars. Each of its enums is a serde remote definition here, so it stops
//! compiling when it differs from its original. Manifests are read as plain JSON, so that problems can name their lines.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value};
use tollgate_crds::LimitedTo;
use tollgate_ratelimit::{budget, unit};

/// What a budget counts.
#[derive(Serialize, JsonSchema)]
#[serde(remote = "unit::Unit")]
pub enum Unit {
    Requests,
    InputTokens,
    OutputTokens,
    TotalTokens,
    CachedInputTokens,
    ReasoningTokens,
    Cost,
    Expression(String),
}

/// How strictly a budget's limit is enforced.
#[derive(Serialize, JsonSchema)]
#[serde(remote = "budget::Enforcement")]
pub enum Enforcement {
    Strict,
    #[schemars(with = "BoundedEnforcement")]
    Bounded {
        per_node: u64,
    },
    Shadow,
}

/// The amount by which each node may exceed a budget.
#[derive(JsonSchema)]
pub struct BoundedEnforcement {
    pub per_node: u64,
}

/// What happens to a request when the budget is exhausted.
#[derive(Serialize, JsonSchema)]
#[serde(remote = "budget::OnExhausted")]
pub enum OnExhausted {
    Refuse,
    NextPriority,
}

/// A key as a Consumer's manifest has it.
#[derive(JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AddedKeySpec {
    pub name: Option<String>,
    /// `sha256:` followed by 64 hex digits.
    pub hash: Option<String>,
    /// The `name` and the `key` of a Secret's entry that holds the key. Only admins can set it.
    pub secret_ref: Option<BTreeMap<String, String>>,
    /// When the key expires, in RFC 3339.
    pub not_after: Option<String>,
    pub limited_to: Option<LimitedTo>,
    /// The name of a key whose `limitedTo` is copied.
    pub like: Option<String>,
}

/// A resource. `tollgate schema` prints the fields of each kind.
#[derive(JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Manifest {
    /// The default is the kind's current version.
    pub api_version: Option<String>,
    pub kind: String,
    pub metadata: Option<ManifestMetadata>,
    pub spec: Option<Map<String, Value>>,
    /// The fields that some kinds have instead of `spec`, such as a Secret's `stringData`.
    #[serde(flatten)]
    pub others: Map<String, Value>,
}

/// The name of a resource, and what is attached to it.
#[derive(JsonSchema)]
pub struct ManifestMetadata {
    pub name: String,
    /// The default is `default`.
    pub namespace: Option<String>,
    pub labels: Option<BTreeMap<String, String>>,
    pub annotations: Option<BTreeMap<String, String>>,
}
