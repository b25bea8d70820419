//! Finds the rules and models that a budget can cover, to report problems at load time instead of at the first request.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use tollgate_ratelimit::selector::{self, BudgetSelector, Dimension};

use super::Routing;
use crate::snapshot::{Candidate, CompiledBudget, HeaderMatch, Rule};

/// A rule and one of its candidate backends that a budget can cover.
#[derive(Clone, Copy)]
pub(super) struct CoveredCandidate<'r> {
    pub(super) rule: &'r Arc<Rule>,
    pub(super) candidate: &'r Candidate,
}

/// Every rule and candidate whose requests the budget can cover.
pub(super) fn covered_candidates<'r>(
    routing: Routing<'r>,
    budget: &CompiledBudget,
) -> Vec<CoveredCandidate<'r>> {
    let covers = &budget.budget.covers;
    let mut all = Vec::new();
    for rule in routing.rules {
        let in_scope = budget.rules.as_ref().is_none_or(|rules| rules.binary_search(&rule.index).is_ok());
        if !in_scope || !can_match(covers, &Dimension::Route, &rule.route.to_string()) {
            continue;
        }
        for candidate in &rule.candidates {
            if can_match(covers, &Dimension::Backend, &candidate.backend.name.to_string()) {
                all.push(CoveredCandidate { rule, candidate });
            }
        }
    }
    all
}

/// The known model names that can be sent upstream: the override, or else the models that the rule matches and the
/// budget covers.
pub(super) fn models<'r>(target: CoveredCandidate<'r>, budget: &CompiledBudget) -> BTreeSet<Cow<'r, str>> {
    let covered = |model: &&str| can_match(&budget.budget.covers, &Dimension::Model, model);
    let requested = target.rule.models.iter().map(String::as_str).filter(covered);
    match target.candidate.fixed_model() {
        Some(model) if target.rule.models.is_empty() => BTreeSet::from([model.into()]),
        Some(_) | None => requested.map(|model| target.candidate.model(model)).collect(),
    }
}

fn can_match(covers: &BudgetSelector, dimension: &Dimension, value: &str) -> bool {
    let mut matchers = covers.matchers.iter().filter(|matcher| matcher.dimension == *dimension);
    matchers.all(|matcher| matcher.patterns.iter().any(|pattern| selector::matches(pattern, value)))
}

/// The model names that a rule matches exactly.
pub(in crate::compile) fn exact_models(conditions: &[Vec<HeaderMatch>]) -> Vec<String> {
    let names: BTreeSet<&str> = conditions.iter().flatten().filter_map(HeaderMatch::exact_model).collect();
    names.into_iter().map(str::to_owned).collect()
}

/// Whether any of the matches is not restricted to an exact model name.
pub(in crate::compile) fn matches_any_model(conditions: &[Vec<HeaderMatch>]) -> bool {
    conditions.iter().any(|headers| headers.iter().all(|header| header.exact_model().is_none()))
}
