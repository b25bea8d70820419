//! A group's stock: what it keeps of a bucket after its last use, so that the user's next requests need nothing from
//! another region. Since data format 10. The section "Stock" of `PROTOCOL.md` has the rules.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::notices::IN_USE_MS;
use super::refuse::Crowding;
use super::report::TOP_UP_MS;
use super::stock_expiry::Ceiling;
use crate::quota_state::accounts::{BucketIndex, base_capacity};
use crate::quota_state::limits::{MAX_BUCKETS, MAX_ITEMS};
use crate::quota_state::outcome::LeaseNotification;
use crate::quota_state::regions::messages::StockRequest;
use crate::quota_state::{PREFETCH_DIVISOR, QuotaState};
use crate::stock::{MAX_STOCKS, burst_stock, max_parallel_stock, stock_ms};
use crate::time::Timestamp;
use crate::unit::Amount;
use crate::window::Refill;

/// An advance of this many reservations needs no stock.
/// Larger: more users who have left keep a bucket open. Smaller: parallel requests wait for another region.
const AMPLE_RESERVATIONS: u64 = 4;
/// If the advance on a rate has this many reservations, its stock begins only with the second request.
/// Larger: users who come once cost more. Smaller: the burst of a user who returns for the first time waits.
const AMPLE_BURST_RESERVATIONS: u64 = 32;
/// A stock has at most this many further reservations for parallel requests.
/// Larger: a lost region strands more of a busy bucket. Smaller: a peak waits for another region.
const MAX_ARRIVALS: u64 = 6;
/// A stock is topped up once it lacks its size divided by this.
/// Larger: every request costs a loan. Smaller: the stock falls below one reservation.
const MISSING_DIVISOR: u64 = 16;
/// The first pause before a stock that is short asks again. It doubles each time.
/// Larger: a refill reaches the stock late. Smaller: reports fill with requests for exhausted buckets.
const FIRST_PAUSE_MS: u64 = 1_000;
/// After a recall and its pause, the group keeps nothing for a burst for this long.
/// Larger: the burst of a user who was away briefly waits. Smaller: regions keep recalling from each other.
const SHARED_MS: u64 = 50_000;
/// The next window's stock is leased at least this long ahead.
/// Larger: more windows of one second are open at once. Smaller: the loan arrives after the window has begun.
const MIN_LEAD_MS: u64 = 3_000;
/// Max stocks that one tick checks.
const MAX_CHECKS_PER_TICK: usize = MAX_ITEMS / 2;

/// All stocks of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Stocks {
    pub(super) buckets: BTreeMap<BucketIndex, Stock>,
    /// When to look at each stock again.
    checks: BTreeSet<(Timestamp, BucketIndex)>,
    /// When the last confirmed report was drafted.
    pub(super) contact_at: Timestamp,
    /// That was so long ago that the group has given up its stock of rates.
    pub(super) is_expired: bool,
}

/// The stock of one bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Stock {
    /// The group keeps the stock until this time.
    until: Timestamp,
    /// The largest reservation that a request has waited for.
    reservation: Amount,
    /// After a recall, the group asks for no stock until this time.
    paused_until: Timestamp,
    /// The time of the stock's entry in `checks`.
    check_at: Timestamp,
    /// The time until a stock that is short asks again.
    pause_ms: u64,
    pub(super) crowding: Option<Crowding>,
    pub(super) ceiling: Ceiling,
    /// When the group has told nodes to expect the next request of an exhausted rolling limit. A loan clears it.
    pub(super) refill_due: Option<Timestamp>,
}

impl QuotaState {
    pub(super) fn stocks(&self) -> Option<&Stocks> {
        Some(&self.borrower()?.extension.as_ref()?.stocks)
    }

    pub(super) fn stocks_mut(&mut self) -> Option<&mut Stocks> {
        Some(&mut self.role.as_borrower_mut()?.extension.as_mut()?.stocks)
    }

    pub(super) fn stock_mut(&mut self, bucket: BucketIndex) -> Option<&mut Stock> {
        self.stocks_mut()?.buckets.get_mut(&bucket)
    }

    /// The stock that the group keeps of a bucket now.
    fn kept_stock(&self, bucket: BucketIndex) -> Option<&Stock> {
        let stock = self.stocks()?.buckets.get(&bucket)?;
        // Other regions need a fast bucket that was recalled, so nothing of it is held back.
        let is_shared = self.now < stock.paused_until && self.refills_itself(bucket);
        (self.now < stock.until && !is_shared && !self.borrower()?.is_closing).then_some(stock)
    }

    /// The largest reservation of a bucket that has a stock, or 0.
    pub(super) fn stocked_reservation(&self, bucket: BucketIndex) -> Amount {
        self.kept_stock(bucket).map_or(0, |stock| stock.reservation)
    }

    /// In a regional quota state, records that a bucket was used. `reservation` is what a request waits for, or 0.
    pub(in crate::quota_state) fn extend_stock(&mut self, bucket: BucketIndex, reservation: Amount) {
        let Some(stocks) = self.stocks() else { return };
        let rule = self.accounts.rule_of(bucket);
        let Some(stock_ms) = stock_ms(rule) else { return };
        let known = stocks.buckets.get(&bucket).map_or(0, |stock| stock.reservation);
        let reservation = if reservation > base_capacity(rule) { known } else { reservation.max(known) };
        if reservation == 0 {
            return;
        }
        let until = if self.needs_stock(bucket, reservation) { self.now.plus(stock_ms) } else { self.now };
        let is_new = self.kept_stock(bucket).is_none();
        self.set_stock(bucket, reservation, until);
        self.lease_ahead(bucket);
        // The user's next request would have to wait, so the stock is not left to the next periodic report. A rate's
        // is, because by then it shows whether other regions use the bucket too.
        let pays_for_one = self.unlent(bucket) / reservation == 1;
        if is_new
            && pays_for_one
            && self.accounts.refill_of(bucket).is_slow()
            && self.kept_stock(bucket).is_some()
        {
            self.mark_urgent(bucket);
        }
    }

    /// Creates or extends a stock, unless the group has too many.
    fn set_stock(&mut self, bucket: BucketIndex, reservation: Amount, until: Timestamp) {
        let Some(stocks) = self.stocks_mut() else { return };
        if stocks.buckets.len() < MAX_STOCKS || stocks.buckets.contains_key(&bucket) {
            let stock = stocks.buckets.entry(bucket).or_default();
            stock.reservation = stock.reservation.max(reservation);
            stock.until = stock.until.max(until);
            stock.pause_ms = FIRST_PAUSE_MS;
        }
    }

    /// Whether the advance alone is too small for a returning user.
    fn needs_stock(&self, bucket: BucketIndex, reservation: Amount) -> bool {
        let reservations = self.advance_of(bucket).amount / reservation;
        let has_returned = self.accounts[bucket].spent() > reservation;
        let is_rate = !self.accounts.refill_of(bucket).is_slow();
        reservations < AMPLE_RESERVATIONS
            || (is_rate && (reservations < AMPLE_BURST_RESERVATIONS || has_returned))
    }

    /// When the stock of the window after this bucket's is leased.
    fn lease_ahead_at(&self, bucket: BucketIndex) -> Timestamp {
        let window = self.accounts[bucket].window;
        window.end.minus(MIN_LEAD_MS.max(window.end.since(window.start) / PREFETCH_DIVISOR))
    }

    /// Carries a stock into the windows that begin soon.
    fn lease_ahead(&mut self, mut bucket: BucketIndex) {
        let Some(&Stock { until, reservation, .. }) = self.kept_stock(bucket) else { return };
        while self.accounts[bucket].window.end < until && self.lease_ahead_at(bucket) <= self.now {
            let Some(next) = self.open_next_window(bucket) else { return };
            self.set_stock(next, reservation, until);
            bucket = next;
        }
    }

    fn open_next_window(&mut self, bucket: BucketIndex) -> Option<BucketIndex> {
        let name = self.accounts[bucket].name();
        let entry = self.accounts.budgets.get(&name.budget).filter(|entry| !entry.deleted)?;
        let window = entry.budget.window.span_after(self.accounts[bucket].window)?;
        let is_partitioned = self.borrower()?.is_partitioned(self.now);
        let may_open = self.now < window.end && !is_partitioned && self.accounts.buckets.len() < MAX_BUCKETS;
        match self.accounts.find(&name, window.start) {
            None if may_open => self.open_bucket(&name, window),
            known => known,
        }
    }

    /// Pauses a stock after a recall, and ends it if the bucket's user seems to have moved to another region.
    pub(super) fn pause_stock(&mut self, bucket: BucketIndex, has_moved: bool) {
        let now = self.now;
        let Some(stock) = self.stock_mut(bucket) else { return };
        stock.paused_until = now.plus(TOP_UP_MS);
        if has_moved {
            stock.until = now;
            self.borrower_mut().changed.insert(bucket);
        }
    }

    /// Whether the group keeps the spend of a fast bucket until it has refilled it. Reporting it would shrink the
    /// stock.
    pub(super) fn refills_stock(&self, bucket: BucketIndex) -> bool {
        // Spend beyond the lease is not the group's to refill.
        self.kept_stock(bucket).is_some() && self.refills_itself(bucket) && self.accounts.free(bucket) >= 0
    }

    /// What the group tries to have unlent: its advance and one reservation, and more while requests run in
    /// parallel. It is at least what completes the stock for a burst.
    pub(super) fn stock_size(&self, bucket: BucketIndex) -> Amount {
        let Some(stock) = self.kept_stock(bucket) else { return 0 };
        let is_shared = self.now < stock.paused_until.plus(SHARED_MS);
        let rule = self.accounts.rule_of(bucket);
        let burst = burst_stock(Refill::of(rule), (base_capacity(rule), &rule.unit), stock.reservation);
        let for_burst = if is_shared { 0 } else { burst.saturating_sub(self.accounts[bucket].outstanding()) };
        let parallel = self.accounts[bucket].outstanding().saturating_sub(stock.reservation);
        let max_for_arrivals = stock.reservation.saturating_mul(MAX_ARRIVALS).min(max_parallel_stock(rule));
        let for_arrivals = parallel.saturating_mul(2).min(max_for_arrivals);
        let level = self.restock_level(bucket).saturating_add(stock.reservation).saturating_add(for_arrivals);
        level.max(for_burst)
    }

    /// Returns a stock's surplus, schedules its next check, and describes it for a report. `None` without a stock.
    pub(super) fn stock_request(&mut self, bucket: BucketIndex) -> Option<StockRequest> {
        let now = self.now;
        let &Stock { reservation, paused_until, .. } = self.kept_stock(bucket)?;
        self.refill(bucket);
        let size = self.stock_size(bucket);
        let idle_at = self.borrowed_mut(bucket).used_at.plus(IN_USE_MS);
        if idle_at <= now {
            self.return_to_global(bucket, self.unlent(bucket).saturating_sub(size), 0);
        }

        let refilling = if self.refills_stock(bucket) { self.unrefilled(bucket) } else { 0 };
        let held = self.unlent(bucket) + refilling;
        let is_short = held < size - size / MISSING_DIVISOR;
        let is_expired = self.stocks()?.is_expired;
        let missing = if is_short && paused_until <= now && !is_expired { size - held } else { 0 };
        let can_expire = self.accounts.is_rolling(bucket) && !is_expired;
        let expiring = if can_expire { held.saturating_sub(self.advance_of(bucket).amount) } else { 0 };

        let lease_ahead_at = self.lease_ahead_at(bucket);
        let stock = self.stock_mut(bucket)?;
        let retry_at = (is_short || refilling > 0).then(|| now.plus(stock.pause_ms));
        stock.pause_ms = stock.pause_ms.saturating_mul(2);
        let later = [idle_at, lease_ahead_at].into_iter().filter(|at| now < *at);
        let check_at = later.chain(retry_at).fold(stock.until, Timestamp::min);
        self.schedule_stock_check(bucket, check_at);
        self.lease_ahead(bucket);
        Some(StockRequest { missing, reservation, expiring })
    }

    pub(super) fn schedule_stock_check(&mut self, bucket: BucketIndex, at: Timestamp) {
        let Some(stocks) = self.stocks_mut() else { return };
        let Some(stock) = stocks.buckets.get_mut(&bucket) else { return };
        stocks.checks.remove(&(stock.check_at, bucket));
        stocks.checks.insert((at, bucket));
        stock.check_at = at;
    }

    /// Has the next report look at the stocks that are due.
    pub(in crate::quota_state) fn check_stocks(&mut self, notifications: &mut Vec<LeaseNotification>) {
        for _ in 0..MAX_CHECKS_PER_TICK {
            let now = self.now;
            let Some(stocks) = self.stocks_mut() else { return };
            let Some(&(at, bucket)) = stocks.checks.first().filter(|(at, _)| *at <= now) else { return };
            stocks.checks.remove(&(at, bucket));
            self.mark_changed(bucket);
            self.recall_expired_stock(bucket, notifications);
        }
    }

    /// Has a closing group's next reports return all stocks.
    pub(super) fn end_stocks(&mut self) {
        let borrower = self.borrower_mut();
        borrower.changed.extend(borrower.extension.iter().flat_map(|own| own.stocks.buckets.keys()));
    }

    /// Drops the stock of a bucket that has closed.
    pub(super) fn forget_stock(&mut self, bucket: BucketIndex) {
        if let Some(stocks) = self.stocks_mut()
            && let Some(stock) = stocks.buckets.remove(&bucket)
        {
            stocks.checks.remove(&(stock.check_at, bucket));
        }
    }
}
