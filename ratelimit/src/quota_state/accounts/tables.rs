//! Adds and removes buckets and leases, and keeps the indexes that refer to them.

use super::{Accounts, Bucket, BucketIndex, Lease, LeaseIndex};
use crate::budget::BucketName;
use crate::quota_state::limits::MAX_LEASES;
use crate::quota_state::outcome::Rejected;
use crate::quota_state::{ClosedWindow, SessionId};
use crate::time::{Span, Timestamp};
use crate::unit::Amount;

impl Accounts {
    /// Returns `None` if the budget is unknown or the table is full.
    pub(crate) fn add_bucket(
        &mut self,
        name: &BucketName,
        window: Span,
        now: Timestamp,
    ) -> Option<BucketIndex> {
        let entry = self.budgets.get_mut(&name.budget)?;
        let bucket = self.buckets.insert(Bucket::new(
            name.budget,
            entry.rule(&name.key),
            name.key.clone(),
            window,
            now,
        ))?;
        entry.open_buckets += 1;
        // The bucket may close at the end of its window or, in a budget per agent session, once it has been idle.
        let idle_at = entry.budget.idle_ms().map_or(Timestamp::NEVER, |idle_ms| now.plus(idle_ms));
        self.index.insert(bucket, &self.buckets);
        self.schedule_check(bucket, window.end.min(idle_at));
        Some(bucket)
    }

    /// Removes a bucket without leases. Unless it was never used, adds its totals to the history and returns them.
    pub(crate) fn remove_bucket(&mut self, index: BucketIndex) -> Option<(BucketName, ClosedWindow)> {
        self.cancel_check(index);
        self.index.remove(index, &self.buckets);
        self.excess.remove(&index);
        let totals = self.take_totals(index);
        let bucket = self.buckets.remove(index)?;
        let entry = self.budgets.get_mut(&bucket.budget)?;
        entry.open_buckets -= 1;
        if totals.spent == 0 && totals.adjusted == 0 {
            return None;
        }
        entry.add_closed(&totals);
        Some((BucketName { budget: bucket.budget, key: bucket.key }, totals))
    }

    /// Opens a new lease on a bucket. A session only requests a lease by bucket name if
    /// it has no active lease on that bucket. It may still have an older lease there, which stays open until its
    /// running requests have settled.
    pub(crate) fn open_lease(
        &mut self,
        bucket_index: BucketIndex,
        session: SessionId,
    ) -> Result<LeaseIndex, Rejected> {
        // The new lease becomes the head of the bucket's linked list.
        let lease = Lease::new(bucket_index, session, self.buckets[bucket_index].first_lease);
        let lease_index = self.leases.insert(lease).ok_or_else(|| Rejected::full("leases", MAX_LEASES))?;
        let bucket = &mut self.buckets[bucket_index];
        bucket.first_lease = lease_index;
        bucket.leases += 1;
        self.session_leases.entry(session).or_default().insert(lease_index);
        Ok(lease_index)
    }

    /// Removes a lease, which must have no balance.
    pub(crate) fn remove_lease(&mut self, index: LeaseIndex) -> Option<Lease> {
        let lease = self.leases.remove(index)?;
        if let Some(leases) = self.session_leases.get_mut(&lease.session) {
            leases.remove(&index);
            if leases.is_empty() {
                self.session_leases.remove(&lease.session);
            }
        }
        self.unlink_from_bucket(index, &lease);
        Some(lease)
    }

    /// Records the amount that a lease was denied, so that the holder is notified when it becomes
    /// available.
    pub(crate) fn remember_denied(&mut self, lease_index: LeaseIndex, need: Amount) {
        let lease = &mut self.leases[lease_index];
        lease.denied_need = need;
        if need > 0 {
            self.buckets[lease.bucket].denied += 1;
        }
    }

    /// Forgets that a lease was denied, if it was.
    pub(crate) fn clear_denial(&mut self, lease_index: LeaseIndex) {
        let lease = &mut self.leases[lease_index];
        if lease.denied_need > 0 {
            lease.denied_need = 0;
            self.buckets[lease.bucket].denied -= 1;
        }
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
}
