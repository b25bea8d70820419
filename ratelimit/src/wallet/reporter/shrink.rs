//! Returns the part of a lease that no request needs, so that a lost machine takes little with it.
//!
//! Every few seconds, the node checks the lowest balance that a lease sized for spend has had. What stayed untouched,
//! beyond an amount that is always kept, goes back with the next batch.

use super::local_bucket_state::LocalBucketState;
use super::policy::{Policy, SizedFor};
use crate::time::NodeTime;
use crate::unit::Amount;

/// An amount is returned after no request has needed it for this long, plus `SHRINK_ROUND_TRIPS`.
/// Larger: a lost machine takes more with it. Smaller: the next burst waits.
const SHRINK_AFTER_MS: u64 = 2_000;
/// The longer a new lease takes, the longer an unused amount is kept.
/// Larger: distant nodes keep more at risk. Smaller: their callers wait for another region.
const SHRINK_ROUND_TRIPS: u64 = 20;
/// A lease shrinks to this multiple of its target.
/// Larger: more stays at risk. Smaller: it is restocked right afterwards.
const KEPT_TARGETS: u64 = 2;
/// A lease has room for this many requests of an occasional caller.
/// Larger: a lost machine takes more with it. Smaller: that caller waits.
pub(super) const KEPT_REQUESTS: u64 = 4;
/// A lease that shrinks also keeps one whole reservation, if that is at most the limit divided by this.
/// Larger: fewer occasional callers are served without a quorum. Smaller: a lost machine takes more with it.
const KEPT_RESERVATION_DIVISOR: u64 = 1_250;

/// The periodic check for a part of the lease that no request needs.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Shrinking {
    checked_at: NodeTime,
    /// The last check found such a part, and the next batch returns it.
    is_due: bool,
}

impl LocalBucketState {
    /// The balance below which a lease never shrinks: enough for the next few requests, and for one whole reservation
    /// if that is negligible compared with the limit.
    fn min_kept(&self) -> Amount {
        let for_target = self.min_target_balance().saturating_mul(KEPT_TARGETS);
        let reservation = self.current().handle.balance.typical();
        let is_affordable = reservation <= self.local_bucket.limit() / KEPT_RESERVATION_DIVISOR;
        let for_reservation = if is_affordable { reservation + self.min_target_balance() } else { 0 };
        self.cost_of_kept_requests()
            .max(for_target)
            .max(for_reservation)
            .saturating_add(self.min_for_distant_leader())
            .max(self.stock_size())
    }

    /// What `KEPT_REQUESTS` requests cost, judging by the last one that was settled.
    pub(super) fn cost_of_kept_requests(&self) -> Amount {
        self.current().handle.usage.last_cost().saturating_mul(KEPT_REQUESTS)
    }

    /// The amount that no request has needed since the last check, and that is not expected to be needed.
    fn unneeded(&self, round_trip_ms: u64) -> Amount {
        if !self.waiting.is_empty() {
            return 0;
        }
        let sizing = self.sizing(round_trip_ms);
        let kept = self.target_balance(sizing).saturating_mul(KEPT_TARGETS).max(self.min_kept());
        let untouched = self.current().handle.usage.lowest_balance().min(sizing.avail);
        untouched.saturating_sub(kept).saturating_sub(self.local_bucket.wanted_for_streams())
    }

    /// When to look for an unneeded amount. `None` if the lease cannot shrink.
    pub(super) fn shrink_check_at(&self, round_trip_ms: u64) -> Option<NodeTime> {
        let counters = self.current().handle.balance.lease.counters();
        let unspent = counters.avail.saturating_add(counters.held().unwrap_or(0));
        let can_shrink =
            self.policy == Policy::Stocked(SizedFor::Spend) || (self.has_stock() && !self.is_sharing());
        if !can_shrink || unspent <= self.min_kept() {
            return None;
        }
        let period_ms = SHRINK_AFTER_MS + SHRINK_ROUND_TRIPS * round_trip_ms;
        Some(self.shrinking.checked_at.plus(period_ms))
    }

    /// Looks for an unneeded amount if it is time to. Returns whether there is one to report.
    pub(super) fn check_for_unneeded(&mut self, now: NodeTime, round_trip_ms: u64) -> bool {
        if self.shrink_check_at(round_trip_ms).is_none_or(|at| at > now) {
            return false;
        }
        self.shrinking = Shrinking { checked_at: now, is_due: self.unneeded(round_trip_ms) > 0 };
        if !self.shrinking.is_due {
            let handle = &self.current().handle;
            // Track the lowest balance afresh for the next check. If there is an amount to return, `shrink` does this.
            handle.usage.begin_period(handle.balance.lease.avail());
        }
        self.shrinking.is_due
    }

    /// Takes the unneeded amount out of the lease. This is called only while a batch is built, which then returns the
    /// amount. A node that cannot send batches therefore keeps its lease.
    pub(super) fn shrink(&mut self, now: NodeTime, round_trip_ms: u64) {
        if !self.shrinking.is_due {
            return;
        }
        self.shrinking.is_due = false;

        let handle = &self.current().handle;
        handle.balance.lease.withdraw(self.unneeded(round_trip_ms));
        let avail = handle.balance.lease.avail();
        handle.usage.begin_period(avail);
        self.shrinking.checked_at = now;
        // Restocking starts below half of the last grant. Lower that mark, or the smaller lease would be restocked at
        // once.
        self.set_last_grant(self.last_grant.min(avail).max(1));
    }
}
