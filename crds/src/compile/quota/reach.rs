//! Collects the facts about routes and prices that Budgets are checked against, such as which models have no price. A
//! Budget's problems can then be reported at load time instead of at the first request. Most edits of a route leave
//! these facts unchanged, so no Budget has to be compiled again.
//!
//! The *base* is the compiled configuration without Consumers and Budgets. A *candidate* is one of the backends of a
//! route rule. A *tenant* is a namespace that `platformNamespaces` does not list. The *platform* is everything else.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use tollgate_ratelimit::selector::{self, BudgetSelector, Dimension};

use crate::compile::base::Base;
use crate::compile::index::{Entries, Index};
use crate::snapshot::{Candidate, CompiledBudget, HeaderMatch, Rule, Snapshot, Team};

/// The facts about the base that Budgets depend on, except for [`Base::tenant_rules`].
#[derive(Default)]
pub(in crate::compile) struct Reach {
    /// Whether a SignIn exists. Users and teams can then come from tokens, and need not match a Consumer.
    pub(super) has_sign_in: bool,
    pub(super) routing: Routing,
    /// The models without a price. They are found only when a cost budget asks, because that needs the price catalog.
    unpriced: OnceLock<Vec<Unpriced>>,
}

/// The facts that matter only to Budgets that name routes or backends, or have `NextPriority`.
#[derive(Default, PartialEq, Eq)]
pub(super) struct Routing {
    pub(super) routes: BTreeSet<String>,
    pub(super) backends: BTreeSet<String>,
    /// The candidates of the rules whose backends all have the same priority. `NextPriority`, which fails over to a
    /// lower priority when a budget is exhausted, has nowhere to go there.
    pub(super) single_priority: Vec<Target>,
}

/// A rule and one of its candidate backends.
#[derive(PartialEq, Eq)]
pub(super) struct Target {
    /// The rule's index among all rules.
    rule: usize,
    pub(super) rule_name: Option<String>,
    pub(super) route: String,
    pub(super) backend: String,
}

/// A model without a price.
#[derive(PartialEq, Eq)]
pub(super) struct Unpriced {
    target: Target,
    /// The name that is sent upstream.
    pub(super) model: String,
    /// The name that clients send, unless the rule sends all requests to `model`.
    requested: Option<String>,
}

impl Reach {
    pub(in crate::compile) fn new(index: &Index<'_>, snapshot: &Snapshot) -> Self {
        let has_single_priority = |rule: &&Arc<Rule>| {
            // A context fallback serves only prompts that are too long for the others, so its priority does not count.
            let regular = rule.candidates.iter().filter(|candidate| !candidate.is_context_fallback);
            let mut priorities = regular.map(|candidate| candidate.priority);
            let first = priorities.next();
            priorities.all(|priority| Some(priority) == first)
        };
        let rules = snapshot.routes.rules().iter().filter(has_single_priority);
        let targets =
            rules.flat_map(|rule| rule.candidates.iter().map(|candidate| Target::new(rule, candidate)));
        let routing = Routing {
            routes: names(&index.routes),
            backends: names(&index.service_backends),
            single_priority: targets.collect(),
        };
        Self { has_sign_in: index.sign_ins.iter().next().is_some(), routing, unpriced: OnceLock::new() }
    }
}

impl Base {
    /// The known models that can be sent upstream and have no price.
    pub(super) fn unpriced(&self) -> &[Unpriced] {
        self.reach.unpriced.get_or_init(|| {
            let mut all = Vec::new();
            for rule in self.snapshot.routes.rules() {
                for candidate in &rule.candidates {
                    all.extend(self.unpriced_at(rule, candidate));
                }
            }
            all
        })
    }

    /// The models without a price that `rule` is known to send to `candidate`.
    fn unpriced_at(&self, rule: &Rule, candidate: &Candidate) -> Vec<Unpriced> {
        // Each pair is a model's upstream name and the name that clients send for it.
        let mut models: BTreeSet<_> =
            rule.models.iter().map(|requested| (candidate.model(requested), Some(requested))).collect();
        // If the rule names no model, the only known one is the candidate's fixed model, if it has one.
        if rule.models.is_empty()
            && let Some(model) = candidate.fixed_model()
        {
            models.insert((model.into(), None));
        }

        let mut unpriced = Vec::new();
        for (model, requested) in models {
            if !self.snapshot.quota.prices.has_price(&candidate.backend, &model) {
                let target = Target::new(rule, candidate);
                unpriced.push(Unpriced { target, model: model.into_owned(), requested: requested.cloned() });
            }
        }
        unpriced
    }

    /// Whether a cost budget that was compiled with `old` may have other problems now. If `old` never computed its
    /// unpriced models, no budget depends on them.
    pub(super) fn has_other_prices_than(&self, old: &Self) -> bool {
        old.reach.unpriced.get().is_some_and(|unpriced| unpriced != self.unpriced())
    }

    /// The rules that the Consumers and routes of a tenant can reach.
    pub(super) fn tenant_rules(&self, namespace: &str) -> Arc<[usize]> {
        let Snapshot { routes, listeners, tenants, .. } = &self.snapshot;
        // `tenants.admitted` has, for each listener, the tenants that it accepts.
        let admitting =
            listeners.iter().zip(&tenants.admitted).filter(|(_, admitted)| admitted.contains(namespace));
        let gateways: BTreeSet<_> = admitting.map(|(listener, _)| &listener.gateway).collect();
        // A tenant reaches its own routes and Gateways, and the platform's routes on the Gateways that accept it.
        let reachable = routes.rules().iter().filter(|rule| {
            let is_own = rule.route.namespace == namespace || rule.gateway.namespace == namespace;
            let is_platform_route = !tenants.has_route(&rule.route);
            is_own || (is_platform_route && gateways.contains(&rule.gateway))
        });
        reachable.map(|rule| rule.index).collect()
    }
}

impl Target {
    fn new(rule: &Rule, candidate: &Candidate) -> Self {
        let route = String::from(&rule.route);
        let backend = String::from(&candidate.backend.name);
        Self { rule: rule.index, rule_name: rule.name.clone(), route, backend }
    }

    /// Whether the budget can cover requests to this target.
    pub(super) fn is_covered_by(&self, budget: &CompiledBudget) -> bool {
        let covers = &budget.budget.covers;
        // `budget.rules` are the sorted indexes of the rules that the budget is limited to, if it is limited.
        budget.rules.as_ref().is_none_or(|rules| rules.binary_search(&self.rule).is_ok())
            && can_match(covers, &Dimension::Route, &self.route)
            && can_match(covers, &Dimension::Backend, &self.backend)
    }
}

impl Unpriced {
    pub(super) fn backend(&self) -> &str {
        &self.target.backend
    }

    /// Whether a team can request this model.
    pub(super) fn is_allowed_by(&self, team: &Team) -> bool {
        self.requested.as_ref().is_none_or(|model| team.reaches(model))
    }

    /// Whether the budget can cover requests for this model.
    pub(super) fn is_covered_by(&self, budget: &CompiledBudget) -> bool {
        self.target.is_covered_by(budget)
            && self
                .requested
                .as_ref()
                .is_none_or(|model| can_match(&budget.budget.covers, &Dimension::Model, model))
    }
}

fn names<T>(all: &Entries<'_, T>) -> BTreeSet<String> {
    all.iter().map(|entry| entry.loaded.name.to_string()).collect()
}

/// Whether the selector's conditions on `dimension` accept `value`. Its other conditions are ignored.
fn can_match(covers: &BudgetSelector, dimension: &Dimension, value: &str) -> bool {
    let mut matchers = covers.matchers.iter().filter(|matcher| matcher.dimension == *dimension);
    matchers.all(|matcher| matcher.patterns.iter().any(|pattern| selector::matches(pattern, value)))
}

/// The model names that a rule matches exactly, for `Rule::models`. `conditions` has one list for each of its matches.
pub(in crate::compile) fn exact_models(conditions: &[Vec<HeaderMatch>]) -> Vec<String> {
    let names: BTreeSet<&str> = conditions.iter().flatten().filter_map(HeaderMatch::exact_model).collect();
    names.into_iter().map(str::to_owned).collect()
}

/// Whether any of the matches is not restricted to an exact model name.
pub(in crate::compile) fn matches_any_model(conditions: &[Vec<HeaderMatch>]) -> bool {
    conditions.iter().any(|headers| headers.iter().all(|header| header.exact_model().is_none()))
}
