//! Creates, updates and deletes budgets, including those with outstanding leases.
//!
//! An *override* is the limit of a single bucket, and a bucket's *rule* is its budget with that override applied. A
//! *calendar* is the list of a budget's window boundaries. A *retired* budget is no longer configured, and is kept only
//! for its spend. `broadcast_terms` sends a changed budget to the regional groups.

use super::QuotaState;
use super::accounts::{BucketIndex, BudgetEntry};
use super::command::SessionId;
use super::legacy::OldRule;
use super::outcome::{LeaseNotification, Outcome, Rejected};
use crate::budget::{Budget, BudgetId};
use crate::fault::{self, PlantedFault};
use crate::overrides::{self, BucketLimit, Overrides};
use crate::time::Timestamp;
use crate::window::Window;

impl QuotaState {
    /// Checks whether the budget with the same name can be updated to `new`. Always succeeds if that budget is absent
    /// or retired, because an incompatible retired budget is deleted first.
    pub fn check_update(&self, new: &Budget) -> Result<(), Rejected> {
        match self.budget(&new.name) {
            Some((_, old)) if !old.is_retired() => check_compatible(old, new),
            _ => Ok(()),
        }
    }

    /// Creates a budget, or updates the one with the same name. Without `overrides`, the budget keeps those that it
    /// has.
    pub(super) fn set_budget(
        &mut self,
        budget: &Budget,
        overrides: Option<&Overrides>,
        notifications: &mut Vec<LeaseNotification>,
    ) -> Outcome {
        if let Err(invalid) = budget.check() {
            return Outcome::Rejected(Rejected::invalid(invalid.field, invalid.expected));
        }
        if let Some(overrides) = overrides
            && let Err(invalid) = overrides::check(overrides, &budget.window)
        {
            return Outcome::Rejected(Rejected::invalid(invalid.field, invalid.expected));
        }
        match self.accounts.names.get(&budget.name) {
            Some(id) => self.update_budget(*id, budget, overrides, notifications),
            None => self.create_budget(budget, overrides.unwrap_or(&Overrides::new())),
        }
    }

    fn create_budget(&mut self, budget: &Budget, overrides: &Overrides) -> Outcome {
        self.evict_deleted();
        if self.accounts.budgets.len() >= self.max_budgets() || self.accounts.last_budget_id == u32::MAX {
            return Outcome::Rejected(Rejected::full("budgets", self.max_budgets()));
        }
        // `last_budget_id` holds the highest ID issued so far.
        self.accounts.last_budget_id += 1;
        let id = BudgetId(self.accounts.last_budget_id);
        let entry =
            self.accounts.budgets.entry(id).or_insert_with(|| Box::new(BudgetEntry::new(budget.clone())));
        entry.set_overrides(overrides);
        self.accounts.names.insert(budget.name.clone(), id);
        self.broadcast_terms(id);
        Outcome::BudgetSet { budget: id }
    }

    /// If the budget table is full, drops the history of the oldest deleted budget that has no open buckets.
    fn evict_deleted(&mut self) {
        if self.accounts.budgets.len() < self.max_budgets() {
            return;
        }
        let evictable =
            self.accounts.budgets.iter().find(|(_, entry)| entry.deleted && entry.open_buckets == 0);
        if let Some(id) = evictable.map(|(id, _)| *id) {
            self.accounts.budgets.remove(&id);
        }
    }

    /// Updates a budget. The limit can change at any time. Spent and leased amounts are kept, and grants stop if they
    /// exceed the new limit.
    fn update_budget(
        &mut self,
        id: BudgetId,
        new: &Budget,
        overrides: Option<&Overrides>,
        notifications: &mut Vec<LeaseNotification>,
    ) -> Outcome {
        let Some(entry) = self.accounts.budgets.get(&id) else {
            return Outcome::Rejected(Rejected::UnknownBudget);
        };
        let old = &entry.budget;
        if let Err(rejected) = check_compatible(old, new) {
            return Outcome::Rejected(rejected);
        }

        let old_default = BucketLimit::of(old);
        let old_overrides = entry.overrides();
        let overrides = overrides.unwrap_or(&old_overrides);
        // Any change of the overrides may lower the limit of some bucket.
        let lowered = BucketLimit::of(new).is_below(old_default) || *overrides != old_overrides;
        let raised = new.limit > old.limit;
        let buckets = self.accounts.buckets_of(id);
        let mut old_rule = old.clone();

        // Bring the buckets up to date while the old limit applies.
        for bucket in &buckets {
            self.refill(*bucket);
            self.accounts.update_debt(*bucket);
        }

        if let Some(entry) = self.accounts.budgets.get_mut(&id) {
            let window = merge_window(&entry.budget.window, &new.window);
            entry.budget = Budget { window, ..new.clone() };
            entry.set_overrides(overrides);
            entry.lowered |= lowered;
        }

        // Fit each bucket to its new limit.
        for bucket in buckets {
            // A deliberate bug, which only the simulator switches on.
            if raised && fault::planted(PlantedFault::RaiseGivesAll) {
                self.accounts.adjust(bucket, self.accounts[bucket].outstanding().cast_signed());
            }
            let old_override = old_overrides.get(&self.accounts[bucket].key);
            let old_limit = old_override.copied().unwrap_or(old_default);
            if self.behavior.has(OldRule::ResizeKeepsContent) {
                self.resize_keeping_content(bucket, old_limit.capacity, old_override, overrides);
            } else {
                // A rolling bucket keeps its spend, so its unspent amount changes along with its capacity. `old_rule`
                // is reused for every bucket, and is given this bucket's old limit here.
                old_limit.apply_to(&mut old_rule);
                self.accounts.resize(bucket, &old_rule, self.now);
            }
            self.limit_changed(bucket, notifications);
            // A rolling bucket without leases closes when it is full, and that time has changed.
            self.close_if_over(bucket);
        }
        self.broadcast_terms(id);
        Outcome::BudgetSet { budget: id }
    }

    /// Recalls leases if the bucket is overdrawn. Otherwise notifies denied sessions that more is available.
    pub(super) fn limit_changed(
        &mut self,
        bucket_index: BucketIndex,
        notifications: &mut Vec<LeaseNotification>,
    ) {
        let bucket = &self.accounts[bucket_index];
        let Some(entry) = self.accounts.budgets.get(&bucket.budget) else { return };
        if bucket.free(entry.rule(&bucket.key)) < 0 {
            // `None` means that no session is exempt from the recall.
            self.recall(bucket_index, None::<SessionId>, notifications);
        } else {
            // The leases fit, but together with the regional groups' advances they may not.
            self.recall_owed(bucket_index);
            self.notify_denied(bucket_index, notifications);
        }
    }

    /// Marks a budget as deleted and recalls its leases. Its buckets close as their leases end.
    pub(super) fn delete_budget(
        &mut self,
        name: &str,
        notifications: &mut Vec<LeaseNotification>,
    ) -> Outcome {
        let Some(id) = self.accounts.names.remove(name) else {
            return Outcome::Rejected(Rejected::UnknownBudget);
        };
        if let Some(entry) = self.accounts.budgets.get_mut(&id) {
            entry.deleted = true;
        }
        for bucket in self.accounts.buckets_of(id) {
            self.recall(bucket, None, notifications);
            self.close_if_over(bucket);
        }
        self.broadcast_terms(id);
        Outcome::Done
    }

    /// Appends window boundaries to a budget's calendar.
    pub(super) fn extend_calendar(&mut self, name: &str, boundaries: &[Timestamp]) -> Outcome {
        let Some(&id) = self.accounts.names.get(name) else {
            return Outcome::Rejected(Rejected::UnknownBudget);
        };
        let Some(entry) = self.accounts.budgets.get_mut(&id) else {
            return Outcome::Rejected(Rejected::UnknownBudget);
        };
        let Window::Fixed(fixed) = &mut entry.budget.window else {
            return Outcome::Rejected(Rejected::invalid("window", "a calendar window"));
        };
        if let Err(invalid) = fixed.extend(boundaries, self.now) {
            return Outcome::Rejected(Rejected::invalid(invalid.field, invalid.expected));
        }
        for bucket in self.accounts.buckets_of(id) {
            // A bucket that was opened after the calendar ran out now learns when its window ends. An expired bucket
            // that stayed open for its debt can now pass the debt to the next window, and close.
            self.resolve_window_end(bucket);
            self.close_if_over(bucket);
        }
        self.broadcast_terms(id);
        Outcome::Done
    }
}

/// Checks that an update keeps the unit, `per` and kind of window, because existing spend was counted by them.
pub(super) fn check_compatible(old: &Budget, new: &Budget) -> Result<(), Rejected> {
    let expected = "the current value (to change it, create a budget with a different name)";
    if old.unit != new.unit {
        return Err(Rejected::invalid("unit", expected));
    }
    if old.per.len() != new.per.len() || !old.per.iter().zip(&new.per).all(|(old, new)| old.is_same(new)) {
        return Err(Rejected::invalid("per", expected));
    }
    let same = match (&old.window, &new.window) {
        (Window::Fixed(old), Window::Fixed(new)) => old.every == new.every && old.zone == new.zone,
        (Window::Rolling(_), Window::Rolling(_)) | (Window::Lifetime, Window::Lifetime) => true,
        (Window::Fixed(_) | Window::Rolling(_) | Window::Lifetime, _) => false,
    };
    if same { Ok(()) } else { Err(Rejected::invalid("window", expected)) }
}

/// The window of an updated budget. A calendar keeps its known boundaries, because open buckets depend on them.
fn merge_window(old: &Window, new: &Window) -> Window {
    match old {
        Window::Fixed(_) => old.clone(),
        Window::Rolling(_) | Window::Lifetime => new.clone(),
    }
}
