//! The node's side of exact leases (see `quota_state::exact`), which serve limits that are too small to divide.
//!
//! Such a local bucket keeps nothing in advance: no spare balance, no share and no lease of the next window. Any of
//! those would be most of the limit, and would be missing on the other nodes.

use super::local_bucket_state::{LeaseRequest, LocalBucketState};
use super::tracked::TrackedLease;
use crate::budget::Enforcement;
use crate::time::NodeTime;
use crate::unit::{Amount, Unit};
use crate::window::{Refill, is_divisible};

/// A request waits this long for a refill, plus one and a half round trips. That makes up for the jitter of its way
/// to the leader, so that evenly spaced requests within the limit are not refused.
const MIN_PATIENCE_MS: u64 = 25;
/// The patience is shorter than a window of one second, or no request would be refused before its deadline.
const MAX_PATIENCE_MS: u64 = 900;
/// A grant is kept for this time, plus two round trips, while its request waits for the lease of another budget.
const MIN_KEEP_MS: u64 = 250;

/// How long a request waits for a bucket to refill, instead of being refused.
fn patience_ms(round_trip_ms: u64) -> u64 {
    (MIN_PATIENCE_MS + round_trip_ms * 3 / 2).min(MAX_PATIENCE_MS)
}

impl LocalBucketState {
    /// Whether the local bucket uses exact leases.
    pub(super) fn is_exact(&self) -> bool {
        self.current().handle.shared.uses_exact_leases() && self.is_too_small_to_divide()
    }

    /// Whether the budget is a strict limit on the rate of requests that is too small to divide among the nodes.
    pub(super) fn is_too_small_to_divide(&self) -> bool {
        let shared = &self.current().handle.shared;
        let terms = self.local_bucket.terms();
        let capacity = match terms.refill {
            Refill::Rolling { burst, .. } => burst,
            Refill::EverySecond => terms.limit,
            Refill::Rarely | Refill::EveryMinute | Refill::Paced => return false,
        };
        terms.unit == Unit::Requests
            && !terms.has_slots
            && terms.enforcement == Enforcement::Strict
            && !is_divisible(capacity, shared.node_count())
    }

    /// The request for all waiting requests. `need` is what the first of them lacks.
    pub(super) fn exact_request(&self, need: Amount, round_trip_ms: u64) -> LeaseRequest {
        let amount = self.first_waiting();
        let want = need.saturating_add(self.backlog.saturating_sub(amount));
        LeaseRequest { want, need, amount, patience_ms: Some(patience_ms(round_trip_ms)) }
    }

    /// Records that the current lease has a grant for the waiting requests, which they may use from `usable_at`.
    pub(super) const fn expect_use(&mut self, usable_at: NodeTime) {
        self.retry_at = usable_at;
        self.return_at = Some(usable_at);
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

    /// Withdraws what the waiting requests have not used of an exact lease in time, or have released since. Returns
    /// whether there was any.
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
