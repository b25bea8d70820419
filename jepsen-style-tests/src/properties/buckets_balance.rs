//! A property of the quota simulator: no amount appears in a bucket or vanishes from it.
//!
//! In every bucket, `spent + outstanding + free = limit + operator adjustments - debt from earlier windows`. The quota
//! state's own invariants must hold too, including the consistency of its lease lists.

use std::collections::BTreeMap;

use tollgate_ratelimit::budget::Budget;
use tollgate_ratelimit::quota_state::QuotaState;
use tollgate_ratelimit::window::Window;

use super::{Violation, closed_before_reopening};
use crate::world::World;
use crate::world::log::{GLOBAL, LogId};
use crate::world::spend::Bucket;

const PROPERTY: &str = "buckets balance";
/// The number of commands between two checks, each of which scans the whole quota state.
const CHECK_INTERVAL: u64 = 50;

/// Checks the quota state of the log `id`, once in every `CHECK_INTERVAL` commands.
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

/// Checks the equation for each bucket of the global quota state, except those of rolling windows.
fn check_sums(world: &World) -> Result<(), Violation> {
    let budgets: BTreeMap<_, _> = world.global().budgets().collect();
    for view in world.global().buckets() {
        let Some(budget) = budgets.get(&view.name.budget) else { continue };
        if matches!(budget.window, Window::Rolling(_)) {
            continue;
        }

        // The quota state keeps adjustments and debt as one number, `view.adjusted`. The ground truth knows the
        // adjustments alone, so the difference is the debt, which needs a reason.
        let bucket = Bucket { name: view.name.clone(), start: view.window.start };
        let adjustments = world.truth.adjusted.get(&bucket).copied().unwrap_or(0);
        let debt = adjustments - view.adjusted;
        let is_explained = debt == 0
            || (adjustments != 0 && may_have_lost_adjustments(world, &bucket, budget))
            || may_carry_debt(world, &bucket, debt);

        let sum = i128::from(view.spent) + i128::from(view.outstanding) + view.free;
        if !is_explained || sum != i128::from(budget.limit) + i128::from(view.adjusted) {
            let detail =
                format!("{view:?} has limit {} and operator adjustments {adjustments}", budget.limit);
            return Err(Violation::new(PROPERTY, detail));
        }
    }
    Ok(())
}

/// A bucket loses its adjustments when its agent session expires, and when it is closed and later reopened.
fn may_have_lost_adjustments(world: &World, bucket: &Bucket, budget: &Budget) -> bool {
    let is_per_session = budget.idle_ms().is_some();
    is_per_session || closed_before_reopening(bucket, &world.truth, world.global()).is_some()
}

/// Whether earlier windows can have left this much debt. Spend beyond a lease causes debt. So does a forfeit that an
/// operator returns although its node had spent it, because other nodes then spend it a second time.
fn may_carry_debt(world: &World, bucket: &Bucket, debt: i64) -> bool {
    let returns = world.truth.returned.iter().filter(|(other, _)| other.name == bucket.name);
    let returned: i64 = returns.map(|(_, amount)| amount.cast_signed()).sum();
    debt > 0 && (world.truth.overran.contains(&bucket.name.budget) || debt <= returned)
}
