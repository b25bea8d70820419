//! At the end of a run no lease is outstanding, and the quota state matches the actual spend in each window. If a journal
//! was lost, the quota state may count more than was spent. For a strict budget, it never counts less than was spent from
//! leases.

use std::collections::BTreeMap;

use tollgate_ratelimit::budget::{BudgetId, Enforcement};
use tollgate_ratelimit::time::Timestamp;

use super::Violation;
use crate::sim::ground_truth::Spent;
use crate::sim::world::World;

/// The quota state's totals for one window of a budget, over all its buckets.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct QuotaStateTotals {
    spent: u64,
    pub(super) forfeited: u64,
}

pub(super) fn check(world: &World) -> Result<(), Violation> {
    let quota_state = &world.cluster.quota_state;
    let failed = |detail| Err(Violation::new("ledger matches spend", detail));
    if !world.is_settled() {
        let sessions: Vec<_> = quota_state.sessions().collect();
        return failed(format!("sessions are still open long after all faults ended: {sessions:?}"));
    }
    quota_state.check().or_else(|violation| failed(violation.0))?;
    if let Some(bucket) = quota_state.buckets().find(|bucket| bucket.outstanding > 0) {
        return failed(format!("all sessions are closed, but leases are outstanding: {bucket:?}"));
    }
    for (budget, recorded, actual) in window_totals(world) {
        // For a deleted budget, only leased spend reaches the quota state.
        let exists = !world.truth.deleted.contains(&budget);
        let [attributed, unattributed] =
            [actual.attributed, actual.unattributed].map(|spent| spent.provable() + spent.unknown);
        let budget = &world.truth.budgets[&budget];
        let min = match budget.enforcement {
            _ if actual.is_complete && exists => attributed + unattributed,
            _ if actual.is_complete => attributed,
            Enforcement::Strict => actual.attributed.leased,
            Enforcement::Bounded { .. } | Enforcement::Shadow => 0,
        };
        let max = attributed
            + unattributed
            + actual.attributed.uncertain()
            + actual.unattributed.uncertain()
            + recorded.forfeited;
        if !(min..=max).contains(&recorded.spent) {
            let detail = format!(
                "{} {:?}: {recorded:?}, expected {min} to {max}: {actual:?}",
                budget.name, actual.from
            );
            return failed(detail);
        }
    }
    Ok(())
}

pub(super) fn quota_state_totals(world: &World) -> BTreeMap<(BudgetId, Timestamp), QuotaStateTotals> {
    let quota_state = &world.cluster.quota_state;
    let mut totals: BTreeMap<(BudgetId, Timestamp), QuotaStateTotals> = BTreeMap::new();
    for bucket in quota_state.buckets() {
        let total = totals.entry((bucket.name.budget, bucket.window.start)).or_default();
        total.spent += bucket.spent;
        total.forfeited += bucket.forfeited;
    }
    for id in world.truth.budgets.keys() {
        for closed in quota_state.closed(*id).1 {
            let total = totals.entry((*id, closed.window.start)).or_default();
            total.spent += closed.spent;
            total.forfeited += closed.forfeited;
        }
    }
    totals
}

/// The actual spend in one window of a budget, over all its buckets.
#[derive(Debug)]
struct ActualSpend {
    /// The start of the window, or `None` for all windows combined.
    from: Option<Timestamp>,
    /// Spend that belongs to a lease, and thus to that lease's window.
    attributed: Spent,
    /// Spend without a lease. The quota state decides which window it belongs to.
    unattributed: Spent,
    /// Whether every session that spent in this window kept its journal and could report all of it.
    is_complete: bool,
}

/// Pairs the quota state's totals with the actual spend, per budget and window. A budget's windows are combined if some of
/// its spend belongs to no window.
fn window_totals(world: &World) -> Vec<(BudgetId, QuotaStateTotals, ActualSpend)> {
    let mut windows: BTreeMap<(BudgetId, Timestamp), (QuotaStateTotals, ActualSpend)> = BTreeMap::new();
    let truth = &world.truth;
    let window_key = |budget: BudgetId, start| {
        if truth.unattributed.contains_key(&budget) { (budget, Timestamp(0)) } else { (budget, start) }
    };
    let empty = |(budget, start): (BudgetId, Timestamp)| {
        let unattributed = truth.unattributed.get(&budget).copied();
        let from = unattributed.is_none().then_some(start);
        let unattributed = unattributed.unwrap_or_default();
        (
            QuotaStateTotals::default(),
            ActualSpend { from, attributed: Spent::default(), unattributed, is_complete: true },
        )
    };
    for budget in truth.unattributed.keys() {
        let key = window_key(*budget, Timestamp(0));
        let (_, actual) = windows.entry(key).or_insert_with(|| empty(key));
        actual.is_complete &= truth.lost.is_empty();
    }
    for ((budget, start), total) in quota_state_totals(world) {
        let key = window_key(budget, start);
        let (recorded, _) = windows.entry(key).or_insert_with(|| empty(key));
        recorded.spent += total.spent;
        recorded.forfeited += total.forfeited;
    }
    for (bucket, spent) in &truth.spent {
        let key = window_key(bucket.0.budget, bucket.1);
        let (_, actual) = windows.entry(key).or_insert_with(|| empty(key));
        actual.attributed.add(*spent);
        actual.is_complete &= truth.spenders.get(bucket).is_none_or(|all| all.is_disjoint(&truth.lost));
    }
    windows.into_iter().map(|((budget, _), (recorded, actual))| (budget, recorded, actual)).collect()
}
