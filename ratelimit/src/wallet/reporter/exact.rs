//! The node's side of exact leases (see `quota_state::exact`). They serve rate limits that are too small to divide
//! among the nodes, such as 2 requests per second.
//!
//! An *exact* lease covers only the requests that are waiting, and the leader counts it as spent when it grants it
//! (`is_counted`). The node returns at once what those requests do not use. It keeps no spare balance, share or lease
//! of the next window, because any of those would be most of the limit, and would be missing on the other nodes.
//!
//! A request's *patience* is how long it waits for the bucket to refill before it is refused.

use super::lease_request::LeaseRequest;
use super::local_bucket_state::LocalBucketState;
use super::policy::{Grant, Policy};
use super::tracked::TrackedLease;
use crate::time::NodeTime;
use crate::unit::Amount;

/// A request waits this long for a refill, plus one and a half round trips.
/// Larger: refusals come later. Smaller: network jitter refuses evenly spaced requests.
const MIN_PATIENCE_MS: u64 = 25;
/// Max time that a request waits for a refill.
/// Larger: at one second, no request is refused before its deadline. Smaller: distant nodes lose refills.
pub(super) const MAX_PATIENCE_MS: u64 = 900;
/// A grant is kept for this time, plus two round trips, while its request waits for the lease of another budget.
/// Larger: other nodes are refused meanwhile. Smaller: the request loses one grant while it waits for the other.
const MIN_KEEP_MS: u64 = 250;

/// How long a request waits for a bucket to refill, instead of being refused.
pub(super) fn patience_ms(round_trip_ms: u64) -> u64 {
    (MIN_PATIENCE_MS + round_trip_ms * 3 / 2).min(MAX_PATIENCE_MS)
}

impl LocalBucketState {
    /// The lease request that covers all waiting requests. `need` is what the first of them lacks.
    pub(super) fn exact_request(&self, need: Amount, round_trip_ms: u64) -> LeaseRequest {
        let amount = self.first_waiting();
        let want = need.saturating_add(self.backlog.saturating_sub(amount));
        LeaseRequest { want, need, amount, patience_ms: Some(patience_ms(round_trip_ms)) }
    }

    /// Whether the wallet leases from a regional group that keeps a stock.
    pub(super) fn has_regional_lender(&self) -> bool {
        self.current().handle.shared.uses_fast_exact_leases()
    }

    /// Records that the current lease has a grant for the waiting requests, which they may use from `usable_at`.
    pub(super) const fn expect_use(&mut self, usable_at: NodeTime) {
        self.retry_at = usable_at;
        self.return_at = Some(usable_at);
    }

    /// Whether an exact lease has spend that its lender does not know of. A regional group counts a request only when
    /// it is reported, and cannot refill it before.
    pub(super) fn has_uncounted_exact_spend(&self) -> bool {
        let tracked = self.current();
        self.policy == Policy::PerRequest(Grant::Exact)
            && !tracked.handle.is_counted()
            && tracked.totals().settled > tracked.reported.settled
    }

    /// Keeps the grant of an exact lease for a request that now waits for the lease of another budget.
    pub(super) fn keep_for_other_lease(&mut self, now: NodeTime, round_trip_ms: u64) {
        if let Some(return_at) = &mut self.return_at {
            *return_at = now.plus(MIN_KEEP_MS + 2 * round_trip_ms);
        }
    }

    /// Ends an exact lease that has arrived late and is used up. Asking it for more would waste a round trip, because
    /// its window is over at the leader.
    pub(super) fn end_if_late(&self, now: NodeTime) {
        let TrackedLease { handle, is_late, .. } = self.current();
        if *is_late && handle.is_counted() && handle.balance.lease.avail() == 0 {
            handle.balance.set_period(NodeTime(0), now);
        }
    }

    /// Makes the unused part of an exact lease unspendable, so that the next batch returns it. Does nothing before
    /// `return_at`. Returns whether there was an unused part.
    pub(super) fn withdraw_unused(&mut self, now: NodeTime) -> bool {
        if self.return_at.is_some_and(|at| now < at) {
            return false;
        }
        self.return_at = None;
        let handle = &self.current().handle;
        let has_unused = handle.is_counted() && handle.balance.lease.avail() > 0;
        if has_unused {
            handle.balance.lease.withdraw(Amount::MAX);
        }
        has_unused
    }
}
