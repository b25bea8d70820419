//! Acts on the leader's verdict on one item. If the leader did not grant what was asked for, the node either schedules
//! a retry or caches a *denial*, with which it refuses similar requests without asking again. The module `install` has
//! already added any granted amount.
//!
//! A request for an *exact* lease (see `exact`) has a *patience*: how long its requests would wait for a refill.

use std::sync::Arc;

use super::clocks::Clocks;
use super::exact::MAX_PATIENCE_MS;
use super::items::{ItemContext, ItemTarget};
use super::local_bucket_state::{LocalBucketState, NextLease};
use super::send::HEARTBEAT_MS;
use super::wait_queue::QueueDelay;
use crate::quota_state::command::{Item, LeaseId};
use crate::quota_state::outcome::{LeaseState, Rejected, Verdict};
use crate::time::NodeTime;
use crate::wallet::MIN_RETRY_MS;
use crate::wallet::denial::{DenialQuery, Denied};
use crate::wallet::local_bucket::CONTENDED_TTL_MS;
use crate::wallet::shared::SharedState;

/// If the rest of a bucket is held for longer than this, it is in another region, and not in a neighbour's exact lease.
/// Larger: requests stay with a group that should be bypassed. Smaller: a slow report delays refusals.
const REGIONAL_HOLD_MS: u64 = 100;

impl LocalBucketState {
    /// Acts on the verdict in `state`, which is the leader's response to `item`.
    pub(super) fn apply_verdict(
        &mut self,
        item: &Item,
        context: ItemContext,
        state: &LeaseState,
        clocks: Clocks,
        round_trip_ms: u64,
    ) {
        let now = clocks.now;
        // A denial expires with the next heartbeat, in case the notification that ends it is lost.
        let heartbeat_at = now.plus(HEARTBEAT_MS);
        let patience_ms = context.request.and_then(|request| request.patience_ms);
        let is_exhausted = matches!(state.verdict, Verdict::Exhausted { until } if until > clocks.at);
        if is_exhausted || state.verdict == Verdict::Held {
            self.note_shortage(now);
        }
        match state.verdict {
            Verdict::Granted if patience_ms.is_some() => {
                // The grant is not counted yet, so its spend must reach the reporter at once.
                self.current().handle.balance.set_refilled(true);
                self.expect_use(now);
            }
            Verdict::Granted => {}
            // An exact lease was granted, and may be used from the time at which the bucket has refilled it.
            Verdict::Counted { from } => self.expect_use(clocks.latest(from)),
            Verdict::Share { size } => {
                self.responded_at = now;
                if size < item.target.wanted().min(self.local_bucket.terms().capacity()) {
                    self.yield_stock(now);
                }
                if let Some(position) = self.find(state.lease) {
                    self.set_share_size(position, size, item.target.wanted());
                }
            }
            // Other exact leases hold the rest only until their spend is reported, so no denial is cached.
            Verdict::Wait | Verdict::Held
                if patience_ms.is_some() && self.waits_for_group(state.verdict, now) =>
            {
                if self.queue_delay == QueueDelay::None && !self.waiting.is_empty() {
                    self.queue_delay = QueueDelay::Loan { since: now };
                }
                self.retry_at = now.plus(MIN_RETRY_MS.max(2 * round_trip_ms));
            }
            // Other nodes hold the rest of the bucket.
            Verdict::Wait | Verdict::Held => {
                let will_start_sharing = self.note_contention(now);
                if will_start_sharing {
                    return; // A share needs neither a retry nor a cached denial.
                }
                if state.verdict == Verdict::Wait {
                    // The leader is recalling the rest, so ask again soon.
                    self.retry_at = now.plus(MIN_RETRY_MS.max(2 * round_trip_ms));
                } else {
                    // Running requests have reserved the rest.
                    self.deny(context, Denied::Contended, now.plus(CONTENDED_TTL_MS), now);
                }
            }
            // The window has already ended at the leader, so request the current one.
            Verdict::Exhausted { until } if until <= clocks.at => self.end_window(state.lease, now),
            // With an exact lease, requests wait for a window that begins soon. The next item arrives at its start.
            Verdict::Exhausted { until } if patience_ms.is_some_and(|ms| until.since(clocks.at) <= ms) => {
                self.retry_at = clocks.earliest(until);
            }
            Verdict::Exhausted { until }
                if self.queue_delay != QueueDelay::None && until.since(clocks.at) <= MAX_PATIENCE_MS =>
            {
                self.queue_delay = QueueDelay::Refill;
                self.retry_at = clocks.earliest(until);
            }
            Verdict::Exhausted { until } => {
                // The denial ends early for an exact lease, because later requests can wait for the refill.
                let ends_at = match patience_ms {
                    Some(ms) => clocks.earliest(until.minus(ms)).max(now.plus(1)),
                    None => clocks.latest(until),
                };
                let reason = Denied::Exhausted { until: clocks.latest(until) };
                self.deny(context, reason, ends_at.min(heartbeat_at), now);
            }
            Verdict::TooLarge { limit } => {
                self.deny(context, Denied::TooLarge { limit }, heartbeat_at, now);
            }
            Verdict::Unreachable => self.deny(context, Denied::Unreachable, now.plus(CONTENDED_TTL_MS), now),
            // The budget was deleted, so the denial has no expiry.
            Verdict::NotKept => {
                self.pause_sharing(now);
                self.deny_all(NodeTime(u64::MAX), now);
            }
        }
    }

    /// Whether requests stay in the queue while a regional group fetches or frees what they need.
    fn waits_for_group(&self, verdict: Verdict, now: NodeTime) -> bool {
        let is_held_elsewhere = match self.queue_delay {
            QueueDelay::Loan { since } => verdict == Verdict::Held && now.since(since) > REGIONAL_HOLD_MS,
            QueueDelay::None | QueueDelay::Refill => false,
        };
        self.has_regional_lender() && !is_held_elsewhere
    }

    /// Acts on an item that the leader has rejected.
    pub(super) fn reject(
        &mut self,
        context: ItemContext,
        rejected: &Rejected,
        now: NodeTime,
        shared: &Arc<SharedState>,
    ) {
        match (context.target, rejected) {
            // A deleted budget has no next window, so the prefetch is not repeated.
            (ItemTarget::Next, Rejected::UnknownBudget) => self.next = NextLease::Done,
            (ItemTarget::Next, _) => self.next = self.postpone_prefetch(now),
            (ItemTarget::Lease(_), _) => self.drop_lease(context.target, shared),
            // The budget was deleted, so its unleased spend can no longer be reported.
            (ItemTarget::Current, Rejected::UnknownBudget) => {
                self.deny_all(now.plus(CONTENDED_TTL_MS), now);
                if self.current().id().is_none() {
                    self.release_lease(shared);
                }
            }
            (ItemTarget::Current, _) => self.deny_all(now.plus(CONTENDED_TTL_MS), now),
        }
    }

    /// Makes a lease unusable from `now` on, so that the next batch asks for one in the new window.
    fn end_window(&mut self, lease: LeaseId, now: NodeTime) {
        if let Some(position) = self.find(lease) {
            self.leases[position].handle.balance.set_period(NodeTime(0), now);
        }
    }

    /// Caches a denial, at most until the end of the window that it applies to.
    fn deny(&mut self, context: ItemContext, reason: Denied, expires_at: NodeTime, now: NodeTime) {
        let current = self.current();
        let expires_at = if current.window.is_some() {
            expires_at.min(current.handle.balance.until())
        } else {
            expires_at
        };
        // Cache the denial only if a client's request was waiting for the amount (`need`). A lease request that was
        // made in advance has a need of 0.
        if let Some(request) = context.request.filter(|request| request.need > 0) {
            let query = DenialQuery { amount: request.amount, need: request.need };
            self.local_bucket.deny(query, reason, expires_at, now);
        }
    }

    /// Caches a denial for requests of every size. A denied need of 0 covers all larger ones.
    fn deny_all(&self, expires_at: NodeTime, now: NodeTime) {
        self.local_bucket.deny(DenialQuery { amount: 0, need: 0 }, Denied::NoBucket, expires_at, now);
    }
}
