//! Reads what a bucket has spent and has left, to tell its callers. Unlike the balance that admission uses, only
//! spending lowers it: leases and reservations do not.
//!
//! The replica has what all nodes have reported. This node's unreported spend is added, so that callers see their own
//! requests at once.

use std::sync::PoisonError;

use tollgate_cluster::member::Member;
use tollgate_cluster::wallet::clock::stamp;
use tollgate_crds::CompiledBudget;
use tollgate_ratelimit::QuotaState;
use tollgate_ratelimit::budget::{BucketName, Key};
use tollgate_ratelimit::overrides::BucketLimit;
use tollgate_ratelimit::quota_state::command::LeaseId;
use tollgate_ratelimit::time::{NodeTime, Timestamp};
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::wallet::Terms;
use tollgate_ratelimit::window::{Refill, Window};

use super::local_buckets::{Remaining, remaining};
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
    budget_status: BudgetStatus,
    /// The spend from that lease that `budget_status` includes.
    reported: Amount,
}

impl BudgetStatus {
    pub const fn left(self) -> Amount {
        self.limit.saturating_sub(self.spent)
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

    // The ID of this node's lease, and what the node has spent from it.
    let own = bucket.local_bucket.lease_spend(now);
    let lease = own.map(|(lease, _)| lease);
    let mut cached = bucket.cache.budget_status.lock().unwrap_or_else(PoisonError::into_inner);
    let is_stale = |entry: &CachedBudgetStatus| {
        entry.lease != lease || now.since(entry.at) >= entry.budget_status.ttl_ms(bucket)
    };
    if cached.as_ref().is_some_and(is_stale) {
        *cached = None;
    }
    let CachedBudgetStatus { at, budget_status, reported, .. } = cached.get_or_insert_with(|| {
        let is_global = is_global();
        let read = member
            .node
            .replica()
            .with_state(|state| read(state.quota(), bucket.local_bucket.name(), own, is_global));
        // If the replica does not have the budget yet, the status is all zeros.
        let (budget_status, reported) = read.unwrap_or_default();
        CachedBudgetStatus { at: now, lease, budget_status, reported }
    });
    let unreported = own.map_or(0, |(_, spent)| spent.saturating_sub(*reported));
    let until_ms = budget_status.until_ms.map(|until_ms| until_ms.saturating_sub(now.since(*at)));
    BudgetStatus {
        limit: budget_status.limit,
        spent: budget_status.spent.saturating_add(unreported),
        until_ms,
    }
}

/// The budget status of any bucket of a budget. `None` if the quota state does not have the budget yet.
pub fn budget_status_of_key(member: &Member, compiled: &CompiledBudget, key: &str) -> Option<BudgetStatus> {
    let (name, limit, is_open) = member.node.replica().with_state(|state| {
        let quota_state = state.quota();
        let (id, budget) = quota_state.budget(&compiled.budget.name)?;
        let name = BucketName { budget: id, key: Key(key.into()) };
        let span = budget.window.span_at(stamp().max(quota_state.now()))?;
        let is_open = quota_state.bucket(&name, span.start).is_some();
        Some((name.clone(), quota_state.bucket_limit(&name)?, is_open))
    })?;
    let mut budget = compiled.budget.clone();
    let wallet = member.wallet.current();
    limit.apply_to(&mut budget);

    // An unused bucket gets no local bucket, because callers choose some keys freely.
    // A bucket that refills within seconds is read from the replica alone.
    let is_leased = is_open && Refill::of(&budget).fast_fill_ms().is_none();
    let local_bucket = if is_leased { wallet.local_bucket(&name, &Terms::of(&budget)).ok() } else { None };
    let own = local_bucket.and_then(|local_bucket| local_bucket.lease_spend(member.wallet.now()));
    let is_global = member.wallet.is_global(&wallet);
    let (budget_status, reported) =
        member.node.replica().with_state(|state| read(state.quota(), &name, own, is_global))?;
    let unreported = own.map_or(0, |(_, spent)| spent.saturating_sub(reported));
    Some(BudgetStatus { spent: budget_status.spent.saturating_add(unreported), ..budget_status })
}

/// Returns the budget status according to the replica, and how much of the spend from this node's lease it includes.
/// `own` is that lease's ID and what this node has spent from it.
fn read(
    quota_state: &QuotaState,
    name: &BucketName,
    own: Option<(LeaseId, Amount)>,
    is_global: bool,
) -> Option<(BudgetStatus, Amount)> {
    let now = stamp().max(quota_state.now());
    let window = &quota_state.budget_by_id(name.budget)?.window;
    let span = window.span_at(now)?;
    let is_rolling = matches!(window, Window::Rolling(_));
    let until_ms = |at: Timestamp| (at < Timestamp::NEVER).then(|| at.since(now));
    // A bucket that the quota state does not have yet is unused.
    let Some(view) = quota_state.bucket_at(name, span.start, now) else {
        let until_ms = until_ms(if is_rolling { now } else { span.end });
        let limit = quota_state.bucket_limit(name)?.capacity;
        return Some((BudgetStatus { limit, spent: 0, until_ms }, 0));
    };

    let amount = |value: i128| Amount::try_from(value.max(0)).unwrap_or(Amount::MAX);
    // In a rolling window, `allowed` and `spent` are running totals. So the limit shown is the capacity, or the unspent
    // amount if that is higher, and the spend shown is what has not been refilled yet.
    let (limit, spent) = if is_rolling {
        (view.limit.capacity.max(amount(view.allowed - i128::from(view.spent))), view.missing)
    } else {
        (amount(view.allowed), view.spent)
    };
    let reported = match own {
        Some((lease, _)) if is_global => {
            let known =
                quota_state.leases(name, span.start).into_iter().find(|one| one.record.lease == lease);
            // `overrun` is the reported spend beyond what the lease had granted.
            known.map_or(0, |one| one.record.settled.saturating_add(one.record.overrun))
        }
        // The replica does not have the leases of a regional group, so it is assumed to include as much of this node's
        // spend as its total allows.
        Some((_, own_spend)) => own_spend.min(view.spent),
        None => 0,
    };
    Some((BudgetStatus { limit, spent, until_ms: until_ms(view.full_at) }, reported))
}
