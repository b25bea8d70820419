//! Keeps the shares of a local bucket up to date: refills them, decides what size to ask the leader for, and stops
//! sharing when a share is idle or too small for a request. The reporter calls `maintain_shares` on a timer and before
//! each batch. The module `sharing` starts sharing, and describes the two kinds of share.
//!
//! The *fill time* (`fill_ms`) is the time that an empty bucket needs to refill. The *backlog* is the amount that
//! requests are waiting for. A share's *capacity* is what it has been granted so far, which may be less than the *size*
//! that the leader has promised.

use super::local_bucket_state::LocalBucketState;
use super::policy::{Load, Policy};
use super::share_overload::WARM_UP_MS;
use super::share_size::{RecentDemand, SAMPLE_MS};
use super::sharing::{BUSY_MS, GrantedShare, PAUSE_MS, ShareState, max_request_interval_ms};
use super::tracked::{Role, TrackedLease};
use crate::time::{NodeTime, Timestamp};
use crate::unit::{Amount, MAX_AMOUNT};
use crate::window::{Refill, SECOND_MS};

/// Traffic counts as steady only after this many recent requests.
/// Larger: slow callers keep losing their shares. Smaller: a single request keeps one.
const MIN_STEADY_REQUESTS: u64 = 2;
/// Sharing pauses if the leader has promised too small a share for one request for this long.
/// Larger: that request times out. Smaller: sharing ends before other shares can shrink.
const GIVE_UP_ON_SMALL_SHARE_MS: u64 = 1_000;
/// Shares of one-second windows are requested this long ahead.
/// Larger: they follow traffic late. Smaller: there is no time to move them between regions.
const LEAD_MS: u64 = 4_000;
/// Min time between two refills of a share.
/// Larger: requests wait for a refill that is due. Smaller: timers run more often.
const MIN_REFILL_MS: u64 = 10;
/// The leader is near if a round trip takes at most the fill time divided by this. Larger: near nodes return units
/// empty, so the next holder waits. Smaller: distant ones lose the refill of units in transit.
const NEAR_LEADER_DIVISOR: u64 = 10;

/// What the recent demand calls for.
enum ShareDecision {
    /// Ask for a share of this size.
    Want(Amount),
    /// Use ordinary leases, at least until this time.
    StopUntil(NodeTime),
}

impl LocalBucketState {
    /// Refills and resizes the shares, or stops sharing. Returns whether the leader should be told something now.
    pub(super) fn maintain_shares(&mut self, now: NodeTime, round_trip_ms: u64) -> bool {
        let Some(&ShareState { fill_ms, .. }) = self.share_state.as_deref() else { return false };
        // The budget may have been redefined since sharing started.
        let may_continue = self.policy_under(Load::Steady) == self.policy;
        if may_continue && self.has_rolling_share() {
            self.current_mut().refill_share(fill_ms, now);
        }

        let wanted = match self.decide_share(fill_ms, now) {
            ShareDecision::Want(wanted) => wanted,
            ShareDecision::StopUntil(until) => {
                self.stop_sharing(until);
                return true;
            }
        };
        if !may_continue {
            self.stop_sharing(now);
            return true;
        }

        for tracked in &mut self.leases {
            // A share whose `wanted` is 0 has ended, and must stay that way.
            if let Some(share) = &mut tracked.share
                && share.wanted > 0
            {
                share.wanted = wanted;
                share.refills_before_return = refills_before_return(fill_ms, round_trip_ms);
            }
            tracked.trim_share();
        }
        let has_news = self.leases.iter().any(|tracked| tracked.is_share_report_due(now));
        has_news || !self.windows_to_request(now).is_empty()
    }

    /// Refills a small limit's share at its old size, so that a grant adds no refills for its time in transit. Requests
    /// that the leader has counted before may have started that much later.
    pub(super) fn refill_before_grant(&mut self, now: NodeTime) {
        let Some(&ShareState { fill_ms, .. }) = self.share_state.as_deref() else { return };
        if self.has_rolling_share() && self.local_bucket.is_home() {
            self.current_mut().refill_share(fill_ms, now);
        }
    }

    /// Samples the demand, and decides whether to go on sharing and with what size.
    fn decide_share(&mut self, fill_ms: u64, now: NodeTime) -> ShareDecision {
        let request_size = self.request_size();
        if self.should_give_up(request_size, now) {
            return ShareDecision::StopUntil(now.plus(PAUSE_MS));
        }

        let Some(recent) = self.sample_share_demand(now) else { return ShareDecision::StopUntil(now) };
        let reserved = self.current().handle.balance.lease.counters().held().unwrap_or(0);
        let has_requests = self.backlog > 0 || reserved > 0;
        let is_idle = now.since(self.used_at) >= BUSY_MS.max(fill_ms);
        let stock = if self.local_bucket.is_home() {
            self.local_bucket.terms().capacity()
        } else if self.has_rolling_share() {
            0
        } else {
            self.stock_size()
        };
        if !has_requests && stock == 0 && (is_idle || self.is_wasteful(recent, request_size, fill_ms)) {
            return ShareDecision::StopUntil(now);
        }

        // Running requests occupy part of a rolling share, but no part of a later window's share.
        let occupied = if self.has_rolling_share() { reserved } else { 0 };
        let size = recent.share_size(self.backlog, fill_ms).saturating_add(occupied).max(stock);
        let Some(state) = &mut self.share_state else { return ShareDecision::StopUntil(now) };
        state.sizer.update_wanted_size(size.clamp(request_size.min(MAX_AMOUNT), MAX_AMOUNT), now);
        ShareDecision::Want(state.sizer.wanted_size())
    }

    /// Tracks how long every share has been too small for a request, and returns whether to try ordinary leases.
    ///
    /// That helps only in a rolling bucket, where the leader serves ordinary leases before shares. A one-second window
    /// is divided into shares before it begins, so a request for an ordinary lease would come too late.
    fn should_give_up(&mut self, request_size: Amount, now: NodeTime) -> bool {
        let is_large_enough = self.shares().any(|tracked| tracked.capacity() >= request_size);
        let would_lease_help = self.first_waiting() > 0 && self.has_rolling_share();
        let give_up_ms = self.give_up_ms(request_size);
        let Some(state) = &mut self.share_state else { return false };
        if is_large_enough {
            state.too_small_since = None;
            return false;
        }
        let too_small_since = *state.too_small_since.get_or_insert(now);
        would_lease_help && now.since(too_small_since) > give_up_ms
    }

    /// How long to wait for a share that can pay for a request of this size.
    fn give_up_ms(&self, request_size: Amount) -> u64 {
        let largest_promised = self.shares().filter_map(|tracked| tracked.share.as_ref()?.size).max();
        match largest_promised {
            Some(size) if size < request_size => GIVE_UP_ON_SMALL_SHARE_MS,
            Some(_) | None => WARM_UP_MS,
        }
    }

    /// Samples the demand, and returns the recent demand. `None` if the local bucket is not sharing.
    pub(super) fn sample_share_demand(&mut self, now: NodeTime) -> Option<RecentDemand> {
        let current_demand = self.current().taken().saturating_add(self.backlog);
        let Some(state) = &mut self.share_state else { return None };
        Some(state.sizer.sample(current_demand, now))
    }

    /// Whether this node uses its share too rarely to keep it.
    ///
    /// If six nodes rarely use their shares of a bucket of 10 requests, busier nodes are left with only 4. So in such a
    /// bucket, a node must serve about one request per fill time.
    fn is_wasteful(&self, recent: RecentDemand, request_size: Amount, fill_ms: u64) -> bool {
        let recent_requests = recent.amount() / request_size;
        let required_requests =
            (recent.elapsed_ms / max_request_interval_ms(fill_ms)).max(MIN_STEADY_REQUESTS);
        self.are_shares_scarce() && recent_requests < required_requests
    }

    fn shares(&self) -> impl Iterator<Item = &TrackedLease> {
        self.leases.iter().filter(|tracked| tracked.is_share())
    }

    /// Records that the leader allows `size` for the share at `position` in `leases`, after a request for `asked`.
    pub(super) fn set_share_size(&mut self, position: usize, size: Amount, asked: Amount) {
        let tracked = &mut self.leases[position];
        if tracked.role == Role::Current
            && let Some(state) = &mut self.share_state
        {
            state.current_share = Some(GrantedShare { size, asked });
        }
        if let Some(share) = &mut tracked.share {
            share.size = Some(size);
        }
        tracked.trim_share();
    }

    /// The start of each one-second window within the next `LEAD_MS` that has no share yet, and the size to ask for.
    pub(super) fn windows_to_request(&self, now: NodeTime) -> Vec<(Timestamp, Amount)> {
        let Some(state) = self.share_state.as_deref() else { return Vec::new() };
        if self.policy != Policy::Shared(Refill::EverySecond) {
            return Vec::new();
        }
        let Some(Timestamp(now_ms)) = self.current().handle.shared.cluster_time(now) else {
            return Vec::new();
        };

        let leases = self.leases.iter().filter(|tracked| tracked.role != Role::Ended);
        let covered_until_ms = leases.filter_map(|tracked| tracked.window).map(|window| window.end.0).max();
        let next_window_ms = (now_ms + 1).next_multiple_of(SECOND_MS);

        let mut windows = Vec::new();
        let mut start_ms = covered_until_ms.unwrap_or(0).max(next_window_ms);
        while start_ms <= now_ms + LEAD_MS {
            windows.push((Timestamp(start_ms), state.sizer.wanted_size()));
            start_ms += SECOND_MS;
        }
        windows
    }

    /// When `maintain_shares` should run next: for the next refill or the next sample of the demand.
    pub(super) fn shares_due_at(&self, now: NodeTime) -> Option<NodeTime> {
        let fill_ms = self.share_state.as_deref()?.fill_ms;
        let next_sample = now.plus(SAMPLE_MS);
        match self.current().next_refill(fill_ms, now) {
            Some(next_refill) => Some(next_refill.clamp(now.plus(MIN_REFILL_MS), next_sample)),
            None => Some(next_sample),
        }
    }
}

/// How many spent units a shrinking share refills before it returns them: 1 if the leader is near, and otherwise 0.
///
/// Small shares pass single units between nodes all the time. A unit that is returned full gains nothing while it is in
/// transit, which costs little if the leader is near. A distant node returns the unit empty, for the leader to refill.
fn refills_before_return(fill_ms: u64, round_trip_ms: u64) -> Amount {
    let is_leader_near = round_trip_ms <= fill_ms / NEAR_LEADER_DIVISOR;
    Amount::from(is_leader_near)
}
