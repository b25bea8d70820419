//! Decides when a local bucket next needs attention: when its lease counts as idle, when the next window's lease is
//! requested in advance (*prefetched*), and when its timer fires.
//!
//! Idle times are measured in *horizons*. A horizon is the time that a lease is sized to last, from 250 ms for a busy
//! local bucket to 10 s for a rarely used one.

use super::local_bucket_state::{LocalBucketState, NextLease};
use super::recall::SURPLUS_CHECK_MS;
use super::send::REPORT_MS;
use super::tracked::Role;
use crate::quota_state::{PREFETCH_DIVISOR, RECALL_RETRY_MS};
use crate::time::{NodeTime, Timestamp};

/// A failed prefetch is retried after the window's remaining time divided by this.
/// Larger: long windows retry often. Smaller: short ones end first.
const PREFETCH_RETRY_DIVISOR: u64 = 4;
/// An idle lease that cannot be returned is checked again after half its idle time, but at most this late.
/// Larger: it is returned late. Smaller: a million such leases keep the timers busy.
const MAX_IDLE_RECHECK_MS: u64 = 60_000;
/// A lease that is unused for this many horizons is returned.
/// Larger: nodes and the leader keep more leases. Smaller: repeat callers wait for a new one.
const IDLE_HORIZONS: u64 = 12;
/// The max idle time of a lease on a budget per agent session. Larger: the session's idle timeout, which starts after
/// that, ends late. Smaller: an agent waits for a lease after each pause.
const MAX_SESSION_LEASE_MS: u64 = 30_000;
/// Beyond this many local buckets, the lease of a caller who came once is returned after `SINGLE_USE_MS`.
/// Larger: such callers take more memory. Smaller: a quiet node's callers wait for a new lease too.
const CROWDED_LOCAL_BUCKETS: u32 = 10_000;
/// Larger: a crowd takes more memory. Smaller: the second request of a conversation waits for a new lease.
const SINGLE_USE_MS: u64 = 5_000;
/// A lease that is unused for this many horizons needs no successor in the next window.
/// Larger: callers who have left get leases. Smaller: slow callers wait when a window begins.
const UNUSED_HORIZONS: u64 = 2;

impl LocalBucketState {
    /// The length of `count` horizons. `round_trip_ms` is the round-trip time to the leader.
    fn horizons_ms(&self, count: u64, round_trip_ms: u64) -> u64 {
        count.saturating_mul(self.demand.horizon_ms(self.sizing(round_trip_ms)))
    }

    /// How long a lease may be unused before it is returned.
    fn release_after_ms(&self, round_trip_ms: u64) -> u64 {
        if let Some(stock_ms) = self.stock_ms() {
            return stock_ms;
        }
        let mut max_unused_ms = self.horizons_ms(IDLE_HORIZONS, round_trip_ms);
        // Indexes are reused, so a high one means that the wallet has, or had, many local buckets.
        let is_crowded = self.local_bucket.index >= CROWDED_LOCAL_BUCKETS;
        if is_crowded && self.first_used_at.is_none_or(|first| self.used_at.since(first) < SINGLE_USE_MS) {
            max_unused_ms = max_unused_ms.min(SINGLE_USE_MS);
        }
        match self.local_bucket.idle_ms() {
            // The lease of an agent session delays the bucket's idle timeout by at most a quarter.
            Some(timeout_ms) => max_unused_ms.min(timeout_ms / 4).min(MAX_SESSION_LEASE_MS),
            None => max_unused_ms,
        }
    }

    /// Whether the local bucket was used recently.
    pub(super) fn is_used(&self, now: NodeTime, round_trip_ms: u64) -> bool {
        let is_recent = now.since(self.used_at) < self.horizons_ms(UNUSED_HORIZONS, round_trip_ms);
        is_recent || self.has_stock() || !self.waiting.is_empty()
    }

    /// Whether the local bucket has been unused for long enough to return its lease.
    pub(super) fn is_idle(&self, now: NodeTime, round_trip_ms: u64) -> bool {
        now.since(self.used_at) >= self.release_after_ms(round_trip_ms) && self.waiting.is_empty()
    }

    /// When to request the next window's lease, if at all.
    pub(super) fn prefetch_at(&self) -> Option<NodeTime> {
        // In any other state, the next lease is already due, requested or held.
        let NextLease::NotBefore(not_before) = self.next else { return None };
        if self.is_sharing() {
            return None; // Shares of later windows are requested by `windows_to_request`.
        }
        let node_count = self.current().handle.shared.node_count();
        if !self.has_stock() && self.local_bucket.terms().is_too_small_to_divide(node_count) {
            return None; // An unused lease would be missing on the other nodes.
        }
        // `window` is in cluster time. `until` is when the lease ends on this node's clock.
        let window = self.current().window?;
        let until = self.current().handle.balance.until();
        let early_ms = window.end.since(window.start) / PREFETCH_DIVISOR;
        let at = NodeTime(until.0.saturating_sub(early_ms)).max(not_before);
        (window.end != Timestamp::NEVER && at < until).then_some(at)
    }

    /// The prefetch state for trying again later, if the next window's lease is not available or not needed now.
    pub(super) fn postpone_prefetch(&self, now: NodeTime) -> NextLease {
        let left_ms = self.current().handle.balance.until().since(now);
        NextLease::NotBefore(now.plus((left_ms / PREFETCH_RETRY_DIVISOR).max(REPORT_MS)))
    }

    /// When the lease becomes idle. If it is idle already but could not be returned, when to check it again. `None`
    /// without a lease.
    fn idle_check_at(&self, now: NodeTime, round_trip_ms: u64) -> Option<NodeTime> {
        self.current().id()?;
        let idle_at = self.used_at.plus(self.release_after_ms(round_trip_ms));
        let recheck_ms = (now.since(self.used_at) / 2).clamp(RECALL_RETRY_MS, MAX_IDLE_RECHECK_MS);
        Some(idle_at.max(now.plus(recheck_ms)))
    }

    /// The time of the local bucket's next timer event, which is the earliest of several candidates.
    pub(super) fn due_at(&self, now: NodeTime, round_trip_ms: u64) -> Option<NodeTime> {
        let tracked = self.current();
        let until = tracked.handle.balance.until();

        // The window ends, and the next window's lease takes over if there is one.
        let next = self.leases.iter().find(|tracked| tracked.role == Role::Next);
        let rollover = next.map(|next| next.handle.balance.from().max(until));
        let window_end = (tracked.window.is_some() && until > now).then_some(until);

        let idle = self.idle_check_at(now, round_trip_ms);

        // A lease request for a waiter, or a report of spend without a lease, is repeated.
        let needs_retry = !self.waiting.is_empty() && !self.is_sharing();
        let retry = needs_retry.then_some(self.retry_at.max(now.plus(1)));
        // `owed_at` is when that report is due.
        let unleased_report = if self.has_unleased_spend() { self.owed_at } else { None };

        // Part of the lease may be returned, after a recall or because no request has needed it.
        let surplus = (now < self.recalled_until).then(|| now.plus(SURPLUS_CHECK_MS));
        let shrink = self.shrink_check_at(round_trip_ms);

        let events = [rollover, window_end, idle, retry, unleased_report, surplus, shrink, self.return_at];
        events
            .into_iter()
            .chain([self.prefetch_at(), self.shares_due_at(now), self.stock_retry_at()])
            .flatten()
            .min()
    }
}
