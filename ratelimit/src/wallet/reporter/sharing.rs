//! Switches a local bucket between ordinary leases and shares. Sharing starts when requests keep waiting for a bucket
//! that refills within seconds, because an ordinary lease needs a round trip to the leader for each refill. From then
//! on, `share_upkeep` sizes the shares and decides when to stop. The leader's side is in `quota_state::shares`.
//!
//! There are two kinds of share:
//!
//! - The share of a rolling bucket is the current lease, which this node refills by itself.
//! - With one-second windows (`Refill::EverySecond`), the node gets a separate share of each window in advance.
//!
//! The *fill time* (`fill_ms`) is the time that an empty bucket needs to refill.

use super::demand_history::DemandHistory;
use super::local_bucket_state::{LocalBucketState, NextLease};
use super::tracked::{Role, TrackedLease};
use crate::budget::Enforcement;
use crate::time::NodeTime;
use crate::unit::Amount;
use crate::window::{self, Refill};

/// A second wait within this time starts sharing, and this long without a request ends it.
pub(super) const BUSY_MS: u64 = 3_000;
/// How long ordinary leases are used when sharing pauses.
pub(super) const PAUSE_MS: u64 = 10_000;

/// Whether a local bucket uses shares.
#[derive(Debug)]
pub(super) enum Sharing {
    /// The local bucket uses ordinary leases.
    Off {
        /// When a request last began to wait.
        waited_at: Option<NodeTime>,
        /// Until this time, the local bucket counts as busy, and the next batch starts sharing. Repeated waits and
        /// contention extend it.
        busy_until: NodeTime,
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
    pub(super) refill: Refill,
    pub(super) fill_ms: u64,
    pub(super) demand: DemandHistory,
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

impl Sharing {
    /// Uses ordinary leases until `at` at least. With `NodeTime(0)`, sharing may start at any time.
    pub(super) const fn paused_until(at: NodeTime) -> Self {
        Self::Off { waited_at: None, busy_until: NodeTime(0), paused_until: at }
    }
}

impl LocalBucketState {
    pub(super) const fn share_state(&self) -> Option<&ShareState> {
        if let Sharing::On(state) = &self.sharing { Some(state) } else { None }
    }

    pub(super) const fn is_sharing(&self) -> bool {
        self.share_state().is_some()
    }

    /// Whether the current lease is a share of a rolling bucket, which this node refills.
    pub(super) fn has_rolling_share(&self) -> bool {
        self.share_state().is_some_and(|state| state.refill != Refill::EverySecond)
    }

    /// Records that a request has begun to wait. A second wait soon after the first makes sharing due.
    pub(super) fn note_wait(&mut self, now: NodeTime) {
        // If shares are scarce, the waits must be close enough together to keep one in use.
        let busy_ms = match self.local_bucket.terms().refill.fast_fill_ms() {
            Some(fill_ms) if self.are_shares_scarce() => max_request_interval_ms(fill_ms).min(BUSY_MS),
            Some(_) | None => BUSY_MS,
        };
        let Sharing::Off { waited_at, busy_until, .. } = &mut self.sharing else { return };
        if waited_at.is_some_and(|before| now.since(before) < busy_ms) {
            *busy_until = now.plus(BUSY_MS);
        }
        *waited_at = Some(now);
    }

    /// Records that other nodes hold the rest of the bucket. With one-second windows, that makes sharing due at once.
    /// Returns whether sharing will start, in which case the lease request need not be retried.
    pub(super) fn note_contention(&mut self, now: NodeTime) -> bool {
        if self.local_bucket.terms().refill == Refill::EverySecond
            && let Sharing::Off { busy_until, .. } = &mut self.sharing
        {
            *busy_until = now.plus(BUSY_MS);
        }
        self.should_start_sharing(now)
    }

    fn should_start_sharing(&self, now: NodeTime) -> bool {
        let Sharing::Off { busy_until, paused_until, .. } = self.sharing else { return false };
        let is_busy = now < busy_until;
        let is_paused = now < paused_until;
        let has_lease = self.current().id().is_some();
        is_busy && !is_paused && has_lease && self.can_share(now)
    }

    fn bucket_capacity(&self) -> Amount {
        let terms = self.local_bucket.terms();
        if let Refill::Rolling { burst, .. } = terms.refill { burst } else { terms.limit }
    }

    /// Whether the bucket is so small that a share of one request for every node would take more than half of it.
    pub(super) fn are_shares_scarce(&self) -> bool {
        let node_count = self.current().handle.shared.node_count();
        window::are_shares_scarce(self.bucket_capacity(), self.request_size(), node_count)
    }

    /// Whether the budget, the first waiting request and the wallet all allow a share.
    pub(super) fn can_share(&self, now: NodeTime) -> bool {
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

    /// Returns to ordinary leases for a while, because the leader has rejected a share or the budget was deleted.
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

    /// Updates the sharing state when the current lease is about to stop paying for new requests.
    pub(super) fn retire_share(&mut self) {
        let taken = self.current().taken();
        if self.has_rolling_share() {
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

    /// The amount that a share needs for one request: the larger of the first waiting request and a typical request.
    pub(super) fn request_size(&self) -> Amount {
        self.first_waiting().max(self.current().handle.balance.typical()).max(1)
    }
}

/// The longest interval between requests that still keeps a one-request share in use: just over 120% of the fill time.
pub(super) const fn max_request_interval_ms(fill_ms: u64) -> u64 {
    fill_ms + fill_ms / 5 + 1
}
