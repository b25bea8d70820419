//! Decides how much a node asks the leader to add to a stocked lease. A larger lease saves round trips, but if the
//! machine is lost, all of its leases count as spent.

use super::local_bucket_state::{LocalBucketState, MINOR_DIVISOR};
use super::policy::{Policy, SizedFor};
use super::shrink::KEPT_REQUESTS;
use crate::fault::{self, PlantedFault};
use crate::time::NodeTime;
use crate::unit::{Amount, MAX_AMOUNT};
use crate::wallet::demand::{MAX_HORIZON_MS, Sizing};

/// Without a measured rate, a node asks for at most this many requests in advance.
/// Larger: one-off callers strand more. Smaller: a burst waits for a second lease.
const REQUESTS_IN_ADVANCE: u64 = 100;
/// What a node takes as a precaution is at most the limit divided by this.
/// Larger: more requests wait for a lease. Smaller: other nodes have to recall it.
const PRECAUTION_DIVISOR: u64 = 20;
/// The number of running requests is assumed to rise by up to itself divided by this.
/// Larger: more of them wait. Smaller: a lost machine takes more with it.
const FLUCTUATION_DIVISOR: u64 = 4;

impl LocalBucketState {
    /// The amount to add to the lease, for new requests or for running streams that will extend their reservations.
    pub(super) fn want(&self, sizing: Sizing, now: NodeTime) -> Amount {
        let for_stock = if self.has_stock() { amount_to_reach(self.stock_size(), sizing) } else { 0 };
        let for_requests = self.want_for_requests(sizing).max(for_stock);
        // Streams get an amount in advance only while no other node is short of this bucket.
        let is_contended = now < self.recalled_until || self.local_bucket.has_denials(now);
        if is_contended {
            return for_requests;
        }

        let for_streams = amount_to_reach(self.local_bucket.wanted_for_streams(), sizing);
        for_requests.max(for_streams)
    }

    /// The amount to add for the requests that are waiting or expected.
    fn want_for_requests(&self, sizing: Sizing) -> Amount {
        if self.policy == Policy::Stocked(SizedFor::Spend) {
            return amount_to_reach(self.target_balance(sizing), sizing);
        }
        let has_lease = self.current().id().is_some();
        if has_lease { self.demand.want(sizing) } else { self.first_lease_size(sizing) }
    }

    /// The size of the first lease on a bucket that is not slow. There is no reliable rate to go by yet, so it covers a
    /// fixed number of requests, up to a small part of the limit. It is never less than what is required now.
    fn first_lease_size(&self, sizing: Sizing) -> Amount {
        let required = if sizing.backlog > 0 { sizing.backlog } else { self.demand.want(sizing) };
        let in_advance = required.max(sizing.typical).saturating_mul(REQUESTS_IN_ADVANCE);
        in_advance.min(self.max_precaution()).max(required)
    }

    /// The most that the node leases for requests that may never come.
    fn max_precaution(&self) -> Amount {
        self.local_bucket.limit() / PRECAUTION_DIVISOR
    }

    /// The amount to request for the next window.
    pub(super) fn want_next(&self, round_trip_ms: u64) -> Amount {
        self.want_next_for_demand(round_trip_ms).max(self.stock_size())
    }

    fn want_next_for_demand(&self, round_trip_ms: u64) -> Amount {
        // The next window's lease starts empty, and no request is waiting for it.
        let sizing = Sizing { avail: 0, backlog: 0, ..self.sizing(round_trip_ms) };
        if self.policy == Policy::Stocked(SizedFor::Spend) {
            // The lease covers at least one reservation or, if that is less, the actual cost of a few requests.
            let one_request = sizing.typical.min(self.cost_of_kept_requests());
            return self.target_balance(sizing).max(one_request).max(1);
        }
        self.demand.want(sizing).max(sizing.typical).max(self.local_bucket.wanted_for_streams())
    }

    /// The unreserved balance that a lease of a slow bucket should have. It is the largest of three amounts: a minimum,
    /// what the node spends during a leader election, and what new requests are expected to reserve.
    pub(super) fn target_balance(&self, sizing: Sizing) -> Amount {
        let recent_spend = self.spend.expected_in_ms(MAX_HORIZON_MS);
        let for_election = recent_spend.min(self.max_precaution());

        // Leasing all expected reservations would put too much at risk, because they are far larger than the spend. Cap
        // them at the recent spend or the room for concurrency, whichever is larger.
        let max_for_reservations = recent_spend.max(self.room_for_concurrency(sizing));
        let expected_reservations = self.demand.want(Sizing { avail: 0, backlog: 0, ..sizing });
        let for_reservations = expected_reservations.min(max_for_reservations);

        self.min_target_balance().max(for_election).max(for_reservations)
    }

    /// What more concurrent requests would reserve: a quarter of what the running ones have. One of those is not
    /// counted, because a single request gives no reason to expect another.
    ///
    /// For example, 9 running requests of 100 each give (900 - 100) / 4 = 200.
    fn room_for_concurrency(&self, sizing: Sizing) -> Amount {
        let reserved = self.current().handle.balance.lease.counters().held().unwrap_or(0);
        reserved.saturating_sub(sizing.typical) / FLUCTUATION_DIVISOR
    }

    /// The smallest target: what `REQUESTS_IN_ADVANCE` requests cost, or one reservation if that is more. It is never
    /// more than a negligible part of the limit.
    pub(super) fn min_target_balance(&self) -> Amount {
        // The simulator plants this bug to prove that it detects it. It is never planted in production.
        if fault::planted(PlantedFault::LeaseSizedByLimit) {
            return self.local_bucket.limit() / MINOR_DIVISOR;
        }
        let handle = &self.current().handle;
        let reservation = handle.balance.typical();
        let last_cost = handle.usage.last_cost();
        let in_advance = if last_cost > 0 {
            last_cost.saturating_mul(REQUESTS_IN_ADVANCE).max(reservation)
        } else {
            // No request has settled yet. All that is known of its cost is that it is at least 1.
            reservation.saturating_mul(KEPT_REQUESTS).max(REQUESTS_IN_ADVANCE)
        };
        in_advance.min(self.local_bucket.limit() / MINOR_DIVISOR)
    }

    /// The balance to keep because the leader may be in another region: the stock, or else one request's worth, so that
    /// even a rare caller does not wait for a slow round trip. It is 0 in a cluster with one region.
    pub(super) fn min_for_distant_leader(&self) -> Amount {
        let handle = &self.current().handle;
        if self.has_stock() {
            self.min_stock()
        } else if handle.shared.is_distributed() {
            handle.balance.typical().max(1)
        } else {
            0
        }
    }
}

/// The amount to add to the lease so that `balance` is left after the waiting requests have been served.
fn amount_to_reach(balance: Amount, sizing: Sizing) -> Amount {
    balance.saturating_add(sizing.backlog).min(MAX_AMOUNT).saturating_sub(sizing.avail)
}
