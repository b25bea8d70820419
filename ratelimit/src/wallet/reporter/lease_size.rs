//! Decides how much a local bucket asks the leader for, and how much of its lease it returns unasked.
//!
//! If a machine is lost, its leases count as spent. A bucket that refills within a minute soon recovers from that, so
//! its leases are sized for what requests *reserve*. A *slow* bucket takes longer, so its leases are kept small: their
//! unreserved part is sized for what requests *spend*, which is often a thousandth of what they reserve.
//!
//! - A lease request has a *need*, without which a waiting request cannot start, and a *want*, which also covers the
//!   requests that are expected. The leader recalls other nodes' leases only for a need.
//! - To *restock* is to ask for more before any request has to wait.
//! - The *target* is the unreserved balance that a lease of a slow bucket should have.
//! - The *backlog* is the amount that requests are waiting for, and `typical` is the size of the last reservation.
//!   `Sizing` holds both, with the available balance and the round-trip time.
//! - `demand` measures the rate at which requests reserve, and `demand.want` is what the lease lacks for that rate.
//!   `spend` measures the rate at which they spend.

use super::local_bucket_state::{LeaseRequest, LocalBucketState, MINOR_DIVISOR};
use crate::time::NodeTime;
use crate::unit::{Amount, MAX_AMOUNT};
use crate::wallet::demand::Sizing;
use crate::window::Refill;

/// Without a measured rate, a node asks for at most this many requests in advance.
const REQUESTS_IN_ADVANCE: u64 = 100;
/// What a node takes as a precaution is at most the limit divided by this, so that other nodes rarely have to recall
/// it.
const PRECAUTION_DIVISOR: u64 = 20;
/// A lease of a slow bucket covers this much of the node's spending, so that an election delays no request.
const COVERED_SPEND_MS: u64 = 10_000;
/// An amount is returned after no request has needed it for this long, plus `SHRINK_ROUND_TRIPS`.
const SHRINK_AFTER_MS: u64 = 2_000;
/// The longer a new lease takes, the longer an unused amount is kept.
const SHRINK_ROUND_TRIPS: u64 = 20;
/// A lease shrinks to this multiple of its target, so that it is not restocked right afterwards.
const KEPT_TARGETS: u64 = 2;
/// A lease that shrinks keeps the cost of this many requests, for occasional callers.
const KEPT_REQUESTS: u64 = 4;
/// A lease that shrinks also keeps enough for one whole reservation, if that is at most the limit divided by this
/// (0.08%). An occasional caller can then be served even while the cluster has no quorum.
const KEPT_RESERVATION_DIVISOR: u64 = 1_250;
/// The number of running requests is assumed to rise by up to a quarter.
const FLUCTUATION_DIVISOR: u64 = 4;

/// The periodic check for a part of the lease that no request needs.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Shrinking {
    checked_at: NodeTime,
    /// The last check found such a part, and the next batch returns it.
    is_due: bool,
}

impl LocalBucketState {
    /// The request to send for the current window. `None` if the balance is sufficient or nothing is available.
    pub(super) fn lease_request(&self, now: NodeTime, round_trip_ms: u64) -> Option<LeaseRequest> {
        let terms = self.local_bucket.terms();
        if terms.allowance() == MAX_AMOUNT {
            return None; // Only a shadow budget, which never refuses a request, may spend without limit and lease.
        }

        let tracked = self.current();
        let mut sizing = self.sizing(round_trip_ms);
        if now >= tracked.handle.balance.until() {
            sizing.avail = 0; // The balance of a lease whose window has ended is unusable.
        }
        let amount = self.first_waiting();
        let need = amount.saturating_sub(sizing.avail);
        let is_need_due = need > 0 && now >= self.retry_at;

        // A paced bucket stands for a provider's capacity. It is leased only as it is needed, because an idle lease
        // would keep it from refilling.
        if terms.refill == Refill::Paced {
            return is_need_due.then_some(LeaseRequest { want: need, need, amount });
        }
        if self.is_sharing() {
            // A share of a rolling bucket refills by itself. With one-second windows, waiting requests may take what is
            // still free in this window. The need is sent as 0, because the next window's share arrives sooner than
            // the result of a recall would.
            let may_ask =
                !self.is_refilling() && tracked.handle.balance.is_open_at(now) && now >= self.quiet_until;
            if need == 0 || !may_ask {
                return None;
            }
            return Some(LeaseRequest { want: self.backlog, need: 0, amount });
        }
        if is_need_due {
            // After a recall, other nodes are short too, so ask for no more than the need.
            let want = if tracked.recalled { need } else { self.want(sizing, now).max(need) };
            return Some(LeaseRequest { want, need, amount });
        }
        self.restock_request(sizing, now)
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
        if self.local_bucket.is_short_for_streams(now) {
            return Some(LeaseRequest { want: want.max(1), need: 0, amount });
        }
        if tracked.id().is_none() {
            // There is no lease yet. Ask for one as soon as the bucket is in use.
            let has_spend = tracked.handle.balance.allowance.spent() > 0 || tracked.taken() > 0;
            return has_spend.then_some(LeaseRequest { want: want.max(1), need: 0, amount });
        }

        let below_min = self.min_for_distant_leader(now).saturating_sub(sizing.avail);
        let want = want.max(below_min);
        // The lease is too small if what is missing (`want`) exceeds what is left, as happens when spending rises. That
        // does not count after a partial grant, because the leader had no more to give.
        let is_outgrown =
            self.last_shortfall == 0 && want > sizing.avail && self.local_bucket.refill().is_slow();
        let is_half_used = sizing.avail < self.last_grant.div_ceil(2);
        let is_low = below_min > 0 || is_outgrown || is_half_used;
        let should_ask = is_low && want > 0 && self.is_used(now, sizing.round_trip_ms);
        should_ask.then_some(LeaseRequest { want, need: 0, amount })
    }

    /// The amount to add to the lease, for new requests or for running streams that will extend their reservations.
    fn want(&self, sizing: Sizing, now: NodeTime) -> Amount {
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
    fn target_balance(&self, sizing: Sizing) -> Amount {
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

    /// The smallest target: enough for `REQUESTS_IN_ADVANCE` requests, but only a negligible part of the limit.
    fn min_target_balance(&self) -> Amount {
        let in_advance = self.current().handle.balance.typical().saturating_mul(REQUESTS_IN_ADVANCE);
        in_advance.min(self.local_bucket.limit() / MINOR_DIVISOR)
    }

    /// The balance to keep because the leader may be in another region: one request's worth, so that even a rare caller
    /// does not wait for a slow round trip. It is 0 in a cluster with one region.
    fn min_for_distant_leader(&self, now: NodeTime) -> Amount {
        let handle = &self.current().handle;
        // The wallet is given the cluster time only if the cluster has several regions or a regional group.
        let is_distant = handle.shared.cluster_time(now).is_some();
        if is_distant { handle.balance.typical().max(1) } else { 0 }
    }

    /// The balance below which a lease never shrinks: enough for the next few requests, and for one whole reservation
    /// if that is negligible compared with the limit.
    fn min_kept(&self, now: NodeTime) -> Amount {
        let for_target = self.min_target_balance().saturating_mul(KEPT_TARGETS);
        let reservation = self.current().handle.balance.typical();
        let is_affordable = reservation <= self.local_bucket.limit() / KEPT_RESERVATION_DIVISOR;
        let for_reservation = if is_affordable { reservation + self.min_target_balance() } else { 0 };
        self.cost_of_kept_requests()
            .max(for_target)
            .max(for_reservation)
            .saturating_add(self.min_for_distant_leader(now))
    }

    /// What `KEPT_REQUESTS` requests cost, judging by the last one that was settled.
    fn cost_of_kept_requests(&self) -> Amount {
        self.current().handle.usage.last_cost().saturating_mul(KEPT_REQUESTS)
    }

    /// The amount that no request has needed since the last check, and that is not expected to be needed.
    fn unneeded(&self, now: NodeTime, round_trip_ms: u64) -> Amount {
        if !self.waiting.is_empty() {
            return 0;
        }
        let sizing = self.sizing(round_trip_ms);
        let kept = self.target_balance(sizing).saturating_mul(KEPT_TARGETS).max(self.min_kept(now));
        let untouched = self.current().handle.usage.lowest_balance().min(sizing.avail);
        untouched.saturating_sub(kept).saturating_sub(self.local_bucket.wanted_for_streams())
    }

    /// When to look for an unneeded amount. `None` if the lease cannot shrink.
    pub(super) fn shrink_check_at(&self, now: NodeTime, round_trip_ms: u64) -> Option<NodeTime> {
        let parts = self.current().handle.balance.lease.parts();
        let unspent = parts.avail.saturating_add(parts.held().unwrap_or(0));
        if !self.local_bucket.refill().is_slow() || unspent <= self.min_kept(now) {
            return None;
        }
        let period_ms = SHRINK_AFTER_MS + SHRINK_ROUND_TRIPS * round_trip_ms;
        Some(self.shrinking.checked_at.plus(period_ms))
    }

    /// Looks for an unneeded amount if it is time to. Returns whether there is one to report.
    pub(super) fn check_for_unneeded(&mut self, now: NodeTime, round_trip_ms: u64) -> bool {
        if self.shrink_check_at(now, round_trip_ms).is_none_or(|at| at > now) {
            return false;
        }
        self.shrinking = Shrinking { checked_at: now, is_due: self.unneeded(now, round_trip_ms) > 0 };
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
        handle.balance.lease.withdraw(self.unneeded(now, round_trip_ms));
        let avail = handle.balance.lease.avail();
        handle.usage.begin_period(avail);
        self.shrinking.checked_at = now;
        // Restocking starts below half of the last grant. Lower that mark, or the smaller lease would be restocked at
        // once.
        self.set_last_grant(self.last_grant.min(avail).max(1));
    }
}
