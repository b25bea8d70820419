//! Indexes each budget by its most selective condition, so that a lookup checks only the budgets of the request's user,
//! team or model instead of all budgets.

use std::sync::Arc;

use imbl::OrdMap;
use smallvec::SmallVec;
use tollgate_ratelimit::selector::{Dimension, Matcher, RequestAttributes};

use super::budgets::CompiledBudget;
use super::patterns::PatternIndex;
use crate::snapshot::policy::is_caller;

/// A budget is in `by_value` if it has a matcher, else in `by_rule` if it is limited to some rules, else in
/// `unconditional`.
#[derive(Clone, Debug, Default)]
pub(super) struct BudgetIndex {
    /// For each dimension, such as the user, the budgets by the patterns that they match in it.
    by_value: Vec<(Dimension, PatternIndex<Arc<CompiledBudget>>)>,
    /// By the index of a route rule.
    by_rule: OrdMap<usize, Vec<Arc<CompiledBudget>>>,
    unconditional: Arc<Vec<Arc<CompiledBudget>>>,
    count: usize,
}

impl BudgetIndex {
    pub(super) const fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The budgets that may cover a request. They come from `unconditional`, `by_rule` and `by_value`, in that order,
    /// and each of the three groups is sorted by rank.
    pub(super) fn candidates(
        &self,
        rule: usize,
        attributes: &RequestAttributes<'_>,
    ) -> SmallVec<&Arc<CompiledBudget>, 16> {
        let mut all: SmallVec<_, 16> =
            self.unconditional.iter().chain(self.by_rule.get(&rule).into_iter().flatten()).collect();
        let first_by_value = all.len();
        for (dimension, index) in &self.by_value {
            if let Some(value) = attributes.value(dimension) {
                index.for_each_match(value, |budget| all.push(budget));
            }
        }

        all[first_by_value..].sort_unstable_by(|one, other| one.rank.cmp(&other.rank));
        all.dedup_by(|one, other| Arc::ptr_eq(one, other)); // Several patterns of a budget may match.
        all
    }

    /// The budgets with a matcher that may cover some request of a caller. `caller` has only the caller's attributes.
    pub(super) fn caller_candidates(&self, caller: &RequestAttributes<'_>) -> Vec<&CompiledBudget> {
        let mut all = Vec::new();
        for (dimension, index) in &self.by_value {
            if !is_caller(dimension) {
                all.extend(index.items().map(Arc::as_ref));
            } else if let Some(value) = caller.value(dimension) {
                index.for_each_match(value, |budget| all.push(budget));
            }
        }
        all
    }

    pub(super) fn insert(&mut self, budget: &Arc<CompiledBudget>) {
        self.count += 1;
        let insert = |list: &mut Vec<Arc<CompiledBudget>>| {
            list.insert(list.partition_point(|other| other.rank < budget.rank), Arc::clone(budget));
        };
        match (most_selective_matcher(budget), &budget.rules) {
            (Some(Matcher { dimension, patterns }), _) => {
                let index = self.patterns_of(dimension);
                for pattern in patterns {
                    index.insert(pattern, Arc::clone(budget));
                }
            }
            (None, Some(rules)) => {
                rules.iter().for_each(|rule| insert(self.by_rule.entry(*rule).or_default()));
            }
            (None, None) => insert(Arc::make_mut(&mut self.unconditional)),
        }
    }

    /// Removes a budget that was inserted.
    pub(super) fn remove(&mut self, budget: &Arc<CompiledBudget>) {
        self.count -= 1;
        let remove = |list: &mut Vec<Arc<CompiledBudget>>| list.retain(|other| !Arc::ptr_eq(other, budget));
        match (most_selective_matcher(budget), &budget.rules) {
            (Some(Matcher { dimension, patterns }), _) => {
                let index = self.patterns_of(dimension);
                for pattern in patterns {
                    index.remove(pattern, |other| Arc::ptr_eq(other, budget));
                }
            }
            (None, Some(rules)) => {
                rules.iter().for_each(|rule| remove(self.by_rule.entry(*rule).or_default()));
            }
            (None, None) => remove(Arc::make_mut(&mut self.unconditional)),
        }
    }

    /// Returns the index of a dimension, which is created if it is missing.
    fn patterns_of(&mut self, dimension: &Dimension) -> &mut PatternIndex<Arc<CompiledBudget>> {
        let position = self.by_value.iter().position(|(known, _)| known == dimension).unwrap_or_else(|| {
            self.by_value.push((dimension.clone(), PatternIndex::default()));
            self.by_value.len() - 1
        });
        let (_, patterns) = &mut self.by_value[position];
        patterns
    }
}

/// Returns the matcher that the fewest requests are likely to meet. A pattern that starts with a wildcard has no prefix
/// to index, so it is the last choice.
fn most_selective_matcher(budget: &CompiledBudget) -> Option<&Matcher> {
    // A lower number means that fewer requests have the same value.
    let rank = |dimension: &Dimension| match dimension {
        Dimension::Consumer
        | Dimension::ApiKey
        | Dimension::Source
        | Dimension::EndUser
        | Dimension::Session { .. }
        | Dimension::Capacity => 0,
        Dimension::User => 1,
        Dimension::Team => 2,
        Dimension::Organization => 3,
        Dimension::Label(_) | Dimension::Header(_) => 4,
        Dimension::Model => 5,
        Dimension::Backend => 6,
        Dimension::Route => 7,
    };
    budget.budget.covers.matchers.iter().min_by_key(|matcher| {
        let has_leading_wildcard = matcher.patterns.iter().any(|pattern| pattern.starts_with('*'));
        (has_leading_wildcard, rank(&matcher.dimension))
    })
}
