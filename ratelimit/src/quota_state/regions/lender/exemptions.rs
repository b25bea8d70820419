//! Tracks the buckets that are exempt from advances. Since data format 7.
//!
//! An *override* gives one bucket another limit than its budget has. Advances are sized for the budget's limit, so
//! together they could exceed a lower override. Such a bucket is therefore exempt from the budget's advance, and has
//! one from `override_advances` instead. A new exemption works like a smaller advance (see `regions`): the advance
//! stays withheld from other holders until the group has confirmed it. When an exemption ends, the advance is withheld
//! again before the group is told.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::super::messages::Advance;
use crate::budget::{BudgetId, Key};
use crate::quota_state::QuotaState;
use crate::quota_state::accounts::BucketIndex;
use crate::quota_state::command::SessionId;

/// The exemptions of each group and budget that has any.
pub(in crate::quota_state) type Exemptions = BTreeMap<(SessionId, BudgetId), Exemption>;

/// The buckets of one budget that one group takes no advance of.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::quota_state) struct Exemption {
    /// The exempt keys according to the terms last sent to the group. A budget's *terms* are the notice that tells the
    /// group about the budget and its advance.
    announced: BTreeSet<Key>,
    /// The keys that are exempt according to all terms that the group may still act on.
    confirmed: BTreeSet<Key>,
}

impl QuotaState {
    /// Whether the group is known not to take the budget's advance of a bucket.
    pub(super) fn is_exempt(&self, group: SessionId, bucket_index: BucketIndex) -> bool {
        let bucket = &self.accounts[bucket_index];
        self.lender()
            .exemptions
            .get(&(group, bucket.budget))
            .is_some_and(|one| one.confirmed.contains(&bucket.key))
    }

    /// Whether no group takes the budget's advance of a bucket, or refills it at a share of the budget's rate.
    pub(in crate::quota_state) fn is_exempt_everywhere(&self, bucket: BucketIndex) -> bool {
        let budget = self.accounts[bucket].budget;
        self.groups().iter().all(|(id, group)| {
            group.advances.get(&budget).is_none_or(|state| state.withheld == Advance::default())
                || self.is_exempt(*id, bucket)
        })
    }

    /// Records which of a budget's buckets are exempt in the terms that the group is about to get. Call this before
    /// sending those terms and raising the advance. Returns whether an exemption has ended.
    pub(super) fn announce_exemptions(&mut self, group: SessionId, budget: BudgetId) -> bool {
        let announced: BTreeSet<Key> = match self.accounts.budgets.get(&budget) {
            Some(entry) if !entry.deleted => {
                entry.overridden.keys().filter(|key| entry.is_reduced(key)).cloned().collect()
            }
            Some(_) | None => BTreeSet::new(),
        };
        let old = self.lender_mut().exemptions.remove(&(group, budget)).unwrap_or_default();
        let has_ended = !old.announced.is_subset(&announced);

        let state = self.groups()[&group].advances.get(&budget);
        // `withheld` is what the leader sets aside for the group's advance. The default is nothing.
        let has_advance = state.is_some_and(|state| state.withheld != Advance::default());
        // A group that has an advance may act on the old terms or the new ones, so only keys that are exempt in both
        // are certain. Without an advance, it has nothing to take.
        let confirmed = if has_advance { &old.confirmed & &announced } else { announced.clone() };
        if !announced.is_empty() {
            self.lender_mut().exemptions.insert((group, budget), Exemption { announced, confirmed });
        }
        has_ended
    }

    /// Stops withholding the advances of exempt buckets, if the group has applied the terms and reported everything.
    pub(super) fn confirm_exemptions(&mut self, id: SessionId) {
        let group = &self.groups()[&id];
        let mut due = Vec::new();
        for (&(holder, budget), exemption) in &self.lender().exemptions {
            if holder != id {
                continue;
            }
            let has_pending_keys = exemption.confirmed.len() < exemption.announced.len();
            // The group has confirmed all notices up to the number `group.confirmed`.
            let has_applied_terms =
                group.advances.get(&budget).is_some_and(|state| state.notice <= group.confirmed);
            if has_pending_keys && has_applied_terms {
                due.push(budget);
            }
        }

        for budget in due {
            self.refill_buckets_of(budget);
            if let Some(exemption) = self.lender_mut().exemptions.get_mut(&(id, budget)) {
                exemption.confirmed.clone_from(&exemption.announced);
            }
        }
    }

    /// Drops a group's exemptions. Call this before the group is removed.
    pub(super) fn forget_exemptions(&mut self, id: SessionId) {
        for budget in self.lender().exemptions.keys().map(|(_, budget)| *budget).collect::<BTreeSet<_>>() {
            self.refill_buckets_of(budget);
            self.lender_mut().exemptions.remove(&(id, budget));
        }
    }

    /// Refills a budget's rolling buckets up to now. The rates depend on the exemptions, so call this before
    /// they change.
    pub(super) fn refill_buckets_of(&mut self, budget: BudgetId) {
        self.accounts.buckets_of(budget).into_iter().for_each(|bucket| self.refill(bucket));
    }
}
