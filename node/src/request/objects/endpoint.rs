//! Serves the endpoints for stored objects. They call no model, so budgets and the ledger ignore them. They never take a
//! provider's ID.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use http::{Method, Response, StatusCode, header};
use serde_json::Value;
use tollgate_api::endpoint::Schema;
use tollgate_api::error::Malformed;
use tollgate_api::objects::routes::{self, Action, Route, Segment};
use tollgate_crds::{Candidate, Endpoint, ObjectIds, ObjectPolicy, Rule};
use tollgate_upstream::choice::{self, CandidateState, Readiness};
use tollgate_upstream::selection::InFlightGuard;

use super::access::{self, Grant};
use super::affinity::Affinity;
use super::ids::{self, Origin};
use super::scope::{OwnIds, Scope};
use super::upload::Upload;
use super::{background, list};
use crate::request::accept::classify::UpstreamTarget;
use crate::request::accept::{self, Accepted, Incoming, Ingress, Kind, MODEL_HEADER};
use crate::request::forward::account::{AccountClient, AccountRequest, Payload, TIMEOUT};
use crate::request::forward::send::PermitBody;
use crate::request::refusal::Refusal;
use crate::request::route::{Plan, Routed};
use crate::request::stream::relay::{ProxiedBody, Source, Unmetered};
use crate::request::stream::timeouts::Timeouts;
use crate::request::stream::{ResponseBody, filter};
use crate::request::translate::hop;
use crate::request::{admit, settle};
use crate::telemetry::context::RequestContext;

/// Query parameters that are not forwarded: the choice of a backend, and Azure's version, which the backend sets.
pub(super) const GATEWAY_PARAMETERS: [&str; 2] = ["model", "api-version"];

/// Whether the path names an object by one of the gateway's IDs.
pub(crate) fn has_gateway_id(route: &Route) -> bool {
    first_id(route).is_some_and(ids::is_gateway_id)
}

fn first_id(route: &Route) -> Option<&str> {
    route.segments.iter().find_map(|segment| if let Segment::Id(id) = segment { Some(&**id) } else { None })
}

/// Serves one request.
pub(crate) async fn serve(
    ingress @ Ingress { gateway, config, .. }: Ingress<'_>,
    incoming: Incoming,
    route: Route,
    context: &mut RequestContext,
) -> Result<Response<ResponseBody>, Refusal> {
    context.operation = "objects";
    let target = UpstreamTarget { kind: Kind::Object(usize::MAX), path_params: None, adapter: None };
    let mut accepted = accept::read(incoming, target, ingress, context).await?;
    let stored_at =
        first_id(&route).map(|id| gateway.cipher().decrypt(id).map(|(origin, _)| origin.account.backend));
    let is_suitable = |candidate: &Candidate| {
        routes::is_served(route.dialect, candidate.backend.schema)
            && stored_at
                .is_none_or(|backend| backend == Some(gateway.cipher().backend(&candidate.backend.name)))
    };
    let rules = access::rules_with(ingress, &accepted.host, is_suitable);
    let grants = access::grants(ingress, (&accepted, rules), context).await?;
    if grants.is_empty() {
        return Err(not_found(&route, None));
    }
    let _slot = gateway
        .slots
        .reserve()
        .map_err(|tollgate_ratelimit::Refused::Busy { limit }| Refusal::Busy { limit })?;
    let unread = accepted.unread_body.take().ok_or_else(|| not_found(&route, None))?;
    let (input, _memory) = match route.action {
        Action::List(max_limit) => return list::serve(ingress, (&route, max_limit), &grants).await,
        Action::Upload => (Input::Form(Upload::start(gateway, &accepted.headers, unread.body).await?), None),
        Action::Object | Action::Items | Action::Named | Action::Download => {
            if accepted.headers.contains_key(header::CONTENT_ENCODING) {
                return Err(Refusal::Malformed(Malformed::new(
                    "this endpoint takes only uncompressed bodies",
                )));
            }
            let (body, memory) = unread.read(gateway, config, accepted.listener).await?;
            (Input::Json(body), Some(memory))
        }
    };
    let call = Call::new(ingress, (&route, &accepted), grants, input)?;
    context.set_rule(&call.account.rule);
    context.begin_attempt(&call.account.rule, call.account.candidate, "");
    call.run(&accepted, context).await
}

enum Input {
    Json(Bytes),
    Form(Upload),
}

/// A request whose IDs have been checked and replaced.
struct Call<'a> {
    route: &'a Route,
    plan: Plan,
    scope: Scope,
    account: AccountClient,
    /// The origin of the object in the path, or of the new one.
    origin: Origin,
    segments: Vec<String>,
    query: Vec<(String, String)>,
    input: Input,
}

impl<'a> Call<'a> {
    fn new(
        ingress @ Ingress { gateway, config, .. }: Ingress<'_>,
        (route, accepted): (&'a Route, &Accepted),
        mut grants: Vec<Grant>,
        mut input: Input,
    ) -> Result<Self, Refusal> {
        let model = requested_model(&grants[0], &input).filter(|_| first_id(route).is_none());
        if let Some(model) = &model {
            keep_rule_of_model(ingress, (accepted, model), &mut grants);
        }
        let no_storage = || not_found(route, model.clone());
        // The scope that checks the request's IDs depends on the rule, and the rule on those IDs.
        let mut rules =
            grants.iter().enumerate().flat_map(|(at, grant)| grant.rules.iter().map(move |rule| (at, rule)));
        let (at, rule, candidate, key) = if let Some(id) = first_id(route) {
            let (at, rule) = rules.next().ok_or_else(no_storage)?;
            let (origin, _) = gateway.cipher().decrypt(id).ok_or_else(no_storage)?;
            (at, rule, candidate_of(ingress, rule, origin).ok_or_else(no_storage)?, origin.account.key)
        } else {
            let rules = rules.filter(|(_, rule)| rule.objects.ids != ObjectIds::Provider);
            let places = rules.filter_map(|(at, rule)| {
                let scope = Scope::new(gateway.cipher(), &grants[at].caller.consumer, rule.objects);
                let (rank, candidate, key) = place(ingress, (route, rule), scope, &input)?;
                Some((rank, (at, rule, candidate, key)))
            });
            places.min_by_key(|(rank, _)| *rank).ok_or_else(no_storage)?.1
        };
        let rule = Arc::clone(rule);
        let Grant { caller, headers, mut query, .. } = grants.swap_remove(at);
        let policy = ObjectPolicy { ids: ObjectIds::GatewayOnly, ..rule.objects };
        let mut scope = Scope::new(gateway.cipher(), &caller.consumer, policy);
        let (mut segments, mut origin) = (Vec::new(), None);
        for segment in &route.segments {
            segments.push(match segment {
                Segment::Text(text) => text.clone(),
                Segment::Id(id) => scope.open(id, None).map(|(found, id)| {
                    origin.get_or_insert(found);
                    id
                })?,
            });
        }
        query.retain(|(name, _)| !GATEWAY_PARAMETERS.contains(&name.as_str()));
        for (name, value) in query.iter_mut().filter(|(_, value)| ids::is_gateway_id(value)) {
            *value = scope.open(value, Some(name))?.1;
        }
        let origin = origin.unwrap_or_else(|| scope.new_origin(&rule.candidates[candidate], key));
        if let Input::Json(body) = &mut input {
            *body = scope.resolve(&normalize(route, body, || gateway.cipher().name_prefix(origin))?)?;
        }
        let plan = Plan { is_free: true, ..Plan::new(Arc::clone(config), Arc::clone(&rule), caller) };
        let account = AccountClient {
            gateway: Arc::clone(gateway),
            config: Arc::clone(config),
            rule,
            candidate,
            key,
            headers,
        };
        Ok(Self { route, plan, scope, account, origin, segments, query, input })
    }

    async fn run(
        self,
        accepted: &Accepted,
        context: &mut RequestContext,
    ) -> Result<Response<ResponseBody>, Refusal> {
        let Self { route, plan, scope, account, origin, segments, query, input } = self;
        let segments: Vec<&str> = segments.iter().map(String::as_str).collect();
        let request = |payload| AccountRequest {
            method: accepted.method.clone(),
            segments: &segments,
            query: &query,
            payload,
        };
        let sent = async {
            if let (&Method::DELETE, ["responses", id]) = (&accepted.method, &segments[..]) {
                background::wait_for_poller(&account, id).await?;
            }
            match input {
                Input::Json(body) => account.send(request(Payload::Json(body))).await,
                Input::Form(upload) => {
                    let prefix = account.gateway.cipher().name_prefix(origin);
                    upload.send(&prefix, |payload| account.send(request(payload))).await
                }
            }
        };
        let response = sent.await.map_err(|refusal| {
            let is_missing = matches!(refusal, Refusal::Upstream { status: StatusCode::NOT_FOUND, .. });
            if is_missing && segments.len() == 2 { not_found(route, None) } else { scope.hide_ids(refusal) }
        })?;
        let response = relay(
            response,
            (&account, route.action),
            Routed { gateway: &account.gateway, plan: &plan, accepted },
            context,
        )
        .await?;
        Ok(match route.action {
            Action::Download => response,
            Action::Items => filter::with_ids(response, scope.into_rewriter(origin, OwnIds::Unchanged)),
            Action::Object | Action::Named | Action::Upload | Action::List(_) => {
                filter::with_ids(response, scope.into_rewriter(origin, OwnIds::Stored))
            }
        })
    }
}

/// Streams events and files, and reads any other body whole.
async fn relay(
    response: Response<PermitBody>,
    (account, action): (&AccountClient, Action),
    routed: Routed<'_>,
    context: &mut RequestContext,
) -> Result<Response<ResponseBody>, Refusal> {
    let (mut head, upstream) = response.into_parts();
    head.headers =
        hop::client_visible(&head.headers).map(|(name, value)| (name.clone(), value.clone())).collect();
    let is_stream = filter::is_event_stream(&head.headers);
    let body = if is_stream || action == Action::Download {
        // A model may reason for a long time without an event.
        let timeouts = Timeouts::new(None, Some(TIMEOUT * 5), Instant::now());
        Unmetered::Stream(Source::Http(Box::new(ProxiedBody {
            upstream,
            timeouts,
            _in_flight: InFlightGuard::default(),
        })))
    } else {
        Unmetered::Complete(account.collect(upstream).await?)
    };
    let mut response = Response::new(body);
    (*response.status_mut(), *response.headers_mut()) = (head.status, head.headers);
    settle::unmetered(Ok(response), admit::reserve(routed, context).await?, context)
}

fn not_found(route: &Route, model: Option<String>) -> Refusal {
    let no_storage = || Refusal::NoStorage { collection: route.collection, model };
    first_id(route).map_or_else(no_storage, |id| Refusal::unknown_object(id, None))
}

/// The model whose backend should store a new object. Envoy AI Gateway's clients send a form field or a parameter.
fn requested_model(grant: &Grant, input: &Input) -> Option<String> {
    let in_form = if let Input::Form(upload) = input { upload.model() } else { None };
    let in_query = grant.query.iter().find(|(name, _)| name == "model").map(|(_, model)| model.as_str());
    let model = in_form.or(in_query).or_else(|| grant.headers.get(MODEL_HEADER)?.to_str().ok())?;
    Some(model.chars().take(accept::MAX_MODEL_BYTES).collect())
}

fn keep_rule_of_model(ingress: Ingress<'_>, (accepted, model): (&Accepted, &str), grants: &mut [Grant]) {
    for Grant { caller, headers, rules, .. } in grants {
        let routes = &ingress.config.snapshot.routes;
        let found = ingress
            .listener
            .and_then(|id| routes.find_including_protected(id, &accepted.host, model, headers));
        rules.retain(|rule| {
            found.is_some_and(|found| Arc::ptr_eq(found, rule)) && caller.authorize(rule, model).is_ok()
        });
    }
}

fn candidate_of(ingress: Ingress<'_>, rule: &Rule, origin: Origin) -> Option<usize> {
    let id = |candidate: &Candidate| ingress.gateway.cipher().backend(&candidate.backend.name);
    rule.candidates.iter().position(|candidate| id(candidate) == origin.account.backend)
}

/// How well a rule suits a new object, best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// It has the account of an object that the new one refers to.
    HasReference,
    /// Most OpenAI-compatible servers store nothing.
    FirstParty,
    Compatible,
}

/// The candidate and the key at which a rule stores a new object. Health and distance are ignored, so that all nodes
/// keep an owner's objects in one account.
fn place(
    ingress: Ingress<'_>,
    (route, rule): (&Route, &Rule),
    mut scope: Scope,
    input: &Input,
) -> Option<(Rank, usize, u32)> {
    if let Input::Json(body) = input
        && scope.resolve(body).is_ok()
        && let Some(pin) = scope.pin
        && let Some(candidate) = candidate_of(
            ingress,
            rule,
            Origin { account: pin.account, owner: scope.new_owner(), has_unowned: false },
        )
    {
        return Some((Rank::HasReference, candidate, pin.account.key));
    }
    let session = scope.new_owner().session();
    let states = rule.candidates.iter().enumerate().map(|(index, candidate)| {
        let is_eligible =
            routes::is_served(route.dialect, candidate.backend.schema) && !candidate.is_context_fallback;
        let state = CandidateState {
            priority: candidate.priority,
            distance: tollgate_crds::Distance::default(),
            weight: if is_eligible { candidate.weight } else { 0 },
            readiness: Readiness::Ready,
            tried: false,
            session_draw: None,
        };
        Affinity::of_session(session).apply(index, candidate, state)
    });
    let index = choice::next(states, 0)?;
    let candidate = &rule.candidates[index];
    let keys = ingress.config.upstream(candidate)?.auth.keys.iter().flat_map(|keys| keys.numbers());
    let key = keys.min_by_key(|number| choice::session_draw(session, number.to_le_bytes())).unwrap_or(0);
    let is_own_host = |endpoint: &Endpoint| matches!(endpoint, Endpoint::Host { host, .. } if host.ends_with("api.openai.com") || host == "api.anthropic.com");
    let is_first_party = candidate.backend.schema == Schema::AzureOpenAi
        || candidate.backend.endpoints.iter().any(is_own_host);
    Some((if is_first_party { Rank::FirstParty } else { Rank::Compatible }, index, key))
}

/// Checks that a body is JSON, and marks the name of an object that is listed with its owner.
fn normalize(route: &Route, body: &Bytes, name_prefix: impl Fn() -> String) -> Result<Bytes, Refusal> {
    let is_new = route.action == Action::Named && first_id(route).is_none();
    if body.is_empty() && !is_new {
        return Ok(Bytes::new());
    }
    let parsed =
        serde_json::from_slice::<serde_json::Map<String, Value>>(if body.is_empty() { b"{}" } else { body });
    let mut object = parsed.map_err(|error| {
        Refusal::Malformed(Malformed::new(format!("the body is not a JSON object: {error}")))
    })?;
    if route.action != Action::Named || !(is_new || object.contains_key("name")) {
        return Ok(body.clone());
    }
    let name = name_prefix() + object.get("name").and_then(Value::as_str).unwrap_or_default();
    object.insert("name".to_owned(), name.into());
    Ok(Value::Object(object).to_string().into())
}
