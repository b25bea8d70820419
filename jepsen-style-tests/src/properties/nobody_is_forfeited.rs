//! No lease is forfeited if every journal is intact and every node returns. The exception is a request that cost more
//! than it reserved, in a process that died before it wrote the settlement to its journal.

use super::Violated;
use super::books_close::told;
use crate::sim::world::World;

pub(super) fn check(world: &World) -> Result<(), Violated> {
    let truth = &world.truth;
    if !truth.lost.is_empty() {
        return Ok(());
    }
    for ((budget, start), told) in told(world) {
        let of_window =
            truth.spent.iter().filter(|((name, from), _)| name.budget == budget && *from == start);
        let unproven: u64 = of_window.map(|(_, spent)| spent.unproven).sum();
        if told.forfeited > 0 && unproven == 0 {
            let what = format!("{told:?} for {budget:?} in window {}, but no journal was lost", start.0);
            return Err(Violated::new("no needless forfeits", what));
        }
    }
    Ok(())
}
