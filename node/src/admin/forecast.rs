//! Budget forecasts: spending history and projection for the most used buckets.

use std::cmp::Reverse;

use schemars::JsonSchema;
use serde::Serialize;
use tollgate_cluster::wallet::clock;
use tollgate_ledger::cluster::Cluster;
use tollgate_ledger::survey::{self, BucketUsage};
use tollgate_ratelimit::budget::Enforcement;
use tollgate_ratelimit::time::Span;
use tollgate_ratelimit::window::Window;

use super::reply::Json;
use super::route::Call;
use super::schemas;

#[derive(Serialize, JsonSchema)]
pub(super) struct Forecast {
    now_ms: u64,
    buckets: Vec<BucketForecast>,
}

/// A bucket's spending so far and its projection. Costs are in nano-USD.
#[derive(Serialize, JsonSchema)]
pub(super) struct BucketForecast {
    budget: String,
    r#for: String,
    /// The name of the budget's unit.
    counts: String,
    #[serde(with = "schemas::Enforcement")]
    enforcement: Enforcement,
    /// Whether the window is rolling or shorter than an hour. Rate limits have no forecast.
    is_rate: bool,
    /// The refill rate, if the window is rolling.
    refill: Option<Refill>,
    from_ms: u64,
    until_ms: Option<u64>,
    allowed: u64,
    spent: u64,
    left: u64,
    /// Pairs of a time in milliseconds and the amount spent by then.
    points: Vec<[u64; 2]>,
    /// The projected spending at the end of the window.
    forecast: Option<u64>,
    /// When the bucket is projected to be exhausted, in Unix milliseconds.
    runs_out_ms: Option<u64>,
}

#[derive(Serialize, JsonSchema)]
struct Refill {
    amount: u64,
    every_ms: u64,
}

/// Handles `/v1/budgets/forecast`.
pub(super) async fn list(Call { admin, .. }: Call) -> Json<Forecast> {
    let cluster = &admin.gateway.history.cluster;
    let mut most_used = survey::most_used(cluster, |_| {});
    most_used.sort_by_key(|one| Reverse(one.spent_millionths()));
    let buckets = most_used.iter().map(|one| bucket_forecast(cluster, one)).collect();
    Json(Forecast { now_ms: clock::stamp().0, buckets })
}

pub(super) fn bucket_forecast(cluster: &Cluster, status: &BucketUsage) -> BucketForecast {
    let BucketUsage { budget, bucket: (_, bucket), window, spent, allowed } = status;
    let burn = status.burn(cluster);
    let forecast = status.forecast(&burn);
    let refill = match &budget.window {
        Window::Rolling(rolling) => Some(Refill { amount: budget.limit, every_ms: rolling.period_ms }),
        Window::Fixed(_) | Window::Lifetime => None,
    };
    BucketForecast {
        budget: budget.name.clone(),
        r#for: bucket.key.describe(&budget.per),
        counts: budget.unit.name().to_owned(),
        enforcement: budget.enforcement,
        is_rate: status.is_rate_limit(),
        refill,
        from_ms: window.start.0,
        until_ms: (window.end < Span::ALWAYS.end).then_some(window.end.0),
        allowed: *allowed,
        spent: *spent,
        left: allowed.saturating_sub(*spent),
        points: burn.points().iter().map(|(at, spent)| [at.0, *spent]).collect(),
        forecast: forecast.map(|one| one.spent),
        runs_out_ms: forecast.and_then(|one| Some(one.runs_out?.0)),
    }
}
