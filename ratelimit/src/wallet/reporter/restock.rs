//! Records what the leader has granted, which determines when a local bucket next asks for more.
//!
//! To *restock* is to ask for more before any request has to wait. A request that takes the balance below the *low
//! watermark*, which is half of the last grant, notifies the reporter to do that. A *slow* bucket is one that needs
//! more than a minute to refill.

use super::local_bucket_state::LocalBucketState;
use super::policy::{Policy, SizedFor};
use crate::time::NodeTime;
use crate::unit::Amount;

/// The outcome of the last *race*. When an amount becomes free, the leader notifies all nodes that it has denied, and
/// they race to ask for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Race {
    NotEntered,
    /// The node was notified, and has been granted nothing since.
    Entered,
    /// The node was notified, and has received a grant since.
    Won,
}

impl LocalBucketState {
    /// Records a grant of `more`, in response to a request for `want`.
    pub(super) fn record_grant(&mut self, more: Amount, want: Amount) {
        self.keep_for_first(more);
        self.local_bucket.streams.record_grant(more, want);
        if want > 0 {
            self.last_shortfall = want.saturating_sub(more);
        }
        // After an empty grant, leave the low watermark as it is. Setting it would make the next request notify the
        // reporter again, although the next regular report asks anyway.
        if more == 0 {
            return;
        }
        // End the cooldown of an earlier recall, or this grant would be returned as a surplus.
        self.recalled_until = NodeTime(0);
        if self.last_race == Race::Entered {
            self.last_race = Race::Won;
        }
        if more >= want && self.policy == Policy::Stocked(SizedFor::Spend) {
            // Such a lease is topped up to a target, so the grant may be tiny. Base the low watermark on the
            // whole balance that is left once the waiters are served.
            let avail = self.current().handle.balance.lease.avail();
            self.set_last_grant(avail.saturating_sub(self.backlog).max(1));
        } else {
            self.set_last_grant(more);
        }
    }

    /// Sets `last_grant`, and has the reporter notified when the balance falls below half of it, or below what a stock
    /// needs (the low watermark).
    pub(super) fn set_last_grant(&mut self, amount: Amount) {
        self.last_grant = amount;
        self.current().handle.balance.set_low_watermark((amount / 2).max(self.stock_for_arrivals()));
    }

    /// Schedules another lease request, because the leader says that an amount has become free. In a bucket that
    /// refills slowly, the winner of the last race waits one round trip. Otherwise the node nearest to the leader would
    /// win every time.
    pub(super) fn enter_race(&mut self, now: NodeTime, round_trip_ms: u64) {
        let yields =
            self.last_race == Race::Won && !self.waiting.is_empty() && self.local_bucket.refill().is_slow();
        self.last_race = Race::Entered;
        self.local_bucket.clear_denials();
        self.retry_at = if yields { now.plus(round_trip_ms) } else { now };
        self.quiet_until = self.retry_at;
    }
}
