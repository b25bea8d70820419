//! Decides whether a local bucket asks the leader for more. `lease_size` decides how much.
//!
//! A lease request has a *need*, without which a waiting request cannot start, and a *want*, which also covers the
//! requests that are expected. The leader recalls other nodes' leases only for a need. To *restock* is to ask for more
//! before any request has to wait.

use super::local_bucket_state::LocalBucketState;
use super::policy::{Grant, Policy, SizedFor};
use crate::time::NodeTime;
use crate::unit::Amount;
use crate::wallet::demand::Sizing;

/// The amounts to request from the leader: `need` unblocks a waiting request, and `want` also covers expected ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LeaseRequest {
    pub(super) want: Amount,
    pub(super) need: Amount,
    /// The size of the request that `need` is for. A denial is cached for this size and larger ones.
    pub(super) amount: Amount,
    /// For an exact lease, how long the requests would wait for a refill.
    pub(super) patience_ms: Option<u64>,
}

impl LeaseRequest {
    /// A request for an ordinary lease.
    pub(super) const fn new(want: Amount, need: Amount, amount: Amount) -> Self {
        Self { want, need, amount, patience_ms: None }
    }
}

impl LocalBucketState {
    /// The request to send for the current window. `None` if the balance is sufficient or nothing is available.
    pub(super) fn lease_request(&self, now: NodeTime, round_trip_ms: u64) -> Option<LeaseRequest> {
        if self.is_shadow() {
            return None; // A shadow budget never refuses a request, so it needs no lease.
        }

        let tracked = self.current();
        let mut sizing = self.sizing(round_trip_ms);
        if now >= tracked.handle.balance.until() {
            sizing.avail = 0; // The balance of a lease whose window has ended is unusable.
        }
        let amount = self.first_waiting();
        let need = amount.saturating_sub(sizing.avail);
        let is_need_due = need > 0 && now >= self.retry_at;

        match self.policy {
            Policy::PerRequest(Grant::Paced) => is_need_due.then_some(LeaseRequest::new(need, need, amount)),
            Policy::PerRequest(Grant::Exact) => is_need_due.then(|| self.exact_request(need, round_trip_ms)),
            Policy::Shared(_) => self.request_beside_share(need, amount, now),
            Policy::Stocked(_) if is_need_due => {
                // After a recall, other nodes are short too, so ask for no more than the need.
                let want = if tracked.recalled { need } else { self.want(sizing, now).max(need) };
                Some(LeaseRequest::new(want, need, amount))
            }
            Policy::Stocked(_) => self.restock_request(sizing, now),
        }
    }

    /// The request for more than the share provides. With one-second windows, waiting requests may take what is still
    /// free in the current window. A share of a rolling bucket refills by itself, so it never asks.
    fn request_beside_share(&self, need: Amount, amount: Amount, now: NodeTime) -> Option<LeaseRequest> {
        if need == 0 || self.has_rolling_share() {
            return None;
        }
        let may_ask = self.current().handle.balance.is_open_at(now) && now >= self.quiet_until;
        // The need is sent as 0, because the next window's share arrives sooner than the result of a recall would.
        may_ask.then_some(LeaseRequest::new(self.backlog, 0, amount))
    }

    /// The request for more, made before any request has to wait.
    fn restock_request(&self, sizing: Sizing, now: NodeTime) -> Option<LeaseRequest> {
        let tracked = self.current();
        // The leader has recently recalled, granted nothing or denied, so it has nothing to spare.
        if tracked.recalled || now < self.quiet_until || self.local_bucket.has_denials(now) {
            return None;
        }

        let amount = sizing.typical.max(1);
        let want = self.want(sizing, now);
        // Running streams are expected to need more than the balance has.
        if self.local_bucket.is_short_for_streams(now) {
            return Some(LeaseRequest::new(want.max(1), 0, amount));
        }
        if tracked.id().is_none() {
            // There is no lease yet. Ask for one as soon as the bucket is in use.
            let has_spend = tracked.handle.balance.allowance.spent() > 0 || tracked.taken() > 0;
            return has_spend.then_some(LeaseRequest::new(want.max(1), 0, amount));
        }

        // With a distant leader, the balance is kept at a minimum, so that requests need not wait for a round trip.
        let below_min = self.min_for_distant_leader().saturating_sub(sizing.avail);
        let want = want.max(below_min);
        // The lease is too small if what is missing (`want`) exceeds what is left, as happens when spending rises. That
        // does not count after a partial grant, because the leader had no more to give.
        let is_outgrown = self.last_shortfall == 0
            && want > sizing.avail
            && self.policy == Policy::Stocked(SizedFor::Spend);
        let is_half_used = sizing.avail < self.last_grant.div_ceil(2);
        let is_low = below_min > 0 || is_outgrown || is_half_used;
        let should_ask = is_low && want > 0 && self.is_used(now, sizing.round_trip_ms);
        should_ask.then_some(LeaseRequest::new(want, 0, amount))
    }
}
