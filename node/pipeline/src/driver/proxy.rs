//! Proxies the call of an HTTPRoute to its backend. There is no failover, because a streamed body is not kept.
//!
//! A backend may be an inference *pool* of self-hosted model servers. Its *endpoint picker* chooses a server by the
//! prompt, so the body of a call to a pool is buffered.

use std::sync::Arc;
use std::time::{Duration, Instant};

use http::{HeaderMap, Request, Response, StatusCode};
use http_body_util::Either;
use hyper::body::Body as _;
use tollgate_api::edit::Segments;
use tollgate_crds::{Candidate, LoadBalancing, MatchedHttpRule, Rule, is_pool};
use tollgate_routing::health::Outcome;
use tollgate_telemetry::context::RequestContext;
use tollgate_upstream::body::{Stream, UpstreamBody};
use tollgate_upstream::selection::{EndpointSelection, InFlightGuard, SelectionError, UpstreamRequest};

use super::watch::{Watch, Watched};
use super::{Admitted, Authorized, State, take_clearance};
use crate::call::checked::Checked;
use crate::call::headers::hop;
use crate::call::preference;
use crate::call::response::{ClientLink, PermitBody};
use crate::call::timeouts::Timeouts;
use crate::refusal::Refusal;
use crate::steps::queue::Entry;
use crate::steps::relay::tunnel::Tunnel;
use crate::steps::relay::unmetered::{ProxiedBody, Revoked, Source, Unmetered};
use crate::steps::send::transport::{self, Blame, Sending};

/// The max time without data from the upstream, before or during its response.
const IDLE_TIMEOUT: Duration = Duration::from_mins(10);

impl Authorized {
    /// The rule of the HTTPRoute or MCPRoute that the call matched.
    pub fn http_rule(&self) -> Option<&MatchedHttpRule> {
        self.0.http.as_ref()
    }
}

impl Admitted {
    /// Sends the call with this path and these headers. Returns when the response headers have arrived.
    pub async fn proxy(
        &mut self,
        path: &str,
        mut headers: HeaderMap,
        context: &mut RequestContext,
    ) -> Result<Response<Unmetered>, Refusal> {
        let rule = Arc::clone(&self.state.plan.rule);
        // Of an HTTPRoute's backends, only an inference pool has a queue for capacity.
        if !self.state.plan.config.snapshot.quota.capacities.is_empty()
            && is_pool(&rule.candidates[self.admission.candidate].backend)
        {
            self.state.read_body().await?;
            // An HTTPRoute call cannot fail over, and nothing watches its `ClientLink`.
            let entry = Entry {
                routed: self.state.routed(),
                client: &ClientLink::default(),
                has_fallback: false,
                delay: Duration::ZERO,
                origin: None,
            };
            let picker_headers =
                Box::pin(take_clearance(entry, &mut None, &mut self.admission, context)).await?;
            // These tell the pool's endpoint picker the request's priority and owner.
            if let Some(picker_headers) = picker_headers {
                picker_headers.write(&mut headers);
            }
        }
        // The model name is empty, because an HTTPRoute request names no model.
        context.begin_attempt(&rule, self.admission.candidate, "");
        let upgrade = self.state.call.upgrade.take();
        if let Some(upgrade) = &upgrade {
            upgrade.write_headers(&mut headers);
        }
        let (mut response, in_flight) = self.send_to_endpoint(path, headers).await?;

        let status = response.status();
        let mut headers = HeaderMap::with_capacity(response.headers().len() + 2);
        headers
            .extend(hop::end_to_end(response.headers()).map(|(name, value)| (name.clone(), value.clone())));

        // A response of unknown length can last forever, so it is ended if the client's credential is revoked. An
        // anonymous client has no credential to watch.
        let State { gateway, plan, .. } = &*self.state;
        let is_endless =
            status == StatusCode::SWITCHING_PROTOCOLS || response.body().size_hint().exact().is_none();
        let revoked = (is_endless && plan.caller.consumer.authenticated().is_some()).then(|| -> Revoked {
            let watch = Watch::new(&plan.caller, plan.config.revision, Watched::Call);
            Box::pin(watch.until_revoked(Arc::clone(gateway)))
        });

        let body = if let Some(upgrade) = upgrade
            && status == StatusCode::SWITCHING_PROTOCOLS
        {
            upgrade.write_headers(&mut headers);
            Unmetered::Tunnel(Tunnel::new(upgrade, hyper::upgrade::on(&mut response), in_flight, revoked))
        } else {
            let deadline = rule.request_timeout.map(|timeout| context.started + timeout);
            let timeouts = Timeouts::new(deadline, Some(IDLE_TIMEOUT), Instant::now());
            let stream =
                ProxiedBody { upstream: response.into_body(), timeouts, revoked, _in_flight: in_flight };
            Unmetered::Stream(Source::Http(Box::new(stream)))
        };
        let mut response = Response::new(body);
        *response.status_mut() = status;
        *response.headers_mut() = headers;
        Ok(response)
    }

    /// Chooses one of the backend's endpoints, and sends the call there.
    async fn send_to_endpoint(
        &mut self,
        path: &str,
        mut headers: HeaderMap,
    ) -> Result<(Response<PermitBody>, InFlightGuard), Refusal> {
        let config = Arc::clone(&self.state.plan.config);
        let rule = Arc::clone(&self.state.plan.rule);
        let candidate @ Candidate { backend, .. } = &rule.candidates[self.admission.candidate];
        let no_endpoint = || Refusal::NoEndpoint { backend: backend.name.to_string() };
        let unreachable = |reason| Refusal::Unreachable { backend: backend.name.to_string(), reason };
        // Only a pool's endpoint picker can know of other endpoints than the listed ones.
        if backend.endpoints.is_empty() && backend.load_balancing == LoadBalancing::RoundRobin {
            return Err(no_endpoint());
        }
        let upstream =
            config.upstream(candidate).ok_or_else(|| unreachable("its configuration is invalid"))?;

        // A pool's endpoint is chosen by the prompt, so the body is buffered.
        if upstream.is_pool() {
            self.state.read_body().await?;
        }
        let State { gateway, call, plan, .. } = &mut *self.state;
        let preference = preference::of(plan, call, "", &[]);
        // The body is in `buffered` if it has been read. Otherwise it is in `unread`, and is streamed from the client.
        let mut buffered = Segments::from(std::mem::take(&mut call.body));
        let method = &call.method.clone();
        let unread = if let Either::Left(unread) = call.take_body()? { Some(unread) } else { None };
        let outgoing =
            UpstreamRequest { preference, method, path, headers: &mut headers, body: &mut buffered };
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

        // A client can make a request fail by stalling its body, and that must not count against the endpoint.
        let is_arriving = unread.as_ref().is_some_and(|unread| !unread.is_end_stream());
        let observation = endpoint.monitor.observe(&preference.request);
        let blame =
            if is_arriving { Blame::ConnectFailure(&observation) } else { Blame::AnyFailure(&observation) };
        // `admit` has checked the body. It leaves a body unread only if no Guardrail needs it.
        let body: UpstreamBody =
            unread.map_or_else(|| buffered.into(), |unread| Stream::Client(unread).into());
        let mut request = Request::new(Checked::new(body));
        *request.method_mut() = method.clone();
        *request.uri_mut() = endpoint.uri(path).map_err(|_| unreachable("its URI is invalid"))?;
        *request.headers_mut() = headers;

        let timeouts = [rule.attempt_timeout, rule.request_timeout];
        let timeout = timeouts.into_iter().flatten().min().unwrap_or(IDLE_TIMEOUT);
        self.admission.start_attempt();
        let response = transport::send(&endpoint, request, Sending::new(Some(timeout), blame)).await;
        let response = response.map_err(|cause| transport::refusal(cause, backend.name.to_string()))?;
        let counts_errors = counts_server_errors(&rule);
        if response.status().is_server_error() {
            observation.end(if counts_errors { Outcome::Failed } else { Outcome::Denied });
        }
        observation.output();
        let in_flight = selection.record_response(&endpoint, &response).with(observation);
        Ok((response, in_flight))
    }
}

/// Whether a 5xx response counts against the endpoint's health. It may only be the application's answer to one request,
/// so it counts only if the rule's health check asks for that.
fn counts_server_errors(rule: &Rule) -> bool {
    let Some(check) = &rule.balancing.health_check else { return false };
    check.errors_in_row.is_some() || check.base_ejection_time.is_some()
}
