//! The node's side of one share (see `quota_state::shares`): refills it, keeps it within the size that the leader
//! allows, and decides when to report it. A report is an item.
//!
//! The node refills a share of a rolling bucket by itself, and reports spend only together with its refill. For
//! example, a share of 10 that has spent 4 and refilled 3 reports 3 as settled and 3 as refilled, so the leader still
//! counts 10 as leased. The remaining 1 is the share's *deficit*. To shrink, a share reports spend without a refill.

use super::send::REPORT_MS;
use super::tracked::TrackedLease;
use crate::time::{NodeTime, Timestamp};
use crate::unit::Amount;
use crate::window::{RefillProgress, Rolling};

/// The state of a lease that is a share.
#[derive(Debug, Default)]
pub(super) struct LeaseShare {
    /// The size to ask for. 0 once the share has ended.
    pub(super) wanted: Amount,
    /// The size that the last item asked for.
    pub(super) asked: Amount,
    /// When that item was built.
    pub(super) asked_at: NodeTime,
    /// The most that the leader lets this node keep. `None` until it has responded.
    pub(super) size: Option<Amount>,
    /// When the share must shrink, the node refills this much of the excess and returns it full. The leader refills the
    /// rest of the excess.
    pub(super) refills_before_return: Amount,
    /// The amount that was refilled and is not yet reported.
    pub(super) refilled: Amount,
    /// The spend that may be reported as settled: this node has refilled it, or has left its refill to the leader.
    reportable: Amount,
    /// The spend that was still to be refilled after the last call of `refill_share`.
    deficit: Amount,
    /// How far the refill has been computed.
    progress: RefillProgress,
}

impl LeaseShare {
    /// The total to report as settled. `None` once the share has ended, because all its spend is then reported.
    pub(super) fn settled(&self) -> Option<Amount> {
        (self.wanted > 0).then_some(self.reportable)
    }

    /// The amount that a share of this capacity refills per fill time. It is 0 until the leader has sized the share.
    fn rate(&self, capacity: Amount) -> Amount {
        self.size.map_or(0, |size| capacity.min(size + self.refills_before_return))
    }
}

impl TrackedLease {
    /// Makes the lease a share. No item for the lease may be in flight.
    pub(super) fn start_share(&mut self, wanted: Amount) {
        let share = self.share.get_or_insert_default();
        // An earlier share may have a refill left to report.
        let refilled = share.refilled;
        let reportable = self.reported.settled + share.refilled;
        // Spend that is already reported, or already refilled, needs no refill. Everything else starts afresh.
        **share = LeaseShare { wanted, refilled, reportable, ..LeaseShare::default() };
    }

    /// Stops refilling. The next item makes this an ordinary lease.
    pub(super) fn end_share(&mut self) {
        // Spend from this lease no longer has to wake the reporter to start a refill.
        self.handle.balance.set_refilled(false);
        if let Some(share) = &mut self.share {
            share.wanted = 0;
        }
    }

    pub(super) fn is_share(&self) -> bool {
        self.share.as_ref().is_some_and(|share| share.wanted > 0)
    }

    /// The part of the bucket that the lease occupies: what is available or reserved, and the spend that awaits a
    /// refill.
    pub(super) fn capacity(&self) -> Amount {
        let counters = self.handle.balance.lease.counters();
        (counters.granted - counters.withdrawn).saturating_sub(self.totals().settled)
    }

    /// Gives up what exceeds the share's size: first spend that awaits a refill, then the available balance.
    pub(super) fn trim_share(&mut self) {
        let capacity = self.capacity();
        let lease = &self.handle.balance.lease;
        let Some(share) = self.share.as_mut().filter(|share| share.wanted > 0) else { return };

        let excess = capacity.saturating_sub(share.size.unwrap_or(capacity));
        // Reporting spend without refilling it shrinks the share, and leaves that refill to the leader.
        let left_to_leader = excess.saturating_sub(share.refills_before_return);
        let given_up_spend = left_to_leader.min(lease.spent() - share.reportable);
        share.reportable += given_up_spend;
        share.deficit = share.deficit.saturating_sub(given_up_spend);
        lease.withdraw(excess - given_up_spend);
    }

    /// Refills a share of a rolling bucket, at its capacity per `fill_ms`.
    pub(super) fn refill_share(&mut self, fill_ms: u64, now: NodeTime) {
        let capacity = self.capacity();
        let lease = &self.handle.balance.lease;
        let Some(share) = self.share.as_mut().filter(|share| share.wanted > 0) else { return };

        let rolling = Rolling { period_ms: fill_ms, burst: capacity };
        // `refill` returns the amount refilled since the last call. That is at most the deficit of the last call,
        // because a full bucket gains nothing. `refill` only measures elapsed time, so node time can stand in for a
        // `Timestamp`.
        let rate = share.rate(capacity);
        let refill = rolling.refill(rate, &mut share.progress, Timestamp(now.0), share.deficit);

        lease.grant(lease.counters().granted + refill);
        share.refilled += refill;
        share.reportable += refill;
        share.deficit = lease.spent() - share.reportable;
    }

    /// Whether the next batch should have an item for this share. Major news is sent at once, and minor news every
    /// `REPORT_MS`.
    pub(super) fn is_share_report_due(&self, now: NodeTime) -> bool {
        let Some(share) = &self.share else { return false };
        let has_ended = share.wanted == 0;
        let was_never_requested = share.asked == 0;
        let is_short = self.capacity() < share.wanted;
        // The wanted size has grown by more than an eighth since the last item.
        let wants_much_more = is_short && share.wanted > share.asked + share.asked / 8;
        if has_ended || was_never_requested || self.recalled || wants_much_more {
            return true;
        }

        // A share shrinks by returning an amount, or by settling spend that it has not refilled. Other nodes can use
        // that.
        let totals = self.totals();
        let has_shrunk = totals.returned != self.reported.returned
            || totals.settled != self.reported.settled + share.refilled;
        if has_shrunk {
            return true;
        }

        let has_minor_news = share.refilled > 0 || is_short || share.wanted != share.asked;
        has_minor_news && now.since(share.asked_at) >= REPORT_MS
    }

    /// When a share of a rolling bucket will have refilled another unit.
    pub(super) fn next_refill(&self, fill_ms: u64, now: NodeTime) -> Option<NodeTime> {
        let share = self.share.as_ref()?;
        if share.wanted == 0 || share.deficit == 0 || share.size.is_none() {
            return None;
        }
        let rate = share.rate(self.capacity());
        let rolling = Rolling { period_ms: fill_ms, burst: rate };
        let at = rolling.available_at(rate, &share.progress, Timestamp(now.0), 1);
        Some(NodeTime(at.0))
    }
}
