//! Decides when a local bucket uses shares instead of ordinary leases, and keeps those shares up to date. Sharing
//! starts when requests keep waiting for a bucket that refills within seconds. It stops when the share is idle, or too
//! small for a request. The leader's side is in `quota_state::shares`.
//!
//! There are two kinds of share:
//!
//! - The share of a rolling bucket is the current lease, which this node refills by itself.
//! - With one-second windows (`Refill::EverySecond`), the node gets a separate share of each window in advance.
//!
//! A share has three sizes: `wanted` is what the node needs now, `asked` is what it last told the leader that it needs,
//! and `size` is what the leader allows. Its *capacity* is what it has actually been granted so far. The *fill time*
//! (`fill_ms`) is the time that the bucket needs to refill completely. The *backlog* is the amount that requests are
//! waiting for. An *item* is the entry for one lease in a batch to the leader.

use super::demand_history::{DemandHistory, RecentDemand, SAMPLE_MS};
use super::local_bucket_state::{LocalBucketState, NextLease};
use super::tracked::{Role, TrackedLease};
use crate::budget::Enforcement;
use crate::time::{NodeTime, Timestamp};
use crate::unit::{Amount, MAX_AMOUNT};
use crate::window::{self, Refill};

/// A second wait within this time starts sharing, and this long without a request ends it.
const BUSY_MS: u64 = 3_000;
/// Traffic counts as steady only after this many recent requests, because one request has no rate.
const MIN_STEADY_REQUESTS: u64 = 2;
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
/// The length of a window with `Refill::EverySecond`.
const WINDOW_MS: u64 = 1_000;
/// The interval between items for a share that has only minor news.
const REPORT_MS: u64 = 1_000;
/// Min time between two refills of a share.
const MIN_REFILL_MS: u64 = 10;
/// The leader is near if a round trip takes at most a tenth of the fill time.
const NEAR_LEADER_DIVISOR: u64 = 10;

/// Whether a local bucket uses shares.
#[derive(Debug)]
pub(super) enum Sharing {
    /// The local bucket uses ordinary leases.
    Off {
        /// When a request last began to wait.
        waited_at: Option<NodeTime>,
        /// Sharing starts if a batch is built before this time. Repeated waits and contention move it into the future.
        start_before: NodeTime,
        /// Sharing does not start before this time.
        paused_until: NodeTime,
    },
    /// The local bucket uses shares.
    On(Box<ShareState>),
}

/// The state of a local bucket that uses shares.
#[derive(Debug)]
pub(super) struct ShareState {
    /// How the bucket refilled when sharing started. Sharing stops if this changes.
    refill: Refill,
    fill_ms: u64,
    demand: DemandHistory,
    /// The share that pays for requests now. `None` until its size is known.
    current_share: Option<GrantedShare>,
    /// Since when no share has been large enough for a request.
    too_small_since: Option<NodeTime>,
}

/// The size that the leader allowed a share, and the size that the node had asked for.
#[derive(Clone, Copy, Debug)]
struct GrantedShare {
    size: Amount,
    asked: Amount,
}

/// What the recent demand calls for.
enum ShareDecision {
    /// Ask for a share of this size.
    Want(Amount),
    /// Use ordinary leases, at least until this time.
    StopUntil(NodeTime),
}

impl Sharing {
    /// Uses ordinary leases until `at` at least. With `NodeTime(0)`, sharing may start at any time.
    pub(super) const fn paused_until(at: NodeTime) -> Self {
        Self::Off { waited_at: None, start_before: NodeTime(0), paused_until: at }
    }
}

impl LocalBucketState {
    const fn share_state(&self) -> Option<&ShareState> {
        if let Sharing::On(state) = &self.sharing { Some(state) } else { None }
    }

    pub(super) const fn is_sharing(&self) -> bool {
        self.share_state().is_some()
    }

    /// Whether the current lease is a share of a rolling bucket, which this node refills.
    pub(super) fn is_refilling(&self) -> bool {
        self.share_state().is_some_and(|state| state.refill != Refill::EverySecond)
    }

    /// Records that a request has begun to wait. A second wait soon after the first makes sharing due.
    pub(super) fn note_wait(&mut self, now: NodeTime) {
        // If shares are scarce, the waits must be close enough together to keep one in use.
        let busy_ms = match self.local_bucket.terms().refill.fast_fill_ms() {
            Some(fill_ms) if self.are_shares_scarce() => max_request_interval_ms(fill_ms).min(BUSY_MS),
            Some(_) | None => BUSY_MS,
        };
        let Sharing::Off { waited_at, start_before, .. } = &mut self.sharing else { return };
        if waited_at.is_some_and(|before| now.since(before) < busy_ms) {
            *start_before = now.plus(BUSY_MS);
        }
        *waited_at = Some(now);
    }

    /// Records that other nodes hold the rest of the bucket. With one-second windows, that makes sharing due at once.
    /// Returns whether sharing will start, in which case the lease request need not be retried.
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
        let is_due = now < start_before;
        let is_paused = now < paused_until;
        let has_lease = self.current().id().is_some();
        is_due && !is_paused && has_lease && self.can_share(now)
    }

    fn bucket_capacity(&self) -> Amount {
        let terms = self.local_bucket.terms();
        if let Refill::Rolling { burst, .. } = terms.refill { burst } else { terms.limit }
    }

    fn are_shares_scarce(&self) -> bool {
        let node_count = self.current().handle.shared.node_count();
        window::are_shares_scarce(self.bucket_capacity(), self.request_size(), node_count)
    }

    /// Whether the budget, the first waiting request and the wallet all allow a share.
    fn can_share(&self, now: NodeTime) -> bool {
        let terms = self.local_bucket.terms();
        let shared = &self.current().handle.shared;
        // The wallet is given the cluster time only while shares are enabled.
        let has_shares_enabled = shared.cluster_time(now).is_some();
        terms.enforcement == Enforcement::Strict
            && terms.refill.fast_fill_ms().is_some()
            && self.first_waiting() <= self.bucket_capacity()
            && has_shares_enabled
            && !self.is_exact()
            && !shared.is_draining()
    }

    /// Starts sharing if that is due. No batch may be in flight.
    pub(super) fn start_sharing(&mut self, now: NodeTime) {
        if !self.should_start_sharing(now) {
            return;
        }
        let refill = self.local_bucket.terms().refill;
        let fill_ms = refill.fast_fill_ms().unwrap_or(1); // `can_share` has checked that there is a fill time.
        let wanted = self.backlog.max(1);
        let demand = DemandHistory::new(self.current().taken() + self.backlog, wanted, now);
        let state = ShareState { refill, fill_ms, demand, current_share: None, too_small_since: None };
        self.sharing = Sharing::On(Box::new(state));
        self.local_bucket.clear_denials();
        // Cancel a due prefetch of an ordinary lease for the next window.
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

    /// Prepares for the retirement of the current lease.
    pub(super) fn retire_share(&mut self) {
        let taken = self.current().taken();
        if self.is_refilling() {
            // The lease is the rolling bucket's only share, so sharing ends with it. It may restart without a pause.
            self.stop_sharing(NodeTime(0));
        } else if let Sharing::On(state) = &mut self.sharing {
            // Sharing continues in the next window, so what this lease served still counts as demand.
            state.demand.add_past_demand(taken);
        }
    }

    /// Turns the share of a window that has begun into an ordinary lease, because its size is now final.
    pub(super) fn finalize_share(&mut self, tracked: &mut TrackedLease) {
        if let Sharing::On(state) = &mut self.sharing
            && let Some(share) = &tracked.share
        {
            state.current_share = Some(GrantedShare { size: tracked.capacity(), asked: share.asked });
        }
        tracked.end_share();
    }

    /// Refills and resizes the shares, or stops sharing. Returns whether the leader should be told something now.
    pub(super) fn maintain_shares(&mut self, now: NodeTime, round_trip_ms: u64) -> bool {
        let Some(&ShareState { refill, fill_ms, .. }) = self.share_state() else { return false };
        let may_continue = self.can_share(now) && self.local_bucket.terms().refill == refill;
        if may_continue && self.is_refilling() {
            self.current_mut().refill_share(fill_ms, now);
        }

        let wanted = match self.decide_share(fill_ms, now) {
            ShareDecision::Want(wanted) if may_continue => wanted,
            // There is demand, but a share is no longer allowed, or the budget's refill has changed.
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
            // A share whose `wanted` is 0 has ended, and must stay that way.
            if let Some(share) = &mut tracked.share
                && share.wanted > 0
            {
                share.wanted = wanted;
                share.refills_before_return = refills_before_return(fill_ms, round_trip_ms);
            }
            tracked.trim_share();
        }
        let has_news = self.leases.iter().any(|tracked| is_item_due(tracked, now));
        has_news || !self.windows_to_request(now).is_empty()
    }

    /// The amount that a share needs for one request: the larger of the first waiting request and a typical request.
    pub(super) fn request_size(&self) -> Amount {
        self.first_waiting().max(self.current().handle.balance.typical()).max(1)
    }

    /// Samples the demand, and decides whether to go on sharing and with what size.
    fn decide_share(&mut self, fill_ms: u64, now: NodeTime) -> ShareDecision {
        let request_size = self.request_size();
        if self.should_give_up(request_size, now) {
            return ShareDecision::StopUntil(now.plus(PAUSE_MS));
        }

        let Some(recent) = self.sample_share_demand(now) else { return ShareDecision::StopUntil(now) };
        let reserved = self.current().handle.balance.lease.parts().held().unwrap_or(0);
        let has_requests = self.backlog > 0 || reserved > 0;
        let is_idle = now.since(self.used_at) >= BUSY_MS.max(fill_ms);
        if !has_requests && (is_idle || self.is_wasteful(recent, request_size, fill_ms)) {
            return ShareDecision::StopUntil(now);
        }

        // Running requests occupy part of a rolling share, but no part of a later window's share.
        let occupied = if self.is_refilling() { reserved } else { 0 };
        let size = recent.share_size(self.backlog, fill_ms).saturating_add(occupied);
        let Sharing::On(state) = &mut self.sharing else { return ShareDecision::StopUntil(now) };
        state.demand.update_wanted_size(size.clamp(request_size.min(MAX_AMOUNT), MAX_AMOUNT), now);
        ShareDecision::Want(state.demand.wanted_size())
    }

    /// Tracks how long every share has been too small for a request, and returns whether to try ordinary leases.
    ///
    /// That helps only in a rolling bucket, where the leader serves ordinary leases before shares. A one-second window
    /// is divided into shares before it begins, so a request for an ordinary lease would come too late.
    fn should_give_up(&mut self, request_size: Amount, now: NodeTime) -> bool {
        let is_large_enough = self.shares().any(|tracked| tracked.capacity() >= request_size);
        let would_lease_help = self.first_waiting() > 0 && self.is_refilling();
        let give_up_ms = self.give_up_ms(request_size);
        let Sharing::On(state) = &mut self.sharing else { return false };
        if is_large_enough {
            state.too_small_since = None;
            return false;
        }
        let too_small_since = *state.too_small_since.get_or_insert(now);
        would_lease_help && now.since(too_small_since) > give_up_ms
    }

    /// Updates the demand history, and returns the recent demand. `None` if the local bucket is not sharing.
    fn sample_share_demand(&mut self, now: NodeTime) -> Option<RecentDemand> {
        let current_demand = self.current().taken().saturating_add(self.backlog);
        let Sharing::On(state) = &mut self.sharing else { return None };
        Some(state.demand.sample(current_demand, now))
    }

    /// Whether this node uses its share too rarely to keep it.
    ///
    /// If six nodes rarely use their shares of a bucket of 10 requests, busier nodes are left with only 4. So in such a
    /// bucket, a node must serve about one request per fill time.
    fn is_wasteful(&self, recent: RecentDemand, request_size: Amount, fill_ms: u64) -> bool {
        let recent_requests = recent.amount / request_size;
        let required_requests =
            (recent.elapsed_ms / max_request_interval_ms(fill_ms)).max(MIN_STEADY_REQUESTS);
        self.are_shares_scarce() && recent_requests < required_requests
    }

    fn shares(&self) -> impl Iterator<Item = &TrackedLease> {
        self.leases.iter().filter(|tracked| tracked.is_share())
    }

    /// How long to wait for a share that can pay for a request of this size.
    fn give_up_ms(&self, request_size: Amount) -> u64 {
        let largest_promised = self.shares().filter_map(|tracked| tracked.share.as_ref()?.size).max();
        match largest_promised {
            Some(size) if size < request_size => GIVE_UP_ON_SMALL_SHARE_MS,
            Some(_) | None => GIVE_UP_ON_PROMISE_MS,
        }
    }

    /// Records that the leader allows `size` for the share at `position` in `leases`, after a request for `asked`.
    pub(super) fn set_share_size(&mut self, position: usize, size: Amount, asked: Amount) {
        let tracked = &mut self.leases[position];
        if tracked.role == Role::Current
            && let Sharing::On(state) = &mut self.sharing
        {
            state.current_share = Some(GrantedShare { size, asked });
        }
        if let Some(share) = &mut tracked.share {
            share.size = Some(size);
        }
        tracked.trim_share();
    }

    /// Decides whether to refuse a new request instead of queuing it. A queue absorbs a burst, but under sustained
    /// overload it would only delay every request. For a refusal, returns how many milliseconds the request would have
    /// waited.
    pub(super) fn refuse_overload(&mut self, amount: Amount, now: NodeTime) -> Option<u64> {
        let taken = self.current().taken();
        let backlog = self.backlog;
        let Sharing::On(state) = &mut self.sharing else { return None };
        let share = state.current_share?;
        // A share that is as large as the node asked for shows no overload. An empty one has no rate to compute with.
        if share.size >= share.asked || share.size == 0 {
            return None;
        }

        let recent = state.demand.sample(taken.saturating_add(backlog), now);
        let fill_ms = state.fill_ms;
        // Shares are whole numbers of requests, and those that are left over move to the nodes with the longest queues.
        // So a node counts as overloaded only if a share with one more request would be too small as well.
        let best_size = share.size.saturating_add(amount);
        let ms_to_serve = |amount: Amount| amount.saturating_mul(fill_ms) / best_size;
        // For example, a share that needs 12 s to serve the demand of the last 8 s is 4 s behind.
        let behind_ms = ms_to_serve(recent.amount).saturating_sub(recent.elapsed_ms);
        let is_behind = recent.amount.saturating_mul(fill_ms) / share.size > recent.elapsed_ms;
        let is_queue_long = ms_to_serve(backlog) > MAX_QUEUE_MS;
        let is_overloaded = behind_ms > MAX_QUEUE_MS || (is_behind && is_queue_long);
        // With only one request in the queue, a small share would often be idle until the next one arrives.
        if backlog <= amount || !is_overloaded || recent.elapsed_ms < WARM_UP_MS {
            return None;
        }
        // The refused request still counts as demand, although it never takes from the share.
        state.demand.add_past_demand(amount);
        Some((backlog.saturating_add(amount).saturating_mul(fill_ms) / share.size).max(1))
    }

    /// The start of each one-second window within the next `LEAD_MS` that has no share yet, and the size to ask for.
    pub(super) fn windows_to_request(&self, now: NodeTime) -> Vec<(Timestamp, Amount)> {
        let Some(state) = self.share_state() else { return Vec::new() };
        if state.refill != Refill::EverySecond {
            return Vec::new();
        }
        let Some(Timestamp(now_ms)) = self.current().handle.shared.cluster_time(now) else {
            return Vec::new();
        };

        let leases = self.leases.iter().filter(|tracked| tracked.role != Role::Ended);
        let covered_until_ms = leases.filter_map(|tracked| tracked.window).map(|window| window.end.0).max();
        let next_window_ms = (now_ms + 1).next_multiple_of(WINDOW_MS);

        let mut windows = Vec::new();
        let mut start_ms = covered_until_ms.unwrap_or(0).max(next_window_ms);
        while start_ms <= now_ms + LEAD_MS {
            windows.push((Timestamp(start_ms), state.demand.wanted_size()));
            start_ms += WINDOW_MS;
        }
        windows
    }

    /// When `maintain_shares` should run next: for the next refill or the next sample of the demand.
    pub(super) fn shares_due_at(&self, now: NodeTime) -> Option<NodeTime> {
        let fill_ms = self.share_state()?.fill_ms;
        let next_sample = now.plus(SAMPLE_MS);
        match self.current().next_refill(fill_ms, now) {
            Some(next_refill) => Some(next_refill.clamp(now.plus(MIN_REFILL_MS), next_sample)),
            None => Some(next_sample),
        }
    }
}

/// The spend that a shrinking share refills before it returns it.
///
/// Small shares pass single units between nodes all the time. A unit does not refill while it is full and on its way,
/// which costs little if the leader is near. Otherwise it is better to pass it on empty, and let the leader refill it.
fn refills_before_return(fill_ms: u64, round_trip_ms: u64) -> Amount {
    let is_leader_near = round_trip_ms <= fill_ms / NEAR_LEADER_DIVISOR;
    Amount::from(is_leader_near)
}

/// The longest interval between requests that still keeps a one-request share in use: just over 120% of the fill time.
const fn max_request_interval_ms(fill_ms: u64) -> u64 {
    fill_ms + fill_ms / 5 + 1
}

/// Whether the next batch should have an item for this share. Major news is sent at once, and minor news every
/// `REPORT_MS`.
pub(super) fn is_item_due(tracked: &TrackedLease, now: NodeTime) -> bool {
    let Some(share) = &tracked.share else { return false };
    let has_ended = share.wanted == 0;
    let was_never_requested = share.asked == 0;
    let is_short = tracked.capacity() < share.wanted;
    // The wanted size has grown by more than an eighth since the last item.
    let wants_much_more = is_short && share.wanted > share.asked + share.asked / 8;
    if has_ended || was_never_requested || tracked.recalled || wants_much_more {
        return true;
    }

    // A share shrinks by returning an amount, or by settling spend that it has not refilled. Other nodes can use that.
    let totals = tracked.totals();
    let has_shrunk = totals.returned != tracked.reported.returned
        || totals.settled != tracked.reported.settled + share.refilled;
    if has_shrunk {
        return true;
    }

    let has_minor_news = share.refilled > 0 || is_short || share.wanted != share.asked;
    has_minor_news && now.since(share.asked_at) >= REPORT_MS
}
