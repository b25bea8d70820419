//! Resets the bucket of a *shared session*, so that a client that never pauses is not locked out for ever. Since data
//! format 9.
//!
//! A budget can have one bucket per agent session, which is one run of an agent and not a node session. Such a bucket
//! closes after an idle timeout. Even refused requests keep it open, so that a run that has exhausted it stays stopped.
//!
//! All of a consumer's requests without a session ID use one bucket, the shared session. A service that never stops
//! sending would keep that bucket open and exhausted. It is therefore *renewed* once it has spent nothing for the idle
//! timeout. Nodes still have leases on it then, so its spend is cleared instead of the bucket being closed.
//!
//! The timeout is the bucket's scheduled check, which `tick` runs.

use super::QuotaState;
use super::accounts::BucketIndex;
use super::legacy::OldRule;
use super::outcome::LeaseNotification;

/// How long the nodes have to answer a recall before the session is checked again.
/// Larger: the session is renewed later. Smaller: distant nodes are recalled again before they can answer.
const RECHECK_MS: u64 = 1_000;

impl QuotaState {
    /// The idle timeout of a bucket, if it is a shared session that is renewed. A rolling bucket refills instead.
    pub(super) fn shared_session_idle_ms(&self, bucket_index: BucketIndex) -> Option<u64> {
        let bucket = &self.accounts[bucket_index];
        let is_rolling = bucket.has_supply();
        if self.behavior.has(OldRule::SharedSessionsNotRenewed) || self.is_regional() || is_rolling {
            return None;
        }
        let budget = self.budget_by_id(bucket.budget)?;
        let idle_ms = budget.idle_ms()?;
        bucket.key.is_shared_session(&budget.per).then_some(idle_ms)
    }

    /// Starts the idle timeout of a shared session again, because it has spent something.
    pub(super) fn touch_shared_session(&mut self, bucket: BucketIndex) {
        if let Some(idle_ms) = self.shared_session_idle_ms(bucket) {
            let check_at = self.now.plus(idle_ms).min(self.accounts[bucket].window.end);
            self.accounts.schedule_check(bucket, check_at);
        }
    }

    /// Starts the idle timeout of a shared session that has refused a request, unless it is running.
    pub(super) fn watch_shared_session(&mut self, bucket: BucketIndex) {
        let Some(idle_ms) = self.shared_session_idle_ms(bucket) else { return };
        let is_timeout_running = self.accounts[bucket].due() <= self.now.plus(idle_ms);
        if !is_timeout_running {
            self.touch_shared_session(bucket);
        }
    }

    /// Asks for the leased amounts of a shared session that seems idle, because their spend may not be reported yet.
    pub(super) fn recall_shared_session(
        &mut self,
        bucket: BucketIndex,
        notifications: &mut Vec<LeaseNotification>,
    ) {
        self.recall(bucket, None, notifications);
        let check_at = self.now.plus(RECHECK_MS).min(self.accounts[bucket].window.end);
        self.accounts.schedule_check(bucket, check_at);
    }

    /// Moves a shared session's spend to its budget's history, as closing the bucket would. Its debt ends with it.
    pub(super) fn renew_shared_session(
        &mut self,
        bucket: BucketIndex,
        notifications: &mut Vec<LeaseNotification>,
    ) {
        if self.accounts[bucket].spent() > 0 {
            let totals = self.accounts.take_totals(bucket);
            let budget = self.accounts[bucket].budget;
            self.accounts.budgets.entry(budget).and_modify(|entry| entry.add_closed(&totals));
            self.top_ups.remove(&bucket);
        }
        self.touch_shared_session(bucket);
        self.notify_denied(bucket, notifications);
    }
}
