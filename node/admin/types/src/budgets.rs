//! Budget balances: `/v1/budgets`.
//!
//! Some amounts are an `Option` only so that the CLI can read older nodes, which omit them. This release always sends
//! them, so `#[schemars(with = ...)]` declares them as plain numbers.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tollgate_ratelimit::budget::{Enforcement, OnExhausted};
use tollgate_ratelimit::unit::Unit;

use crate::limits::{AmountText, Period};
use crate::regions::MissingRegion;
use crate::{Extensible, schemas};

pub const PATH: &str = "/v1/budgets";

/// One page of the budgets.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BudgetList {
    pub budgets: Vec<BudgetStatus>,
    /// The number of budgets on all pages.
    pub total: usize,
    /// The value of `after` for the next page. Omitted on the last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// The regions whose recent usage is not included. Omitted if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub missing_regions: Vec<MissingRegion>,
}

/// A budget in its current window. Costs are in nano-USD.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BudgetStatus {
    pub name: String,
    #[schemars(with = "schemas::Unit")]
    pub unit: Extensible<Unit>,
    pub limit: u64,
    #[schemars(with = "schemas::Enforcement")]
    pub enforcement: Extensible<Enforcement>,
    #[schemars(with = "schemas::OnExhausted")]
    pub on_exhausted: Extensible<OnExhausted>,
    /// The unit's name.
    pub counts: String,
    /// The budget's `per` attributes. Each combination of their values has its own bucket.
    pub divided_by: Vec<String>,
    #[schemars(with = "u64")]
    pub spent: Option<u64>,
    /// The part of `spent` that was leased to lost nodes and is assumed to be spent.
    #[schemars(with = "u64")]
    pub forfeited: Option<u64>,
    /// Leased to nodes and not yet spent.
    #[schemars(with = "u64")]
    pub held: Option<u64>,
    /// The lowest amount that any bucket can still lease.
    #[schemars(with = "i64")]
    pub left: Option<i64>,
    /// The lowest amount that any bucket can still spend, including what is leased to nodes.
    #[schemars(with = "i64")]
    pub remaining: Option<i64>,
    /// The sum of manual adjustments.
    pub adjusted: i64,
    /// The bucket with the lowest balance, if the budget has `per`.
    pub left_for: Option<String>,
    /// When that bucket is full again, in Unix milliseconds, or null if never.
    pub whole_ms: Option<u64>,
    /// The amount reserved for each region.
    pub reserved: BTreeMap<String, u64>,
    /// The buckets of the current window. Of more than 1,000, only the 1,000 with the lowest balances are listed.
    pub buckets: Vec<BucketStatus>,
    /// How many buckets are not listed. The totals include them.
    pub omitted_buckets: usize,
}

/// One bucket of a budget. Times are in Unix milliseconds.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BucketStatus {
    pub key: String,
    /// The bucket's `per` values in readable form.
    pub r#for: String,
    pub from_ms: u64,
    pub until_ms: u64,
    /// When the bucket is full again, or null if never.
    pub whole_ms: Option<u64>,
    /// The bucket's override, or else the budget's limit.
    #[schemars(with = "u64")]
    pub limit: Option<u64>,
    /// The limit plus adjustments. For a rolling window, the total refilled so far replaces the limit.
    pub allowed: i64,
    pub spent: u64,
    pub leased: u64,
    /// The amount that can still be leased. Negative if the bucket is in debt.
    pub left: i64,
    /// The amount that can still be spent: `left` plus `leased`.
    #[schemars(with = "i64")]
    pub remaining: Option<i64>,
    /// The part of `spent` that was leased to lost nodes and is assumed to be spent.
    pub forfeited: u64,
    pub adjusted: i64,
}

/// Creates or changes a Budget. What is absent stays as it is.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BudgetForm {
    /// `NAME` or `NAMESPACE/NAME`.
    pub name: String,
    /// The limit of each bucket, such as `250 USD`, or `10M` with a `unit`.
    pub limit: AmountText,
    /// What is counted, such as `requests` or `totalTokens`. A new Budget defaults to `cost`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// When the Budget resets. A new one defaults to `month`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub period: Option<Period>,
    /// Instead of `period`: the Budget refills by its limit within this duration, such as `1m`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rolling: Option<String>,
    /// The dimensions that split it into buckets, such as `user`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub per: Option<Vec<String>>,
    /// The Budget applies only to this team. Without any condition, it applies to all requests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub team: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consumer: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub models: Option<Vec<String>>,
}

/// A request to stop counting forfeited amounts as spent.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ReturnForfeitsRequest {
    /// The budget's name. Without it, the forfeits of all budgets are returned.
    pub budget: Option<String>,
}

/// The forfeits that were returned.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ReturnedForfeits {
    pub budgets: Vec<ReturnedForfeit>,
}

/// What one budget got back. Costs are in nano-USD.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ReturnedForfeit {
    pub name: String,
    /// The unit's name.
    pub counts: String,
    pub amount: u64,
}

/// An order to serve strict budgets without a quorum.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FailOpenRequest {
    /// For how long, up to 86,400 seconds. 0 ends an earlier order.
    pub seconds: u64,
}

/// The nodes that an order has reached.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct FailOpenResult {
    /// The length of the order.
    pub seconds: u64,
    /// The names of the nodes that follow the order.
    pub reached: Vec<String>,
    /// The names of the other members.
    pub unreached: Vec<String>,
}
