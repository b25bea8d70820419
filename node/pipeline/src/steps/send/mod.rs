//! Send: makes one request to one backend, and reads the response until its first output. The client has received
//! nothing yet, so a failure needs no rollback. The driver decides what follows it.
//!
//! An *attempt* is the work at one *candidate*, which is one of the route rule's backends. It may send several
//! requests, for example to another address or with another API key. An `Endpoint` here is one address of the backend,
//! and an `ApiEndpoint` is the API that the client called, such as chat completions.

pub(crate) mod account;
pub(crate) mod auth;
mod back_off;
pub(crate) mod error;
pub(crate) mod failover;
mod gather;
mod health;
mod rate_limits;
mod response;
mod stream_start;
pub(crate) mod tool_server;
pub(crate) mod transport;
pub(crate) mod websocket;

use std::borrow::Cow;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use http::{HeaderName, Method, Request, Response};
use tollgate_api::endpoint::Endpoint as ApiEndpoint;
use tollgate_api::exchange::ResponseContext;
use tollgate_crds::Candidate;
use tollgate_telemetry::context;
use tollgate_upstream::body::UpstreamBody;
use tollgate_upstream::keys::KeyGuard;
use tollgate_upstream::monitor::Observation;
use tollgate_upstream::redact::UrlSecrets;
use tollgate_upstream::response::UpstreamResponse;
use tollgate_upstream::selection::{EndpointSelection, SelectionError, UpstreamRequest};
use tollgate_upstream::send::Cause as SendCause;
use tollgate_upstream::{Endpoint, Upstream};

use crate::call::Call;
use crate::call::checked::Checked;
use crate::call::plan::{Plan, Routed};
use crate::call::preference;
use crate::call::response::{ModelResponse, PermitBody, ResponseGuards};
use crate::call::upstream_request::{OutgoingRequest, PreparedRequest};
use crate::refusal::Refusal;
use crate::state::capacity::PickerHeaders;
use crate::state::gateway::Gateway;
use crate::state::limits::RateLimited;
use crate::steps::retry::{Cause, Remedy};
use auth::{Credential, UpstreamCall};
use error::{AttemptError, AttemptProgress};
use failover::Failover;
use transport::{Blame, Sending};

/// The max size of a response that must be buffered completely for translation.
pub(crate) const MAX_COLLECTED_BYTES: usize = 64 * 1024 * 1024;

/// Azure sets this header if it has moved a request from a provisioned deployment to one that is billed by tokens.
/// <https://learn.microsoft.com/azure/ai-foundry/openai/how-to/spillover-traffic-management>
static SPILLOVER_HEADER: HeaderName = HeaderName::from_static("x-ms-spillover-from-deployment");

/// The response headers, and the credential that was used.
struct SendOutcome {
    response: Response<PermitBody>,
    credential: Credential,
}

/// What the requests of one attempt share.
#[derive(Default)]
pub(crate) struct Tracking {
    /// The deadline for the entire call.
    pub(crate) deadline: Option<Instant>,
    /// The request ID in the backend's first response.
    pub(crate) upstream_request_id: OnceLock<Box<str>>,
    /// The number of extra requests made with other API keys.
    pub(crate) key_retries: AtomicU32,
    /// Set when the request body starts to go out. From then on, the provider may bill the attempt.
    pub(crate) was_sent: Arc<AtomicBool>,
    /// The number of the API key that was used last, or 0.
    pub(crate) key: AtomicU32,
    /// Whether the response has [`SPILLOVER_HEADER`].
    pub(crate) has_spilled: AtomicBool,
    /// Headers for the backend's endpoint picker, the service that chooses an address for each request.
    pub(crate) picker_headers: Option<PickerHeaders>,
    /// The meaning of the 429 with which the attempt ends.
    pub(crate) rate_limited: OnceLock<RateLimited>,
    /// The monitor ID of the address that was used last, or 0.
    pub(crate) address: AtomicU32,
    /// The addresses at which the call's earlier attempts have failed.
    pub(crate) failed_addresses: Vec<u32>,
}

/// A request, and the addresses of its backend that have not been tried.
pub(crate) struct Addressed<'u> {
    upstream: &'u Upstream,
    prepared: PreparedRequest,
    selection: EndpointSelection<'u>,
}

/// One attempt at one candidate backend.
pub(crate) struct Attempt<'a> {
    pub(crate) gateway: &'a Gateway,
    pub(crate) plan: &'a Plan,
    pub(crate) call: &'a Call,
    pub(crate) endpoint: ApiEndpoint,
    pub(crate) failover: &'a Failover<'a>,
    /// The index of the candidate in the rule.
    index: usize,
    /// The model name that is sent to the backend.
    pub(crate) model: Cow<'a, str>,
    /// The name under which health and pauses are recorded.
    health_name: Cow<'a, str>,
    pub(crate) request_id: &'a str,
    pub(crate) tracking: &'a Tracking,
    /// When a stream without output moves to another backend.
    first_output_deadline: Option<Instant>,
}

impl<'a> Attempt<'a> {
    pub(crate) fn new(
        failover: &'a Failover<'a>,
        endpoint: ApiEndpoint,
        request_id: &'a str,
        tracking: &'a Tracking,
    ) -> Self {
        let Routed { gateway, plan, call } = failover.routed;
        let index = failover.index;
        let model = plan.rule.candidates[index].model(call.model.name());
        let timeout = plan.rule.retry_policy.first_output_timeout;
        // The timeout for the first output applies only to a stream that could go elsewhere.
        let first_output_deadline = if let Some(timeout) = timeout
            && call.peek.stream
            && (failover.has_fallback() || failover.has_other_address(false))
        {
            Some(Instant::now() + timeout)
        } else {
            None
        };
        Self {
            gateway,
            plan,
            call,
            endpoint,
            failover,
            index,
            model,
            health_name: preference::health_name(plan, call, &plan.rule.candidates[index]),
            request_id,
            tracking,
            first_output_deadline,
        }
    }

    /// Orders the backend's addresses for a request.
    pub(crate) async fn address<'u>(
        &self,
        upstream: &'u Upstream,
        mut prepared: PreparedRequest,
    ) -> Result<Addressed<'u>, AttemptError> {
        let PreparedRequest { path, headers, body, .. } = &mut prepared;
        if let Some(picker_headers) = &self.tracking.picker_headers {
            picker_headers.write(headers);
        }
        let preference =
            preference::of(self.plan, self.call, self.health_name(), &self.tracking.failed_addresses);
        let request = UpstreamRequest { preference, method: &Method::POST, path, headers, body };
        let selection = EndpointSelection::select(upstream, self.gateway.elapsed_ms(), request).await;
        let selection = selection.map_err(|error| self.selection_error(error, &prepared.response_context))?;
        Ok(Addressed { upstream, prepared, selection })
    }

    /// Sends a request to its next address, and reads the start of the response. If sending fails and another address
    /// is left, the request is put into `unsent`, so that the caller can try it there.
    pub(crate) async fn request<'u>(
        &self,
        addressed: Addressed<'u>,
        unsent: &mut Option<Box<Addressed<'u>>>,
    ) -> Result<ModelResponse, AttemptError> {
        let Addressed { upstream, mut prepared, mut selection } = addressed;
        let endpoint = selection.next().ok_or_else(|| self.unreachable("it has no address"))?;
        self.tracking.address.store(endpoint.monitor.id(), Ordering::Relaxed);
        let observation = self.observe(&endpoint);
        self.failover.client.wait_for(&observation);
        let SendOutcome { response, credential } = match self
            .send(upstream, &endpoint, &observation, prepared.outgoing(selection.remaining()))
            .await
        {
            // Try the next address if nothing was sent, or if the backend is an InferencePool. Otherwise the request
            // may have been processed, so the attempt ends and is charged.
            Err(error)
                if selection.remaining() > 0
                    && (upstream.is_pool() || error.progress == AttemptProgress::NotSent) =>
            {
                *unsent = Some(Box::new(Addressed { upstream, prepared, selection }));
                return Err(AttemptError { remedy: Some(Remedy::Address), ..error });
            }
            sent => sent?,
        };

        let call = UpstreamCall { upstream, observation: &observation, credential };
        let in_flight = selection.record_response(&endpoint, &response);
        let (head, PermitBody { body, permit, redactor }) = response.into_parts();
        let response = UpstreamResponse::new(Response::from_parts(head, body), redactor);
        if let Some(id) = context::upstream_request_id(response.headers()) {
            let _only_the_first_is_kept = self.tracking.upstream_request_id.set(id);
        }
        self.record_stated_limits(&call, response.headers());

        let status = response.status();
        if status.is_success() {
            let has_spilled = response.headers().contains_key(&SPILLOVER_HEADER);
            self.tracking.has_spilled.store(has_spilled, Ordering::Relaxed);
            let reply = self
                .read_response(response, &call, prepared.response_context.with_id(self.request_id))
                .await?;
            // The key's number identifies the account that stores the response's objects, and is 0 without a key. A
            // translated response has no such objects.
            let key = (!prepared.is_translated).then(|| call.credential.key().map_or(0, KeyGuard::number));
            // These count the request as in flight at its address, connection and key until the response ends.
            let guards = ResponseGuards {
                _in_flight: in_flight,
                _permit: permit,
                key: call.credential.into_key(),
                observation,
                cache_watch: None,
            };
            Ok(ModelResponse { guards: Some(guards), key, ..reply })
        } else if status.is_client_error() || status.is_server_error() {
            Err(Box::pin(self.read_error(response, &call, &prepared)).await)
        } else {
            // A client that followed the redirect would bypass the gateway.
            let reason = format!("status {status}; redirects are not followed");
            Err(self.invalid_response(&observation, &reason))
        }
    }

    /// Authenticates and sends the request, and waits for the response headers.
    async fn send(
        &self,
        upstream: &Upstream,
        endpoint: &Endpoint,
        observation: &Observation,
        mut outgoing: OutgoingRequest<'_>,
    ) -> Result<SendOutcome, AttemptError> {
        let uri = endpoint.uri(outgoing.path).map_err(|_| self.unreachable("its URI is invalid"))?;
        let credential = self.authenticate(upstream, observation, &uri, &mut outgoing).await?;
        self.tracking.key.store(credential.key().map_or(0, KeyGuard::number), Ordering::Relaxed);
        let was_sent = &self.tracking.was_sent;
        // Only an admitted call has attempts, and its body was checked when it was authorized.
        let mut request = Request::new(Checked::new(UpstreamBody::from(outgoing.body)));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = uri;
        *request.headers_mut() = outgoing.headers;
        UrlSecrets::mark(&self.candidate().backend, &mut request);

        let timeout = self.headers_timeout().or_else(|| self.read_timeout());
        // A failure to count tokens says little about model calls, unless the connection failed.
        let blame = if self.endpoint.only_counts() {
            Blame::ConnectFailure(observation)
        } else {
            Blame::AnyFailure(observation)
        };
        let sending = Sending { timeout, blame, was_sent: Some(was_sent) };
        let error = match transport::send(endpoint, request, sending).await {
            Ok(response) => return Ok(SendOutcome { response, credential }),
            Err(SendCause::Timeout(_)) => self.timeout_error(timeout),
            Err(cause) => AttemptError::new(transport::refusal(cause, self.backend_name()), Cause::Transient),
        };
        Err(error.started_if_sent(was_sent))
    }

    fn selection_error(&self, error: SelectionError, response_context: &ResponseContext) -> AttemptError {
        match error {
            SelectionError::PickerRefused { status, body } => {
                let body = response_context.error(status, body, self.request_id);
                let refusal = Refusal::Upstream { status, headers: Box::default(), body };
                AttemptError::new(refusal, Cause::Backend)
            }
            SelectionError::PickerUnavailable => self.unreachable("its endpoint picker is unavailable"),
            SelectionError::NoEndpoints => self.unreachable("none of its endpoints is ready"),
        }
    }

    pub(crate) fn candidate(&self) -> &Candidate {
        &self.plan.rule.candidates[self.index]
    }

    /// How long this attempt may wait for the next data from the backend.
    pub(crate) fn read_timeout(&self) -> Option<Duration> {
        let rule = &self.plan.rule;
        let remaining = self.deadline().map(|deadline| deadline.saturating_duration_since(Instant::now()));
        let idle = if self.call.peek.stream { rule.stream_idle_timeout } else { None };
        [remaining, rule.attempt_timeout, idle].into_iter().flatten().min()
    }

    /// When the wait for the first output ends at the latest.
    fn deadline(&self) -> Option<Instant> {
        [self.tracking.deadline, self.first_output_deadline].into_iter().flatten().min()
    }

    /// A shorter timeout for response headers, for requests whose headers normally arrive before the output is
    /// generated. It does not apply to the last candidate, because some backends send no headers until the model has
    /// finished reasoning.
    fn headers_timeout(&self) -> Option<Duration> {
        let endpoint = self.endpoint;
        let peek = &self.call.peek;
        let has_fast_headers = peek.stream
            || endpoint.only_counts()
            || matches!(endpoint, ApiEndpoint::Embeddings | ApiEndpoint::Rerank);
        let timeout = self.plan.rule.retry_policy.headers_timeout?;
        (has_fast_headers && self.first_output_deadline.is_none() && self.failover.has_fallback())
            .then_some(timeout)
    }

    /// Counts a read timeout against the address's health, and returns its error.
    fn timed_out(&self, observation: &Observation) -> AttemptError {
        self.timed_out_after(observation, self.read_timeout())
    }

    fn timed_out_after(&self, observation: &Observation, timeout: Option<Duration>) -> AttemptError {
        self.record_failure(observation);
        self.timeout_error(timeout)
    }

    /// The error after the timeout `limit` has passed. If the whole call's deadline has passed too, that is reported
    /// instead, and no other backend is tried.
    fn timeout_error(&self, limit: Option<Duration>) -> AttemptError {
        let has_passed =
            |deadline: Option<Instant>| deadline.is_some_and(|deadline| deadline <= Instant::now());
        let (timeout, cause) = if has_passed(self.tracking.deadline) {
            (self.plan.rule.request_timeout, Cause::Request)
        } else if has_passed(self.first_output_deadline) {
            (self.plan.rule.retry_policy.first_output_timeout, Cause::Slow)
        } else {
            (limit, Cause::Backend)
        };
        let refusal =
            Refusal::UpstreamTimeout { backend: self.backend_name(), timeout: timeout.unwrap_or_default() };
        AttemptError::new(refusal, cause)
    }

    fn invalid_response(&self, observation: &Observation, reason: &str) -> AttemptError {
        self.record_failure(observation);
        let refusal = Refusal::InvalidResponse { backend: self.backend_name(), reason: reason.to_owned() };
        AttemptError::new(refusal, Cause::Transient)
    }

    pub(crate) fn unreachable(&self, reason: &'static str) -> AttemptError {
        AttemptError::new(Refusal::Unreachable { backend: self.backend_name(), reason }, Cause::Transient)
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
