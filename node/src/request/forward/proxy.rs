//! pass: what an HTTPRoute takes goes on as it is, both ways, whatever method and body it has.
//!
//! The paths of models belong to AIGatewayRoutes where one hangs at a host as near as the HTTPRoute's; everything else, and hosts
//! without models, to HTTPRoutes. Callers prove who they are as everywhere, and budgets count the request, of which no token is
//! known.

use std::sync::Arc;
use std::time::{Duration, Instant};

use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Uri, header};
use hyper::body::Incoming as IncomingBody;
use tollgate_api::edit::Segments;
use tollgate_api::exchange::Seen;
use tollgate_crds::{Door, Entrance, HttpAsked, HttpFound, PathChange, Picking, Protocol, Redirect};
use tollgate_ratelimit::price::Aside;
use tollgate_ratelimit::{Certainty, Usage};
use tollgate_upstream::Endpoint;
use tollgate_upstream::body::UpstreamBody;
use tollgate_upstream::ways::{Letter, NoWay, Seated, Ways};

use crate::config::Active;
use crate::request::accept::path;
use crate::request::accept::{self, Accepted, Asked, Incoming};
use crate::request::admit::{self, Work};
use crate::request::gateway::Gateway;
use crate::request::identify;
use crate::request::mcp;
use crate::request::meter::Counted;
use crate::request::refusal::Refusal;
use crate::request::route::Plan;
use crate::request::stream::ReplyBody;
use crate::request::stream::patience::Patience;
use crate::request::translate::hop;
use crate::telemetry::context::Trail;

use crate::request::stream::relay::Passing;
use crate::request::stream::tunnel::Upgrade;

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
/// An upstream that says nothing for so long, before or in its answer, is given up.
const SILENCE: Duration = Duration::from_mins(10);

/// Whether an HTTPRoute takes the request.
pub(crate) fn takes(
    config: &Active,
    door: Door,
    incoming: &Incoming,
    asked: &Result<Asked, Refusal>,
) -> bool {
    let http = &config.snapshot.http;
    if http.is_empty() {
        return false;
    }
    let request = &incoming.request;
    let host = accept::host_of(request.uri(), request.headers());
    let looked_at = looked_at(&host, door, (request.method(), request.uri(), request.headers()));
    let Some(found) = http.find(&looked_at) else { return false };
    let models = asked.as_ref().ok().and_then(|_| config.snapshot.routes.nearness(door, &host));
    models.is_none_or(|models| models < found.nearness)
}

fn looked_at<'a>(
    host: &'a str,
    door: Door,
    (method, uri, headers): (&'a Method, &'a Uri, &'a HeaderMap),
) -> HttpAsked<'a> {
    let (path, query) = (uri.path(), uri.query().unwrap_or_default());
    HttpAsked { host, door, method, path, query, headers }
}

/// Carries it there and back.
pub(crate) async fn on(
    gateway: &Gateway,
    (config, door): (Arc<Active>, Door),
    incoming: Incoming,
    trail: &mut Trail,
) -> Result<Response<ReplyBody>, Refusal> {
    let (mut head, body) = incoming.request.into_parts();
    let upgrade = Upgrade::asked(&mut head);
    let mut accepted = accept::passed(head, (incoming.peer, incoming.entrance, Some(door)), &gateway.limits);
    let find = |accepted: &Accepted| {
        let Accepted { method, uri, headers, .. } = accepted;
        let asked = looked_at(&accepted.host, door, (method, uri, headers));
        let found = config.snapshot.http.find(&asked)?;
        // An upstream may take an escaped slash for a slash: it must not lead to what another rule guards.
        let Some(path) = path::with_slashes(uri.path()) else { return Some(found) };
        let other = config.snapshot.http.find(&HttpAsked { path: &path, ..asked });
        other.filter(|other| Arc::ptr_eq(&other.rule, &found.rule)).map(|_| found)
    };
    if find(&accepted).is_some_and(|found| found.rule.mcp.is_some()) {
        let config = Arc::clone(&config);
        return Ok(Box::pin(mcp::answer(gateway, (config, door), (accepted, body), &find, trail)).await);
    }
    let (caller, found) =
        identify::visitor(&gateway.key_sets, &config, (&mut accepted, &find), trail).await?;
    // What was proven may lead nowhere.
    let HttpFound { rule: http, prefix, nearness: _ } =
        found.ok_or_else(|| Refusal::UnknownPath { path: accepted.uri.path().to_owned() })?;
    trail.routed(&http.rule);
    caller.may_call(&http.rule, "")?;
    if let Some(redirect) = &http.redirect {
        return Ok(elsewhere(redirect, &accepted, prefix));
    }
    let weights: u32 = http.rule.candidates.iter().map(|candidate| candidate.weight).sum();
    let is_lost = http.lost > 0 && rand::random_range(0..weights.saturating_add(http.lost)) < http.lost;
    if http.rule.candidates.is_empty() || is_lost {
        return Err(Refusal::NoBackend { route: http.rule.route.to_string() });
    }
    let plan = Plan { config, rule: Arc::clone(&http.rule), caller, terms: accepted.peek.terms };
    let mut admission = admit::reserve(gateway, &plan, &accepted, trail).await?;
    trail.attempt(&plan.rule, admission.candidate, "");
    let passage = Passage { gateway, plan: &plan, candidate: admission.candidate };
    let (mut headers, changes) = (forwarded(&accepted), &http.of_candidates[admission.candidate]);
    if let Some(host) = &http.host {
        headers.insert(header::HOST, host.clone());
    }
    http.changes.request.apply(&mut headers);
    changes.request.apply(&mut headers);
    if let Some(upgrade) = &upgrade {
        upgrade.write(&mut headers);
    }
    let path = path(&accepted.uri, http.path.as_ref(), prefix);
    admission.failed(Work::Refused); // Whatever comes of it, it is a request and no tokens.
    let (mut response, seated) = passage.carry((&accepted, body), path, headers).await?;

    // The client is being answered now: nothing below may refuse.
    let counted =
        Counted { usage: Usage::default(), aside: Aside::default(), certainty: Certainty::Reported };
    admission.settle(counted, &Seen::default());
    let mut headers = HeaderMap::with_capacity(response.headers().len() + 2);
    headers.extend(hop::end_to_end(response.headers()).map(|(name, value)| (name.clone(), value.clone())));
    http.changes.response.apply(&mut headers);
    changes.response.apply(&mut headers);
    trail.status = response.status();
    if let Some(upgrade) = upgrade.filter(|_| Upgrade::is_taken(&response)) {
        upgrade.write(&mut headers);
        upgrade.begin(&mut response, (trail.take(), (admission, seated)));
        let mut answer = Response::new(ReplyBody::whole(bytes::Bytes::new()));
        (*answer.status_mut(), *answer.headers_mut()) = (response.status(), headers);
        return Ok(answer);
    }
    let (head, upstream) = response.into_parts();
    let deadline = plan.rule.request_timeout.map(|timeout| trail.started + timeout);
    let patience = Patience::new(deadline, Some(SILENCE), Instant::now());
    let passing = Passing { upstream, patience, trail: trail.take(), _admission: admission, _seated: seated };
    let mut response = Response::new(ReplyBody::Passing(Box::new(passing)));
    *response.status_mut() = head.status;
    *response.headers_mut() = headers;
    Ok(response)
}

/// The way of one request to one backend.
struct Passage<'a> {
    gateway: &'a Gateway,
    plan: &'a Plan,
    candidate: usize,
}

impl Passage<'_> {
    /// Until the head of an answer is here. Nothing is sent twice: a body that flows is gone.
    async fn carry(
        &self,
        (accepted, body): (&Accepted, IncomingBody),
        path: String,
        mut headers: HeaderMap,
    ) -> Result<(Response<IncomingBody>, Seated), Refusal> {
        let Self { gateway, plan, candidate } = self;
        let to = &plan.rule.candidates[*candidate].backend;
        if to.endpoints.is_empty() && to.picking == Picking::InTurn {
            return Err(Refusal::NoEndpoint { backend: self.backend() });
        }
        let upstream = plan.config.upstream(&plan.rule.candidates[*candidate]);
        let upstream = upstream.ok_or_else(|| self.unreachable("it is not usable"))?;
        let (mut known, mut flowing, mut held) = (Segments::default(), Some(body), None);
        if let Some(body) = flowing.take_if(|_| upstream.is_pool()) {
            // Who picks looks at the prompt.
            let most = accepted.door.and_then(|door| plan.config.snapshot.listeners[door].body_bytes);
            let (whole, memory) =
                accept::whole(body, &gateway.limits, gateway.limits.body_bytes(most)).await?;
            (known, held) = (whole.into(), Some(memory));
        }
        let letter = Letter {
            model: "",
            method: &accepted.method,
            path: &path,
            headers: &mut headers,
            body: &mut known,
        };
        let ways = Ways::find(upstream, gateway.elapsed_ms(), letter).await;
        let mut ways = ways.map_err(|why| self.no_way(why))?;
        let endpoint = ways.next().ok_or_else(|| self.unreachable("it has no address"))?;
        let uri = endpoint.uri(&path).map_err(|_| self.unreachable("its address makes no URI"))?;
        let mut request = Request::new(flowing.map_or_else(|| known.into(), UpstreamBody::Flowing));
        *request.method_mut() = accepted.method.clone();
        *request.uri_mut() = uri;
        *request.headers_mut() = headers;
        let response = self.send(&endpoint, request).await?;
        drop(held);
        let seated = ways.answered(&endpoint, &response);
        Ok((response, seated))
    }

    async fn send(
        &self,
        endpoint: &Endpoint,
        request: Request<UpstreamBody>,
    ) -> Result<Response<IncomingBody>, Refusal> {
        let now_ms = || self.gateway.elapsed_ms();
        let limits = [self.plan.rule.attempt_timeout, self.plan.rule.request_timeout];
        let limit = limits.into_iter().flatten().min().unwrap_or(SILENCE);
        let (client, _place) = endpoint.client();
        match tokio::time::timeout(limit, client.request(request)).await {
            Ok(Ok(response)) => {
                // Its errors are its own: it answers.
                endpoint.breaker.succeeded();
                Ok(response)
            }
            Ok(Err(error)) => {
                tracing::debug!(%error, source = ?std::error::Error::source(&error), "no answer to what was passed on");
                endpoint.breaker.failed(now_ms());
                Err(self.unreachable("there is no answer"))
            }
            Err(_) => {
                endpoint.breaker.failed(now_ms());
                Err(Refusal::UpstreamTimeout { backend: self.backend(), timeout: limit })
            }
        }
    }

    fn backend(&self) -> String {
        self.plan.rule.candidates[self.candidate].backend.name.to_string()
    }

    fn unreachable(&self, reason: &'static str) -> Refusal {
        Refusal::Unreachable { backend: self.backend(), reason }
    }

    fn no_way(&self, why: NoWay) -> Refusal {
        match why {
            NoWay::Refused { status, body } => Refusal::Upstream { status, headers: Box::default(), body },
            NoWay::Silent => self.unreachable("its endpoint picker does not answer"),
            NoWay::NoneReady => Refusal::NoEndpoint { backend: self.backend() },
        }
    }
}

/// The client's headers, but for those that end here, and where it came from.
fn forwarded(accepted: &Accepted) -> HeaderMap {
    let mut headers = HeaderMap::with_capacity(accepted.headers.len() + 1);
    for (name, value) in hop::end_to_end(&accepted.headers) {
        headers.append(name.clone(), value.clone());
    }
    headers.remove(accept::MODEL_HEADER);
    let source = accepted.source.to_canonical();
    let before = headers.get(FORWARDED_FOR).and_then(|value| value.to_str().ok());
    let all = before.map_or_else(|| source.to_string(), |before| format!("{before}, {source}"));
    if let Ok(all) = HeaderValue::from_str(&all) {
        headers.insert(FORWARDED_FOR, all);
    }
    headers
}

fn path(uri: &Uri, change: Option<&PathChange>, prefix: usize) -> String {
    let path = change.map_or_else(|| uri.path().to_owned(), |change| change.apply(uri.path(), prefix));
    match uri.query() {
        Some(query) => format!("{path}?{query}"),
        None => path,
    }
}

/// Sends the client to another place.
fn elsewhere(redirect: &Redirect, accepted: &Accepted, prefix: usize) -> Response<ReplyBody> {
    let Redirect { scheme, host, port, path: change, status } = redirect;
    let path = path(&accepted.uri, change.as_ref(), prefix);
    let Entrance { port: came_by, protocol, is_own } = accepted.entrance;
    // The node's own address may stand behind another port.
    let own_port = Some(came_by).filter(|_| scheme.is_none() && !is_own);
    let host = host.as_deref().unwrap_or(&accepted.host);
    let scheme = scheme.as_deref().unwrap_or(if protocol == Protocol::Https { "https" } else { "http" });
    let usual = if scheme == "https" { 443 } else { 80 };
    let port = port.or(own_port).filter(|port| *port != usual);
    let port = port.map_or_else(String::new, |port| format!(":{port}"));
    let mut response = Response::new(ReplyBody::whole(bytes::Bytes::new()));
    *response.status_mut() = StatusCode::from_u16(*status).unwrap_or(StatusCode::FOUND);
    if let Ok(location) = HeaderValue::from_str(&format!("{scheme}://{host}{port}{path}")) {
        response.headers_mut().insert(header::LOCATION, location);
    }
    response
}
