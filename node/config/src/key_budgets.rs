//! Recognizes the Budgets that the admin API writes for one API key.

use tollgate_crds::{CompiledBudget, ConsumerTable};
use tollgate_ratelimit::selector::Dimension;

/// The start of their names.
pub const PREFIX: &str = "key.";

/// Whether this is such a Budget, and its key and all the key's successors are deleted. Nobody can spend from it again.
pub(crate) fn is_of_deleted_key(compiled: &CompiledBudget, consumers: &ConsumerTable) -> bool {
    let budget = &compiled.budget;
    let has_prefix = budget.name.split_once('/').is_some_and(|(_, name)| name.starts_with(PREFIX));
    let matcher = budget.covers.matchers.iter().find(|matcher| matcher.dimension == Dimension::ApiKey);
    let Some([bucket]) = matcher.map(|matcher| &matcher.patterns[..]).filter(|_| has_prefix) else {
        return false;
    };
    let consumer = bucket.rsplit_once('/').and_then(|(consumer, _)| consumers.by_name(consumer));
    consumer.is_none_or(|consumer| consumers.keys_of(consumer).all(|key| key.bucket_name() != bucket))
}
