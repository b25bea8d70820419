//! Budget forecasts: `/v1/budgets/forecast`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tollgate_ratelimit::budget::Enforcement;

use crate::{Extensible, schemas};

/// One page of the buckets, most used first.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Forecast {
    pub now_ms: u64,
    /// The number of buckets on all pages.
    pub total: usize,
    /// The value of `after` for the next page. Omitted on the last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    pub buckets: Vec<BucketForecast>,
}

/// A bucket's spending so far and its projection. Costs are in nano-USD.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BucketForecast {
    pub budget: String,
    pub r#for: String,
    /// The key, as `CONSUMER/KEY`, if the budget is one of its own limits.
    pub api_key: Option<String>,
    /// The name of the budget's unit.
    pub counts: String,
    #[schemars(with = "schemas::Enforcement")]
    pub enforcement: Extensible<Enforcement>,
    /// Whether the window is rolling or shorter than an hour. Rate limits have no forecast.
    pub is_rate: bool,
    /// The refill rate, if the window is rolling.
    pub refill: Option<Refill>,
    pub from_ms: u64,
    pub until_ms: Option<u64>,
    pub allowed: u64,
    pub spent: u64,
    /// The part of `spent` that was leased to lost nodes and is assumed to be spent.
    pub forfeited: u64,
    pub left: u64,
    /// Pairs of a time in milliseconds and the amount spent by then.
    pub points: Vec<[u64; 2]>,
    /// The projected spending at the end of the window.
    pub forecast: Option<u64>,
    /// When the bucket is projected to be exhausted, in Unix milliseconds.
    pub runs_out_ms: Option<u64>,
}

/// The amount that a rolling window gets back in each period.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Refill {
    pub amount: u64,
    pub every_ms: u64,
}
