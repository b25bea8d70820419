//! Refuses a new request at once if the node's share cannot keep up with the demand. A queue absorbs a burst, but under
//! sustained overload it would only delay every request. `Reporter::enqueue` checks this before it queues a request.
//!
//! A share of size `n` serves `n` units per *fill time* (`fill_ms`). The *backlog* is the amount that requests are
//! waiting for.

use super::exact::patience_ms;
use super::local_bucket_state::LocalBucketState;
use super::share_size::RecentDemand;
use super::wait_queue::QueueDelay;
use crate::time::NodeTime;
use crate::unit::Amount;
use crate::window::SECOND_MS;

/// If the cluster has no larger share to give, requests that would wait longer than this are refused.
/// Larger: overload delays every request. Smaller: bursts that a queue would absorb are refused.
const MAX_QUEUE_MS: u64 = 3_000;
/// The time that shares need to reach their sizes. Larger: overload, or a share that never arrives, is noticed late.
/// Smaller: requests are refused while the leader still recalls.
pub(super) const WARM_UP_MS: u64 = 5_000;

impl LocalBucketState {
    /// Decides whether to refuse a new request for `amount`. For a refusal, returns how many milliseconds the request
    /// would have waited. `None` means that the request may be queued.
    pub(super) fn refuse_overload(
        &mut self,
        amount: Amount,
        now: NodeTime,
        round_trip_ms: u64,
    ) -> Option<u64> {
        if self.local_bucket.is_home() && self.is_sharing() {
            return self.refuse_at_home(amount, now, round_trip_ms);
        }
        let taken = self.current().taken();
        let backlog = self.backlog;
        if self.max_small_backlog().is_some_and(|max| backlog > 0 && backlog.saturating_add(amount) > max) {
            if let Some(state) = &mut self.share_state {
                state.sizer.add_past_demand(amount);
            }
            let terms = self.local_bucket.terms();
            return Some(terms.refill.fast_fill_ms()?.div_ceil(terms.capacity().max(1)));
        }
        let Some(state) = &mut self.share_state else { return None };
        let share = state.current_share?;
        // A share that is as large as the node asked for shows no overload. An empty one has no rate to compute with.
        if share.size >= share.asked || share.size == 0 {
            return None;
        }

        let recent = state.sizer.sample(taken.saturating_add(backlog), now);
        let rate = ShareRate { size: share.size, fill_ms: state.fill_ms };
        let is_warming_up = recent.elapsed_ms < WARM_UP_MS;
        // With only one request in the queue, a small share would often be idle until the next one arrives.
        let is_queue_short = backlog <= amount;
        if is_warming_up || is_queue_short || !rate.is_overloaded(recent, backlog, amount) {
            return None;
        }
        // The refused request still counts as demand, although it never takes from the share.
        state.sizer.add_past_demand(amount);
        Some(rate.ms_to_serve(backlog.saturating_add(amount)).max(1))
    }

    /// Like `refuse_overload`, at a small limit's home. Under overload it decides like one counter, which has no queue.
    fn refuse_at_home(&mut self, amount: Amount, now: NodeTime, round_trip_ms: u64) -> Option<u64> {
        let capacity = self.local_bucket.terms().capacity().max(1);
        let recent = self.sample_share_demand(now)?;
        let fill_ms = self.share_state.as_deref()?.fill_ms;
        let rate = ShareRate { size: capacity, fill_ms };
        let current = self.current();
        let wait_ms = if self.has_rolling_share() {
            current.next_refill(fill_ms, now).map_or(0, |at| at.since(now)) + rate.ms_to_serve(self.backlog)
        } else {
            current.handle.balance.until().since(now) + self.backlog / capacity * fill_ms
        };

        let is_overloaded = rate.ms_to_serve(recent.amount()) > recent.elapsed_ms + fill_ms;
        let state = self.share_state.as_deref_mut()?;
        let has_whole_limit = state.current_share.is_some_and(|share| share.size >= capacity);
        // A bucket of one request has no room for the difference between near and distant callers' latencies.
        let patience_ms = patience_ms(if capacity == 1 { round_trip_ms } else { 0 });
        let max_wait_ms = if is_overloaded && has_whole_limit { patience_ms } else { MAX_QUEUE_MS };
        if wait_ms <= max_wait_ms {
            return None;
        }
        state.sizer.add_past_demand(amount);
        Some(wait_ms)
    }

    /// The most that may wait for a small, fast limit that this node's region counts: what it serves in about a second.
    /// `None` for any other bucket.
    fn max_small_backlog(&self) -> Option<Amount> {
        let terms = self.local_bucket.terms();
        let fill_ms = terms.refill.fast_fill_ms()?;
        let is_small = terms.is_too_small_to_divide(self.current().handle.shared.node_count());
        if !is_small || !(self.has_stock() || self.has_regional_lender()) {
            return None;
        }
        if self.queue_delay == QueueDelay::Refill {
            return Some(0);
        }
        let refills = (terms.capacity().saturating_mul(SECOND_MS) / fill_ms.max(SECOND_MS)).max(1);
        Some(if self.is_sharing() { refills } else { terms.capacity() })
    }
}

/// The rate at which a share serves requests: `size` units per `fill_ms`. The size is never 0.
#[derive(Clone, Copy)]
struct ShareRate {
    size: Amount,
    fill_ms: u64,
}

impl ShareRate {
    /// Whether the share is far behind the recent demand, or is behind it and also has a long queue.
    fn is_overloaded(self, recent: RecentDemand, backlog: Amount, request_size: Amount) -> bool {
        // Shares are whole numbers of requests, and leftover requests move to the nodes with the longest queues. So the
        // delays are estimated for a share that is larger by one request.
        let best_case = Self { size: self.size.saturating_add(request_size), ..self };
        // For example, a share that needs 12 s to serve the demand of the last 8 s is 4 s behind.
        let behind_ms = best_case.ms_to_serve(recent.amount()).saturating_sub(recent.elapsed_ms);
        if behind_ms > MAX_QUEUE_MS {
            return true;
        }
        let is_behind = self.ms_to_serve(recent.amount()) > recent.elapsed_ms;
        is_behind && best_case.ms_to_serve(backlog) > MAX_QUEUE_MS
    }

    const fn ms_to_serve(self, amount: Amount) -> u64 {
        amount.saturating_mul(self.fill_ms) / self.size
    }
}
