//! Time-driven maintenance: closes windows, marks unresponsive sessions as fenced, carries debts forward and rolls up
//! old rows. It never frees an amount that a node may have spent.
//!
//! A *check* is a scheduled visit to one bucket, which closes the bucket if it is over. `slot` is the index of a
//! bucket. An unresponsive node session is *fenced*: requests no longer wait for its leases.

use std::cell::OnceCell;
use std::collections::BTreeSet;

use super::QuotaState;
use super::lease::NONE;
use super::limits::MAX_CLOSED_PER_TICK;
use super::outcome::{LeaseNotification, Outcome};
use super::rows::Retention;
use crate::time::{DAY_MS, Timestamp};

/// A fenced session's leases are forfeited this long after their window ends. The node may still return with exact
/// usage, but the window must close eventually.
const FORFEIT_AFTER_MS: u64 = 7 * DAY_MS;

impl QuotaState {
    pub(super) fn tick(&mut self, notifications: &mut Vec<LeaseNotification>) -> Outcome {
        self.fence_silent();
        self.expire_lost_groups();
        self.expire_forfeits();
        self.timeline.expire(self.now);
        self.jobs.expire(self.now);
        // The buckets that open jobs have reserved from. `has_job` computes the set when it first needs it.
        let with_jobs = OnceCell::new();
        for slot in self.take_due() {
            self.close_or_wait(slot, &with_jobs, notifications);
        }
        self.rows.roll_up(self.now.day(), Retention::default());
        Outcome::Done
    }

    /// Schedules the bucket's next check for `at`.
    pub(super) fn schedule_check(&mut self, slot: u32, at: Timestamp) {
        self.cancel_check(slot);
        self.buckets[slot].due = at;
        if at < Timestamp::NEVER {
            self.due.entry(at).or_default().insert(slot);
        }
    }

    /// Cancels a bucket's check. Keeps `due` consistent with `Bucket::due`, from which it is rebuilt on restore. A
    /// bucket is listed at most once.
    pub(super) fn cancel_check(&mut self, slot: u32) {
        let at = std::mem::replace(&mut self.buckets[slot].due, Timestamp::NEVER);
        if let Some(slots) = self.due.get_mut(&at) {
            slots.remove(&slot);
            if slots.is_empty() {
                self.due.remove(&at);
            }
        }
    }

    /// Returns the indexes of the buckets that are due for a check, and takes them off the schedule. `close_or_wait`
    /// schedules another check where one is needed.
    fn take_due(&mut self) -> Vec<u32> {
        let mut due = Vec::new();
        while due.len() < MAX_CLOSED_PER_TICK
            && let Some(mut first) = self.due.first_entry()
            && *first.key() <= self.now
        {
            match first.get_mut().pop_first() {
                Some(slot) => due.push(slot),
                None => drop(first.remove()),
            }
        }
        for slot in &due {
            // Clear the stored time too, so that a member restored from a snapshot checks the same buckets as the
            // others.
            self.buckets[*slot].due = Timestamp::NEVER;
        }
        due
    }

    /// Whether a due bucket without leases belongs to an agent session whose idle timeout has passed. It stays open
    /// while a job will settle into it.
    fn is_idle_agent_session(&self, slot: u32, with_jobs: &OnceCell<BTreeSet<u32>>) -> bool {
        let bucket = &self.buckets[slot];
        let has_idle_timeout = self.budget_by_id(bucket.budget).is_some_and(|rule| rule.idle_ms().is_some());
        // Rolling buckets, ended windows and the buckets of a regional group are left to `close_if_over`.
        has_idle_timeout
            && bucket.minted.is_none()
            && self.now < bucket.window.end
            && self.group_state().is_none()
            && !self.has_job(slot, with_jobs)
    }

    /// Whether a job will settle into the bucket. `with_jobs` caches all such buckets for one tick.
    fn has_job(&self, slot: u32, with_jobs: &OnceCell<BTreeSet<u32>>) -> bool {
        let reserved = || {
            let parts = self.jobs.open.values().flat_map(|job| &job.parts);
            parts.filter_map(|part| self.find(&part.bucket, part.start)).collect()
        };
        with_jobs.get_or_init(reserved).contains(&slot)
    }

    /// Checks a bucket that is due: closes it if it is over, or else schedules its next check.
    fn close_or_wait(
        &mut self,
        slot: u32,
        with_jobs: &OnceCell<BTreeSet<u32>>,
        notifications: &mut Vec<LeaseNotification>,
    ) {
        let Some(bucket) = self.buckets.get(slot) else { return };
        let has_leases = bucket.first_lease != NONE;
        let window_end = bucket.window.end;

        if !has_leases {
            self.check_unleased_bucket(slot, with_jobs);
        } else if window_end <= self.now {
            self.await_last_settlements(slot);
        } else if self.shared_session_idle_ms(slot).is_some() {
            self.check_shared_session(slot, with_jobs, notifications);
        } else {
            // The check was for a rolling bucket to be full, or for an idle timeout. A node has taken a lease since it
            // was scheduled, so the bucket stays open.
            self.schedule_check(slot, window_end);
            self.notify_denied(slot, notifications);
        }
    }

    fn check_unleased_bucket(&mut self, slot: u32, with_jobs: &OnceCell<BTreeSet<u32>>) {
        if self.is_idle_agent_session(slot, with_jobs) {
            // The session's debt ends with it.
            self.overruns.remove(&slot);
            self.close(slot);
        } else {
            self.close_if_over(slot);
        }
    }

    /// Resets the bucket of a consumer's requests without a session ID (see `shared_session`), unless a job or a lease
    /// may still report spend.
    fn check_shared_session(
        &mut self,
        slot: u32,
        with_jobs: &OnceCell<BTreeSet<u32>>,
        notifications: &mut Vec<LeaseNotification>,
    ) {
        if self.has_job(slot, with_jobs) {
            self.touch_shared_session(slot);
        } else if self.buckets[slot].outstanding > 0 {
            self.recall_shared_session(slot, notifications);
        } else {
            self.renew_shared_session(slot, notifications);
        }
    }

    /// Keeps a bucket whose window has ended open until its holders have settled. Unresponsive holders are waited for
    /// only up to `FORFEIT_AFTER_MS`.
    fn await_last_settlements(&mut self, slot: u32) {
        let now = self.now;
        let bucket = &self.buckets[slot];
        let is_overdue = now.since(bucket.window.end) >= FORFEIT_AFTER_MS;
        if is_overdue {
            let abandoned: Vec<u32> = self
                .bucket_leases(bucket)
                .filter(|(_, lease)| !self.is_active(lease.session))
                .map(|(lease, _)| lease)
                .collect();
            for lease in abandoned {
                self.forfeit(lease);
            }
        }

        // Forfeiting the last lease may have closed the bucket, and a new one may have taken its slot.
        let Some(bucket) = self.buckets.get(slot) else { return };
        let window_end = bucket.window.end;
        if window_end <= now {
            let next_check = if is_overdue { now.plus(DAY_MS) } else { window_end.plus(FORFEIT_AFTER_MS) };
            self.schedule_check(slot, next_check);
        }
    }
}
