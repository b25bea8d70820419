//! Compiles a Budget's `match` and `per` fields, and checks that the resources they name exist.
//!
//! A dimension is a property of a request, such as its team or model. A matcher accepts a request if the value of one
//! dimension matches any of its patterns.

use std::collections::BTreeSet;

use tollgate_ratelimit::selector::{self, BudgetSelector, Dimension, Matcher};

use super::budgets::BudgetContext;
use crate::compile::index::Index;
use crate::compile::tenants;
use crate::load::Loaded;
use crate::problem::Problem;
use crate::resources::{BudgetMatch, DimensionSpec, HeaderPattern, Pattern};
use crate::snapshot::MODEL_HEADER;

/// The default idle timeout of a session. It is longer than an agent's pauses while it waits for a build or its user.
const DEFAULT_IDLE_MS: u64 = 3_600_000;

/// Compiles `match` into the set of requests that a budget covers.
pub(super) fn cover(
    context: &BudgetContext<'_>,
    loaded: &Loaded,
    covers: &BudgetMatch,
    problems: &mut Vec<Problem>,
) -> BudgetSelector {
    let matchers = matchers(context.index, loaded, covers);
    report_unmatched(context, loaded, &matchers, problems);
    BudgetSelector { matchers }
}

/// Converts `match` to one matcher per condition. A request must meet all of them.
pub(in crate::compile) fn matchers(index: &Index<'_>, loaded: &Loaded, covers: &BudgetMatch) -> Vec<Matcher> {
    let BudgetMatch {
        organization,
        team,
        user,
        consumer,
        api_key,
        end_user,
        labels,
        models,
        routes,
        backends,
        headers,
    } = covers;
    let namespace = loaded.name.namespace.as_str();
    let mut matchers = Vec::new();
    // A tenant is a namespace that is not one of the platform's. Its values have the namespace as a prefix, so its
    // patterns get the same prefix.
    let own = |pattern: &Pattern| vec![tenants::qualify(index, loaded, pattern)];
    let mut add_optional = |dimension, pattern: &Option<Pattern>| {
        matchers.extend(pattern.as_ref().map(|pattern| matcher(dimension, own(pattern))));
    };
    add_optional(Dimension::Organization, organization);
    add_optional(Dimension::Team, team);
    add_optional(Dimension::User, user);
    add_optional(Dimension::EndUser, end_user);
    if let Some(consumer) = consumer {
        matchers.push(matcher(Dimension::Consumer, vec![qualified(namespace, consumer)]));
    }
    if let Some(api_key) = api_key {
        let consumer = consumer.as_ref().map_or_else(|| "*".to_owned(), |name| qualified(namespace, name));
        matchers.push(matcher(Dimension::ApiKey, vec![format!("{consumer}/{}", &**api_key)]));
    }
    for (name, pattern) in labels {
        matchers.push(matcher(Dimension::Label(name.clone()), own(pattern)));
    }

    if !models.is_empty() {
        matchers.push(matcher(Dimension::Model, models.iter().map(|model| model.to_string()).collect()));
    }
    for (dimension, names) in [(Dimension::Route, routes), (Dimension::Backend, backends)] {
        if names.is_empty() {
            continue;
        }
        let patterns = names.iter().map(|name| qualified(namespace, name)).collect();
        matchers.push(matcher(dimension, patterns));
    }
    for HeaderPattern { name, value } in headers {
        matchers.push(matcher(header(name), vec![value.to_string()]));
    }
    matchers.shrink_to_fit();
    matchers
}

/// Compiles `per` into dimensions. Schema validation has checked the format.
pub(super) fn dimensions(per: &[DimensionSpec]) -> Vec<Dimension> {
    per.iter().filter_map(|DimensionSpec(text)| parse_dimension(text)).collect()
}

/// Prefixes a name or pattern with `namespace`, unless it already includes a namespace.
pub(in crate::compile) fn qualified(namespace: &str, name: &str) -> String {
    if name.contains('/') { name.to_owned() } else { format!("{namespace}/{name}") }
}

fn matcher(dimension: Dimension, patterns: Vec<String>) -> Matcher {
    Matcher { dimension, patterns }
}

/// The dimension for a header name. `x-ai-eg-model` maps to the model dimension.
pub(super) fn header(name: &str) -> Dimension {
    let name = name.to_ascii_lowercase();
    if name == MODEL_HEADER { Dimension::Model } else { Dimension::Header(name) }
}

/// Parses an entry of `per`, such as `team` or `header:x-project`.
pub(super) fn parse_dimension(text: &str) -> Option<Dimension> {
    Some(match text {
        "organization" => Dimension::Organization,
        "team" => Dimension::Team,
        "user" => Dimension::User,
        "consumer" => Dimension::Consumer,
        "endUser" => Dimension::EndUser,
        "session" => Dimension::Session { idle_ms: DEFAULT_IDLE_MS },
        "apiKey" => Dimension::ApiKey,
        "model" => Dimension::Model,
        "route" => Dimension::Route,
        "backend" => Dimension::Backend,
        _ => match text.split_once(':')? {
            ("header", name) => header(name),
            ("label", name) => Dimension::Label(name.to_owned()),
            _ => return None,
        },
    })
}

/// Warns about patterns that match no resource, because a typo would make the budget limit nothing.
fn report_unmatched(
    context: &BudgetContext<'_>,
    loaded: &Loaded,
    matchers: &[Matcher],
    problems: &mut Vec<Problem>,
) {
    for Matcher { dimension, patterns } in matchers {
        for (i, pattern) in patterns.iter().enumerate() {
            let Some(expected) = find_unmatched(context, dimension, pattern) else { continue };
            problems.push(loaded.unmatched(&condition_field("spec.match", dimension, i), pattern, expected));
        }
    }
}

/// The field of the pattern at `position` in a condition of the `match` at `parent`.
pub(in crate::compile) fn condition_field(parent: &str, dimension: &Dimension, position: usize) -> String {
    if let Dimension::Label(name) = dimension {
        format!("{parent}.labels.{name}")
    } else if matches!(dimension, Dimension::Route | Dimension::Backend) {
        format!("{parent}.{dimension}s[{position}]")
    } else {
        format!("{parent}.{dimension}")
    }
}

/// If a pattern matches no resource, returns what it should match, as the `expected` text of a warning. Returns `None`
/// if it matches one, or if the configuration cannot tell.
pub(super) fn find_unmatched(
    context: &BudgetContext<'_>,
    dimension: &Dimension,
    pattern: &str,
) -> Option<&'static str> {
    // `reach` has the names of all routes and backends.
    let reach = &context.base.reach;
    let unless_consumer_has_it =
        |expected: &'static str| (!context.consumers.has_match(dimension, pattern)).then_some(expected);
    match dimension {
        // People who sign in have no Consumer, and bring these values in the claims of their tokens.
        Dimension::Organization | Dimension::Team | Dimension::User if reach.has_sign_in => None,
        // A Team without Consumers has a warning of its own.
        Dimension::Team if context.base.snapshot.teams.get(pattern).is_some() => None,
        Dimension::Organization => unless_consumer_has_it("an existing Consumer's organization"),
        Dimension::Team => unless_consumer_has_it("an existing Consumer's team"),
        Dimension::User => unless_consumer_has_it("an existing Consumer's user"),
        Dimension::Consumer => unless_consumer_has_it("an existing Consumer"),
        Dimension::Label(_) => unless_consumer_has_it("an existing Consumer's label value"),
        Dimension::Route if matches_any(pattern, &reach.routing.routes) => None,
        Dimension::Route => Some("an existing AIGatewayRoute"),
        Dimension::Backend if matches_any(pattern, &reach.routing.backends) => None,
        Dimension::Backend => Some("an existing AIServiceBackend"),
        // These values come from requests, so the configuration cannot confirm them.
        Dimension::ApiKey
        | Dimension::Model
        | Dimension::Header(_)
        | Dimension::Source
        | Dimension::Session { .. }
        | Dimension::Capacity
        | Dimension::EndUser => None,
    }
}

fn matches_any(pattern: &str, names: &BTreeSet<String>) -> bool {
    names.contains(pattern) || names.iter().any(|name| selector::matches(pattern, name))
}
