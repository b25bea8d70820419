//! Forwards a request that matched an HTTPRoute. Any method and body is accepted, and only the route's filters change
//! the request.

use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode, Uri, header};
use tollgate_api::edit::Segments;
use tollgate_crds::{Candidate, InboundPort, LoadBalancing, MatchedHttpRule, PathChange, Protocol, Redirect};
use tollgate_telemetry::context::RequestContext;
use tollgate_upstream::body::UpstreamBody;
use tollgate_upstream::selection::{EndpointSelection, InFlightGuard, SelectionError, UpstreamRequest};

use crate::billing::Admission;
use crate::call::plan::Routed;
use crate::call::response::PermitBody;
use crate::call::{Call, MODEL_HEADER, UnreadBody};
use crate::headers::hop;
use crate::refusal::Refusal;
use crate::relay::unmetered::{ProxiedBody, Source, Unmetered};
use crate::send::transport;
use crate::timeouts::Timeouts;

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
/// The max time without data from the upstream, before or during its response.
const IDLE_TIMEOUT: Duration = Duration::from_mins(10);

/// A request and the HTTPRoute rule that it matched.
pub(crate) struct Proxy<'a> {
    pub(crate) routed: Routed<'a>,
    pub route: &'a MatchedHttpRule,
}

impl Proxy<'_> {
    /// Returns when the response headers have arrived. There is no retry, because a streamed body cannot be sent twice.
    pub(crate) async fn forward(
        self,
        mut body: Option<Box<UnreadBody>>,
        admission: &mut Admission,
        context: &mut RequestContext,
    ) -> Result<Response<Unmetered>, Refusal> {
        let Routed { plan, call, .. } = self.routed;
        let rule = &self.route.rule;
        if let Some(redirect) = &rule.redirect {
            return Ok(redirect_response(redirect, call, self.route.prefix));
        }
        context.begin_attempt(&plan.rule, admission.candidate, "");
        let filters = [&rule.changes, &rule.candidate_changes[admission.candidate]];
        let mut headers = forwarded_headers(call);
        if let Some(host) = &rule.host {
            headers.insert(header::HOST, host.clone());
        }
        for filter in filters {
            filter.request.apply(&mut headers);
        }
        let upgrade = body.as_mut().and_then(|body| body.upgrade.take());
        if let Some(upgrade) = &upgrade {
            upgrade.write_headers(&mut headers);
        }

        let (mut response, in_flight) = self.send(headers, body, admission).await?;
        let mut headers = HeaderMap::with_capacity(response.headers().len() + 2);
        headers
            .extend(hop::end_to_end(response.headers()).map(|(name, value)| (name.clone(), value.clone())));
        for filter in filters {
            filter.response.apply(&mut headers);
        }
        let status = response.status();
        let body = if let Some(upgrade) = upgrade.filter(|_| status == StatusCode::SWITCHING_PROTOCOLS) {
            upgrade.write_headers(&mut headers);
            Unmetered::Tunnel(upgrade.into_tunnel(hyper::upgrade::on(&mut response), in_flight))
        } else {
            let deadline = plan.rule.request_timeout.map(|timeout| context.started + timeout);
            let timeouts = Timeouts::new(deadline, Some(IDLE_TIMEOUT), Instant::now());
            let stream = ProxiedBody { upstream: response.into_body(), timeouts, _in_flight: in_flight };
            Unmetered::Stream(Source::Http(Box::new(stream)))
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
    ) -> Result<(Response<PermitBody>, InFlightGuard), Refusal> {
        let Routed { gateway, plan, call } = self.routed;
        let candidate @ Candidate { backend, .. } = &plan.rule.candidates[admission.candidate];
        let no_endpoint = || Refusal::NoEndpoint { backend: backend.name.to_string() };
        let unreachable = |reason| Refusal::Unreachable { backend: backend.name.to_string(), reason };
        if backend.endpoints.is_empty() && backend.load_balancing == LoadBalancing::RoundRobin {
            return Err(no_endpoint());
        }
        let upstream =
            plan.config.upstream(candidate).ok_or_else(|| unreachable("its configuration is invalid"))?;
        // A pool's endpoint is chosen by the prompt, so the body is buffered.
        let (mut buffered, _memory) = match body.take_if(|_| upstream.is_pool()) {
            Some(body) => {
                let (bytes, memory) = body.read(gateway, &plan.config, call.listener).await?;
                (bytes.into(), Some(memory))
            }
            None => (Segments::default(), None),
        };
        let path = rewrite_path(&call.uri, self.route.rule.path.as_ref(), self.route.prefix);
        let method = &call.method;
        let outgoing =
            UpstreamRequest { model: "", method, path: &path, headers: &mut headers, body: &mut buffered };
        let mut selection = EndpointSelection::select(upstream, gateway.elapsed_ms(), outgoing)
            .await
            .map_err(|error| match error {
                SelectionError::PickerRefused { status, body } => {
                    Refusal::Upstream { status, headers: Box::default(), body }
                }
                SelectionError::PickerUnavailable => unreachable("its endpoint picker is unavailable"),
                SelectionError::NoEndpoints => no_endpoint(),
            })?;
        let endpoint = selection.next().ok_or_else(|| unreachable("it has no address"))?;
        let mut request =
            Request::new(body.map_or_else(|| buffered.into(), |unread| UpstreamBody::Streaming(unread.body)));
        *request.method_mut() = method.clone();
        *request.uri_mut() = endpoint.uri(&path).map_err(|_| unreachable("its URI is invalid"))?;
        *request.headers_mut() = headers;

        let timeouts = [plan.rule.attempt_timeout, plan.rule.request_timeout];
        let timeout = timeouts.into_iter().flatten().min().unwrap_or(IDLE_TIMEOUT);
        admission.start_attempt();
        let response = transport::send(gateway, &endpoint, request, Some(timeout)).await;
        let response = response.map_err(|error| error.into_refusal(backend.name.to_string()))?;
        endpoint.breaker.record_success(); // Any status shows that the endpoint is up.
        let in_flight = selection.record_response(&endpoint, &response);
        Ok((response, in_flight))
    }
}

/// Returns the client's end-to-end headers, with the client's address appended to `X-Forwarded-For`.
fn forwarded_headers(call: &Call) -> HeaderMap {
    let mut headers = HeaderMap::with_capacity(call.headers.len() + 1);
    for (name, value) in hop::end_to_end(&call.headers) {
        headers.append(name.clone(), value.clone());
    }
    headers.remove(MODEL_HEADER);
    let source = call.source.to_canonical();
    let previous = headers.get(FORWARDED_FOR).and_then(|value| value.to_str().ok());
    let chain = previous.map_or_else(|| source.to_string(), |previous| format!("{previous}, {source}"));
    if let Ok(chain) = HeaderValue::from_str(&chain) {
        headers.insert(FORWARDED_FOR, chain);
    }
    headers
}

fn rewrite_path(uri: &Uri, change: Option<&PathChange>, prefix: usize) -> String {
    let path = change.map_or_else(|| uri.path().to_owned(), |change| change.apply(uri.path(), prefix));
    match uri.query() {
        Some(query) => format!("{path}?{query}"),
        None => path,
    }
}

/// Builds the response for a `RequestRedirect` filter.
fn redirect_response(redirect: &Redirect, call: &Call, prefix: usize) -> Response<Unmetered> {
    let Redirect { scheme, host, port, path: change, status } = redirect;
    let path = rewrite_path(&call.uri, change.as_ref(), prefix);
    let InboundPort { port: inbound_port, protocol, is_node_address } = call.inbound_port;
    // The node's own address may be behind a port mapping, so its port is not used in the redirect.
    let current_port = Some(inbound_port).filter(|_| scheme.is_none() && !is_node_address);
    let host = host.as_deref().unwrap_or(&call.host);
    let scheme = scheme.as_deref().unwrap_or(if protocol == Protocol::Https { "https" } else { "http" });
    let default_port = if scheme == "https" { 443 } else { 80 };
    let port = port.or(current_port).filter(|port| *port != default_port);
    let port = port.map_or_else(String::new, |port| format!(":{port}"));
    let mut response = Response::new(Unmetered::Complete(Bytes::new()));
    *response.status_mut() = StatusCode::from_u16(*status).unwrap_or(StatusCode::FOUND);
    if let Ok(location) = HeaderValue::from_str(&format!("{scheme}://{host}{port}{path}")) {
        response.headers_mut().insert(header::LOCATION, location);
    }
    response
}
