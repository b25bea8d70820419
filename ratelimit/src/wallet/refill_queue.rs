//! Bounds the requests that wait for a rolling limit on requests to refill.
//!
//! A running request gives nothing of such a limit back when it ends, so only refills can serve those that wait. A node
//! lets as many wait as its equal part of the refills can serve in time. The others would only be refused later.

use std::sync::Arc;

use super::local_bucket::LocalBucket;
use super::sync::Ordering;
use crate::budget::Budget;
use crate::time::NodeTime;
use crate::unit::{Amount, Unit};
use crate::window::{Refill, Window};

/// A request's place among those that wait for a refill. Dropping it frees the place.
#[derive(Debug)]
pub struct RefillWaiter(Arc<LocalBucket>);

/// Whether a request that found the rest of a bucket in use should wait.
#[derive(Debug)]
pub enum RefillWait {
    /// It should, because more than refills may serve it.
    Unbounded,
    /// It should, and has this place meanwhile.
    Queued(RefillWaiter),
    /// It should not.
    Refused {
        /// The next refill is at most this far away.
        retry_ms: u64,
    },
}

impl LocalBucket {
    /// Decides whether a request waits up to `wait_ms`. `budget` has this bucket's own limit.
    pub fn wait_for_refill(self: &Arc<Self>, budget: &Budget, wait_ms: u64, now: NodeTime) -> RefillWait {
        // Without a denial, the leader is only late, and the rest may be unused.
        if !self.has_denials(now) {
            return RefillWait::Unbounded;
        }
        let node_count = self.current.load().shared.node_count();
        let Some(rate) = RefillRate::of(budget) else { return RefillWait::Unbounded };

        let ahead = self.refill_waiters.fetch_add(1, Ordering::Relaxed);
        let waiter = RefillWaiter(Arc::clone(self));
        if ahead < rate.max_waiters(wait_ms, node_count) {
            RefillWait::Queued(waiter)
        } else {
            RefillWait::Refused { retry_ms: rate.period_ms.div_ceil(rate.limit) }
        }
    }
}

impl Drop for RefillWaiter {
    fn drop(&mut self) {
        self.0.refill_waiters.fetch_sub(1, Ordering::Relaxed);
    }
}

/// `limit` requests per `period_ms`. Neither is 0.
#[derive(Clone, Copy)]
struct RefillRate {
    limit: Amount,
    period_ms: u64,
}

impl RefillRate {
    /// `None` if a wait does not depend on refills alone.
    fn of(budget: &Budget) -> Option<Self> {
        let Window::Rolling(rolling) = &budget.window else { return None };
        let counts_requests = budget.unit == Unit::Requests && !budget.has_slots();
        // Shares and exact leases bound their own queues.
        let is_fast = Refill::of(budget).is_fast_rolling();
        let applies = counts_requests && !is_fast && budget.limit > 0;
        applies.then_some(Self { limit: budget.limit, period_ms: rolling.period_ms.max(1) })
    }

    /// A node's part of the refills within `wait_ms`. If there is any refill, one request may wait for it.
    fn max_waiters(self, wait_ms: u64, node_count: u64) -> u64 {
        let refills = self.limit.saturating_mul(wait_ms) / self.period_ms;
        (refills / node_count.max(1)).max(refills.min(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::budget::{Enforcement, OnExhausted};
    use crate::selector::BudgetSelector;
    use crate::window::Rolling;

    #[test]
    fn as_many_requests_wait_as_the_refills_can_serve() {
        #[rustfmt::skip]
        let rows = [
            // name                 unit               limit  period_s  nodes  waiters    why
            ("b",                   Unit::Requests,    60,    60,       1,     Some(5),   "one refill per second"),
            ("b",                   Unit::Requests,    60,    60,       2,     Some(2),   "each node has its part"),
            ("b",                   Unit::Requests,    60,    60,       9,     Some(1),   "but at least one"),
            ("b",                   Unit::Requests,    60,    3_600,    1,     Some(0),   "no refill in time"),
            ("b",                   Unit::Requests,    60,    1,        1,     None,      "shares decide"),
            ("b",                   Unit::TotalTokens, 60,    60,       1,     None,      "unused tokens come back"),
            ("Consumer/a/at-once",  Unit::Requests,    60,    60,       1,     None,      "slots come back"),
        ];
        for (name, unit, limit, period_s, nodes, waiters, why) in rows {
            let budget = Budget {
                name: name.to_owned(),
                covers: BudgetSelector::default(),
                per: Vec::new(),
                limit,
                unit,
                window: Window::Rolling(Rolling { period_ms: period_s * 1_000, burst: limit }),
                enforcement: Enforcement::Strict,
                on_exhausted: OnExhausted::Refuse,
            };
            let rate = RefillRate::of(&budget);
            assert_eq!(rate.map(|rate| rate.max_waiters(5_000, nodes)), waiters, "{why}");
        }
    }
}
