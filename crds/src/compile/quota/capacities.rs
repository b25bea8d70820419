//! Compiles Capacities and InferenceObjectives. An invalid Capacity is reported and limits nothing, because the
//! provider enforces its limits anyway.
//!
//! A Capacity queues the requests for some backends, to stay within the provider's rate and concurrency limits. Its
//! classes are groups of requests, each with a priority and a weight in that queue.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use tollgate_ratelimit::capacity::{Class, Meter, Settings, Source};
use tollgate_ratelimit::selector::{BudgetSelector, Dimension, matches};
use tollgate_ratelimit::unit::Unit;

use super::budgets::with_defaults;
use super::{amount, covers};
use crate::compile::annotations::choice;
use crate::compile::consumers::ConsumerCheck;
use crate::compile::context::Context;
use crate::compile::index::{Entry, Index};
use crate::load::Loaded;
use crate::problem::{FieldError, Problem, excerpt};
use crate::resources::{
    AmountText, CapacityClass, CapacityDimension, CapacityLimits, CapacityMatch, CapacitySpec, DimensionSpec,
    GatewayDuration, InferenceObjectiveSpec, OnFull, Pattern, PoolReference, RouteRule,
};
use crate::snapshot::{
    Backend, BudgetBuilder, Capacity, ClassSelector, CompiledBudget, Objective, ResourceName, short_name,
};

/// The route annotation that chooses what a request does at a full Capacity: wait, or spill to another backend.
const ON_FULL: &str = "tollgate.dev/on-capacity-full";
const DEFAULT_MAX_WAIT: Duration = Duration::from_secs(30);
const MAX_WAIT: Duration = Duration::from_mins(10);
const BURST_RANGE: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_mins(1);
/// The burst of a Capacity that sets none and covers no backend.
const FALLBACK_BURST_MS: u64 = 1_000;
const DEFAULT_QUEUE_BYTES: u64 = 64 << 20;

/// Compiles the valid Capacities, in the order in which a request passes them.
pub(super) fn compile(
    context: &Context<'_, '_>,
    budgets: &mut BudgetBuilder,
    checks: &mut Vec<ConsumerCheck>,
    problems: &mut Vec<Problem>,
) -> Arc<[Arc<Capacity>]> {
    let mut all = Vec::new();
    for entry @ Entry { loaded, .. } in context.index.capacities.iter() {
        match read(context, entry, problems) {
            Ok(capacity) => {
                add_budgets(loaded, &capacity, budgets);
                check_classes(context.index, loaded, &capacity, checks, problems);
                all.push(Arc::new(capacity));
            }
            Err(FieldError { field, value, expected }) => {
                problems.push(loaded.problem(&format!("spec.{field}"), excerpt(&value), expected));
            }
        }
    }

    // A request keeps its concurrency slot while it waits at a later Capacity. Capacities with a concurrency limit
    // therefore come last (`None` sorts first), and among them the lowest limit comes first.
    all.sort_by_key(|capacity| (capacity.settings.concurrency, Arc::clone(&capacity.name)));
    all.into()
}

/// Adds one internal budget for each limit of a Capacity (each [`Source`]). The nodes divide the limit among themselves
/// by leasing from that budget.
fn add_budgets(loaded: &Loaded, capacity: &Capacity, budgets: &mut BudgetBuilder) {
    for source in Source::ALL {
        let Some(budget) = source.budget(&capacity.name, &capacity.settings) else { continue };
        // The list of rules is empty, so that no request matches the budget directly.
        budgets.add(CompiledBudget { rules: Some([].into()), ..with_defaults(loaded, budget, None) });
    }
}

/// Warns about the classes that no request can reach, and adds the checks for the Consumers that classes match.
fn check_classes(
    index: &Index<'_>,
    loaded: &Loaded,
    capacity: &Capacity,
    checks: &mut Vec<ConsumerCheck>,
    problems: &mut Vec<Problem>,
) {
    let mut follows_catch_all = false;
    for (i, ClassSelector { requests, .. }) in capacity.selectors.iter().enumerate() {
        if follows_catch_all {
            let expected = "a place before the class that matches all requests";
            problems.push(loaded.ignored(&format!("spec.classes[{i}]"), expected));
        }
        follows_catch_all |= requests.matchers.is_empty();

        let field = format!("spec.classes[{i}].match");
        checks.extend(ConsumerCheck::for_selector(index, loaded, &field, requests));
    }
}

/// Compiles the InferenceObjectives.
pub(in crate::compile) fn objectives(index: &Index<'_>) -> Arc<[Objective]> {
    let objective = |Entry { loaded, spec }: Entry<'_, InferenceObjectiveSpec>| {
        let InferenceObjectiveSpec { priority, pool_ref: PoolReference { group: _, kind: _, name } } = spec;
        let pool = ResourceName::new(&*loaded.name.namespace, &**name);
        Objective { name: loaded.name.name.as_str().into(), priority: priority.unwrap_or(0), pool }
    };
    index.objectives.iter().map(objective).collect()
}

/// Reads the annotation `tollgate.dev/on-capacity-full.RULE`, or else `tollgate.dev/on-capacity-full`, which applies to
/// the whole route. Returns `None` if the route has neither.
pub(in crate::compile) fn on_full(
    route: &Loaded,
    rule: Option<&str>,
    problems: &mut Vec<Problem>,
) -> Option<OnFull> {
    let annotations = &route.metadata().annotations;
    let name = match rule.map(|rule| format!("{ON_FULL}.{rule}")) {
        Some(for_rule) if annotations.contains_key(&for_rule) => for_rule,
        Some(_) | None if annotations.contains_key(ON_FULL) => ON_FULL.to_owned(),
        Some(_) | None => return None,
    };
    let mut new_problems = Vec::new();
    let value = choice(route, &name, &[("wait", OnFull::Wait), ("spill", OnFull::Spill)], &mut new_problems);
    // Every rule reads the route's annotation, so the same problem can arise several times.
    for problem in new_problems {
        crate::problem::report_once(problems, problem);
    }
    Some(value)
}

/// Reports each `on-capacity-full` annotation that names a rule which the route does not have.
pub(in crate::compile) fn check_rule_names(route: &Loaded, rules: &[RouteRule], problems: &mut Vec<Problem>) {
    let has_rule = |name: &str| rules.iter().any(|rule| rule.name.as_deref() == Some(name));
    for name in route.metadata().annotations.keys() {
        let Some(suffix) = name.strip_prefix(ON_FULL) else { continue };
        let is_valid = suffix.is_empty() || suffix.strip_prefix('.').is_some_and(has_rule);
        if !is_valid {
            let expected = format!("{ON_FULL}, alone or followed by a dot and the name of a rule");
            problems.push(route.ignored(&format!("metadata.annotations[{name}]"), expected));
        }
    }
}

fn read(
    context: &Context<'_, '_>,
    entry: Entry<'_, CapacitySpec>,
    problems: &mut Vec<Problem>,
) -> Result<Capacity, FieldError> {
    let Entry { loaded, spec } = entry;
    let CapacitySpec {
        covers,
        per,
        limits,
        token_counting,
        burst,
        shared_by,
        max_wait,
        max_queue_size,
        on_full,
        classes,
    } = spec;
    let backends = backends(context, loaded, covers, problems);
    let Limits { per_minute, concurrency } = read_limits(limits)?;
    let max_bytes = max_queue_size.as_ref().map_or(Ok(DEFAULT_QUEUE_BYTES), |size| {
        size.bytes().ok_or_else(|| invalid("maxQueueSize", size, "a size such as 64Mi"))
    })?;
    let mut settings = Settings {
        per_minute,
        concurrency,
        burst_ms: 0, // Its default needs the finished `Capacity`, so it is set below.
        max_bytes: usize::try_from(max_bytes).unwrap_or(usize::MAX),
        classes: read_classes(context.index, loaded, classes)?,
    };

    let class_selector = |class: &CapacityClass| {
        let matchers = covers::matchers(context.index, loaded, &class.covers);
        ClassSelector {
            requests: BudgetSelector { matchers },
            objective: class.objective.as_deref().map(Arc::from),
        }
    };
    // `per` says whether each backend, and each model, has a queue of its own. Both do if the limits are learned from
    // the provider's responses.
    let is_per = |dimension| settings.is_learned() || per.contains(&dimension);
    let capacity = Capacity {
        name: loaded.name.to_string().into(),
        max_wait: read_duration("maxWait", max_wait.as_ref(), &(Duration::ZERO..=MAX_WAIT))?
            .unwrap_or(DEFAULT_MAX_WAIT),
        on_full: *on_full,
        per: (is_per(CapacityDimension::Backend), is_per(CapacityDimension::Model)),
        backends: backends.iter().map(|backend| backend.name.clone()).collect(),
        models: covers.models.iter().map(|model| model.to_string()).collect(),
        counting: *token_counting,
        shared_by: shared_by
            .as_ref()
            .and_then(|DimensionSpec(text)| covers::parse_dimension(text))
            .unwrap_or(Dimension::Consumer),
        selectors: classes.iter().map(class_selector).collect(),
        settings: Arc::new(settings.clone()),
    };

    // The default burst depends on how the backends count tokens, so it is set last.
    // A Capacity covers many models, so the counting is looked up without a model name.
    let default_ms = backends.iter().map(|backend| capacity.counting(backend, "").default_burst_ms()).min();
    let burst_ms = read_duration("burst", burst.as_ref(), &BURST_RANGE)?
        .and_then(|burst| u64::try_from(burst.as_millis()).ok());
    settings.burst_ms = burst_ms.or(default_ms).unwrap_or(FALLBACK_BURST_MS);
    Ok(Capacity { settings: Arc::new(settings), ..capacity })
}

/// Returns the backends that a Capacity covers. Reports the patterns that match nothing, because a typo would limit
/// nothing.
fn backends(
    context: &Context<'_, '_>,
    loaded: &Loaded,
    covers: &CapacityMatch,
    problems: &mut Vec<Problem>,
) -> Vec<Arc<Backend>> {
    let CapacityMatch { backends, models } = covers;
    let namespace = &loaded.name.namespace;
    let is_own = |backend: &Backend| !context.index.is_tenant(loaded) || backend.name.namespace == *namespace;
    let mut found = Vec::new();
    for (i, pattern) in backends.iter().enumerate() {
        let full = covers::qualified(namespace, pattern);
        // `short_name` is the name of the AIServiceBackend or InferencePool that a backend was compiled from.
        let is_match = |backend: &&Arc<Backend>| {
            is_own(backend) && short_name(&backend.name).is_some_and(|name| matches(&full, &name.to_string()))
        };
        let before = found.len();
        found.extend(context.backends.iter().filter(is_match).cloned());
        // A configuration without routes has no backends yet, because each node generates them from its environment.
        // The pattern is then checked on the node.
        if found.len() == before && !context.rules.is_empty() {
            let expected = "a valid AIServiceBackend, or an InferencePool that a route uses";
            problems.push(loaded.unmatched(&format!("spec.match.backends[{i}]"), pattern, expected));
        }
    }

    report_unserved_models(context, loaded, models, &found, problems);
    found
}

/// Reports the model patterns that match no model that a rule sends to one of `backends`.
fn report_unserved_models(
    context: &Context<'_, '_>,
    loaded: &Loaded,
    models: &[Pattern],
    backends: &[Arc<Backend>],
    problems: &mut Vec<Problem>,
) {
    let mut candidates = Vec::new();
    for rule in context.rules {
        for candidate in &rule.candidates {
            if backends.iter().any(|backend| backend.name == candidate.backend.name) {
                candidates.push((rule, candidate));
            }
        }
    }
    if candidates.is_empty() {
        return;
    }

    for (i, pattern) in models.iter().enumerate() {
        let is_served = candidates.iter().any(|(rule, candidate)| {
            rule.any_model || rule.models.iter().any(|model| matches(pattern, &candidate.model(model)))
        });
        if !is_served {
            let expected = "a model name that a route sends to these backends";
            problems.push(loaded.unmatched(&format!("spec.match.models[{i}]"), pattern, expected));
        }
    }
}

/// A Capacity's `limits`.
struct Limits {
    /// Indexed by [`Meter`].
    per_minute: [Option<u64>; Meter::ALL.len()],
    concurrency: Option<u64>,
}

fn read_limits(limits: &CapacityLimits) -> Result<Limits, FieldError> {
    let CapacityLimits {
        requests_per_minute,
        tokens_per_minute,
        input_tokens_per_minute,
        output_tokens_per_minute,
        concurrency,
    } = limits;
    let read = |name: &str, text: Option<&AmountText>| {
        let Some(text) = text else { return Ok(None) };
        let field = format!("limits.{name}");
        // Every limit is a plain count, so tokens are parsed like requests.
        match amount::read(text, &Unit::Requests) {
            Ok(0) => Err(invalid(&field, text, "at least 1")),
            Ok(limit) => Ok(Some(limit)),
            Err(expected) => Err(invalid(&field, text, &expected)),
        }
    };

    // In the order of `Meter::ALL`. A meter is one of the four quantities that are limited per minute.
    let texts = [requests_per_minute, tokens_per_minute, input_tokens_per_minute, output_tokens_per_minute];
    let mut per_minute = [None; Meter::ALL.len()];
    for meter in Meter::ALL {
        per_minute[meter as usize] = read(meter.name(), texts[meter as usize].as_ref())?;
    }
    Ok(Limits { per_minute, concurrency: read("concurrency", concurrency.as_ref())? })
}

/// Compiles the classes, and appends the default class for the requests that match none.
fn read_classes(
    index: &Index<'_>,
    loaded: &Loaded,
    specs: &[CapacityClass],
) -> Result<Vec<Class>, FieldError> {
    let mut classes = Vec::new();
    let mut total_percent = 0;
    for (i, CapacityClass { name, covers: _, priority, objective, weight, min_share_percent }) in
        specs.iter().enumerate()
    {
        let path = format!("classes[{i}]");
        let percent = min_share_percent.unwrap_or(0);
        total_percent += u32::from(percent);
        if total_percent > 100 {
            let expected = "minimum shares whose sum is at most 100";
            return Err(invalid(&format!("{path}.minSharePercent"), &percent.to_string(), expected));
        }

        // A class takes its priority either from its own field or from an InferenceObjective, but not from both.
        let priority = match objective {
            None => *priority,
            Some(name) => {
                let found = index.objectives.find(&ResourceName::new(&*loaded.name.namespace, &**name));
                let expected = "an InferenceObjective of llm-d.ai in this namespace, and no `priority`";
                match found {
                    Some(objective) if priority.is_none() => objective.spec.priority,
                    Some(_) | None => return Err(invalid(&format!("{path}.objective"), name, expected)),
                }
            }
        };

        if let Some(name) = name.as_deref()
            && classes.iter().any(|other: &Class| *other.name == *name)
        {
            return Err(invalid(&format!("{path}.name"), name, "a name that no other class has"));
        }
        classes.push(Class {
            name: name.as_deref().unwrap_or(&path).into(),
            priority: priority.unwrap_or(0),
            weight: weight.unwrap_or(1),
            min_share: f64::from(percent) / 100.0,
        });
    }
    classes.push(Class { name: "default".into(), priority: 0, weight: 1, min_share: 0.0 });
    Ok(classes)
}

/// Reads an optional duration that must be within `range`.
pub(in crate::compile) fn read_duration(
    field: &str,
    text: Option<&GatewayDuration>,
    range: &RangeInclusive<Duration>,
) -> Result<Option<Duration>, FieldError> {
    let Some(text) = text else { return Ok(None) };
    let duration = text.to_duration();
    if !range.contains(&duration) {
        let expected = format!("from {}s to {}s", range.start().as_secs(), range.end().as_secs());
        return Err(invalid(field, text, &expected));
    }
    Ok(Some(duration))
}

fn invalid(field: &str, value: &str, expected: &str) -> FieldError {
    FieldError::new(field, value, expected)
}
