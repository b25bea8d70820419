//! Ends leases, and closes buckets into their budget's history. A bucket can close only after its last lease has ended.

use super::QuotaState;
use super::accounts::{BucketIndex, LeaseIndex, base_capacity};
use crate::budget::BucketName;
use crate::fault::{self, PlantedFault};
use crate::unit::Amount;

impl QuotaState {
    /// Ends a lease normally and returns its balance to the bucket.
    pub(super) fn end_lease(&mut self, lease: LeaseIndex) {
        let balance = self.accounts[lease].outstanding();
        self.accounts.give_back(lease, balance);
        self.remove_lease(lease);
    }

    /// Ends a lease whose holder will never report. Its balance counts as spent.
    pub(super) fn forfeit(&mut self, lease: LeaseIndex) {
        self.count_as_spent(lease);
        self.remove_lease(lease);
    }

    /// Forfeits a lease's balance, but leaves the lease open.
    pub(super) fn count_as_spent(&mut self, lease_index: LeaseIndex) {
        let lease = &self.accounts[lease_index];
        let bucket = lease.bucket;
        let balance = lease.outstanding();
        self.refill(bucket);
        // The simulator plants this bug to prove that it detects it. It is never planted in production.
        if fault::planted(PlantedFault::ForfeitFreed) {
            self.accounts.give_back(lease_index, balance);
        } else if balance > 0 {
            self.spend(lease_index, balance);
            self.accounts.mark_forfeited(bucket, balance);
        }
    }

    /// Removes a lease from every table that refers to it, and closes its bucket if that is over.
    fn remove_lease(&mut self, index: LeaseIndex) {
        let Some(lease) = self.accounts.remove_lease(index) else { return };
        if let Some(lender) = self.role.as_lender_mut() {
            lender.forget_lease(lease.session, index);
        }
        self.shares.forget_lease(index);
        self.forfeits.forget_lease(lease.session, index);
        self.close_if_over(lease.bucket);
    }

    /// Closes a bucket without leases if it is over: its window has ended, its budget is deleted, or it is equivalent
    /// to a new bucket. If the bucket will be over later, this schedules a check for that time.
    pub(super) fn close_if_over(&mut self, bucket_index: BucketIndex) {
        if self.is_regional() {
            // A regional group closes the bucket in its next report to the global quota state.
            self.mark_changed(bucket_index);
            return;
        }
        let Some(bucket) = self.accounts.buckets.get(bucket_index) else { return };
        let has_leases = bucket.leases > 0;
        if has_leases {
            return;
        }
        let Some(entry) = self.accounts.budgets.get(&bucket.budget) else { return };

        let is_untouched = bucket.spent() == 0 && bucket.adjusted() == 0;
        if entry.deleted || bucket.window.end <= self.now || is_untouched {
            if !self.accounts.has_unpayable_debt(bucket_index, self.now) {
                self.close(bucket_index);
            }
        } else if self.accounts.is_rolling(bucket_index) {
            self.close_if_full(bucket_index);
        } else if self.shared_session_idle_ms(bucket_index).is_some() {
            self.watch_shared_session(bucket_index);
        } else if let Some(idle_ms) = entry.budget.idle_ms() {
            // The bucket of an agent session closes after it has been unused for `idle_ms`.
            let check_at = self.now.plus(idle_ms).min(bucket.window.end);
            self.accounts.schedule_check(bucket_index, check_at);
        }
    }

    /// Closes a rolling bucket that is full again, because it is then equivalent to a new one. Otherwise schedules a
    /// check for when it will be full.
    fn close_if_full(&mut self, bucket_index: BucketIndex) {
        self.refill(bucket_index);
        let bucket = &self.accounts[bucket_index];
        let rule = self.accounts.rule_of(bucket_index);
        let missing = i128::from(base_capacity(rule)) - bucket.free(rule);
        // A negative amount means that an operator's credit remains, which a new bucket would not have.
        let Ok(missing) = Amount::try_from(missing) else { return };
        if missing == 0 {
            self.close(bucket_index);
        } else {
            let full_at = bucket.available_at(rule, self.now, missing);
            self.accounts.schedule_check(bucket_index, full_at);
        }
    }

    /// Removes a bucket, adds it to its budget's history, and carries its debt forward.
    pub(super) fn close(&mut self, bucket: BucketIndex) {
        let debt = self.accounts.debt(bucket);
        self.top_ups.remove(&bucket);
        if let Some(lender) = self.role.as_lender_mut() {
            lender.forget_bucket(bucket);
        }
        self.reserves.forget_bucket(bucket);
        self.shares.forget_bucket(bucket);
        let Some((name, totals)) = self.accounts.remove_bucket(bucket) else { return };
        self.timeline.record_closed(name.clone(), totals);
        if debt > 0 {
            self.carry_debt(&name, debt);
        }
    }

    /// Charges a closed bucket's debt to the current window. What that window cannot pay moves on to the next.
    fn carry_debt(&mut self, name: &BucketName, debt: Amount) {
        let Ok(window) = self.current_window(name) else { return };
        let open = self.accounts.find(name, window.start);
        // There is no need to check `MAX_BUCKETS`, because a bucket was just closed.
        let Some(bucket) = open.or_else(|| self.open_bucket(name, window)) else { return };
        self.accounts.charge_debt(bucket, debt);
        // Regional groups may now hold more than the bucket has left.
        self.recall_owed(bucket);
    }
}
