//! The advances on buckets with a lower override. Since data format 10.
//!
//! Such a bucket is exempt from the budget's advance (see `exemptions`), and has one that is sized from its own limit.
//! It changes in the same order as any advance (see `advances`), and never exceeds the budget's.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Group;
use super::advance_size::equal_part;
use crate::budget::{BudgetId, Key};
use crate::quota_state::QuotaState;
use crate::quota_state::accounts::base_capacity;
use crate::quota_state::command::SessionId;
use crate::unit::Amount;

/// One group's advances on the buckets of one budget, by key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OverrideAdvances {
    /// The amounts last sent to the group.
    pub(super) announced: BTreeMap<Key, Amount>,
    /// The most that the group may still claim.
    withheld: BTreeMap<Key, Amount>,
}

impl Group {
    /// The most that the group may claim of a bucket with a lower override.
    pub(super) fn override_advance(&self, budget: BudgetId, key: &Key) -> Amount {
        let advances = self.extension.override_advances.get(&budget);
        advances.and_then(|advances| advances.withheld.get(key)).copied().unwrap_or(0)
    }

    /// Whether `amounts` differ from those last sent to the group.
    pub(super) fn are_override_advances_new(
        &self,
        budget: BudgetId,
        amounts: &BTreeMap<Key, Amount>,
    ) -> bool {
        match self.extension.override_advances.get(&budget) {
            Some(advances) => advances.announced != *amounts,
            None => !amounts.is_empty(),
        }
    }
}

impl QuotaState {
    /// The advances that a group should have: an equal part of each bucket, as far as the other groups leave room.
    pub(super) fn override_advances(
        &self,
        id: SessionId,
        budget: BudgetId,
        regions: usize,
    ) -> BTreeMap<Key, Amount> {
        let mut amounts = BTreeMap::new();
        let entry = self.accounts.budgets.get(&budget);
        let Some(entry) = entry.filter(|entry| self.lends_stock() && !entry.deleted) else { return amounts };
        for (key, rule) in entry.overridden.iter().filter(|(key, _)| entry.is_reduced(key)) {
            let others = self.groups().iter().filter(|(other, _)| **other != id);
            let taken =
                others.map(|(_, other)| other.override_advance(budget, key)).fold(0, Amount::saturating_add);
            let capacity = base_capacity(rule);
            let amount = equal_part(capacity, regions).min(capacity.saturating_sub(taken));
            if amount > 0 {
                amounts.insert(key.clone(), amount);
            }
        }
        amounts
    }

    /// Records the advances that a group is about to get, and withholds the larger ones. Returns whether there are any.
    pub(super) fn announce_override_advances(
        &mut self,
        id: SessionId,
        budget: BudgetId,
        amounts: BTreeMap<Key, Amount>,
    ) -> bool {
        if !self.groups()[&id].are_override_advances_new(budget, &amounts) {
            return false;
        }
        self.refill_buckets_of(budget);
        let advances = self.group_mut(id).extension.override_advances.entry(budget).or_default();
        let mut is_raised = false;
        for (key, amount) in &amounts {
            is_raised |= advances.announced.get(key).is_none_or(|before| before < amount);
            let withheld = advances.withheld.entry(key.clone()).or_default();
            *withheld = (*withheld).max(*amount);
        }
        advances.announced = amounts;
        is_raised
    }

    /// Withholds less for the smaller advances that a group has confirmed.
    pub(super) fn confirm_override_advances(&mut self, id: SessionId) {
        let group = &self.groups()[&id];
        let is_due = |budget: &BudgetId, advances: &OverrideAdvances| {
            let is_confirmed = group.advances.get(budget).is_none_or(|state| state.notice <= group.confirmed);
            is_confirmed && advances.withheld != advances.announced
        };
        let due =
            group.extension.override_advances.iter().filter(|(budget, advances)| is_due(budget, advances));
        for budget in due.map(|(budget, _)| *budget).collect::<Vec<_>>() {
            self.refill_buckets_of(budget);
            let all = &mut self.group_mut(id).extension.override_advances;
            if let Some(OverrideAdvances { announced, .. }) = all.remove(&budget)
                && !announced.is_empty()
            {
                all.insert(budget, OverrideAdvances { withheld: announced.clone(), announced });
            }
            self.invalidate_advances();
        }
    }
}
