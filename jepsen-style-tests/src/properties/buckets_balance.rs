//! In every bucket, `spent + outstanding + free = limit + operator adjustments - debt from earlier windows`. The
//! quota state's own invariants hold too, including the consistency of its lease lists.

use std::collections::BTreeMap;

use tollgate_ratelimit::quota_state::QuotaState;
use tollgate_ratelimit::window::Window;

use super::Violation;
use crate::sim::ground_truth::GroundTruth;

/// The number of commands between two checks, each of which scans the whole quota state.
const CHECK_INTERVAL: u64 = 50;

pub(super) fn check(applied: u64, truth: &GroundTruth, quota_state: &QuotaState) -> Result<(), Violation> {
    if !applied.is_multiple_of(CHECK_INTERVAL) {
        return Ok(());
    }
    quota_state.check().map_err(|violation| Violation::new("buckets balance", violation.0))?;
    let limits: BTreeMap<_, _> = quota_state.budgets().collect();
    for bucket in quota_state.buckets() {
        let id = bucket.name.budget;
        let Some(budget) = limits.get(&id).filter(|budget| !matches!(budget.window, Window::Rolling(_)))
        else {
            continue;
        };
        let adjustments =
            truth.adjusted.get(&(bucket.name.clone(), bucket.window.start)).copied().unwrap_or(0);
        let carried = adjustments - bucket.adjusted;
        // The adjustments of an agent session expire with it.
        let is_explained = carried == 0
            || adjustments != 0 && budget.idle_ms().is_some()
            || carried > 0 && truth.overran.contains(&id);
        let sum = i128::from(bucket.spent) + i128::from(bucket.outstanding) + bucket.free;
        if !is_explained || sum != i128::from(budget.limit) + i128::from(bucket.adjusted) {
            let detail =
                format!("{bucket:?} has limit {} and operator adjustments {adjustments}", budget.limit);
            return Err(Violation::new("buckets balance", detail));
        }
    }
    Ok(())
}
