//! Decides how large a lease should be.
//!
//! If a machine is lost, its leases count as spent. A bucket that refills within a minute soon recovers from that, so
//! its leases are sized for what requests *reserve*. A *slow* bucket takes longer, so its leases are kept small: their
//! unreserved part is sized for what requests *spend*, which is often a thousandth of what they reserve.
//!
//! - `Sizing` describes the local bucket now: its available balance, the amount that requests are waiting for (the
//!   *backlog*), the size of the last reservation (`typical`), and the round-trip time to the leader.
//! - `demand` measures the rate at which requests reserve, and `demand.want` is what the lease lacks for that rate.
//!   `spend` measures the rate at which they spend.

use super::local_bucket_state::{LocalBucketState, MINOR_DIVISOR};
use crate::fault::{self, PlantedFault};
use crate::time::NodeTime;
use crate::unit::{Amount, MAX_AMOUNT};
use crate::wallet::demand::Sizing;

/// Without a measured rate, a node asks for at most this many requests in advance.
const REQUESTS_IN_ADVANCE: u64 = 100;
/// Until the cost of a request is known, a lease of a slow bucket has room for this many more reservations.
const FIRST_RESERVATIONS: u64 = 4;
/// What a node takes as a precaution is at most the limit divided by this, so that other nodes rarely have to recall
/// it.
const PRECAUTION_DIVISOR: u64 = 20;
/// A lease of a slow bucket covers this much of the node's spending, so that an election delays no request.
const COVERED_SPEND_MS: u64 = 10_000;
/// The number of running requests is assumed to rise by up to a quarter.
const FLUCTUATION_DIVISOR: u64 = 4;

impl LocalBucketState {
    /// The amount to add to the lease, for new requests or for running streams that will extend their reservations.
    pub(super) fn want(&self, sizing: Sizing, now: NodeTime) -> Amount {
        let for_requests = self.want_for_requests(sizing);
        // Streams get an amount in advance only while no other node is short of this bucket.
        let is_contended = now < self.recalled_until || self.local_bucket.has_denials(now);
        if is_contended {
            return for_requests;
        }

        let wanted_balance = self.local_bucket.wanted_for_streams().saturating_add(sizing.backlog);
        let for_streams = wanted_balance.min(MAX_AMOUNT).saturating_sub(sizing.avail);
        for_requests.max(for_streams)
    }

    /// The amount to add for the requests that are waiting or expected.
    fn want_for_requests(&self, sizing: Sizing) -> Amount {
        if self.local_bucket.refill().is_slow() {
            let wanted_balance = self.target_balance(sizing).saturating_add(sizing.backlog);
            return wanted_balance.min(MAX_AMOUNT).saturating_sub(sizing.avail);
        }
        if self.current().id().is_some() {
            return self.demand.want(sizing);
        }

        // The first lease has no reliable rate to go by. It covers a fixed number of requests, up to a small part of
        // the limit, but never less than what is required now.
        let required = if sizing.backlog > 0 { sizing.backlog } else { self.demand.want(sizing) };
        let in_advance = required.max(sizing.typical).saturating_mul(REQUESTS_IN_ADVANCE);
        in_advance.min(self.local_bucket.limit() / PRECAUTION_DIVISOR).max(required)
    }

    /// The amount to request for the next window.
    pub(super) fn want_next(&self, round_trip_ms: u64) -> Amount {
        let sizing = Sizing { avail: 0, backlog: 0, ..self.sizing(round_trip_ms) };
        if self.local_bucket.refill().is_slow() {
            // Cover at least one reservation, but no more than a few requests actually cost.
            let one_request = sizing.typical.min(self.cost_of_kept_requests());
            return self.target_balance(sizing).max(one_request).max(1);
        }
        self.demand.want(sizing).max(sizing.typical).max(self.local_bucket.wanted_for_streams())
    }

    /// The unreserved balance that a lease of a slow bucket should have. It is the largest of three amounts: a minimum,
    /// what the node spends during a leader election, and what new requests are expected to reserve.
    pub(super) fn target_balance(&self, sizing: Sizing) -> Amount {
        let recent_spend = self.spend.expected_in_ms(COVERED_SPEND_MS);
        let for_election = recent_spend.min(self.local_bucket.limit() / PRECAUTION_DIVISOR);

        // Leave room for more concurrent requests. One running request is not counted, because it gives no reason to
        // expect another. For example, 9 running requests of 100 each give (900 - 100) / 4 = 200.
        let held = self.current().handle.balance.lease.parts().held().unwrap_or(0);
        let for_concurrency = held.saturating_sub(sizing.typical) / FLUCTUATION_DIVISOR;

        // Leasing all expected reservations would put too much at risk, because they are far larger than the spend. Cap
        // them at the recent spend or the room for concurrency, whichever is larger.
        let expected = self.demand.want(Sizing { avail: 0, backlog: 0, ..sizing });
        let for_reservations = expected.min(recent_spend.max(for_concurrency));

        self.min_target_balance().max(for_election).max(for_reservations)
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
            reservation.saturating_mul(FIRST_RESERVATIONS).max(REQUESTS_IN_ADVANCE)
        };
        in_advance.min(self.local_bucket.limit() / MINOR_DIVISOR)
    }

    /// The balance to keep because the leader may be in another region: one request's worth, so that even a rare caller
    /// does not wait for a slow round trip. It is 0 in a cluster with one region.
    pub(super) fn min_for_distant_leader(&self, now: NodeTime) -> Amount {
        let handle = &self.current().handle;
        // The wallet is given the cluster time only if the cluster has several regions or a regional group.
        let is_distant = handle.shared.cluster_time(now).is_some();
        if is_distant { handle.balance.typical().max(1) } else { 0 }
    }
}
