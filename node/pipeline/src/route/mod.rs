//! Route: finds the rule that serves a request, and checks that the caller may use it.

mod affinity;
pub mod items;
pub(crate) mod path;
pub(crate) mod placement;

use std::sync::Arc;

use tollgate_api::bound::{self, ImageRule};
use tollgate_api::endpoint::Endpoint;
use tollgate_config::ActiveConfig;
use tollgate_crds::{HttpMatchInput, HttpRule, MatchedHttpRule, McpEndpoint};
use tollgate_telemetry::context::RequestContext;

use super::mcp::{self, McpRequest};
use super::refusal::Refusal;
use crate::call::caller::Caller;
use crate::call::kind::Kind;
use crate::call::plan::{Matched, Plan};
use crate::call::{Call, Ingress};

/// What the forward step needs besides the plan, for each kind of request.
pub enum Destination {
    Model(Endpoint),
    Http(MatchedHttpRule),
    Mcp(Box<McpRequest>),
    McpBatch(Box<mcp::Batch>),
}

/// Finds the rule for a request. Authenticate the client before using it.
pub(crate) fn find(config: &ActiveConfig, call: &Call) -> Option<Matched> {
    let Call { kind, host, listener, peek, method, uri, headers, .. } = call;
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
    call: &mut Call,
    context: &mut RequestContext,
) -> Result<(Plan, Destination), Refusal> {
    let matched = caller.rule.take().ok_or_else(|| not_found(call))?;
    let rule = Arc::clone(matched.rule());
    context.set_rule(&rule);
    if call.kind == Kind::Mcp {
        caller.authorize_route(&rule)?; // The tool is not known yet.
    } else {
        caller.authorize(&rule, &call.peek.model)?;
    }
    if let (Kind::Model(endpoint), true) = (call.kind, caller.limits_models()) {
        let request = bound::bound_peeked(endpoint, &call.peek, &call.body, ImageRule::UNKNOWN);
        request.other_models().try_for_each(|model| caller.authorize(&rule, model))?;
    }
    let config = Arc::clone(ingress.config);
    let mut plan = Plan { terms: call.peek.terms, ..Plan::new(config, rule, caller) };
    let no_backend = |plan: &Plan| Refusal::NoBackend { route: plan.rule.route.to_string() };
    let destination = match matched {
        Matched::Model(endpoint, _) => {
            if matches!(endpoint, Endpoint::Responses | Endpoint::Compact | Endpoint::InputTokens) {
                Box::pin(items::expand(ingress, endpoint, &plan, call)).await?;
            }
            affinity::prepare(ingress.gateway, endpoint, &mut plan, call)?;
            Destination::Model(endpoint)
        }
        Matched::Object(_) => return Err(not_found(call)),
        Matched::Http(found) if call.kind == Kind::Mcp => {
            // Claims that authentication added as headers can select a rule of another kind.
            let Some(McpEndpoint::Servers(route)) = &found.rule.mcp else { return Err(not_found(call)) };
            let destination = Box::pin(mcp::read((ingress.gateway, route), &mut plan, call, context)).await?;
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

fn not_found(call: &Call) -> Refusal {
    match call.kind {
        Kind::Model(_) => Refusal::UnknownModel { model: call.peek.model.clone() },
        Kind::Http | Kind::Mcp | Kind::Object(_) => Refusal::UnknownPath { path: call.uri.path().to_owned() },
    }
}

/// Randomly decides whether this request falls to an invalid backend. Gateway API, `HTTPRouteRule.backendRefs`: an
/// invalid backend keeps its share of the requests, and those requests fail.
fn picks_invalid_backend(http: &HttpRule) -> bool {
    let weights: u32 = http.rule.candidates.iter().map(|candidate| candidate.weight).sum();
    http.invalid_weight > 0
        && rand::random_range(0..weights.saturating_add(http.invalid_weight)) < http.invalid_weight
}
