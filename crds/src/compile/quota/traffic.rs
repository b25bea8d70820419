//! Compiles BackendTrafficPolicies into budgets. Each rate limit rule, global or local, becomes a strict budget in the
//! unit of its cost.
//!
//! Envoy's rate limit service charges after the response. Tollgate reserves before it sends a request, so a cost that
//! is known in advance never exceeds the limit. Windows follow the UTC calendar, including the length of months.
//!
//! Two kinds of rules occur here. A policy has *rate limit rules*. They apply to the *route rules* of the policy's
//! targets, which are identified by their index in `context.rules`. A [`Claim`] lists the route rules that one target
//! covers, with a label for that target, such as `gateway/…`, that becomes part of the budgets' names.

use std::collections::BTreeMap;

use serde_json::Value;
use tollgate_ratelimit::budget::{Budget, Enforcement, OnExhausted};
use tollgate_ratelimit::selector::{BudgetSelector, Dimension};
use tollgate_ratelimit::unit::{Amount, Unit};
use tollgate_ratelimit::window::{Fixed, Period, Window};

use super::budgets::{add, with_defaults};
use super::measures;
use super::prices::fingerprint;
use super::selectors::{self, Selection};
use super::targets::{self, Claim};
use crate::compile::consumers::concurrency_window;
use crate::compile::context::Context;
use crate::compile::index::Entry;
use crate::compile::targets::Targets;
use crate::load::Loaded;
use crate::problem::{FieldError, Problem, excerpt};
use crate::resources::{
    BackendTrafficPolicySpec, CostFrom, CostMetadata, CostSpecifier, RateLimit, RateLimitCost, RateLimitRule,
    RateLimitType, RateLimitUnit, RateLimitValue, TRAFFIC_FIELDS,
};
use crate::snapshot::{BudgetBuilder, CompiledBudget, Condition, MissingDimension, ReservationMode};

/// The metadata namespace of `llmRequestCosts`.
const COST_NAMESPACE: &str = "io.envoy.ai_gateway";
/// The cost of a request if `cost.request` is not set.
const DEFAULT_REQUEST_COST: u64 = 1;

/// Envoy Gateway's `TriggerEnum`.
const RETRY_TRIGGERS: [&str; 13] = [
    "5xx",
    "gateway-error",
    "retriable-4xx",
    "retriable-status-codes",
    "connect-failure",
    "reset",
    "reset-before-request",
    "refused-stream",
    "cancelled",
    "deadline-exceeded",
    "internal",
    "resource-exhausted",
    "unavailable",
];

/// The route rules of one target that have the same cost expression.
struct CostGroup {
    label: String,
    rules: Vec<usize>,
    /// The cost, as a CEL expression.
    source: String,
}

/// Compiles every BackendTrafficPolicy.
pub(super) fn compile(context: &Context<'_, '_>, budgets: &mut BudgetBuilder, problems: &mut Vec<Problem>) {
    // Each route rule is claimed by at most one policy: the one with the most specific target, and then the oldest.
    let claims = targets::claim(context, problems);
    for Entry { loaded, spec } in context.index.traffic_policies.iter() {
        report_unsupported(loaded, spec, problems);
        let claims: Vec<&Claim> = claims.iter().filter(|claimed| claimed.policy == loaded.name).collect();
        for Claim { label, .. } in claims.iter().filter(|claimed| claimed.rules.is_empty()) {
            let expected = format!(
                "a target with rules to apply to ({label} has none, or more specific policies cover them all)"
            );
            problems.push(loaded.ignored("spec.targetRefs", expected));
        }
        let max = spec.circuit_breaker.as_ref().and_then(|breaker| breaker.max_parallel_requests);
        if let Some(max) = max.filter(|max| *max > 0) {
            concurrency_limit(loaded, max, &claims, budgets, problems);
        }
        report_retries(context, Entry { loaded, spec }, &claims, problems);
        for (place, rule) in rate_limit_rules(spec) {
            let Some(mut selected) = selectors::read(loaded, &place.path, &rule.client_selectors, problems)
            else {
                continue;
            };
            if place.is_local && rule.client_selectors.is_empty() {
                selected.conditions.extend(unless_other_local_rules(loaded, spec));
            }
            let rule = PolicyRule { loaded, place, spec: rule, selected };
            compile_rule(context, &rule, &claims, budgets, problems);
        }
    }
}

/// The target references of a policy.
pub(in crate::compile) fn target_refs(spec: &BackendTrafficPolicySpec) -> Targets<'_> {
    let BackendTrafficPolicySpec { target_ref, target_refs, target_selectors, .. } = spec;
    Targets { target_ref: target_ref.as_ref(), target_refs, selectors: target_selectors }
}

/// Reports every unsupported field, and a missing target.
fn report_unsupported(loaded: &Loaded, spec: &BackendTrafficPolicySpec, problems: &mut Vec<Problem>) {
    for field in unsupported_fields(&loaded.json()["spec"], "") {
        let expected = "no such field (this setting is not supported)";
        problems.push(loaded.ignored(&format!("spec.{field}"), expected));
    }
    if target_refs(spec).is_empty() {
        problems.push(loaded.problem("spec.targetRefs", "none", "at least one target"));
    }
}

/// Reports the retry and timeout settings that have no effect.
fn report_retries(
    context: &Context<'_, '_>,
    Entry { loaded, spec }: Entry<'_, BackendTrafficPolicySpec>,
    claims: &[&Claim],
    problems: &mut Vec<Problem>,
) {
    let triggers = spec.retry.iter().flat_map(|retry| &retry.retry_on).flat_map(|on| &on.triggers);
    for (i, trigger) in triggers.enumerate() {
        let name: &str = trigger;
        if !RETRY_TRIGGERS.contains(&name) {
            let field = format!("spec.retry.retryOn.triggers[{i}]");
            problems.push(loaded.ignored(&field, format!("one of {}", RETRY_TRIGGERS.join(", "))));
        }
    }

    // Retries and timeouts apply only to AIGatewayRoutes. Warn if the policy also covers a plain HTTPRoute.
    let mut routes = claims.iter().flat_map(|claim| &claim.rules).map(|rule| &context.rules[*rule].route);
    let index = context.index;
    let is_http_route = |route| index.http_routes.find(route).is_some() && index.routes.find(route).is_none();
    let Some(route) = routes.find(|route| is_http_route(*route)) else { return };
    let expected = format!("only AIGatewayRoutes as targets (it has no effect on the HTTPRoute {route})");
    if spec.retry.is_some() {
        problems.push(loaded.ignored("spec.retry", &expected));
    }
    if spec.timeout.is_some() {
        problems.push(loaded.ignored("spec.timeout", &expected));
    }
}

/// The conditions for a local rate limit rule without selectors. It counts only the requests that no other local rule
/// matches (`AlwaysConsumeDefaultTokenBucket` in Envoy Gateway's `local_ratelimit.go`).
fn unless_other_local_rules(loaded: &Loaded, spec: &BackendTrafficPolicySpec) -> Vec<Condition> {
    let others = rate_limit_rules(spec)
        .into_iter()
        .filter(|(place, rule)| place.is_local && !rule.client_selectors.is_empty());
    let selections = others.filter_map(|(place, rule)| {
        selectors::read(loaded, &place.path, &rule.client_selectors, &mut Vec::new())
    });
    selections
        .map(|Selection { matchers, conditions, per }| {
            Condition::Unless(BudgetSelector { matchers }, conditions, per)
        })
        .collect()
}

/// The dotted paths of the fields in `json` that `TRAFFIC_FIELDS` does not list. `path` is the path of `json` itself.
fn unsupported_fields(json: &Value, path: &str) -> Vec<String> {
    let fields = json.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null());
    let check_field = |(name, value): (&String, &Value)| {
        let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
        // If a supported field is nested in this one, its children are checked one by one.
        let is_within =
            |supported: &str| supported.strip_prefix(&*path).is_some_and(|rest| rest.starts_with('.'));
        if TRAFFIC_FIELDS.contains(&&*path) {
            Vec::new()
        } else if TRAFFIC_FIELDS.iter().any(|supported| is_within(supported)) {
            unsupported_fields(value, &path)
        } else {
            vec![path]
        }
    };
    fields.flat_map(check_field).collect()
}

/// Compiles `maxParallelRequests` into a concurrency budget per backend.
fn concurrency_limit(
    loaded: &Loaded,
    max: Amount,
    claims: &[&Claim],
    budgets: &mut BudgetBuilder,
    problems: &mut Vec<Problem>,
) {
    for Claim { label, rules, .. } in claims.iter().filter(|claimed| !claimed.rules.is_empty()) {
        let budget = Budget {
            name: format!("BackendTrafficPolicy/{}/at-once/{label}", loaded.name),
            covers: BudgetSelector::default(),
            per: vec![Dimension::Backend],
            unit: Unit::Requests,
            limit: max,
            window: concurrency_window(max),
            enforcement: Enforcement::Strict,
            on_exhausted: OnExhausted::NextPriority,
        };
        let rules = Some(rules.clone().into());
        let defaults = with_defaults(loaded, budget, None);
        let compiled = CompiledBudget { rules, reservation_mode: ReservationMode::Concurrency, ..defaults };
        add(loaded, "spec.circuitBreaker", compiled, budgets, problems);
    }
}

/// Where a rule is in its policy.
struct RulePlace {
    path: String,
    /// The rule's part of the budget's name.
    label: String,
    is_local: bool,
}

/// The rules that `rateLimit.type` selects.
fn rate_limit_rules(spec: &BackendTrafficPolicySpec) -> Vec<(RulePlace, &RateLimitRule)> {
    let Some(RateLimit { limit_type, global, local }) = &spec.rate_limit else { return Vec::new() };

    let mut rules = Vec::new();
    if let Some(global) = global
        && *limit_type != Some(RateLimitType::Local)
    {
        for (i, rule) in global.rules.iter().enumerate() {
            let path = format!("spec.rateLimit.global.rules[{i}]");
            rules.push((RulePlace { path, label: i.to_string(), is_local: false }, rule));
        }
    }
    if let Some(local) = local
        && *limit_type != Some(RateLimitType::Global)
    {
        for (i, rule) in local.rules.iter().enumerate() {
            let path = format!("spec.rateLimit.local.rules[{i}]");
            rules.push((RulePlace { path, label: format!("local-{i}"), is_local: true }, rule));
        }
    }
    rules
}

/// A rate limit rule of a policy, with its compiled selectors.
struct PolicyRule<'a> {
    loaded: &'a Loaded,
    place: RulePlace,
    spec: &'a RateLimitRule,
    selected: Selection,
}

/// Compiles a rate limit rule into one budget for each target and cost. A shared rule treats all targets as one.
fn compile_rule(
    context: &Context<'_, '_>,
    rule: &PolicyRule<'_>,
    claims: &[&Claim],
    budgets: &mut BudgetBuilder,
    problems: &mut Vec<Problem>,
) {
    let loaded = rule.loaded;
    let path = &rule.place.path;
    let RateLimitRule { client_selectors: _, limit, cost, shared, shadow_mode: _ } = rule.spec;
    if limit.from_metadata.is_some() {
        let expected = "requests and unit instead (limits from dynamic metadata are not supported)";
        problems.push(loaded.ignored(&format!("{path}.limit.fromMetadata"), expected));
    }

    // Each pair is a label and the route rules that count against the same limit.
    let claimed: Vec<(String, Vec<usize>)> = if *shared {
        let mut all: Vec<usize> = claims.iter().flat_map(|claimed| &claimed.rules).copied().collect();
        all.sort_unstable();
        vec![("shared".to_owned(), all)]
    } else {
        claims.iter().map(|claimed| (claimed.label.clone(), claimed.rules.clone())).collect()
    };
    for (label, rules) in claimed.into_iter().filter(|(_, rules)| !rules.is_empty()) {
        let groups = match group_by_cost(context, &label, &rules, cost.as_ref()) {
            Ok(groups) => groups,
            Err(FieldError { field, value, expected }) => {
                problems.push(loaded.problem(&format!("{path}.{field}"), value, expected));
                return;
            }
        };
        if *shared && groups.len() > 1 {
            let expected = "the same cost on all routes (routes with different costs get separate counters)";
            problems.push(loaded.ignored(&format!("{path}.shared"), expected));
        }
        for group in groups {
            match rule_budget(rule, group) {
                Ok(compiled) => add(loaded, path, compiled, budgets, problems),
                Err(expected) => problems.push(loaded.problem(&format!("{path}.cost"), "", expected)),
            }
        }
    }
}

/// Groups route rules by their cost expression. If there are several groups, each label gets a hash of its expression.
fn group_by_cost(
    context: &Context<'_, '_>,
    label: &str,
    rules: &[usize],
    cost: Option<&RateLimitCost>,
) -> Result<Vec<CostGroup>, FieldError> {
    let mut by_source: BTreeMap<String, Vec<usize>> = BTreeMap::new();
    for rule in rules {
        by_source.entry(cost_expression(context, *rule, cost)?).or_default().push(*rule);
    }
    let several = by_source.len() > 1;
    let group = |(source, rules): (String, Vec<usize>)| CostGroup {
        label: if several { format!("{label}/{}", fingerprint(&source)) } else { label.to_owned() },
        rules,
        source,
    };
    Ok(by_source.into_iter().map(group).collect())
}

/// The total cost of a request under a route rule, as a CEL expression: `cost.request` plus `cost.response`.
fn cost_expression(
    context: &Context<'_, '_>,
    rule_index: usize,
    cost: Option<&RateLimitCost>,
) -> Result<String, FieldError> {
    let request = cost.and_then(|cost| cost.request.as_ref());
    let response = cost.and_then(|cost| cost.response.as_ref());
    let on_request = match request {
        None => DEFAULT_REQUEST_COST,
        Some(CostSpecifier { from: CostFrom::Number, number, metadata: _ }) => number.unwrap_or(0),
        Some(CostSpecifier { from: CostFrom::Metadata, .. }) => {
            let expected = "Number (usage is not known when a request arrives)".to_owned();
            return Err(FieldError::new("cost.request.from", "Metadata", expected));
        }
    };
    let CostMetadata { namespace, key } = match response {
        Some(CostSpecifier { from: CostFrom::Metadata, metadata: Some(metadata), number: _ }) => metadata,
        Some(CostSpecifier { from: CostFrom::Number, number, metadata: _ }) => {
            return constant(on_request.saturating_add(number.unwrap_or(0)));
        }
        Some(CostSpecifier { from: CostFrom::Metadata, metadata: None, number: _ }) | None => {
            return constant(on_request);
        }
    };
    // The response's cost is the route's `llmRequestCosts` entry with this key.
    if namespace != COST_NAMESPACE {
        let expected = format!("{COST_NAMESPACE} (other metadata namespaces are not supported)");
        return Err(FieldError::new("cost.response.metadata.namespace", excerpt(namespace), expected));
    }
    let route_rule = &context.rules[rule_index];
    let Some(cost) = route_rule.costs.iter().find(|cost| cost.metadata_key == *key) else {
        let expected =
            format!("a metadataKey from the llmRequestCosts of {} or its Gateway", route_rule.route);
        return Err(FieldError::new("cost.response.metadata.key", excerpt(key), expected));
    };
    // Such as `(total_tokens) + 1u`.
    Ok(match on_request {
        0 => measures::source(cost).to_owned(),
        fixed => format!("({}) + {fixed}u", measures::source(cost)),
    })
}

/// Formats a fixed cost as a CEL literal. The suffix `u` makes it unsigned, like the token counts.
fn constant(count: u64) -> Result<String, FieldError> {
    match count {
        0 => Err(FieldError::new("cost", "0", "a cost greater than 0")),
        count => Ok(format!("{count}u")),
    }
}

/// Builds the budget of a rate limit rule for one group of route rules. An error is the `expected` text for its cost.
fn rule_budget(rule: &PolicyRule<'_>, group: CostGroup) -> Result<CompiledBudget, String> {
    let PolicyRule { loaded, place, spec, selected } = rule;
    let RateLimitRule { limit, shared, shadow_mode, .. } = spec;
    let CostGroup { label, rules, source } = group;
    let RateLimitValue { requests, unit: window, from_metadata: _ } = limit;
    let (unit, expression) = measures::from_source(&source)?;
    // A constant cost, such as `5u`, is reserved in full. If the cost is known only after the response, just one unit
    // is reserved. A request is then admitted while any balance remains, so the last request may cross the limit.
    let is_constant = source.trim_end_matches('u').parse::<u64>().is_ok();
    let reservation_mode = if is_constant { ReservationMode::MaxCost } else { ReservationMode::OneUnit };
    let every = match window {
        RateLimitUnit::Second => Period::Second,
        RateLimitUnit::Minute => Period::Minute,
        RateLimitUnit::Hour => Period::Hour,
        RateLimitUnit::Day => Period::Day,
        RateLimitUnit::Month => Period::Month,
        RateLimitUnit::Year => Period::Year,
    };
    let mut per = selected.per.clone();
    // If the target is a Gateway and the rule is not shared, each of its routes has its own counters.
    if !shared && label.starts_with("gateway/") {
        per.insert(0, Dimension::Route);
    }
    let budget = Budget {
        name: format!("BackendTrafficPolicy/{}/{}/{label}", loaded.name, place.label),
        covers: BudgetSelector { matchers: selected.matchers.clone() },
        per,
        unit,
        limit: *requests,
        window: Window::Fixed(Fixed { every, zone: "UTC".to_owned(), boundaries: Vec::new() }),
        enforcement: if *shadow_mode { Enforcement::Shadow } else { Enforcement::Strict },
        on_exhausted: OnExhausted::Refuse,
    };
    Ok(CompiledBudget {
        conditions: selected.conditions.clone(),
        rules: Some(rules.into()),
        missing_dimension: MissingDimension::Skip,
        reservation_mode,
        ..with_defaults(loaded, budget, expression)
    })
}
