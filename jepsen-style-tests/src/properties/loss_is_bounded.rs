//! A property of the quota simulator: what a lost node forfeits is bounded by its own recent traffic, however large the
//! budget's limit is. It applies to buckets that refill slowly, such as daily or lifetime ones.
//!
//! A lost node forfeits the balance of its leases, which has three parts:
//!
//! - The amount in use: what running requests have reserved or wait for, and what is leased ahead for streams.
//! - The unreserved part. The wallet aims to keep a *target* amount at hand, and shrinks a lease to two targets plus
//!   one reservation. The target is the largest of: the cost of 100 requests, one reservation, 10 s of spend, and a
//!   quarter of the amount in use. See the wallet's `lease_size` and `shrink`.
//! - Spend that is not reported yet, which is at most 30 s old.
//!
//! The bound adds up all of these terms. A lease needs time to shrink, and until a request has settled, its reservation
//! stands for its cost. The property therefore applies to a node that has served and reached its leader for
//! `RECENT_MS`.

use std::collections::VecDeque;

use tollgate_ratelimit::unit::Amount;

use super::Violation;

/// The traffic within this time determines the bound.
pub(crate) const RECENT_MS: u64 = 40_000;

// The bound is the sum of four measurements, each multiplied by one of these factors.

/// The factor for the highest cost of a request: two targets of 100 requests each.
const KEPT_COSTS: u64 = 200;
/// The factor for the largest reservation: one in each of two targets, one for a distant leader, and one for a request
/// that waits.
const KEPT_RESERVATIONS: u64 = 4;
/// The factor for the spend within `RECENT_MS`. Two targets of 10 s and 30 s of unreported spend make 50 s, which is
/// less than twice `RECENT_MS`.
const RECENT_SPENDS: u64 = 2;
/// The factor for the peak amount in use: 1 for the running requests and a quarter for each of two targets, doubled for
/// the requests that wait or start meanwhile.
const PEAK_USES: u64 = 3;

/// What a node's traffic showed at one moment.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sample {
    pub(crate) at_ms: u64,
    /// What its running requests have reserved, and what its streams expect to need soon.
    pub(crate) in_use: Amount,
    /// The maximum cost of a request that has just ended, or 0.
    pub(crate) reservation: Amount,
    /// The actual cost of that request, or 0.
    pub(crate) cost: Amount,
}

/// The recent traffic of one node in one bucket.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    samples: VecDeque<Sample>,
}

/// The most that a node may forfeit, and the figures that it comes from.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Bound {
    /// The number of quota states that the node may have a lease from.
    leases: u64,
    max_in_use: Amount,
    max_reservation: Amount,
    max_cost: Amount,
    spend: Amount,
}

impl Traffic {
    /// Adds a sample, and drops those that are no longer recent.
    pub(crate) fn record(&mut self, sample: Sample) {
        while self.samples.front().is_some_and(|oldest| oldest.at_ms + RECENT_MS < sample.at_ms) {
            self.samples.pop_front();
        }
        self.samples.push_back(sample);
    }

    /// The bound for the node if it is lost now, with up to `leases` leases on the bucket.
    pub(crate) fn bound(&self, leases: u64) -> Bound {
        let mut bound = Bound { leases, ..Bound::default() };
        for sample in &self.samples {
            bound.max_in_use = bound.max_in_use.max(sample.in_use);
            bound.max_reservation = bound.max_reservation.max(sample.reservation);
            bound.max_cost = bound.max_cost.max(sample.cost);
            bound.spend += sample.cost;
        }
        bound
    }
}

/// Checks the amount that a node has forfeited.
pub(crate) fn check(node: usize, forfeited: Amount, bound: &Bound) -> Result<(), Violation> {
    let per_lease = PEAK_USES * bound.max_in_use
        + KEPT_RESERVATIONS * bound.max_reservation
        + KEPT_COSTS * bound.max_cost
        + RECENT_SPENDS * bound.spend;
    let allowed = bound.leases * per_lease;
    if forfeited <= allowed {
        return Ok(());
    }
    let detail = format!("node {node} forfeited {forfeited}, expected at most {allowed}: {bound:?}");
    Err(Violation::new("loss is bounded", detail))
}
