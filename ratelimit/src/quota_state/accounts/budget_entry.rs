//! A budget as the accounts keep it.
//!
//! Each override is stored as a copy of the budget with that limit, called the bucket's *rule*. Code that works on a
//! bucket takes its rule, and so treats buckets with and without an override alike.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::ClosedWindow;
use crate::budget::{Budget, Key};
use crate::overrides::{BucketLimit, Overrides};
use crate::selector::BudgetSelector;
use crate::time::Timestamp;
use crate::unit::Amount;
use crate::window::Window;

/// A budget and the history of its windows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BudgetEntry {
    pub(crate) budget: Budget,
    pub(crate) deleted: bool,
    pub(crate) open_buckets: u32,
    /// Whether the limit was ever lowered, an override changed, or an operator debited a bucket. The invariant check
    /// accepts a negative free amount only with this, with `overran`, or in a shadow budget.
    pub(crate) lowered: bool,
    /// Whether any of the budget's buckets ever had spend beyond a lease.
    pub(crate) overran: bool,
    /// The most recent closed windows.
    pub(super) closed: BTreeMap<Timestamp, ClosedWindow>,
    /// The total of all older windows.
    pub(super) earlier: ClosedWindow,
    /// The part of a rolling limit that disconnected regional groups currently refill on their own. Derived from the
    /// groups.
    #[serde(skip)]
    pub(crate) ceded: Amount,
    /// The rules of the buckets that have an override. Stored in a snapshot section of their own.
    #[serde(skip)]
    pub(crate) overridden: BTreeMap<Key, Budget>,
}

impl BudgetEntry {
    pub(crate) const fn new(budget: Budget) -> Self {
        Self {
            budget,
            deleted: false,
            open_buckets: 0,
            lowered: false,
            overran: false,
            closed: BTreeMap::new(),
            earlier: ClosedWindow::EMPTY,
            ceded: 0,
            overridden: BTreeMap::new(),
        }
    }

    /// The budget with the limit and burst of one bucket. It may lack the selector and the calendar's boundaries.
    pub(crate) fn rule(&self, key: &Key) -> &Budget {
        self.overridden.get(key).unwrap_or(&self.budget)
    }

    pub(crate) fn overrides(&self) -> Overrides {
        self.overridden.iter().map(|(key, rule)| (key.clone(), BucketLimit::of(rule))).collect()
    }

    /// Replaces the overrides. Call this whenever the budget has changed, because each override holds a copy of it.
    pub(crate) fn set_overrides(&mut self, overrides: &Overrides) {
        self.overridden.clear();
        if overrides.is_empty() {
            return;
        }
        // The copies leave out the selector and the window boundaries, which can be large.
        let mut template = Budget { covers: BudgetSelector::default(), ..self.budget.clone() };
        if let Window::Fixed(fixed) = &mut template.window {
            fixed.boundaries = Vec::new();
        }
        for (key, limit) in overrides {
            limit.apply_to(&mut template);
            self.overridden.insert(key.clone(), template.clone());
        }
    }

    /// Whether a bucket's override is below the budget's limit.
    pub(crate) fn is_reduced(&self, key: &Key) -> bool {
        let default = BucketLimit::of(&self.budget);
        self.overridden.get(key).is_some_and(|rule| BucketLimit::of(rule).is_below(default))
    }
}
