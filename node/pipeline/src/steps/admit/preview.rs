//! Predicts the admission of a request from the same estimate as a real one, but reserves nothing.

use tollgate_ratelimit::budget::OnExhausted;
use tollgate_ratelimit::overrides::BucketLimit;

use super::estimate::Stage;
use super::reserve::estimate;
use crate::billing::bill;
use crate::call::choice::{self, Tried};
use crate::call::plan::Routed;
use crate::call::upstream_request::InputCounter;
use crate::quota::{self, RequestBucket};
use crate::refusal::Refusal;
use crate::refusal::budget::BudgetRefusal;
use crate::refusal::budget_state::BudgetState;

/// Why the budgets would not pay for a request at one candidate (a backend of the route rule), and whether the request
/// would then be refused or fall back to another candidate.
pub(crate) type Unpaid = (Refusal, OnExhausted);

/// Checks that the budgets could pay for the request at `candidate`, once running requests have released their
/// reservations.
pub(crate) async fn check(routed: Routed<'_>, candidate: usize, counter: InputCounter) -> Result<(), Unpaid> {
    let member = &routed.gateway.member;
    let refuse = |refusal| (refusal, OnExhausted::Refuse);
    let allowed = routed.plan.caller.authorize_backend(&routed.plan.rule.candidates[candidate]);
    allowed.map_err(|refusal| (refusal, OnExhausted::NextPriority))?;
    let mut estimate = estimate(routed, candidate).await.map_err(refuse)?;
    // Measure the prompt more exactly, and recompute the max usage from that.
    estimate.refine(counter).await.map_err(refuse)?;
    estimate.update_bound();
    // A real admission falls back to ever shorter reservations, so the last size decides.
    let smallest =
        estimate.decide(Stage::Counted { max_length: u64::MAX }).last().map_or(0, |size| size.length);
    let amounts = estimate.amounts(smallest).map_err(refuse)?;
    let buckets = &estimate.account.buckets;
    let can_pay = |bucket: &RequestBucket, amount: u64| {
        let unspent = quota::unspent(member, bucket).min(buckets.budget_status(member, bucket).left());
        // At least one unit is reserved. The local bucket may have more than `unspent`, because a budget with bounded
        // enforcement lets each node spend an allowance without a lease.
        !bill::is_enforced(&bucket.budget)
            || amount.max(1) <= unspent.max(bucket.local_bucket.avail(member.wallet.now()))
    };
    let portions = || buckets.iter().zip(amounts.iter().copied());
    // Of the budgets in one group of alternatives, only one has to pay.
    let has_alternative = |bucket: &RequestBucket| {
        let group = bucket.budget.alternative_group;
        group.is_some()
            && portions()
                .any(|(other, amount)| other.budget.alternative_group == group && can_pay(other, amount))
    };
    let Some((bucket, amount)) =
        portions().find(|&(bucket, amount)| !can_pay(bucket, amount) && !has_alternative(bucket))
    else {
        return Ok(());
    };
    let budget_status = buckets.budget_status(member, bucket);
    let state = Box::new(BudgetState::new(bucket, amount, budget_status.remaining(), budget_status));
    // A request that exceeds the whole limit would be refused even if nothing were spent.
    let is_too_large =
        amount.max(1) > budget_status.limit.max(BucketLimit::of(&bucket.budget.budget).capacity);
    let refusal =
        if is_too_large { BudgetRefusal::OverBudget(state) } else { BudgetRefusal::Exhausted(state) };
    Err((refusal.into(), bucket.budget.budget.on_exhausted))
}

/// Returns the candidate that would get the request, or else the one whose budgets would refuse it. `verdicts` has the
/// result of [`check`] for each candidate. `None` if the rule has no usable candidate.
pub(crate) fn deciding_candidate(routed: Routed<'_>, verdicts: &[Result<(), Unpaid>]) -> Option<usize> {
    let Routed { gateway, plan, call } = routed;
    let mut skipped: Tried =
        plan.rule.candidates.iter().map(|candidate| candidate.is_context_fallback).collect();
    let mut first = None;
    while let Some(candidate) = choice::choose(gateway, plan, call, &skipped) {
        // A candidate decides if it is paid for, or if its budget refuses without allowing a fallback.
        if !matches!(verdicts[candidate], Err((_, OnExhausted::NextPriority))) {
            return Some(candidate);
        }
        skipped[candidate] = true;
        first.get_or_insert(candidate);
    }
    first
}
