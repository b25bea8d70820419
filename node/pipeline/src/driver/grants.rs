//! Finds the rules through which a client may reach stored objects. Such a request names no model, so it may use any rule
//! that has the right backend and whose authentication it passes.

use std::borrow::Cow;
use std::sync::Arc;

use http::HeaderMap;
use tollgate_crds::{Candidate, ObjectPolicy, Rule, Snapshot};
use tollgate_identity::consumer::Consumer;
use tollgate_telemetry::context::RequestContext;

use crate::call::caller::Caller;
use crate::call::kind::Kind;
use crate::call::{Call, Ingress, MODEL_HEADER};
use crate::objects::ids::BackendId;
use crate::objects::scope::Scope;
use crate::refusal::Refusal;
use crate::{authenticate, objects};

/// A client that passed one way of authentication, and the rules that it may then use.
pub(crate) struct Grant {
    pub caller: Caller,
    /// The request's headers without the client's credentials.
    pub headers: HeaderMap,
    /// The query string without the client's credentials.
    pub(crate) query: Vec<(String, String)>,
    /// In order of precedence. Never empty.
    pub rules: Vec<Arc<Rule>>,
}

/// Authenticates the client for `rules`, once per SecurityPolicy and namespace. The result is empty if the client is
/// known, but may use none of them.
pub(crate) async fn grants(
    ingress @ Ingress { gateway, config, listener }: Ingress<'_>,
    (call, mut rules): (&Call, Vec<Arc<Rule>>),
    context: &mut RequestContext,
) -> Result<Vec<Grant>, Refusal> {
    let mut grants = Vec::new();
    let mut refusal = None;
    while let Some((first, listener)) = rules.first().cloned().zip(listener) {
        let scope = |rule: &Rule| (rule.access.as_ref().map(Arc::as_ptr), rule.route.namespace.clone());
        let mut group: Vec<_> = rules.extract_if(.., |rule| scope(rule) == scope(&first)).collect();
        let mut request = call.without_body(gateway);
        request.kind = Kind::Object(first.index);
        let caller = match authenticate::caller(gateway, config, &mut request, context).await {
            Ok(caller) => caller,
            Err(error) => {
                refusal.get_or_insert(error);
                continue;
            }
        };
        // Authentication sets and removes the headers that stand for claims, so conditions are checked after it.
        let matching = config.snapshot.routes.rules_of_host(listener, &request.host, Some(&request.headers));
        let matching: hashbrown::HashSet<usize> = matching.iter().map(|rule| rule.index).collect();
        group.retain(|rule| matching.contains(&rule.index) && may_use(&caller, rule));
        let query =
            form_urlencoded::parse(request.uri.query().unwrap_or_default().as_bytes()).into_owned().collect();
        grants.extend((!group.is_empty()).then_some(Grant {
            caller,
            headers: request.headers,
            query,
            rules: group,
        }));
    }
    if grants.is_empty() {
        authenticate::authenticate_for_listener(ingress, (&call.headers, &call.uri), None).await?;
        // A refusal by one rule would tell a known client that the object exists.
        if let Some(
            refusal @ (Refusal::ExternalAuthFailed { .. }
            | Refusal::ExternalAuthDenied { .. }
            | Refusal::JwksUnavailable { .. }),
        ) = refusal
        {
            return Err(refusal);
        }
    }
    Ok(grants)
}

/// The error for a client's own object if no rule has its backend. A 404 would make the client give the object up, although
/// the cause may be a mistake in the configuration.
pub(crate) async fn missing_backend(
    ingress @ Ingress { gateway, config, .. }: Ingress<'_>,
    call: &Call,
    id: Option<&str>,
) -> Option<Refusal> {
    let identity =
        authenticate::authenticate_for_listener(ingress, (&call.headers, &call.uri), None).await.ok()?;
    let consumer = identity.map_or(Consumer::Anonymous, |record| Consumer::Authenticated(record.consumer));
    let (origin, _) =
        Scope::new(gateway.cipher(), &consumer, ObjectPolicy::default()).open(id?, None).ok()?;
    let is_routed = config
        .snapshot
        .routes
        .rules()
        .iter()
        .any(|rule| objects::candidate_of(gateway, rule, origin.account).is_some());
    let reason = "no route has it any more; contact the gateway operator";
    (!is_routed).then(|| Refusal::Unreachable { backend: "of this object".to_owned(), reason })
}

/// The rules of the request's host that have a suitable candidate.
pub(crate) fn rules_with(
    Ingress { config, listener, .. }: Ingress<'_>,
    host: &str,
    is_suitable: impl Fn(&Candidate) -> bool,
) -> Vec<Arc<Rule>> {
    let mut rules =
        listener.map(|id| config.snapshot.routes.rules_of_host(id, host, None)).unwrap_or_default();
    rules.retain(|rule| rule.candidates.iter().any(&is_suitable));
    rules
}

/// Removes the rules of other tenants, whose backends and authorization services must not get a client's files or
/// credentials unless the client chooses them: by a model, or by an object that is stored there.
pub(crate) async fn remove_other_tenants(
    ingress @ Ingress { gateway, config, listener }: Ingress<'_>,
    (call, stored_at): (&Call, Option<BackendId>),
    rules: &mut Vec<Arc<Rule>>,
) {
    let Snapshot { tenants, routes, .. } = &config.snapshot;
    if !rules.iter().any(|rule| tenants.has_route(&rule.route)) {
        return;
    }
    let identity = authenticate::authenticate_for_listener(ingress, (&call.headers, &call.uri), None).await;
    let tenant = identity.ok().flatten().map(|record| record.consumer).filter(|consumer| consumer.is_tenant);
    let of_model = named_model(call).zip(listener).and_then(|(model, listener)| {
        routes.find_including_protected(listener, &call.host, &model, &call.headers)
    });
    rules.retain(|rule| {
        let namespace = &rule.route.namespace;
        let has_object = |Candidate { backend, .. }: &Candidate| {
            backend.name.namespace == *namespace && stored_at == Some(gateway.cipher().backend(&backend.name))
        };
        !tenants.has_route(&rule.route)
            || tenant.as_ref().is_some_and(|tenant| tenant.name.namespace == *namespace)
            || of_model.is_some_and(|of_model| Arc::ptr_eq(of_model, rule))
            || rule.candidates.iter().any(has_object)
    });
}

/// The model in the query string or in the routing header.
pub(crate) fn named_model(call: &Call) -> Option<Cow<'_, str>> {
    let mut pairs = form_urlencoded::parse(call.uri.query().unwrap_or_default().as_bytes());
    let in_query = pairs.find(|(name, _)| name == "model").map(|(_, model)| model);
    in_query.or_else(|| call.headers.get(MODEL_HEADER)?.to_str().ok().map(Cow::Borrowed))
}

fn may_use(caller: &Caller, rule: &Rule) -> bool {
    let allows = |model: &String| caller.authorize(rule, model).is_ok();
    caller.authorize_route(rule).is_ok() && (rule.any_model || rule.models.iter().any(allows))
}
