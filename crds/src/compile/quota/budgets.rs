//! Compiles Budget resources into budgets for `tollgate_ratelimit`.

use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tollgate_ratelimit::budget::{Budget, Enforcement, OnExhausted};
use tollgate_ratelimit::cover::{Dimension, Matcher};
use tollgate_ratelimit::invalid::Invalid;
use tollgate_ratelimit::ledger::limits::MOST_NAME_BYTES;
use tollgate_ratelimit::ledger::regions::Reserved;
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::unit::{Amount, Unit};
use tollgate_ratelimit::window::start::{BEHIND_ZONE, Start};
use tollgate_ratelimit::window::{self, Fixed, Period, Rolling, Window};

use super::{Routed, amount, covers, reach};
use crate::compile::index::{Entry, Index};
use crate::load::Loaded;
use crate::problem::{Problem, shown};
use crate::resources::{
    AmountText, BudgetMatch, BudgetSpec, BudgetWindow, DayText, OnExhaustedText, PeriodText, Untyped,
};
use crate::schema::brief;
use crate::snapshot::{
    BudgetBuilder, ConsumerTable, Cost, Expression, Holding, KeptBudget, Lacking, Measure, PriceTable,
};

/// The inputs for compiling budgets.
pub(super) struct Context<'a, 'i> {
    pub(super) index: &'i Index<'a>,
    pub(super) routed: Routed<'i>,
    pub(super) consumers: &'i ConsumerTable,
    pub(super) prices: &'i PriceTable,
}

/// An invalid Budget field: its path below `spec`, its value, and what was expected.
struct Wrong {
    field: &'static str,
    value: String,
    expected: String,
}

/// Compiles every Budget.
pub(super) fn compile(context: &Context<'_, '_>, budgets: &mut BudgetBuilder, problems: &mut Vec<Problem>) {
    for entry in context.index.budgets.iter() {
        match read(context, entry, problems) {
            Ok(kept) => {
                without_next(context, entry.loaded, &kept, problems);
                add(context, (entry.loaded, "spec"), kept, (budgets, problems));
            }
            Err(Wrong { field, value, expected }) => {
                problems.push(entry.loaded.problem(&format!("spec.{field}"), value, expected));
                budgets.add_unread(unread(context, entry.loaded));
            }
        }
    }
    for loaded in &context.index.unread_budgets {
        budgets.add_unread(unread(context, loaded));
    }
}

/// Builds a placeholder that refuses the requests an invalid Budget matches, or all requests if `match` is invalid too.
/// Returns `None` for a shadow budget, which never refuses.
fn unread(context: &Context<'_, '_>, loaded: &Loaded) -> Option<KeptBudget> {
    let spec = &loaded.json["spec"];
    let covers = spec.get("match").cloned().map(serde_json::from_value::<BudgetMatch>);
    let covers =
        covers.and_then(Result::ok).map(|covers| covers::cover(context, loaded, &covers, &mut Vec::new()));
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
    (spec["enforcement"] != "shadow").then(|| kept(loaded, budget, None))
}

pub(super) fn kept(loaded: &Loaded, budget: Budget, expression: Option<Cost>) -> KeptBudget {
    let of_backend = |matcher: &Matcher| matcher.dimension == Dimension::Backend;
    KeptBudget {
        resource: format!("{} {}", loaded.kind, loaded.name),
        by_backend: budget.per.contains(&Dimension::Backend) || budget.covers.matchers.iter().any(of_backend),
        budget,
        expression,
        alternatives: None,
        conditions: Vec::new(),
        rules: None,
        lacking: Lacking::Together,
        holding: Holding::Most,
        reserved: Reserved::new(),
    }
}

/// Validates a budget, checks that its models have prices, and adds it. `path` is its field in the resource.
pub(super) fn add(
    context: &Context<'_, '_>,
    (loaded, path): (&Loaded, &str),
    kept: KeptBudget,
    (budgets, problems): (&mut BudgetBuilder, &mut Vec<Problem>),
) {
    // Validation does not depend on the window boundaries, so any time will do.
    let checked = kept.definition(Timestamp(0), 2).map(|budget| budget.check());
    let fault = match checked {
        Ok(Ok(())) => None,
        Ok(Err(Invalid { field: "name", expected })) => Some(("metadata.name".to_owned(), expected)),
        Ok(Err(Invalid { field, expected })) => Some((format!("{path}.{field}"), expected)),
        Err(error) => Some((path.to_owned(), error.to_string())),
    };
    if let Some((field, expected)) = fault {
        problems.push(loaded.problem(&field, "", expected));
        budgets.add_unread(Some(kept).filter(|kept| kept.budget.enforcement != Enforcement::Shadow));
        return;
    }
    unpriced(context, loaded, &kept, problems);
    budgets.add(kept);
}

fn read(
    context: &Context<'_, '_>,
    entry: Entry<'_, BudgetSpec>,
    problems: &mut Vec<Problem>,
) -> Result<KeptBudget, Wrong> {
    let Entry { loaded, spec } = entry;
    let BudgetSpec { covers, per, unit, limit, window, reserved, enforcement, on_exhausted } = spec;
    let (unit, expression) = read_unit(unit)?;
    let limit = read_amount("limit", limit, &unit)?;
    let covers = covers::cover(context, loaded, covers, problems);
    let per = covers::divisions(per);
    let budget = Budget {
        name: loaded.name.to_string(),
        covers,
        per,
        limit,
        window: read_window(window, limit, &unit)?,
        enforcement: read_enforcement(enforcement.as_ref(), &unit)?,
        on_exhausted: match on_exhausted {
            OnExhaustedText::Refuse => OnExhausted::Refuse,
            OnExhaustedText::NextPriority => OnExhausted::NextPriority,
        },
        unit,
    };
    Ok(KeptBudget { reserved: read_reserved(reserved, &budget)?, ..kept(loaded, budget, expression) })
}

fn read_reserved(written: &BTreeMap<String, AmountText>, budget: &Budget) -> Result<Reserved, Wrong> {
    let (mut reserved, mut left) = (Reserved::new(), budget.limit);
    for (region, text) in written {
        let wrong = |expected: &str| Wrong {
            field: "reserved",
            value: shown(&format!("{region}: {}", &**text)),
            expected: expected.to_owned(),
        };
        if matches!(budget.window, Window::Rolling(_)) {
            return Err(wrong("no reserves with a rolling window (use every: second or every: minute)"));
        }
        if !(1..=MOST_NAME_BYTES).contains(&region.len()) {
            return Err(wrong("a region name, as set with --region on its nodes"));
        }
        let amount = read_amount("reserved", text, &budget.unit)?;
        left = left
            .checked_sub(amount)
            .ok_or_else(|| wrong("reserves whose total does not exceed the limit"))?;
        reserved.insert(region.clone(), amount);
    }
    Ok(reserved)
}

fn read_unit(Untyped(unit): &Untyped) -> Result<(Unit, Option<Cost>), Wrong> {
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
            .map_err(|expected| Wrong { field: "unit.cel", value: shown(source), expected })
            .map(|(unit, cost)| (unit, Some(cost))),
        (_, other) => Err(Wrong {
            field: "unit",
            value: brief(other),
            expected: "one of requests, inputTokens, outputTokens, totalTokens, cachedInputTokens, reasoningTokens, cost, or {cel: expression}".to_owned(),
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

fn read_amount(field: &'static str, text: &str, unit: &Unit) -> Result<Amount, Wrong> {
    amount::read(text, unit).map_err(|expected| Wrong { field, value: shown(text), expected })
}

fn read_window(window: &BudgetWindow, limit: Amount, unit: &Unit) -> Result<Window, Wrong> {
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
    let burst = burst.as_ref().map_or(Ok(limit), |burst| read_amount("window.burst", burst, unit))?;
    let length: Duration = rolling.length();
    let period_ms = u64::try_from(length.as_millis()).unwrap_or(u64::MAX);
    let window = Window::Rolling(Rolling { period_ms, burst });
    window.check().map_err(|invalid| {
        let (field, value) = match invalid.field {
            "burst" => ("window.burst", burst.to_string()),
            _ => ("window.rolling", rolling.to_string()),
        };
        Wrong { field, value, expected: invalid.expected }
    })?;
    Ok(window)
}

fn calendar(every: PeriodText, zone: &str, start: Start) -> Result<Window, Wrong> {
    let every = match every {
        PeriodText::Second => Period::Second,
        PeriodText::Minute => Period::Minute,
        PeriodText::Hour => Period::Hour,
        PeriodText::Day => Period::Day,
        PeriodText::Week => Period::Week,
        PeriodText::Month => Period::Month,
        PeriodText::Year => Period::Year,
    };
    let is_known = !zone.contains(BEHIND_ZONE) && window::upcoming(every, zone, Timestamp(0), 2).is_ok();
    if !is_known {
        return Err(Wrong {
            field: "window.timeZone",
            value: shown(zone),
            expected: "an IANA time zone, such as Europe/Berlin".to_owned(),
        });
    }
    Ok(Window::Fixed(Fixed { every, zone: start.behind(zone), boundaries: Vec::new() }))
}

fn read_enforcement(written: Option<&Untyped>, unit: &Unit) -> Result<Enforcement, Wrong> {
    let Some(Untyped(written)) = written else { return Ok(Enforcement::Strict) };
    let wrong = |value| Wrong {
        field: "enforcement",
        value,
        expected: "strict, shadow, or {bounded: {perNode: amount}}".to_owned(),
    };
    match written.as_str() {
        Some("strict") => return Ok(Enforcement::Strict),
        Some("shadow") => return Ok(Enforcement::Shadow),
        Some(other) => return Err(wrong(shown(other))),
        None => {}
    }
    let per_node = only_field(written, "bounded").and_then(|bounded| only_field(bounded, "perNode"));
    let text = match per_node {
        Some(Value::Number(number)) => number.to_string(),
        Some(Value::String(text)) => text.clone(),
        Some(_) | None => return Err(wrong(brief(written))),
    };
    Ok(Enforcement::Bounded { per_node: read_amount("enforcement.bounded.perNode", &text, unit)? })
}

/// Returns the field `name` if it is the only field of the mapping.
fn only_field<'v>(value: &'v Value, name: &str) -> Option<&'v Value> {
    value.as_object().filter(|fields| fields.len() == 1)?.get(name)
}

/// Reports matched models that have no price. A cost budget refuses every request for them.
fn unpriced(context: &Context<'_, '_>, loaded: &Loaded, kept: &KeptBudget, problems: &mut Vec<Problem>) {
    if kept.budget.unit != Unit::Cost {
        return;
    }
    for reached in reach::reached(context.routed, kept) {
        let backend = &reached.candidate.backend;
        for model in reach::models(reached, kept) {
            if !context.prices.knows(backend, &model) {
                let what = format!(
                    "a price for every matched model ({model} at {} has none, so its requests are refused)",
                    backend.name
                );
                let problem = loaded.problem("spec.unit", "cost", what);
                if !problems.contains(&problem) {
                    problems.push(problem);
                }
            }
        }
    }
}

/// Reports `NextPriority` on rules whose backends all have the same priority.
fn without_next(context: &Context<'_, '_>, loaded: &Loaded, kept: &KeptBudget, problems: &mut Vec<Problem>) {
    if kept.budget.on_exhausted != OnExhausted::NextPriority {
        return;
    }
    for reach::Reached { rule, .. } in reach::reached(context.routed, kept) {
        let ordinary = rule.candidates.iter().filter(|candidate| !candidate.is_context_fallback);
        let mut priorities = ordinary.map(|candidate| candidate.priority);
        let first = priorities.next();
        if priorities.all(|priority| Some(priority) == first) {
            let name = rule.name.as_ref().map(|name| format!(" {name}")).unwrap_or_default();
            let what = format!(
                "rules with more than one backend priority ({}{name} has only one, so it refuses instead)",
                rule.route
            );
            let problem = loaded.problem("spec.onExhausted", "NextPriority", what);
            if !problems.contains(&problem) {
                problems.push(problem);
            }
        }
    }
}
