//! Sends an admitted model call, and hands its response to the relay step.
//!
//! A *candidate* is one of the backends of the route rule. An *attempt* has one candidate and one reservation. It may
//! send several requests, for example with another API key. `attempts::run` decides what follows a failure, and acts
//! through the [`Exchange`] methods of `ModelCall`.
//!
//! If a backend's rate limits are used up, the call waits in its capacity queue for a [`Clearance`]. A call that has
//! moved on to a fallback's queue *returns* to its *origin*, the earlier candidate, if it gets a clearance there first.

mod rate_limits;
pub(super) mod stored_objects;

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use http::Response;
use tollgate_api::endpoint::Endpoint;
use tollgate_api::exchange::{self, ClientStream, Mode};
use tollgate_ratelimit::Certainty;
use tollgate_ratelimit::price::ExtraUsage;
use tollgate_runtime::compute::Effort;
use tollgate_telemetry::context::{RequestContext, upstream_request_id};
use tollgate_telemetry::dropped_fields;

use super::attempts::{self, Exchange};
use super::model_request::ModelRequest;
use super::receipt::Receipt;
use super::{Admitted, Authorized, State, take_clearance, token_count};
use crate::billing::Admission;
use crate::billing::meter::MeteredUsage;
use crate::call::Call;
use crate::call::capture::Capture;
use crate::call::checked::Checked;
use crate::call::kind::Kind;
use crate::call::plan::Routed;
use crate::call::response::{ClientLink, ModelResponse};
use crate::refusal::Refusal;
use crate::refusal::capacity::Reason;
use crate::request::Request;
use crate::state::capacity::{Clearance, PickerHeaders};
use crate::state::gateway::Gateway;
use crate::steps::queue::{Entry, Origin};
use crate::steps::relay::forwarding::{Failed, Forwarding, Outcome};
use crate::steps::relay::respond::Relayed;
use crate::steps::relay::steps::ResponseSteps;
use crate::steps::relay::{ResponseBody, waiting};
use crate::steps::retry::{Cause, Next, Remedy};
use crate::steps::send::error::{AttemptError, Reported};
use crate::steps::send::failover::Failover;
use crate::steps::send::{Attempt, Steering};
use crate::steps::{admit, route};
use rate_limits::Throttled;

/// The content of a model call, which is needed only until a backend has output.
struct Sender {
    gateway: Arc<Gateway>,
    call: Call,
    endpoint: Endpoint,
    client: Arc<ClientLink>,
}

/// The attempts of one model call, which borrow the parts of its [`Request`].
struct ModelCall<'a> {
    routed: Routed<'a>,
    endpoint: Endpoint,
    admission: &'a mut Admission,
    context: &'a mut RequestContext,
    /// The current attempt's request. `None` between two attempts.
    attempt: Option<ModelRequest<'a>>,
    receipt: Receipt,
    /// Headers for the endpoint picker of the current attempt's backend.
    picker_headers: Option<PickerHeaders>,
    /// The addresses at which attempts have failed.
    failed_addresses: Vec<u32>,
    /// The latest 429 that waiting can cure.
    throttled: Option<Throttled>,
    /// The clearance with which the call returns to an earlier candidate. It is boxed, because most calls have none.
    returning: Option<Box<Clearance>>,
}

impl Authorized {
    /// Answers a model call from the response cache, or admits it and sends it to its backends. Returns when the first
    /// output arrives. For a stream, may return earlier if the backend is slow.
    pub async fn call_model(self, context: &mut RequestContext) -> Result<Response<ResponseBody>, Refusal> {
        if !self.0.plan.config.snapshot.response_caches.is_empty() {
            return Box::pin(self.call_model_with_cache(context)).await;
        }
        self.admit(context).await?.call_model(None, context).await
    }
}

impl Admitted {
    /// Sends the call to its backends, with failover, and passes the response through its Guardrails and ContentLogs.
    pub(super) async fn call_model(
        mut self,
        capture: Option<Box<Capture>>,
        context: &mut RequestContext,
    ) -> Result<Response<ResponseBody>, Refusal> {
        let steps = self.model_response_steps(context);
        steps.apply(self.forward(capture, context).await).await.map(Checked::into_inner)
    }

    pub(super) fn model_response_steps(&mut self, context: &mut RequestContext) -> ResponseSteps {
        let steps = self.response_steps(context);
        if steps.guard.is_some() {
            // Guardrails read events. If the client wants a JSON list instead, they build it afterwards.
            self.state.call.peek.as_list = false;
        }
        steps
    }

    /// Runs the attempts in a future that owns the call, so that they can outlive the client's request if its final
    /// usage is needed.
    async fn forward(
        self,
        capture: Option<Box<Capture>>,
        context: &mut RequestContext,
    ) -> Result<Response<ResponseBody>, Refusal> {
        let State { gateway, call, plan, .. } = *self.state;
        let Kind::Model(endpoint) = call.kind else { return Err(route::not_found(&call)) };
        let is_stream = call.peek.stream && endpoint.has_output();
        let stream = is_stream.then(|| ClientStream::new(endpoint, &call.peek));
        // A slow stream normally gets its 200 headers early, with keep-alives. That is not possible if the rule sets
        // its own timeouts, because they must result in a 504. Only the default policy has a `headers_timeout`.
        let has_default_timeouts = plan.rule.retry_policy.headers_timeout.is_some();

        let client = Arc::new(ClientLink::new(&self.admission.was_sent));
        let mut request = Request::new(&gateway, plan, self.admission, context);
        request.capture = capture;
        let sender = Sender { gateway, call, endpoint, client: Arc::clone(&client) };
        // An `async fn` that took `sender` by value would have room for it twice.
        let future = Box::pin(async move { sender.serve(request).await });
        let forwarding = Forwarding { future: Some(future), client };
        match stream {
            Some(stream) => waiting::respond(forwarding, stream, has_default_timeouts, context).await,
            None => forwarding.await.map_err(|failed| failed.give_back(context)),
        }
    }
}

impl Sender {
    /// Sends the call, and builds the client's response.
    async fn serve(&self, mut request: Box<Request>) -> Outcome {
        let output = self.run_attempts(&mut request).await;
        request.context.is_abandoned = self.client.is_gone.load(Ordering::Relaxed);
        let Relayed { response, unwritten } = match output {
            Ok(output) => stored_objects::relay(&self.gateway, &self.call, output, request),
            Err(refusal) => {
                let refusal = stored_objects::explain(&request.plan, refusal);
                return Err(Failed { refusal, request });
            }
        };
        // A complete response waits until its settlement is in the journal.
        if let Some(write) = unwritten {
            let _a_failed_write_is_repaired_by_the_next_checkpoint = write.await;
        }
        Ok(response)
    }

    /// Tries the candidates until one has output.
    async fn run_attempts(&self, request: &mut Request) -> Result<ModelResponse, Refusal> {
        let deadline = request.deadline();
        let Request { plan, admission, context, .. } = request;
        let routed = Routed { gateway: &self.gateway, plan, call: &self.call };
        // Each request adds to the node's retry budget.
        self.gateway.retries.earn();
        let failover = Failover::new(routed, &self.client, admission.candidate, admission.skipped.clone())
            .with_deadline(deadline);
        let mut call = ModelCall {
            routed,
            endpoint: self.endpoint,
            admission,
            context,
            attempt: None,
            receipt: Receipt::default(),
            picker_headers: None,
            failed_addresses: Vec::new(),
            throttled: None,
            returning: None,
        };
        let attempts = pin!(attempts::run(&mut call, failover));
        match self.gateway.drain.timed_out.unless_set(attempts).await {
            Some(output) => output.map_err(|error| error.refusal),
            None => Err(Refusal::Draining),
        }
    }
}

impl<'a> ModelCall<'a> {
    /// Moves the reservation to the candidate, and waits for its capacity.
    async fn begin_attempt(&mut self, failover: &Failover<'_>) -> Result<ModelRequest<'a>, Refusal> {
        let Routed { plan, call, .. } = self.routed;
        let index = failover.index;
        // If no budget pays for the attempt, dropping `clearance` gives it back to its queue.
        let mut clearance = self.returning.take();
        admit::switch_candidate(self.admission, self.routed, index, token_count::count_input).await?;
        self.admission.max_cap = u64::MAX;
        self.fit_cap(index);
        self.picker_headers = None;
        if !plan.config.snapshot.quota.capacities.is_empty() {
            let entry = Entry {
                routed: self.routed,
                client: failover.client,
                has_fallback: failover.has_untried(),
                delay: self.delay_at(index),
                origin: failover
                    .origin()
                    .map(|candidate| Origin { candidate, delay: self.delay_at(candidate) }),
            };
            let entered = Box::pin(take_clearance(entry, &mut clearance, self.admission, self.context)).await;
            self.returning = clearance;
            self.picker_headers = entered?;
        }

        self.context.begin_attempt(&plan.rule, index, call.model.name());
        self.admission.start_attempt();
        // A background response continues without the client, and can be polled only by its ID.
        let needs_final_usage = self.admission.needs_final_usage() || call.peek.background;
        failover.client.needs_final_usage.store(needs_final_usage, Ordering::Relaxed);
        Ok(ModelRequest::reserved(self.routed, index, self.admission))
    }

    /// Sends one request of the current attempt. For a stream, waits for the first output.
    async fn request(&mut self, failover: &Failover<'_>) -> Result<ModelResponse, AttemptError> {
        let request = self.attempt.as_mut().expect("the attempt has begun");
        let steering = Steering {
            picker_headers: self.picker_headers.as_ref(),
            failed_addresses: &self.failed_addresses,
        };
        let attempt = Attempt::new(failover, self.endpoint, self.context.request_id(), steering);
        let receipt = &mut self.receipt;

        // Splitting the inputs of an embeddings request copies them, so the copies need memory too.
        let _parts_memory = if self.endpoint == Endpoint::Embeddings {
            let permit = attempt.call.memory.more(attempt.call.body.len());
            Some(permit.map_err(|full| AttemptError::permanent(full.into()))?)
        } else {
            None
        };
        // `split` returns the subrequests of an embeddings request that has too many inputs for the backend, and
        // otherwise `None`. A request that only counts tokens ignores that result, because it is sent in a way of its
        // own.
        let body = &attempt.call.body;
        let split = || exchange::subrequests(self.endpoint, body, &request.target(&attempt));
        let parsed_bytes = if self.endpoint == Endpoint::Embeddings { body.len() } else { 0 };
        let mut response =
            match attempt.call.memory.owner().run_sized(Effort::Parse, parsed_bytes, split).await {
                _ if self.endpoint.only_counts() => Box::pin(attempt.count_tokens(receipt)).await?,
                Ok(None) => request.send(&attempt, receipt).await?,
                Ok(Some(bodies)) => Box::pin(attempt.call_in_subrequests(&bodies, receipt)).await?,
                Err(error) => return Err(AttemptError::permanent(Refusal::Untranslatable(error))),
            };

        // `Gather` builds a complete response from a stream. `Stream` waits for the first output, while failover is
        // still possible. In the other modes, the relay step reads the body.
        match response.processor.mode() {
            Mode::Gather => response = Box::pin(attempt.gather(response, self.admission)).await?,
            Mode::Stream => response = attempt.await_output(response, self.admission).await?,
            Mode::Pass | Mode::Collect => {}
        }
        // A response with a success status may report an error in its body.
        let response = attempt.reject_failure(response, self.admission)?;
        dropped_fields::record(&attempt.candidate().backend.name, response.processor.dropped());
        self.record_attempt();
        Ok(response)
    }

    /// Ends the current attempt, if there is one. Its receipt goes into the bill and the request's record.
    fn record_attempt(&mut self) {
        if self.attempt.take().is_some() {
            let Receipt { delivery, upstream_request_id, key_retries, .. } =
                std::mem::take(&mut self.receipt);
            self.admission.delivery = delivery;
            self.context.attempts += key_retries;
            self.context.upstream_request_id = upstream_request_id;
        }
    }
}

impl Exchange for ModelCall<'_> {
    type Output = ModelResponse;

    async fn send(&mut self, failover: &Failover<'_>) -> Result<ModelResponse, AttemptError> {
        if self.attempt.is_none() {
            let attempt = self.begin_attempt(failover).await.map_err(unstarted_attempt)?;
            self.attempt = Some(attempt);
        }
        let response = self.request(failover).await.map_err(|error| self.observe_failure(error))?;
        self.observe(&response.headers);
        Ok(response)
    }

    fn amend(&mut self, next: Next, error: AttemptError) {
        if let Some(Remedy::FittingCap(cap)) = error.remedy {
            self.admission.limit_cap(cap);
        }
        if let Some(request) = &mut self.attempt {
            request.amend(next, error, &mut self.receipt);
        }
    }

    fn end_attempt(&mut self, candidate: usize, error: &AttemptError) {
        self.failed_addresses.extend(self.receipt.address);
        self.record_attempt();
        // The attempt failed after the provider had reported usage, such as for some of its subrequests. That usage is
        // settled now, which ends the reservation.
        if let Some(&Reported::Usage(usage)) = error.reported.as_deref() {
            let counted =
                MeteredUsage { usage, extra: ExtraUsage::default(), certainty: Certainty::Reported };
            self.admission.settle_with(counted);
        }
        error.refusal.record_failover(candidate, Some(&self.routed.call.body), self.context);
        self.admission.fail_attempt(error.progress.into());
    }

    /// The client gets the error of an earlier attempt, so the log must name that attempt's backend.
    fn report_earlier(&mut self, candidate: usize, error: &AttemptError) {
        self.context.set_candidate(&self.routed.plan.rule, candidate, self.routed.call.model.name());
        self.context.upstream_request_id = if let Refusal::Upstream { headers, .. } = &error.refusal {
            upstream_request_id(headers)
        } else {
            None
        };
    }
}

/// The error of an attempt that got no reservation or no capacity.
fn unstarted_attempt(refusal: Refusal) -> AttemptError {
    let cause = if let Refusal::NoCapacity(lack) = &refusal {
        // `Spilled` means that the rule prefers another backend to waiting for this one. It is unrelated to Azure's
        // `has_spilled`.
        match lack.reason {
            Reason::Spilled => Cause::Spilled,
            Reason::Returned => Cause::Returned,
            Reason::TimedOut | Reason::QueueFull | Reason::Hopeless => Cause::Request,
        }
    } else if matches!(refusal, Refusal::Draining) {
        Cause::Request
    } else {
        // Another backend may have other budgets.
        Cause::Backend
    };
    AttemptError::new(refusal, cause)
}

impl Drop for ModelCall<'_> {
    /// A call that is cancelled is billed to the key that it has used.
    fn drop(&mut self) {
        self.record_attempt();
    }
}
