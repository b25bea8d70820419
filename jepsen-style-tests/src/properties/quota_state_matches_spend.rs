//! A property of the quota simulator: at the end of a run no lease is outstanding, and the global quota state matches
//! the actual spend (the *ground truth*) in each window.
//!
//! Crashes make the match inexact, so each window's recorded spend must lie in a range. The quota state may count more
//! than was spent, because it counts open reservations and forfeited leases in full. It may count less if a journal was
//! lost (see `min_recorded`), and less by the forfeits that an operator has returned.
//!
//! The budgets of a Capacity are exempt, because nodes do not journal what they draw from them.

use std::collections::BTreeMap;

use tollgate_ratelimit::budget::{BudgetId, Enforcement};
use tollgate_ratelimit::selector::Dimension;
use tollgate_ratelimit::time::Timestamp;

use super::Violation;
use crate::world::World;
use crate::world::ground_truth::GroundTruth;
use crate::world::spend::Spent;

/// One window of a budget, with all its buckets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BudgetWindow {
    pub(super) budget: BudgetId,
    pub(super) start: Timestamp,
}

/// What the quota state has recorded for a window.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Recorded {
    spent: u64,
    /// The part of `spent` that comes from leases whose holders never reported on them. They count as spent in full.
    pub(super) forfeited: u64,
}

/// What was recorded for a window, and what was actually spent in it.
#[derive(Debug, Default)]
struct Comparison {
    recorded: Recorded,
    /// Spend that belongs to a lease, and thus to that lease's window.
    attributed: Spent,
    /// Spend without a lease. The quota state decides which window it belongs to.
    unattributed: Spent,
    /// Whether a session that spent in this window lost its journal or could not report all of it.
    has_losses: bool,
    /// The forfeits that an operator has returned.
    returned: u64,
}

/// Checks the property, after all nodes were told to stop.
pub(super) fn check(world: &World) -> Result<(), Violation> {
    let global = world.global();
    let failed = |detail| Err(Violation::new("quota state matches spend", detail));
    if !world.is_settled() {
        let sessions: Vec<_> = global.sessions().collect();
        return failed(format!("nodes or sessions are still open long after all faults ended: {sessions:?}"));
    }
    global.check().or_else(|violation| failed(violation.0))?;
    if let Some(bucket) = global.buckets().find(|bucket| bucket.outstanding > 0) {
        return failed(format!("all sessions are closed, but leases are outstanding: {bucket:?}"));
    }

    for (window, comparison) in comparisons(world) {
        let min = min_recorded(window.budget, &comparison, &world.truth).saturating_sub(comparison.returned);
        let Comparison { recorded, attributed, unattributed, .. } = comparison;
        // At most, the quota state counts all actual spend, every amount that a crash has left in doubt, and the
        // forfeited leases.
        let max = certain(attributed)
            + certain(unattributed)
            + attributed.uncertain()
            + unattributed.uncertain()
            + recorded.forfeited;
        if !(min..=max).contains(&recorded.spent) {
            return failed(format!("{window:?}: expected {min} to {max}: {comparison:?}"));
        }
    }
    Ok(())
}

/// The amount that the quota state counts if it gets every report: the spend that journals can prove, plus the unspent
/// reservations of requests that never ended (`unknown`).
const fn certain(spent: Spent) -> u64 {
    spent.provable() + spent.unknown
}

/// The least that the quota state has to record for a window of `budget`.
fn min_recorded(budget: BudgetId, comparison: &Comparison, truth: &GroundTruth) -> u64 {
    if comparison.has_losses {
        return match truth.budgets[&budget].enforcement {
            // A node refills its share by itself. If the share is forfeited, the quota state learns neither of the last
            // refills nor of the spend that they paid for. The two cancel out in the bucket's balance.
            Enforcement::Strict => comparison.attributed.leased - truth.unreported_refills(budget),
            // These budgets allow spend without a lease, which a lost journal leaves no trace of.
            Enforcement::Bounded { .. } | Enforcement::Shadow => 0,
        };
    }
    // For a deleted budget, only leased spend reaches the quota state.
    if truth.deleted.contains(&budget) {
        return certain(comparison.attributed);
    }
    certain(comparison.attributed) + certain(comparison.unattributed)
}

/// The global quota state's totals for the open and closed windows of all journaled budgets.
pub(super) fn recorded_totals(world: &World) -> BTreeMap<BudgetWindow, Recorded> {
    let mut totals: BTreeMap<BudgetWindow, Recorded> = BTreeMap::new();
    let mut add = |budget, start, spent, forfeited| {
        if is_journaled(budget, &world.truth) {
            let total = totals.entry(BudgetWindow { budget, start }).or_default();
            total.spent += spent;
            total.forfeited += forfeited;
        }
    };

    for bucket in world.global().buckets() {
        add(bucket.name.budget, bucket.window.start, bucket.spent, bucket.forfeited);
    }
    for &budget in world.truth.budgets.keys() {
        // The oldest closed windows exist only as one sum, which belongs to no single window.
        let (_oldest, recent) = world.global().closed(budget);
        for closed in recent {
            add(budget, closed.window.start, closed.spent, closed.forfeited);
        }
    }
    totals
}

/// Whether nodes journal their spend from a budget. They do for all budgets except those of a Capacity.
fn is_journaled(budget: BudgetId, truth: &GroundTruth) -> bool {
    !truth.budgets[&budget].per.contains(&Dimension::Capacity)
}

/// Pairs the recorded totals with the actual spend. If some of a budget's spend belongs to no window, all its windows
/// are combined into one that starts at 0.
fn comparisons(world: &World) -> BTreeMap<BudgetWindow, Comparison> {
    let truth = &world.truth;
    let key = |budget: BudgetId, start: Timestamp| {
        let is_combined = truth.unattributed.contains_key(&budget);
        BudgetWindow { budget, start: if is_combined { Timestamp(0) } else { start } }
    };

    let mut windows: BTreeMap<BudgetWindow, Comparison> = BTreeMap::new();
    for (&budget, &unattributed) in &truth.unattributed {
        let comparison = windows.entry(key(budget, Timestamp(0))).or_default();
        comparison.unattributed = unattributed;
        comparison.has_losses = !truth.lost.is_empty();
    }
    for (window, total) in recorded_totals(world) {
        let recorded = &mut windows.entry(key(window.budget, window.start)).or_default().recorded;
        recorded.spent += total.spent;
        recorded.forfeited += total.forfeited;
    }
    for (bucket, spent) in &truth.spent {
        let comparison = windows.entry(key(bucket.name.budget, bucket.start)).or_default();
        comparison.attributed.add(*spent);
        if let Some(spenders) = truth.spenders.get(bucket) {
            // A session is fenced when the quota state declares it inactive. It then forfeits its leases on rolling
            // buckets.
            let was_fenced =
                truth.may_forfeit_when_fenced(bucket.name.budget) && !spenders.is_disjoint(&truth.fenced);
            comparison.has_losses |= was_fenced || !spenders.is_disjoint(&truth.lost);
        }
    }
    for (bucket, returned) in &truth.returned {
        windows.entry(key(bucket.name.budget, bucket.start)).or_default().returned += returned;
    }
    windows.retain(|window, _| is_journaled(window.budget, truth));
    windows
}
