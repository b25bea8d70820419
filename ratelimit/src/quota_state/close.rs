//! Ends leases, and closes buckets into their budget's history. A bucket can close only after its last lease has ended.
//!
//! A *slot* is the index of a bucket or a lease in its table.

use super::bucket::base_capacity;
use super::lease::Lease;
use super::limits::MAX_CLOSED_WINDOWS;
use super::slab::{BucketIndex, LeaseIndex};
use super::{BudgetEntry, ClosedWindow, QuotaState};
use crate::fault::{self, PlantedFault};
use crate::time::{Span, Timestamp};
use crate::unit::Amount;

impl QuotaState {
    /// Ends a lease normally and returns its balance to the bucket.
    pub(super) fn end_lease(&mut self, lease: LeaseIndex) {
        let balance = self.leases[lease].outstanding();
        self.give_back(lease, balance);
        self.remove_lease(lease);
    }

    /// Ends a lease whose holder will never report. Its balance counts as spent.
    pub(super) fn forfeit(&mut self, lease: LeaseIndex) {
        self.count_as_spent(lease);
        self.remove_lease(lease);
    }

    /// Forfeits a lease's balance, but leaves the lease open.
    pub(super) fn count_as_spent(&mut self, lease_index: LeaseIndex) {
        let lease = &self.leases[lease_index];
        let bucket = lease.bucket;
        let balance = lease.outstanding();
        self.refill(bucket);
        // The simulator plants this bug to prove that it detects it. It is never planted in production.
        if fault::planted(PlantedFault::ForfeitFreed) {
            self.give_back(lease_index, balance);
        } else if balance > 0 {
            self.spend(lease_index, balance);
            *self.forfeited.entry(bucket).or_default() += balance;
        }
    }

    /// Removes a lease from every table that refers to it, and closes its bucket if that is over.
    fn remove_lease(&mut self, lease_index: LeaseIndex) {
        let Some(lease) = self.leases.remove(lease_index) else { return };
        if let Some(leases) = self.session_leases.get_mut(&lease.session) {
            leases.remove(&lease_index);
        }
        self.regions.forget_lease(lease.session, lease_index);
        self.shares.forget_lease(lease_index);
        self.forfeits.forget_lease(lease.session, lease_index);
        self.forget_lease_demand(lease.session, lease_index);
        self.unlink_from_bucket(lease_index, &lease);
        self.close_if_over(lease.bucket);
    }

    /// Takes a removed lease out of its bucket's counters and out of the bucket's singly linked list of leases.
    fn unlink_from_bucket(&mut self, lease_index: LeaseIndex, lease: &Lease) {
        let bucket = &mut self.buckets[lease.bucket];
        bucket.leases -= 1;
        let was_denied = lease.denied_need > 0;
        if was_denied {
            bucket.denied -= 1;
        }

        if bucket.first_lease == lease_index {
            bucket.first_lease = lease.next;
            return;
        }
        let mut index = bucket.first_lease;
        while let Some(earlier) = self.leases.get_mut(index) {
            if earlier.next == lease_index {
                earlier.next = lease.next;
                return;
            }
            index = earlier.next;
        }
    }

    /// Closes a bucket without leases if it is over: its window has ended, its budget is deleted, or it is equivalent
    /// to a new bucket. If the bucket will be over later, this schedules a check for that time.
    pub(super) fn close_if_over(&mut self, bucket_index: BucketIndex) {
        if self.group_state().is_some() {
            // A regional group closes the bucket in its next report to the global quota state.
            self.mark_changed(bucket_index);
            return;
        }
        let Some(bucket) = self.buckets.get(bucket_index) else { return };
        let has_leases = bucket.first_lease != LeaseIndex::NONE;
        if has_leases {
            return;
        }
        let Some(entry) = self.budgets.get(&bucket.budget) else { return };

        let is_untouched = bucket.spent == 0 && bucket.adjusted == 0;
        if entry.deleted || bucket.window.end <= self.now || is_untouched {
            if !self.has_unpayable_debt(bucket_index) {
                self.close(bucket_index);
            }
        } else if self.is_rolling(bucket_index) {
            self.close_if_full(bucket_index);
        } else if self.shared_session_idle_ms(bucket_index).is_some() {
            self.watch_shared_session(bucket_index);
        } else if let Some(idle_ms) = entry.budget.idle_ms() {
            // The bucket of an agent session closes after it has been unused for `idle_ms`.
            let check_at = self.now.plus(idle_ms).min(bucket.window.end);
            self.schedule_check(bucket_index, check_at);
        }
    }

    /// Closes a rolling bucket that is full again, because it is then equivalent to a new one. Otherwise schedules a
    /// check for when it will be full.
    fn close_if_full(&mut self, bucket_index: BucketIndex) {
        self.refill(bucket_index);
        let bucket = &self.buckets[bucket_index];
        let rule = self.rule_of(bucket_index);
        let missing = i128::from(base_capacity(rule)) - bucket.free(rule);
        // A negative amount means that an operator's credit remains, which a new bucket would not have.
        let Ok(missing) = Amount::try_from(missing) else { return };
        if missing == 0 {
            self.close(bucket_index);
        } else {
            let full_at = bucket.available_at(rule, self.now, missing);
            self.schedule_check(bucket_index, full_at);
        }
    }

    /// Removes a bucket, adds it to its budget's history, and carries its debt forward.
    pub(super) fn close(&mut self, bucket_index: BucketIndex) {
        let debt = self.debt(bucket_index);
        self.cancel_check(bucket_index);
        self.index.remove(bucket_index, &self.buckets);
        self.overruns.remove(&bucket_index);
        self.excess.remove(&bucket_index);
        self.top_ups.remove(&bucket_index);
        self.regions.forget_bucket(bucket_index);
        self.shares.forget_bucket(bucket_index);
        let Some(bucket) = self.buckets.remove(bucket_index) else { return };
        let forfeited = self.forfeited.remove(&bucket_index).unwrap_or_default();
        let Some(entry) = self.budgets.get_mut(&bucket.budget) else { return };
        entry.open_buckets -= 1;
        if bucket.spent == 0 && bucket.adjusted == 0 {
            return; // The bucket was never used.
        }

        let totals = ClosedWindow {
            window: bucket.window,
            buckets: 1,
            spent: bucket.spent,
            forfeited,
            adjusted: bucket.adjusted,
        };
        entry.add_closed(&totals);
        self.timeline.record_closed(bucket.name(), totals);
        if debt > 0 {
            self.carry_debt(&bucket.name(), debt);
        }
    }
}

impl BudgetEntry {
    /// Adds a closed bucket to its window's total, and merges the oldest windows into one.
    pub(super) fn add_closed(&mut self, closed: &ClosedWindow) {
        self.closed.entry(closed.window.start).and_modify(|sum| sum.add(closed)).or_insert(*closed);
        while self.closed.len() > MAX_CLOSED_WINDOWS {
            let Some((_, oldest)) = self.closed.pop_first() else { return };
            self.earlier.add(&oldest);
        }
    }
}

impl ClosedWindow {
    pub(super) const EMPTY: Self = Self {
        window: Span { start: Timestamp(0), end: Timestamp(0) },
        buckets: 0,
        spent: 0,
        forfeited: 0,
        adjusted: 0,
    };

    /// Adds the totals of `other`, and widens the window to include it.
    pub(super) fn add(&mut self, other: &Self) {
        if self.buckets == 0 {
            self.window = other.window;
        }
        self.window.start = self.window.start.min(other.window.start);
        self.window.end = self.window.end.max(other.window.end);
        self.buckets += other.buckets;
        self.spent = self.spent.saturating_add(other.spent);
        self.forfeited = self.forfeited.saturating_add(other.forfeited);
        self.adjusted = self.adjusted.saturating_add(other.adjusted);
    }
}
