//! Computes the window boundaries that the quota state stores with a budget.

use std::collections::BTreeMap;

use tollgate_ratelimit::budget::Budget;
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::window::{self, Fixed, Period, Window};

/// A cache of the upcoming window boundaries for each period and time zone that budgets use.
pub(crate) struct Calendars {
    pub(crate) now: Timestamp,
    /// The value is `None` for an unknown time zone.
    known: BTreeMap<(Period, String), Option<Vec<Timestamp>>>,
}

impl Calendars {
    pub(crate) const fn new(now: Timestamp) -> Self {
        Self { now, known: BTreeMap::new() }
    }

    /// Returns the budget with its boundaries, unless its time zone is unknown.
    pub(crate) fn with_boundaries(&mut self, budget: &Budget) -> Option<Budget> {
        let mut budget = budget.clone();
        if let Window::Fixed(Fixed { every, zone, boundaries }) = &mut budget.window {
            let count = every.stored_boundaries();
            let known = self.known.entry((*every, zone.clone()));
            *boundaries =
                known.or_insert_with(|| window::upcoming(*every, zone, self.now, count).ok()).clone()?;
        }
        Some(budget)
    }
}
