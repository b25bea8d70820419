//! What a change to Budgets would do to their buckets in the current window.

use std::cmp::Reverse;

use tollgate_admin_types::resources::{BucketEffect, BudgetEffect};
use tollgate_config::edit::Edits;
use tollgate_crds::CompiledBudget;
use tollgate_ledger::survey::{self, BucketUsage};
use tollgate_ratelimit::budget::Key;
use tollgate_ratelimit::overrides::BucketLimit;

use super::Admin;

/// A larger change is an import, for which this would be slow and of no use.
const MAX_BUDGETS: usize = 10;
const MAX_LISTED_BUCKETS: usize = 10;

/// Returns the effect on each Budget that `edits` change. Blocks while it reads the buckets.
pub(super) fn of(admin: &Admin, edits: &Edits) -> Vec<BudgetEffect> {
    let keys = edits.changes.iter().map(|change| &change.key).filter(|key| key.kind == "Budget");
    let changed: Vec<_> =
        keys.filter_map(|key| edits.budgets.get(&format!("{}/{}", key.namespace, key.name))).collect();
    if changed.is_empty() || changed.len() > MAX_BUDGETS {
        return Vec::new();
    }

    let config = admin.gateway.config.latest();
    let mut used = Vec::new();
    survey::for_each(&admin.gateway.history.cluster, |usage| {
        if changed.iter().any(|new| new.budget.name == usage.budget.name) {
            used.push(usage);
        }
    });

    let effects = changed.into_iter().map(|new| {
        let old = config.snapshot.quota.budgets.get(&new.budget.name);
        let own = used.iter().filter(|usage| usage.budget.name == new.budget.name);
        let mut buckets: Vec<_> = own.map(|usage| bucket_effect(usage, old.unwrap_or(new), new)).collect();
        // The buckets that are furthest over their new limit, or closest to it, come first.
        buckets.sort_by_key(|bucket| Reverse(i128::from(bucket.spent) - i128::from(bucket.allowed)));
        BudgetEffect {
            budget: new.budget.name.clone(),
            counts: new.budget.unit.name().to_owned(),
            limit_before: old.map(|old| old.budget.limit),
            limit: new.budget.limit,
            buckets: buckets.len(),
            exhausted: buckets.iter().filter(|bucket| bucket.spent >= bucket.allowed).count(),
            fullest: buckets.into_iter().take(MAX_LISTED_BUCKETS).collect(),
        }
    });
    effects.collect()
}

/// A bucket keeps its adjustments, so its allowance changes by as much as its capacity.
fn bucket_effect(usage: &BucketUsage, old: &CompiledBudget, new: &CompiledBudget) -> BucketEffect {
    let BucketUsage { budget, bucket: (_, name), spent, allowed, .. } = usage;
    let before = capacity(old, &name.key);
    let after = capacity(new, &name.key);
    BucketEffect {
        r#for: name.key.describe(&budget.per),
        spent: *spent,
        allowed_before: *allowed,
        allowed: allowed.saturating_add(after).saturating_sub(before),
    }
}

/// What a bucket holds when it is full: the burst of a rolling window, and otherwise the limit. An override for the
/// bucket's key takes the place of the budget's value.
fn capacity(configured: &CompiledBudget, key: &Key) -> u64 {
    match configured.overrides.get(key) {
        Some(limit) => limit.capacity,
        None => BucketLimit::of(&configured.budget).capacity,
    }
}
