//! Send: makes one request to one backend, and reads the response until its first output. The client has received
//! nothing yet, so a failure needs no rollback. The driver decides what follows it.
//!
//! ```text
//! PreparedRequest ─ address ─▶ Addressed ─ sign ─▶ Signed ─ send ─▶ Answered ─ read ─▶ ModelResponse
//! ```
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
use crate::call::upstream_request::PreparedRequest;
use crate::refusal::Refusal;
use crate::state::capacity::PickerHeaders;
use crate::state::gateway::Gateway;
use crate::steps::retry::Cause;
use auth::{Credential, UpstreamCall};
use error::{AttemptError, AttemptProgress};
use failover::Failover;
use transport::{Blame, Sending};

/// The max size of a response that must be buffered completely for translation.
pub(crate) const MAX_COLLECTED_BYTES: usize = 64 * 1024 * 1024;

/// Azure sets this header if it has moved a request from a provisioned deployment to one that is billed by tokens.
/// <https://learn.microsoft.com/azure/ai-foundry/openai/how-to/spillover-traffic-management>
static SPILLOVER_HEADER: HeaderName = HeaderName::from_static("x-ms-spillover-from-deployment");

/// What influences the choice among a backend's addresses, besides their health and load.
#[derive(Clone, Copy, Default)]
pub(crate) struct Steering<'a> {
    /// Headers for the backend's endpoint picker, the service that chooses an address for each request.
    pub(crate) picker_headers: Option<&'a PickerHeaders>,
    /// The addresses at which the call's earlier attempts have failed.
    pub(crate) failed_addresses: &'a [u32],
}

/// A request, and the addresses of its backend that have not been tried.
pub(crate) struct Addressed<'u> {
    upstream: &'u Upstream,
    prepared: PreparedRequest,
    selection: EndpointSelection<'u>,
}

/// A request for one address, with its credential. Nothing has been sent yet.
pub(crate) struct Signed<'u> {
    request: Request<Checked<UpstreamBody>>,
    endpoint: Cow<'u, Endpoint>,
    observation: Observation,
    credential: Credential,
}

/// A request whose response headers have arrived.
pub(crate) struct Answered<'u> {
    response: Response<PermitBody>,
    endpoint: Cow<'u, Endpoint>,
    observation: Observation,
    credential: Credential,
}

impl<'u> Addressed<'u> {
    pub(crate) fn next_endpoint(&mut self) -> Option<Cow<'u, Endpoint>> {
        self.selection.next()
    }

    /// Whether another address is left, and nothing was sent or the backend is an InferencePool. Otherwise the request
    /// may have been processed, so the attempt ends and is charged.
    pub(crate) fn may_try_next_address(&self, error: &AttemptError) -> bool {
        self.selection.remaining() > 0
            && (self.upstream.is_pool() || error.progress == AttemptProgress::NotSent)
    }
}

impl Signed<'_> {
    /// Which of the backend's API keys the request has.
    pub(crate) fn key_number(&self) -> Option<u32> {
        self.credential.key().map(KeyGuard::number)
    }
}

impl Answered<'_> {
    /// Whether this is a success with [`SPILLOVER_HEADER`].
    pub(crate) fn has_spilled(&self) -> bool {
        self.response.status().is_success() && self.response.headers().contains_key(&SPILLOVER_HEADER)
    }

    /// The backend's ID of the request.
    pub(crate) fn request_id(&self) -> Option<Box<str>> {
        context::upstream_request_id(self.response.headers())
    }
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
    steering: Steering<'a>,
    /// When a stream without output moves to another backend.
    first_output_deadline: Option<Instant>,
}

impl<'a> Attempt<'a> {
    pub(crate) fn new(
        failover: &'a Failover<'a>,
        endpoint: ApiEndpoint,
        request_id: &'a str,
        steering: Steering<'a>,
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
            steering,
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
        if let Some(picker_headers) = self.steering.picker_headers {
            picker_headers.write(headers);
        }
        let preference =
            preference::of(self.plan, self.call, self.health_name(), self.steering.failed_addresses);
        let request = UpstreamRequest { preference, method: &Method::POST, path, headers, body };
        let selection = EndpointSelection::select(upstream, self.gateway.elapsed_ms(), request).await;
        let selection = selection.map_err(|error| self.selection_error(error, &prepared.response_context))?;
        Ok(Addressed { upstream, prepared, selection })
    }

    /// Builds the request for `endpoint`, and adds the backend's credential.
    pub(crate) async fn sign<'u>(
        &self,
        Addressed { upstream, prepared, selection }: &mut Addressed<'u>,
        endpoint: Cow<'u, Endpoint>,
    ) -> Result<Signed<'u>, AttemptError> {
        let observation = self.observe(&endpoint);
        self.failover.client.wait_for(&observation);
        let mut outgoing = prepared.outgoing(selection.remaining());
        let uri = endpoint.uri(outgoing.path).map_err(|_| self.unreachable("its URI is invalid"))?;
        let credential = self.authenticate(upstream, &observation, &uri, &mut outgoing).await?;
        // Only an admitted call has attempts, and its body was checked when it was authorized.
        let mut request = Request::new(Checked::new(UpstreamBody::from(outgoing.body)));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = uri;
        *request.headers_mut() = outgoing.headers;
        UrlSecrets::mark(&self.candidate().backend, &mut request);
        Ok(Signed { request, endpoint, observation, credential })
    }

    /// Sends the request, and waits for the response headers.
    pub(crate) async fn send<'u>(&self, signed: Signed<'u>) -> Result<Answered<'u>, AttemptError> {
        let Signed { request, endpoint, observation, credential } = signed;
        let was_sent = &self.failover.client.was_sent;
        let timeout = self.headers_timeout().or_else(|| self.read_timeout());
        // A failure to count tokens says little about model calls, unless the connection failed.
        let blame = if self.endpoint.only_counts() {
            Blame::ConnectFailure(&observation)
        } else {
            Blame::AnyFailure(&observation)
        };
        let sending = Sending { timeout, blame, was_sent: Some(was_sent) };
        let error = match transport::send(&endpoint, request, sending).await {
            Ok(response) => return Ok(Answered { response, endpoint, observation, credential }),
            Err(SendCause::Timeout(_)) => self.timeout_error(timeout),
            Err(cause) => AttemptError::new(transport::refusal(cause, self.backend_name()), Cause::Transient),
        };
        Err(error.started_if_sent(was_sent))
    }

    /// Reads the start of a success, or all of an error.
    pub(crate) async fn read(
        &self,
        Addressed { upstream, mut prepared, mut selection }: Addressed<'_>,
        Answered { response, endpoint, observation, credential }: Answered<'_>,
    ) -> Result<ModelResponse, AttemptError> {
        prepared.release_body();
        let call = UpstreamCall { upstream, observation: &observation, credential };
        let in_flight = selection.record_response(&endpoint, &response);
        let (head, PermitBody { body, permit, redactor }) = response.into_parts();
        let response = UpstreamResponse::new(Response::from_parts(head, body), redactor);
        self.record_stated_limits(&call, response.headers());

        let status = response.status();
        if status.is_client_error() || status.is_server_error() {
            return Err(Box::pin(self.read_error(response, &call, &prepared)).await);
        }
        if !status.is_success() {
            // A client that followed the redirect would bypass the gateway.
            let reason = format!("status {status}; redirects are not followed");
            return Err(self.invalid_response(&observation, &reason));
        }

        let response_context = prepared.response_context.with_id(self.request_id);
        let reply = self.read_response(response, &call, response_context).await?;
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
        [self.failover.deadline(), self.first_output_deadline].into_iter().flatten().min()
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
        let (timeout, cause) = if has_passed(self.failover.deadline()) {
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
