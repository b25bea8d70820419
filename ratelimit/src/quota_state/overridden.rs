//! Finds the limit of a bucket. An *override* gives one bucket, such as one user's, another limit than its budget has.
//!
//! Each override is stored as a copy of the budget with that limit, called the bucket's *rule*. Code that works on a
//! bucket takes its rule, and so treats buckets with and without an override alike.

use super::slab::BucketIndex;
use super::{BudgetEntry, QuotaState};
use crate::budget::{BucketName, Budget, BudgetId, Key};
use crate::overrides::{BucketLimit, Overrides};
use crate::selector::BudgetSelector;
use crate::window::Window;

impl QuotaState {
    /// The limit of a bucket, which need not be open. `None` if the budget is unknown.
    pub fn bucket_limit(&self, name: &BucketName) -> Option<BucketLimit> {
        self.budgets.get(&name.budget).map(|entry| BucketLimit::of(entry.rule(&name.key)))
    }

    /// A budget's overrides.
    pub fn overrides(&self, budget: BudgetId) -> Overrides {
        self.budgets.get(&budget).map(BudgetEntry::overrides).unwrap_or_default()
    }

    /// The budget of a bucket, with that bucket's override applied. See [`BudgetEntry::rule`].
    pub(super) fn rule_of(&self, bucket_index: BucketIndex) -> &Budget {
        let bucket = &self.buckets[bucket_index];
        self.budgets[&bucket.budget].rule(&bucket.key)
    }
}

impl BudgetEntry {
    /// The budget with the limit and burst of one bucket. It may lack the selector and the calendar's boundaries.
    pub(super) fn rule(&self, key: &Key) -> &Budget {
        self.overridden.get(key).unwrap_or(&self.budget)
    }

    pub(super) fn overrides(&self) -> Overrides {
        self.overridden.iter().map(|(key, rule)| (key.clone(), BucketLimit::of(rule))).collect()
    }

    /// Replaces the overrides. Call this whenever the budget has changed, because each override holds a copy of it.
    pub(super) fn set_overrides(&mut self, overrides: &Overrides) {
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
    pub(super) fn is_reduced(&self, key: &Key) -> bool {
        let default = BucketLimit::of(&self.budget);
        self.overridden.get(key).is_some_and(|rule| BucketLimit::of(rule).is_below(default))
    }
}
