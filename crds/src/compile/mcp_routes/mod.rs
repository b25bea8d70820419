//! Compiles MCPRoutes, which serve several MCP servers at one path. Each server gets its own rule for budgets, prices
//! and the ledger.

mod exchange;
mod permissions;
mod servers;

use std::sync::Arc;

use super::attach::{AttachedRoute, Hanging};
use super::endpoints::Sites;
use super::http_routes::Http;
use super::index::Index;
use super::rules::read_header;
use super::security::{self, Guards};
use crate::problem::{Problem, shown};
use crate::resources::{McpOauth, McpRouteSpec};
use crate::snapshot::{
    Access, Attachment, Candidate, HeaderMatch, HttpChanges, HttpMatch, HttpRule, McpPlace, McpRoute,
    PathCondition, Permissions, Rule, TableBuilder, Trying,
};
use servers::Read;

/// The default path of an MCPRoute.
const PATH: &str = "/mcp";
/// RFC 9728, section 3.1. The path of the resource is appended.
const RESOURCE_METADATA: &str = "/.well-known/oauth-protected-resource";
/// RFC 8414, section 3.1. Older clients look for the issuer's metadata here.
const ISSUER_METADATA: &str = "/.well-known/oauth-authorization-server";

/// The inputs for compiling MCPRoutes.
pub(super) struct Context<'a, 'i> {
    pub(super) index: &'i Index<'a>,
    pub(super) sites: &'i Sites<'a, 'i>,
    pub(super) guards: &'i Guards,
}

/// The route settings that are the same at every Gateway.
struct Common<'a> {
    path: String,
    conditions: Vec<HeaderMatch>,
    selector: Option<Arc<Permissions>>,
    authorization: Option<Arc<Permissions>>,
    oauth: Option<&'a McpOauth>,
    /// The route's own authentication, which overrides the Gateway's.
    access: Option<Arc<Access>>,
}

/// Compiles a route. The route is not served if one of its access checks cannot be enforced.
pub(super) fn compile(
    context: &Context<'_, '_>,
    route: &AttachedRoute<'_, McpRouteSpec>,
    (table, http): (&mut TableBuilder, &mut Http),
    problems: &mut Vec<Problem>,
) {
    let Some(common) = read(context, route, problems) else { return };
    for hanging in &route.hangs {
        for (guard, attachments) in context.guards.apart((&route.loaded.name, None), hanging) {
            let access = common.access.clone().or(guard);
            serve(context, (route, hanging), (&common, access, &attachments), (table, http), problems);
        }
    }
}

fn read<'a>(
    context: &Context<'_, '_>,
    route: &AttachedRoute<'a, McpRouteSpec>,
    problems: &mut Vec<Problem>,
) -> Option<Common<'a>> {
    let (loaded, spec) = (route.loaded, route.spec);
    if spec.backend_traffic_policy.is_some() {
        problems.push(loaded.not_honoured("spec.backendTrafficPolicy", "a Budget instead"));
    }
    let policy = spec.security_policy.as_ref();
    let access = policy.map(|policy| security::oauth::access(context.index, loaded, policy, problems));
    let authorization = policy.and_then(|policy| policy.authorization.as_ref());
    let authorization = authorization.map(|written| permissions::allowed(loaded, written, problems));
    let selector = spec.backend_selector.as_ref();
    let selector = selector.map(|selector| permissions::visible(loaded, selector, problems));
    let mut conditions = Vec::new();
    for (at, header) in spec.headers.iter().enumerate() {
        match read_header(header) {
            Ok(condition) => conditions.push(condition),
            Err((name, what)) => {
                let path = format!("spec.headers[{at}].{name}");
                problems.push(loaded.problem(&path, shown(&header.value), what));
                return None;
            }
        }
    }
    Some(Common {
        path: spec.path.clone().unwrap_or_else(|| PATH.to_owned()),
        conditions,
        selector: selector.transpose().ok()?.map(Arc::new),
        authorization: authorization.transpose().ok()?.map(Arc::new),
        oauth: policy.and_then(|policy| policy.oauth.as_ref()),
        access: access.transpose().ok()?.flatten(),
    })
}

/// Adds the route's rules and paths for some listeners of a Gateway.
fn serve(
    context: &Context<'_, '_>,
    (route, hanging): (&AttachedRoute<'_, McpRouteSpec>, &Hanging<'_>),
    (common, access, attachments): (&Common<'_>, Option<Arc<Access>>, &Arc<[Attachment]>),
    (table, http): (&mut TableBuilder, &mut Http),
    problems: &mut Vec<Problem>,
) {
    let (loaded, Common { path, conditions, selector, authorization, oauth, access: _ }) =
        (route.loaded, common);
    let tags = super::tags::read(loaded, problems);
    let mut rule = |candidates: Vec<Candidate>, name: Option<String>, access: Option<Arc<Access>>| {
        let rule = Arc::new(Rule {
            route: loaded.name.clone(),
            name,
            gateway: hanging.gateway.name.clone(),
            models: Vec::new(),
            any_model: false,
            access,
            candidates,
            request_timeout: None,
            attempt_timeout: None,
            stream_idle_timeout: None,
            trying: Trying::default(),
            costs: Vec::new(),
            tags: tags.clone(),
            index: table.next_index(),
        });
        table.add_rule(&rule);
        rule
    };
    let (mut servers, mut rules, mut all) = (Vec::new(), Vec::new(), Vec::new());
    for Read { candidate, server } in servers::read_servers(context, loaded, route.spec, http, problems) {
        rules.push(rule(vec![candidate.clone()], Some(server.name.clone()), access.clone()));
        all.push(candidate);
        servers.push(server);
    }
    let scopes = oauth.map(|oauth| oauth.protected_resource_metadata.scopes_supported.clone());
    let served = McpPlace::Servers(Arc::new(McpRoute {
        name: loaded.name.clone(),
        path: path.clone(),
        servers,
        rules,
        selector: selector.clone(),
        authorization: authorization.clone(),
        resource_metadata: oauth.map(|_| format!("{RESOURCE_METADATA}{path}")),
        scopes: scopes.unwrap_or_default(),
    }));
    let mut places = vec![(path.clone(), rule(all, None, access), served)];
    if let Some(oauth) = oauth {
        // The discovery documents need no authentication: clients read them to learn how to get a token.
        let open = rule(Vec::new(), None, None);
        let resource = security::oauth::resource_metadata(oauth);
        for path in [format!("{RESOURCE_METADATA}{path}"), RESOURCE_METADATA.to_owned()] {
            places.push((path, Arc::clone(&open), McpPlace::Resource(resource.clone())));
        }
        for path in [format!("{ISSUER_METADATA}{path}"), ISSUER_METADATA.to_owned()] {
            places.push((path, Arc::clone(&open), McpPlace::Issuer(security::oauth::discovered(oauth))));
        }
    }
    for (path, rule, place) in places {
        let headers = if matches!(place, McpPlace::Servers(_)) { conditions.clone() } else { Vec::new() };
        let matches =
            HttpMatch { path: PathCondition::Exact(path), method: None, headers, query: Vec::new() };
        let of_candidates = rule.candidates.iter().map(|_| HttpChanges::default()).collect();
        let rule = Arc::new(HttpRule {
            rule,
            of_candidates,
            changes: HttpChanges::default(),
            host: None,
            path: None,
            redirect: None,
            lost: 0,
            mcp: Some(place),
        });
        http.add((matches, rule, Arc::clone(attachments)));
    }
}
