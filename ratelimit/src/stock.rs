//! The rules of the stock that a region keeps for its users, whether a regional group or the region's only node holds
//! it. The section "Stock" of `PROTOCOL.md` gives the reasons.

use crate::budget::{Budget, Enforcement};
use crate::unit::Amount;
use crate::window::Refill;

/// A stock lasts this long after the bucket's last use.
/// Larger: a lost region strands the stock of more users. Smaller: a user who takes a break waits for another region.
const STOCK_MS: u64 = 15 * 60_000;
/// The same for windows of one second, each of which has to be leased.
/// Larger: users who have left keep the log busy. Smaller: a user who takes a break waits for another region.
const PER_SECOND_STOCK_MS: u64 = 60_000;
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

/// The stock that serves a burst: half of a bucket that refills within a minute. A slower bucket has none, because it
/// would miss a lost region's stock for too long.
pub(crate) const fn burst_stock(refill: Refill, capacity: Amount) -> Amount {
    if refill.is_slow() { 0 } else { capacity.div_ceil(2) }
}
