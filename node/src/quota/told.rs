//! Selects the budgets that are reported to the client. All budgets are compared periodically. In between, only those
//! that were closest to exhaustion are read.

use std::sync::PoisonError;

use smallvec::SmallVec;
use tollgate_crds::Holding;
use tollgate_ratelimit::budget::Enforcement;
use tollgate_ratelimit::time::NodeTime;

use super::allotments::{Left, left};
use super::shares::Shares;
use crate::member::Member;

/// Inline capacity, enough for the budgets of most requests.
const FEW: usize = 8;

/// The cached selection of budgets that are closest to exhaustion, and when it expires.
pub(super) struct Scarcest {
    until: NodeTime,
    /// Indices into `Shares`.
    parts: SmallVec<[usize; 2]>,
}

/// Returns, for each unit, the index and balance of the enforced budget that is closest to exhaustion. The lowest
/// relative balance comes last.
pub(crate) fn told(member: &Member, shares: &Shares) -> SmallVec<[(usize, Left); FEW]> {
    let now = member.wallet.now();
    let mut scarcest = shares.scarcest.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(Scarcest { parts, .. }) = scarcest.as_ref().filter(|known| now < known.until) {
        return parts.iter().map(|part| (*part, left(member, &shares[*part], now))).collect();
    }
    let enforced = shares.iter().enumerate().filter(|(_, share)| {
        share.budget.budget.enforcement != Enforcement::Shadow && share.budget.holding != Holding::Returned
    });
    let mut all: SmallVec<[(usize, Left); FEW]> =
        enforced.map(|(part, share)| (part, left(member, share, now))).collect();
    let budget = |part: usize| &shares[part].budget.budget;
    let holds_for_ms = all.iter().map(|(part, left)| left.holds_for_ms(budget(*part))).min();
    all.sort_by_key(|(part, left)| std::cmp::Reverse(left.thousandths_of(budget(*part).limit)));
    let units: SmallVec<[_; FEW]> = all.iter().map(|(part, _)| &budget(*part).unit).collect();
    let mut at = 0;
    all.retain(|_| {
        at += 1;
        !units[at..].contains(&units[at - 1])
    });
    let parts = all.iter().map(|(part, _)| *part).collect();
    *scarcest = Some(Scarcest { until: now.plus(holds_for_ms.unwrap_or_default()), parts });
    all
}
