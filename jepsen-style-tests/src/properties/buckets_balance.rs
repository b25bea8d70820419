//! In every bucket, `spent + outstanding + free = limit + operator adjustments - debt from earlier windows`. The
//! quota state's own invariants hold too, including the consistency of its lease lists.

use std::collections::BTreeMap;

use tollgate_ratelimit::quota_state::QuotaState;
use tollgate_ratelimit::window::Window;

use super::{Violation, closed_before_reopening};
use crate::world::World;
use crate::world::log::{GLOBAL, LogId};
use crate::world::spend::Bucket;

const PROPERTY: &str = "buckets balance";
/// The number of commands between two checks, each of which scans the whole quota state.
const CHECK_INTERVAL: u64 = 50;

pub(super) fn check(world: &World, id: LogId) -> Result<(), Violation> {
    let log = &world.logs[&id];
    if !log.applied.is_multiple_of(CHECK_INTERVAL) {
        return Ok(());
    }
    check_invariants(&log.quota_state)?;
    // A regional group holds only a part of each limit.
    if id == GLOBAL { check_sums(world) } else { Ok(()) }
}

pub(super) fn check_invariants(quota_state: &QuotaState) -> Result<(), Violation> {
    quota_state.check().map_err(|violation| Violation::new(PROPERTY, violation.0))
}

fn check_sums(world: &World) -> Result<(), Violation> {
    let budgets: BTreeMap<_, _> = world.global().budgets().collect();
    for view in world.global().buckets() {
        let id = view.name.budget;
        let Some(budget) = budgets.get(&id) else { continue };
        if matches!(budget.window, Window::Rolling(_)) {
            continue;
        }

        let bucket = Bucket { name: view.name.clone(), start: view.window.start };
        let adjustments = world.truth.adjusted.get(&bucket).copied().unwrap_or(0);
        let carried_debt = adjustments - view.adjusted;
        // Adjustments expire with an agent session, and with a bucket that closes.
        let may_have_expired = adjustments != 0
            && (budget.idle_ms().is_some()
                || closed_before_reopening(&bucket, &world.truth, world.global()).is_some());
        // A returned forfeit becomes debt if its node had spent it, and others spend it again.
        let returns = world.truth.returned.iter().filter(|(bucket, _)| bucket.name == view.name);
        let returned: i64 = returns.map(|(_, amount)| amount.cast_signed()).sum();
        let may_carry_debt =
            carried_debt > 0 && (world.truth.overran.contains(&id) || carried_debt <= returned);
        let is_explained = carried_debt == 0 || may_have_expired || may_carry_debt;

        let sum = i128::from(view.spent) + i128::from(view.outstanding) + view.free;
        if !is_explained || sum != i128::from(budget.limit) + i128::from(view.adjusted) {
            let detail =
                format!("{view:?} has limit {} and operator adjustments {adjustments}", budget.limit);
            return Err(Violation::new(PROPERTY, detail));
        }
    }
    Ok(())
}
