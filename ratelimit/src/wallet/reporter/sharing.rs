//! Decides when a local bucket uses standing shares instead of ordinary leases, and how large they should be. See
//! `quota_state::shares`. A local bucket switches when requests keep waiting for a bucket that refills within seconds,
//! and switches back when it is idle or its share is too small for a request.
//!
//! If the bucket is too small to give every node a share for one request, a share that waits for a rare request starves
//! other nodes. Then only a node with about one request per refill keeps a share.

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
/// If the share cannot pay for a request for this long, ordinary leases are used for `PAUSE_MS`. The first time applies
/// if the leader has promised enough and is still collecting it.
const GIVE_UP_MS: (u64, u64) = (5_000, 1_000);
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
    /// It starts at the next chance before `start_before`, but not before `paused_until`.
    Off {
        waited_at: Option<NodeTime>,
        start_before: NodeTime,
        paused_until: NodeTime,
    },
    On(Box<DemandHistory>),
}

/// The demand for a local bucket that uses shares.
#[derive(Debug)]
pub(super) struct DemandHistory {
    refill: Refill,
    fill_ms: u64,
    /// The amounts that earlier leases paid for and that were refused for overload.
    earlier: Amount,
    /// Past totals of all amounts that requests asked for, oldest first.
    history: VecDeque<(NodeTime, Amount)>,
    /// The size to ask for, and when demand last justified it.
    wanted: (Amount, NodeTime),
    /// The size of the share that pays for requests now, and what was asked for.
    last_share: Option<(Amount, Amount)>,
    /// Since when no share has been large enough for a request.
    too_small_since: Option<NodeTime>,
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

    /// Records that a request has begun to wait.
    pub(super) fn note_wait(&mut self, now: NodeTime) {
        let fill_ms = self.local_bucket.terms().refill.fast_fill_ms().filter(|_| !self.is_divisible());
        let busy_ms = fill_ms.map_or(BUSY_MS, |fill_ms| max_request_interval_ms(fill_ms).min(BUSY_MS));
        if let Sharing::Off { waited_at, start_before, .. } = &mut self.sharing
            && waited_at.replace(now).is_some_and(|before| now.since(before) < busy_ms)
        {
            *start_before = now.plus(BUSY_MS);
        }
    }

    /// Records that others hold the rest of the bucket. Returns whether the local bucket will ask for a share instead.
    pub(super) fn note_contention(&mut self, now: NodeTime) -> bool {
        if let (Sharing::Off { start_before, .. }, Refill::EverySecond) =
            (&mut self.sharing, self.local_bucket.terms().refill)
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
        let wanted = (self.backlog.max(1), now);
        let demand = DemandHistory {
            refill,
            fill_ms,
            earlier: 0,
            history,
            wanted,
            last_share: None,
            too_small_since: None,
        };
        self.sharing = Sharing::On(Box::new(demand));
        self.local_bucket.clear_denials();
        self.next = NextLease::NotBefore(now);
        if refill != Refill::EverySecond {
            self.current_mut().start_share(wanted.0);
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
        if let (Sharing::On(demand), Some(share)) = (&mut self.sharing, &tracked.share) {
            demand.last_share = Some((tracked.capacity(), share.asked.0));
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
            Ok(wanted) if is_valid => wanted,
            stopped => {
                self.stop_sharing(stopped.err().unwrap_or(now));
                return true;
            }
        };
        for tracked in &mut self.leases {
            if let Some(share) = tracked.share.as_mut().filter(|share| share.wanted > 0) {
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

    /// Returns the size to ask for or, if sharing should stop, the time until which it should pause.
    fn measure_demand(&mut self, now: NodeTime) -> Result<Amount, NodeTime> {
        let current = self.current();
        let first = self.first_waiting();
        let backlog = self.backlog;
        let used_at = self.used_at;
        let taken = current.taken();
        let held = current.handle.balance.lease.parts().held().unwrap_or(0);
        let request = self.request_size();
        let is_divisible = self.is_divisible();
        let shares = || self.leases.iter().filter(|tracked| tracked.is_share());
        let is_too_small = !shares().any(|tracked| tracked.capacity() >= request);
        let sizes = shares().filter_map(|tracked| tracked.share.as_ref()?.size);
        let timeout_ms =
            if sizes.max().is_some_and(|size| size < request) { GIVE_UP_MS.1 } else { GIVE_UP_MS.0 };
        let Sharing::On(demand) = &mut self.sharing else { return Err(now) };
        demand.too_small_since = is_too_small.then(|| demand.too_small_since.unwrap_or(now));
        // Ordinary leases have priority in a rolling bucket, but come too late for a window that is shared ahead.
        let may_give_up = first > 0 && demand.refill != Refill::EverySecond;
        if may_give_up && demand.too_small_since.is_some_and(|since| now.since(since) > timeout_ms) {
            return Err(now.plus(PAUSE_MS));
        }
        let (asked, elapsed_ms) = demand.record(taken.saturating_add(backlog), now);
        let steady_requests = (elapsed_ms / max_request_interval_ms(demand.fill_ms)).max(MIN_STEADY_REQUESTS);
        let is_wasteful = !is_divisible && asked / request < steady_requests;
        if backlog == 0 && held == 0 && (is_wasteful || now.since(used_at) >= BUSY_MS.max(demand.fill_ms)) {
            return Err(now);
        }
        // 10 % above the measured rate. The rounding keeps one request per refill at a size of 1.
        let per_fill =
            |amount: Amount, ms: u64| u128::from(amount) * u128::from(demand.fill_ms) * 100 / u128::from(ms);
        let hundredths = per_fill(asked, elapsed_ms.max(1_000)) * 11 / 10 + per_fill(backlog, CATCH_UP_MS);
        let size = Amount::try_from((hundredths + 85) / 100).unwrap_or(MAX_AMOUNT);
        // In-flight requests occupy a rolling share, but not the share of a later window.
        let occupied = if demand.refill == Refill::EverySecond { 0 } else { held };
        let size = size.saturating_add(occupied).clamp(request.min(MAX_AMOUNT), MAX_AMOUNT);
        let (wanted, at) = demand.wanted;
        if size > wanted || now.since(at) >= SHRINK_AFTER_MS {
            demand.wanted = (size, now);
        } else if size > wanted - wanted.div_ceil(8) {
            demand.wanted.1 = now;
        }
        Ok(demand.wanted.0)
    }

    /// Records the leader's response for a share.
    pub(super) fn set_share_size(&mut self, lease: usize, size: Amount, asked: Amount) {
        let tracked = &mut self.leases[lease];
        if let (Sharing::On(demand), Role::Current) = (&mut self.sharing, tracked.role) {
            demand.last_share = Some((size, asked));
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
        let (size, _) = demand.last_share.filter(|(size, asked)| 0 < *size && size < asked)?;
        let (asked, elapsed_ms) = demand.record(taken.saturating_add(backlog), now);
        let time_for = |amount: Amount| amount.saturating_mul(demand.fill_ms) / size;
        // A queue absorbs a burst, but under sustained overload it would only delay every request.
        let excess_ms = time_for(asked).saturating_sub(elapsed_ms);
        let is_overloaded = excess_ms > MAX_QUEUE_MS || excess_ms > 0 && time_for(backlog) > MAX_QUEUE_MS;
        let wait_ms = time_for(backlog.saturating_add(amount));
        if backlog == 0 || !is_overloaded || elapsed_ms < WARM_UP_MS {
            return None;
        }
        demand.earlier = demand.earlier.saturating_add(amount);
        Some(wait_ms.max(1))
    }

    /// The start of each upcoming one-second window that has no share yet, and the size to ask for.
    pub(super) fn windows_to_request(&self, now: NodeTime) -> Vec<(Timestamp, Amount)> {
        let demand = self.share_demand().filter(|demand| demand.refill == Refill::EverySecond);
        let Some((demand, at)) = demand.zip(self.current().handle.shared.cluster_time(now)) else {
            return Vec::new();
        };
        let leases = self.leases.iter().filter(|tracked| tracked.role != Role::Ended);
        let covered = leases.filter_map(|tracked| Some(tracked.window?.end.0)).max().unwrap_or(0);
        let starts = (covered.max((at.0 + 1).next_multiple_of(1_000))..=at.0 + LEAD_MS).step_by(1_000);
        starts.map(|start| (Timestamp(start), demand.wanted.0)).collect()
    }

    /// When the shares next need attention.
    pub(super) fn shares_due_at(&self, now: NodeTime) -> Option<NodeTime> {
        let fill_ms = self.share_demand()?.fill_ms;
        let refill = self.current().next_refill(fill_ms, now).unwrap_or(NodeTime(u64::MAX));
        Some(refill.clamp(now.plus(MIN_REFILL_MS), now.plus(SAMPLE_MS)))
    }
}

impl DemandHistory {
    /// Records the amount that the current lease has paid for or is owed. Returns the recent demand and its duration.
    fn record(&mut self, current: Amount, now: NodeTime) -> (Amount, u64) {
        let total = self.earlier.saturating_add(current);
        if self.history.back().is_none_or(|(at, _)| now.since(*at) >= SAMPLE_MS) {
            self.history.push_back((now, total));
        }
        while self.history.get(1).is_some_and(|(at, _)| now.since(*at) >= HISTORY_MS) {
            self.history.pop_front();
        }
        let (since, before) = self.history[0];
        (total.saturating_sub(before), now.since(since))
    }
}

/// The longest interval between requests at which they use most of a share for one request.
const fn max_request_interval_ms(fill_ms: u64) -> u64 {
    fill_ms + fill_ms / 5 + 1
}

/// Whether a share has news for the leader, or has to remind it of what it lacks.
pub(super) fn is_item_due(tracked: &TrackedLease, now: NodeTime) -> bool {
    let Some(share) = &tracked.share else { return false };
    let (asked, asked_at) = share.asked;
    let lacks = tracked.capacity() < share.wanted;
    let has_news = share.refilled > 0 || lacks || share.wanted != asked;
    share.wanted == 0
        || asked == 0
        || tracked.recalled
        || lacks && share.wanted > asked + asked / 8
        || tracked.totals().returned != tracked.reported.returned
        || tracked.totals().settled != tracked.reported.settled + share.refilled
        || has_news && now.since(asked_at) >= REPORT_MS
}
