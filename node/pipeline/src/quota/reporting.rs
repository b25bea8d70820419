//! Selects the budgets whose balances are reported to the client. All budgets of a request are compared periodically.
//! Between comparisons, only the budgets that were closest to exhaustion are read.

use std::sync::PoisonError;

use smallvec::SmallVec;
use tollgate_cluster::member::Member;
use tollgate_crds::ReservationMode;
use tollgate_ratelimit::budget::Enforcement;
use tollgate_ratelimit::time::NodeTime;

use super::budget_status::BudgetStatus;
use super::shares::Shares;

/// Inline capacity, enough for the budgets of most requests.
const INLINE_BUDGETS: usize = 8;

/// The cached selection of budgets that are closest to exhaustion, and when it expires.
pub(super) struct Scarcest {
    until: NodeTime,
    /// Indices into `Shares`.
    indices: SmallVec<[usize; 2]>,
}

/// Returns, for each unit, the index and balance of the enforced budget that is closest to exhaustion. The lowest
/// relative balance comes last.
pub(crate) fn reported_budgets(
    member: &Member,
    shares: &Shares,
) -> SmallVec<[(usize, BudgetStatus); INLINE_BUDGETS]> {
    let now = member.wallet.now();
    let mut scarcest = shares.scarcest.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(Scarcest { indices, .. }) = scarcest.as_ref().filter(|cached| now < cached.until) {
        return indices.iter().map(|index| (*index, shares.budget_status(member, &shares[*index]))).collect();
    }

    let enforced = shares.iter().enumerate().filter(|(_, share)| {
        share.budget.budget.enforcement != Enforcement::Shadow
            && share.budget.reservation_mode != ReservationMode::Concurrency
    });
    let mut all: SmallVec<[(usize, BudgetStatus); INLINE_BUDGETS]> =
        enforced.map(|(index, share)| (index, shares.budget_status(member, share))).collect();
    let budget = |index: usize| &shares[index].budget.budget;
    let ttl_ms = all.iter().map(|(index, balance)| balance.remaining().ttl_ms(budget(*index))).min();
    all.sort_by_key(|(_, balance)| std::cmp::Reverse(balance.thousandths_left()));

    // Of the budgets with the same unit, only the last one is kept, which has the least left.
    let units: SmallVec<[_; INLINE_BUDGETS]> = all.iter().map(|(index, _)| &budget(*index).unit).collect();
    let mut position = 0;
    all.retain(|_| {
        let is_last_of_unit = !units[position + 1..].contains(&units[position]);
        position += 1;
        is_last_of_unit
    });
    let indices = all.iter().map(|(index, _)| *index).collect();
    *scarcest = Some(Scarcest { until: now.plus(ttl_ms.unwrap_or_default()), indices });
    all
}
