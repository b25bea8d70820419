//! Applies the global quota state's messages (notices) to a regional quota state, once each and in order.
//!
//! A budget's *terms* are its definition and the group's advance. A bucket's `supply.total` is what the group has
//! borrowed, and its *unlent* amount is the part that no node has leased. Its *availability* is the global quota
//! state's last estimate of how much more the group could get. The group *claims* an advance by reporting that it
//! took it.

use std::collections::BTreeSet;

use super::report::TOP_UP_MS;
use super::{BorrowerExtension, Recalled};
use crate::budget::{Budget, BudgetId};
use crate::overrides::Overrides;
use crate::quota_state::QuotaState;
use crate::quota_state::accounts::{BucketIndex, BudgetEntry};
use crate::quota_state::outcome::{LeaseNotification, Rejected};
use crate::quota_state::regions::messages::{Advance, Availability, Notice, NoticeKind, Notices, Urgency};
use crate::quota_state::role::Role;
use crate::time::Timestamp;
use crate::unit::Amount;

/// A bucket that nodes requested within this time is in use, and a recall takes only part of it.
/// Larger: quiet regions keep what a busy one needs. Smaller: amounts move back and forth between regions.
pub(super) const IN_USE_MS: u64 = 3_000;
/// Time in which the group passes on what its nodes return after a recall.
/// Larger: it gives away what its own requests need. Smaller: late returns stay in the region.
const RECALL_MS: u64 = 1_000;

/// What a batch of notices has changed, as far as it needs more work after the last notice.
#[derive(Default)]
struct NoticeChanges {
    /// The budgets with open buckets whose terms have changed.
    budgets: BTreeSet<BudgetId>,
    /// The buckets of which the group has received a new share.
    resized_buckets: BTreeSet<BucketIndex>,
}

/// What the global quota state adds to one of the group's buckets.
#[derive(Clone, Copy)]
struct Loan {
    /// The amount that is newly lent.
    granted: Amount,
    /// The amount that pays for earlier spend beyond what the group had borrowed.
    covered: Amount,
}

impl QuotaState {
    /// Applies the next notices, and drafts a report if one is due.
    pub(in crate::quota_state::regions) fn apply_notices(
        &mut self,
        batch: &Notices,
        notifications: &mut Vec<LeaseNotification>,
    ) -> Result<(), Rejected> {
        // Only an empty quota state can become regional. One that has had budgets or sessions is the global one.
        if !self.is_regional() {
            if self.accounts.last_budget_id > 0 || self.last_session_id > 0 {
                return Err(Rejected::invalid("command", "a command for the global ledger"));
            }
            self.role = Role::Borrower(Box::default());
        }
        if batch.after != self.borrower_mut().notices_applied {
            return Ok(()); // Another leader already applied these notices.
        }

        let mut changes = NoticeChanges::default();
        for Notice(kind) in &batch.notices {
            self.borrower_mut().notices_applied += 1;
            self.borrower_mut().is_behind = !batch.is_complete;
            self.apply_notice(kind, &mut changes, notifications);
        }

        // `notify_denied` also divides the group's new share among its nodes.
        for bucket in changes.resized_buckets {
            self.notify_denied(bucket, notifications);
        }
        if !changes.budgets.is_empty() {
            self.apply_changed_terms(&changes.budgets, notifications);
        }
        self.draft_report_if_due();
        Ok(())
    }

    /// Applies one notice, and adds to `changes` what must wait until the last one has been applied.
    fn apply_notice(
        &mut self,
        kind: &NoticeKind,
        changes: &mut NoticeChanges,
        notifications: &mut Vec<LeaseNotification>,
    ) {
        match kind {
            NoticeKind::ReportApplied { at } => self.confirm_pending_report(*at),
            NoticeKind::Terms { id, budget, advance } => {
                self.apply_terms(*id, budget.as_deref(), &Overrides::new(), *advance);
                if self.has_open_buckets(*id) {
                    changes.budgets.insert(*id);
                }
            }
            // Like `Terms`, for a budget with overrides.
            NoticeKind::Defined { id, definition, advance } => {
                self.apply_terms(*id, Some(&definition.budget), &definition.overrides, *advance);
                if self.has_open_buckets(*id) {
                    changes.budgets.insert(*id);
                }
            }
            NoticeKind::GrantPermit { until } => self.borrower_mut().until = *until,
            NoticeKind::Lent { bucket, window, granted, covered, availability } => {
                if let Some(bucket_index) = self.accounts.find(bucket, window.start) {
                    let loan = Loan { granted: *granted, covered: *covered };
                    self.apply_grant(bucket_index, loan, *availability, notifications);
                }
            }
            NoticeKind::Recall { bucket, window, urgency, keep } => {
                // Opening the bucket takes the advance, so that the group can claim it and return a part of it.
                let bucket_index =
                    self.accounts.find(bucket, window.start).or_else(|| self.open_bucket(bucket, *window));
                if let Some(bucket_index) = bucket_index {
                    self.apply_recall(bucket_index, *urgency, *keep, notifications);
                }
            }
            NoticeKind::KeepStock => {
                let borrower = self.borrower_mut();
                let extension = borrower.extension.insert(BorrowerExtension::default());
                extension.stocks.contact_at = borrower.drafted_at;
            }
            NoticeKind::OverrideAdvances { id, amounts } => {
                if let Some(extension) = &mut self.borrower_mut().extension {
                    extension.override_advances.insert(*id, amounts.clone());
                    extension.override_advances.retain(|_, amounts| !amounts.is_empty());
                }
            }
            NoticeKind::Close => {
                self.borrower_mut().is_closing = true;
                self.end_stocks();
            }
            NoticeKind::Rules(rules) => self.rules = Some(*rules),
            NoticeKind::Share { bucket, window, share } => {
                if let Some(bucket_index) = self.accounts.find(bucket, window.start)
                    && self.has_shares(bucket_index)
                {
                    self.shares.set_borrowed(bucket_index, *share);
                    changes.resized_buckets.insert(bucket_index);
                }
            }
        }
    }

    /// Records that the global quota state has applied the group's pending report at `applied_at`.
    fn confirm_pending_report(&mut self, applied_at: Timestamp) {
        // The group's time never lags behind that of the global quota state.
        self.now = self.now.max(applied_at);
        let now = self.now;
        let borrower = self.borrower_mut();
        borrower.remove_confirmed();
        borrower.confirmed_at = now;
    }

    /// Drafts a report at once if a request waits for it, which saves the commit of empty notices.
    pub(in crate::quota_state) fn draft_urgent_report(&mut self) {
        if self.borrower().is_some_and(|borrower| borrower.extension.is_some() && !borrower.urgent.is_empty())
        {
            self.draft_report_if_due();
        }
    }

    fn draft_report_if_due(&mut self) {
        // A closing group does not wait for the report interval. If a wrong clock has moved the group's time ahead,
        // that time stands still, and the interval might never pass. `Timestamp::NEVER` is the latest possible time, so
        // `is_due` sees the interval as over.
        let is_closing = !self.follows_format_3() && self.borrower_mut().is_closing;
        let now = if is_closing { Timestamp::NEVER } else { self.now };
        if self.borrower_mut().is_due(now) {
            self.draft_report();
        }
    }

    fn has_open_buckets(&self, budget: BudgetId) -> bool {
        self.accounts.budgets.get(&budget).is_some_and(|entry| entry.open_buckets > 0)
    }

    /// Adapts the open buckets of `budgets` to their new terms.
    fn apply_changed_terms(
        &mut self,
        budgets: &BTreeSet<BudgetId>,
        notifications: &mut Vec<LeaseNotification>,
    ) {
        let open = self.accounts.buckets.iter().filter(|(_, bucket)| budgets.contains(&bucket.budget));
        for bucket_index in open.map(|(bucket_index, _)| bucket_index).collect::<Vec<_>>() {
            // The availability was computed for the old terms.
            self.borrowed_mut(bucket_index).availability = None;
            // A smaller advance also applies to open buckets. The group returns what exceeds its new target level,
            // unless a node is waiting for a grant, or shares determine how much the group holds.
            if !self.follows_format_3()
                && self.accounts[bucket_index].denied == 0
                && !self.has_shares(bucket_index)
            {
                let level = self.restock_level(bucket_index).max(self.stock_size(bucket_index));
                let surplus = self.unlent(bucket_index).saturating_sub(level);
                self.return_to_global(bucket_index, surplus, 0);
            }
            // The new definition may extend the calendar, end the budget, or allow a request that was denied.
            self.resolve_window_end(bucket_index);
            self.close_if_over(bucket_index);
            self.notify_all_denied(bucket_index, notifications);
        }
    }

    /// Stores a budget's definition and advance. Without a definition, deletes the budget.
    fn apply_terms(
        &mut self,
        id: BudgetId,
        budget: Option<&Budget>,
        overrides: &Overrides,
        advance: Advance,
    ) {
        // `last_budget_id` holds the highest ID seen, so that a budget that has not arrived yet can be recognized.
        self.accounts.last_budget_id = self.accounts.last_budget_id.max(id.0);
        if let Some(budget) = budget {
            let entry =
                self.accounts.budgets.entry(id).or_insert_with(|| Box::new(BudgetEntry::new(budget.clone())));
            entry.budget = budget.clone();
            entry.set_overrides(overrides);
            self.borrower_mut().advances.insert(id, advance);
        } else {
            // A deleted budget stays in the table while it has open buckets.
            self.accounts.budgets.entry(id).and_modify(|entry| entry.deleted = true);
            self.accounts.budgets.retain(|_, entry| !entry.deleted || entry.open_buckets > 0);
            self.borrower_mut().advances.remove(&id);
        }
    }

    /// Adds a loan to a bucket, stores the new availability, and notifies or recalls nodes accordingly.
    fn apply_grant(
        &mut self,
        bucket: BucketIndex,
        Loan { granted, covered }: Loan,
        availability: Availability,
        notifications: &mut Vec<LeaseNotification>,
    ) {
        let now = self.now;
        let confirmed_reports = self.borrower_mut().confirmed_reports;
        let before = self.current_availability(bucket);
        let borrowed = self.borrowed_mut(bucket);
        // A grant that arrives before the bucket's claim is confirmed belongs to an earlier lease on the same bucket.
        // The group has closed that lease, which returns the grant too.
        let is_claim_confirmed = borrowed.claimed_in.is_some_and(|report| report <= confirmed_reports);
        if !is_claim_confirmed {
            return;
        }
        borrowed.owed = borrowed.owed.saturating_sub(covered);
        borrowed.availability = Some((now, availability));
        if granted > 0 {
            borrowed.recalled = None;
            if let Some(stock) = self.stock_mut(bucket) {
                stock.refill_due = None;
            }
        }
        self.accounts.add_supply(bucket, granted.saturating_add(covered));

        // A larger capacity, or an unresponsive holder that has come back, can change the answer to a denied request.
        let may_denials_be_stale = before.is_some_and(|before| {
            before.capacity < availability.capacity || before.silent > availability.silent
        });
        if may_denials_be_stale {
            self.notify_all_denied(bucket, notifications);
        }
        // The global bucket is too low to restock the group. Recall the nodes' leases, because only amounts that no
        // node holds can be moved between regions.
        if availability.soon < self.restock_amount(bucket) {
            self.recall(bucket, None, notifications);
        }
        if granted > 0 {
            self.notify_denied(bucket, notifications);
        }
    }

    /// Gives a part of a bucket back to the global quota state, and recalls the nodes' leases. The more urgent the
    /// recall and the less the group uses the bucket, the more it gives back. At least `keep` stays in the region.
    fn apply_recall(
        &mut self,
        bucket: BucketIndex,
        urgency: Urgency,
        keep: Amount,
        notifications: &mut Vec<LeaseNotification>,
    ) {
        let now = self.now;
        let unlent = self.unlent(bucket);
        // `Owed` means that the global bucket is overdrawn. Such a recall has no deadline, because a node that is down
        // returns its lease much later, and the group must not lend that amount again. The exception is a bucket that
        // fills within seconds, where such a lease counts as spent instead.
        let is_lasting = urgency == Urgency::Owed && !self.follows_format_3() && !self.refills_itself(bucket);
        let borrowed = self.borrowed_mut(bucket);
        let is_in_use = now.since(borrowed.used_at) < IN_USE_MS;
        // Do not ask for the returned amount again right away.
        borrowed.quiet_until = now.plus(TOP_UP_MS);
        let amount = match urgency {
            // The group only had to open the bucket.
            Urgency::None => 0,
            // Another region is running low. `even` is what each would have after an equal split.
            Urgency::Wanted { even } if is_in_use => unlent.saturating_sub(even),
            Urgency::Wanted { .. } => unlent.div_ceil(2),
            // Requests are waiting elsewhere, but this region uses the bucket too.
            Urgency::Needed if is_in_use => unlent.div_ceil(2),
            // Return everything, and also pass on what the nodes return before `until`.
            Urgency::Needed | Urgency::Owed => {
                let until = if is_lasting { Timestamp::NEVER } else { now.plus(RECALL_MS) };
                borrowed.recalled = Some(Recalled { until, urgency, keep });
                unlent
            }
        };
        self.return_to_global(bucket, amount, keep);
        if urgency != Urgency::None {
            self.pause_stock(bucket, urgency == Urgency::Owed || (urgency == Urgency::Needed && !is_in_use));
            self.recall(bucket, None, notifications);
        }
    }
}
