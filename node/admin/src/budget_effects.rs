//! What a change to Budgets would do to their buckets in the current window.

use std::cmp::Reverse;

use tollgate_admin_types::resources::{BucketEffect, BudgetEffect};
use tollgate_config::edit::Edits;
use tollgate_ledger::survey::{self, BucketUsage};
use tollgate_ratelimit::overrides::BucketLimit;

use super::Admin;

/// A larger change is an import, for which this would be slow and of no use.
const MAX_BUDGETS: usize = 10;
const MAX_LISTED_BUCKETS: usize = 10;

/// Blocks.
pub(super) fn of(admin: &Admin, edits: &Edits) -> Vec<BudgetEffect> {
    let keys = edits.changes.iter().map(|change| &change.key).filter(|key| key.kind == "Budget");
    let changed: Vec<_> =
        keys.filter_map(|key| edits.budgets.get(&format!("{}/{}", key.namespace, key.name))).collect();
    if changed.is_empty() || changed.len() > MAX_BUDGETS {
        return Vec::new();
    }
    let cluster = &admin.gateway.history.cluster;
    let config = admin.gateway.config.latest();
    let mut used = Vec::new();
    survey::for_each(cluster, |usage| {
        used.extend(changed.iter().any(|new| new.budget.name == usage.budget.name).then_some(usage));
    });
    let effects = changed.into_iter().map(|new| {
        let old = config.snapshot.quota.budgets.get(&new.budget.name);
        let bucket = |BucketUsage { budget, bucket: (_, name), spent, allowed, .. }: &BucketUsage| {
            let [before, after] = [old.unwrap_or(new), new].map(|version| {
                version
                    .overrides
                    .get(&name.key)
                    .copied()
                    .unwrap_or_else(|| BucketLimit::of(&version.budget))
                    .capacity
            });
            let r#for = name.key.describe(&budget.per);
            BucketEffect {
                r#for,
                spent: *spent,
                allowed_before: *allowed,
                allowed: allowed.saturating_add(after).saturating_sub(before),
            }
        };
        let mut all: Vec<_> =
            used.iter().filter(|usage| usage.budget.name == new.budget.name).map(bucket).collect();
        all.sort_by_key(|one| Reverse(i128::from(one.spent) - i128::from(one.allowed)));
        BudgetEffect {
            budget: new.budget.name.clone(),
            counts: new.budget.unit.name().to_owned(),
            limit_before: old.map(|old| old.budget.limit),
            limit: new.budget.limit,
            buckets: all.len(),
            exhausted: all.iter().filter(|one| one.spent >= one.allowed).count(),
            fullest: all.into_iter().take(MAX_LISTED_BUCKETS).collect(),
        }
    });
    effects.collect()
}
