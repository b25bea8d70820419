//! Compiles the `match` of a Guardrail or a ContentLog.

use tollgate_ratelimit::selector::{BudgetSelector, Dimension, Matcher, matches};

use crate::compile::consumers::ConsumerCheck;
use crate::compile::context::Context;
use crate::compile::quota::covers;
use crate::load::Loaded;
use crate::problem::{Problem, excerpt};
use crate::resources::BudgetMatch;
use crate::snapshot::{Condition, Coverage, short_name};

pub(super) fn compile(
    context: &Context<'_, '_>,
    (loaded, covers): (&Loaded, &BudgetMatch),
    checks: &mut Vec<ConsumerCheck>,
    problems: &mut Vec<Problem>,
) -> Coverage {
    let coverage = read(context, loaded, covers);
    checks.extend(ConsumerCheck::all(context.index, (loaded, "spec.match"), &coverage.selector));
    report_unmatched(context, loaded, &coverage.selector, problems);
    coverage
}

/// All requests, unless the resource's `match` can still be read.
pub(super) fn of_rejected(context: &Context<'_, '_>, loaded: &Loaded) -> Coverage {
    read(
        context,
        loaded,
        &serde_json::from_value(loaded.to_json()["spec"]["match"].clone()).unwrap_or_default(),
    )
}

fn read(context: &Context<'_, '_>, loaded: &Loaded, covers: &BudgetMatch) -> Coverage {
    let matchers = covers::matchers(context.index, loaded, covers);
    let others = matchers.iter().filter(|matcher| matcher.dimension != Dimension::Model).cloned();
    Coverage {
        any_model: BudgetSelector { matchers: others.collect() },
        selector: BudgetSelector { matchers },
        tenant: context.index.is_tenant(loaded).then(|| Condition::Namespace(loaded.name.namespace.clone())),
    }
}

/// A typo would cover nothing.
fn report_unmatched(
    context: &Context<'_, '_>,
    loaded: &Loaded,
    selector: &BudgetSelector,
    problems: &mut Vec<Problem>,
) {
    for Matcher { dimension, patterns } in selector.matchers.iter().filter(|_| !context.rules.is_empty()) {
        let names: Vec<String> = if *dimension == Dimension::Route {
            context.rules.iter().map(|rule| rule.route.to_string()).collect()
        } else if *dimension == Dimension::Backend {
            let all = context
                .backends
                .iter()
                .flat_map(|one| short_name(&one.name).into_iter().chain([one.name.clone()]));
            all.map(|name| name.to_string()).collect()
        } else {
            continue;
        };
        for pattern in patterns.iter().filter(|pattern| !names.iter().any(|name| matches(pattern, name))) {
            let expected = format!("an existing {dimension} (none matches {})", excerpt(pattern));
            problems.push(loaded.ignored("spec.match", expected));
        }
    }
}
