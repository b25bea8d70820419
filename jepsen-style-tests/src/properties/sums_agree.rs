//! In every bucket, spent + outstanding + free equals the limit plus operator adjustments minus carried debt. The
//! ledger's own invariants hold too, including the consistency of its lease lists.

use std::collections::BTreeMap;

use tollgate_ratelimit::ledger::Ledger;
use tollgate_ratelimit::window::Window;

use super::Violated;
use crate::sim::truth::Truth;

/// The number of commands between two checks, each of which scans the whole ledger.
const EVERY: u64 = 50;

pub(super) fn check(applied: u64, truth: &Truth, ledger: &Ledger) -> Result<(), Violated> {
    if !applied.is_multiple_of(EVERY) {
        return Ok(());
    }
    ledger.check().map_err(|violation| Violated::new("buckets balance", violation.0))?;
    let limits: BTreeMap<_, _> = ledger.budgets().collect();
    for bucket in ledger.buckets() {
        let id = bucket.name.budget;
        let Some(budget) = limits.get(&id).filter(|budget| !matches!(budget.window, Window::Rolling(_)))
        else {
            continue;
        };
        let entered = truth.adjusted.get(&(bucket.name.clone(), bucket.window.start)).copied().unwrap_or(0);
        let carried = entered - bucket.adjusted;
        let is_known = carried == 0 || carried > 0 && truth.overran.contains(&id);
        let sum = i128::from(bucket.spent) + i128::from(bucket.outstanding) + bucket.free;
        if !is_known || sum != i128::from(budget.limit) + i128::from(bucket.adjusted) {
            let what = format!("{bucket:?} has limit {} and operator adjustments {entered}", budget.limit);
            return Err(Violated::new("buckets balance", what));
        }
    }
    Ok(())
}
