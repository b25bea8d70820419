//! The rules of the stock that a region keeps for its users, whether a regional group or the region's only node holds
//! it. The section "Stock" of `PROTOCOL.md` gives the reasons.

use std::ops::Range;

use crate::budget::{Budget, Enforcement};
use crate::overrides::BucketLimit;
use crate::unit::{Amount, Unit};
use crate::window::Refill;

/// A stock lasts this long after the bucket's last use.
/// Larger: a lost region strands the stock of more users. Smaller: a user who takes a break waits for another region.
const STOCK_MS: u64 = 15 * 60_000;
/// The same for windows of one second, each of which has to be leased.
/// Larger: users who have left keep the log busy. Smaller: a user who takes a break waits for another region.
const PER_SECOND_STOCK_MS: u64 = 60_000;
/// For one caller's parallel requests, a slow bucket's stock has at most its capacity divided by this.
/// Larger: a team's parallel requests wait for another region. Smaller: a lost region strands more of each budget.
pub(crate) const NEGLIGIBLE_DIVISOR: u64 = 1_000;
/// A request that runs beside others is capped at about an eighth of the balance. These percentages of the capacity
/// count as such a cap.
const CAPPED_PERCENT: Range<u64> = 6..20;
/// Max buckets that a region keeps a stock of.
pub(crate) const MAX_STOCKS: usize = 100_000;

/// How long a region keeps a stock of a bucket after its last use. `None` if the budget has no stock.
pub(crate) fn stock_ms(budget: &Budget) -> Option<u64> {
    // A provider's capacity goes to the most urgent request, wherever that is. A lost region's slots never come back.
    if !budget.is_listed() || budget.has_slots() || budget.enforcement == Enforcement::Shadow {
        return None;
    }
    let max_ms = if Refill::of(budget) == Refill::EverySecond { PER_SECOND_STOCK_MS } else { STOCK_MS };
    // An agent session's idle timeout begins only when its last lease has ended.
    Some(budget.idle_ms().map_or(max_ms, |idle_ms| max_ms.min(idle_ms / 4)))
}

/// The most that a stock may grow by for parallel requests. A lost region's stock of a slow bucket stays missing, so
/// it grows only by a negligible amount, unless all callers share the bucket.
pub(crate) fn max_parallel_stock(budget: &Budget) -> Amount {
    let is_lasting_loss = Refill::of(budget).is_slow() && !budget.per.is_empty();
    if is_lasting_loss { BucketLimit::of(budget).capacity / NEGLIGIBLE_DIVISOR } else { Amount::MAX }
}

/// The stock that serves a burst: half of a bucket that refills within a minute. A slower bucket has none, because it
/// would miss a lost region's stock for too long.
///
/// If the largest `reservation` of tokens or money looks like a cap, a later request that runs alone will take more. So
/// the stock then has two thirds, which is what the advances of two other regions leave.
pub(crate) fn burst_stock(refill: Refill, (capacity, unit): (Amount, &Unit), reservation: Amount) -> Amount {
    if refill.is_slow() {
        return 0;
    }
    let percent = reservation.saturating_mul(100) / capacity.max(1);
    let may_be_capped = *unit != Unit::Requests && CAPPED_PERCENT.contains(&percent);
    if may_be_capped { capacity - capacity / 3 } else { capacity.div_ceil(2) }
}
