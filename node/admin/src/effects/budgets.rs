//! Predicts what a change to Budgets would do to their buckets in the current window.
//!
//! A bucket's *capacity* is its configured size. Its *allowance* (`allowed`) is the capacity plus any adjustments.
//! Editing a Budget changes the capacity but not what has been spent, so a lower limit can exhaust a bucket at once.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use tollgate_admin_types::resources::{BucketEffect, BudgetEffect};
use tollgate_config::edit::{EditAction, Edits};
use tollgate_config::entry::name_of;
use tollgate_crds::CompiledBudget;
use tollgate_ledger::erased_names::ErasedNames;
use tollgate_ledger::survey::{self, BucketUsage};
use tollgate_ratelimit::budget::{Enforcement, Key};
use tollgate_ratelimit::overrides::BucketLimit;

use super::Configs;
use crate::Admin;

/// A change to more Budgets than this is treated as a bulk import: only those that would be exhausted are reported.
const MAX_BUDGETS: usize = 10;
const MAX_LISTED_BUCKETS: usize = 10;

/// The Budgets that a change creates or edits, by name.
pub(super) struct Changed(BTreeMap<String, ChangedBudget>);

struct ChangedBudget {
    /// `None` if the change creates the Budget.
    old: Option<Arc<CompiledBudget>>,
    new: Arc<CompiledBudget>,
    /// The buckets that are in use.
    used: BTreeMap<Key, BucketUsage>,
    /// Erased callers, whose names must not appear in the descriptions of buckets.
    erased: Arc<ErasedNames>,
}

impl Changed {
    /// Collects the Budgets that `edits` create or edit, with their current usage. Blocks while it reads the buckets.
    pub(super) fn find(admin: &Admin, edits: &Edits, configs: Configs<'_>) -> Self {
        let erased = Arc::new(ErasedNames::read(&admin.gateway.history.cluster));
        let mut all = BTreeMap::new();
        for key in edits.changes.iter().map(|change| &change.key).filter(|key| key.kind == "Budget") {
            let name = format!("{}/{}", key.namespace, key.name);
            let is_changed = edits.actions.get(&name_of(key)) != Some(&EditAction::Unchanged);
            if is_changed && let Some(new) = configs.new.snapshot.quota.budgets.get(&name) {
                let old = configs.old.snapshot.quota.budgets.get(&name).cloned();
                let erased = Arc::clone(&erased);
                all.insert(name, ChangedBudget { old, new: Arc::clone(new), used: BTreeMap::new(), erased });
            }
        }
        if !all.is_empty() {
            survey::for_each(&admin.gateway.history.cluster, |usage| {
                if let Some(changed) = all.get_mut(&usage.budget.name) {
                    let (_, bucket) = &usage.bucket;
                    changed.used.insert(bucket.key.clone(), usage);
                }
            });
        }
        Self(all)
    }

    pub(super) fn contains(&self, budget: &CompiledBudget) -> bool {
        self.0.contains_key(&budget.budget.name)
    }

    /// What a bucket would have left now under `budget`, which is the old or the new version of a changed Budget.
    pub(super) fn left(&self, budget: &CompiledBudget, key: &Key) -> u64 {
        let Some(changed) = self.0.get(&budget.budget.name) else { return capacity(budget, key) };
        let Some(usage) = changed.used.get(key) else { return capacity(budget, key) };
        let active_version = changed.old.as_deref().unwrap_or(budget);
        let effect = bucket_effect(usage, active_version, budget, &changed.erased);
        effect.allowed.saturating_sub(effect.spent)
    }

    pub(super) fn effects(&self) -> Vec<BudgetEffect> {
        let mut effects: Vec<_> = self.0.values().map(ChangedBudget::effect).collect();
        if effects.len() > MAX_BUDGETS {
            effects.retain(|effect| describe_exhaustion(effect).is_some());
        }
        effects
    }
}

impl ChangedBudget {
    fn effect(&self) -> BudgetEffect {
        let Self { old, new, used, erased } = self;
        let effect_on = |usage| bucket_effect(usage, old.as_ref().unwrap_or(new), new, erased);
        let mut buckets: Vec<_> = used.values().map(effect_on).collect();
        // The buckets that are furthest over their new limit, or closest to it, come first.
        buckets.sort_by_key(|bucket| Reverse(i128::from(bucket.spent) - i128::from(bucket.allowed)));
        BudgetEffect {
            budget: new.budget.name.clone(),
            counts: new.budget.unit.name().to_owned(),
            is_shadow: new.budget.enforcement == Enforcement::Shadow,
            limit_before: old.as_ref().map(|old| old.budget.limit),
            limit: new.budget.limit,
            buckets: buckets.len(),
            exhausted: buckets.iter().filter(|bucket| bucket.spent >= bucket.allowed).count(),
            fullest: buckets.into_iter().take(MAX_LISTED_BUCKETS).collect(),
        }
    }
}

/// A warning if the changed budget would refuse requests at once. It names the exhausted buckets.
pub(super) fn describe_exhaustion(effect: &BudgetEffect) -> Option<String> {
    let is_exhausted = effect.exhausted > 0 || effect.limit == 0;
    if effect.is_shadow || !is_exhausted {
        return None;
    }
    // `fullest` starts with the exhausted buckets, but may be too short to hold them all.
    let exhausted = effect.fullest.iter().take(effect.exhausted);
    let names: Vec<&str> =
        exhausted.map(|bucket| bucket.r#for.as_str()).filter(|name| !name.is_empty()).collect();
    let more = effect.exhausted.saturating_sub(names.len());
    let buckets = if names.is_empty() {
        String::new()
    } else if more == 0 {
        format!(" for {}", names.join("; "))
    } else {
        format!(" for {} and {more} more", names.join("; "))
    };
    Some(format!("The budget {} would be exhausted at once{buckets}.", effect.budget))
}

/// A bucket's allowance before and after `new` replaces `old`. The bucket keeps its adjustments: with a limit of 100
/// and an adjustment of +20, lowering the limit to 70 takes the allowance from 120 to 90.
fn bucket_effect(
    usage: &BucketUsage,
    old: &CompiledBudget,
    new: &CompiledBudget,
    erased: &ErasedNames,
) -> BucketEffect {
    let BucketUsage { bucket: (_, name), spent, allowed, .. } = usage;
    let before = capacity(old, &name.key);
    let after = capacity(new, &name.key);
    BucketEffect {
        r#for: usage.describe(erased),
        spent: *spent,
        allowed_before: *allowed,
        allowed: allowed.saturating_add(after).saturating_sub(before),
    }
}

/// What a bucket holds when it is full: the burst of a rolling window, and otherwise the limit. An override for the
/// bucket's key takes the place of the budget's value.
pub(super) fn capacity(configured: &CompiledBudget, key: &Key) -> u64 {
    match configured.overrides.get(key) {
        Some(limit) => limit.capacity,
        None => BucketLimit::of(&configured.budget).capacity,
    }
}
