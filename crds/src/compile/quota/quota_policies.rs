//! Compiles QuotaPolicies into strict budgets, with the semantics that Envoy AI Gateway documents: every matching
//! bucket is charged, and a request is admitted while at least one bucket of its model has quota left.
//!
//! Windows are aligned to their unit in UTC, and usage never exceeds the quota within a window.

use std::collections::BTreeMap;

use tollgate_ratelimit::budget::{Budget, Enforcement, OnExhausted};
use tollgate_ratelimit::selector::{BudgetSelector, Dimension, Matcher};
use tollgate_ratelimit::window::{Fixed, Period, Window};

use super::budgets::{add, with_defaults};
use super::measures::{self, CostUnit};
use super::selectors::{self, Selection};
use crate::compile::context::Context;
use crate::compile::grants::{self, Referrer};
use crate::compile::index::Entry;
use crate::load::Loaded;
use crate::problem::{Problem, ProblemKind, excerpt};
use crate::resources::{
    AI_GROUP, BucketRule, ModelQuota, PerModelQuota, QuotaDuration, QuotaMode, QuotaPolicySpec, QuotaValue,
    ServiceQuota,
};
use crate::snapshot::{BudgetBuilder, CompiledBudget, Condition, MissingDimension, ResourceName};

/// The cost expression of a policy that sets none.
const DEFAULT_EXPRESSION: &str = "total_tokens";
/// The placeholder model name for `serviceQuota`, which covers all models of a backend.
const ALL_MODELS: &str = "";

/// A policy and one of its target backends.
struct QuotaTarget<'s> {
    loaded: &'s Loaded,
    backend: ResourceName,
}

/// What a QuotaPolicy calls a bucket: a `defaultBucket`, a bucket rule or a `serviceQuota`. Each becomes one budget.
struct Bucket<'b> {
    /// The bucket's field path in the policy.
    path: &'b str,
    /// The last part of the budget's name.
    name: String,
    value: &'b QuotaValue,
    /// The unit that the budget counts, and the cost expression if it needs one.
    cost_unit: CostUnit,
    /// The model name as it is sent upstream. `None` covers all models.
    model: Option<&'b str>,
    /// The compiled `clientSelectors`. The default selects all requests.
    selected: Selection,
    enforcement: Enforcement,
    /// The number of the budget's group of alternatives. A request needs quota in only one budget of a group.
    alternatives: Option<u32>,
}

/// Compiles every QuotaPolicy. If two policies cover the same model and backend, the first by name applies.
pub(super) fn compile(context: &Context<'_, '_>, budgets: &mut BudgetBuilder, problems: &mut Vec<Problem>) {
    let mut policies: Vec<Entry<'_, QuotaPolicySpec>> = context.index.quota_policies.iter().collect();
    policies.sort_by_key(|policy| &policy.loaded.name);
    // The policy that sets the quota of each backend and model.
    let mut owners: BTreeMap<(ResourceName, String), ResourceName> = BTreeMap::new();
    for Entry { loaded, spec } in policies {
        let QuotaPolicySpec { target_refs, service_quota, per_model_quotas } = spec;
        if target_refs.is_empty() {
            problems.push(loaded.problem("spec.targetRefs", "none", "at least one AIServiceBackend"));
        }
        for (i, reference) in target_refs.iter().enumerate() {
            let own_namespace = loaded.name.namespace.as_str();
            let backend =
                ResourceName::new(reference.namespace.as_deref().unwrap_or(own_namespace), &*reference.name);
            let index = context.index;
            let from = Referrer::new(AI_GROUP, "QuotaPolicy", own_namespace);
            let found =
                grants::check(index, from, &reference.group, &reference.kind, &backend).and_then(|()| {
                    index
                        .service_backends
                        .find(&backend)
                        .ok_or_else(|| index.missing(&reference.kind, &backend))
                });
            if let Err(expected) = found {
                let field = format!("spec.targetRefs[{i}]");
                problems.push(loaded.problem(&field, excerpt(&reference.name), expected));
                continue;
            }
            let target = QuotaTarget { loaded, backend };
            if let Some(quota) = service_quota
                && claim(&mut owners, &target, ALL_MODELS, "spec.serviceQuota", problems)
            {
                add_service_quota(&target, quota, budgets, problems);
            }
            for (number, PerModelQuota { model_name, quota }) in per_model_quotas.iter().enumerate() {
                let path = format!("spec.perModelQuotas[{number}]");
                if claim(&mut owners, &target, model_name, &format!("{path}.modelName"), problems) {
                    report_unused_model(context, &target, &path, model_name, problems);
                    add_model_quota(&target, &path, model_name, quota, budgets, problems);
                }
            }
        }
    }
}

/// Records that this policy sets the quota for `model` at its backend. Returns false if that quota is already set.
fn claim(
    owners: &mut BTreeMap<(ResourceName, String), ResourceName>,
    target: &QuotaTarget<'_>,
    model: &str,
    path: &str,
    problems: &mut Vec<Problem>,
) -> bool {
    let key = (target.backend.clone(), model.to_owned());
    if let Some(first) = owners.get(&key) {
        let expected = format!(
            "one quota per model and backend ({first} already sets this quota for {}, so this entry is ignored)",
            target.backend
        );
        let expected = ProblemKind::TakenBy(first.to_string()).expecting(expected);
        problems.push(target.loaded.problem(path, excerpt(model), expected));
        return false;
    }
    owners.insert(key, target.loaded.name.clone());
    true
}

/// Reports a quota for a model that is never sent to the backend, because the quota would limit nothing.
fn report_unused_model(
    context: &Context<'_, '_>,
    target: &QuotaTarget<'_>,
    path: &str,
    model: &str,
    problems: &mut Vec<Problem>,
) {
    let is_sent = context.rules.iter().any(|rule| {
        let mut candidates =
            rule.candidates.iter().filter(|candidate| candidate.backend.name == target.backend);
        // A candidate is a backend of a rule. It sends a fixed model, or one that is derived from the client's.
        candidates.any(|candidate| match candidate.fixed_model() {
            Some(fixed) => fixed == model,
            // A rule that names no model can send any model.
            None => {
                rule.models.is_empty()
                    || rule.any_model
                    || rule.models.iter().any(|requested| candidate.model(requested) == model)
            }
        })
    });
    if !is_sent {
        let expected = format!(
            "a model that a route rule sends to {} (a matched model or a modelNameOverride)",
            target.backend
        );
        problems.push(target.loaded.problem(&format!("{path}.modelName"), excerpt(model), expected));
    }
}

fn add_service_quota(
    target: &QuotaTarget<'_>,
    ServiceQuota { cost_expression, quota }: &ServiceQuota,
    budgets: &mut BudgetBuilder,
    problems: &mut Vec<Problem>,
) {
    let path = "spec.serviceQuota";
    let Some(unit) = cost_unit(target, path, cost_expression.as_deref(), problems) else { return };
    let bucket = Bucket {
        path,
        name: "service".to_owned(),
        value: quota,
        cost_unit: unit,
        model: None,
        selected: Selection::default(),
        enforcement: Enforcement::Strict,
        alternatives: None,
    };
    add(target.loaded, path, bucket_budget(target, bucket, problems), budgets, problems);
}

fn add_model_quota(
    target: &QuotaTarget<'_>,
    path: &str,
    model: &str,
    quota: &ModelQuota,
    budgets: &mut BudgetBuilder,
    problems: &mut Vec<Problem>,
) {
    let ModelQuota { cost_expression, mode: QuotaMode::Shared, default_bucket, bucket_rules } = quota;
    let path = format!("{path}.quota");
    let Some(unit) = cost_unit(target, &path, cost_expression.as_deref(), problems) else { return };
    if default_bucket.is_none() && bucket_rules.is_empty() {
        problems.push(target.loaded.problem(&path, "", "defaultBucket or bucketRules"));
    }
    // Several enforced buckets form a group of alternatives: one with quota left is enough to admit a request. A rule
    // in shadow mode only observes, so it does not count.
    let enforced = bucket_rules.iter().filter(|rule| !rule.shadow_mode).count();
    let several = enforced + usize::from(default_bucket.is_some()) > 1;
    let alternatives = several.then(|| budgets.next_alternative_group());
    let mut add_bucket = |bucket: Bucket<'_>, problems: &mut Vec<Problem>| {
        let path = bucket.path;
        add(target.loaded, path, bucket_budget(target, bucket, problems), &mut *budgets, problems);
    };
    if let Some(value) = default_bucket {
        let bucket = Bucket {
            path: &format!("{path}.defaultBucket"),
            name: format!("{model}/default"),
            value,
            cost_unit: unit.clone(),
            model: Some(model),
            selected: Selection::default(),
            enforcement: Enforcement::Strict,
            alternatives,
        };
        add_bucket(bucket, problems);
    }
    for (number, BucketRule { client_selectors, quota, shadow_mode }) in bucket_rules.iter().enumerate() {
        let path = format!("{path}.bucketRules[{number}]");
        let Some(selected) = selectors::read(target.loaded, &path, client_selectors, problems) else {
            continue;
        };
        let bucket = Bucket {
            path: &path,
            name: format!("{model}/{number}"),
            value: quota,
            cost_unit: unit.clone(),
            model: Some(model),
            selected,
            enforcement: if *shadow_mode { Enforcement::Shadow } else { Enforcement::Strict },
            alternatives: if *shadow_mode { None } else { alternatives },
        };
        add_bucket(bucket, problems);
    }
}

fn cost_unit(
    target: &QuotaTarget<'_>,
    path: &str,
    expression: Option<&str>,
    problems: &mut Vec<Problem>,
) -> Option<CostUnit> {
    let source = expression.unwrap_or(DEFAULT_EXPRESSION);
    match measures::from_source(source) {
        Ok(unit) => Some(unit),
        Err(expected) => {
            problems.push(target.loaded.problem(
                &format!("{path}.costExpression"),
                excerpt(source),
                expected,
            ));
            None
        }
    }
}

/// Converts a bucket to a budget that covers the requests to the target backend.
fn bucket_budget(
    target: &QuotaTarget<'_>,
    bucket: Bucket<'_>,
    problems: &mut Vec<Problem>,
) -> CompiledBudget {
    let QuotaTarget { loaded, backend } = target;
    let Bucket { path, name, value, cost_unit, model, selected, enforcement, alternatives } = bucket;
    let QuotaValue { limit, duration, from_metadata } = value;
    if from_metadata.is_some() {
        let expected = "no fromMetadata (dynamic metadata is not supported, so the written limit applies)";
        crate::problem::report_once(problems, loaded.ignored(path, expected));
    }
    let backend_name =
        if backend.namespace == loaded.name.namespace { backend.name.clone() } else { backend.to_string() };
    let every = match duration {
        QuotaDuration::Second => Period::Second,
        QuotaDuration::Minute => Period::Minute,
        QuotaDuration::Hour => Period::Hour,
        QuotaDuration::Day => Period::Day,
        QuotaDuration::Week => Period::Week,
        QuotaDuration::Month => Period::Month,
        QuotaDuration::Year => Period::Year,
    };
    let Selection { mut matchers, mut conditions, per } = selected;
    let (unit, expression) = cost_unit;
    matchers.push(Matcher { dimension: Dimension::Backend, patterns: vec![backend.to_string()] });
    conditions.extend(model.map(|model| Condition::UpstreamModel(model.to_owned())));
    let budget = Budget {
        name: format!("QuotaPolicy/{}/{backend_name}/{name}", loaded.name),
        covers: BudgetSelector { matchers },
        per,
        unit,
        limit: *limit,
        window: Window::Fixed(Fixed { every, zone: "UTC".to_owned(), boundaries: Vec::new() }),
        enforcement,
        // The quota belongs to one backend, so a request may fail over to a backend of the next priority.
        on_exhausted: OnExhausted::NextPriority,
    };
    CompiledBudget {
        alternative_group: alternatives,
        conditions,
        // As in Envoy, the budget does not apply to a request that lacks a `Distinct` header.
        missing_dimension: MissingDimension::Skip,
        ..with_defaults(loaded, budget, expression)
    }
}
