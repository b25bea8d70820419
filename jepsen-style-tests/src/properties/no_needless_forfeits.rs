//! No lease is forfeited (counted as spent without a usage report) if every journal is intact and every node restarts.
//! The exception is a request that cost more than it reserved, in a process that died before it wrote the settlement to
//! its journal.

use super::Violation;
use super::quota_state_matches_spend::quota_state_totals;
use crate::sim::world::World;

pub(super) fn check(world: &World) -> Result<(), Violation> {
    let truth = &world.truth;
    if !truth.lost.is_empty() {
        return Ok(());
    }
    for ((budget, start), recorded) in quota_state_totals(world) {
        let in_window =
            truth.spent.iter().filter(|((name, from), _)| name.budget == budget && *from == start);
        let unproven: u64 = in_window.map(|(_, spent)| spent.unproven).sum();
        if recorded.forfeited > 0 && unproven == 0 {
            let detail =
                format!("{recorded:?} for {budget:?} in window {}, but no journal was lost", start.0);
            return Err(Violation::new("no needless forfeits", detail));
        }
    }
    Ok(())
}
