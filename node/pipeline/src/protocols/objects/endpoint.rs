//! Serves the endpoints for stored objects. They call no model, so budgets and the ledger ignore them, except for the
//! creation of a batch. They never take a provider's ID.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode, header};
use tollgate_api::error::Malformed;
use tollgate_api::objects::routes::{Action, Route, Segment};
use tollgate_api::objects::{fields, names};
use tollgate_crds::{Candidate, ObjectIds, ObjectPolicy};
use tollgate_telemetry::context::RequestContext;
use tollgate_upstream::selection::InFlightGuard;

use super::upload::Upload;
use super::{batch, list, placement, resumable};
use crate::call::kind::Kind;
use crate::call::plan::{Plan, Routed};
use crate::call::response::PermitBody;
use crate::call::{Call, Incoming, Ingress};
use crate::detach::detach;
use crate::driver::grants::{self, Grant};
use crate::headers::hop;
use crate::jobs::deletion;
use crate::objects::ids::{self, Origin};
use crate::objects::scope::{OwnIds, Scope};
use crate::objects::{self, api};
use crate::protocols::json;
use crate::protocols::model::UpstreamTarget;
use crate::refusal::Refusal;
use crate::relay::unmetered::{ProxiedBody, Source, Unmetered};
use crate::relay::{ResponseBody, filter, respond};
use crate::send::account::{AccountClient, AccountRequest, Payload, TIMEOUT};
use crate::timeouts::Timeouts;
use crate::{accept, admit};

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
    let mut call = accept::read(incoming, target, ingress, context).await?;
    let stored_at =
        first_id(&route).map(|id| gateway.cipher().decrypt(id).map(|(origin, _)| origin.account.backend));
    let is_suitable = |candidate: &Candidate| {
        api(&candidate.backend).serves(route.dialect)
            && stored_at
                .is_none_or(|backend| backend == Some(gateway.cipher().backend(&candidate.backend.name)))
    };
    let mut rules = grants::rules_with(ingress, &call.host, is_suitable);
    grants::remove_other_tenants(ingress, (&call, stored_at.flatten()), &mut rules).await;
    let _slot = gateway
        .slots
        .reserve()
        .map_err(|tollgate_ratelimit::Refused::Busy { limit }| Refusal::Busy { limit })?;
    if route.action == Action::ContinueUpload {
        return resumable::proceed(ingress, (first_id(&route).unwrap_or_default(), &rules), call, context)
            .await;
    }
    let mut grants = grants::grants(ingress, (&call, rules), context).await?;
    if grants.is_empty() {
        let missing = Box::pin(grants::missing_backend(ingress, &call, first_id(&route))).await;
        return Err(missing.unwrap_or_else(|| not_found(&route, None)));
    }
    let unread = call.unread_body.take().ok_or_else(|| not_found(&route, None))?;
    let (mut input, _memory) = match route.action {
        Action::List(max_limit) => {
            placement::keep_rule_of_model(ingress, (&call, None), &mut grants);
            return list::serve(ingress, (&route, max_limit), &grants, &resumable::base_url(&call)).await;
        }
        Action::Upload => (Input::Form(Upload::start(gateway, &call.headers, unread.body).await?), None),
        Action::Object
        | Action::Items
        | Action::Named
        | Action::StartUpload
        | Action::ContinueUpload
        | Action::CreateBatch
        | Action::Batch
        | Action::Download => {
            if call.headers.contains_key(header::CONTENT_ENCODING) {
                return Err(Refusal::Malformed(Malformed::new(
                    "this endpoint takes only uncompressed bodies",
                )));
            }
            let (body, memory) = unread.read(gateway, config, call.listener).await?;
            (Input::Json(body), Some(memory))
        }
    };
    let request = ObjectRequest::new(ingress, (&route, &call), grants, &mut input)?;
    context.set_rule(&request.account.rule);
    context.begin_attempt(&request.account.rule, request.account.candidate, "");
    if matches!(route.action, Action::CreateBatch | Action::Batch) {
        return Box::pin(request.run_batch((ingress, input), &call, context)).await;
    }
    request.run(input, &call, context).await
}

enum Input {
    Json(Bytes),
    Form(Upload),
}

/// A request whose IDs have been checked and replaced.
struct ObjectRequest<'a> {
    route: &'a Route,
    plan: Plan,
    scope: Scope,
    account: AccountClient,
    /// The origin of the object in the path, or of the new one.
    origin: Origin,
    segments: Vec<String>,
    query: Vec<(String, String)>,
}

impl<'a> ObjectRequest<'a> {
    fn new(
        ingress @ Ingress { gateway, config, .. }: Ingress<'_>,
        (route, call): (&'a Route, &Call),
        mut grants: Vec<Grant>,
        input: &mut Input,
    ) -> Result<Self, Refusal> {
        let (at, rule, candidate, key) = if let Some(id) = first_id(route) {
            let (rule, stored) =
                (&grants[0].rules[0], gateway.cipher().decrypt(id).map(|(origin, _)| origin.account));
            let found = stored
                .and_then(|account| Some((objects::candidate_of(gateway, rule, account)?, account.key)));
            let (candidate, key) = found.ok_or_else(|| not_found(route, None))?;
            (0, rule, candidate, key)
        } else {
            let (model, body) = match &*input {
                Input::Form(upload) => (upload.model().map(str::to_owned), Bytes::new()),
                Input::Json(body) if route.action == Action::CreateBatch => {
                    (batch::model(route, body)?, body.clone())
                }
                Input::Json(body) => (None, body.clone()),
            };
            let model = placement::keep_rule_of_model(ingress, (call, model.as_deref()), &mut grants);
            placement::of_new(ingress, (route.dialect, &body), &grants)
                .ok_or_else(|| not_found(route, model))?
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
        if let Input::Json(body) = input {
            *body = scope.resolve(&normalize(route, body, &gateway.cipher().name_prefix(origin))?)?;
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
        Ok(Self { route, plan, scope, account, origin, segments, query })
    }

    /// Sends the request to the account.
    async fn send(&self, method: &Method, input: Input) -> Result<Response<PermitBody>, Refusal> {
        let Self { route, scope, account, origin, segments, query, .. } = self;
        let segments: Vec<&str> = segments.iter().map(String::as_str).collect();
        let request =
            |payload| AccountRequest { method: method.clone(), segments: &segments, query, payload };
        let mut cancelled = None;
        let sent = async {
            if method == Method::DELETE {
                Box::pin(deletion::prepare(account, *origin, &segments)).await?;
            } else if let ["responses", id, "cancel"] = segments[..] {
                cancelled = Box::pin(deletion::prepare_cancellation(account, *origin, id)).await;
            }
            match input {
                Input::Json(body) => account.send(request(Payload::Json(body))).await,
                Input::Form(mut upload) => {
                    if account.is_azure() {
                        upload.add_content_type();
                    }
                    let prefix = account.gateway.cipher().name_prefix(*origin);
                    upload.send(&prefix, |payload| account.send(request(payload))).await
                }
            }
        };
        let sent = sent.await;
        // Its cost may be estimated from the time until it is settled, so it does not wait for the next poll.
        if let Some(job) = cancelled {
            detach(async move { drop(job.settle_if_ended().await) });
        }
        sent.map_err(|refusal| {
            let is_missing = matches!(refusal, Refusal::Upstream { status: StatusCode::NOT_FOUND, .. });
            if is_missing && first_id(route).is_some() && segments.len() == 2 {
                not_found(route, None)
            } else {
                scope.explain(refusal)
            }
        })
    }

    async fn run_batch(
        self,
        (ingress, input): (Ingress<'_>, Input),
        call: &Call,
        context: &mut RequestContext,
    ) -> Result<Response<ResponseBody>, Refusal> {
        let Self { route, scope, account, origin, .. } = &self;
        let batch = match input {
            Input::Json(body) if route.action == Action::CreateBatch => {
                let new = batch::NewBatch { route, call, account, scope, origin: *origin, body };
                new.create(ingress, context).await.map_err(|refusal| scope.explain(refusal))?
            }
            Input::Json(_) | Input::Form(_) => {
                account.collect_batch(self.send(&call.method, input).await?.into_body()).await?
            }
        };
        Ok(json(batch::present(
            &batch,
            (ingress.gateway.cipher(), scope.clone()),
            *origin,
            &resumable::base_url(call),
        )))
    }

    async fn run(
        self,
        input: Input,
        call: &Call,
        context: &mut RequestContext,
    ) -> Result<Response<ResponseBody>, Refusal> {
        let response = self.send(&call.method, input).await?;
        let Self { route, plan, scope, account, origin, .. } = self;
        let mut response = relay(
            response,
            (&account, route.action),
            Routed { gateway: &account.gateway, plan: &plan, call },
            context,
        )
        .await?;
        rewrite_file_name(response.headers_mut(), &account.gateway.cipher().name_prefix(origin));
        resumable::rewrite_url(response.headers_mut(), (&account.gateway, call), origin);
        Ok(match route.action {
            Action::Download => response,
            Action::Items => filter::with_ids(response, scope.into_rewriter(origin, OwnIds::Unchanged)),
            Action::Object
            | Action::Named
            | Action::Upload
            | Action::StartUpload
            | Action::ContinueUpload
            | Action::CreateBatch
            | Action::Batch
            | Action::List(_) => filter::with_ids(response, scope.into_rewriter(origin, OwnIds::Stored)),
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
    respond::unmetered(Ok(response), admit::reserve(routed, context).await?, context)
}

fn not_found(route: &Route, model: Option<String>) -> Refusal {
    let no_storage = || Refusal::NoStorage { collection: route.collection, model };
    first_id(route).map_or_else(no_storage, |id| Refusal::unknown_object(id, None))
}

/// Checks that a body is JSON, and marks the name of an object that is listed with its owner.
fn normalize(route: &Route, body: &Bytes, name_prefix: &str) -> Result<Bytes, Refusal> {
    let is_new = first_id(route).is_none();
    let result = if route.action == Action::StartUpload {
        names::mark_upload(body, name_prefix)
    } else if route.action == Action::Named && (is_new || fields::has_member(body, "name")) {
        names::mark(body, "name", name_prefix)
    } else if route.action == Action::CreateBatch {
        Ok(body.clone())
    } else {
        names::parse(body).map(|_| body.clone())
    };
    result.map_err(Refusal::Malformed)
}

/// Removes the owner's prefix from the name of a downloaded file.
fn rewrite_file_name(headers: &mut HeaderMap, prefix: &str) {
    let value = headers.remove(header::CONTENT_DISPOSITION);
    let text = value.map(|value| String::from_utf8_lossy(value.as_bytes()).replace(prefix, ""));
    headers.extend(
        text.and_then(|text| HeaderValue::try_from(text).ok())
            .map(|value| (header::CONTENT_DISPOSITION, value)),
    );
}
