//! Reads what a bucket has spent and has left, for the budget headers and status that clients see. Unlike the balance
//! that admission uses, only spending lowers it: leases and reservations do not.
//!
//! This node's replica of the quota state has the spend that all nodes have reported. This node's unreported spend is
//! added to that, so that clients see their own requests at once.

use tollgate_cluster::member::Member;
use tollgate_cluster::wallet::clock::stamp;
use tollgate_crds::CompiledBudget;
use tollgate_ratelimit::QuotaState;
use tollgate_ratelimit::budget::{BucketName, Key};
use tollgate_ratelimit::overrides::BucketLimit;
use tollgate_ratelimit::quota_state::command::LeaseId;
use tollgate_ratelimit::time::{NodeTime, Timestamp};
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::wallet::{LocalBucket, Terms};
use tollgate_ratelimit::window::{Refill, Window};

use super::local_buckets::registered_id;
use super::remaining::{Remaining, remaining};
use super::request_buckets::RequestBucket;

/// How long the spend of other nodes is cached at most. They take about as long to report it.
const MAX_TTL_MS: u64 = 1_000;

/// A bucket's limit and spend in its current window.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BudgetStatus {
    /// The limit plus adjustments. For a rolling window, the burst.
    pub limit: Amount,
    /// For a rolling window, the spend that is not refilled yet.
    pub spent: Amount,
    /// Milliseconds until the whole limit is available again, or `None` if it never is.
    pub until_ms: Option<u64>,
}

/// A read of the replica, which is valid while this node spends from the same lease.
pub(super) struct CachedBudgetStatus {
    at: NodeTime,
    lease: Option<LeaseId>,
    replicated: ReplicatedStatus,
}

/// A bucket's status according to the replica.
#[derive(Default)]
struct ReplicatedStatus {
    status: BudgetStatus,
    /// How much of the spend from this node's lease `status` includes.
    own_reported: Amount,
}

/// This node's lease on a bucket.
#[derive(Clone, Copy)]
struct OwnLease {
    id: LeaseId,
    spent: Amount,
}

impl OwnLease {
    fn of(local_bucket: &LocalBucket, now: NodeTime) -> Option<Self> {
        let (id, spent) = local_bucket.lease_spend(now)?;
        Some(Self { id, spent })
    }
}

impl ReplicatedStatus {
    /// Returns the status plus what this node has spent and not reported yet.
    fn with_unreported(&self, own_lease: Option<OwnLease>) -> BudgetStatus {
        let unreported = own_lease.map_or(0, |lease| lease.spent.saturating_sub(self.own_reported));
        BudgetStatus { spent: self.status.spent.saturating_add(unreported), ..self.status }
    }
}

impl BudgetStatus {
    pub const fn left(self) -> Amount {
        self.limit.saturating_sub(self.spent)
    }

    /// When the whole limit is available again, in RFC 3339. Windows end on whole seconds, so rounding to the nearest
    /// second hides the time that has passed since the status was read.
    pub fn resets_at(self, now_ms: u64) -> Option<String> {
        let at_ms = now_ms.checked_add(self.until_ms?)?;
        let seconds = i64::try_from(at_ms.checked_add(500)? / 1_000).ok()?;
        Some(jiff::Timestamp::from_second(seconds).ok()?.to_string())
    }

    /// What is left, in thousandths of the limit.
    pub(super) fn thousandths_left(self) -> u128 {
        u128::from(self.left()) * 1_000 / u128::from(self.limit.max(1))
    }

    pub(crate) const fn remaining(self) -> Remaining {
        Remaining { amount: self.left(), until_ms: self.until_ms }
    }

    /// How long the budget status of a bucket may be cached.
    pub(super) fn ttl_ms(self, bucket: &RequestBucket) -> u64 {
        self.remaining().ttl_ms(&bucket.budget.budget).min(MAX_TTL_MS)
    }
}

/// The budget status of a request's bucket. `is_global` tells whether its wallet leases from the global quota
/// state.
pub(super) fn budget_status(
    member: &Member,
    bucket: &RequestBucket,
    is_global: impl FnOnce() -> bool,
) -> BudgetStatus {
    let now = member.wallet.now();
    let budget = &bucket.budget.budget;
    if Refill::of(budget).fast_fill_ms().is_some() {
        // The bucket refills within seconds. Nodes refill their leases on it themselves, faster than they report their
        // spend, so the status comes from this node's balance instead of the replica.
        let limit = BucketLimit::of(budget).capacity;
        let Remaining { amount, until_ms } = remaining(member, bucket, now);
        return BudgetStatus { limit, spent: limit.saturating_sub(amount), until_ms };
    }

    let own_lease = OwnLease::of(&bucket.local_bucket, now);
    let lease = own_lease.map(|lease| lease.id);
    let mut cached = bucket.cache.budget_status.lock();
    let is_stale = |entry: &CachedBudgetStatus| {
        entry.lease != lease || now.since(entry.at) >= entry.replicated.status.ttl_ms(bucket)
    };
    if cached.as_ref().is_some_and(is_stale) {
        *cached = None;
    }
    let entry = cached.get_or_insert_with(|| {
        let is_global = is_global();
        let name = bucket.local_bucket.name();
        let replicated =
            member.node.replica().with_state(|state| read(state.quota(), name, own_lease, is_global));
        // If the replica does not have the budget yet, the status is all zeros.
        CachedBudgetStatus { at: now, lease, replicated: replicated.unwrap_or_default() }
    });
    let status = entry.replicated.with_unreported(own_lease);
    let until_ms = status.until_ms.map(|until_ms| until_ms.saturating_sub(now.since(entry.at)));
    BudgetStatus { until_ms, ..status }
}

/// The budget status of any bucket of a budget. `None` if the quota state does not have the budget yet.
pub fn budget_status_of_key(member: &Member, compiled: &CompiledBudget, key: &str) -> Option<BudgetStatus> {
    let (name, limit, is_open) = member.node.replica().with_state(|state| {
        let quota_state = state.quota();
        let id = registered_id(state, &compiled.budget.name)?;
        let (_, budget) = quota_state.budget(&compiled.budget.name)?;
        let name = BucketName { budget: id, key: Key(key.into()) };
        let span = budget.window.span_at(stamp().max(quota_state.now()))?;
        let is_open = quota_state.bucket(&name, span.start).is_some();
        Some((name.clone(), quota_state.bucket_limit(&name)?, is_open))
    })?;
    let mut budget = compiled.budget.clone();
    let wallet = member.wallet.current();
    limit.apply_to(&mut budget);

    // This node's unreported spend is in the local bucket, and looking that up creates it. So it is skipped for a
    // bucket that is not open (never used in this window), because clients choose some keys freely. A bucket that
    // refills within seconds is read from the replica alone too.
    let is_leased = is_open && Refill::of(&budget).fast_fill_ms().is_none();
    let local_bucket = if is_leased { wallet.local_bucket(&name, &Terms::of(&budget)).ok() } else { None };
    let own_lease = local_bucket.and_then(|local_bucket| OwnLease::of(&local_bucket, member.wallet.now()));
    let is_global = member.wallet.is_global(&wallet);
    let replicated =
        member.node.replica().with_state(|state| read(state.quota(), &name, own_lease, is_global))?;
    Some(replicated.with_unreported(own_lease))
}

/// Reads a bucket's status from the replica. Returns `None` if the replica does not have the budget yet.
fn read(
    quota_state: &QuotaState,
    name: &BucketName,
    own_lease: Option<OwnLease>,
    is_global: bool,
) -> Option<ReplicatedStatus> {
    let now = stamp().max(quota_state.now());
    let window = &quota_state.budget_by_id(name.budget)?.window;
    let span = window.span_at(now)?;
    let is_rolling = matches!(window, Window::Rolling(_));
    let until_ms = |at: Timestamp| (at < Timestamp::NEVER).then(|| at.since(now));
    // A bucket that the quota state does not have yet is unused.
    let Some(view) = quota_state.bucket_at(name, span.start, now) else {
        let until_ms = until_ms(if is_rolling { now } else { span.end });
        let limit = quota_state.bucket_limit(name)?.capacity;
        return Some(ReplicatedStatus {
            status: BudgetStatus { limit, spent: 0, until_ms },
            own_reported: 0,
        });
    };

    let amount = |value: i128| Amount::try_from(value.max(0)).unwrap_or(Amount::MAX);
    // In a rolling window, `allowed` and `spent` are running totals. So the limit shown is the capacity, or the unspent
    // amount if that is higher, and the spend shown is what has not been refilled yet.
    let (limit, spent) = if is_rolling {
        (view.limit.capacity.max(amount(view.allowed - i128::from(view.spent))), view.missing)
    } else {
        (amount(view.allowed), view.spent)
    };
    let own_reported = match own_lease {
        Some(own) if is_global => {
            let known =
                quota_state.leases(name, span.start).into_iter().find(|one| one.record.lease == own.id);
            // `overrun` is the reported spend beyond what the lease had granted.
            known.map_or(0, |one| one.record.settled.saturating_add(one.record.overrun))
        }
        // The replica does not have the leases of a regional group, so it is assumed to include as much of this node's
        // spend as its total allows.
        Some(own) => own.spent.min(view.spent),
        None => 0,
    };
    let status = BudgetStatus { limit, spent, until_ms: until_ms(view.full_at) };
    Some(ReplicatedStatus { status, own_reported })
}
