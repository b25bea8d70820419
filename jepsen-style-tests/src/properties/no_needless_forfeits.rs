//! No lease is forfeited (counted as spent without a usage report) if every journal is intact and every node restarts.
//! The exception is a request that cost more than it reserved, in a process that died before it wrote the settlement to
//! its journal. Since data format 4, a fenced session also forfeits its leases on rolling buckets.

use super::Violation;
use super::quota_state_matches_spend::recorded_totals;
use crate::world::World;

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
        if recorded.forfeited > 0 && unproven == 0 && !truth.may_forfeit_when_fenced(window.budget) {
            let detail = format!("{recorded:?} for {window:?}, but no journal was lost");
            return Err(Violation::new("no needless forfeits", detail));
        }
    }
    Ok(())
}
