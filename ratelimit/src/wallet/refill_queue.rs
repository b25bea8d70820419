//! Orders and bounds the requests that wait for a rolling bucket whose rest is in use.
//!
//! A request waits only if the queue ahead of it can be served in time, and asks the wallet only when its turn has
//! come. Otherwise newer requests would take each refill, and it would be refused after its whole wait.

use std::sync::Arc;
// These values never decide whether an amount may be spent, so the model checker need not track them.
use std::sync::atomic::{AtomicU64, Ordering};

use super::local_bucket::LocalBucket;
use crate::budget::Budget;
use crate::time::NodeTime;
use crate::unit::{Amount, Unit};
use crate::window::{Refill, Window};

/// The part of a wait that is left for the reports which let a refill begin and reach the node.
/// Larger: requests are refused that could be served. Smaller: the last in the queue is refused after its wait.
const MARGIN_MS: u64 = 1_000;

/// After a refusal under a limit on requests, no request joins the queue for this long.
/// Larger: a request after a burst is refused although it could be served. Smaller: waiters lose to other nodes.
const OVERLOAD_MS: u64 = 2_000;

/// The expected costs of all requests that have ever joined and left a local bucket's queue. Both totals wrap.
#[derive(Debug, Default)]
pub(super) struct RefillQueue {
    joined: AtomicU64,
    left: AtomicU64,
    /// The `NodeTime` until which a limit on requests counts as overloaded, because the queue has refused one.
    overloaded_until: AtomicU64,
}

/// A request's place in the queue. Dropping it frees the place.
#[derive(Debug)]
pub struct RefillWaiter {
    local_bucket: Arc<LocalBucket>,
    /// The value of `joined` before this request.
    place: u64,
    cost: Amount,
}

/// Whether a request that found the rest of a bucket in use should wait.
#[derive(Debug)]
pub enum RefillWait {
    /// It should, and the bucket has no queue.
    Unbounded,
    /// It should, and has this place meanwhile.
    Queued(RefillWaiter),
    /// It should not.
    Refused {
        /// The time until the queue has room for it.
        retry_ms: u64,
    },
}

/// What a node knows of a bucket in the whole cluster.
#[derive(Clone, Copy, Debug)]
pub struct RefillBalance {
    /// What the node could reserve now.
    pub available: Amount,
    /// That, and all that is leased or reserved.
    pub unspent: Amount,
}

impl LocalBucket {
    /// The expected cost of the requests that are ahead of `waiter`, or of a new request.
    pub fn queued_ahead(&self, waiter: Option<&RefillWaiter>) -> Amount {
        let queue = &self.refill_queue;
        let left = queue.left.load(Ordering::Relaxed);
        let own = waiter.filter(|waiter| std::ptr::eq(&raw const *waiter.local_bucket, self));
        let place = own.map_or_else(|| queue.joined.load(Ordering::Relaxed), |waiter| waiter.place);
        // The result is negative if later requests have left before this one.
        Amount::try_from(place.wrapping_sub(left).cast_signed()).unwrap_or(0)
    }

    /// Decides whether a request for `amount` waits up to `wait_ms`. `budget` has this bucket's own limit.
    pub fn wait_for_refill(
        self: &Arc<Self>,
        (budget, balance): (&Budget, RefillBalance),
        amount: Amount,
        wait_ms: u64,
        now: NodeTime,
    ) -> RefillWait {
        let ahead = self.queued_ahead(None);
        // Without a denial, the leader is only late, and the rest may be unused.
        if ahead == 0 && !self.has_denials(now) {
            return RefillWait::Unbounded;
        }
        let Some(rate) = RefillRate::of(budget) else { return RefillWait::Unbounded };

        let handle = self.current.load();
        // A running request gives nothing of a limit on requests back. Of other limits it may give back nearly all.
        let obtainable = if budget.unit == Unit::Requests { balance.available } else { balance.unspent };
        let refills = rate.amount_in(wait_ms.saturating_sub(MARGIN_MS)) / handle.shared.node_count().max(1);
        let missing = ahead.saturating_add(amount).saturating_sub(obtainable.saturating_add(refills));
        let can_be_first = ahead == 0 && amount <= obtainable.saturating_add(rate.amount_in(wait_ms));
        // Under a lasting overload, new requests on any node take each refill at once, so waiting serves no more.
        let overloaded_until = &self.refill_queue.overloaded_until;
        let is_overloaded = now.0 < overloaded_until.load(Ordering::Relaxed);
        if is_overloaded || (missing > 0 && !can_be_first) {
            // A region's only node keeps its queue, which spares new requests the round trip to the leader.
            if budget.unit == Unit::Requests && !handle.shared.keeps_stock() {
                overloaded_until.store(now.plus(wait_ms.min(OVERLOAD_MS)).0, Ordering::Relaxed);
            }
            return RefillWait::Refused { retry_ms: rate.ms_for(missing.max(1)) };
        }
        let cost = handle.usage.last_cost().clamp(1, amount.max(1));
        let place = self.refill_queue.joined.fetch_add(cost, Ordering::Relaxed);
        RefillWait::Queued(RefillWaiter { local_bucket: Arc::clone(self), place, cost })
    }
}

impl Drop for RefillWaiter {
    fn drop(&mut self) {
        self.local_bucket.refill_queue.left.fetch_add(self.cost, Ordering::Relaxed);
    }
}

/// `limit` per `period_ms`. Neither is 0.
#[derive(Clone, Copy)]
struct RefillRate {
    limit: Amount,
    period_ms: u64,
}

impl RefillRate {
    /// `None` if the bucket has no queue.
    fn of(budget: &Budget) -> Option<Self> {
        let Window::Rolling(rolling) = &budget.window else { return None };
        // Shares and exact leases bound their own queues.
        let is_fast = Refill::of(budget).is_fast_rolling();
        let applies = !budget.has_slots() && !is_fast && budget.limit > 0;
        applies.then_some(Self { limit: budget.limit, period_ms: rolling.period_ms.max(1) })
    }

    fn amount_in(self, ms: u64) -> Amount {
        let amount = u128::from(self.limit) * u128::from(ms) / u128::from(self.period_ms);
        Amount::try_from(amount).unwrap_or(Amount::MAX)
    }

    fn ms_for(self, amount: Amount) -> u64 {
        let ms = (u128::from(amount) * u128::from(self.period_ms)).div_ceil(u128::from(self.limit));
        u64::try_from(ms).unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
#[path = "refill_queue_test.rs"]
mod tests;
