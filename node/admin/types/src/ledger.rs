//! Usage and cost reports: `/v1/ledger`.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tollgate_ratelimit::quota_state::rows;

use crate::Extensible;
use crate::regions::MissingRegion;

/// The result of a ledger query.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LedgerReport {
    pub freshness: Extensible<Freshness>,
    /// The fields that the rows are grouped by.
    // The oldest nodes do not send this field.
    #[schemars(with = "Vec<String>")]
    pub fields: Option<Vec<String>>,
    pub notes: Vec<String>,
    /// A message for each filter that matches no known name.
    pub unmatched: Vec<String>,
    /// The regions whose recent usage is not included. Omitted if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub missing_regions: Vec<MissingRegion>,
    // Must be the last field: the rows are appended to the serialized report.
    pub rows: Vec<LedgerRow>,
}

/// How up to date a report is: current, or read from this node's replica, which may lag.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum Freshness {
    /// The string `current`.
    Current(String),
    Replica {
        replica_at_ms: u64,
        lag_ms: u64,
    },
}

/// The totals of one group. Further properties hold the grouped fields and the period: `day`, `until`, and `hour` or `month`.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LedgerRow {
    pub requests: u64,
    /// Requests whose usage was estimated, because the provider did not report it.
    pub estimated_requests: u64,
    /// Requests whose outcome is unknown. Their reservations count as spent.
    pub unknown_requests: u64,
    pub unpriced_requests: u64,
    /// Requests that were charged a fallback price.
    pub provisional_requests: u64,
    pub usage: Usage,
    pub estimated_usage: Usage,
    pub unknown_usage: Usage,
    pub cost_nano_usd: u64,
    pub cost_usd: String,
    pub corrections: Corrections,
    /// What the response cache has saved. Omitted if it has answered none of the requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub saved: Option<Savings>,
    #[serde(flatten)]
    // The values are strings, but a counter that a newer node adds also ends up here.
    #[schemars(with = "BTreeMap<String, String>")]
    pub group: BTreeMap<String, Value>,
}

/// Requests that the response cache has answered, and what their original responses used and cost.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Savings {
    pub requests: u64,
    pub tokens: u64,
    pub cost_nano_usd: u64,
    pub cost_usd: String,
}

/// Token counts.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Usage {
    pub input: u64,
    pub cached_input: u64,
    pub cache_creation_input: u64,
    pub output: u64,
    pub reasoning: u64,
    pub total: u64,
}

impl From<tollgate_ratelimit::Usage> for Usage {
    fn from(usage: tollgate_ratelimit::Usage) -> Self {
        let tollgate_ratelimit::Usage { input, cached_input, cache_creation_input, output, reasoning, total } =
            usage;
        Self { input, cached_input, cache_creation_input, output, reasoning, total }
    }
}

/// Manual corrections to a ledger row.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "Change")]
pub struct Corrections {
    pub requests: i64,
    pub input: i64,
    pub output: i64,
    pub total: i64,
    pub cost_nano_usd: i64,
}

impl From<rows::Change> for Corrections {
    fn from(change: rows::Change) -> Self {
        let rows::Change { requests, input, output, total, cost_nano_usd } = change;
        Self { requests, input, output, total, cost_nano_usd }
    }
}
