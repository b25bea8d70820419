//! The time at which each bucket is next checked, to close it if it is over.

use super::{Accounts, BucketIndex};
use crate::quota_state::limits::MAX_CLOSED_PER_TICK;
use crate::time::Timestamp;

impl Accounts {
    /// Schedules the bucket's next check for `at`.
    pub(crate) fn schedule_check(&mut self, bucket: BucketIndex, at: Timestamp) {
        self.cancel_check(bucket);
        self.buckets[bucket].due = at;
        if at < Timestamp::NEVER {
            self.due.entry(at).or_default().insert(bucket);
        }
    }

    /// Cancels a bucket's check. Keeps `due` consistent with `Bucket::due`, from which it is rebuilt on restore. A
    /// bucket is listed at most once.
    pub(super) fn cancel_check(&mut self, bucket: BucketIndex) {
        let at = std::mem::replace(&mut self.buckets[bucket].due, Timestamp::NEVER);
        if let Some(buckets) = self.due.get_mut(&at) {
            buckets.remove(&bucket);
            if buckets.is_empty() {
                self.due.remove(&at);
            }
        }
    }

    /// Returns the indexes of the buckets that are due for a check, and takes them off the schedule.
    pub(crate) fn take_due(&mut self, now: Timestamp) -> Vec<BucketIndex> {
        let mut due = Vec::new();
        while due.len() < MAX_CLOSED_PER_TICK
            && let Some(mut first) = self.due.first_entry()
            && *first.key() <= now
        {
            match first.get_mut().pop_first() {
                Some(bucket) => due.push(bucket),
                None => drop(first.remove()),
            }
        }
        for bucket in &due {
            // Clear the stored time too, so that a member restored from a snapshot checks the same buckets as the
            // others.
            self.buckets[*bucket].due = Timestamp::NEVER;
        }
        due
    }
}
