//! Starts and stops a local bucket's shares. Sharing starts when requests keep waiting, and `share_upkeep` then sizes
//! the shares and decides when to stop.
//!
//! The share of a rolling bucket is the current lease, which this node refills. With windows of one second, the node
//! gets a separate share of each window in advance.

use std::sync::Arc;

use super::local_bucket_state::{LocalBucketState, NextLease};
use super::policy::{Load, Policy};
use super::share_size::ShareSizer;
use super::tracked::{Role, TrackedLease};
use crate::time::NodeTime;
use crate::unit::Amount;
use crate::window::{self, Refill, SECOND_MS};

/// A second wait within this time starts sharing, and this long without a request ends it.
/// Larger: rare callers hold shares. Smaller: steady ones keep waiting for leases.
pub(super) const BUSY_MS: u64 = 3_000;
/// How long ordinary leases are used when sharing pauses.
/// Larger: requests wait for the leader longer. Smaller: the node keeps switching.
pub(super) const PAUSE_MS: u64 = 10_000;

/// The recent waits of a local bucket that is not sharing.
#[derive(Debug, Default)]
pub(super) struct Waits {
    last_at: Option<NodeTime>,
    /// Until this time the load counts as steady. Repeated waits and contention extend it.
    steady_until: NodeTime,
    /// Sharing does not start before this time.
    paused_until: NodeTime,
    /// Until this time a regional group's stock counts as too small.
    short_until: NodeTime,
}

/// The state of a local bucket that uses shares.
#[derive(Debug)]
pub(super) struct ShareState {
    /// The time in which an empty bucket fills.
    pub(super) fill_ms: u64,
    pub(super) sizer: ShareSizer,
    /// The share that pays for requests now. `None` until its size is known.
    pub(super) current_share: Option<GrantedShare>,
    /// Since when no share has been large enough for a request.
    pub(super) too_small_since: Option<NodeTime>,
}

/// The size that the leader allowed a share, and the size that the node had asked for.
#[derive(Clone, Copy, Debug)]
pub(super) struct GrantedShare {
    pub(super) size: Amount,
    pub(super) asked: Amount,
}

impl LocalBucketState {
    pub(super) const fn is_sharing(&self) -> bool {
        matches!(self.policy, Policy::Shared(_))
    }

    /// Whether the current lease is a share of a rolling bucket, which this node refills.
    pub(super) const fn has_rolling_share(&self) -> bool {
        matches!(self.policy, Policy::Shared(Refill::Rolling { .. }))
    }

    /// Records that a request has begun to wait. A second wait soon after the first makes sharing due.
    pub(super) fn note_wait(&mut self, now: NodeTime) {
        if self.is_served_from_stock(now) {
            return;
        }
        // If shares are scarce, the waits must be close enough together to keep one in use.
        let busy_ms = match self.local_bucket.terms().refill.fast_fill_ms() {
            Some(fill_ms) if self.are_shares_scarce() => max_request_interval_ms(fill_ms).min(BUSY_MS),
            Some(_) | None => BUSY_MS,
        };
        if self.waits.last_at.is_some_and(|before| now.since(before) < busy_ms) {
            self.waits.steady_until = now.plus(BUSY_MS);
        }
        self.waits.last_at = Some(now);
    }

    /// Records that other nodes hold the rest of the bucket. With one-second windows, that makes sharing due at once.
    /// Returns whether sharing will start, in which case the lease request need not be retried.
    pub(super) fn note_contention(&mut self, now: NodeTime) -> bool {
        // A group fetches its first stock within a second. If it has to fetch more after that, the stock is too small.
        if self.first_used_at.is_some_and(|first| now.since(first) >= SECOND_MS) {
            self.note_shortage(now);
        }
        if self.local_bucket.refill() == Refill::EverySecond && !self.is_served_from_stock(now) {
            self.waits.steady_until = now.plus(BUSY_MS);
        }
        !self.is_sharing() && matches!(self.policy_under(self.load(now)), Policy::Shared(_))
    }

    /// Whether a regional group grants this small limit from its stock, at once. Waits then call for no share.
    fn is_served_from_stock(&self, now: NodeTime) -> bool {
        let node_count = self.current().handle.shared.node_count();
        let is_small = self.local_bucket.terms().is_too_small_to_divide(node_count);
        is_small && self.has_regional_lender() && now >= self.waits.short_until
    }

    /// Records that the lender has had too little for a request.
    pub(super) const fn note_shortage(&mut self, now: NodeTime) {
        self.waits.short_until = now.plus(PAUSE_MS);
    }

    fn load(&self, now: NodeTime) -> Load {
        let is_steady = (self.waits.paused_until..self.waits.steady_until).contains(&now);
        let has_lease = self.current().id().is_some();
        // Only a share can be leased several windows ahead.
        let is_stock_share = self.has_stock() && self.local_bucket.refill() == Refill::EverySecond;
        let keeps_share = (is_stock_share && now >= self.waits.paused_until) || self.local_bucket.is_home();
        if (is_steady || keeps_share) && has_lease { Load::Steady } else { Load::Light }
    }

    /// Whether the bucket is so small that a share of one request for every node would take more than half of it.
    pub(super) fn are_shares_scarce(&self) -> bool {
        let node_count = self.current().handle.shared.node_count();
        window::are_shares_scarce(self.local_bucket.terms().capacity(), self.request_size(), node_count)
    }

    /// Chooses the policy again, unless the local bucket is sharing. No batch may be in flight.
    pub(super) fn update_policy(&mut self, now: NodeTime) {
        if self.is_sharing() {
            return;
        }
        // The leader refills what it has counted, so that lease must not become a share, which would refill it again.
        let handle = &self.current().handle;
        if handle.is_counted() && self.counts_alone() {
            self.release_lease(&Arc::clone(&handle.shared));
        }
        self.policy = self.policy_under(self.load(now));
        if let Policy::Shared(refill) = self.policy {
            self.start_sharing(refill, now);
        }
    }

    fn start_sharing(&mut self, refill: Refill, now: NodeTime) {
        let fill_ms = refill.fast_fill_ms().expect("only a fast bucket is shared");
        let wanted = self.backlog.max(1);
        let sizer = ShareSizer::new(self.current().taken() + self.backlog, wanted, now);
        let state = ShareState { fill_ms, sizer, current_share: None, too_small_since: None };
        self.share_state = Some(Box::new(state));
        self.local_bucket.clear_denials();
        // Cancel a due prefetch of an ordinary lease for the next window.
        self.next = NextLease::NotBefore(now);
        if refill != Refill::EverySecond {
            self.current_mut().start_share(wanted);
            self.current().handle.balance.set_refilled(true);
        }
    }

    /// Returns to ordinary leases for a while, because the leader has rejected a share or the budget was deleted.
    pub(super) fn pause_sharing(&mut self, now: NodeTime) {
        self.stop_sharing(now.plus(PAUSE_MS));
    }

    /// Returns to ordinary leases until `paused_until` at least.
    pub(super) fn stop_sharing(&mut self, paused_until: NodeTime) {
        if !self.is_sharing() {
            return;
        }
        self.policy = self.policy_under(Load::Light);
        self.share_state = None;
        self.waits = Waits { paused_until, short_until: self.waits.short_until, ..Waits::default() };
        for tracked in &mut self.leases {
            if tracked.role == Role::Next && tracked.is_share() {
                tracked.role = Role::Ended;
            }
            tracked.end_share();
        }
    }

    /// Updates the sharing state when the current lease is about to stop paying for new requests.
    pub(super) fn retire_share(&mut self) {
        let taken = self.current().taken();
        if self.has_rolling_share() {
            // The lease is the rolling bucket's only share, so sharing ends with it. It may restart without a pause.
            self.stop_sharing(NodeTime(0));
        } else if let Some(state) = &mut self.share_state {
            // Sharing continues in the next window, so what this lease served still counts as demand.
            state.sizer.add_past_demand(taken);
        }
    }

    /// Turns the share of a window that has begun into an ordinary lease, because its size is now final.
    pub(super) fn finalize_share(&mut self, tracked: &mut TrackedLease) {
        if let Some(state) = &mut self.share_state
            && let Some(share) = &tracked.share
        {
            state.current_share = Some(GrantedShare { size: tracked.capacity(), asked: share.asked });
        }
        tracked.end_share();
    }

    /// The amount that a share needs for one request: the larger of the first waiting request and a typical request.
    pub(super) fn request_size(&self) -> Amount {
        self.first_waiting().max(self.current().handle.balance.typical()).max(1)
    }
}

/// The longest interval between requests that still keeps a one-request share in use: just over 120% of the fill time.
pub(super) const fn max_request_interval_ms(fill_ms: u64) -> u64 {
    fill_ms + fill_ms / 5 + 1
}
