//! The compiled Budgets, and which of them a change of other resources affects.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use tollgate_ratelimit::selector::{self, Dimension, Matcher};

use super::budgets::{self, BudgetContext};
use super::covers;
use crate::compile::base::Base;
use crate::compile::changes::Changes;
use crate::compile::consumers::{Value, is_consumer_attribute};
use crate::compile::index::Index;
use crate::load::Loaded;
use crate::problem::Problem;
use crate::resources::{OnExhaustedSpec, Resource};
use crate::snapshot::{BudgetTable, CompiledBudget, Position, Tier};

/// All Budgets, including invalid ones.
#[derive(Clone, Default)]
pub(in crate::compile) struct BudgetSet {
    by_name: OrdMap<Arc<str>, Compiled>,
    /// The exact values of Consumers that Budgets match, each with the name of such a Budget.
    exact: OrdSet<(Value, Arc<str>)>,
    /// The same for patterns with a wildcard.
    wildcards: OrdSet<(Value, Arc<str>)>,
    /// The Budgets that depend on [`Routing`](super::reach::Routing).
    routed: OrdSet<Arc<str>>,
    problems: OrdMap<Position, Arc<[Problem]>>,
    /// The tenants that have had a Budget.
    tenants: OrdSet<String>,
}

#[derive(Clone)]
struct Compiled {
    loaded: Arc<Loaded>,
    /// `None` for an invalid shadow budget.
    budget: Option<Arc<CompiledBudget>>,
}

impl BudgetSet {
    pub(in crate::compile) fn get(&self, name: &str) -> Option<&Arc<Loaded>> {
        self.by_name.get(name).map(|compiled| &compiled.loaded)
    }

    pub(in crate::compile) fn resources(&self) -> impl Iterator<Item = &Arc<Loaded>> {
        self.by_name.values().map(|compiled| &compiled.loaded)
    }

    pub(in crate::compile) fn problems(&self) -> impl Iterator<Item = &Problem> {
        self.problems.values().flat_map(|problems| problems.iter())
    }

    /// Adds the Budgets that compile differently with `new` than with `old`.
    pub(in crate::compile) fn mark_after_base_change(&self, old: &Base, new: &Base, changes: &mut Changes) {
        let mut mark = |name: &Arc<str>| self.mark(name, changes);
        if new.has_other_prices_than(old) || new.reach.has_sign_in != old.reach.has_sign_in {
            return self.by_name.keys().for_each(mark);
        }
        if new.reach.routing != old.reach.routing {
            self.routed.iter().for_each(&mut mark);
        }
        for tenant in
            self.tenants.iter().filter(|tenant| new.tenant_rules(tenant) != old.tenant_rules(tenant))
        {
            let prefix = format!("{tenant}/");
            let later = self.by_name.range::<_, str>((Bound::Included(&*prefix), Bound::Unbounded));
            later.map(|(name, _)| name).take_while(|name| name.starts_with(&prefix)).for_each(&mut mark);
        }
    }

    /// Adds the Budgets that match a value that the first Consumer has got, or the last has lost.
    pub(in crate::compile) fn mark_matching(&self, values: &BTreeSet<Value>, changes: &mut Changes) {
        for value in values.iter().take_while(|_| !self.exact.is_empty()) {
            let later = self.exact.range((value.clone(), Arc::from(""))..);
            later.take_while(|(matched, _)| matched == value).for_each(|(_, name)| self.mark(name, changes));
        }
        for ((dimension, pattern), name) in self.wildcards.iter().take_while(|_| !values.is_empty()) {
            let prefix = pattern.split('*').next().unwrap_or_default();
            let later = values.range((dimension.clone(), prefix.into())..);
            let mut similar =
                later.take_while(|(other, value)| other == dimension && value.starts_with(prefix));
            if similar.any(|(_, value)| selector::matches(pattern, value)) {
                self.mark(name, changes);
            }
        }
    }

    fn mark(&self, name: &Arc<str>, changes: &mut Changes) {
        changes.entry(Arc::clone(name)).or_insert_with(|| self.get(name).cloned());
    }

    pub(in crate::compile) fn update(
        &mut self,
        changes: Changes,
        context: &BudgetContext<'_>,
        table: &mut BudgetTable,
    ) {
        for (name, loaded) in changes {
            let old = self.remove(&name, context.index);
            let mut new = loaded.as_ref().and_then(|loaded| self.compile(&name, loaded, context));
            let is_same_resource =
                old.as_ref().zip(loaded.as_ref()).is_some_and(|(old, new)| Arc::ptr_eq(&old.loaded, new));
            let old = old.and_then(|old| old.budget);
            // Other resources affect only a Budget's problems and rules.
            if is_same_resource && old.as_ref().map(|old| &old.rules) == new.as_ref().map(|new| &new.rules) {
                new = old;
            } else {
                table.replace(old.as_slice(), new.as_slice());
            }
            if let Some(loaded) = loaded {
                self.by_name.insert(name, Compiled { loaded, budget: new });
            }
        }
    }

    fn compile(
        &mut self,
        name: &Arc<str>,
        loaded: &Arc<Loaded>,
        context: &BudgetContext<'_>,
    ) -> Option<Arc<CompiledBudget>> {
        let position = Position(Arc::clone(loaded));
        let mut problems = Vec::new();
        let budget = budgets::compile(context, loaded, &mut problems)
            .build(&Tier::Budget(position.clone()))
            .into_iter()
            .next();
        if !problems.is_empty() {
            self.problems.insert(position, problems.into());
        }
        if context.index.is_tenant(loaded) && !self.tenants.contains(&loaded.name.namespace) {
            self.tenants.insert(loaded.name.namespace.clone());
        }
        let Dependencies { values, is_routed } = Dependencies::of(loaded, context.index);
        for value in values {
            let set = if value.1.contains('*') { &mut self.wildcards } else { &mut self.exact };
            set.insert((value, Arc::clone(name)));
        }
        if is_routed {
            self.routed.insert(Arc::clone(name));
        }
        budget
    }

    /// Removes everything about a Budget but its entry in the table.
    fn remove(&mut self, name: &Arc<str>, index: &Index<'_>) -> Option<Compiled> {
        let old = self.by_name.remove(name)?;
        self.problems.remove(&Position(Arc::clone(&old.loaded)));
        self.routed.remove(name);
        for value in Dependencies::of(&old.loaded, index).values {
            let set = if value.1.contains('*') { &mut self.wildcards } else { &mut self.exact };
            set.remove(&(value, Arc::clone(name)));
        }
        Some(old)
    }
}

/// What the problems of a Budget depend on.
#[derive(Default)]
pub(in crate::compile) struct Dependencies {
    /// The patterns that must match a Consumer.
    pub(in crate::compile) values: Vec<Value>,
    is_routed: bool,
}

impl Dependencies {
    pub(in crate::compile) fn of(loaded: &Loaded, index: &Index<'_>) -> Self {
        let Resource::Budget(spec) = &loaded.resource else { return Self::default() };
        let mut found =
            Self { values: Vec::new(), is_routed: spec.on_exhausted == OnExhaustedSpec::NextPriority };
        for Matcher { dimension, patterns } in covers::matchers(index, loaded, &spec.covers) {
            found.is_routed |= matches!(dimension, Dimension::Route | Dimension::Backend);
            if is_consumer_attribute(&dimension) {
                found.values.extend(patterns.into_iter().map(|pattern| (dimension.clone(), pattern.into())));
            }
        }
        found
    }
}
