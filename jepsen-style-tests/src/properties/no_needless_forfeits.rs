//! A property of the quota simulator: no lease is forfeited (counted as spent without a usage report) if every journal
//! is intact and every node restarts. There are two exceptions:
//!
//! - A request cost more than it reserved, and its process died before it journaled the settlement. The ground truth
//!   calls that spend *unproven*.
//! - The quota state declared a silent session inactive (*fenced* it). Since data format 4, such a session forfeits its
//!   leases on rolling buckets.
//!
//! A node whose leases were forfeited because it was absent for too long (*written off*) is no exception: its return
//! undoes the forfeit.

use tollgate_ratelimit::unit::Amount;

use super::Violation;
use super::quota_state_matches_spend::recorded_totals;
use crate::world::World;

const PROPERTY: &str = "no needless forfeits";

/// Checks a node that was written off and has returned with its journal. This holds even if other nodes have lost
/// theirs. `before` and `after` are the forfeited totals before its absence and after its return.
pub(crate) fn check_return(node: usize, before: Amount, after: Amount) -> Result<(), Violation> {
    if after == before {
        return Ok(());
    }
    let detail = format!("node {node} has returned, but the forfeited total went from {before} to {after}");
    Err(Violation::new(PROPERTY, detail))
}

/// Checks every window at the end of a run. The property says nothing about runs in which a journal was lost.
pub(super) fn check(world: &World) -> Result<(), Violation> {
    let truth = &world.truth;
    if !truth.lost.is_empty() {
        return Ok(());
    }
    for (window, recorded) in recorded_totals(world) {
        let in_window = truth
            .spent
            .iter()
            .filter(|(bucket, _)| bucket.name.budget == window.budget && bucket.start == window.start);
        let unproven: u64 = in_window.map(|(_, spent)| spent.unproven).sum();
        let is_excused = || unproven > 0 || truth.may_forfeit_when_fenced(window.budget);
        if recorded.forfeited > 0 && !is_excused() {
            let detail = format!("{recorded:?} for {window:?}, but no journal was lost");
            return Err(Violation::new(PROPERTY, detail));
        }
    }
    Ok(())
}
