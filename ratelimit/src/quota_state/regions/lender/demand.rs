//! Measures each regional group's recent spend, which sizes its advances. Since data format 4.
//!
//! An advance should last through a network partition. It should be no larger, because if the group is lost, its
//! advance stays unusable in every bucket.
//!
//! A group is identified by its session, `id`, and `lease` is the index of one of its leases.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::budget::BudgetId;
use crate::quota_state::QuotaState;
use crate::quota_state::accounts::LeaseIndex;
use crate::quota_state::command::SessionId;
use crate::quota_state::legacy::OldRule;
use crate::quota_state::regions::Rules;
use crate::time::Timestamp;
use crate::unit::{Amount, Unit};

/// All users share the bucket of a budget without `per`. Its min advance of money is its limit divided by this.
/// Larger: parallel first requests wait for the leader. Smaller: a lost region strands more.
const SHARED_ADVANCE_DIVISOR: u64 = 500;
/// That is at most this many times the ordinary minimum.
const MAX_SHARED_ADVANCE_FACTOR: u64 = 10;
/// Spend is measured over periods of this length. Earlier periods count half as much with each period that passes.
/// Larger: advances stay large after traffic has moved. Smaller: they change often, and each change is a notice.
const PERIOD_MS: u64 = 10 * 60_000;

/// The global quota state's measurements of one group, and what it has told the group in data format 4.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::quota_state) struct GroupDemand {
    /// The settings for regional quota that were last sent to the group.
    pub(super) announced_rules: Option<Rules>,
    /// The end of the grant permit that was last announced, and the number of that notice. The permit is a deadline:
    /// the group's advances apply only to windows that begin before it.
    pub(super) announced_grant_permit: Option<(Timestamp, u64)>,
    period_start: Timestamp,
    /// By budget, the highest spend of any bucket in one period.
    peaks: BTreeMap<BudgetId, Amount>,
    /// By lease, the spend in the current period.
    pub(super) spent: BTreeMap<LeaseIndex, Amount>,
}

impl QuotaState {
    /// Records what a group has spent from a lease, and what its requests are waiting for. Returns the lease's budget
    /// if that changes the size of the advance that the group should have.
    pub(super) fn record_demand(
        &mut self,
        lease: LeaseIndex,
        spent: Amount,
        need: Amount,
    ) -> Option<BudgetId> {
        let id = self.accounts[lease].session;
        let budget = self.accounts[self.accounts[lease].bucket].budget;
        if self.follows_format_3() || spent.max(need) == 0 {
            return None;
        }

        let before = self.demanded(id, budget);
        let demand = self.lender_mut().demand.entry(id).or_default();
        let total = demand.spent.entry(lease).or_default();
        *total = total.saturating_add(spent);
        let peak = demand.peaks.entry(budget).or_default();
        *peak = total.saturating_add(need).max(*peak);

        let has_changed = self.demanded(id, budget) != before;
        if has_changed && self.behavior.has(OldRule::DemandRecomputesAllAdvances) {
            self.invalidate_advances_of(id);
        }
        has_changed.then_some(budget)
    }

    /// Starts a new period if the current one has ended, and then has the group's advances recomputed.
    pub(super) fn age_demand(&mut self, id: SessionId) {
        let now = self.now;
        let Some(lender) = self.role.as_lender_mut() else { return };
        let Some(demand) = lender.demand.get_mut(&id) else { return };
        if now.since(demand.period_start) < PERIOD_MS {
            return;
        }

        // The peaks of the period that has ended.
        let mut last: BTreeMap<BudgetId, Amount> = BTreeMap::new();
        for (lease, spent) in std::mem::take(&mut demand.spent) {
            let peak = last.entry(self.accounts[self.accounts[lease].bucket].budget).or_default();
            *peak = spent.max(*peak);
        }
        // A peak halves with each period, unless the last period's spend was higher.
        demand.peaks.retain(|budget, peak| {
            *peak = last.get(budget).copied().unwrap_or(0).max(*peak / 2);
            *peak > 0
        });
        demand.period_start = now;
        self.invalidate_advances_of(id);
    }

    /// The advance that a group's recent spend justifies: what its busiest bucket would spend during a partition,
    /// rounded up to a power of two so that it rarely changes. Unlimited in data format 3.
    pub(super) fn demanded(&self, id: SessionId, budget: BudgetId) -> Amount {
        let Some(rules) = self.rules else { return Amount::MAX };
        let peak =
            self.lender().demand.get(&id).and_then(|demand| demand.peaks.get(&budget)).copied().unwrap_or(0);
        // The peak is per period, and `partition_ms` is how long a partition an advance should last through.
        let expected = peak.saturating_mul(rules.partition_ms.div_ceil(PERIOD_MS));
        let rule = &self.accounts.budgets[&budget].budget;
        let mut floor = min_advance(&rule.unit);
        if self.lends_stock() && rule.per.is_empty() && rule.unit == Unit::Cost {
            floor = (rule.limit / SHARED_ADVANCE_DIVISOR).clamp(floor, MAX_SHARED_ADVANCE_FACTOR * floor);
        }
        if expected <= floor { floor } else { expected.checked_next_power_of_two().unwrap_or(Amount::MAX) }
    }
}

/// The advance of a group without recent spend: enough for a user's first requests.
const fn min_advance(unit: &Unit) -> Amount {
    match unit {
        Unit::Requests => 100,
        Unit::Cost => 2_000_000_000, // 2 USD
        Unit::InputTokens
        | Unit::OutputTokens
        | Unit::TotalTokens
        | Unit::CachedInputTokens
        | Unit::ReasoningTokens
        | Unit::Expression(_) => 250_000,
    }
}
