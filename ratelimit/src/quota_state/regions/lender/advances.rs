//! The leader's side of advances: the amounts that regional groups may spend without asking the leader. This file tells
//! each group its advances and keeps them up to date. `advance_size` computes the amounts.
//!
//! The leader sends a group numbered *notices*, and the group answers with *reports* that confirm them. One kind of
//! notice has a budget's *terms*: its definition and the group's advance. Another has the *grant permit*: the deadline
//! until which the group may use its advances.
//!
//! A group takes its advance from each bucket that it opens, and *claims* it in a later report. Until then the leader
//! cannot know whether the advance was taken, so it *withholds* that amount from everyone else. Notices arrive with a
//! delay, so an advance changes in an order that never lets two holders spend the same amount:
//!
//! ```text
//! larger:   withhold more ─▶ announce it in a notice
//! smaller:  announce it in a notice ─▶ a report confirms the notice ─▶ withhold less
//! ```
//!
//! Each report leads to `lower_withheld` (if the group has no claims left to report) and then to `renew_group`. A
//! changed budget leads to `broadcast_terms`.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::budget::BudgetId;
use crate::overrides::Definition;
use crate::quota_state::QuotaState;
use crate::quota_state::accounts::{Bucket, BucketIndex, BudgetEntry};
use crate::quota_state::command::SessionId;
use crate::quota_state::regions::messages::{Advance, NoticeKind, Urgency};
use crate::unit::Amount;
use crate::window::Refill;

/// The value of `Group::regions` that makes the group's next report recompute its advances. The real count is never 0.
const STALE_REGION_COUNT: usize = 0;

/// One group's advance on one budget.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct AdvanceState {
    /// The advance last sent to the group.
    pub(super) announced: Advance,
    /// The number of the notice that had `announced`.
    pub(super) notice: u64,
    /// The most that the group may still claim. It exceeds `announced` until the group confirms a smaller advance.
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
    /// The advances that groups may have taken from a bucket, but have not claimed yet.
    pub(in crate::quota_state) fn unclaimed(
        &self,
        bucket_index: BucketIndex,
    ) -> impl Iterator<Item = (SessionId, Amount)> {
        self.groups().keys().filter_map(move |id| {
            let amount = self.advance_on(*id, bucket_index);
            // A group with a lease on the bucket has already claimed its advance.
            let is_unclaimed = amount > 0 && self.accounts.lease_of(*id, bucket_index).is_none();
            is_unclaimed.then_some((*id, amount))
        })
    }

    /// The most that a group may take when it opens a bucket.
    pub(super) fn advance_on(&self, id: SessionId, bucket_index: BucketIndex) -> Amount {
        let group = &self.groups()[&id];
        let bucket = &self.accounts[bucket_index];
        let Some(state) = group.advances.get(&bucket.budget) else { return 0 };
        if group.until <= bucket.window.start {
            0
        } else if self.is_exempt(id, bucket_index) {
            state.withheld.amount.min(group.override_advance(bucket.budget, &bucket.key))
        } else {
            state.withheld.amount
        }
    }

    /// Sends a changed budget to all groups. A group that is unresponsive, or has not reported yet, receives it after
    /// its next report.
    pub(in crate::quota_state) fn broadcast_terms(&mut self, budget: BudgetId) {
        for id in self.groups().keys().copied().collect::<Vec<_>>() {
            let is_active = self.is_active(id);
            let group = self.group_mut(id);
            // `changed` makes `update_terms` resend a known budget even if its advance stays the same.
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
        self.announce_stock(id);
        self.announce_rules(id);
        self.renew_grant_permit(id);
        self.age_demand(id);

        // Every advance depends on the number of regions. The stored count also differs after `invalidate_advances`.
        let region_count = self.region_count();
        let group = self.group_mut(id);
        let are_all_stale = group.regions != region_count;
        if are_all_stale {
            group.regions = region_count;
            // Include the budgets that the group knows, so that it hears of those that were deleted.
            let known_budgets = self.groups()[&id].advances.keys().copied();
            let all_budgets = self.budgets().map(|(budget, _)| budget).chain(known_budgets).collect();
            self.update_terms(id, all_budgets);
        } else if !outgrown.is_empty() {
            self.update_terms(id, outgrown);
        }
    }

    /// Sends a group the cluster's regional settings (`rules`), unless it already has the current ones. A cluster has
    /// no such settings before data format 4.
    fn announce_rules(&mut self, id: SessionId) {
        let Some(rules) = self.rules_of(id) else { return };
        let demand = self.lender_mut().demand.entry(id).or_default();
        if demand.announced_rules != Some(rules) {
            demand.announced_rules = Some(rules);
            self.group_mut(id).push_notice(NoticeKind::Rules(rules));
        }
    }

    /// Announces a new end of the grant permit: a later one if a renewal is due, or an earlier one if the cluster's
    /// settings now call for shorter permits.
    fn renew_grant_permit(&mut self, id: SessionId) {
        let rules = self.rules_of(id).unwrap_or_default();
        let announced = self.lender().demand.get(&id).and_then(|demand| demand.announced_grant_permit);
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

        // A later deadline applies at once. An earlier one waits for `apply_confirmed_grant_permit`.
        let group = self.group_mut(id);
        group.until = group.until.max(until);
        // The advances now also apply to the windows that begin in the added time.
        self.recall_for_advance(id, |bucket| (old_until..until).contains(&bucket.window.start));
        self.group_mut(id).push_notice(NoticeKind::GrantPermit { until });
        let notice = self.groups()[&id].notice_count();
        if let Some(demand) = self.lender_mut().demand.get_mut(&id) {
            demand.announced_grant_permit = Some((until, notice));
        }
    }

    /// Whether a group may still spend an advance on the budget.
    pub(in crate::quota_state) fn is_advanced(&self, budget: BudgetId) -> bool {
        let mut advances = self.groups().values().filter_map(|group| group.advances.get(&budget));
        advances.any(|state| state.withheld.amount > 0)
    }

    /// Brings the refill of fast rolling buckets up to now. A bucket is fast if it fills within ten seconds.
    ///
    /// Groups refill their own advances of such a bucket, and the leader refills at the rate that is left. Call this
    /// before an advance shrinks, so that the time until now is refilled at the old rate.
    pub(super) fn refill_fast_buckets(&mut self) {
        if self.follows_format_3()
            || !self.accounts.budgets.values().any(|entry| may_have_fast_buckets(entry))
        {
            return;
        }
        let fast = self
            .accounts
            .buckets
            .iter()
            .filter(|(bucket, _)| self.accounts.refill_of(*bucket).is_fast_rolling());
        for bucket in fast.map(|(bucket, _)| bucket).collect::<Vec<_>>() {
            self.refill(bucket);
        }
    }

    /// Applies the reductions that a group has confirmed: new exemptions, a shorter grant permit and smaller advances.
    /// The group has by then claimed all that it took under the earlier terms, so the difference is safe to release.
    pub(super) fn lower_withheld(&mut self, id: SessionId) {
        self.confirm_exemptions(id);
        self.confirm_override_advances(id);
        self.apply_confirmed_grant_permit(id);

        let confirmed_notices = self.groups()[&id].confirmed;
        let can_lower =
            |state: &AdvanceState| state.notice <= confirmed_notices && state.withheld != state.announced;
        if !self.groups()[&id].advances.values().any(can_lower) {
            return;
        }
        self.refill_fast_buckets();
        for state in self.group_mut(id).advances.values_mut() {
            if can_lower(state) {
                state.withheld = state.announced;
            }
        }
        // Advances and the leader's own refill rate (see `ceded_rates`) both depend on what is withheld.
        self.invalidate_advances();
        self.cede_rates(self.now);
    }

    /// Sets the end of a group's grant permit to the one last announced, if the group has confirmed that notice.
    fn apply_confirmed_grant_permit(&mut self, id: SessionId) {
        let confirmed_notices = self.groups()[&id].confirmed;
        let announced = self.lender().demand.get(&id).and_then(|demand| demand.announced_grant_permit);
        if let Some((until, notice)) = announced
            && notice <= confirmed_notices
        {
            self.group_mut(id).until = until;
        }
    }

    /// Makes each group's next report recompute its advances.
    pub(in crate::quota_state::regions) fn invalidate_advances(&mut self) {
        let Some(lender) = self.role.as_lender_mut() else { return };
        lender.groups.values_mut().for_each(|group| group.regions = STALE_REGION_COUNT);
    }

    /// Makes one group's next report recompute its advances.
    pub(super) fn invalidate_advances_of(&mut self, id: SessionId) {
        self.group_mut(id).regions = STALE_REGION_COUNT;
    }

    /// Recomputes a group's advances on `budgets`, and sends the terms that have changed.
    ///
    /// The group must open some buckets before it gets a larger advance (see `recall_for_advance`), so the notices go
    /// out in three steps.
    fn update_terms(&mut self, id: SessionId, budgets: BTreeSet<BudgetId>) {
        let mut raised_budgets = BTreeSet::new();
        let mut changed_terms = Vec::new();
        let region_count = self.region_count();
        for budget in budgets {
            // `None` if the budget is deleted.
            let new_advance = self.advance(id, budget, region_count);
            // `None` if the group does not know the budget yet.
            let old_advance = self.groups()[&id].advances.get(&budget).map(|state| state.announced);
            let has_open_buckets =
                self.accounts.budgets.get(&budget).is_some_and(|entry| entry.open_buckets > 0);

            // Step 1: introduce a new budget with an advance of zero, so that the group can act on recalls for it.
            let is_new_to_group = old_advance.is_none() && new_advance.is_some();
            if is_new_to_group && has_open_buckets {
                self.send_terms(id, budget, Some(Advance::default()));
            }

            let has_definition_changed = self.group_mut(id).changed.remove(&budget);
            let for_overrides = self.override_advances(id, budget, region_count);
            let have_overrides_changed = self.groups()[&id].are_override_advances_new(budget, &for_overrides);
            if has_definition_changed || have_overrides_changed || new_advance != old_advance {
                let mut is_raised = self.announce_override_advances(id, budget, for_overrides);
                is_raised |= self.record_advance(id, budget, new_advance);
                changed_terms.push((budget, new_advance));
                if is_raised && has_open_buckets {
                    raised_budgets.insert(budget);
                }
            }
        }

        // Step 2: send the recalls that prepare open buckets for a larger advance.
        if !raised_budgets.is_empty() {
            self.recall_for_advance(id, |bucket| raised_budgets.contains(&bucket.budget));
        }
        // Step 3: send the new advances.
        for (budget, advance) in changed_terms {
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

    /// Sends a group a budget's definition and advance. If `advance` is `None`, the group deletes the budget.
    fn send_terms(&mut self, id: SessionId, budget_id: BudgetId, advance: Option<Advance>) {
        let budget = if advance.is_some() { self.budget_by_id(budget_id).cloned() } else { None };
        let overrides = self.overrides(budget_id);
        let advance = advance.unwrap_or_default();
        let group = self.group_mut(id);
        if let Some(advances) = group.extension.override_advances.get(&budget_id) {
            let amounts = advances.announced.clone();
            group.push_notice(NoticeKind::OverrideAdvances { id: budget_id, amounts });
        }
        // Only a `Defined` notice can carry the budget's overrides.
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
    /// open it first, with the old one. A recall with `Urgency::None` makes it do that, and takes nothing back.
    fn recall_for_advance(&mut self, id: SessionId, filter: impl Fn(&Bucket) -> bool) {
        let matching = self.accounts.buckets.iter().filter(|(_, bucket)| filter(bucket));
        for bucket_index in matching.map(|(bucket_index, _)| bucket_index).collect::<Vec<_>>() {
            let lacks_room = self.free_for(bucket_index, id) < 0;
            // A bucket that the group has already claimed is recalled too: a report that closes it may be in transit.
            if lacks_room || self.accounts.lease_of(id, bucket_index).is_some() {
                self.send_recall(id, bucket_index, Urgency::None);
            }
        }
    }
}

/// Whether a budget has open buckets, and its definition or one of its overrides is a fast rolling window.
fn may_have_fast_buckets(entry: &BudgetEntry) -> bool {
    let mut definitions = entry.overridden.values().chain([&entry.budget]);
    entry.open_buckets > 0 && definitions.any(|budget| Refill::of(budget).is_fast_rolling())
}
