//! How budgets apply while an operator lets this node serve without a quorum ("fail open").
//!
//! No leases are granted then, so each budget gets `Bounded` enforcement, which lets a node spend a fixed amount
//! without a lease. That amount is what the bucket had left in this node's replica, minus what the node spent before
//! its last restart. The usage is charged when the quorum returns, and any excess becomes debt.
//!
//! Rate limits do not apply. Nothing would refill them, and charging a whole outage to one minute afterwards would
//! refuse the caller for as long as the outage had lasted.

use tollgate_cluster::member::Member;
use tollgate_cluster::wallet::clock::stamp;
use tollgate_ratelimit::budget::{BucketName, Budget, Enforcement};
use tollgate_ratelimit::journal::FundingSource;
use tollgate_ratelimit::overrides::BucketLimit;
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::window::Refill;

/// Whether requests are neither checked against this budget nor charged to it now.
pub(super) fn is_suspended(member: &Member, budget: &Budget) -> bool {
    applies_to(member, budget) && !Refill::of(budget).is_slow()
}

/// The enforcement to use for `bucket` while the node fails open. `None` means that the budget's own applies.
pub(super) fn enforcement(member: &Member, budget: &Budget, bucket: &BucketName) -> Option<Enforcement> {
    if !applies_to(member, budget) {
        return None;
    }
    // What this node spent from a lease or a bucket before its last restart.
    let earlier_spend = |source| member.wallet.global().map_or(0, |wallet| wallet.earlier_spend(&source));
    let unspent = member.node.replica().with_state(|state| {
        let quota_state = state.quota();
        let now = stamp().max(quota_state.now());
        let window = quota_state.budget_by_id(bucket.budget)?.window.span_at(now)?;
        let view = quota_state.bucket_at(bucket, window.start, now)?;
        let mut unspent = Amount::try_from(view.free + i128::from(view.outstanding)).unwrap_or(0);
        for lease in quota_state.leases(bucket, window.start) {
            let reported = lease.record.settled.saturating_add(lease.record.overrun);
            let unreported = earlier_spend(FundingSource::Lease(lease.record.lease)).saturating_sub(reported);
            unspent = unspent.saturating_sub(unreported);
        }
        Some(unspent)
    });
    // A bucket that the quota state does not have is unused.
    let unspent = unspent.unwrap_or(BucketLimit::of(budget).capacity);
    let unspent = unspent.saturating_sub(earlier_spend(FundingSource::Bucket(bucket.clone())));
    let own_allowance = if let Enforcement::Bounded { per_node } = budget.enforcement { per_node } else { 0 };
    Some(Enforcement::Bounded { per_node: unspent.saturating_add(own_allowance) })
}

fn applies_to(member: &Member, budget: &Budget) -> bool {
    member.wallet.is_failing_open() && budget.enforcement != Enforcement::Shadow
}
