//! Forwards a request that matched an HTTPRoute. Any method and body is accepted, and only the route's filters change
//! the request.

use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode, Uri, header};
use tollgate_api::edit::Segments;
use tollgate_crds::{Candidate, Entrance, HttpFound, PathChange, Picking, Protocol, Redirect};
use tollgate_upstream::body::UpstreamBody;
use tollgate_upstream::ways::{Letter, NoWay, Seated, Ways};

use super::send::{self, PermitBody};
use crate::request::accept::{self, Accepted, UnreadBody};
use crate::request::admit::Admission;
use crate::request::refusal::Refusal;
use crate::request::route::Routed;
use crate::request::stream::patience::Patience;
use crate::request::stream::relay::{Passing, Source, Unmetered};
use crate::request::translate::hop;
use crate::telemetry::context::Trail;

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
/// The max time without data from the upstream, before or during its response.
const IDLE_TIMEOUT: Duration = Duration::from_mins(10);

/// A request and the HTTPRoute rule that it matched.
pub(crate) struct Proxy<'a> {
    pub(crate) routed: Routed<'a>,
    pub(crate) route: &'a HttpFound,
}

impl Proxy<'_> {
    /// Returns when the response headers have arrived. There is no retry, because a streamed body cannot be sent twice.
    pub(crate) async fn forward(
        self,
        mut body: Option<Box<UnreadBody>>,
        admission: &mut Admission,
        trail: &mut Trail,
    ) -> Result<Response<Unmetered>, Refusal> {
        let Routed { plan, accepted, .. } = self.routed;
        let rule = &self.route.rule;
        if let Some(redirect) = &rule.redirect {
            return Ok(elsewhere(redirect, accepted, self.route.prefix));
        }
        trail.attempt(&plan.rule, admission.candidate, "");
        let filters = [&rule.changes, &rule.of_candidates[admission.candidate]];
        let mut headers = forwarded(accepted);
        if let Some(host) = &rule.host {
            headers.insert(header::HOST, host.clone());
        }
        for filter in filters {
            filter.request.apply(&mut headers);
        }
        let upgrade = body.as_mut().and_then(|body| body.upgrade.take());
        if let Some(upgrade) = &upgrade {
            upgrade.write(&mut headers);
        }

        let (mut response, seated) = self.send(headers, body, admission).await?;
        let mut headers = HeaderMap::with_capacity(response.headers().len() + 2);
        headers
            .extend(hop::end_to_end(response.headers()).map(|(name, value)| (name.clone(), value.clone())));
        for filter in filters {
            filter.response.apply(&mut headers);
        }
        let status = response.status();
        let body = if let Some(upgrade) = upgrade.filter(|_| status == StatusCode::SWITCHING_PROTOCOLS) {
            upgrade.write(&mut headers);
            Unmetered::Tunnel(upgrade.accepted(hyper::upgrade::on(&mut response), seated))
        } else {
            let deadline = plan.rule.request_timeout.map(|timeout| trail.started + timeout);
            let patience = Patience::new(deadline, Some(IDLE_TIMEOUT), Instant::now());
            let passing = Passing { upstream: response.into_body(), patience, _seated: seated };
            Unmetered::Stream(Source::Http(Box::new(passing)))
        };
        let mut response = Response::new(body);
        (*response.status_mut(), *response.headers_mut()) = (status, headers);
        Ok(response)
    }

    async fn send(
        &self,
        mut headers: HeaderMap,
        mut body: Option<Box<UnreadBody>>,
        admission: &mut Admission,
    ) -> Result<(Response<PermitBody>, Seated), Refusal> {
        let Routed { gateway, plan, accepted } = self.routed;
        let candidate @ Candidate { backend, .. } = &plan.rule.candidates[admission.candidate];
        let no_endpoint = || Refusal::NoEndpoint { backend: backend.name.to_string() };
        let unreachable = |reason| Refusal::Unreachable { backend: backend.name.to_string(), reason };
        if backend.endpoints.is_empty() && backend.picking == Picking::InTurn {
            return Err(no_endpoint());
        }
        let upstream =
            plan.config.upstream(candidate).ok_or_else(|| unreachable("its configuration is invalid"))?;
        // A pool's endpoint is chosen by the prompt, so the body is buffered.
        let (mut buffered, _memory) = match body.take_if(|_| upstream.is_pool()) {
            Some(body) => {
                let (bytes, memory) = body.read(gateway, &plan.config, accepted.door).await?;
                (bytes.into(), Some(memory))
            }
            None => (Segments::default(), None),
        };
        let path = path(&accepted.uri, self.route.rule.path.as_ref(), self.route.prefix);
        let method = &accepted.method;
        let letter = Letter { model: "", method, path: &path, headers: &mut headers, body: &mut buffered };
        let mut ways = Ways::find(upstream, gateway.elapsed_ms(), letter).await.map_err(|why| match why {
            NoWay::Refused { status, body } => Refusal::Upstream { status, headers: Box::default(), body },
            NoWay::Silent => unreachable("its endpoint picker is unavailable"),
            NoWay::NoneReady => no_endpoint(),
        })?;
        let endpoint = ways.next().ok_or_else(|| unreachable("it has no address"))?;
        let mut request =
            Request::new(body.map_or_else(|| buffered.into(), |unread| UpstreamBody::Flowing(unread.body)));
        *request.method_mut() = method.clone();
        *request.uri_mut() = endpoint.uri(&path).map_err(|_| unreachable("its URI is invalid"))?;
        *request.headers_mut() = headers;

        let timeouts = [plan.rule.attempt_timeout, plan.rule.request_timeout];
        let timeout = timeouts.into_iter().flatten().min().unwrap_or(IDLE_TIMEOUT);
        admission.sent();
        let response = send::send(gateway, &endpoint, request, Some(timeout)).await;
        let response = response.map_err(|error| error.into_refusal(backend.name.to_string()))?;
        endpoint.breaker.succeeded(); // Any status shows that the endpoint is up.
        let seated = ways.answered(&endpoint, &response);
        Ok((response, seated))
    }
}

/// Returns the client's end-to-end headers, with the client's address appended to `X-Forwarded-For`.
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

/// Builds the response for a `RequestRedirect` filter.
fn elsewhere(redirect: &Redirect, accepted: &Accepted, prefix: usize) -> Response<Unmetered> {
    let Redirect { scheme, host, port, path: change, status } = redirect;
    let path = path(&accepted.uri, change.as_ref(), prefix);
    let Entrance { port: came_by, protocol, is_own } = accepted.entrance;
    // The node's own address may be behind a port mapping, so its port is not used in the redirect.
    let own_port = Some(came_by).filter(|_| scheme.is_none() && !is_own);
    let host = host.as_deref().unwrap_or(&accepted.host);
    let scheme = scheme.as_deref().unwrap_or(if protocol == Protocol::Https { "https" } else { "http" });
    let usual = if scheme == "https" { 443 } else { 80 };
    let port = port.or(own_port).filter(|port| *port != usual);
    let port = port.map_or_else(String::new, |port| format!(":{port}"));
    let mut response = Response::new(Unmetered::Complete(Bytes::new()));
    *response.status_mut() = StatusCode::from_u16(*status).unwrap_or(StatusCode::FOUND);
    if let Ok(location) = HeaderValue::from_str(&format!("{scheme}://{host}{port}{path}")) {
        response.headers_mut().insert(header::LOCATION, location);
    }
    response
}
