//! The forward step: sends a request to a backend, and fails over to the next candidate (another backend of the route
//! rule) until one responds or none is left. The client has received no output yet, so a failed attempt needs no
//! rollback.

pub(crate) mod account;
mod auth;
pub(crate) mod error;
pub(crate) mod failover;
mod gather;
mod health;
mod response;
mod stream_start;
mod tls_error;
pub(crate) mod transport;
pub(crate) mod websocket;

use std::borrow::Cow;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{Method, Request, Response};
use tollgate_api::endpoint::Endpoint as ApiEndpoint;
use tollgate_api::exchange::{self, ApiSupport, Mode, ResponseContext};
use tollgate_crds::Candidate;
use tollgate_ratelimit::Certainty;
use tollgate_ratelimit::price::ExtraUsage;
use tollgate_telemetry::context::{self, RequestContext};
use tollgate_telemetry::dropped_fields;
use tollgate_upstream::body::UpstreamBody;
use tollgate_upstream::breaker::Breaker;
use tollgate_upstream::keys::KeyGuard;
use tollgate_upstream::response::UpstreamResponse;
use tollgate_upstream::selection::{EndpointSelection, SelectionError, UpstreamRequest};
use tollgate_upstream::{Endpoint, Upstream};

use super::gateway::Gateway;
use super::refusal::Refusal;
use super::translate::{self, ClientRequest};
use crate::billing::Admission;
use crate::billing::meter::MeteredUsage;
use crate::call::Call;
use crate::call::plan::{Plan, Routed};
use crate::call::response::{ModelResponse, PermitBody, ResponseGuards};
use crate::call::upstream_request::{self, OutgoingRequest, PreparedRequest, RequestOptions};
use auth::{Credential, UpstreamCall};
use error::{AttemptError, RetryDecision};
use failover::Failover;
use transport::SendError;

/// The max number of API keys that one attempt tries when keys are rejected or rate limited.
const MAX_KEYS_PER_ATTEMPT: u32 = 8;
/// The max number of retries after a backend rejects fields that the gateway added.
const MAX_FIELD_RETRIES: u32 = 3;
/// If a backend rejects the gateway's output cap as too high, it is halved within these limits.
const MIN_RETRY_CAP: u64 = 1_024;
const MAX_RETRY_CAP: u64 = 65_536;
/// The max size of a response that must be buffered completely for translation.
pub(crate) const MAX_COLLECTED_BYTES: usize = 64 * 1024 * 1024;

/// The response headers, and the credential that was used.
struct SendOutcome {
    response: Response<PermitBody>,
    credential: Credential,
}

/// Tries candidates in the plan's order until one responds. For a stream, waits for the first output.
pub(crate) async fn first_output(
    mut failover: Failover<'_>,
    admission: &mut Admission,
    context: &mut RequestContext,
) -> Result<ModelResponse, Refusal> {
    let routed = failover.routed;
    routed.gateway.retries.earn();
    let mut index = admission.candidate;
    loop {
        failover.begin_attempt(index);
        let failure = match admission.switch_candidate(routed, index).await {
            Ok(()) => match run_attempt(&failover, index, admission, context).await {
                Ok(response) => {
                    dropped_fields::record(
                        &routed.plan.rule.candidates[index].backend.name,
                        response.processor.dropped(),
                    );
                    return Ok(response);
                }
                Err(failure) => failure,
            },
            Err(refusal) => AttemptError::new(refusal, RetryDecision::OtherBackend),
        };
        let next = failover.next(index, failure.retry);
        if let Some(spent) = &failure.spent {
            let counted =
                MeteredUsage { usage: **spent, extra: ExtraUsage::default(), certainty: Certainty::Reported };
            admission.settle_with(counted);
        }
        failure.refusal.record_failover(index, context);
        admission.fail_attempt(failure.progress.into());
        let next = next.ok_or(failure.refusal)?;
        if next == index && failure.retry == RetryDecision::AnyBackend {
            failover::backoff().await;
        }
        index = next;
    }
}

async fn run_attempt(
    failover: &Failover<'_>,
    index: usize,
    admission: &mut Admission,
    context: &mut RequestContext,
) -> Result<ModelResponse, AttemptError> {
    let Routed { plan, call, .. } = failover.routed;
    context.begin_attempt(&plan.rule, index, &call.peek.model);
    let deadline = plan.rule.request_timeout.map(|timeout| context.started + timeout);
    let attempt =
        Attempt::new(failover, index, (deadline, context.request_id()), Arc::clone(&admission.was_sent));
    admission.start_attempt();
    // A background response continues without the client, and can be polled only by its ID.
    let needs_final_usage = admission.needs_final_usage() || call.peek.background;
    failover.client.needs_final_usage.store(needs_final_usage, Ordering::Relaxed);
    let result = match attempt.run(admission.request_options()).await {
        Ok(response) if response.processor.mode() == Mode::Gather => {
            Box::pin(attempt.gather(response, admission)).await
        }
        Ok(response) if response.processor.mode() == Mode::Stream => {
            attempt.await_output(response, admission).await
        }
        result => result,
    };
    let result = result.and_then(|response| attempt.reject_failure(response, admission));
    let Attempt { upstream_request_id, key_retries, .. } = attempt;
    context.attempts += key_retries.into_inner();
    context.upstream_request_id = upstream_request_id.into_inner();
    result
}

/// One attempt at one candidate backend.
pub(crate) struct Attempt<'a> {
    gateway: &'a Gateway,
    pub(crate) plan: &'a Plan,
    pub(crate) call: &'a Call,
    pub(crate) endpoint: ApiEndpoint,
    failover: &'a Failover<'a>,
    index: usize,
    /// The model name that is sent to the backend.
    pub(crate) model: Cow<'a, str>,
    pub(crate) deadline: Option<Instant>,
    request_id: &'a str,
    /// The request ID in the backend's first response.
    upstream_request_id: OnceLock<Box<str>>,
    /// The number of extra calls made with other API keys.
    key_retries: AtomicU32,
    was_sent: Arc<AtomicBool>,
}

impl<'a> Attempt<'a> {
    pub(crate) fn new(
        failover: &'a Failover<'a>,
        index: usize,
        (deadline, request_id): (Option<Instant>, &'a str),
        was_sent: Arc<AtomicBool>,
    ) -> Self {
        let Routed { gateway, plan, call } = failover.routed;
        Self {
            gateway,
            plan,
            call,
            endpoint: failover.endpoint,
            failover,
            index,
            model: plan.rule.candidates[index].model(&call.peek.model),
            deadline,
            request_id,
            upstream_request_id: OnceLock::new(),
            key_retries: AtomicU32::new(0),
            was_sent,
        }
    }

    /// Makes one upstream call, or several if a batch is too large for one.
    async fn run(&self, options: RequestOptions) -> Result<ModelResponse, AttemptError> {
        let (endpoint, body) = (self.endpoint, &self.call.body);
        if endpoint.only_counts() {
            return Box::pin(self.count_tokens()).await;
        }
        let target = upstream_request::target(self.candidate(), &self.model, options);
        match exchange::parts(endpoint, body, &target) {
            Ok(None) => self.call_with_keys(body, options).await,
            Ok(Some(parts)) => Box::pin(self.call_in_parts(&parts)).await,
            Err(error) => Err(AttemptError::permanent(Refusal::Untranslatable(error))),
        }
    }

    /// Calls the backend, and retries with its other API keys while keys are rejected or rate limited.
    pub(crate) async fn call_with_keys(
        &self,
        body: &Bytes,
        options: RequestOptions,
    ) -> Result<ModelResponse, AttemptError> {
        let mut result = self.call_with_field_retry(body, options).await;
        for _ in 1..MAX_KEYS_PER_ATTEMPT {
            match &result {
                Err(failure)
                    if failure.retry == RetryDecision::WithAnotherKey && !self.plan.affinity.is_bound() => {}
                Ok(_) | Err(_) => break,
            }
            self.key_retries.fetch_add(1, Ordering::Relaxed);
            result = self.call_with_field_retry(body, options).await;
        }
        if let Err(AttemptError { retry: retry @ RetryDecision::WithAnotherKey, .. }) = &mut result {
            *retry = RetryDecision::OtherBackend;
        }
        result
    }

    /// Retries without the gateway-added fields that the backend rejects, and omits them from later requests too.
    /// OpenAI-compatible servers support only part of the API, and only a request reveals which part.
    async fn call_with_field_retry(
        &self,
        body: &Bytes,
        mut options: RequestOptions,
    ) -> Result<ModelResponse, AttemptError> {
        let upstream = self.plan.config.upstream(self.candidate());
        let upstream = upstream.ok_or_else(|| self.unreachable("its configuration is invalid"))?;
        let mut field_retries = 0..MAX_FIELD_RETRIES;
        loop {
            let result = self.call_with_chat_fallback(upstream, body, options).await;
            let Err(AttemptError { rejected_fields, rejected_cap, .. }) = &result else { return result };
            if let Some(cap) = rejected_cap.filter(|cap| *cap > MIN_RETRY_CAP) {
                options.output_cap = Some(cap.min(MAX_RETRY_CAP * 2) / 2);
            } else if rejected_fields.is_any() && field_retries.next().is_some() {
                upstream.capabilities.record_rejected(*rejected_fields);
                options.rejected_fields = options.rejected_fields.union(*rejected_fields);
            } else {
                return result;
            }
        }
    }

    /// Falls back to Chat Completions if the backend does not serve the requested API path.
    async fn call_with_chat_fallback(
        &self,
        upstream: &Upstream,
        body: &Bytes,
        options: RequestOptions,
    ) -> Result<ModelResponse, AttemptError> {
        let candidate = self.candidate();
        let rejected_fields = options.rejected_fields.union(upstream.capabilities.rejected_additions());
        let options = RequestOptions { rejected_fields, ..options };
        let prepare = |api_support| {
            let options = RequestOptions { api_support, ..options };
            let source = ClientRequest { call: self.call, endpoint: self.endpoint, body };
            let prepared = translate::prepare(source, &self.plan.rule, candidate, options);
            prepared.map_err(|refusal| {
                // Another backend may support the feature that this one lacks.
                let retry = if matches!(refusal, Refusal::Untranslatable(_)) {
                    RetryDecision::OtherBackend
                } else {
                    RetryDecision::Never
                };
                AttemptError::new(refusal, retry)
            })
        };
        let prepared = prepare(upstream.api_support(self.gateway.elapsed_ms()))?;
        let may_fall_back = prepared.may_fall_back_to_chat;
        let result = self.call(upstream, prepared).await;
        if !may_fall_back || !result.as_ref().is_err_and(AttemptError::is_unknown_path) {
            return result;
        }
        let Ok(chat_request) = prepare(ApiSupport::ChatOnly) else {
            return result;
        };
        match Box::pin(self.call(upstream, chat_request)).await {
            Ok(response) => {
                upstream.mark_chat_only(self.gateway.elapsed_ms());
                Ok(response)
            }
            // Either the model is unknown, or the backend is not a model server.
            Err(failure) if failure.is_unknown_path() => result,
            Err(failure) => Err(failure),
        }
    }

    async fn call(
        &self,
        upstream: &Upstream,
        mut prepared: PreparedRequest,
    ) -> Result<ModelResponse, AttemptError> {
        let PreparedRequest { path, headers, body, .. } = &mut prepared;
        let request = UpstreamRequest { model: &self.model, method: &Method::POST, path, headers, body };
        let selection = EndpointSelection::select(upstream, self.gateway.elapsed_ms(), request).await;
        let mut selection =
            selection.map_err(|error| self.selection_error(error, &prepared.response_context))?;
        let (endpoint, sent) = loop {
            let endpoint = selection.next().ok_or_else(|| self.unreachable("it has no address"))?;
            match self.send((upstream, &endpoint), prepared.outgoing(selection.remaining())).await {
                Err(AttemptError { retry: RetryDecision::AnyBackend, .. }) if selection.remaining() > 0 => {}
                sent => break (endpoint, sent?),
            }
        };
        let SendOutcome { response, credential } = sent;
        let call = UpstreamCall { upstream, endpoint: &endpoint, credential };
        let in_flight = selection.record_response(&endpoint, &response);
        let (head, PermitBody { body, permit }) = response.into_parts();
        let response = UpstreamResponse::decompress(Response::from_parts(head, body));
        if let Some(id) = context::upstream_request_id(response.headers()) {
            let _only_the_first_is_kept = self.upstream_request_id.set(id);
        }
        let status = response.status();
        if status.is_success() {
            let reply = self
                .read_response(response, &call, prepared.response_context.with_id(self.request_id))
                .await?;
            let key = (!prepared.is_translated).then(|| call.credential.key().map_or(0, KeyGuard::number));
            let guards = ResponseGuards {
                _in_flight: in_flight,
                _permit: permit,
                key: call.credential.into_key(),
                breaker: Arc::clone(&endpoint.breaker),
            };
            Ok(ModelResponse { guards: Some(guards), key, ..reply })
        } else if status.is_client_error() || status.is_server_error() {
            Err(Box::pin(self.read_error(response, &call, &prepared)).await)
        } else {
            // A client that followed the redirect would bypass the gateway.
            Err(self
                .invalid_response(&endpoint.breaker, &format!("status {status}; redirects are not followed")))
        }
    }

    /// Authenticates and sends the request, and waits for the response headers.
    async fn send(
        &self,
        (upstream, endpoint): (&Upstream, &Endpoint),
        mut outgoing: OutgoingRequest<'_>,
    ) -> Result<SendOutcome, AttemptError> {
        let uri = endpoint.uri(outgoing.path).map_err(|_| self.unreachable("its URI is invalid"))?;
        let credential = self.authenticate((upstream, endpoint), &uri, &mut outgoing).await?;
        let was_sent = &self.was_sent;
        let mut request = Request::new(UpstreamBody::with_sent_flag(outgoing.body, was_sent));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = uri;
        *request.headers_mut() = outgoing.headers;

        let timeout = self.headers_timeout().or_else(|| self.read_timeout());
        match transport::send(self.gateway, endpoint, request, timeout).await {
            Ok(response) => Ok(SendOutcome { response, credential }),
            Err(SendError::Timeout(_)) => Err(self.timeout_error(timeout).started_if_sent(was_sent)),
            Err(error @ SendError::StaleConnection(_)) => {
                let refusal = error.into_refusal(self.backend_name());
                Err(AttemptError::new(refusal, RetryDecision::OnAnotherConnection))
            }
            Err(error @ SendError::Connection(_)) => {
                Err(AttemptError::new(error.into_refusal(self.backend_name()), RetryDecision::AnyBackend)
                    .started_if_sent(was_sent))
            }
        }
    }

    fn selection_error(&self, error: SelectionError, response_context: &ResponseContext) -> AttemptError {
        match error {
            SelectionError::PickerRefused { status, body } => {
                let body = response_context.error(status, body, self.request_id);
                let refusal = Refusal::Upstream { status, headers: Box::default(), body };
                AttemptError::new(refusal, RetryDecision::OtherBackend)
            }
            SelectionError::PickerUnavailable => self.unreachable("its endpoint picker is unavailable"),
            SelectionError::NoEndpoints => self.unreachable("none of its endpoints is ready"),
        }
    }

    fn candidate(&self) -> &Candidate {
        &self.plan.rule.candidates[self.index]
    }

    /// How long this attempt may wait for the next data from the backend.
    pub(crate) fn read_timeout(&self) -> Option<Duration> {
        let rule = &self.plan.rule;
        let remaining = self.deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
        let idle = rule.stream_idle_timeout.filter(|_| self.call.peek.stream);
        [remaining, rule.attempt_timeout, idle].into_iter().flatten().min()
    }

    /// A shorter timeout for response headers, for requests whose headers normally arrive before the output is
    /// generated. It does not apply to the last candidate, because some backends send no headers until the model has
    /// finished reasoning.
    fn headers_timeout(&self) -> Option<Duration> {
        let (endpoint, peek) = (self.endpoint, &self.call.peek);
        let has_fast_headers = peek.stream
            || endpoint.only_counts()
            || matches!(endpoint, ApiEndpoint::Embeddings | ApiEndpoint::Rerank);
        self.plan
            .rule
            .retry_policy
            .headers_timeout
            .filter(|_| has_fast_headers && self.failover.fallback().is_some())
    }

    fn timed_out(&self, endpoint: &Endpoint) -> AttemptError {
        self.timed_out_after(&endpoint.breaker, self.read_timeout())
    }

    fn timed_out_after(&self, breaker: &Breaker, timeout: Option<Duration>) -> AttemptError {
        breaker.record_failure(self.gateway.elapsed_ms());
        self.timeout_error(timeout)
    }

    fn timeout_error(&self, limit: Option<Duration>) -> AttemptError {
        let is_past_deadline = self.deadline.is_some_and(|deadline| deadline <= Instant::now());
        let timeout = if is_past_deadline { self.plan.rule.request_timeout } else { limit };
        let timeout = timeout.unwrap_or_default();
        let refusal = Refusal::UpstreamTimeout { backend: self.backend_name(), timeout };
        AttemptError::new(
            refusal,
            if is_past_deadline { RetryDecision::Never } else { RetryDecision::OtherBackend },
        )
    }

    fn invalid_response(&self, breaker: &Breaker, reason: &str) -> AttemptError {
        // A backend with a nonstandard token counting API may still serve other requests correctly.
        if !self.endpoint.only_counts() {
            breaker.record_failure(self.gateway.elapsed_ms());
        }
        let refusal = Refusal::InvalidResponse { backend: self.backend_name(), reason: reason.to_owned() };
        AttemptError::new(refusal, RetryDecision::AnyBackend)
    }

    pub(crate) fn unreachable(&self, reason: &'static str) -> AttemptError {
        AttemptError::new(
            Refusal::Unreachable { backend: self.backend_name(), reason },
            RetryDecision::AnyBackend,
        )
    }

    pub(crate) fn backend_name(&self) -> String {
        self.candidate().backend.name.to_string()
    }
}

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

pub(crate) async fn with_timeout<T>(timeout: Option<Duration>, future: impl Future<Output = T>) -> Option<T> {
    match timeout {
        Some(timeout) => tokio::time::timeout(timeout, future).await.ok(),
        None => Some(future.await),
    }
}
