//! Compiles MCPRoutes, which serve several MCP servers at one URL path.
//!
//! A route is added to two tables. `TableBuilder` gets one rule per server, so that budgets, prices and the ledger can
//! tell the servers apart. `HttpTableBuilder` gets the URL paths: the MCP endpoint and, if the route uses OAuth, the
//! discovery documents.

mod annotations;
mod exchange;
mod permissions;
mod servers;
mod user_sign_in;

use std::sync::Arc;

use super::attach::AttachedRoute;
use super::http_routes::{Context, HttpTableBuilder};
use super::rules::read_header;
use super::security;
use crate::ResourceName;
use crate::problem::{Problem, excerpt};
use crate::resources::{McpOauth, McpRouteSpec};
use crate::snapshot::{
    Access, Attachment, Candidate, HeaderMatch, HttpChanges, HttpMatch, HttpRule, McpEndpoint, McpRoute,
    PathCondition, Permissions, RetryPolicy, Rule, TableBuilder,
};
use servers::ServerEntry;

/// The default path of an MCPRoute.
const DEFAULT_PATH: &str = "/mcp";
/// RFC 9728, section 3.1. The path of the resource is appended.
const RESOURCE_METADATA: &str = "/.well-known/oauth-protected-resource";
/// RFC 8414, section 3.1. Older clients look for the issuer's metadata here.
const ISSUER_METADATA: &str = "/.well-known/oauth-authorization-server";

/// The route settings that are the same at every Gateway.
struct RouteSettings<'a> {
    path: String,
    /// The headers that a request must have.
    conditions: Vec<HeaderMatch>,
    /// Selects the MCP servers that a client can see.
    selector: Option<Arc<Permissions>>,
    /// Decides which tools a client can call.
    authorization: Option<Arc<Permissions>>,
    oauth: Option<&'a McpOauth>,
    /// The route's own authentication.
    access: Option<Access>,
}

/// The listeners of one Gateway at which a route has the same access policy.
struct ListenerGroup<'a> {
    gateway: &'a ResourceName,
    access: Option<Arc<Access>>,
    /// The listeners, each with the hosts that the route serves there.
    attachments: Arc<[Attachment]>,
}

/// A URL path that a route serves.
struct PathEntry {
    path: String,
    rule: Arc<Rule>,
    endpoint: McpEndpoint,
}

/// Compiles a route. The route is not served if one of its access checks cannot be enforced.
pub(super) fn compile(
    context: &Context<'_, '_>,
    route: &AttachedRoute<'_, McpRouteSpec>,
    table: &mut TableBuilder,
    http: &mut HttpTableBuilder,
    problems: &mut Vec<Problem>,
) {
    let Some(settings) = read(context, route, problems) else { return };
    for parent in &route.parents {
        // `inherited` is the SecurityPolicy that applies to these listeners. An MCPRoute has no named rules that a
        // policy could target, hence the `None`.
        for (inherited, attachments) in
            context.access_policies.group_by_policy(&route.loaded.name, None, parent)
        {
            let access = effective_access(route.spec, settings.access.clone(), inherited);
            let group = ListenerGroup { gateway: &parent.gateway.name, access, attachments };
            add_entries(context, route, &settings, group, table, http, problems);
        }
    }
}

/// Combines the route's own authentication with the Gateway's policy. With a `mergeType`, the route also inherits the
/// kinds of authentication that it does not set.
fn effective_access(
    spec: &McpRouteSpec,
    own: Option<Access>,
    inherited: Option<Arc<Access>>,
) -> Option<Arc<Access>> {
    let Some(own) = own else { return inherited };
    let Some(mut parent) = inherited.map(Arc::unwrap_or_clone) else { return Some(Arc::new(own)) };
    if spec.security_policy.as_ref().is_none_or(|policy| policy.merge_type.is_none()) {
        // The route replaces the inherited authentication, but not the rules for origins and addresses.
        if parent.jwt.is_some() || parent.api_keys.is_some() || parent.external.is_some() {
            parent.resources.clear();
        }
        parent = Access { jwt: None, api_keys: None, external: None, ..parent };
    }
    Some(Arc::new(own.merged_with(parent)))
}

/// Compiles the settings that do not depend on the Gateway. Returns `None` if one of them is invalid.
fn read<'a>(
    context: &Context<'_, '_>,
    route: &AttachedRoute<'a, McpRouteSpec>,
    problems: &mut Vec<Problem>,
) -> Option<RouteSettings<'a>> {
    let loaded = route.loaded;
    let spec = route.spec;
    if spec.backend_traffic_policy.is_some() {
        problems.push(loaded.ignored("spec.backendTrafficPolicy", "a Budget instead"));
    }
    let policy = spec.security_policy.as_ref();
    let access = policy
        .map(|policy| security::oauth::access(context.index, context.upstreams, loaded, policy, problems));
    let authorization = policy.and_then(|policy| policy.authorization.as_ref());
    let authorization = authorization.map(|rules| permissions::authorization(loaded, rules, problems));
    let selector = spec.backend_selector.as_ref();
    let selector = selector.map(|selector| permissions::backend_selector(loaded, selector, problems));
    let mut conditions = Vec::new();
    for (i, header) in spec.headers.iter().enumerate() {
        match read_header(header) {
            Ok(condition) => conditions.push(condition),
            Err((name, expected)) => {
                let field = format!("spec.headers[{i}].{name}");
                problems.push(loaded.problem(&field, excerpt(&header.value), expected));
                return None;
            }
        }
    }
    // `selector`, `authorization` and `access` are each `None` if unset, and `Some(Err(_))` if invalid. Their errors
    // are checked only here, so that the problems of all three have been reported.
    Some(RouteSettings {
        path: spec.path.clone().unwrap_or_else(|| DEFAULT_PATH.to_owned()),
        conditions,
        selector: selector.transpose().ok()?.map(Arc::new),
        authorization: authorization.transpose().ok()?.map(Arc::new),
        oauth: policy.and_then(|policy| policy.oauth.as_ref()),
        access: access.transpose().ok()?.flatten(),
    })
}

/// Adds the route's rules and paths for one group of listeners.
fn add_entries(
    context: &Context<'_, '_>,
    route: &AttachedRoute<'_, McpRouteSpec>,
    settings: &RouteSettings<'_>,
    group: ListenerGroup<'_>,
    table: &mut TableBuilder,
    http: &mut HttpTableBuilder,
    problems: &mut Vec<Problem>,
) {
    let loaded = route.loaded;
    let ListenerGroup { gateway, access, attachments } = group;
    let RouteSettings { path, conditions, selector, authorization, oauth, access: _ } = settings;
    let tags = super::tags::read(loaded, problems);
    // Adds a rule with these backends, this name and this access policy. A candidate is a backend with its settings in
    // one rule. The settings for models stay empty.
    let mut add_rule = |candidates: Vec<Candidate>, name: Option<String>, access: Option<Arc<Access>>| {
        let rule = Arc::new(Rule {
            route: loaded.name.clone(),
            name,
            gateway: gateway.clone(),
            models: Vec::new(),
            any_model: false,
            access,
            candidates,
            request_timeout: None,
            attempt_timeout: None,
            stream_idle_timeout: None,
            retry_policy: RetryPolicy::default(),
            balancing: crate::Balancing::default(),
            costs: Vec::new(),
            tags: tags.clone(),
            objects: crate::ObjectPolicy::default(),
            refuses_unknown_fields: false,
            on_full: None,
            index: table.next_index(),
        });
        table.add_rule(&rule);
        rule
    };
    let mut servers = Vec::new();
    let mut rules = Vec::new();
    let mut all_candidates = Vec::new();
    for ServerEntry { candidate, server } in servers::compile(context, loaded, route.spec, http, problems) {
        rules.push(add_rule(vec![candidate.clone()], Some(server.name.clone()), access.clone()));
        all_candidates.push(candidate);
        servers.push(server);
    }
    let scopes = oauth.map(|oauth| oauth.protected_resource_metadata.scopes_supported.clone());
    let served = McpEndpoint::Servers(Arc::new(McpRoute {
        name: loaded.name.clone(),
        path: path.clone(),
        servers,
        rules,
        selector: selector.clone(),
        authorization: authorization.clone(),
        resource_metadata: oauth.map(|_| format!("{RESOURCE_METADATA}{path}")),
        audience_is_url: oauth.is_some_and(|oauth| security::oauth::audiences(oauth).is_empty()),
        scopes: scopes.unwrap_or_default(),
    }));

    // The MCP endpoint's rule has the backends of all servers.
    let endpoint_rule = add_rule(all_candidates, None, access);
    let mut entries = vec![PathEntry { path: path.clone(), rule: endpoint_rule, endpoint: served }];
    if let Some(oauth) = oauth {
        // The discovery documents need no authentication: clients read them to learn how to get a token.
        let public_rule = add_rule(Vec::new(), None, None);
        entries.extend(discovery_entries(oauth, path, &public_rule));
    }
    for PathEntry { path, rule, endpoint } in entries {
        let headers =
            if matches!(endpoint, McpEndpoint::Servers(_)) { conditions.clone() } else { Vec::new() };
        let matches =
            HttpMatch { path: PathCondition::Exact(path), method: None, headers, query: Vec::new() };
        http.add((matches, http_rule(rule, endpoint), Arc::clone(&attachments)));
    }
}

/// The OAuth discovery documents of the route at `route_path`. Each is served with and without that path as a suffix.
fn discovery_entries(oauth: &McpOauth, route_path: &str, rule: &Arc<Rule>) -> Vec<PathEntry> {
    let mut entries = Vec::new();
    let resource = security::oauth::resource_metadata(oauth, route_path);
    for path in [format!("{RESOURCE_METADATA}{route_path}"), RESOURCE_METADATA.to_owned()] {
        let endpoint = McpEndpoint::ResourceMetadata(resource.clone());
        entries.push(PathEntry { path, rule: Arc::clone(rule), endpoint });
    }
    for path in [format!("{ISSUER_METADATA}{route_path}"), ISSUER_METADATA.to_owned()] {
        let endpoint = McpEndpoint::IssuerMetadata(security::oauth::discovered_jwks(oauth));
        entries.push(PathEntry { path, rule: Arc::clone(rule), endpoint });
    }
    entries
}

/// Wraps a rule for the table of URL paths, without any of an HTTPRoute's filters.
fn http_rule(rule: Arc<Rule>, target: McpEndpoint) -> Arc<HttpRule> {
    Arc::new(HttpRule {
        candidate_changes: rule.candidates.iter().map(|_| HttpChanges::default()).collect(),
        rule,
        changes: HttpChanges::default(),
        host: None,
        path: None,
        redirect: None,
        invalid_weight: 0,
        mcp: Some(target),
    })
}
