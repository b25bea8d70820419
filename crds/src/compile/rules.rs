//! Compiles AIGatewayRoute rules: matches become route table entries, and backend references become candidates.
//!
//! A *candidate* is a backend with its settings for one rule, such as its weight and priority. Every match is a list of
//! header conditions, because routes see the requested model as a header too.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use http::HeaderName;

use super::annotations::choice;
use super::attach::AttachedRoute;
use super::backends::{self, UsableBackend};
use super::grants::{self, Referrer};
use super::index::Index;
use super::quota::{exact_models, matches_any_model};
use super::security::AccessPolicies;
use super::traffic_policies::TrafficPolicies;
use super::{costs, edits, timeouts};
use crate::load::Loaded;
use crate::problem::{Expected, Problem, excerpt};
use crate::resources::{
    AI_GROUP, AiGatewayRouteSpec, BackendRef, GatewayDuration, HeaderMatchType, HttpHeaderMatch, POOL_GROUP,
    RouteMatch, RouteRule, Timeouts,
};
use crate::schema::parse_unix_seconds;
use crate::snapshot::{
    Balancing, Candidate, DEFAULT_MODEL_OWNER, HeaderMatch, Listing, ModelOverride, NewEntry, ResourceName,
    RetryPolicy, Rule, TableBuilder, ValueMatch,
};

/// The route annotation that chooses whether a translation refuses or drops the request fields that it does not know.
const UNKNOWN_FIELDS: &str = "tollgate.dev/unknown-fields";
/// The route annotation that chooses whether requests fail over from a backend that is slow but has not failed.
const LATENCY_FAILOVER: &str = "tollgate.dev/latency-failover";

/// The request timeout of an HTTPRoute whose `timeouts` omit `request`.
const DEFAULT_REQUEST_TIMEOUT: Duration = Duration::from_mins(1);
/// The priority of a Backend with `fallback: true` if the reference sets none.
const FALLBACK_PRIORITY: u32 = 1;

/// The inputs for compiling rules.
pub(super) struct Context<'a, 'i> {
    pub(super) index: &'i Index<'a>,
    pub(super) backends: &'i BTreeMap<ResourceName, UsableBackend>,
    pub(super) access_policies: &'i AccessPolicies,
    pub(super) policies: &'i TrafficPolicies,
}

/// Compiles a route's rules into the table. An unattached route is compiled only to report its problems.
pub(super) fn compile(
    context: &Context<'_, '_>,
    route: &AttachedRoute<'_>,
    table: &mut TableBuilder,
    problems: &mut Vec<Problem>,
) {
    // Parents and hosts were read when the route was attached.
    let AiGatewayRouteSpec { parent_refs: _, hostnames: _, rules, llm_request_costs } = route.spec;
    let costs = costs::compile(route.loaded, "spec.llmRequestCosts", llm_request_costs, problems);
    let tags = super::tags::read(route.loaded, problems);
    let objects = super::objects::read(route.loaded, problems);
    super::quota::check_rule_names(route.loaded, rules, problems);
    let refuses_unknown_fields =
        choice(route.loaded, UNKNOWN_FIELDS, &[("refuse", true), ("drop", false)], problems);
    let ignores_latency =
        choice(route.loaded, LATENCY_FAILOVER, &[("enabled", false), ("disabled", true)], problems);
    for (i, rule) in rules.iter().enumerate() {
        let path = format!("spec.rules[{i}]");
        let RouteRule {
            name,
            backend_refs,
            matches,
            timeouts,
            stream_idle_timeout: _,
            first_output_timeout: _,
            models_owned_by,
            models_created_at,
            exclude_from_models_endpoint,
        } = rule;
        if let Some(timeouts) = timeouts
            && timeouts.request.is_some()
        {
            // This call only warns if `backendRequest` exceeds `request`. The values come from `timeouts::resolve`
            // below, which also considers the traffic policy.
            read_timeouts(route.loaded, &path, timeouts, problems);
        }
        let on_full = super::quota::on_full(route.loaded, name.as_deref(), problems);
        let conditions = read_matches(route, &path, matches, problems);
        let candidates = candidates(context, route, &path, backend_refs, &conditions, problems);
        let created_at_s = models_created_at.as_deref().and_then(parse_unix_seconds);
        // How the rule's models appear in `/v1/models`, unless they are excluded.
        let listing = (!exclude_from_models_endpoint).then(|| Listing {
            owned_by: models_owned_by.clone().unwrap_or_else(|| DEFAULT_MODEL_OWNER.to_owned()),
            created_at_s: created_at_s.unwrap_or(route.loaded.created_at_s),
        });
        // The rule is compiled once for each Gateway and for each group of its listeners with the same access policy.
        let mut groups = Vec::new();
        for parent in &route.parents {
            let by_policy =
                context.access_policies.group_by_policy(&route.loaded.name, name.as_deref(), parent);
            groups.extend(
                by_policy.into_iter().map(|(access, attachments)| (parent.gateway, access, attachments)),
            );
        }
        for (gateway, access, attachments) in groups {
            let policy = context.policies.for_rule(&route.loaded.name, name.as_deref(), &gateway.name);
            let timeouts = timeouts::resolve(rule, &policy);
            let compiled = Arc::new(Rule {
                access,
                models: exact_models(&conditions),
                any_model: matches_any_model(&conditions),
                route: route.loaded.name.clone(),
                name: name.as_ref().map(|name| name.to_string()),
                gateway: gateway.name.clone(),
                candidates: candidates.clone(),
                request_timeout: timeouts.request,
                attempt_timeout: timeouts.attempt,
                stream_idle_timeout: timeouts.idle,
                retry_policy: RetryPolicy {
                    headers_timeout: timeouts.headers,
                    first_output_timeout: timeouts.first_output,
                    ..policy.retry_policy
                },
                balancing: Balancing { ignores_latency, ..policy.balancing },
                costs: costs::merge(&costs, &gateway.costs),
                tags: tags.clone(),
                refuses_unknown_fields,
                on_full,
                objects,
                index: table.next_index(),
            });
            table.add_rule(&compiled);
            for headers in &conditions {
                table.add(NewEntry {
                    rule: Arc::clone(&compiled),
                    headers: headers.clone(),
                    syntax: route.loaded.match_syntax(i),
                    attachments: Arc::clone(&attachments),
                    listing: listing.clone(),
                });
            }
        }
    }
}

/// Returns the timeouts of the whole request and of one attempt for an HTTPRoute rule. `None` means no limit. Warns if
/// the attempt's timeout is the longer one. AIGatewayRoutes use only that warning.
pub(super) fn read_timeouts(
    loaded: &Loaded,
    path: &str,
    Timeouts { request, backend_request }: &Timeouts,
    problems: &mut Vec<Problem>,
) -> (Option<Duration>, Option<Duration>) {
    let total = request.as_ref().map_or(Some(DEFAULT_REQUEST_TIMEOUT), timeout_limit);
    let attempt = backend_request.as_ref().and_then(timeout_limit);
    if let (Some(total), Some(attempt)) = (total, attempt)
        && attempt > total
    {
        let field = format!("{path}.timeouts.backendRequest");
        let expected = format!("at most the request timeout of {total:?}, got {attempt:?}");
        // The rule is still served. The request timeout just ends the attempt early.
        problems.push(loaded.ignored(&field, expected));
    }
    (total, attempt)
}

/// Converts a timeout to a limit. `0s` means no limit.
pub(super) fn timeout_limit(duration: &GatewayDuration) -> Option<Duration> {
    let limit = duration.to_duration();
    if limit.is_zero() { None } else { Some(limit) }
}

/// Returns the conditions of each valid match. A rule without matches gets one empty list, which matches everything.
fn read_matches(
    route: &AttachedRoute<'_>,
    path: &str,
    matches: &[RouteMatch],
    problems: &mut Vec<Problem>,
) -> Vec<Vec<HeaderMatch>> {
    if matches.is_empty() {
        return vec![Vec::new()];
    }
    let mut all = Vec::new();
    for (i, RouteMatch { headers }) in matches.iter().enumerate() {
        let mut is_valid = true;
        let mut conditions: Vec<HeaderMatch> = Vec::new();
        for (number, header) in headers.iter().enumerate() {
            let field = format!("{path}.matches[{i}].headers[{number}]");
            match read_header(header) {
                Ok(condition) if conditions.iter().any(|other| other.name == condition.name) => {
                    // Gateway API: if a header name is repeated, only its first entry applies.
                    let expected = "each header name once, ignoring case (the first entry applies)";
                    problems.push(route.loaded.ignored(&format!("{field}.name"), expected));
                }
                Ok(condition) => conditions.push(condition),
                Err((invalid_field, expected)) => {
                    let value = if invalid_field == "value" { &*header.value } else { &*header.name };
                    let field = format!("{field}.{invalid_field}");
                    problems.push(route.loaded.problem(&field, excerpt(value), expected));
                    is_valid = false;
                }
            }
        }
        // Skip the whole match if a condition is invalid. Dropping only that condition would accept too many requests.
        if is_valid {
            all.push(conditions);
        }
    }
    all
}

/// Compiles a header match. An error has the invalid field (`name` or `value`) and what was expected.
pub(super) fn read_header(header: &HttpHeaderMatch) -> Result<HeaderMatch, (&'static str, String)> {
    let HttpHeaderMatch { match_type, name, value } = header;
    let name =
        HeaderName::from_bytes(name.as_bytes()).map_err(|_| ("name", "a valid header name".to_owned()))?;
    let value = match match_type {
        HeaderMatchType::Exact => ValueMatch::Exact(value.clone()),
        HeaderMatchType::RegularExpression => ValueMatch::pattern(value)
            .map_err(|error| ("value", format!("a valid regular expression ({error})")))?,
    };
    Ok(HeaderMatch { name, value })
}

/// Compiles a rule's backend references, in the order in which they are tried. Fallbacks for prompts that exceed a
/// context window come last.
fn candidates(
    context: &Context<'_, '_>,
    route: &AttachedRoute<'_>,
    path: &str,
    references: &[BackendRef],
    conditions: &[Vec<HeaderMatch>],
    problems: &mut Vec<Problem>,
) -> Vec<Candidate> {
    let mut candidates = Vec::new();
    for (i, reference) in references.iter().enumerate() {
        let path = format!("{path}.backendRefs[{i}]");
        candidates.extend(candidate(context, route, &path, reference, conditions, problems));
    }
    if !references.is_empty()
        && references.iter().all(|reference| reference.context_window_fallback == Some(true))
    {
        let expected = "at least one backend without contextWindowFallback";
        problems.push(route.loaded.problem(&format!("{path}.backendRefs"), "", expected));
    }
    // The sort is stable, so candidates of equal priority keep their manifest order.
    candidates.sort_by_key(|candidate: &Candidate| (candidate.is_context_fallback, candidate.priority));
    candidates
}

/// Compiles one backend reference. Returns `None` if it is invalid or has the weight 0.
fn candidate(
    context: &Context<'_, '_>,
    route: &AttachedRoute<'_>,
    path: &str,
    reference: &BackendRef,
    conditions: &[Vec<HeaderMatch>],
    problems: &mut Vec<Problem>,
) -> Option<Candidate> {
    let BackendRef {
        name,
        namespace: _,
        group: _,
        kind: _,
        model_name_override,
        header_mutation,
        body_mutation,
        weight,
        priority,
        context_window_fallback,
    } = reference;
    let loaded = route.loaded;
    let found = find_backend(context, loaded, reference);
    // The edits are read before any early return, so that their problems are reported too.
    let edits = edits::read(loaded, path, header_mutation.as_ref(), body_mutation.as_ref(), problems);
    let usable = match found {
        Ok(usable) => usable,
        Err(expected) => {
            problems.push(loaded.problem(&format!("{path}.name"), excerpt(name), expected));
            return None;
        }
    };
    // The reference's mutations take precedence over those of the backend.
    let (headers, body) = edits::merge(&edits?, &usable.edits);
    if *weight == 0 {
        // Gateway API: weight 0 receives no requests, not even as a last resort.
        return None;
    }
    // The API server fills in a priority of 0, so that value counts as unset.
    let priority = priority.filter(|priority| *priority > 0 || !loaded.is_from_api_server());
    Some(Candidate {
        backend: Arc::clone(&usable.backend),
        model_override: model_name_override
            .as_ref()
            .filter(|model| !model.is_empty())
            .map(|model| ModelOverride::new(model, conditions)),
        weight: *weight,
        is_context_fallback: context_window_fallback.unwrap_or(false),
        priority: priority.unwrap_or(if usable.fallback { FALLBACK_PRIORITY } else { 0 }),
        headers,
        body,
    })
}

/// Resolves a backend reference of `route`. An error describes what was expected.
fn find_backend<'i>(
    context: &Context<'_, 'i>,
    route: &Loaded,
    reference: &BackendRef,
) -> Result<&'i UsableBackend, Expected> {
    let target = backends::target(route, reference);
    // The schema allows only `InferencePool` as an explicit kind.
    let (target_group, target_kind, exists) = match reference.kind {
        Some(_) => (POOL_GROUP, "InferencePool", context.index.pools.find(&target).is_some()),
        None => (AI_GROUP, "AIServiceBackend", context.index.service_backends.find(&target).is_some()),
    };
    // A reference to another namespace needs a ReferenceGrant.
    let from = Referrer::new(AI_GROUP, "AIGatewayRoute", route.name.namespace.as_str());
    grants::check(context.index, from, target_group, target_kind, &target)?;
    if !exists {
        return Err(context.index.missing(target_kind, &target));
    }
    let usable = context.backends.get(&backends::backend_name(route, reference));
    usable.ok_or_else(|| Expected::valid(target_kind, &target))
}

#[cfg(test)]
#[path = "rules_test.rs"]
mod tests;
