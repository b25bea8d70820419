//! Route: finds the rule that serves a call, and the account that has its stored objects.

mod affinity;
mod items;
pub mod path;
pub(crate) mod placement;

use std::sync::Arc;

use tollgate_api::endpoint::Endpoint;
use tollgate_config::ActiveConfig;
use tollgate_crds::{HttpMatchInput, HttpRule, McpEndpoint, Protocol};
use tollgate_runtime::compute::Effort;

use crate::call::caller::Caller;
use crate::call::kind::{Kind, Step};
use crate::call::plan::{Matched, Plan};
use crate::call::{Call, Ingress};
use crate::refusal::Refusal;

/// Finds the rule for a request. Authenticate the client before using it.
pub(crate) fn find(config: &ActiveConfig, call: &Call) -> Option<Matched> {
    let Call { kind, host, listener, model, method, uri, headers, .. } = call;
    let listener = (*listener)?;
    // The call already names its rule, as those for stored objects do.
    if let Some(index) = call.rule {
        return config.snapshot.routes.rules().get(index).cloned().map(Matched::Object);
    }
    if kind.endpoint().is_some() {
        let rule = config.snapshot.routes.find_including_protected(listener, host, model.name(), headers)?;
        return Some(Matched::Model(Arc::clone(rule)));
    }

    let query = uri.query().unwrap_or_default();
    let find = |path: &str| {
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
    if let Some(decoded) = path::decode_slashes(uri.path()) {
        let is_same_rule = find(&decoded).is_some_and(|other| Arc::ptr_eq(&other.rule, &found.rule));
        if !is_same_rule {
            return None;
        }
    }
    Some(Matched::Http(found))
}

/// Builds the plan from the rule that the caller was authorized for.
pub(crate) async fn plan(
    ingress: Ingress<'_>,
    caller: Caller,
    matched: &Matched,
    call: &mut Call,
) -> Result<Plan, Refusal> {
    let config = Arc::clone(ingress.config);
    let rule = Arc::clone(matched.rule());
    let mut plan = Plan { terms: call.peek.terms, ..Plan::new(config, rule, caller) };
    if let Some(endpoint) = call.kind.endpoint() {
        // A multipart form contains its files, so it has no IDs of stored objects.
        let has_ids = call.kind.passes(Step::ObjectIds) && call.peek.form.is_none();
        // These APIs can refer to earlier items and turns by ID.
        if has_ids && matches!(endpoint, Endpoint::Responses | Endpoint::Compact | Endpoint::InputTokens) {
            Box::pin(items::expand(ingress, endpoint, &mut plan, call)).await?;
        }
        let owner = call.memory.owner();
        let bytes = call.body.len();
        let search_body = || {
            affinity::keep_session(ingress.gateway, endpoint, &mut plan, call);
            affinity::prefer_forceable(endpoint, &mut plan, call);
            if has_ids {
                affinity::resolve_objects(ingress.gateway, endpoint, &mut plan, call)
            } else {
                Ok(())
            }
        };
        owner.run_sized(Effort::Skim, bytes, search_body).await?;
    }

    let has_backend = match matched {
        // Check that the rule is still an MCP endpoint. Authentication may have added JWT claims as headers, which can
        // select a rule of another kind.
        Matched::Http(found) if call.kind == Kind::McpMessage => {
            let is_endpoint = matches!(found.rule.mcp, Some(McpEndpoint::Servers(_)));
            return if is_endpoint { Ok(plan) } else { Err(not_found(call)) };
        }
        // A redirect needs no backend.
        Matched::Http(found) if found.rule.redirect.is_some() => true,
        Matched::Http(found) if picks_invalid_backend(&found.rule) => false,
        Matched::Http(_) | Matched::Model(_) | Matched::Object(_) => !plan.rule.candidates.is_empty(),
    };
    if has_backend { Ok(plan) } else { Err(Refusal::NoBackend { route: plan.rule.route.to_string() }) }
}

/// The refusal for a call that no rule matches.
pub(crate) fn not_found(call: &Call) -> Refusal {
    let lacks_http_listener = call.listener.is_none() && call.inbound_port.protocol == Protocol::Http;
    match call.kind.endpoint() {
        Some(_) if lacks_http_listener => Refusal::NoHttpListener { model: call.model.name().to_owned() },
        Some(_) => Refusal::UnknownModel { model: call.model.name().to_owned() },
        None => Refusal::UnknownPath { path: call.uri.path().to_owned() },
    }
}

/// Randomly decides whether this request falls to an invalid backend. Gateway API, `HTTPRouteRule.backendRefs`: an
/// invalid backend keeps its share of the requests, and those requests fail.
fn picks_invalid_backend(http: &HttpRule) -> bool {
    let weights: u32 = http.rule.candidates.iter().map(|candidate| candidate.weight).sum();
    http.invalid_weight > 0
        && rand::random_range(0..weights.saturating_add(http.invalid_weight)) < http.invalid_weight
}
