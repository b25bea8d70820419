//! Compiles BackendTrafficPolicies into budgets. Each global rate limit rule becomes a strict budget in the unit of its
//! cost.
//!
//! Envoy's rate limit service charges after the response. Tollgate reserves before it sends a request, so a cost that
//! is known in advance never exceeds the limit. Windows follow the UTC calendar, including the length of months.

use std::collections::BTreeMap;

use serde_json::Value;
use tollgate_ratelimit::budget::{Budget, Enforcement, OnExhausted};
use tollgate_ratelimit::cover::{Cover, Dimension};
use tollgate_ratelimit::ledger::regions::Reserved;
use tollgate_ratelimit::unit::{Amount, Unit};
use tollgate_ratelimit::window::{Fixed, Period, Window};

use super::budgets::{Context, add};
use super::consumers::at_once_window;
use super::measures;
use super::prices::fingerprint;
use super::selectors::{self, Selected};
use super::targets::{self, Claimed, Policy};
use crate::compile::index::Entry;
use crate::compile::targets::Written;
use crate::load::Loaded;
use crate::problem::{Problem, shown};
use crate::resources::{
    BackendTrafficPolicySpec, CostFrom, CostMetadata, CostSpecifier, GlobalRateLimit, RateLimit,
    RateLimitCost, RateLimitRule, RateLimitType, RateLimitUnit, RateLimitValue, TRAFFIC_FIELDS,
};
use crate::snapshot::{BudgetBuilder, Holding, KeptBudget, Lacking};

/// The metadata namespace of `llmRequestCosts`.
const COST_NAMESPACE: &str = "io.envoy.ai_gateway";
/// The cost of a request if `cost.request` is not set.
const DEFAULT_COUNT: u64 = 1;

/// The rules of one target that have the same cost expression.
struct Share {
    label: String,
    rules: Vec<usize>,
    source: String,
}

/// Compiles every BackendTrafficPolicy.
pub(super) fn compile(context: &Context<'_, '_>, budgets: &mut BudgetBuilder, problems: &mut Vec<Problem>) {
    let policies: Vec<Entry<'_, BackendTrafficPolicySpec>> = context.index.traffic_policies.iter().collect();
    let targets: Vec<Policy<'_>> =
        policies.iter().map(|Entry { loaded, spec }| Policy { loaded, written: written(spec) }).collect();
    let claims = targets::claim((context.index, context.routed), &targets, problems);
    for (number, Entry { loaded, spec }) in policies.into_iter().enumerate() {
        others(loaded, spec, problems);
        let claims: Vec<&Claimed> = claims.iter().filter(|claimed| claimed.policy == number).collect();
        for Claimed { label, .. } in claims.iter().filter(|claimed| claimed.rules.is_empty()) {
            let what = format!(
                "a target with rules to apply to ({label} has none, or more specific policies cover them all)"
            );
            problems.push(loaded.not_honoured("spec.targetRefs", what));
        }
        let most = spec.circuit_breaker.as_ref().and_then(|breaker| breaker.max_parallel_requests);
        if let Some(most) = most.filter(|most| *most > 0) {
            at_once(context, loaded, (most, &claims), (budgets, problems));
        }
        for (at, rule) in rules(loaded, spec, problems).iter().enumerate() {
            compile_rule(context, loaded, (at, rule, &claims), (budgets, problems));
        }
    }
}

/// The target references of a policy.
pub(in crate::compile) fn written(spec: &BackendTrafficPolicySpec) -> Written<'_> {
    let BackendTrafficPolicySpec { target_ref, target_refs, target_selectors, .. } = spec;
    Written { one: target_ref.as_ref(), several: target_refs, selectors: target_selectors }
}

/// Reports every unsupported field, and a missing target.
fn others(loaded: &Loaded, spec: &BackendTrafficPolicySpec, problems: &mut Vec<Problem>) {
    for field in unread(&loaded.json["spec"], "") {
        let what =
            "only rate limits, retries, timeouts and maxParallelRequests (other settings are not supported)";
        problems.push(loaded.not_honoured(&format!("spec.{field}"), what));
    }
    if written(spec).is_empty() {
        problems.push(loaded.problem("spec.targetRefs", "none", "at least one target"));
    }
}

/// The paths of the unsupported fields below `path`.
fn unread(written: &Value, path: &str) -> Vec<String> {
    let fields = written.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null());
    let of_field = |(name, value): (&String, &Value)| {
        let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
        let is_within = |read: &str| read.strip_prefix(&*path).is_some_and(|rest| rest.starts_with('.'));
        if TRAFFIC_FIELDS.contains(&&*path) {
            Vec::new()
        } else if TRAFFIC_FIELDS.iter().any(|read| is_within(read)) {
            unread(value, &path)
        } else {
            vec![path]
        }
    };
    fields.flat_map(of_field).collect()
}

/// Compiles `maxParallelRequests` into a concurrency budget per backend.
fn at_once(
    context: &Context<'_, '_>,
    loaded: &Loaded,
    (most, claims): (Amount, &[&Claimed]),
    (budgets, problems): (&mut BudgetBuilder, &mut Vec<Problem>),
) {
    for Claimed { label, rules, .. } in claims.iter().filter(|claimed| !claimed.rules.is_empty()) {
        let budget = Budget {
            name: format!("BackendTrafficPolicy/{}/at-once/{label}", loaded.name),
            covers: Cover::default(),
            per: vec![Dimension::Backend],
            unit: Unit::Requests,
            limit: most,
            window: at_once_window(most),
            enforcement: Enforcement::Strict,
            on_exhausted: OnExhausted::NextPriority,
        };
        let rules = Some(rules.clone().into());
        let defaults = super::budgets::kept(loaded, budget, None);
        let kept = KeptBudget { rules, holding: Holding::Returned, ..defaults };
        add(context, (loaded, "spec.circuitBreaker"), kept, (budgets, problems));
    }
}

fn rules<'s>(
    loaded: &Loaded,
    spec: &'s BackendTrafficPolicySpec,
    problems: &mut Vec<Problem>,
) -> &'s [RateLimitRule] {
    let Some(RateLimit { limit_type, global, local }) = &spec.rate_limit else { return &[] };
    if local.is_some() || *limit_type == Some(RateLimitType::Local) {
        let what = "a global rate limit (local limits are not supported; all limits are cluster-wide)";
        problems.push(loaded.not_honoured("spec.rateLimit.local", what));
    }
    match global {
        Some(GlobalRateLimit { rules }) if *limit_type != Some(RateLimitType::Local) => rules,
        Some(_) | None => &[],
    }
}

fn compile_rule(
    context: &Context<'_, '_>,
    loaded: &Loaded,
    (at, rule, claims): (usize, &RateLimitRule, &[&Claimed]),
    (budgets, problems): (&mut BudgetBuilder, &mut Vec<Problem>),
) {
    let RateLimitRule { client_selectors, limit, cost, shared, shadow_mode } = rule;
    let path = format!("spec.rateLimit.global.rules[{at}]");
    if limit.from_metadata.is_some() {
        let what = "requests and unit instead (limits from dynamic metadata are not supported)";
        problems.push(loaded.not_honoured(&format!("{path}.limit.fromMetadata"), what));
    }
    let Some(selected) = selectors::read(loaded, &path, client_selectors, problems) else { return };
    let claimed: Vec<(String, Vec<usize>)> = if *shared {
        let mut all: Vec<usize> = claims.iter().flat_map(|claimed| &claimed.rules).copied().collect();
        all.sort_unstable();
        vec![("shared".to_owned(), all)]
    } else {
        claims.iter().map(|claimed| (claimed.label.clone(), claimed.rules.clone())).collect()
    };
    for (label, rules) in claimed.into_iter().filter(|(_, rules)| !rules.is_empty()) {
        let shares = match shares(context, (label, &rules), cost.as_ref()) {
            Ok(shares) => shares,
            Err((field, value, what)) => {
                problems.push(loaded.problem(&format!("{path}.{field}"), value, what));
                return;
            }
        };
        if *shared && shares.len() > 1 {
            let what = "the same cost on all routes (routes with different costs get separate counters)";
            problems.push(loaded.not_honoured(&format!("{path}.shared"), what));
        }
        for share in shares {
            let kept = kept(loaded, (at, limit, *shadow_mode), (share, *shared), &selected);
            match kept {
                Ok(kept) => add(context, (loaded, &path), kept, (budgets, problems)),
                Err(what) => problems.push(loaded.problem(&format!("{path}.cost"), "", what)),
            }
        }
    }
}

/// Groups the rules by their cost expression.
fn shares(
    context: &Context<'_, '_>,
    (label, rules): (String, &[usize]),
    cost: Option<&RateLimitCost>,
) -> Result<Vec<Share>, (&'static str, String, String)> {
    let mut by_source: BTreeMap<String, Vec<usize>> = BTreeMap::new();
    for rule in rules {
        by_source.entry(source(context, *rule, cost)?).or_default().push(*rule);
    }
    let several = by_source.len() > 1;
    let share = |(source, rules): (String, Vec<usize>)| Share {
        label: if several { format!("{label}/{}", fingerprint(&source)) } else { label.clone() },
        rules,
        source,
    };
    Ok(by_source.into_iter().map(share).collect())
}

/// The total cost of a request under a rule, as a CEL expression.
fn source(
    context: &Context<'_, '_>,
    rule: usize,
    cost: Option<&RateLimitCost>,
) -> Result<String, (&'static str, String, String)> {
    let (request, response) = cost
        .map_or((None, None), |RateLimitCost { request, response }| (request.as_ref(), response.as_ref()));
    let on_request = match request {
        None => DEFAULT_COUNT,
        Some(CostSpecifier { from: CostFrom::Number, number, metadata: _ }) => number.unwrap_or(0),
        Some(CostSpecifier { from: CostFrom::Metadata, .. }) => {
            let what = "Number (usage is not known when a request arrives)".to_owned();
            return Err(("cost.request.from", "Metadata".to_owned(), what));
        }
    };
    let counted = match response {
        None => None,
        Some(CostSpecifier { from: CostFrom::Number, number, metadata: _ }) => {
            return constant(on_request.saturating_add(number.unwrap_or(0)));
        }
        Some(CostSpecifier { from: CostFrom::Metadata, metadata, number: _ }) => metadata.as_ref(),
    };
    let Some(CostMetadata { namespace, key }) = counted else { return constant(on_request) };
    if namespace != COST_NAMESPACE {
        let what = format!("{COST_NAMESPACE} (other metadata namespaces are not supported)");
        return Err(("cost.response.metadata.namespace", shown(namespace), what));
    }
    let of_rule = &context.routed.rules[rule];
    let Some(cost) = of_rule.costs.iter().find(|cost| cost.metadata_key == *key) else {
        let what = format!("a metadataKey from the llmRequestCosts of {} or its Gateway", of_rule.route);
        return Err(("cost.response.metadata.key", shown(key), what));
    };
    Ok(match on_request {
        0 => measures::source(cost).to_owned(),
        more => format!("({}) + {more}u", measures::source(cost)),
    })
}

fn constant(count: u64) -> Result<String, (&'static str, String, String)> {
    match count {
        0 => Err(("cost", "0".to_owned(), "a cost greater than 0".to_owned())),
        count => Ok(format!("{count}u")),
    }
}

fn kept(
    loaded: &Loaded,
    (at, limit, shadow_mode): (usize, &RateLimitValue, bool),
    (share, shared): (Share, bool),
    selected: &Selected,
) -> Result<KeptBudget, String> {
    let Share { label, rules, source } = share;
    let RateLimitValue { requests, unit: window, from_metadata: _ } = limit;
    let (unit, expression) = measures::of_source(&source)?;
    // A constant cost is reserved in full. A cost that is known only after the response admits the request that crosses
    // the limit.
    let is_known = source.trim_end_matches('u').parse::<u64>().is_ok();
    let holding = if is_known { Holding::Most } else { Holding::Least };
    let every = match window {
        RateLimitUnit::Second => Period::Second,
        RateLimitUnit::Minute => Period::Minute,
        RateLimitUnit::Hour => Period::Hour,
        RateLimitUnit::Day => Period::Day,
        RateLimitUnit::Month => Period::Month,
        RateLimitUnit::Year => Period::Year,
    };
    let mut per = selected.per.clone();
    // Each route of a Gateway has its own counters.
    if !shared && label.starts_with("gateway/") {
        per.insert(0, Dimension::Route);
    }
    Ok(KeptBudget {
        reserved: Reserved::new(),
        resource: format!("{} {}", loaded.kind, loaded.name),
        budget: Budget {
            name: format!("BackendTrafficPolicy/{}/{at}/{label}", loaded.name),
            covers: Cover { matchers: selected.matchers.clone() },
            per,
            unit,
            limit: *requests,
            window: Window::Fixed(Fixed { every, zone: "UTC".to_owned(), boundaries: Vec::new() }),
            enforcement: if shadow_mode { Enforcement::Shadow } else { Enforcement::Strict },
            on_exhausted: OnExhausted::Refuse,
        },
        expression,
        alternatives: None,
        by_backend: false,
        conditions: selected.conditions.clone(),
        rules: Some(rules.into()),
        lacking: Lacking::Uncovered,
        holding,
    })
}
