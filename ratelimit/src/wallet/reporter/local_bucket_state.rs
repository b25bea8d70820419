//! The state that the reporter, which talks to the leader, keeps for one local bucket: its leases, its waiting requests
//! and its spend rate. Sibling modules add the operations on it, such as `lease_switch`, `wait_queue` and `recall`.
//!
//! A *balance* holds a lease and an allowance. There is always a current balance, but its lease has no ID until the
//! first grant. To *restock* is to ask for more before any request has to wait.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::policy::{Load, Policy, Users};
use super::restock::Race;
use super::sharing::{ShareState, Waits};
use super::shrink::Shrinking;
use super::stock::Stock;
use super::tracked::{Role, TrackedLease};
use super::used_allowance::UsedAllowance;
use super::wait_queue::QueueDelay;
use crate::quota_state::command::LeaseId;
use crate::time::NodeTime;
use crate::unit::{Amount, MAX_AMOUNT};
use crate::wallet::demand::{Demand, LEASE_HALF_LIFE_MS, Sizing};
use crate::wallet::local_bucket::LocalBucket;

/// An amount below the limit divided by this is negligible.
/// Larger: occasional callers fill every report. Smaller: balances lag, and a lost machine takes more with it.
pub(super) const MINOR_DIVISOR: u64 = 10_000;

/// The prefetch state of the next window's lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NextLease {
    /// Not requested, and not due before this time.
    NotBefore(NodeTime),
    Due,
    /// Received, requested, or not available.
    Done,
}

/// The reporter's state for one local bucket.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts, which occur in any combination")]
pub(super) struct LocalBucketState {
    pub(super) local_bucket: Arc<LocalBucket>,
    /// The current balance, those of later windows, and retired ones that are not closed yet.
    pub(super) leases: Vec<TrackedLease>,
    /// What earlier balances have used of each window's allowance.
    pub(super) used_allowance: UsedAllowance,
    /// The amount that each waiting request needs from this local bucket, by ticket number. The oldest is first.
    pub(super) waiting: BTreeMap<u64, Amount>,
    /// The sum of the amounts in `waiting`.
    pub(super) backlog: Amount,
    pub(super) queue_delay: QueueDelay,
    pub(super) policy: Policy,
    pub(super) waits: Waits,
    /// Set while the policy is `Shared`.
    pub(super) share_state: Option<Box<ShareState>>,
    /// The rate at which requests take from the lease, including what they only reserve.
    pub(super) demand: Demand,
    /// The rate at which settled requests spend.
    pub(super) spend: Demand,
    /// Tracks whether the lease is larger than needed (see `shrink`).
    pub(super) shrinking: Shrinking,
    /// What the last grant provided for later requests. The lease is restocked when its balance is below half of this.
    pub(super) last_grant: Amount,
    /// The part of the last request that the leader did not grant.
    pub(super) last_shortfall: Amount,
    /// No restocking is requested before this time, because the last attempt got nothing.
    pub(super) quiet_until: NodeTime,
    /// A lease for a waiting request is not requested again before this time.
    pub(super) retry_at: NodeTime,
    /// When to return the unused part of an exact lease, which is one that covers only waiting requests (see `exact`).
    pub(super) return_at: Option<NodeTime>,
    /// Whether this node got the amount that the leader last announced as free.
    pub(super) last_race: Race,
    /// Spend without a lease can be reported only through a lease. If none has arrived by this time, the node asks
    /// again.
    pub(super) owed_at: Option<NodeTime>,
    /// When spend was last reported.
    pub(super) reported_at: Option<NodeTime>,
    /// When the leader last responded to a lease request for a waiting request, or sized a share.
    pub(super) responded_at: NodeTime,
    /// The end of the cooldown after a recall, during which other nodes are assumed to need this bucket.
    pub(super) recalled_until: NodeTime,
    /// When a request last took from the current balance or waited for it.
    pub(super) used_at: NodeTime,
    pub(super) first_used_at: Option<NodeTime>,
    /// The total taken from the current lease when demand was last sampled.
    pub(super) taken_before: Amount,
    /// Whether to ask for the next window's lease.
    pub(super) next: NextLease,
    /// The time of this local bucket's entry in the reporter's timers.
    pub(super) timer: Option<NodeTime>,
    /// Whether the local bucket is in the reporter's `urgent`, `reports` and `minor` lists, respectively.
    pub(super) in_urgent: bool,
    pub(super) in_reports: bool,
    pub(super) in_minor: bool,
    /// The number of the last batch draft that included this local bucket, so that no draft includes it twice.
    pub(super) last_draft: u64,
    /// Whether a batch in flight has items of this local bucket.
    pub(super) is_in_flight: bool,
    /// Set once the local bucket is used on a node that keeps its region's stock.
    pub(super) stock: Option<Box<Stock>>,
}

impl LocalBucketState {
    pub(super) fn new(local_bucket: Arc<LocalBucket>) -> Self {
        let current = TrackedLease::new(local_bucket.current.load(), Role::Current);
        let policy =
            Policy::choose(&local_bucket.terms(), &current.handle.shared, Load::Light, Users::Anywhere);
        Self {
            local_bucket,
            leases: vec![current],
            used_allowance: UsedAllowance::default(),
            waiting: BTreeMap::new(),
            backlog: 0,
            queue_delay: QueueDelay::None,
            policy,
            waits: Waits::default(),
            share_state: None,
            demand: Demand::new(LEASE_HALF_LIFE_MS),
            spend: Demand::new(LEASE_HALF_LIFE_MS),
            shrinking: Shrinking::default(),
            last_grant: 0,
            last_shortfall: 0,
            quiet_until: NodeTime(0),
            retry_at: NodeTime(0),
            return_at: None,
            last_race: Race::NotEntered,
            owed_at: None,
            reported_at: None,
            responded_at: NodeTime(0),
            recalled_until: NodeTime(0),
            used_at: NodeTime(0),
            first_used_at: None,
            taken_before: 0,
            next: NextLease::NotBefore(NodeTime(0)),
            timer: None,
            in_urgent: false,
            in_reports: false,
            in_minor: false,
            last_draft: 0,
            is_in_flight: false,
            stock: None,
        }
    }

    pub(super) fn current(&self) -> &TrackedLease {
        let current = self.leases.iter().find(|tracked| tracked.role == Role::Current);
        current.expect("a local bucket always has a current balance")
    }

    pub(super) fn current_mut(&mut self) -> &mut TrackedLease {
        let current = self.leases.iter_mut().find(|tracked| tracked.role == Role::Current);
        current.expect("a local bucket always has a current balance")
    }

    /// The policy that the local bucket would have under `load`.
    pub(super) fn policy_under(&self, load: Load) -> Policy {
        let terms = self.local_bucket.terms();
        // No share could pay for a request that exceeds the whole bucket.
        let load = if self.first_waiting() > terms.capacity() { Load::Light } else { load };
        let users = if self.counts_alone() { Users::Here } else { Users::Anywhere };
        Policy::choose(&terms, &self.current().handle.shared, load, users)
    }

    /// The position of a lease in `leases`.
    pub(super) fn find(&self, id: LeaseId) -> Option<usize> {
        self.leases.iter().position(|tracked| tracked.id() == Some(id))
    }

    /// Marks every balance as read, so that the next spend from it notifies the reporter again.
    pub(super) fn clear_dirty(&self) {
        self.leases.iter().for_each(|tracked| tracked.handle.balance.clear_dirty());
    }

    /// Updates `demand`, `spend` and `used_at` with what has happened since the last call, and marks the balances as
    /// read.
    pub(super) fn sample_demand(&mut self, now: NodeTime) {
        self.clear_dirty();
        let taken = self.current().taken();
        if taken != self.taken_before
            || !self.waiting.is_empty()
            || self.local_bucket.wanted_for_streams() > 0
        {
            self.taken_before = taken;
            self.used_at = now;
            self.first_used_at.get_or_insert(now);
        }
        self.sample_stock(now);
        self.demand.sample(taken, now);
        self.spend.sample(self.current().spent(), now);
    }

    /// The inputs from which the size of a lease request is computed.
    pub(super) fn sizing(&self, round_trip_ms: u64) -> Sizing {
        let balance = &self.current().handle.balance;
        Sizing {
            round_trip_ms,
            typical: balance.typical(),
            backlog: self.backlog,
            avail: balance.lease.avail(),
        }
    }

    /// Whether something was spent without a lease, which the leader must be told about.
    pub(super) fn has_unleased_spend(&self) -> bool {
        let tracked = self.current();
        tracked.id().is_none() && (tracked.handle.balance.overrun() > 0 || tracked.taken() > 0)
    }

    /// Whether the budget only counts, so that the node may spend without a limit and without a lease.
    pub(super) fn is_shadow(&self) -> bool {
        self.local_bucket.terms().allowance() == MAX_AMOUNT
    }

    /// Whether the unreported spend can wait, because it is negligible and spend was reported in the last `minor_ms`.
    pub(super) fn can_defer_report(&self, now: NodeTime, minor_ms: u64) -> bool {
        let tracked = self.current();
        let totals = tracked.totals();
        let reported = tracked.reported;
        let unreported =
            (totals.settled - reported.settled).saturating_add(totals.overrun - reported.overrun);
        let is_negligible = unreported < self.local_bucket.limit() / MINOR_DIVISOR;
        let was_reported_recently = self.reported_at.is_some_and(|at| now.since(at) < minor_ms);
        let is_contended = tracked.recalled || now < self.recalled_until || !self.waiting.is_empty();
        let is_changing_lease = self.leases.len() != 1 || !tracked.handle.balance.is_open_at(now);
        is_negligible && was_reported_recently && !is_contended && !is_changing_lease
    }

    /// Whether the local bucket has no lease, no waiter and nothing to report.
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
            && self.leases.len() == 1
            && self.current().id().is_none()
            && !self.has_unleased_spend()
    }

    /// Whether this state can be dropped, because a new one would be equivalent.
    pub(super) fn is_evictable(&self) -> bool {
        self.is_empty() && self.used_allowance.is_empty()
    }
}

#[cfg(test)]
#[path = "local_bucket_state_test.rs"]
mod tests;
