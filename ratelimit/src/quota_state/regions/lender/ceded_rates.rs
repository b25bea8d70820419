//! Keeps a rolling budget within its refill rate while a regional group is disconnected from the leader.
//!
//! A disconnected group refills rolling buckets on its own, at the rate in its advance, until its *grant permit* (the
//! deadline for using its advances) ends. Meanwhile the leader's quota state *cedes* that part of the rate: it refills
//! only at the rate that remains. For example, if a disconnected group has 25 of a limit of 100 per minute,
//! the leader refills 75 per minute.

use std::collections::BTreeSet;

use crate::budget::BudgetId;
use crate::quota_state::QuotaState;
use crate::quota_state::regions::DISCONNECTED_AFTER_MS;
use crate::time::Timestamp;
use crate::unit::Amount;

impl QuotaState {
    /// Runs before each command. A group that has stopped reporting refills rolling buckets on its own, so this quota
    /// state stops using that group's part of the refill rate, effective from when the group became disconnected.
    pub(in crate::quota_state) fn detect_disconnected(&mut self) {
        let Some(lender) = self.role.as_lender_mut() else { return };
        let now = self.now;
        // The earliest time at which a group became disconnected or stopped being so. `None` if no group did.
        let mut earliest_change = None;
        for group in lender.groups.values_mut() {
            let disconnected_at = group.confirmed_at.plus(DISCONNECTED_AFTER_MS);
            // `is_alone` means that the group is disconnected and refills on its own. That stops when its grant permit
            // ends.
            let is_alone = disconnected_at < now && now < group.until;
            if group.is_alone != is_alone {
                group.is_alone = is_alone;
                let changed_at = if is_alone { disconnected_at } else { now };
                earliest_change = Some(earliest_change.unwrap_or(now).min(changed_at));
            }
        }
        if let Some(changed_at) = earliest_change {
            self.cede_rates(changed_at);
        }
    }

    /// Updates the part of each rate that is ceded (left) to disconnected groups. Rolling buckets are refilled at the
    /// old rate until `at`, and afterwards at the rate that remains.
    pub(super) fn cede_rates(&mut self, at: Timestamp) {
        let is_changed = |budget: &BudgetId| self.accounts.budgets[budget].ceded != self.ceded(*budget);
        let changed: BTreeSet<BudgetId> = self.accounts.budgets.keys().copied().filter(is_changed).collect();
        if changed.is_empty() {
            return;
        }
        let open = self.accounts.buckets.iter().filter(|(_, bucket)| changed.contains(&bucket.budget));
        for bucket_index in open.map(|(bucket_index, _)| bucket_index).collect::<Vec<_>>() {
            self.refill_until(bucket_index, at);
        }
        self.derive_ceded();
    }

    /// Recomputes the ceded rate of every budget from the groups.
    pub(in crate::quota_state) fn derive_ceded(&mut self) {
        let all: Vec<Amount> = self.accounts.budgets.keys().map(|budget| self.ceded(*budget)).collect();
        for (entry, ceded) in self.accounts.budgets.values_mut().zip(all) {
            entry.ceded = ceded;
        }
    }

    /// The part of a budget's refill rate that is left to disconnected groups.
    fn ceded(&self, budget: BudgetId) -> Amount {
        let alone = self.groups().values().filter(|group| group.is_alone);
        alone
            .filter_map(|group| Some(group.advances.get(&budget)?.withheld.rate))
            .fold(0, Amount::saturating_add)
    }
}
