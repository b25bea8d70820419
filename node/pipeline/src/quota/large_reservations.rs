//! Remembers the scarce budgets on which this node has recently reserved far more than a request is likely to use.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tollgate_crds::CompiledBudget;

/// How long a large reservation is remembered. Most responses take less time.
const LIFETIME: Duration = Duration::from_mins(10);

/// The time of the latest large reservation, by budget name.
#[derive(Debug, Default)]
pub struct LargeReservations(Mutex<HashMap<String, Instant>>);

impl LargeReservations {
    /// Records a request for a large reservation.
    pub(crate) fn record<'a>(&self, budgets: impl Iterator<Item = &'a CompiledBudget>) {
        let mut latest = self.0.lock();
        for budget in budgets {
            let is_new = latest.insert(budget.budget.name.clone(), Instant::now()).is_none();
            // Expired entries are removed only when the map grows to a power of two, which amortizes the scan.
            if is_new && latest.len().is_power_of_two() {
                latest.retain(|_, at| at.elapsed() < LIFETIME);
            }
        }
    }

    /// Whether any of these budgets has had a large reservation recently.
    pub(crate) fn has_recent<'a>(&self, mut budgets: impl Iterator<Item = &'a CompiledBudget>) -> bool {
        let latest = self.0.lock();
        budgets.any(|budget| latest.get(&budget.budget.name).is_some_and(|at| at.elapsed() < LIFETIME))
    }
}
