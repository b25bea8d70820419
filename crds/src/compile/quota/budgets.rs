//! Compiles Budget resources into budgets for `tollgate_ratelimit`.
//!
//! `Loaded` is the parsed resource. A `Budget` is the part that the rate limiter knows, and a `CompiledBudget` adds
//! what the gateway needs to match requests. A budget's `covers` is its `match` field. A *shadow* budget only counts.

use http::StatusCode;
use serde_json::Value;

use std::cell::{LazyCell, RefCell};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use tollgate_ratelimit::budget::{Budget, Enforcement, OnExhausted};
use tollgate_ratelimit::invalid::InvalidField;
use tollgate_ratelimit::quota_state::limits::MAX_NAME_BYTES;
use tollgate_ratelimit::quota_state::regions::RegionReserves;
use tollgate_ratelimit::selector::{Dimension, Matcher};
use tollgate_ratelimit::time::{DAY_MS, Timestamp};
use tollgate_ratelimit::unit::{Amount, Unit};
use tollgate_ratelimit::window::start::{START_SEPARATOR, Start};
use tollgate_ratelimit::window::{self, Fixed, Period, Rolling, Window};

use super::overrides;
use super::{amount, covers};
use crate::compile::base::Base;
use crate::compile::consumers::ConsumerSet;
use crate::compile::index::{Entry, Index};
use crate::load::Loaded;
use crate::problem::{FieldError, Problem, excerpt};
use crate::resources::{
    AmountText, BudgetMatch, BudgetSpec, BudgetWindow, DayText, DimensionSpec, OnExhaustedSpec, PeriodSpec,
    ReservationSpec, Resource, SessionsSpec, Untyped, WithoutSession,
};
use crate::schema::summarize;
use crate::snapshot::{
    BudgetBuilder, CompiledBudget, Condition, Cost, Expression, Measure, MissingDimension, ReservationMode,
    Tier,
};

/// The inputs for compiling a Budget.
pub(in crate::compile) struct BudgetContext<'a> {
    pub(super) index: &'a Index<'a>,
    /// The compiled configuration without Consumers and Budgets.
    pub(super) base: &'a Base,
    pub(super) consumers: &'a ConsumerSet,
    /// Caches the indexes of each tenant's route rules, so that all its Budgets share one list.
    tenant_rules: RefCell<HashMap<String, Arc<[usize]>>>,
}

impl<'a> BudgetContext<'a> {
    pub(in crate::compile) fn new(index: &'a Index<'a>, base: &'a Base, consumers: &'a ConsumerSet) -> Self {
        Self { index, base, consumers, tenant_rules: RefCell::default() }
    }
}

/// The fewest boundaries that define a calendar window: its start and its end.
const ONE_WINDOW_BOUNDARIES: usize = 2;

/// Compiles a Budget, or a placeholder for an invalid one. The builder that is returned holds at most one budget.
pub(super) fn compile(
    context: &BudgetContext<'_>,
    loaded: &Loaded,
    problems: &mut Vec<Problem>,
) -> BudgetBuilder {
    let mut budgets = BudgetBuilder::default();
    let Resource::Budget(spec) = &loaded.resource else {
        budgets.add_invalid(placeholder(context, loaded));
        return budgets;
    };
    match read(context, Entry { loaded, spec }, problems) {
        Ok(compiled) => {
            overrides::report_unmatched(context, loaded, spec, problems);
            report_single_priority(context, loaded, &compiled, problems);
            let unpriced = unpriced(context, loaded, &compiled);
            let before = problems.len();
            add(loaded, "spec", compiled, &mut budgets, problems);
            // Missing prices are reported only for a budget that is otherwise valid.
            if problems.len() == before {
                problems.extend(unpriced);
            }
        }
        Err(FieldError { field, value, expected }) => {
            problems.push(loaded.problem(&format!("spec.{field}"), value, expected));
            budgets.add_invalid(placeholder(context, loaded));
        }
    }
    budgets
}

/// Builds a placeholder for an invalid Budget. It refuses the requests that the Budget matches, or all requests if
/// `match` is invalid too. Returns `None` for a shadow budget, which never refuses.
fn placeholder(context: &BudgetContext<'_>, loaded: &Loaded) -> Option<CompiledBudget> {
    let spec = &loaded.to_json()["spec"];
    let parsed_match = spec.get("match").cloned().map(serde_json::from_value::<BudgetMatch>);
    let covers = match parsed_match {
        Some(Ok(parsed)) => Some(covers::cover(context, loaded, &parsed, &mut Vec::new())),
        Some(Err(_)) | None => None,
    };
    // A limit of 0 refuses every request, and the default selector matches all of them.
    let budget = Budget {
        name: loaded.name.to_string(),
        covers: covers.unwrap_or_default(),
        per: Vec::new(),
        limit: 0,
        window: Window::Lifetime,
        enforcement: Enforcement::Strict,
        on_exhausted: OnExhausted::Refuse,
        unit: Unit::Requests,
    };
    if spec["enforcement"] == "shadow" {
        return None;
    }
    Some(limit_to_tenant(context, loaded, with_defaults(loaded, budget, None)))
}

/// Wraps a rate limiter budget with the default settings, which callers override as needed.
pub(in crate::compile) fn with_defaults(
    loaded: &Loaded,
    budget: Budget,
    expression: Option<Cost>,
) -> CompiledBudget {
    let is_backend = |matcher: &Matcher| matcher.dimension == Dimension::Backend;
    CompiledBudget {
        resource: format!("{} {}", loaded.kind, loaded.name),
        depends_on_backend: budget.per.contains(&Dimension::Backend)
            || budget.covers.matchers.iter().any(is_backend),
        budget,
        expression,
        alternative_group: None,
        conditions: Vec::new(),
        rules: None,
        missing_dimension: MissingDimension::SharedBucket,
        reservation_mode: ReservationMode::MaxCost,
        reserves_in_full: false,
        refusal_status: StatusCode::TOO_MANY_REQUESTS,
        reserved: RegionReserves::new(),
        overrides: Arc::default(),
        temporary_overrides: [].into(),
        is_invalid: false,
        // `BudgetBuilder::build` sets the real rank, which is the position among all budgets.
        rank: (Tier::Policy, 0),
    }
}

/// Validates a budget and adds it. An invalid one is reported, and is added as a budget that refuses its requests.
/// `path` is its field in the resource.
pub(in crate::compile) fn add(
    loaded: &Loaded,
    path: &str,
    compiled: CompiledBudget,
    budgets: &mut BudgetBuilder,
    problems: &mut Vec<Problem>,
) {
    // Validation does not depend on the window boundaries, so any time will do.
    let checked = compiled.definition(Timestamp(0), ONE_WINDOW_BOUNDARIES).map(|budget| budget.check());
    // The outer error comes from computing the window, and the inner one from the rate limiter's validation.
    let failure = match checked {
        Ok(Ok(())) => None,
        Ok(Err(InvalidField { field: "name", expected })) => Some(("metadata.name".to_owned(), expected)),
        Ok(Err(InvalidField { field, expected })) => Some((format!("{path}.{field}"), expected)),
        Err(error) => Some((path.to_owned(), error.to_string())),
    };
    if let Some((field, expected)) = failure {
        problems.push(loaded.problem(&field, "", expected));
        // A shadow budget never refuses, not even while it is invalid.
        if compiled.budget.enforcement != Enforcement::Shadow {
            budgets.add_invalid(Some(compiled));
        }
        return;
    }

    budgets.add(compiled);
}

/// Compiles a Budget's spec. An error's field path is relative to `spec`.
fn read(
    context: &BudgetContext<'_>,
    entry: Entry<'_, BudgetSpec>,
    problems: &mut Vec<Problem>,
) -> Result<CompiledBudget, FieldError> {
    let Entry { loaded, spec } = entry;
    let BudgetSpec {
        covers,
        per,
        sessions,
        unit,
        limit,
        overrides,
        window,
        reserved,
        enforcement,
        reservation,
        on_exhausted,
        refusal_status,
    } = spec;
    let (unit, expression) = read_unit(unit)?;
    let limit = read_amount("limit", limit, &unit)?;
    let covers = covers::cover(context, loaded, covers, problems);
    let (per, without_session) = read_dimensions(per, sessions.as_ref())?;
    let budget = Budget {
        name: loaded.name.to_string(),
        covers,
        per,
        limit,
        window: read_window(window, limit, &unit)?,
        enforcement: read_enforcement(enforcement.as_ref(), &unit)?,
        on_exhausted: match on_exhausted {
            OnExhaustedSpec::Refuse => OnExhausted::Refuse,
            OnExhaustedSpec::NextPriority => OnExhausted::NextPriority,
        },
        unit,
    };
    let reserved = read_reserved(reserved, &budget)?;
    let overrides = overrides::read(context, loaded, overrides, &budget, reserved.values().sum())?;
    let compiled = CompiledBudget {
        reserved,
        overrides: Arc::new(overrides.lasting),
        temporary_overrides: overrides.temporary,
        missing_dimension: match without_session {
            WithoutSession::Skip => MissingDimension::SkipWithoutSession,
            // A shadow budget never refuses, so it puts such requests into the shared bucket instead.
            WithoutSession::Refuse if budget.enforcement != Enforcement::Shadow => {
                MissingDimension::RefuseWithoutSession
            }
            WithoutSession::Share | WithoutSession::Refuse => MissingDimension::SharedBucket,
        },
        reserves_in_full: *reservation == ReservationSpec::Full,
        refusal_status: refusal_status
            .and_then(|status| StatusCode::from_u16(status).ok())
            .unwrap_or(StatusCode::TOO_MANY_REQUESTS),
        ..with_defaults(loaded, budget, expression)
    };
    Ok(limit_to_tenant(context, loaded, compiled))
}

/// Compiles `per` and `sessions`. Returns the dimensions, and how a request without a session is treated.
fn read_dimensions(
    per: &[DimensionSpec],
    sessions: Option<&SessionsSpec>,
) -> Result<(Vec<Dimension>, WithoutSession), FieldError> {
    let mut per = covers::dimensions(per);
    let Some(SessionsSpec { idle_timeout, without_session }) = sessions else {
        return Ok((per, WithoutSession::Share));
    };
    let Some(session) = per.iter_mut().find(|dimension| matches!(dimension, Dimension::Session { .. }))
    else {
        let expected = "no `sessions` unless `per` has session".to_owned();
        return Err(FieldError { field: "sessions".into(), value: String::new(), expected: expected.into() });
    };
    if let Some(timeout) = idle_timeout {
        let idle_ms = u64::try_from(timeout.to_duration().as_millis()).unwrap_or(u64::MAX);
        if !(1_000..=31 * DAY_MS).contains(&idle_ms) {
            return Err(FieldError::new("sessions.idleTimeout", timeout.to_string(), "from 1s to 744h"));
        }
        *session = Dimension::Session { idle_ms };
    }
    Ok((per, *without_session))
}

/// Limits a tenant's budget to the requests of its Consumers and routes.
fn limit_to_tenant(context: &BudgetContext<'_>, loaded: &Loaded, budget: CompiledBudget) -> CompiledBudget {
    if !context.index.is_tenant(loaded) {
        return budget;
    }
    let namespace = &loaded.name.namespace;
    let mut known = context.tenant_rules.borrow_mut();
    let rules = known.entry(namespace.clone()).or_insert_with(|| context.base.tenant_rules(namespace));
    CompiledBudget {
        rules: Some(Arc::clone(rules)),
        conditions: vec![Condition::Namespace(namespace.clone())],
        ..budget
    }
}

/// Compiles `reserved`: for each region, the part of the limit that only that region may spend.
fn read_reserved(spec: &BTreeMap<String, AmountText>, budget: &Budget) -> Result<RegionReserves, FieldError> {
    let mut reserved = RegionReserves::new();
    let mut remaining = budget.limit;
    for (region, text) in spec {
        let invalid = |expected: &str| FieldError {
            field: "reserved".into(),
            value: excerpt(&format!("{region}: {}", &**text)),
            expected: expected.to_owned().into(),
        };
        if matches!(budget.window, Window::Rolling(_)) {
            return Err(invalid("no reserves with a rolling window (use every: second or every: minute)"));
        }
        if !(1..=MAX_NAME_BYTES).contains(&region.len()) {
            return Err(invalid("a region name, as set with --region on its nodes"));
        }
        let amount = read_amount("reserved", text, &budget.unit)?;
        remaining = remaining
            .checked_sub(amount)
            .ok_or_else(|| invalid("reserves whose total does not exceed the limit"))?;
        reserved.insert(region.clone(), amount);
    }
    Ok(reserved)
}

/// Reads a unit's name, or `{cel: expression}`. In the second case, also returns the compiled expression.
fn read_unit(Untyped(unit): &Untyped) -> Result<(Unit, Option<Cost>), FieldError> {
    let known = match unit.as_str() {
        Some("requests") => Some(Unit::Requests),
        Some("inputTokens") => Some(Unit::InputTokens),
        Some("outputTokens") => Some(Unit::OutputTokens),
        Some("totalTokens") => Some(Unit::TotalTokens),
        Some("cachedInputTokens") => Some(Unit::CachedInputTokens),
        Some("reasoningTokens") => Some(Unit::ReasoningTokens),
        Some("cost") => Some(Unit::Cost),
        Some(_) | None => None,
    };
    if let Some(unit) = known {
        return Ok((unit, None));
    }
    match (only_field(unit, "cel"), unit) {
        (Some(Value::String(source)), _) => expression(source)
            .map_err(|expected| FieldError { field: "unit.cel".into(), value: excerpt(source), expected: expected.into() })
            .map(|(unit, cost)| (unit, Some(cost))),
        (_, other) => Err(FieldError {
            field: "unit".into(),
            value: summarize(other),
            expected: "one of requests, inputTokens, outputTokens, totalTokens, cachedInputTokens, reasoningTokens, cost, or {cel: expression}".to_owned().into(),
        }),
    }
}

/// Compiles a CEL expression over usage into a unit.
pub(super) fn expression(source: &str) -> Result<(Unit, Cost), String> {
    let compiled = Expression::compile(source)
        .map_err(|error| format!("a CEL expression that returns an integer ({error})"))?;
    let cost = Cost { metadata_key: source.to_owned(), measure: Measure::Cel(Arc::new(compiled)) };
    Ok((Unit::Expression(source.to_owned()), cost))
}

fn read_amount(field: &'static str, text: &str, unit: &Unit) -> Result<Amount, FieldError> {
    amount::read(text, unit).map_err(|expected| FieldError {
        field: field.into(),
        value: excerpt(text),
        expected: expected.into(),
    })
}

fn read_window(window: &BudgetWindow, limit: Amount, unit: &Unit) -> Result<Window, FieldError> {
    // Exactly one of `every`, `rolling` and `lifetime` is set, so `lifetime` need not be read.
    let BudgetWindow { every, time_zone, hour, day, month, rolling, burst, lifetime: _ } = window;
    if let Some(every) = every {
        let start = Start {
            month: month.unwrap_or(1),
            day: day.as_ref().map_or(1, DayText::number),
            hour: hour.unwrap_or(0),
        };
        return calendar(*every, time_zone.as_deref().unwrap_or("UTC"), start);
    }
    let Some(rolling) = rolling else { return Ok(Window::Lifetime) };
    let burst = match burst {
        Some(text) => read_amount("window.burst", text, unit)?,
        None => limit,
    };
    let length: Duration = rolling.to_duration();
    let period_ms = u64::try_from(length.as_millis()).unwrap_or(u64::MAX);
    let window = Window::Rolling(Rolling { period_ms, burst });
    window.check().map_err(|invalid| {
        let (field, value) = match invalid.field {
            "burst" => ("window.burst", burst.to_string()),
            _ => ("window.rolling", rolling.to_string()),
        };
        FieldError { field: field.into(), value, expected: invalid.expected.into() }
    })?;
    Ok(window)
}

fn calendar(every: PeriodSpec, zone: &str, start: Start) -> Result<Window, FieldError> {
    let every = match every {
        PeriodSpec::Second => Period::Second,
        PeriodSpec::Minute => Period::Minute,
        PeriodSpec::Hour => Period::Hour,
        PeriodSpec::Day => Period::Day,
        PeriodSpec::Week => Period::Week,
        PeriodSpec::Month => Period::Month,
        PeriodSpec::Year => Period::Year,
    };
    // The zone is tested by computing one window in it. The window's start is appended to the zone's name after a
    // separator, so the name must not contain that separator.
    let is_known = !zone.contains(START_SEPARATOR)
        && window::upcoming(every, zone, Timestamp(0), ONE_WINDOW_BOUNDARIES).is_ok();
    if !is_known {
        return Err(FieldError {
            field: "window.timeZone".into(),
            value: excerpt(zone),
            expected: "an IANA time zone, such as Europe/Berlin".to_owned().into(),
        });
    }
    // `CompiledBudget::definition` computes the boundaries, because they depend on the current time.
    Ok(Window::Fixed(Fixed { every, zone: start.append_to(zone), boundaries: Vec::new() }))
}

fn read_enforcement(spec: Option<&Untyped>, unit: &Unit) -> Result<Enforcement, FieldError> {
    let Some(Untyped(spec)) = spec else { return Ok(Enforcement::Strict) };
    let invalid = |value| FieldError {
        field: "enforcement".into(),
        value,
        expected: "strict, shadow, or {bounded: {perNode: amount}}".to_owned().into(),
    };
    match spec.as_str() {
        Some("strict") => return Ok(Enforcement::Strict),
        Some("shadow") => return Ok(Enforcement::Shadow),
        Some(other) => return Err(invalid(excerpt(other))),
        None => {}
    }
    let per_node = only_field(spec, "bounded").and_then(|bounded| only_field(bounded, "perNode"));
    let text = match per_node {
        Some(Value::Number(number)) => number.to_string(),
        Some(Value::String(text)) => text.clone(),
        Some(_) | None => return Err(invalid(summarize(spec))),
    };
    Ok(Enforcement::Bounded { per_node: read_amount("enforcement.bounded.perNode", &text, unit)? })
}

/// Returns the field `name` if it is the only field of the mapping.
fn only_field<'v>(value: &'v Value, name: &str) -> Option<&'v Value> {
    value.as_object().filter(|fields| fields.len() == 1)?.get(name)
}

/// Returns a problem for each matched model that has no price. A cost budget refuses every request for them.
fn unpriced(context: &BudgetContext<'_>, loaded: &Loaded, compiled: &CompiledBudget) -> Vec<Problem> {
    let models = if compiled.budget.unit == Unit::Cost { context.base.unpriced() } else { &[] };
    // A budget of one team needs no price for the models that its Team forbids.
    let team_matcher =
        compiled.budget.covers.matchers.iter().find(|matcher| matcher.dimension == Dimension::Team);
    let team = team_matcher.and_then(|matcher| match &matcher.patterns[..] {
        [name] => context.base.snapshot.teams.get(name),
        _ => None,
    });
    let covered = models.iter().filter(|model| model.is_covered_by(compiled));
    let expected = covered.filter(|model| team.is_none_or(|team| model.is_allowed_by(team))).map(|unpriced| {
        format!(
            "a price for the model {} at {}, because this budget counts its cost and refuses its requests without one \
             (add it to a PriceList, with 0 if it is free, or see `tollgate prices --help`)",
            unpriced.model,
            unpriced.backend()
        )
    });
    distinct_problems(expected, || loaded.problem("spec.limit", "", ""))
}

/// Returns a copy of `problem` for each distinct text in `expected`. Creating a problem looks up its line in the
/// source, which is slow, so `problem` is called at most once.
fn distinct_problems(
    expected: impl Iterator<Item = String>,
    problem: impl FnOnce() -> Problem,
) -> Vec<Problem> {
    let problem = LazyCell::new(problem);
    let mut seen = HashSet::new();
    expected
        .filter(|text| seen.insert(text.clone()))
        .map(|expected| Problem { expected, ..problem.clone() })
        .collect()
}

/// Reports `NextPriority` as a problem if all backends of a matched rule have the same priority.
fn report_single_priority(
    context: &BudgetContext<'_>,
    loaded: &Loaded,
    compiled: &CompiledBudget,
    problems: &mut Vec<Problem>,
) {
    if compiled.budget.on_exhausted != OnExhausted::NextPriority {
        return;
    }
    let targets = context.base.reach.routing.single_priority.iter();
    let expected = targets.filter(|target| target.is_covered_by(compiled)).map(|target| {
        let name = target.rule_name.as_ref().map_or_default(|name| format!(", rule {name},"));
        format!(
            "rules with more than one backend priority (route {}{name} has a single priority, so requests over the budget are refused)",
            target.route
        )
    });
    problems.extend(distinct_problems(expected, || loaded.problem("spec.onExhausted", "NextPriority", "")));
}
