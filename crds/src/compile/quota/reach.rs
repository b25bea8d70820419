//! Finds the rules and models that a budget can cover, to report problems at load time instead of at the first request.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use tollgate_ratelimit::cover::{self, Cover, Dimension};

use super::Routed;
use crate::snapshot::{Candidate, KeptBudget, MODEL_HEADER, Rule};

/// A rule and one of its candidate backends that a budget can cover.
#[derive(Clone, Copy)]
pub(super) struct Reached<'r> {
    pub(super) rule: &'r Arc<Rule>,
    pub(super) candidate: &'r Candidate,
}

/// Every rule and candidate whose requests the budget can cover.
pub(super) fn reached<'r>(routed: Routed<'r>, budget: &KeptBudget) -> Vec<Reached<'r>> {
    let covers = &budget.budget.covers;
    let mut all = Vec::new();
    for rule in routed.rules {
        let here = budget.rules.as_ref().is_none_or(|rules| rules.binary_search(&rule.index).is_ok());
        if !here || !may_be(covers, &Dimension::Route, &rule.route.to_string()) {
            continue;
        }
        for candidate in &rule.candidates {
            if may_be(covers, &Dimension::Backend, &candidate.backend.name.to_string()) {
                all.push(Reached { rule, candidate });
            }
        }
    }
    all
}

/// The known model names that can be sent upstream: the override, or else the models that the rule matches and the
/// budget covers.
pub(super) fn models<'r>(reached: Reached<'r>, budget: &KeptBudget) -> BTreeSet<Cow<'r, str>> {
    let covered = |model: &&str| may_be(&budget.budget.covers, &Dimension::Model, model);
    let asked = reached.rule.models.iter().map(String::as_str).filter(covered);
    match reached.candidate.fixed_model() {
        Some(model) if reached.rule.models.is_empty() => BTreeSet::from([model.into()]),
        Some(_) | None => asked.map(|model| reached.candidate.model(model)).collect(),
    }
}

fn may_be(covers: &Cover, dimension: &Dimension, value: &str) -> bool {
    let of_dimension = covers.matchers.iter().filter(|matcher| matcher.dimension == *dimension);
    of_dimension
        .into_iter()
        .all(|matcher| matcher.patterns.iter().any(|pattern| cover::matches(pattern, value)))
}

/// The model names that a rule matches exactly.
pub(in crate::compile) fn exact_models(conditions: &[Vec<crate::snapshot::HeaderMatch>]) -> Vec<String> {
    let exact = conditions.iter().flatten().filter(|header| header.name == MODEL_HEADER);
    let names: BTreeSet<&str> = exact.filter_map(|header| header.value.exact()).collect();
    names.into_iter().map(str::to_owned).collect()
}

/// Whether any match accepts models other than an exact name.
pub(in crate::compile) fn matches_any_model(conditions: &[Vec<crate::snapshot::HeaderMatch>]) -> bool {
    let names_one =
        |header: &crate::snapshot::HeaderMatch| header.name == MODEL_HEADER && header.value.exact().is_some();
    !conditions.iter().all(|headers| headers.iter().any(names_one))
}
