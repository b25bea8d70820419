//! Announces and renews advances: the amounts that regional groups may spend without asking the leader. This file is
//! the leader's side. A group sends it *reports*, and receives numbered *notices*. `advance_size` computes the amounts.
//!
//! The leader must not grant to others what a group may still take, so it *withholds* an advance until the group
//! *claims* it, by reporting that it took it. An advance changes in an order that never lets both spend the same
//! amount:
//!
//! ```text
//! larger:   withhold more ─▶ announce it in a notice
//! smaller:  announce it in a notice ─▶ a report confirms the notice ─▶ withhold less
//! ```
//!
//! A budget's *terms* are the notice with its definition and the group's advance. A *grant permit* is the deadline
//! until which a group may use its advances. A bucket whose override is below the budget's limit is *exempt* from
//! advances.
//!
//! `id` is a group's session, and `slot` is the index of a bucket. `rules` holds the cluster's regional settings. It is
//! `None` before data format 4, and commands must then have the effect that they have in older releases.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::budget::BudgetId;
use crate::overrides::Definition;
use crate::quota_state::bucket::Bucket;
use crate::quota_state::command::SessionId;
use crate::quota_state::regions::messages::{Advance, NoticeKind, Urgency};
use crate::quota_state::{BudgetEntry, QuotaState};
use crate::unit::Amount;
use crate::window::Refill;

/// The value of `Group::regions` that makes the group's next report recompute its advances. The real count is never 0.
const STALE_REGION_COUNT: usize = 0;

/// One group's advance on one budget.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct AdvanceState {
    /// The advance last sent to the group, and the number of that notice.
    pub(super) announced: Advance,
    pub(super) notice: u64,
    /// The most that the group may still claim.
    pub(super) withheld: Advance,
}

impl AdvanceState {
    /// Records a new advance. A larger one is withheld at once. A smaller one waits for `lower_withheld`.
    fn announce(&mut self, advance: Advance) {
        self.announced = advance;
        self.withheld = Advance {
            amount: self.withheld.amount.max(advance.amount),
            rate: self.withheld.rate.max(advance.rate),
        };
    }
}

impl QuotaState {
    /// A bucket's advances that groups may have taken but have not claimed. A group that has a lease on the bucket has
    /// already claimed its advance, and a group whose grant permit ends before the window begins cannot take one.
    pub(in crate::quota_state) fn unclaimed(&self, slot: u32) -> impl Iterator<Item = (SessionId, Amount)> {
        let bucket = &self.buckets[slot];
        self.groups().iter().filter_map(move |(id, group)| {
            let amount = group.advances.get(&bucket.budget)?.withheld.amount;
            let is_unclaimed = amount > 0
                && bucket.window.start < group.until
                && self.lease_of(*id, slot).is_none()
                && !self.is_exempt(*id, slot);
            is_unclaimed.then_some((*id, amount))
        })
    }

    /// Sends a changed budget to all groups. A group that is unresponsive, or has not reported yet, receives it after
    /// its next report.
    pub(in crate::quota_state) fn broadcast_terms(&mut self, budget: BudgetId) {
        for id in self.groups().keys().copied().collect::<Vec<_>>() {
            let is_active = self.is_active(id);
            let group = self.group_mut(id);
            // A budget that the group does not know yet is sent anyway, so only a known one needs this mark.
            if group.advances.contains_key(&budget) {
                group.changed.insert(budget);
            }
            if is_active && group.reports > 0 {
                self.update_terms(id, [budget].into());
            } else {
                self.invalidate_advances_of(id);
            }
        }
    }

    /// Renews the grant permit and updates the advances of a group that has reported. `outgrown` are the budgets for
    /// which its recent spend now calls for a different advance.
    pub(super) fn renew_group(&mut self, id: SessionId, outgrown: BTreeSet<BudgetId>) {
        if let Some(rules) = self.rules {
            let demand = self.demand.entry(id).or_default();
            if demand.announced_rules != Some(rules) {
                demand.announced_rules = Some(rules);
                self.group_mut(id).push_notice(NoticeKind::Rules(rules));
            }
        }
        self.renew_grant_permit(id);
        self.age_demand(id);

        // All advances depend on the number of regions, so all are recomputed if it differs from the stored one.
        let regions = self.region_count();
        let group = self.group_mut(id);
        if group.regions != regions {
            group.regions = regions;
            let known = self.groups()[&id].advances.keys().copied();
            let all = self.budgets().map(|(budget, _)| budget).chain(known).collect();
            self.update_terms(id, all);
        } else if !outgrown.is_empty() {
            self.update_terms(id, outgrown);
        }
    }

    /// Extends the grant permit if that is due, or shortens it if the rules have changed.
    fn renew_grant_permit(&mut self, id: SessionId) {
        let rules = self.rules.unwrap_or_default();
        let announced = self.demand.get(&id).and_then(|demand| demand.announced_grant_permit);
        let old_until = match announced {
            Some((announced_until, _notice)) => announced_until,
            None => self.groups()[&id].until,
        };
        let until = self.now.plus(rules.grant_permit_ms());
        let is_shortened = until < old_until;
        let is_renewal_due = until.since(old_until) >= rules.renewal_ms();
        if !is_shortened && !is_renewal_due {
            return;
        }

        // A later deadline applies at once. An earlier one applies in `lower_withheld`, when the group has confirmed
        // it.
        let group = self.group_mut(id);
        group.until = group.until.max(until);
        // The advances now also apply to the windows that begin in the added time.
        self.recall_for_advance(id, |bucket| (old_until..until).contains(&bucket.window.start));
        self.group_mut(id).push_notice(NoticeKind::GrantPermit { until });
        let notice = self.groups()[&id].notice_count();
        if let Some(demand) = self.demand.get_mut(&id) {
            demand.announced_grant_permit = Some((until, notice));
        }
    }

    /// Whether a group may still spend an advance on the budget.
    pub(in crate::quota_state) fn is_advanced(&self, budget: BudgetId) -> bool {
        let advances = self.groups().values().filter_map(|group| group.advances.get(&budget));
        advances.map(|state| state.withheld.amount).any(|amount| amount > 0)
    }

    /// Refills ("mints") the rolling buckets that fill within ten seconds, up to now. Groups refill their own advances
    /// of such a bucket, so the rate that is left for the leader depends on the advances. Call this before one shrinks.
    pub(super) fn mint_fast_buckets(&mut self) {
        let has_fast = |entry: &BudgetEntry| {
            let mut definitions = entry.overridden.values().chain([&entry.budget]);
            entry.open_buckets > 0 && definitions.any(|budget| Refill::of(budget).is_fast_rolling())
        };
        if self.rules.is_none() || !self.budgets.values().any(has_fast) {
            return;
        }
        let fast = self.buckets.iter().filter(|(slot, _)| self.refill_of(*slot).is_fast_rolling());
        for slot in fast.map(|(slot, _)| slot).collect::<Vec<_>>() {
            self.mint(slot);
        }
    }

    /// Lowers each withheld amount to the announced advance, if the group has confirmed that advance. By then the group
    /// has claimed everything that it took under the earlier advance. Confirmed exemptions and a confirmed shorter
    /// grant permit take effect here too.
    pub(super) fn lower_withheld(&mut self, id: SessionId) {
        self.confirm_exemptions(id);
        let confirmed = self.groups()[&id].confirmed;
        let grant_permit = self.demand.get(&id).and_then(|demand| demand.announced_grant_permit);
        if let Some((until, notice)) = grant_permit
            && notice <= confirmed
        {
            self.group_mut(id).until = until;
        }
        let is_due = |state: &AdvanceState| state.notice <= confirmed && state.withheld != state.announced;
        if !self.groups()[&id].advances.values().any(is_due) {
            return;
        }
        self.mint_fast_buckets();
        for state in self.group_mut(id).advances.values_mut().filter(|state| is_due(state)) {
            state.withheld = state.announced;
        }
        self.invalidate_advances();
        self.cede_rates(self.now);
    }

    /// Makes each group's next report recompute its advances.
    pub(in crate::quota_state::regions) fn invalidate_advances(&mut self) {
        self.regions.groups.values_mut().for_each(|group| group.regions = STALE_REGION_COUNT);
    }

    /// Makes one group's next report recompute its advances.
    pub(super) fn invalidate_advances_of(&mut self, id: SessionId) {
        self.group_mut(id).regions = STALE_REGION_COUNT;
    }

    /// Recomputes a group's advances on `budgets`, and sends the terms that have changed.
    fn update_terms(&mut self, id: SessionId, budgets: BTreeSet<BudgetId>) {
        // The budgets with open buckets on which the group gets more than before.
        let mut raised = BTreeSet::new();
        // The budgets and advances to send at the end.
        let mut terms = Vec::new();
        let regions = self.region_count();
        for budget in budgets {
            let advance = self.advance(id, budget, regions);
            // `advance` is `None` if the budget is deleted, and `announced` is `None` if the group does not know it.
            let has_buckets = self.budgets.get(&budget).is_some_and(|entry| entry.open_buckets > 0);
            let announced = self.groups()[&id].advances.get(&budget).map(|state| state.announced);
            if has_buckets && announced.is_none() && advance.is_some() {
                // The group does not know this budget yet. Send it without an advance first, so that the group can act
                // on the recalls below and open the buckets that have no room for the advance.
                self.send_terms(id, budget, Some(Advance::default()));
            }
            let has_budget_changed = self.group_mut(id).changed.remove(&budget);
            if !has_budget_changed && announced == advance {
                continue;
            }

            let is_raised = self.record_advance(id, budget, advance);
            terms.push((budget, advance));
            if has_buckets && is_raised {
                raised.insert(budget);
            }
        }

        // The recalls that make room for a larger advance must arrive before it.
        if !raised.is_empty() {
            self.recall_for_advance(id, |bucket| raised.contains(&bucket.budget));
        }
        for (budget, advance) in terms {
            self.send_terms(id, budget, advance);
        }
        // A disconnected (`is_alone`) group refills at the rate in its advances, which may have just changed.
        if self.group_mut(id).is_alone {
            self.cede_rates(self.now);
        }
    }

    /// Announces a budget's exemptions to a group, and records its new advance, which is `None` for a deleted budget.
    /// Returns whether the group may now take more from some bucket than before.
    fn record_advance(&mut self, id: SessionId, budget: BudgetId, advance: Option<Advance>) -> bool {
        let has_exemption_ended = self.announce_exemptions(id, budget);
        let group = self.group_mut(id);
        let Some(advance) = advance else {
            group.advances.remove(&budget);
            return false;
        };
        let state = group.advances.entry(budget).or_default();
        let is_larger = advance.amount > state.announced.amount;
        state.announce(advance);
        is_larger || has_exemption_ended
    }

    /// Sends a group a budget's definition and advance. Without an advance, the group deletes the budget.
    fn send_terms(&mut self, id: SessionId, budget_id: BudgetId, advance: Option<Advance>) {
        let budget = if advance.is_some() { self.budget_by_id(budget_id).cloned() } else { None };
        let overrides = self.overrides(budget_id);
        let advance = advance.unwrap_or_default();
        let group = self.group_mut(id);
        group.push_notice(match budget {
            Some(budget) if !overrides.is_empty() => NoticeKind::Defined {
                id: budget_id,
                definition: Box::new(Definition { budget, overrides }),
                advance,
            },
            Some(_) | None => NoticeKind::Terms { id: budget_id, budget: budget.map(Box::new), advance },
        });
        let notice = group.notice_count();
        group.advances.entry(budget_id).and_modify(|state| state.notice = notice);
    }

    /// Prepares the buckets that match `filter` for a larger advance.
    ///
    /// A group takes its advance when it opens a bucket. If a bucket has no room for the larger advance, the group must
    /// open it first, with the old one. A recall with `Urgency::None` makes it do that, and takes nothing back. Buckets
    /// that the group has already claimed get this recall too, because a report that closes them may be in transit.
    fn recall_for_advance(&mut self, id: SessionId, filter: impl Fn(&Bucket) -> bool) {
        let open = self.buckets.iter().filter(|(_, bucket)| filter(bucket));
        for slot in open.map(|(slot, _)| slot).collect::<Vec<_>>() {
            if self.free_for(slot, id) < 0 || self.lease_of(id, slot).is_some() {
                self.send_recall(id, slot, Urgency::None);
            }
        }
    }
}
