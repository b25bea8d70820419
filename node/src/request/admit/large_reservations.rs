//! Remembers the scarce budgets on which this node has recently reserved far more than a request is likely to use.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use tollgate_crds::CompiledBudget;

/// Longer than most responses take.
const LIFETIME: Duration = Duration::from_mins(10);

/// The time of the latest large reservation, by budget name.
#[derive(Debug, Default)]
pub(crate) struct LargeReservations(Mutex<HashMap<String, Instant>>);

impl LargeReservations {
    /// Records a request if it `is_large`. Returns whether any of its budgets has had a large reservation recently.
    pub(super) fn update<'a>(
        &self,
        budgets: impl Iterator<Item = &'a CompiledBudget>,
        is_large: bool,
    ) -> bool {
        let mut latest = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut names = budgets.map(|budget| &budget.budget.name);
        if !is_large {
            return names.any(|name| latest.get(name).is_some_and(|at| at.elapsed() < LIFETIME));
        }
        for name in names {
            if latest.insert(name.clone(), Instant::now()).is_none() {
                latest.retain(|_, at| at.elapsed() < LIFETIME);
            }
        }
        true
    }
}
