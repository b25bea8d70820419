//! Selects the budgets whose balances are reported to the client. All budgets of a request are compared periodically.
//! Between comparisons, only the budgets that were closest to exhaustion are read.

use smallvec::SmallVec;
use tollgate_cluster::member::Member;
use tollgate_crds::ReservationMode;
use tollgate_ratelimit::budget::Enforcement;
use tollgate_ratelimit::time::NodeTime;

use super::budget_status::BudgetStatus;
use super::request_buckets::RequestBuckets;

/// Inline capacity, enough for the budgets of most requests.
const INLINE_BUDGETS: usize = 8;

/// The cached selection of budgets that are closest to exhaustion, and when it expires.
pub(super) struct Scarcest {
    until: NodeTime,
    /// Indices into `RequestBuckets`.
    indices: SmallVec<usize, 2>,
}

/// Returns, for each unit, the index and balance of the enforced budget that is closest to exhaustion. The lowest
/// relative balance comes last.
pub(crate) fn reported_budgets(
    member: &Member,
    buckets: &RequestBuckets,
) -> SmallVec<(usize, BudgetStatus), INLINE_BUDGETS> {
    let now = member.wallet.now();
    let mut scarcest = buckets.scarcest.lock();
    if let Some(Scarcest { indices, .. }) = scarcest.as_ref().filter(|cached| now < cached.until) {
        return indices
            .iter()
            .map(|index| (*index, buckets.budget_status(member, &buckets[*index])))
            .collect();
    }

    let enforced = buckets.iter().enumerate().filter(|(_, bucket)| {
        bucket.budget.budget.enforcement != Enforcement::Shadow
            && bucket.budget.reservation_mode != ReservationMode::Concurrency
    });
    let mut all: SmallVec<(usize, BudgetStatus), INLINE_BUDGETS> =
        enforced.map(|(index, bucket)| (index, buckets.budget_status(member, bucket))).collect();
    let budget = |index: usize| &buckets[index].budget.budget;
    let ttl_ms = all.iter().map(|(index, balance)| balance.remaining().ttl_ms(budget(*index))).min();
    all.sort_by_key(|(_, balance)| std::cmp::Reverse(balance.thousandths_left()));

    // Of the budgets with the same unit, only the last one is kept, which has the least left.
    let mut position = 0;
    while position < all.len() {
        let (index, _) = all[position];
        let unit = &budget(index).unit;
        let has_scarcer = all[position + 1..].iter().any(|(later, _)| budget(*later).unit == *unit);
        if has_scarcer {
            all.remove(position);
        } else {
            position += 1;
        }
    }
    let indices = all.iter().map(|(index, _)| *index).collect();
    *scarcest = Some(Scarcest { until: now.plus(ttl_ms.unwrap_or_default()), indices });
    all
}
