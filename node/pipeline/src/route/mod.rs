//! Route: finds the rule that serves a request, and checks that the caller may use it.

pub(super) mod models;

use std::sync::Arc;

use tollgate_api::bound::{self, ImageRule};
use tollgate_api::endpoint::Endpoint;
use tollgate_api::terms::BillingTerms;
use tollgate_config::ActiveConfig;
use tollgate_crds::{Access, HttpMatchInput, HttpRule, MatchedHttpRule, McpEndpoint, Rule};
use tollgate_telemetry::context::RequestContext;

use super::accept::{Accepted, Ingress, Kind, path};
use super::gateway::Gateway;
use super::identify::Caller;
use super::mcp::{self, McpRequest};
use super::objects::affinity::{self, Affinity};
use super::objects::items;
use super::objects::scope::{Involvement, Scope};
use super::refusal::Refusal;

/// The matched rule and the caller, from which the later steps choose a backend.
pub struct Plan {
    pub config: Arc<ActiveConfig>,
    pub rule: Arc<Rule>,
    pub caller: Caller,
    /// The billing options that the client requested, such as a service tier.
    pub(crate) terms: BillingTerms,
    /// Set for requests that budgets and the ledger ignore: redirects, and MCP messages other than tool calls.
    pub is_free: bool,
    /// Set for the requests of a batch, which have their own prices.
    pub(crate) is_batch: bool,
    /// Set for a dry run, which must not influence real requests.
    pub is_dry_run: bool,
    pub(crate) affinity: Affinity,
    /// Set for a model call that may use or create stored objects.
    pub objects: Option<Box<(Scope, Involvement)>>,
}

impl Plan {
    /// A plan without billing terms, affinity or stored objects.
    pub(crate) fn new(config: Arc<ActiveConfig>, rule: Arc<Rule>, caller: Caller) -> Self {
        let (terms, affinity) = (BillingTerms::default(), Affinity::default());
        Self {
            config,
            rule,
            caller,
            terms,
            is_free: false,
            is_batch: false,
            is_dry_run: false,
            affinity,
            objects: None,
        }
    }
}

/// What the forward step needs besides the plan, for each kind of request.
pub enum Destination {
    Model(Endpoint),
    Http(MatchedHttpRule),
    Mcp(Box<McpRequest>),
    McpBatch(Box<mcp::Batch>),
}

/// A request with its plan: the input of the admit and forward steps.
#[derive(Clone, Copy)]
pub(crate) struct Routed<'a> {
    pub gateway: &'a Gateway,
    pub(crate) plan: &'a Plan,
    pub accepted: &'a Accepted,
}

/// A rule that matches a request.
pub enum Matched {
    Model(Endpoint, Arc<Rule>),
    /// A rule of an HTTPRoute or an MCPRoute.
    Http(MatchedHttpRule),
    /// A rule with a backend that stores objects.
    Object(Arc<Rule>),
}

impl Matched {
    /// The authentication that the rule requires.
    pub(crate) fn access(&self) -> Option<&Arc<Access>> {
        self.rule().access.as_ref()
    }

    pub(crate) fn route(&self) -> &tollgate_crds::ResourceName {
        &self.rule().route
    }

    pub(super) fn rule(&self) -> &Arc<Rule> {
        match self {
            Self::Model(_, rule) | Self::Object(rule) => rule,
            Self::Http(found) => &found.rule.rule,
        }
    }
}

/// Finds the rule for a request. Authenticate the client before using it.
pub(crate) fn find(config: &ActiveConfig, accepted: &Accepted) -> Option<Matched> {
    let Accepted { kind, host, listener, peek, method, uri, headers, .. } = accepted;
    let listener = (*listener)?;
    if let Kind::Model(endpoint) = *kind {
        let rule = config.snapshot.routes.find_including_protected(listener, host, &peek.model, headers)?;
        return Some(Matched::Model(endpoint, Arc::clone(rule)));
    } else if let Kind::Object(index) = *kind {
        return config.snapshot.routes.rules().get(index).cloned().map(Matched::Object);
    }
    let query = uri.query().unwrap_or_default();
    let find = |path| {
        config.snapshot.http.find(&HttpMatchInput {
            host,
            listener_id: listener,
            method,
            path,
            query,
            headers,
        })
    };
    let found = find(uri.path())?;
    // An upstream may decode an escaped slash. That must not lead to a path that another rule protects.
    let decoded = path::decode_slashes(uri.path());
    let is_same = |path| find(path).is_some_and(|other| Arc::ptr_eq(&other.rule, &found.rule));
    decoded.as_deref().is_none_or(is_same).then(|| Matched::Http(found))
}

/// Builds the plan from the rule that the caller was authenticated for.
pub(crate) async fn plan(
    ingress: Ingress<'_>,
    mut caller: Caller,
    accepted: &mut Accepted,
    context: &mut RequestContext,
) -> Result<(Plan, Destination), Refusal> {
    let matched = caller.rule.take().ok_or_else(|| not_found(accepted))?;
    let rule = Arc::clone(matched.rule());
    context.set_rule(&rule);
    if accepted.kind == Kind::Mcp {
        caller.authorize_route(&rule)?; // The tool is not known yet.
    } else {
        caller.authorize(&rule, &accepted.peek.model)?;
    }
    if let (Kind::Model(endpoint), true) = (accepted.kind, caller.limits_models()) {
        let request = bound::bound_peeked(endpoint, &accepted.peek, &accepted.body, ImageRule::UNKNOWN);
        request.other_models().try_for_each(|model| caller.authorize(&rule, model))?;
    }
    let config = Arc::clone(ingress.config);
    let mut plan = Plan { terms: accepted.peek.terms, ..Plan::new(config, rule, caller) };
    let no_backend = |plan: &Plan| Refusal::NoBackend { route: plan.rule.route.to_string() };
    let destination = match matched {
        Matched::Model(endpoint, _) => {
            if matches!(endpoint, Endpoint::Responses | Endpoint::Compact | Endpoint::InputTokens) {
                Box::pin(items::expand(ingress, endpoint, &plan, accepted)).await?;
            }
            affinity::prepare(ingress.gateway, endpoint, &mut plan, accepted)?;
            Destination::Model(endpoint)
        }
        Matched::Object(_) => return Err(not_found(accepted)),
        Matched::Http(found) if accepted.kind == Kind::Mcp => {
            // Claims that authentication added as headers can select a rule of another kind.
            let Some(McpEndpoint::Servers(route)) = &found.rule.mcp else { return Err(not_found(accepted)) };
            let destination =
                Box::pin(mcp::read((ingress.gateway, route), &mut plan, accepted, context)).await?;
            return Ok((plan, destination));
        }
        Matched::Http(found) => {
            plan.is_free = found.rule.redirect.is_some();
            if !plan.is_free && picks_invalid_backend(&found.rule) {
                return Err(no_backend(&plan));
            }
            Destination::Http(found)
        }
    };
    if !plan.is_free && plan.rule.candidates.is_empty() {
        return Err(no_backend(&plan));
    }
    Ok((plan, destination))
}

fn not_found(accepted: &Accepted) -> Refusal {
    match accepted.kind {
        Kind::Model(_) => Refusal::UnknownModel { model: accepted.peek.model.clone() },
        Kind::Http | Kind::Mcp | Kind::Object(_) => {
            Refusal::UnknownPath { path: accepted.uri.path().to_owned() }
        }
    }
}

/// Randomly decides whether this request falls to an invalid backend. Gateway API, `HTTPRouteRule.backendRefs`: an
/// invalid backend keeps its share of the requests, and those requests fail.
fn picks_invalid_backend(http: &HttpRule) -> bool {
    let weights: u32 = http.rule.candidates.iter().map(|candidate| candidate.weight).sum();
    http.invalid_weight > 0
        && rand::random_range(0..weights.saturating_add(http.invalid_weight)) < http.invalid_weight
}
