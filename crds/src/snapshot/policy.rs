//! The policies that select calls, seen in one way, so that two configurations can be compared.
//!
//! A policy's conditions must all hold. Those on the caller and those on the destination can therefore be tested apart.

use std::borrow::Cow;
use std::sync::Arc;

use tollgate_ratelimit::budget::Enforcement;
use tollgate_ratelimit::selector::{Dimension, Matcher, RequestAttributes, matches};

use super::quota::is_model;
use super::{
    Candidate, Capacity, CompiledBudget, Condition, Consumer, ContentLog, Guardrail, KeyRecord, Rule,
    Snapshot,
};

/// A policy that has a `match`, or a limit that was compiled into a budget.
#[derive(Clone, Copy, Debug)]
pub enum Policy<'a> {
    /// A budget that can refuse requests.
    Budget(&'a CompiledBudget),
    /// A Guardrail.
    Guardrail(&'a Guardrail),
    /// A ContentLog.
    ContentLog(&'a ContentLog),
    /// A Capacity.
    Capacity(&'a Capacity),
}

/// Where a call goes.
#[derive(Clone, Copy, Debug)]
pub struct Destination<'a> {
    /// The requested model. It is empty for an HTTPRoute or an MCPRoute.
    pub model: &'a str,
    /// The rule that serves the call.
    pub rule: &'a Rule,
    /// One of the rule's backends.
    pub candidate: &'a Candidate,
}

/// Who makes a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Caller<'a> {
    /// The consumer.
    pub consumer: &'a Consumer,
    /// `None` if the consumer uses a token or a certificate.
    pub key: Option<&'a KeyRecord>,
}

impl Snapshot {
    /// All policies.
    pub fn policies(&self) -> impl Iterator<Item = Policy<'_>> {
        self.quota.budgets.all().filter_map(|budget| Policy::of_budget(budget)).chain(self.other_policies())
    }

    /// The policies that may be different or missing in `next`. Unchanged budgets cost no time.
    pub fn policies_changed_in<'a>(&'a self, next: &'a Self) -> impl Iterator<Item = Policy<'a>> {
        let budgets = &self.quota.budgets;
        let changed = next.quota.budgets.changed_since(budgets).filter_map(|name| budgets.get(name));
        changed.filter_map(|budget| Policy::of_budget(budget)).chain(self.other_policies())
    }

    /// The policies that select some callers, and have `caller` among them.
    pub fn policies_of(&self, caller: Caller<'_>) -> Vec<Policy<'_>> {
        let budgets = caller.with_attributes(|attributes| self.quota.budgets.caller_candidates(attributes));
        let all = budgets.into_iter().filter_map(Policy::of_budget).chain(self.other_policies());
        all.filter(|policy| policy.matchers_of(is_caller).next().is_some() && policy.applies_to(caller))
            .collect()
    }

    fn other_policies(&self) -> impl Iterator<Item = Policy<'_>> {
        let guardrails = self.guardrails.iter().map(|guardrail| Policy::Guardrail(guardrail));
        let content_logs = self.content_logs.iter().map(|log| Policy::ContentLog(log));
        let capacities = self.quota.capacities.iter().map(|capacity| Policy::Capacity(capacity));
        guardrails.chain(content_logs).chain(capacities)
    }
}

impl<'a> Policy<'a> {
    fn of_budget(budget: &'a CompiledBudget) -> Option<Self> {
        (budget.budget.enforcement != Enforcement::Shadow).then_some(Self::Budget(budget))
    }

    /// The kind and name of its resource, such as `Budget default/monthly`.
    pub fn resource(self) -> String {
        match self {
            Self::Budget(budget) => budget.resource.clone(),
            Self::Guardrail(guardrail) => format!("Guardrail {}", guardrail.name),
            Self::ContentLog(log) => format!("ContentLog {}", log.name),
            Self::Capacity(capacity) => format!("Capacity {}", capacity.name),
        }
    }

    /// The same policy in another configuration. `None` if that lacks it, or does not enforce it.
    pub fn successor(self, next: &Snapshot) -> Option<Policy<'_>> {
        match self {
            Self::Budget(budget) => Policy::of_budget(next.quota.budgets.get(&budget.budget.name)?),
            Self::Guardrail(Guardrail { name, .. }) => {
                next.guardrails.iter().find(|one| one.name == *name).map(|one| Policy::Guardrail(one))
            }
            Self::ContentLog(ContentLog { name, .. }) => {
                next.content_logs.iter().find(|one| one.name == *name).map(|one| Policy::ContentLog(one))
            }
            Self::Capacity(Capacity { name, .. }) => {
                next.quota.capacities.iter().find(|one| one.name == *name).map(|one| Policy::Capacity(one))
            }
        }
    }

    /// Whether the caller meets its conditions on callers.
    pub fn applies_to(self, caller: Caller<'_>) -> bool {
        caller.with_attributes(|attributes| {
            self.matchers_of(is_caller).all(|matcher| accepts(matcher, attributes.value(&matcher.dimension)))
        })
    }

    /// Whether the destination meets its conditions on models, routes and backends.
    pub fn applies_at(self, destination: Destination<'_>) -> bool {
        let Destination { model, rule, candidate } = destination;
        let meets = |matcher: &Matcher| {
            let value = if is_model(&matcher.dimension) {
                Cow::Borrowed(model)
            } else if matcher.dimension == Dimension::Route {
                Cow::Owned(String::from(&rule.route))
            } else {
                Cow::Owned(String::from(&candidate.backend.name))
            };
            accepts(matcher, Some(&value))
        };
        match self {
            Self::Budget(budget) => {
                budget.covers_rule(rule)
                    && budget.conditions.iter().all(|condition| condition.allows_model(model, candidate))
                    && self.matchers_of(is_destination).all(meets)
            }
            // A call without a model meets their conditions on the model.
            Self::Guardrail(_) | Self::ContentLog(_) => self
                .matchers_of(is_destination)
                .all(|matcher| (model.is_empty() && is_model(&matcher.dimension)) || meets(matcher)),
            Self::Capacity(capacity) => capacity.covers(&candidate.backend, &candidate.model(model)),
        }
    }

    /// Whether its `match` has this Consumer's name, and not only a pattern for it.
    pub fn names_consumer(self, consumer: &Consumer) -> bool {
        let mut matchers = self.matchers_of(|dimension| *dimension == Dimension::Consumer);
        matchers.any(|matcher| matcher.patterns.contains(&consumer.full_name))
    }

    /// Whether it applies at only some destinations.
    pub fn selects_destinations(self) -> bool {
        matches!(self, Self::Capacity(_))
            || self.targets_rules()
            || self.selects_models()
            || self.matchers_of(is_destination).next().is_some()
    }

    /// Whether it is a budget with a bucket for each value of `dimension`.
    pub fn is_per(self, dimension: &Dimension) -> bool {
        matches!(self, Self::Budget(budget) if budget.budget.per.contains(dimension))
    }

    /// Whether it applies to only some models.
    pub fn selects_models(self) -> bool {
        match self {
            Self::Capacity(capacity) => !capacity.models.is_empty(),
            Self::Budget(_) | Self::Guardrail(_) | Self::ContentLog(_) => {
                self.matchers_of(is_model).next().is_some()
                    || self.conditions().iter().any(Condition::depends_on_model)
            }
        }
    }

    /// Whether it is attached to route rules, as the policies of Envoy Gateway are.
    pub fn targets_rules(self) -> bool {
        matches!(self, Self::Budget(CompiledBudget { rules: Some(_), .. }))
    }

    /// The names and patterns of the models that it selects.
    pub fn model_patterns(self) -> Vec<&'a str> {
        if let Self::Capacity(capacity) = self {
            return capacity.models.iter().map(String::as_str).collect();
        }
        let patterns = self.matchers_of(is_model).flat_map(|matcher| &matcher.patterns).map(String::as_str);
        patterns.chain(self.conditions().iter().filter_map(Condition::named_model)).collect()
    }

    /// Describes the requests that this policy selects and its `successor` does not, such as `the team search`.
    pub fn dropped_by(self, successor: Policy<'_>) -> Vec<String> {
        let mut dropped = Vec::new();
        for Matcher { dimension, patterns } in successor.matchers() {
            let earlier = self.matchers().iter().find(|earlier| earlier.dimension == *dimension);
            let earlier = earlier.map_or(&[][..], |earlier| &earlier.patterns);
            dropped.extend(dropped_values(&dimension.to_string(), earlier, patterns));
        }
        if let (Self::Capacity(old), Policy::Capacity(new)) = (self, successor) {
            dropped.extend(dropped_values("model", &old.models, &new.models));
            let backends = old.backends.iter().filter(|backend| !new.backends.contains(backend));
            dropped.extend(backends.map(|backend| format!("the backend {backend}")));
        }
        let earlier: Vec<String> = self.conditions().iter().map(ToString::to_string).collect();
        let added =
            successor.conditions().iter().map(ToString::to_string).filter(|one| !earlier.contains(one));
        dropped.extend(added.map(|condition| format!("requests without {condition}")));
        dropped
    }

    fn matchers(self) -> &'a [Matcher] {
        match self {
            Self::Budget(budget) => &budget.budget.covers.matchers,
            Self::Guardrail(Guardrail { coverage, .. }) | Self::ContentLog(ContentLog { coverage, .. }) => {
                &coverage.selector.matchers
            }
            Self::Capacity(_) => &[],
        }
    }

    fn matchers_of(self, is_wanted: fn(&Dimension) -> bool) -> impl Iterator<Item = &'a Matcher> {
        self.matchers().iter().filter(move |matcher| is_wanted(&matcher.dimension))
    }

    fn conditions(self) -> &'a [Condition] {
        if let Self::Budget(budget) = self { &budget.conditions } else { &[] }
    }
}

impl<'a> Caller<'a> {
    /// The holder of a key.
    pub fn of_key(key: &'a KeyRecord) -> Self {
        Self { consumer: Arc::as_ref(&key.consumer), key: Some(key) }
    }

    fn with_attributes<T>(self, read: impl FnOnce(&RequestAttributes<'_>) -> T) -> T {
        let Self { consumer, key } = self;
        let label = |name: &str| consumer.labels.get(name).map(String::as_str);
        read(&RequestAttributes {
            organization: consumer.organization.as_deref(),
            team: consumer.team.as_deref(),
            user: consumer.user.as_deref(),
            consumer: Some(&consumer.full_name),
            api_key: key.map(KeyRecord::bucket_name),
            label: &label,
            ..RequestAttributes::default()
        })
    }
}

/// Whether the dimension's value follows from the caller's credential alone.
pub(super) const fn is_caller(dimension: &Dimension) -> bool {
    match dimension {
        Dimension::Organization
        | Dimension::Team
        | Dimension::User
        | Dimension::Consumer
        | Dimension::ApiKey
        | Dimension::Label(_) => true,
        Dimension::Model
        | Dimension::Route
        | Dimension::Backend
        | Dimension::Header(_)
        | Dimension::Source
        | Dimension::EndUser
        | Dimension::Session { .. }
        | Dimension::Capacity => false,
    }
}

fn is_destination(dimension: &Dimension) -> bool {
    is_model(dimension) || matches!(dimension, Dimension::Route | Dimension::Backend)
}

fn accepts(matcher: &Matcher, value: Option<&str>) -> bool {
    value.is_some_and(|value| matcher.patterns.iter().any(|pattern| matches(pattern, value)))
}

/// Describes the values that match `old` and not `new`. An empty list of patterns matches every value.
fn dropped_values(noun: &str, old: &[String], new: &[String]) -> Vec<String> {
    let is_kept = |value: &str| new.is_empty() || new.iter().any(|pattern| matches(pattern, value));
    if old.is_empty() && !is_kept("*") {
        return vec![format!("any other {noun} than {}", new.join(" or "))];
    }
    old.iter().filter(|value| !is_kept(value)).map(|value| format!("the {noun} {value}")).collect()
}
