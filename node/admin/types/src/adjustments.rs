//! Manual budget adjustments: `give`, `take-back`, `reset` and `log` below `/v1/budgets`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// A request to top up or reset a budget.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AdjustmentRequest {
    /// The budget's name. The namespace is optional if the name is unique.
    pub budget: String,
    /// The bucket to adjust, if the budget has `per`.
    #[serde(rename = "for", skip_serializing_if = "Option::is_none")]
    pub whom: Option<String>,
    /// The amount to add, in the same format as in manifests. Omit it for a reset, or to take back all top-ups.
    #[schemars(extend("type" = ["string", "number", "null"]))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub amount: Option<Value>,
    pub reason: String,
    /// The operator's name, for the log. A verified name replaces it.
    pub by: Option<String>,
    /// An idempotency key: repeating a request with the same ID has no further effect. The default is random.
    pub id: Option<String>,
}

/// The manual adjustments, oldest first.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AdjustmentLog {
    pub entries: Vec<AdjustmentRecord>,
}

/// A manual adjustment of a budget.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AdjustmentRecord {
    pub id: String,
    pub at_ms: u64,
    pub by: String,
    pub reason: String,
    pub changes: Vec<BucketChange>,
}

/// The effect of an adjustment on one bucket.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BucketChange {
    pub budget: Option<String>,
    /// The name of the budget's unit.
    pub counts: Option<String>,
    pub key: String,
    pub r#for: Option<String>,
    /// The start of the adjusted window, in Unix milliseconds.
    pub from_ms: Option<u64>,
    pub amount: i64,
}
