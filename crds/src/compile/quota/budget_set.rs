//! Holds the compiled Budgets, and tracks what each depends on, so that a change recompiles only the affected ones.
//!
//! `incremental` first calls the `mark_*` methods, which add the affected Budgets to `Changes`, and then `update`,
//! which compiles them. The *base* is the compiled configuration without Consumers and Budgets. A *tenant* is a
//! namespace that `platformNamespaces` does not list. An *attribute* is a value that Consumers have, such as a team.
//! A Budget gets a warning if no Consumer has an attribute that it matches, so it depends on which attributes exist.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use tollgate_ratelimit::selector::{self, Dimension, Matcher};

use super::budgets::{self, BudgetContext};
use super::{covers, overrides};
use crate::compile::base::Base;
use crate::compile::changes::Changes;
use crate::compile::consumers::{Attribute, is_consumer_attribute};
use crate::compile::index::Index;
use crate::compile::served_names::{KnownNames, NameIndex};
use crate::load::Loaded;
use crate::problem::Problem;
use crate::resources::{OnExhaustedSpec, Resource};
use crate::snapshot::{BudgetTable, CompiledBudget, Position, Tier};

/// All Budgets, including invalid ones.
#[derive(Clone, Default)]
pub(in crate::compile) struct BudgetSet {
    /// The Budgets by `namespace/name`.
    by_name: OrdMap<Arc<str>, Compiled>,
    /// Each Consumer attribute that a Budget matches without a wildcard, paired with the name of that Budget.
    exact: OrdSet<(Attribute, Arc<str>)>,
    /// Each pattern with a wildcard that a Budget matches Consumers by, paired with the name of that Budget.
    wildcards: OrdSet<(Attribute, Arc<str>)>,
    /// The Budgets that depend on [`Routing`](super::reach::Routing).
    routed: OrdSet<Arc<str>>,
    /// The problems of each Budget, in the order of files and lines.
    problems: OrdMap<Position, Arc<[Problem]>>,
    /// The invalid Budgets that refuse all requests, because they have no readable `match`.
    blanket_refusals: OrdSet<Arc<str>>,
    /// The model names that Budgets match, to warn about those that no route serves.
    model_names: NameIndex,
    /// The tenants that have a Budget. A tenant stays in the set after its last Budget is removed.
    tenants: OrdSet<String>,
}

#[derive(Clone)]
struct Compiled {
    loaded: Arc<Loaded>,
    /// `None` for an invalid shadow budget, which would only have observed and so can be left out.
    budget: Option<Arc<CompiledBudget>>,
}

impl BudgetSet {
    pub(in crate::compile) fn get(&self, name: &str) -> Option<&Arc<Loaded>> {
        self.by_name.get(name).map(|compiled| &compiled.loaded)
    }

    pub(in crate::compile) fn resources(&self) -> impl Iterator<Item = &Arc<Loaded>> {
        self.by_name.values().map(|compiled| &compiled.loaded)
    }

    /// The invalid Budgets that refuse all requests of the platform, or of their tenant.
    pub(in crate::compile) fn blanket_refusals(&self) -> impl Iterator<Item = &Arc<Loaded>> {
        self.blanket_refusals.iter().filter_map(|name| self.get(name))
    }

    /// The warnings about models in `match` that no route serves.
    pub(in crate::compile) fn unmatched_models(&self, known: &KnownNames) -> Vec<Problem> {
        self.model_names.warnings(known, |name| self.get(name).map(Arc::as_ref))
    }

    pub(in crate::compile) fn problems(&self) -> impl Iterator<Item = &Problem> {
        self.problems.values().flat_map(|problems| problems.iter())
    }

    /// Adds the Budgets that compile differently with `new` than with `old` to `changes`.
    pub(in crate::compile) fn mark_after_base_change(&self, old: &Base, new: &Base, changes: &mut Changes) {
        let mut mark = |name: &Arc<str>| self.mark(name, changes);
        // Any Budget's problems may depend on which models have prices, and on whether people can sign in.
        if new.has_other_prices_than(old) || new.reach.has_sign_in != old.reach.has_sign_in {
            self.by_name.keys().for_each(mark);
            return;
        }

        if new.reach.routing != old.reach.routing {
            self.routed.iter().for_each(&mut mark);
        }

        // A tenant's Budgets apply only to the route rules that the tenant can reach.
        for tenant in &self.tenants {
            if new.tenant_rules(tenant) == old.tenant_rules(tenant) {
                continue;
            }
            // The names are sorted, so the Budgets of one namespace are adjacent.
            let prefix = format!("{tenant}/");
            let later = self.by_name.range::<_, str>((Bound::Included(&*prefix), Bound::Unbounded));
            later.map(|(name, _)| name).take_while(|name| name.starts_with(&prefix)).for_each(&mut mark);
        }
    }

    /// Adds the Budgets that match one of `attributes`, which have appeared or disappeared, to `changes`.
    pub(in crate::compile) fn mark_matching(&self, attributes: &BTreeSet<Attribute>, changes: &mut Changes) {
        if attributes.is_empty() {
            return;
        }

        if !self.exact.is_empty() {
            for attribute in attributes {
                // The empty name sorts first, so the range starts at the first Budget that matches this attribute.
                let from_attribute = self.exact.range((attribute.clone(), Arc::from(""))..);
                for (_, name) in from_attribute.take_while(|(matched, _)| matched == attribute) {
                    self.mark(name, changes);
                }
            }
        }

        for (Attribute { dimension, value: pattern }, name) in &self.wildcards {
            // Only the values that start with the text before the first wildcard can match.
            let prefix = pattern.split('*').next().unwrap_or_default();
            let is_matched = attributes
                .range(Attribute::new(dimension.clone(), prefix)..)
                .take_while(|attribute| {
                    attribute.dimension == *dimension && attribute.value.starts_with(prefix)
                })
                .any(|attribute| selector::matches(pattern, &attribute.value));
            if is_matched {
                self.mark(name, changes);
            }
        }
    }

    /// Adds a Budget's current version to `changes`, unless `changes` already has a newer version or its removal.
    fn mark(&self, name: &Arc<str>, changes: &mut Changes) {
        changes.entry(Arc::clone(name)).or_insert_with(|| self.get(name).cloned());
    }

    /// Compiles the changed Budgets, and replaces them in `table`.
    pub(in crate::compile) fn update(
        &mut self,
        changes: Changes,
        context: &BudgetContext<'_>,
        table: &mut BudgetTable,
    ) {
        // `loaded` is the Budget's new version, or `None` if it was deleted.
        for (name, loaded) in changes {
            let old = self.remove(&name, context.index);
            let is_same_resource =
                old.as_ref().zip(loaded.as_ref()).is_some_and(|(old, new)| Arc::ptr_eq(&old.loaded, new));
            let old_budget = old.and_then(|old| old.budget);
            let new_budget = loaded.as_ref().and_then(|loaded| self.compile(&name, loaded, context));

            // If other resources have changed only its problems, the table keeps the old value, so that the budget does
            // not count as changed.
            let budget = if is_same_resource && has_same_effect(old_budget.as_deref(), new_budget.as_deref())
            {
                old_budget
            } else {
                table.replace(old_budget.as_slice(), new_budget.as_slice());
                new_budget
            };
            if let Some(loaded) = loaded {
                self.by_name.insert(name, Compiled { loaded, budget });
            }
        }
    }

    /// Compiles one Budget, and records its problems and dependencies.
    fn compile(
        &mut self,
        name: &Arc<str>,
        loaded: &Arc<Loaded>,
        context: &BudgetContext<'_>,
    ) -> Option<Arc<CompiledBudget>> {
        let position = Position(Arc::clone(loaded));
        let mut problems = Vec::new();
        // One resource gives at most one budget. `build` ranks it among all budgets by `position`, its file and line.
        let budget = budgets::compile(context, loaded, &mut problems)
            .build(&Tier::Budget(position.clone()))
            .into_iter()
            .next();
        if !problems.is_empty() {
            self.problems.insert(position, problems.into());
        }
        if budget
            .as_ref()
            .is_some_and(|compiled| compiled.is_invalid && compiled.budget.covers.matchers.is_empty())
        {
            self.blanket_refusals.insert(Arc::clone(name));
        }
        self.model_names.add(name, loaded);
        if context.index.is_tenant(loaded) && !self.tenants.contains(&loaded.name.namespace) {
            self.tenants.insert(loaded.name.namespace.clone());
        }

        let Dependencies { patterns, overridden, is_routed } = Dependencies::of(loaded, context.index);
        for pattern in patterns.into_iter().chain(overridden) {
            let set = if pattern.is_wildcard() { &mut self.wildcards } else { &mut self.exact };
            set.insert((pattern, Arc::clone(name)));
        }
        if is_routed {
            self.routed.insert(Arc::clone(name));
        }
        budget
    }

    /// Removes a Budget with its problems and dependencies. The caller updates the `BudgetTable`.
    fn remove(&mut self, name: &Arc<str>, index: &Index<'_>) -> Option<Compiled> {
        let old = self.by_name.remove(name)?;
        self.problems.remove(&Position(Arc::clone(&old.loaded)));
        self.routed.remove(name);
        self.blanket_refusals.remove(name);
        self.model_names.remove(name, &old.loaded);
        let Dependencies { patterns, overridden, .. } = Dependencies::of(&old.loaded, index);
        for pattern in patterns.into_iter().chain(overridden) {
            let set = if pattern.is_wildcard() { &mut self.wildcards } else { &mut self.exact };
            set.remove(&(pattern, Arc::clone(name)));
        }
        Some(old)
    }
}

/// Whether two compilations of one Budget agree in all that other resources affect: the route rules that it applies to,
/// and the buckets of its overrides.
fn has_same_effect(old: Option<&CompiledBudget>, new: Option<&CompiledBudget>) -> bool {
    let (Some(old), Some(new)) = (old, new) else { return old.is_none() && new.is_none() };
    old.rules == new.rules
        && old.overrides == new.overrides
        && old.temporary_overrides == new.temporary_overrides
}

/// What a Budget depends on.
#[derive(Default)]
pub(in crate::compile) struct Dependencies {
    /// The patterns in `match` that should match a Consumer.
    pub(in crate::compile) patterns: Vec<Attribute>,
    /// The values in `overrides` that a Consumer should have, and the keys in them that may be successors.
    overridden: Vec<Attribute>,
    /// Whether the Budget depends on the routes and backends.
    is_routed: bool,
}

impl Dependencies {
    pub(in crate::compile) fn of(loaded: &Loaded, index: &Index<'_>) -> Self {
        let Resource::Budget(spec) = &loaded.resource else { return Self::default() };
        // `NextPriority` fails over to a backend of lower priority, so it is checked against the routes.
        let mut found =
            Self { is_routed: spec.on_exhausted == OnExhaustedSpec::NextPriority, ..Self::default() };
        for Matcher { dimension, patterns } in covers::matchers(index, loaded, &spec.covers) {
            found.is_routed |= matches!(dimension, Dimension::Route | Dimension::Backend);
            if is_consumer_attribute(&dimension) {
                for pattern in patterns {
                    found.patterns.push(Attribute::new(dimension.clone(), pattern));
                }
            }
        }
        for overrides::Selection { dimension, value, .. } in overrides::selections(index, loaded, spec) {
            found.is_routed |= matches!(dimension, Dimension::Route | Dimension::Backend);
            if is_consumer_attribute(&dimension) {
                found.overridden.push(Attribute::new(dimension, value));
            } else if dimension == Dimension::ApiKey {
                found.overridden.push(Attribute::of_successor(&value, "*"));
            }
        }
        found
    }
}
