//! Compiles the `match` of a Guardrail, a ContentLog or a ResponseCache.
//!
//! The result is a `Coverage`: the set of requests that the resource applies to. `match` has the same fields as in a
//! Budget.

use tollgate_ratelimit::selector::{BudgetSelector, Dimension, Matcher, matches};

use crate::compile::consumers::ConsumerCheck;
use crate::compile::context::Context;
use crate::compile::quota::covers;
use crate::load::Loaded;
use crate::problem::Problem;
use crate::resources::BudgetMatch;
use crate::snapshot::{Condition, Coverage, short_name};

/// Compiles a valid resource's `match`, and checks that its patterns match something. Consumers are compiled later, so
/// the patterns for them are added to `checks`.
pub(super) fn compile(
    context: &Context<'_, '_>,
    loaded: &Loaded,
    covers: &BudgetMatch,
    checks: &mut Vec<ConsumerCheck>,
    problems: &mut Vec<Problem>,
) -> Coverage {
    let coverage = read(context, loaded, covers);
    checks.extend(ConsumerCheck::for_selector(context.index, loaded, "spec.match", &coverage.selector));
    report_unmatched(context, loaded, &coverage.selector, problems);
    coverage
}

/// Returns the coverage of a rejected resource: its `match` if that can still be read, or else all requests.
pub(super) fn of_rejected(context: &Context<'_, '_>, loaded: &Loaded) -> Coverage {
    let written = loaded.to_json()["spec"]["match"].clone();
    let covers: BudgetMatch = serde_json::from_value(written).unwrap_or_default();
    read(context, loaded, &covers)
}

fn read(context: &Context<'_, '_>, loaded: &Loaded, covers: &BudgetMatch) -> Coverage {
    let matchers = covers::matchers(context.index, loaded, covers);
    // `any_model` is the same selector without its conditions on the model.
    let others = matchers.iter().filter(|matcher| matcher.dimension != Dimension::Model).cloned();
    Coverage {
        any_model: BudgetSelector { matchers: others.collect() },
        selector: BudgetSelector { matchers },
        // The resource of a tenant, which is a namespace that is not one of the platform's, covers only the requests of
        // that tenant.
        tenant: context.index.is_tenant(loaded).then(|| Condition::Namespace(loaded.name.namespace.clone())),
    }
}

/// Warns about route and backend patterns that match nothing, because a typo would leave requests uncovered.
fn report_unmatched(
    context: &Context<'_, '_>,
    loaded: &Loaded,
    selector: &BudgetSelector,
    problems: &mut Vec<Problem>,
) {
    // Without any routes, every pattern would be reported.
    if context.rules.is_empty() {
        return;
    }

    for Matcher { dimension, patterns } in &selector.matchers {
        let names: Vec<String> = if *dimension == Dimension::Route {
            context.rules.iter().map(|rule| rule.route.to_string()).collect()
        } else if *dimension == Dimension::Backend {
            // A pattern may match a backend's name in the table, or the name of its resource.
            let all = context
                .backends
                .iter()
                .flat_map(|backend| short_name(&backend.name).into_iter().chain([backend.name.clone()]));
            all.map(|name| name.to_string()).collect()
        } else {
            continue;
        };

        for (i, pattern) in patterns.iter().enumerate() {
            if !names.iter().any(|name| matches(pattern, name)) {
                let field = covers::condition_field("spec.match", dimension, i);
                problems.push(loaded.unmatched(&field, pattern, &format!("an existing {dimension}")));
            }
        }
    }
}
