//! Budget status: the amounts spent, leased and remaining, and the reset time. Any node can respond.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Serialize;
use tollgate_cluster::wallet::clock;
use tollgate_ratelimit::budget::{Budget, Enforcement, OnExhausted};
use tollgate_ratelimit::ledger::BucketView;
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::unit::Unit;
use tollgate_ratelimit::window::Window;

use super::reply::Json;
use super::route::Call;
use super::schemas;

/// The maximum number of buckets listed per budget.
const MOST_BUCKETS: usize = 1_000;

/// Buckets visited per read of the state. A read blocks writes, and this keeps it under a millisecond.
const MOST_AT_ONCE: u32 = 2_000;

#[derive(Serialize, JsonSchema)]
pub(super) struct BudgetList {
    budgets: Vec<BudgetStatus>,
}

/// A budget in its current window. Costs are in nano-USD.
#[derive(Serialize, JsonSchema)]
struct BudgetStatus {
    name: String,
    #[serde(with = "schemas::Unit")]
    unit: Unit,
    limit: u64,
    #[serde(with = "schemas::Enforcement")]
    enforcement: Enforcement,
    #[serde(with = "schemas::OnExhausted")]
    on_exhausted: OnExhausted,
    /// The unit's name.
    counts: String,
    divided_by: Vec<String>,
    spent: u64,
    /// Leased to nodes and not yet spent.
    held: u64,
    /// The lowest balance of any bucket.
    left: i64,
    /// The sum of manual adjustments.
    adjusted: i64,
    /// The bucket with the lowest balance, if the budget is divided.
    left_for: Option<String>,
    /// When that bucket is full again, or null if never.
    whole_ms: Option<u64>,
    /// The amount reserved for each region.
    reserved: BTreeMap<String, u64>,
    /// At most 1,000 buckets.
    buckets: Vec<BucketStatus>,
}

#[derive(Serialize, JsonSchema)]
struct BucketStatus {
    key: String,
    r#for: String,
    from_ms: u64,
    until_ms: u64,
    whole_ms: Option<u64>,
    allowed: i64,
    spent: u64,
    leased: u64,
    left: i64,
    forfeited: u64,
    adjusted: i64,
}

/// Handles `/v1/budgets`.
pub(super) async fn list(Call { admin, .. }: Call) -> Json<BudgetList> {
    let replica = admin.gateway.member.node.replica();
    // The ledger retains deleted budgets. Do not list them.
    let (now, budgets) = replica.look(|state| {
        let ledger = state.quota();
        let wanted = ledger.budgets().filter(|(_, budget)| !budget.is_away());
        let wanted: Vec<_> = wanted.map(|(id, budget)| (id, budget.clone())).collect();
        (clock::stamp().max(ledger.now()), wanted)
    });
    let mut buckets: BTreeMap<_, Vec<BucketView>> = BTreeMap::new();
    let mut next = Some(0_u32);
    while let Some(place) = next {
        let places = place..place.saturating_add(MOST_AT_ONCE);
        let (seen, then) = replica.look(|state| state.quota().buckets_at(now, places));
        for bucket in seen {
            buckets.entry(bucket.name.budget).or_default().push(bucket);
        }
        next = then;
    }
    let all = budgets.iter().map(|(id, budget)| {
        let reserved = replica.look(|state| state.quota().reserved(*id).cloned().unwrap_or_default());
        one(budget, &buckets.remove(id).unwrap_or_default(), reserved, now)
    });
    Json(BudgetList { budgets: all.collect() })
}

/// Summarizes a budget. `left` and `left_for` describe the bucket with the lowest balance.
fn one(
    budget: &Budget,
    buckets: &[BucketView],
    reserved: BTreeMap<String, u64>,
    now: Timestamp,
) -> BudgetStatus {
    let current = || buckets.iter().filter(|bucket| bucket.window.start <= now && now < bucket.window.end);
    let scarcest = current().min_by_key(|bucket| bucket.free);
    let (most, is_rolling) = match &budget.window {
        Window::Rolling(rolling) => (rolling.burst, true),
        Window::Fixed(_) | Window::Lifetime => (budget.limit, false),
    };
    let whole = match (scarcest, &budget.window) {
        (Some(bucket), _) => Some(bucket.whole),
        (None, Window::Rolling(_)) => Some(now),
        (None, window) => window.span_at(now).map(|span| span.end),
    };
    let per: Vec<String> = budget.per.iter().map(ToString::to_string).collect();
    let spent = current().map(|bucket| if is_rolling { bucket.missing } else { bucket.spent });
    BudgetStatus {
        reserved,
        name: budget.name.clone(),
        unit: budget.unit.clone(),
        limit: budget.limit,
        enforcement: budget.enforcement,
        on_exhausted: budget.on_exhausted,
        counts: budget.unit.name().to_owned(),
        spent: spent.fold(0, u64::saturating_add),
        held: current().map(|bucket| bucket.outstanding).fold(0, u64::saturating_add),
        left: i64::try_from(scarcest.map_or(i128::from(most), |bucket| bucket.free)).unwrap_or(i64::MAX),
        adjusted: current().map(|bucket| bucket.adjusted).fold(0, i64::saturating_add),
        left_for: scarcest.filter(|_| !per.is_empty()).map(|bucket| bucket.name.key.describe(&budget.per)),
        divided_by: per,
        whole_ms: whole.and_then(known),
        buckets: buckets.iter().take(MOST_BUCKETS).map(|bucket| listed(budget, bucket)).collect(),
    }
}

fn listed(budget: &Budget, bucket: &BucketView) -> BucketStatus {
    BucketStatus {
        key: bucket.name.key.0.to_string(),
        r#for: bucket.name.key.describe(&budget.per),
        from_ms: bucket.window.start.0,
        until_ms: bucket.window.end.0,
        whole_ms: known(bucket.whole),
        allowed: i64::try_from(bucket.allowed).unwrap_or(i64::MAX),
        spent: bucket.spent,
        leased: bucket.outstanding,
        left: i64::try_from(bucket.free).unwrap_or(i64::MAX),
        forfeited: bucket.forfeited,
        adjusted: bucket.adjusted,
    }
}

/// Returns `None` for `Timestamp::NEVER`.
fn known(at: Timestamp) -> Option<u64> {
    (at < Timestamp::NEVER).then_some(at.0)
}
