//! The stock of a node that is alone in its region: a lease that is large enough, and lasts long enough, for a
//! returning user not to wait for the leader. The section "Stock" of `PROTOCOL.md` has the rules.
//!
//! A stock is only ever asked for as a `want`, so it takes nothing from other holders.

use super::local_bucket_state::LocalBucketState;
use super::send::REPORT_MS;
use crate::stock::{MAX_STOCKS, NEGLIGIBLE_DIVISOR, burst_stock};
use crate::time::NodeTime;
use crate::unit::{Amount, Unit};

/// After another region has needed a bucket, the node keeps no stock of it for this long.
/// Larger: a user who was away briefly waits for the leader. Smaller: regions keep recalling from each other.
const YIELD_MS: u64 = 60_000;
/// The most parallel requests are remembered for this long.
/// Larger: a lost machine takes more with it. Smaller: the next peak waits.
const PEAK_MS: u64 = 60_000;
/// Beside its largest reservation, a node holds at most the bucket's capacity divided by this for further requests.
/// Larger: parallel requests wait. Smaller: a lost machine leaves little of a small budget.
const SIDE_ROOM_DIVISOR: u64 = 3;
/// A stock has this many reservations, as far as they are a negligible part of the bucket.
/// Larger: a lost machine takes more with it. Smaller: the first requests to a shared budget wait.
const CHEAP_RESERVATIONS: u64 = 8;
/// With this many parallel requests, a limit on tokens or money is probably shared, and gets no stock for a burst.
/// Larger: the first region keeps half of a team's limit. Smaller: a user's burst waits.
const BUSY_REQUESTS: u64 = 4;

/// What a local bucket's stock is sized by.
#[derive(Debug, Default)]
pub(super) struct Stock {
    /// Whether the node keeps the stock now.
    is_kept: bool,
    /// When another region last needed the bucket.
    yielded_at: Option<NodeTime>,
    /// The largest reservation so far.
    reservation: Amount,
    /// The most that requests have recently held and waited for together, and when.
    peak: Amount,
    peak_at: NodeTime,
    /// When to ask again for what the leader did not grant.
    retry_at: Option<NodeTime>,
}

impl LocalBucketState {
    pub(super) fn has_stock(&self) -> bool {
        self.kept_stock().is_some()
    }

    fn kept_stock(&self) -> Option<&Stock> {
        self.stock.as_deref().filter(|stock| stock.is_kept)
    }

    /// How long the stock lasts after the last request. `None` without a stock.
    pub(super) fn stock_ms(&self) -> Option<u64> {
        self.kept_stock()?;
        self.local_bucket.terms().stock_ms
    }

    /// Decides whether the node keeps a stock, and records the size of its requests.
    pub(super) fn sample_stock(&mut self, now: NodeTime) {
        let handle = &self.current().handle;
        // Indexes are reused, so they bound the number of stocks.
        if !handle.shared.keeps_stock() || self.local_bucket.index as usize >= MAX_STOCKS {
            self.stock = None;
            return;
        }
        let terms = self.local_bucket.terms();
        let reservation = handle.balance.typical().max(self.first_waiting());
        let reserved = self.reserved().saturating_add(self.backlog);

        let stock = self.stock.get_or_insert_default();
        let is_recent = terms.stock_ms.is_some_and(|stock_ms| now.since(self.used_at) < stock_ms);
        let has_yielded = stock.yielded_at.is_some_and(|at| self.used_at.since(at) < YIELD_MS);
        stock.is_kept = is_recent && !has_yielded && !self.local_bucket.is_used_elsewhere();
        if reservation <= terms.capacity() {
            stock.reservation = stock.reservation.max(reservation);
        }
        if reserved >= stock.peak || now.since(stock.peak_at) >= PEAK_MS {
            stock.peak = reserved;
            stock.peak_at = now;
        }
    }

    /// Gives up the stock for a while, because another region needs the bucket.
    pub(super) fn yield_stock(&mut self, now: NodeTime) {
        if let Some(stock) = &mut self.stock {
            stock.is_kept = false;
            stock.yielded_at = Some(now);
        }
    }

    /// Whether the node counts a small limit alone, for its own region or as the limit's home.
    pub(super) fn counts_alone(&self) -> bool {
        self.has_stock() || self.local_bucket.is_home()
    }

    /// The unreserved balance for the requests that may arrive before a restock does. That is two reservations, and it
    /// grows like the fluctuation of the number of parallel requests.
    pub(super) fn stock_for_arrivals(&self) -> Amount {
        let Some(stock) = self.kept_stock() else { return 0 };
        let terms = self.local_bucket.terms();
        let capacity = terms.capacity();
        let more_reservations = stock.parallel_requests().saturating_mul(9).isqrt() - 3;
        let for_parallel = stock.reservation.saturating_mul(more_reservations).min(terms.max_parallel_stock);
        let if_cheap =
            stock.reservation.saturating_mul(CHEAP_RESERVATIONS).min(capacity / NEGLIGIBLE_DIVISOR);
        let max_held = stock.reservation + (capacity / SIDE_ROOM_DIVISOR).max(1);
        let for_peak = stock.reservation.saturating_mul(2).saturating_add(for_parallel).max(if_cheap);
        // The requests of a shared bucket may hold much more than one user's.
        let counted = if stock.is_busy() { stock.reservation } else { self.reserved() };
        for_peak.min(max_held.saturating_sub(counted))
    }

    /// The unreserved balance that the stock should have.
    pub(super) fn stock_size(&self) -> Amount {
        let Some(stock) = self.kept_stock() else { return 0 };
        let terms = self.local_bucket.terms();
        let is_shared = stock.is_busy() && terms.unit != Unit::Requests;
        let burst = burst_stock(terms.refill, (terms.capacity(), &terms.unit), stock.reservation);
        let for_burst = if is_shared { 0 } else { burst.saturating_sub(self.reserved()) };
        self.stock_for_arrivals().max(for_burst)
    }

    /// The balance below which the stock is topped up.
    pub(super) fn min_stock(&self) -> Amount {
        let size = self.stock_size();
        self.stock_for_arrivals().max(size - size / 4)
    }

    /// Asks again later if a grant has left the stock short. The longer the user is gone, the later.
    pub(super) fn schedule_stock_retry(&mut self, now: NodeTime) {
        let is_short =
            self.current().handle.balance.lease.avail() < self.min_stock().saturating_add(self.backlog);
        let retry_at = now.plus(now.since(self.used_at).max(REPORT_MS));
        if let Some(stock) = &mut self.stock {
            stock.retry_at = (is_short && stock.is_kept).then_some(retry_at);
        }
    }

    pub(super) fn stock_retry_at(&self) -> Option<NodeTime> {
        self.stock.as_ref()?.retry_at
    }

    /// Returns true, once, when it is time to ask again.
    pub(super) fn is_stock_retry_due(&mut self, now: NodeTime) -> bool {
        self.stock.as_mut().is_some_and(|stock| stock.retry_at.take_if(|at| *at <= now).is_some())
    }

    /// What running requests hold of the current lease.
    fn reserved(&self) -> Amount {
        self.current().handle.balance.lease.counters().held().unwrap_or(0)
    }
}

impl Stock {
    fn parallel_requests(&self) -> u64 {
        (self.peak / self.reservation.max(1)).max(1)
    }

    fn is_busy(&self) -> bool {
        self.parallel_requests() >= BUSY_REQUESTS
    }
}
