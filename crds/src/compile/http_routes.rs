//! Compiles HTTPRoutes, whose requests are proxied without translation. As Gateway API requires, a rule with invalid
//! filters or backends responds with an error, so that its requests do not fall through to another rule. An invalid
//! match is reported and left out.

mod filters;

use std::collections::BTreeMap;
use std::sync::Arc;

use http::Method;
use tollgate_api_types::edit::BodyEdits;

use super::attach::AttachedRoute;
use super::endpoints::UpstreamResolver;
use super::index::Index;
use super::rules::{read_header, read_timeouts};
use super::security::AccessPolicies;
use crate::load::Loaded;
use crate::problem::{FieldError, Problem, excerpt};
use crate::resources::{
    HeaderMatchType, HttpBackendRef, HttpPathMatch, HttpQueryParamMatch, HttpRouteMatch, HttpRouteRule,
    HttpRouteSpec, PathMatchType,
};
use crate::snapshot::{
    Backend, Candidate, HeaderEdits, HeaderMatch, HttpChanges, HttpMatch, HttpRule, HttpTable, NewHttpEntry,
    PathCondition, ResourceName, RetryPolicy, Rule, TableBuilder, ValueMatch,
};
use filters::Filters;

/// The inputs for compiling HTTPRoutes and MCPRoutes.
pub(super) struct Context<'a, 'i> {
    pub(super) index: &'i Index<'a>,
    pub(super) upstreams: &'i UpstreamResolver<'a, 'i>,
    pub(super) access_policies: &'i AccessPolicies,
    pub(super) policies: &'i super::traffic_policies::TrafficPolicies,
}

/// Collects the HTTP table entries and backends of HTTPRoutes and MCPRoutes.
#[derive(Default)]
pub(super) struct HttpTableBuilder {
    pub(super) entries: Vec<NewHttpEntry>,
    backends: BTreeMap<ResourceName, Arc<Backend>>,
}

impl HttpTableBuilder {
    /// Adds an entry for an MCPRoute.
    pub(super) fn add(&mut self, entry: NewHttpEntry) {
        self.entries.push(entry);
    }

    /// Returns a candidate, which is a backend with its settings in one rule. Candidates with the same backend name
    /// share the first `Backend` value.
    pub(super) fn candidate(&mut self, backend: Backend, weight: u32) -> Candidate {
        let backend = self.backends.entry(backend.name.clone()).or_insert_with(|| Arc::new(backend));
        Candidate {
            backend: Arc::clone(backend),
            model_override: None,
            is_context_fallback: false,
            weight,
            priority: 0,
            headers: HeaderEdits::default(),
            body: BodyEdits::default(),
        }
    }

    /// Returns the table and the backends that it uses.
    pub(super) fn finish(self) -> (HttpTable, impl Iterator<Item = Arc<Backend>>) {
        (HttpTable::new(self.entries), self.backends.into_values())
    }
}

/// Compiles a route's rules. All route kinds share one sequence of rule indexes, which budgets refer to. The rules go
/// into `table`, and the matches that lead to them into `http`.
pub(super) fn compile(
    context: &Context<'_, '_>,
    route: &AttachedRoute<'_, HttpRouteSpec>,
    table: &mut TableBuilder,
    http: &mut HttpTableBuilder,
    problems: &mut Vec<Problem>,
) {
    let loaded = route.loaded;
    // Parents and hosts were read when the route was attached.
    let HttpRouteSpec { parent_refs: _, hostnames: _, use_default_gateways: _, rules } = route.spec;
    for (i, rule_spec) in rules.iter().enumerate() {
        let rule_field = format!("spec.rules[{i}]");
        let HttpRouteRule { name, matches, filters, backend_refs, timeouts, retry, session_persistence } =
            rule_spec;
        let unsupported = [("retry", retry.is_some()), ("sessionPersistence", session_persistence.is_some())];
        for (field, _) in unsupported.iter().filter(|(_, is_set)| *is_set) {
            let expected = "no value (HTTPRoutes support neither retries nor session persistence)";
            problems.push(loaded.ignored(&format!("{rule_field}.{field}"), expected));
        }
        let conditions = read_matches(loaded, &rule_field, matches, problems);
        let rule_filters = Filters::read(loaded, &rule_field, filters, problems);
        // A rule with invalid filters gets no backends, so it responds with an error.
        let backend_refs = if rule_filters.is_some() { backend_refs.as_slice() } else { &[] };
        let RuleBackends { candidates, candidate_changes, invalid_weight } =
            read_backends(context, loaded, &rule_field, backend_refs, http, problems);
        let (request_timeout, attempt_timeout) = match timeouts {
            Some(timeouts) => read_timeouts(loaded, &rule_field, timeouts, problems),
            None => (None, None),
        };
        let Filters { changes, host, path: path_rewrite, redirect } = rule_filters.unwrap_or_default();
        // The rule is compiled once for each Gateway and for each group of its listeners with the same access policy.
        for parent in &route.parents {
            for (access, attachments) in
                context.access_policies.group_by_policy(&loaded.name, name.as_deref(), parent)
            {
                let policy = context.policies.for_rule(&loaded.name, name.as_deref(), &parent.gateway.name);
                // `Rule` has what all route kinds share, and `HttpRule` adds the filters of an HTTPRoute. The settings
                // for models, costs and stored objects do not apply to it, and stay empty.
                let common_rule = Arc::new(Rule {
                    route: loaded.name.clone(),
                    name: name.as_ref().map(|name| name.to_string()),
                    gateway: parent.gateway.name.clone(),
                    models: Vec::new(),
                    any_model: false,
                    access,
                    candidates: candidates.clone(),
                    request_timeout,
                    attempt_timeout,
                    stream_idle_timeout: None,
                    retry_policy: RetryPolicy::default(),
                    balancing: policy.balancing,
                    costs: Vec::new(),
                    tags: super::tags::read(loaded, problems),
                    objects: crate::ObjectPolicy::default(),
                    refuses_unknown_fields: false,
                    on_full: None,
                    index: table.next_index(),
                });
                table.add_rule(&common_rule);
                let http_rule = Arc::new(HttpRule {
                    rule: common_rule,
                    candidate_changes: candidate_changes.clone(),
                    changes: changes.clone(),
                    host: host.clone(),
                    path: path_rewrite.clone(),
                    redirect: redirect.clone(),
                    invalid_weight,
                    mcp: None,
                });
                // `attachments` are the listeners and hosts on which the rule is served.
                for matcher in &conditions {
                    http.entries.push((matcher.clone(), Arc::clone(&http_rule), Arc::clone(&attachments)));
                }
            }
        }
    }
}

/// The backends among which a rule divides its requests by weight.
#[derive(Default)]
struct RuleBackends {
    candidates: Vec<Candidate>,
    /// The header changes of each candidate, in the same order.
    candidate_changes: Vec<HttpChanges>,
    /// The total weight of the invalid backends. Their share of the requests gets an error.
    invalid_weight: u32,
}

/// Compiles the `backendRefs` of the rule at `rule_field`.
fn read_backends(
    context: &Context<'_, '_>,
    loaded: &Loaded,
    rule_field: &str,
    references: &[HttpBackendRef],
    http: &mut HttpTableBuilder,
    problems: &mut Vec<Problem>,
) -> RuleBackends {
    let mut backends = RuleBackends::default();
    for (i, reference) in references.iter().enumerate() {
        let field = format!("{rule_field}.backendRefs[{i}]");
        if let Some((candidate, changes)) = candidate(context, loaded, &field, reference, http, problems) {
            backends.candidates.push(candidate);
            backends.candidate_changes.push(changes);
        } else {
            // A valid backend with the weight 0 also has no candidate, but adds nothing here.
            backends.invalid_weight += reference.weight;
        }
    }
    backends
}

/// Compiles the backend reference at `field` into a candidate, which is a backend that the rule may choose, and its
/// header changes. Returns `None` if the reference is invalid or has the weight 0.
fn candidate(
    context: &Context<'_, '_>,
    loaded: &Loaded,
    field: &str,
    reference: &HttpBackendRef,
    http: &mut HttpTableBuilder,
    problems: &mut Vec<Problem>,
) -> Option<(Candidate, HttpChanges)> {
    let HttpBackendRef { group: _, kind, name, namespace, port, weight, filters } = reference;
    let own_ns = loaded.name.namespace.as_str();
    let target = ResourceName::new(namespace.as_ref().map_or(own_ns, |namespace| namespace), &**name);
    let upstream = context.upstreams.resolve_http(loaded, reference, &target, problems);
    if let Err(expected) = &upstream {
        problems.push(loaded.problem(&format!("{field}.name"), excerpt(name), expected.clone()));
    }
    // The filters are read even if the backend is invalid, so that the problems of both are reported.
    let filters = Filters::read(loaded, field, filters, problems);
    let upstream = upstream.ok()?;
    let Filters { changes, host, path: path_rewrite, redirect } = filters?;
    if host.is_some() || path_rewrite.is_some() || redirect.is_some() {
        let expected = "only header modifiers (set rewrites and redirects on the rule)";
        problems.push(loaded.ignored(&format!("{field}.filters"), expected));
    }
    if *weight == 0 {
        return None;
    }
    // Prefix the kind, because an AIServiceBackend may have the same name.
    let port = port.map_or_else(String::new, |port| format!(":{port}"));
    let name = format!("{}/{}{port}", kind.to_ascii_lowercase(), target.name);
    let name = ResourceName::new(target.namespace, name);
    let mut backend = upstream.into_backend(name);
    // A Service gets the `Host` header that the client sent.
    backend.needs_client_host = &**kind == "Service";
    Some((http.candidate(backend, *weight), changes))
}

/// Compiles the valid matches. A rule without matches applies to every request.
fn read_matches(
    loaded: &Loaded,
    rule_field: &str,
    matches: &[HttpRouteMatch],
    problems: &mut Vec<Problem>,
) -> Vec<HttpMatch> {
    if matches.is_empty() {
        return vec![HttpMatch::match_all()];
    }
    let mut valid = Vec::new();
    for (i, spec) in matches.iter().enumerate() {
        match read_match(spec) {
            Ok(condition) => valid.push(condition),
            Err(FieldError { field, value, expected }) => {
                let field = format!("{rule_field}.matches[{i}].{field}");
                problems.push(loaded.problem(&field, excerpt(&value), expected));
            }
        }
    }
    valid
}

/// Compiles the conditions of one match on the path, headers, query and method.
fn read_match(spec: &HttpRouteMatch) -> Result<HttpMatch, FieldError> {
    let HttpRouteMatch { path, headers, query_params, method } = spec;
    let path_condition = match path {
        // The empty prefix matches every path.
        None => PathCondition::Prefix(String::new()),
        Some(HttpPathMatch { match_type, value }) => {
            let error = |expected: String| FieldError::new("path.value", value.clone(), expected);
            if *match_type != PathMatchType::RegularExpression && !value.starts_with('/') {
                return Err(error("a path that begins with a slash".to_owned()));
            }
            match match_type {
                PathMatchType::Exact => PathCondition::Exact(value.clone()),
                PathMatchType::PathPrefix => PathCondition::Prefix(value.trim_end_matches('/').to_owned()),
                PathMatchType::RegularExpression => {
                    PathCondition::Pattern(ValueMatch::anchored(value).map_err(error)?)
                }
            }
        }
    };
    let mut conditions = Vec::with_capacity(headers.len());
    for (i, header) in headers.iter().enumerate() {
        let condition = read_header(header).map_err(|(name, expected)| {
            FieldError::new(format!("headers[{i}].{name}"), header.value.clone(), expected)
        })?;
        // Gateway API: if a header name is repeated, only its first entry applies.
        if conditions.iter().all(|known: &HeaderMatch| known.name != condition.name) {
            conditions.push(condition);
        }
    }
    let mut query = Vec::with_capacity(query_params.len());
    for (i, HttpQueryParamMatch { match_type, name, value }) in query_params.iter().enumerate() {
        let condition = match match_type {
            HeaderMatchType::Exact => ValueMatch::Exact(value.clone()),
            HeaderMatchType::RegularExpression => ValueMatch::pattern(value).map_err(|expected| {
                FieldError::new(format!("queryParams[{i}].value"), value.clone(), expected)
            })?,
        };
        query.push((name.to_string(), condition));
    }
    let method = method.as_ref().map(|method| {
        let read = Method::from_bytes(method.as_bytes());
        read.map_err(|_| FieldError::new("method", method.clone(), "a valid HTTP method"))
    });
    Ok(HttpMatch { path: path_condition, method: method.transpose()?, headers: conditions, query })
}
