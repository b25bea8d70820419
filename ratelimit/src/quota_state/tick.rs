//! Time-driven maintenance: closes windows, marks unresponsive sessions as fenced, carries debts forward and rolls up
//! old rows. It never frees an amount that a node may have spent.
//!
//! A *check* is a scheduled visit to one bucket, which closes the bucket if it is over. An unresponsive node session is
//! *fenced*: requests no longer wait for its leases.

use std::cell::OnceCell;
use std::collections::BTreeSet;

use super::QuotaState;
use super::accounts::{BucketIndex, LeaseIndex};
use super::outcome::{LeaseNotification, Outcome};
use super::rows::Retention;
use crate::time::DAY_MS;

/// A fenced session's leases are forfeited this long after their window ends.
/// Larger: old windows stay open. Smaller: a node that returns can no longer report its exact spend.
const FORFEIT_AFTER_MS: u64 = 7 * DAY_MS;

impl QuotaState {
    pub(super) fn tick(&mut self, notifications: &mut Vec<LeaseNotification>) -> Outcome {
        self.fence_silent();
        self.expire_lost_groups();
        self.expire_lent_stock();
        self.check_stocks(notifications);
        self.expire_forfeits();
        self.timeline.expire(self.now);
        self.jobs.expire(self.now);
        // The buckets that open jobs have reserved from. `has_job` computes the set when it first needs it.
        let with_jobs = OnceCell::new();
        for bucket in self.accounts.take_due(self.now) {
            self.close_or_wait(bucket, &with_jobs, notifications);
        }
        self.rows.roll_up(self.now.day(), Retention::default());
        Outcome::Done
    }

    /// Whether a due bucket without leases belongs to an agent session whose idle timeout has passed. It stays open
    /// while a job will settle into it.
    fn is_idle_agent_session(
        &self,
        bucket_index: BucketIndex,
        with_jobs: &OnceCell<BTreeSet<BucketIndex>>,
    ) -> bool {
        let bucket = &self.accounts[bucket_index];
        let has_idle_timeout = self.budget_by_id(bucket.budget).is_some_and(|rule| rule.idle_ms().is_some());
        // Rolling buckets, ended windows and the buckets of a regional group are left to `close_if_over`.
        has_idle_timeout
            && !bucket.has_supply()
            && self.now < bucket.window.end
            && !self.is_regional()
            && !self.has_job(bucket_index, with_jobs)
    }

    /// Whether a job will settle into the bucket. `with_jobs` caches all such buckets for one tick.
    fn has_job(&self, bucket: BucketIndex, with_jobs: &OnceCell<BTreeSet<BucketIndex>>) -> bool {
        let reserved = || {
            let portions = self.jobs.open.values().flat_map(|job| &job.portions);
            portions.filter_map(|portion| self.accounts.find(&portion.bucket, portion.start)).collect()
        };
        with_jobs.get_or_init(reserved).contains(&bucket)
    }

    /// Checks a bucket that is due: closes it if it is over, or else schedules its next check.
    fn close_or_wait(
        &mut self,
        bucket_index: BucketIndex,
        with_jobs: &OnceCell<BTreeSet<BucketIndex>>,
        notifications: &mut Vec<LeaseNotification>,
    ) {
        let Some(bucket) = self.accounts.buckets.get(bucket_index) else { return };
        let has_leases = bucket.leases > 0;
        let window_end = bucket.window.end;

        if !has_leases {
            self.check_unleased_bucket(bucket_index, with_jobs);
        } else if window_end <= self.now {
            self.await_last_settlements(bucket_index);
        } else if self.shared_session_idle_ms(bucket_index).is_some() {
            self.check_shared_session(bucket_index, with_jobs, notifications);
        } else {
            // The check was for a rolling bucket to be full, or for an idle timeout. A node has taken a lease since it
            // was scheduled, so the bucket stays open.
            self.accounts.schedule_check(bucket_index, window_end);
            self.notify_denied(bucket_index, notifications);
        }
    }

    fn check_unleased_bucket(&mut self, bucket: BucketIndex, with_jobs: &OnceCell<BTreeSet<BucketIndex>>) {
        if self.is_idle_agent_session(bucket, with_jobs) {
            // The session's debt ends with it.
            self.accounts.forgive_debt(bucket);
            self.close(bucket);
        } else {
            self.close_if_over(bucket);
        }
    }

    /// Resets the bucket of a consumer's requests without a session ID (see `shared_session`), unless a job or a lease
    /// may still report spend.
    fn check_shared_session(
        &mut self,
        bucket: BucketIndex,
        with_jobs: &OnceCell<BTreeSet<BucketIndex>>,
        notifications: &mut Vec<LeaseNotification>,
    ) {
        if self.has_job(bucket, with_jobs) {
            self.touch_shared_session(bucket);
        } else if self.accounts[bucket].outstanding() > 0 {
            self.recall_shared_session(bucket, notifications);
        } else {
            self.renew_shared_session(bucket, notifications);
        }
    }

    /// Keeps a bucket whose window has ended open until its holders have settled. Unresponsive holders are waited for
    /// only up to `FORFEIT_AFTER_MS`.
    fn await_last_settlements(&mut self, bucket_index: BucketIndex) {
        let now = self.now;
        let bucket = &self.accounts[bucket_index];
        let is_overdue = now.since(bucket.window.end) >= FORFEIT_AFTER_MS;
        if is_overdue {
            let abandoned: Vec<LeaseIndex> = self
                .accounts
                .bucket_leases(bucket_index)
                .filter(|(_, lease)| !self.is_active(lease.session))
                .map(|(lease, _)| lease)
                .collect();
            for lease in abandoned {
                self.forfeit(lease);
            }
        }

        // Forfeiting the last lease may have closed the bucket, and a new one may have taken its index.
        let Some(bucket) = self.accounts.buckets.get(bucket_index) else { return };
        let window_end = bucket.window.end;
        if window_end <= now {
            let next_check = if is_overdue { now.plus(DAY_MS) } else { window_end.plus(FORFEIT_AFTER_MS) };
            self.accounts.schedule_check(bucket_index, next_check);
        }
    }
}
