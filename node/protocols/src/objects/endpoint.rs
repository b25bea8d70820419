//! Serves the endpoints for objects that providers store, such as files and batches.
//!
//! An object lives in one provider *account*: a backend with one of its API keys. Clients never see the provider's ID.
//! They get a gateway ID, which encrypts that ID and the object's *origin*: its owner and account. `serve`
//! authenticates the client, finds the account, replaces the IDs in the request (with a `Scope`), forwards the request,
//! and replaces the IDs in the response.
//!
//! A *grant* is the client's identity with the rules that it may use, and a *candidate* is one of a rule's backends.
//! A `Route` here is the parsed URL path, not a configured route.

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode, header};
use tollgate_api::error::Malformed;
use tollgate_api::objects::routes::{Action, Route, Segment};
use tollgate_api::objects::{fields, names, turns};
use tollgate_crds::{Candidate, ObjectIds, ObjectPolicy};
use tollgate_pipeline::call::headers::hop;
use tollgate_pipeline::call::kind::Kind;
use tollgate_pipeline::call::response::PermitBody;
use tollgate_pipeline::call::{Call, Incoming, Ingress};
use tollgate_pipeline::driver::{Admitted, Authorized, Upload, Wanted};
use tollgate_pipeline::jobs::deletion;
use tollgate_pipeline::refusal::Refusal;
use tollgate_pipeline::relay::filter;
use tollgate_pipeline::state::gateway::Gateway;
use tollgate_pipeline::state::objects::ids::{self, Origin};
use tollgate_pipeline::state::objects::scope::{OwnIds, Scope};
use tollgate_pipeline::state::objects::{self, api};
use tollgate_pipeline::{AccountClient, AccountRequest, Checked, Payload, ResponseBody, TIMEOUT, Unmetered};
use tollgate_runtime::compute::Effort;
use tollgate_telemetry::context::RequestContext;

use super::list::{self, Listing};
use super::placement::{self, Place};
use super::{batch, resumable};
use crate::json;
use crate::objects::batch::Viewer;

/// Query parameters that are not forwarded: the choice of a backend, and Azure's version, which the backend sets.
const GATEWAY_PARAMETERS: [&str; 2] = ["model", "api-version"];
/// The idle timeout of a streamed response is this many times `TIMEOUT`, because a model may reason for a long time
/// without an event.
const STREAM_TIMEOUT_FACTOR: u32 = 5;

/// Whether the path names an object by one of the gateway's IDs.
pub fn has_gateway_id(route: &Route) -> bool {
    first_id(route).is_some_and(|id| ids::is_gateway_id(id) || turns::is_kept(id))
}

/// The query parameters that are forwarded. The client's credentials are not among them.
pub(super) fn query_of(grant: &Authorized) -> Vec<(String, String)> {
    let pairs = form_urlencoded::parse(grant.call().uri.query().unwrap_or_default().as_bytes());
    pairs.into_owned().filter(|(name, _)| !GATEWAY_PARAMETERS.contains(&name.as_str())).collect()
}

/// The first object ID in the path.
fn first_id(route: &Route) -> Option<&str> {
    route.segments.iter().find_map(|segment| if let Segment::Id(id) = segment { Some(&**id) } else { None })
}

/// Serves one request.
pub async fn serve(
    ingress @ Ingress { gateway, .. }: Ingress<'_>,
    incoming: Incoming,
    route: Route,
    context: &mut RequestContext,
) -> Result<Checked<Response<ResponseBody>>, Refusal> {
    context.operation = "objects";
    let kind = kind_of(&route, incoming.request.method());
    let mut call = Call::new(ingress, incoming, kind);
    if route.action == Action::ContinueUpload {
        return resumable::proceed(ingress, first_id(&route).unwrap_or_default(), call, context).await;
    }

    let id = first_id(&route);
    // A response that the gateway stores in place of its provider is deleted without a call to a backend.
    if let Some(id) = id
        && turns::is_kept(id)
        && route.collection == "responses"
        && call.method == Method::DELETE
    {
        return Box::pin(super::kept::delete(ingress, call, id, context)).await;
    }
    let stored_at = id.and_then(|id| gateway.cipher().decrypt(id)).map(|(origin, _)| origin.account.backend);
    // A backend must have the API, and must be the one that stores the object if the path names one. If the ID cannot
    // be decrypted, no backend is suitable.
    let is_suitable = |candidate: &Candidate| {
        api(&candidate.backend).serves(route.dialect)
            && (id.is_none() || stored_at == Some(gateway.cipher().backend(&candidate.backend.name)))
    };
    let wanted = Wanted { is_suitable: &is_suitable, stored_at };
    let mut grants = ingress.grants(&mut call, wanted, context).await?;
    if grants.is_empty() {
        let missing = Box::pin(placement::missing_backend(ingress, &call, id)).await;
        return Err(missing.unwrap_or_else(|| not_found(&route, None)));
    }

    let input = match route.action {
        Action::List(max_limit) => {
            placement::restrict_to_model(ingress, &call, None, &mut grants);
            let listing = Listing { route: &route, max_limit, base_url: &call.base_url() };
            return list::serve(ingress, listing, grants, context).await;
        }
        Action::Upload => {
            let body = call.take_body()?;
            Input::Form(Upload::start(gateway, &call.headers, body).await?)
        }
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
            ingress.read_body(&mut call).await?;
            // Count the memory for a copy of the body, in which the IDs and names are replaced. A new batch's lines are
            // copied once more.
            let copies = if route.action == Action::CreateBatch { 2 } else { 1 };
            call.memory.grow(call.body.len() * copies)?;
            Input::Json(std::mem::take(&mut call.body))
        }
    };

    // Choose the account, pass the body through the Guardrails, and translate the IDs.
    let owner = call.memory.owner();
    let json_bytes = if let Input::Json(body) = &input { body.len() } else { 0 };
    let find = || find_place(ingress, &route, &call, &mut grants, &input);
    let place = owner.run_sized(Effort::Parse, json_bytes, find).await?;
    let mut grant = grants.swap_remove(place.grant);
    grant.select(place.rule, place.candidate);
    let mut input = match input {
        Input::Json(body) => CheckedInput::Json(grant.check_json(body, context).await?),
        Input::Form(upload) => CheckedInput::Form(upload.check(&call.headers, &mut grant, context).await?),
    };
    let resolve = || Resolved::new(gateway, &route, &grant, place, &mut input);
    let target = owner.run_sized(Effort::Parse, json_bytes, resolve).await?;

    let admitted = grant.admit(context).await?;
    let request =
        ObjectRequest { route: &route, call: &call, account: admitted.account(place.key, context), target };
    if matches!(route.action, Action::CreateBatch | Action::Batch) {
        return Box::pin(request.run_batch(ingress, admitted, input, context)).await;
    }
    request.run(admitted, input, context).await
}

/// Classifies a request for authorization. Cancelling and deleting count as reading.
fn kind_of(route: &Route, method: &Method) -> Kind {
    let is_cancel = matches!(route.segments.last(), Some(Segment::Text(last)) if last.ends_with("cancel"));
    if route.action == Action::CreateBatch {
        Kind::NewBatch
    } else if is_cancel || [Method::GET, Method::HEAD, Method::DELETE].contains(method) {
        Kind::ObjectRead
    } else {
        Kind::ObjectWrite
    }
}

/// Finds the account of the object in the path, or chooses one for a new object.
fn find_place(
    ingress: Ingress<'_>,
    route: &Route,
    call: &Call,
    grants: &mut [Authorized],
    input: &Input,
) -> Result<Place, Refusal> {
    if let Some(id) = first_id(route) {
        let cipher = ingress.gateway.cipher();
        let place = cipher.decrypt(id).and_then(|(Origin { account, .. }, _)| {
            // Every granted rule has the object's backend, so the first one will do.
            let candidate = objects::candidate_of(cipher, grants[0].rule(), account)?;
            Some(Place { grant: 0, rule: 0, candidate, key: account.key })
        });
        return place.ok_or_else(|| not_found(route, None));
    }

    let (model, body) = match input {
        Input::Form(upload) => (upload.model().map(str::to_owned), Bytes::new()),
        Input::Json(body) if route.action == Action::CreateBatch => {
            (batch::model(route, body)?, body.clone())
        }
        Input::Json(body) => (None, body.clone()),
    };
    let model = placement::restrict_to_model(ingress, call, model.as_deref(), grants);
    placement::choose_for_new_object(ingress, route.dialect, &body, grants)
        .ok_or_else(|| not_found(route, model))
}

/// The body of a request.
enum Input {
    Json(Bytes),
    Form(Upload),
}

/// The body after it has passed the Guardrails.
enum CheckedInput {
    Json(Checked<Bytes>),
    Form(Checked<Upload>),
}

/// The path and the query of a request, with the provider's IDs.
struct Resolved {
    scope: Scope,
    /// The origin of the object in the path, or of the new one.
    origin: Origin,
    segments: Vec<String>,
    query: Vec<(String, String)>,
}

/// An admitted request.
struct ObjectRequest<'a> {
    route: &'a Route,
    call: &'a Call,
    account: AccountClient,
    target: Resolved,
}

impl Resolved {
    /// Checks and replaces the IDs in the path, the query and `input`.
    fn new(
        gateway: &Gateway,
        route: &Route,
        grant: &Authorized,
        Place { candidate, key, .. }: Place,
        input: &mut CheckedInput,
    ) -> Result<Self, Refusal> {
        let rule = grant.rule();
        let caller = grant.caller();
        let mut query = query_of(grant);
        // Whatever the rule allows for model calls, these endpoints accept only the gateway's IDs.
        let policy = ObjectPolicy { ids: ObjectIds::GatewayOnly, ..rule.objects };
        let mut scope = Scope::new(gateway.cipher(), &caller.consumer, policy);

        let mut segments = Vec::new();
        let mut origin = None;
        for segment in &route.segments {
            segments.push(match segment {
                Segment::Text(text) => text.clone(),
                Segment::Id(id) => {
                    let (found, provider_id) = scope.open(id, None)?;
                    origin.get_or_insert(found);
                    provider_id
                }
            });
        }

        for (name, value) in query.iter_mut().filter(|(_, value)| ids::is_gateway_id(value)) {
            let (_, provider_id) = scope.open(value, Some(name))?;
            *value = provider_id;
        }

        let origin = origin.unwrap_or_else(|| scope.new_origin(&rule.candidates[candidate], key));
        if let CheckedInput::Json(body) = input {
            let normalized = normalize(route, body, &gateway.cipher().name_prefix(origin))?;
            **body = scope.resolve(&normalized)?;
        }
        Ok(Self { scope, origin, segments, query })
    }
}

impl ObjectRequest<'_> {
    /// Sends the request to the account.
    async fn send(&self, input: CheckedInput) -> Result<Response<PermitBody>, Refusal> {
        let Self {
            route,
            call: Call { method, .. },
            account,
            target: Resolved { scope, origin, segments, query },
        } = self;
        let segments: Vec<&str> = segments.iter().map(String::as_str).collect();
        let request =
            |payload| AccountRequest { method: method.clone(), segments: &segments, query, payload };

        // Deleting an object or cancelling a response can affect a job that is not settled yet, so `deletion` handles
        // that job before the request is sent.
        let mut cancelled_job = None;
        let sent = async {
            if method == Method::DELETE {
                Box::pin(deletion::prepare(account, *origin, &segments)).await?;
            } else if let ["responses" | "interactions", id, "cancel"] = segments[..] {
                cancelled_job = Box::pin(deletion::prepare_cancellation(account, *origin, id)).await;
            }
            match input {
                CheckedInput::Json(body) => account.send(request(Payload::Json(body))).await,
                CheckedInput::Form(mut upload) => {
                    if account.is_azure() {
                        upload.add_content_type();
                    }
                    let prefix = account.gateway().cipher().name_prefix(*origin);
                    upload.send(&prefix, |payload| account.send(request(payload))).await
                }
            }
        };

        let sent = sent.await;
        // A cancelled response may be charged for the time until it is settled, so settle it now and not at the next
        // poll.
        if let Some(job) = cancelled_job {
            job.settle_soon();
        }
        sent.map_err(|refusal| {
            let is_missing = matches!(refusal, Refusal::Upstream { status: StatusCode::NOT_FOUND, .. });
            // With two segments, as in `files/ID`, it is the object itself that is missing. The client then gets the
            // same error as for an ID that is not its own.
            if is_missing && first_id(route).is_some() && segments.len() == 2 {
                not_found(route, None)
            } else {
                scope.explain(refusal)
            }
        })
    }

    /// Creates, reads or cancels a batch.
    async fn run_batch(
        self,
        ingress: Ingress<'_>,
        admitted: Admitted,
        input: CheckedInput,
        context: &mut RequestContext,
    ) -> Result<Checked<Response<ResponseBody>>, Refusal> {
        let Self { route, call, account, target: Resolved { scope, origin, .. } } = &self;
        let steps = admitted.response_steps(context);
        let batch = match input {
            CheckedInput::Json(body) if route.action == Action::CreateBatch => {
                let new = batch::NewBatch { route, call, account, scope, origin: *origin, body };
                new.create(ingress, admitted, context).await.map_err(|refusal| scope.explain(refusal))
            }
            CheckedInput::Json(_) | CheckedInput::Form(_) => match self.send(input).await {
                Ok(response) => account.collect_batch(response.into_body()).await,
                Err(refusal) => Err(refusal),
            },
        };

        let viewer = Viewer { cipher: ingress.gateway.cipher(), scope: scope.clone() };
        let response = batch.map(|batch| json(batch::present(&batch, viewer, *origin, &call.base_url())));
        steps.apply(response).await
    }

    /// Forwards any other request, and replaces the provider's IDs in the response.
    async fn run(
        self,
        mut admitted: Admitted,
        input: CheckedInput,
        context: &mut RequestContext,
    ) -> Result<Checked<Response<ResponseBody>>, Refusal> {
        admitted.start_attempt();
        let response = async { relay(self.send(input).await?, &self.account, self.route.action).await }.await;
        // The parameters name the call's Guardrails, so that they also apply to the later parts of a resumable upload.
        let upload_parameters = admitted.upload_parameters();
        let mut response = admitted.respond(response, context).await?;
        let Self { route, call, account, target: Resolved { scope, origin, .. } } = self;
        // Two headers need changes: a download's file name, and the URL at which a resumable upload continues.
        rewrite_file_name(response.headers_mut(), &account.gateway().cipher().name_prefix(origin));
        resumable::rewrite_url(response.headers_mut(), account.gateway(), call, origin, &upload_parameters);

        let own_ids = match route.action {
            Action::Download => return Ok(response),
            // The items of a conversation or response are not stored objects, so their own IDs stay as they are.
            Action::Items => OwnIds::Unchanged,
            Action::Object
            | Action::Named
            | Action::Upload
            | Action::StartUpload
            | Action::ContinueUpload
            | Action::CreateBatch
            | Action::Batch
            | Action::List(_) => OwnIds::Stored,
        };
        Ok(response.map(|response| filter::with_ids(response, scope.into_rewriter(origin, own_ids))))
    }
}

/// Streams events and files, and reads any other body whole.
async fn relay(
    response: Response<PermitBody>,
    account: &AccountClient,
    action: Action,
) -> Result<Response<Unmetered>, Refusal> {
    let (mut head, upstream) = response.into_parts();
    head.headers =
        hop::client_visible(&head.headers).map(|(name, value)| (name.clone(), value.clone())).collect();
    let is_stream = filter::is_event_stream(&head.headers);
    let body = if is_stream || action == Action::Download {
        Unmetered::relay(upstream, TIMEOUT * STREAM_TIMEOUT_FACTOR)
    } else {
        Unmetered::Complete(account.collect(upstream).await?)
    };
    let mut response = Response::new(body);
    *response.status_mut() = head.status;
    *response.headers_mut() = head.headers;
    Ok(response)
}

/// The error for an unknown object or, if the path names none, for a request that no backend can store.
fn not_found(route: &Route, model: Option<String>) -> Refusal {
    let no_storage = || Refusal::NoStorage { collection: route.collection, model };
    first_id(route).map_or_else(no_storage, |id| Refusal::unknown_object(id, None))
}

/// Checks that a body is JSON, except for a new batch, which is parsed later. If the body sets an object's name, adds
/// `name_prefix` to it. That prefix identifies the owner in the provider's lists.
fn normalize(route: &Route, body: &Bytes, name_prefix: &str) -> Result<Bytes, Refusal> {
    let is_new = first_id(route).is_none();
    let result = if route.action == Action::StartUpload {
        names::mark_upload(body, name_prefix)
    } else if route.action == Action::Named && (is_new || fields::has_member(body, "name")) {
        names::mark(body, "name", name_prefix)
    } else if route.action == Action::CreateBatch {
        Ok(body.clone())
    } else {
        names::parse(body).map(|()| body.clone())
    };
    result.map_err(Refusal::Malformed)
}

/// Removes the owner's prefix from the name of a downloaded file.
fn rewrite_file_name(headers: &mut HeaderMap, prefix: &str) {
    let Some(value) = headers.remove(header::CONTENT_DISPOSITION) else { return };
    let text = String::from_utf8_lossy(value.as_bytes()).replace(prefix, "");
    if let Ok(value) = HeaderValue::from_bytes(text.as_bytes()) {
        headers.insert(header::CONTENT_DISPOSITION, value);
    }
}
