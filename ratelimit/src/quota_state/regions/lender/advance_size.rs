//! Computes a regional group's advance on a budget: the amount that the group may spend from each bucket without asking
//! the leader, and the rate at which it may refill a rolling bucket while it is disconnected. The module `advances`
//! announces the result.

use std::collections::{BTreeMap, BTreeSet};

use super::Phase;
use crate::budget::{Budget, BudgetId, Enforcement};
use crate::quota_state::QuotaState;
use crate::quota_state::accounts::base_capacity;
use crate::quota_state::command::SessionId;
use crate::quota_state::regions::messages::Advance;
use crate::unit::Amount;
use crate::window::Refill;

/// At most a budget's limit divided by this is advanced to regions.
/// Larger: a partitioned region runs out sooner. Smaller: more grants need a recall, and a lost group strands more.
const ADVANCE_DIVISOR: u64 = 2;

impl QuotaState {
    /// The advance that a group should have on a budget, or `None` if the budget is deleted.
    ///
    /// It is the region's reserve, plus an equal part of half of the unreserved capacity. For example, with a capacity
    /// of 1,000, two regions and no reserves, each gets 250. That part is capped at what the group's recent spend
    /// justifies, and the total at what the other groups' advances leave.
    pub(super) fn advance(&self, id: SessionId, budget: BudgetId, regions: usize) -> Option<Advance> {
        let rule = &self.accounts.budgets.get(&budget).filter(|entry| !entry.deleted)?.budget;
        let group = &self.groups()[&id];
        if !allows_advance(rule) || group.phase == Phase::Closing {
            return Some(Advance::default());
        }

        let reserves = self.reserved(budget);
        let division = Division {
            own_reserve: reserves.and_then(|all| all.get(&group.region)).copied().unwrap_or(0),
            all_reserves: reserves.into_iter().flat_map(BTreeMap::values).sum(),
            regions: regions as u64,
            rounds_up_to_one: !self.follows_format_3(),
        };
        let capacity = base_capacity(rule);
        let mut amount_left = capacity;
        let mut rate_left = rule.limit;
        for (other_id, other) in self.groups() {
            if *other_id != id
                && let Some(state) = other.advances.get(&budget)
            {
                amount_left = amount_left.saturating_sub(state.withheld.amount);
                rate_left = rate_left.saturating_sub(state.withheld.rate);
            }
        }

        // A disconnected group refills a rolling bucket at its part of the rate. A bucket that fills within seconds
        // needs no such part, because its holders always refill it (see `shares`).
        let refill = Refill::of(rule);
        let is_refilled_by_holders = !self.follows_format_3() && refill.is_fast_rolling();
        let has_rate = matches!(refill, Refill::Rolling { .. }) && !is_refilled_by_holders;
        Some(Advance {
            amount: division.part_of(capacity, self.demanded(id, budget)).min(amount_left),
            rate: if has_rate { division.part_of(rule.limit, Amount::MAX).min(rate_left) } else { 0 },
        })
    }

    /// The number of regions that have a node or a live group. It is at least 1.
    pub(in crate::quota_state::regions) fn region_count(&self) -> usize {
        let live = self.groups().values().filter(|group| group.phase != Phase::Lost);
        self.node_regions
            .values()
            .chain(live.map(|group| &group.region))
            .collect::<BTreeSet<_>>()
            .len()
            .max(1)
    }
}

/// Whether groups get an advance on this kind of budget.
fn allows_advance(budget: &Budget) -> bool {
    // A budget is not listed if it is retired or enforces a provider's capacity. A shadow budget is not enforced.
    if !budget.is_listed() || budget.enforcement == Enforcement::Shadow {
        return false;
    }
    // The buckets of a budget per client session must close after `idle_ms`. A group keeps a bucket open until it holds
    // a full advance again, so an exhausted bucket would never close.
    budget.idle_ms().is_none()
}

/// One region's advance on a bucket with this capacity and no reserves.
pub(super) fn equal_part(capacity: Amount, regions: usize) -> Amount {
    let division =
        Division { own_reserve: 0, all_reserves: 0, regions: regions as u64, rounds_up_to_one: true };
    division.part_of(capacity, Amount::MAX)
}

/// How a budget is divided among the regions, as seen from one of them.
struct Division {
    own_reserve: Amount,
    all_reserves: Amount,
    regions: u64,
    /// Whether a small limit gives each region one unit instead of none, if it has that many.
    rounds_up_to_one: bool,
}

impl Division {
    /// The region's part of `total`, which is a capacity or a refill rate: its reserve, plus an equal part of the rest.
    fn part_of(&self, total: Amount, max_equal_part: Amount) -> Amount {
        let unreserved = total.saturating_sub(self.all_reserves);
        let min_equal_part = Amount::from(self.rounds_up_to_one && unreserved >= self.regions);
        let equal_part = unreserved / (ADVANCE_DIVISOR * self.regions);
        self.own_reserve + equal_part.clamp(min_equal_part, max_equal_part)
    }
}
