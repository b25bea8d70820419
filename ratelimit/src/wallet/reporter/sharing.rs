//! Decides when a local bucket uses standing shares instead of ordinary leases, and how large they should be. See
//! `quota_state::shares`. A local bucket switches when requests keep waiting for a bucket that refills within seconds,
//! and switches back when it is idle or its share is too small for a request.
//!
//! If the bucket is too small to give every node a share for one request, a share that waits for a rare request starves
//! other nodes. Then only a node with about one request per refill keeps a share.
//!
//! There are two kinds of share. The node refills the share of a rolling bucket by itself. With `Refill::EverySecond`,
//! it gets a separate share of each window in advance. An *item* is the entry for one lease in a batch to the leader.

use std::collections::VecDeque;

use super::local_bucket_state::{LocalBucketState, NextLease};
use super::tracked::{Role, TrackedLease};
use crate::budget::Enforcement;
use crate::time::{NodeTime, Timestamp};
use crate::unit::{Amount, MAX_AMOUNT};
use crate::window::Refill;

/// A second wait within this time starts sharing, and this long without a request ends it.
const BUSY_MS: u64 = 3_000;
/// Fewer requests than this say nothing about their rate.
const MIN_STEADY_REQUESTS: u64 = 2;
/// Demand is averaged over this time, in samples of `SAMPLE_MS`.
const HISTORY_MS: u64 = 8_000;
const SAMPLE_MS: u64 = 250;
/// A share is sized to serve its waiting requests within this time, on top of new ones.
const CATCH_UP_MS: u64 = 2_000;
/// The wanted size shrinks only after demand has been lower for this long.
const SHRINK_AFTER_MS: u64 = 2_000;
/// If the cluster has no larger share to give, requests that would wait longer than this are refused.
const MAX_QUEUE_MS: u64 = 3_000;
/// The time that shares need to reach their sizes. Until then, a small share does not indicate overload.
const WARM_UP_MS: u64 = 5_000;
/// Sharing pauses if the leader has promised too small a share for one request for this long.
const GIVE_UP_ON_SMALL_SHARE_MS: u64 = 1_000;
/// Sharing pauses if the leader has promised enough, but has been collecting it for this long.
const GIVE_UP_ON_PROMISE_MS: u64 = 5_000;
/// How long ordinary leases are used when sharing pauses.
const PAUSE_MS: u64 = 10_000;
/// Shares of one-second windows are requested this long ahead, which leaves time to move them between regions.
const LEAD_MS: u64 = 4_000;
/// The interval between items for a share that has something to report.
const REPORT_MS: u64 = 1_000;
/// Min time between two refills of a share.
const MIN_REFILL_MS: u64 = 10;

/// Whether a local bucket uses shares.
#[derive(Debug)]
pub(super) enum Sharing {
    /// The local bucket uses ordinary leases.
    Off {
        /// When a request last began to wait.
        waited_at: Option<NodeTime>,
        /// Sharing starts at the next chance before this time.
        start_before: NodeTime,
        /// Sharing does not start before this time.
        paused_until: NodeTime,
    },
    /// The local bucket uses shares.
    On(Box<DemandHistory>),
}

/// The demand for a local bucket that uses shares.
#[derive(Debug)]
pub(super) struct DemandHistory {
    refill: Refill,
    /// The time in which the bucket refills completely.
    fill_ms: u64,
    /// The amounts that earlier leases paid for and that were refused for overload.
    earlier: Amount,
    /// Past totals of all amounts that requests asked for, oldest first.
    history: VecDeque<(NodeTime, Amount)>,
    /// The size to ask for.
    wanted: Amount,
    /// When demand last justified `wanted`.
    justified_at: NodeTime,
    /// The share that pays for requests now.
    last_share: Option<GrantedShare>,
    /// Since when no share has been large enough for a request.
    too_small_since: Option<NodeTime>,
}

/// The size of a share, and the size that was asked for.
#[derive(Clone, Copy, Debug)]
struct GrantedShare {
    size: Amount,
    asked: Amount,
}

/// What requests have asked for in the last `elapsed_ms`.
#[derive(Clone, Copy)]
struct RecentDemand {
    asked: Amount,
    elapsed_ms: u64,
}

/// What the recent demand calls for.
enum ShareDecision {
    /// Ask for a share of this size.
    Want(Amount),
    /// Use ordinary leases, at least until this time.
    StopUntil(NodeTime),
}

impl Sharing {
    pub(super) const fn paused_until(at: NodeTime) -> Self {
        Self::Off { waited_at: None, start_before: NodeTime(0), paused_until: at }
    }
}

impl LocalBucketState {
    const fn share_demand(&self) -> Option<&DemandHistory> {
        if let Sharing::On(demand) = &self.sharing { Some(demand) } else { None }
    }

    pub(super) const fn is_sharing(&self) -> bool {
        self.share_demand().is_some()
    }

    /// Whether this node refills the current lease.
    pub(super) fn is_refilling(&self) -> bool {
        self.share_demand().is_some_and(|demand| demand.refill != Refill::EverySecond)
    }

    /// Records that a request has begun to wait. A second wait soon after the first makes sharing due.
    pub(super) fn note_wait(&mut self, now: NodeTime) {
        let busy_ms = match self.local_bucket.terms().refill.fast_fill_ms() {
            Some(fill_ms) if !self.is_divisible() => max_request_interval_ms(fill_ms).min(BUSY_MS),
            Some(_) | None => BUSY_MS,
        };
        let Sharing::Off { waited_at, start_before, .. } = &mut self.sharing else { return };
        if waited_at.is_some_and(|before| now.since(before) < busy_ms) {
            *start_before = now.plus(BUSY_MS);
        }
        *waited_at = Some(now);
    }

    /// Records that others hold the rest of the bucket, which makes sharing due at once in one-second windows. Returns
    /// whether the local bucket will ask for a share instead of retrying.
    pub(super) fn note_contention(&mut self, now: NodeTime) -> bool {
        if self.local_bucket.terms().refill == Refill::EverySecond
            && let Sharing::Off { start_before, .. } = &mut self.sharing
        {
            *start_before = now.plus(BUSY_MS);
        }
        self.should_start_sharing(now)
    }

    fn should_start_sharing(&self, now: NodeTime) -> bool {
        let Sharing::Off { start_before, paused_until, .. } = self.sharing else { return false };
        (paused_until..start_before).contains(&now) && self.current().id().is_some() && self.can_share(now)
    }

    fn bucket_capacity(&self) -> Amount {
        let terms = self.local_bucket.terms();
        if let Refill::Rolling { burst, .. } = terms.refill { burst } else { terms.limit }
    }

    /// Whether every node of the cluster can have a share for one request.
    fn is_divisible(&self) -> bool {
        self.request_size().saturating_mul(self.current().handle.shared.node_count())
            <= self.bucket_capacity()
    }

    /// Whether a share is possible: the budget is strict and refills within seconds, the first waiter fits into the
    /// bucket, and the wallet has shares enabled (it then has the cluster time) and is not shutting down.
    fn can_share(&self, now: NodeTime) -> bool {
        let terms = self.local_bucket.terms();
        let shared = &self.current().handle.shared;
        terms.enforcement == Enforcement::Strict
            && terms.refill.fast_fill_ms().is_some()
            && self.first_waiting() <= self.bucket_capacity()
            && shared.cluster_time(now).is_some()
            && !shared.is_draining()
    }

    /// Starts sharing if that is due. No batch may be in flight.
    pub(super) fn start_sharing(&mut self, now: NodeTime) {
        if !self.should_start_sharing(now) {
            return;
        }
        let refill = self.local_bucket.terms().refill;
        let fill_ms = refill.fast_fill_ms().unwrap_or(1);
        let history = [(now, self.current().taken() + self.backlog)].into();
        let wanted = self.backlog.max(1);
        let demand = DemandHistory {
            refill,
            fill_ms,
            earlier: 0,
            history,
            wanted,
            justified_at: now,
            last_share: None,
            too_small_since: None,
        };
        self.sharing = Sharing::On(Box::new(demand));
        self.local_bucket.clear_denials();
        self.next = NextLease::NotBefore(now);
        if refill != Refill::EverySecond {
            self.current_mut().start_share(wanted);
            self.current().handle.balance.set_refilled(true);
        }
    }

    /// Returns to ordinary leases for a while, because the leader has rejected an item.
    pub(super) fn pause_sharing(&mut self, now: NodeTime) {
        self.stop_sharing(now.plus(PAUSE_MS));
    }

    /// Returns to ordinary leases until `paused_until` at least.
    pub(super) fn stop_sharing(&mut self, paused_until: NodeTime) {
        if !self.is_sharing() {
            return;
        }
        self.sharing = Sharing::paused_until(paused_until);
        for tracked in &mut self.leases {
            if tracked.role == Role::Next && tracked.is_share() {
                tracked.role = Role::Ended;
            }
            tracked.end_share();
        }
    }

    /// Keeps the demand that the current lease has served, before it is retired.
    pub(super) fn retire_share(&mut self) {
        let taken = self.current().taken();
        if self.is_refilling() {
            self.stop_sharing(NodeTime(0));
        } else if let Sharing::On(demand) = &mut self.sharing {
            demand.earlier = demand.earlier.saturating_add(taken);
        }
    }

    /// Ends the share of a window that has begun, because its size is now final.
    pub(super) fn finalize_share(&mut self, tracked: &mut TrackedLease) {
        if let Sharing::On(demand) = &mut self.sharing
            && let Some(share) = &tracked.share
        {
            demand.last_share = Some(GrantedShare { size: tracked.capacity(), asked: share.asked });
        }
        tracked.end_share();
    }

    /// Refills and resizes the shares. Returns whether the leader should be told something now.
    pub(super) fn maintain_shares(&mut self, now: NodeTime) -> bool {
        let Some(&DemandHistory { refill, fill_ms, .. }) = self.share_demand() else { return false };
        let is_valid = self.can_share(now) && self.local_bucket.terms().refill == refill;
        if is_valid && self.is_refilling() {
            self.current_mut().refill_share(fill_ms, now);
        }

        let wanted = match self.measure_demand(now) {
            ShareDecision::Want(wanted) if is_valid => wanted,
            ShareDecision::Want(_) => {
                self.stop_sharing(now);
                return true;
            }
            ShareDecision::StopUntil(until) => {
                self.stop_sharing(until);
                return true;
            }
        };

        for tracked in &mut self.leases {
            if let Some(share) = &mut tracked.share
                && share.wanted > 0
            {
                share.wanted = wanted;
            }
            tracked.trim_share();
        }
        self.leases.iter().any(|tracked| is_item_due(tracked, now))
            || !self.windows_to_request(now).is_empty()
    }

    /// The size of the first waiting request or, if that is smaller, of the latest one.
    pub(super) fn request_size(&self) -> Amount {
        self.first_waiting().max(self.current().handle.balance.typical()).max(1)
    }

    /// Samples the demand, and decides whether to go on sharing and with what size.
    fn measure_demand(&mut self, now: NodeTime) -> ShareDecision {
        let current = self.current();
        let has_waiter = self.first_waiting() > 0;
        let backlog = self.backlog;
        let unused_ms = now.since(self.used_at);
        let taken = current.taken();
        let held = current.handle.balance.lease.parts().held().unwrap_or(0);
        let request = self.request_size();
        let is_divisible = self.is_divisible();
        let is_too_small = !self.shares().any(|tracked| tracked.capacity() >= request);
        let give_up_ms = self.give_up_ms(request);
        let Sharing::On(demand) = &mut self.sharing else { return ShareDecision::StopUntil(now) };

        // Give up if no share can pay for a waiting request. Ordinary leases have priority in a rolling bucket, but
        // come too late for a window that is shared ahead.
        if is_too_small {
            let since = *demand.too_small_since.get_or_insert(now);
            if has_waiter && demand.refill != Refill::EverySecond && now.since(since) > give_up_ms {
                return ShareDecision::StopUntil(now.plus(PAUSE_MS));
            }
        } else {
            demand.too_small_since = None;
        }

        // Stop if the share is idle, or if its rare requests keep other nodes from having one.
        let recent = demand.record(taken.saturating_add(backlog), now);
        let steady_requests = recent.elapsed_ms / max_request_interval_ms(demand.fill_ms);
        let is_wasteful = !is_divisible && recent.asked / request < steady_requests.max(MIN_STEADY_REQUESTS);
        let is_idle = unused_ms >= BUSY_MS.max(demand.fill_ms);
        if backlog == 0 && held == 0 && (is_wasteful || is_idle) {
            return ShareDecision::StopUntil(now);
        }

        // In-flight requests occupy a rolling share, but not the share of a later window.
        let occupied = if demand.refill == Refill::EverySecond { 0 } else { held };
        let size = demand.size_for(recent, backlog).saturating_add(occupied);
        demand.update_wanted(size.clamp(request.min(MAX_AMOUNT), MAX_AMOUNT), now);
        ShareDecision::Want(demand.wanted)
    }

    fn shares(&self) -> impl Iterator<Item = &TrackedLease> {
        self.leases.iter().filter(|tracked| tracked.is_share())
    }

    /// How long to wait for a share that can pay for a request of this size.
    fn give_up_ms(&self, request: Amount) -> u64 {
        let largest_promised = self.shares().filter_map(|tracked| tracked.share.as_ref()?.size).max();
        match largest_promised {
            Some(size) if size < request => GIVE_UP_ON_SMALL_SHARE_MS,
            Some(_) | None => GIVE_UP_ON_PROMISE_MS,
        }
    }

    /// Records the leader's response for a share.
    pub(super) fn set_share_size(&mut self, lease: usize, size: Amount, asked: Amount) {
        let tracked = &mut self.leases[lease];
        if tracked.role == Role::Current
            && let Sharing::On(demand) = &mut self.sharing
        {
            demand.last_share = Some(GrantedShare { size, asked });
        }
        if let Some(share) = &mut tracked.share {
            share.size = Some(size);
        }
        tracked.trim_share();
    }

    /// If the bucket is overloaded and a new request should not wait, returns the time that its wait would take.
    pub(super) fn refuse_overload(&mut self, amount: Amount, now: NodeTime) -> Option<u64> {
        let taken = self.current().taken();
        let backlog = self.backlog;
        let Sharing::On(demand) = &mut self.sharing else { return None };
        let share = demand.last_share?;
        if share.size == 0 || share.size >= share.asked {
            return None; // Only a share that is smaller than the node wants shows that the bucket is short.
        }

        let RecentDemand { asked, elapsed_ms } = demand.record(taken.saturating_add(backlog), now);
        let time_for = |amount: Amount| amount.saturating_mul(demand.fill_ms) / share.size;
        // `excess_ms` is how far the share has fallen behind the recent demand. A queue absorbs a burst, but under
        // sustained overload it would only delay every request.
        let excess_ms = time_for(asked).saturating_sub(elapsed_ms);
        let is_overloaded = excess_ms > MAX_QUEUE_MS || (excess_ms > 0 && time_for(backlog) > MAX_QUEUE_MS);
        let wait_ms = time_for(backlog.saturating_add(amount));
        if backlog == 0 || !is_overloaded || elapsed_ms < WARM_UP_MS {
            return None;
        }
        demand.earlier = demand.earlier.saturating_add(amount);
        Some(wait_ms.max(1))
    }

    /// The start of each upcoming one-second window that has no share yet, and the size to ask for.
    pub(super) fn windows_to_request(&self, now: NodeTime) -> Vec<(Timestamp, Amount)> {
        let Some(demand) = self.share_demand() else { return Vec::new() };
        if demand.refill != Refill::EverySecond {
            return Vec::new();
        }
        let Some(Timestamp(now_ms)) = self.current().handle.shared.cluster_time(now) else {
            return Vec::new();
        };

        let leases = self.leases.iter().filter(|tracked| tracked.role != Role::Ended);
        let covered_until_ms = leases.filter_map(|tracked| tracked.window).map(|window| window.end.0).max();
        let next_window_ms = (now_ms + 1).next_multiple_of(1_000);
        let first_ms = covered_until_ms.unwrap_or(0).max(next_window_ms);
        let starts = (first_ms..=now_ms + LEAD_MS).step_by(1_000);
        starts.map(|start| (Timestamp(start), demand.wanted)).collect()
    }

    /// When the shares next need attention.
    pub(super) fn shares_due_at(&self, now: NodeTime) -> Option<NodeTime> {
        let fill_ms = self.share_demand()?.fill_ms;
        let refill = self.current().next_refill(fill_ms, now).unwrap_or(NodeTime(u64::MAX));
        Some(refill.clamp(now.plus(MIN_REFILL_MS), now.plus(SAMPLE_MS)))
    }
}

impl DemandHistory {
    /// Records the amount that the current lease has paid for or is owed.
    fn record(&mut self, current: Amount, now: NodeTime) -> RecentDemand {
        let total = self.earlier.saturating_add(current);
        if self.history.back().is_none_or(|(at, _)| now.since(*at) >= SAMPLE_MS) {
            self.history.push_back((now, total));
        }
        while self.history.get(1).is_some_and(|(at, _)| now.since(*at) >= HISTORY_MS) {
            self.history.pop_front();
        }
        let (since, before) = self.history[0];
        RecentDemand { asked: total.saturating_sub(before), elapsed_ms: now.since(since) }
    }

    /// The share that serves 10 % more than the recent demand, and the backlog within `CATCH_UP_MS`.
    fn size_for(&self, recent: RecentDemand, backlog: Amount) -> Amount {
        let hundredths_per_fill =
            |amount: Amount, ms: u64| u128::from(amount) * u128::from(self.fill_ms) * 100 / u128::from(ms);
        let for_rate = hundredths_per_fill(recent.asked, recent.elapsed_ms.max(1_000)) * 11 / 10;
        let for_backlog = hundredths_per_fill(backlog, CATCH_UP_MS);

        // Round up from 0.15, so that one request per refill, which is 1.1 with the margin, still needs a size of only
        // 1.
        Amount::try_from((for_rate + for_backlog + 85) / 100).unwrap_or(MAX_AMOUNT)
    }

    /// Raises the wanted size at once, but lowers it only after demand has been an eighth lower for `SHRINK_AFTER_MS`.
    fn update_wanted(&mut self, size: Amount, now: NodeTime) {
        if size > self.wanted || now.since(self.justified_at) >= SHRINK_AFTER_MS {
            self.wanted = size;
            self.justified_at = now;
        } else if size > self.wanted - self.wanted.div_ceil(8) {
            self.justified_at = now;
        }
    }
}

/// The longest interval between requests at which they use most of a share for one request: a fifth more than the share
/// takes to refill.
const fn max_request_interval_ms(fill_ms: u64) -> u64 {
    fill_ms + fill_ms / 5 + 1
}

/// Whether a share has news for the leader, or has to remind it of what it lacks.
pub(super) fn is_item_due(tracked: &TrackedLease, now: NodeTime) -> bool {
    let Some(share) = &tracked.share else { return false };
    let is_ending_or_new = share.wanted == 0 || share.asked == 0;
    let is_short = tracked.capacity() < share.wanted;
    let wants_much_more = is_short && share.wanted > share.asked + share.asked / 8;
    if is_ending_or_new || tracked.recalled || wants_much_more {
        return true;
    }

    let totals = tracked.totals();
    let has_given_up_some = totals.returned != tracked.reported.returned
        || totals.settled != tracked.reported.settled + share.refilled;
    if has_given_up_some {
        return true;
    }

    let has_minor_news = share.refilled > 0 || is_short || share.wanted != share.asked;
    has_minor_news && now.since(share.asked_at) >= REPORT_MS
}
