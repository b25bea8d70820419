//! Sends an admitted model call, and hands its response to the relay step.
//!
//! A *candidate* is one of the backends of the route rule. An *attempt* has one candidate and one reservation. It may
//! send several requests, for example with another API key. `attempts::run` decides what follows a failure, and acts
//! through the [`Exchange`] methods of `ModelCall`.
//!
//! If a backend's rate limits are used up, the call waits in its capacity queue for a [`Clearance`]. A call that has
//! moved on to a fallback's queue *returns* to its *origin*, the earlier candidate, if it gets a clearance there first.

mod rate_limits;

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
use super::{Admitted, State, take_clearance, token_count};
use crate::billing::Admission;
use crate::billing::meter::MeteredUsage;
use crate::call::checked::Checked;
use crate::call::kind::Kind;
use crate::call::plan::Routed;
use crate::call::response::{ClientLink, ModelResponse};
use crate::jobs::background::Poller;
use crate::quota::Delivery;
use crate::refusal::Refusal;
use crate::refusal::capacity::Reason;
use crate::state::capacity::Clearance;
use crate::state::objects::scope::Involvement;
use crate::steps::queue::{Entry, Origin};
use crate::steps::relay::forwarding::Forwarding;
use crate::steps::relay::respond::Relayed;
use crate::steps::relay::{ResponseBody, filter, respond, waiting};
use crate::steps::retry::{Cause, Next, Remedy};
use crate::steps::send::account::AccountClient;
use crate::steps::send::error::AttemptError;
use crate::steps::send::failover::Failover;
use crate::steps::send::{Attempt, Tracking};
use crate::steps::settle::Handover;
use crate::steps::{admit, route};
use rate_limits::Throttled;

/// The attempts of one model call.
struct ModelCall<'a> {
    routed: Routed<'a>,
    endpoint: Endpoint,
    admission: &'a mut Admission,
    context: &'a mut RequestContext,
    /// The current attempt's request, and what sending it has found out. `None` between two attempts.
    attempt: Option<(ModelRequest<'a>, Tracking)>,
    /// Whether an attempt has succeeded. If none has, dropping this value settles the call.
    has_output: bool,
    /// The addresses at which attempts have failed.
    failed_addresses: Vec<u32>,
    /// The latest 429 that waiting can cure.
    throttled: Option<Throttled>,
    /// The clearance with which the call returns to an earlier candidate. It is boxed, because most calls have none.
    returning: Option<Box<Clearance>>,
}

impl Admitted {
    /// Sends the call to its backends, with failover, and passes the response through its Guardrails and ContentLogs.
    /// Returns when the first output arrives. For a stream, may return earlier if the backend is slow.
    pub async fn call_model(
        mut self,
        context: &mut RequestContext,
    ) -> Result<Response<ResponseBody>, Refusal> {
        let steps = self.response_steps(context);
        if steps.guard.is_some() {
            // Guardrails read events. If the client wants a JSON list instead, they build it afterwards.
            self.state.call.peek.as_list = false;
        }
        steps.apply(self.forward(context).await).await.map(Checked::into_inner)
    }

    /// Runs the attempts and builds the client's response. They run in a future that owns the call, so that they can
    /// outlive the client's request if its final usage is needed.
    async fn forward(self, context: &mut RequestContext) -> Result<Response<ResponseBody>, Refusal> {
        let Self { state, mut admission } = self;
        let Kind::Model(endpoint) = state.call.kind else { return Err(route::not_found(&state.call)) };
        let peek = &state.call.peek;
        let stream = (peek.stream && endpoint.has_output()).then(|| ClientStream::new(endpoint, peek));
        // A slow stream normally gets its 200 headers early, with keep-alives. That is not possible if the rule sets
        // its own timeouts, because they must result in a 504. Only the default policy has a `headers_timeout`.
        let has_default_timeouts = state.plan.rule.retry_policy.headers_timeout.is_some();
        // `client` tells the attempts when the client has gone, and tells `Forwarding` whether they must then continue.
        let client = Arc::new(ClientLink::default());
        let was_sent = Arc::clone(&admission.was_sent);
        let future = Box::pin({
            let client = Arc::clone(&client);
            // The future takes the request's log context, and hands it back with the response.
            let mut context = context.take();
            async move {
                let routed = state.routed();
                // Each request adds to the node's retry budget.
                routed.gateway.retries.earn();
                let failover = Failover::new(routed, &client, admission.candidate, admission.skipped.clone())
                    .with_deadline(routed.plan.rule.request_timeout.map(|timeout| context.started + timeout));
                let mut call = ModelCall {
                    routed,
                    endpoint,
                    admission: &mut admission,
                    context: &mut context,
                    attempt: None,
                    has_output: false,
                    failed_addresses: Vec::new(),
                    throttled: None,
                    returning: None,
                };
                let drain_timeout = &routed.gateway.drain.timed_out;
                let output = match drain_timeout.unless_set(pin!(attempts::run(&mut call, failover))).await {
                    Some(output) => output.map_err(|error| error.refusal),
                    None => Err(Refusal::Draining),
                };
                // If no attempt has succeeded, this settles the call.
                drop(call);

                context.is_abandoned = client.is_gone.load(Ordering::Relaxed);
                let mut relayed = Self { state, admission }.relay(output, &mut context);
                // A complete response waits until its settlement is in the journal. If that write fails, the next
                // checkpoint stores the settlement.
                if let Ok(relayed) = &mut relayed
                    && let Some(write) = relayed.unwritten.take()
                {
                    let _stored_by_the_next_checkpoint = write.await;
                }
                (relayed.map(|relayed| relayed.response), context)
            }
        });

        let forwarding = Forwarding { future: Some(future), client, was_sent };
        if let Some(stream) = stream {
            return waiting::respond(forwarding, stream, has_default_timeouts, context).await;
        }
        let (response, returned_context) = forwarding.await;
        *context = returned_context;
        response
    }

    /// Builds the client's response, with the gateway's IDs for stored objects. The request's body is released here.
    fn relay(
        self,
        output: Result<ModelResponse, Refusal>,
        context: &mut RequestContext,
    ) -> Result<Relayed, Refusal> {
        let Self { mut state, admission } = self;
        // Most calls involve no objects that a provider stores, such as files or conversations.
        let Some(objects) = state.plan.objects.take() else {
            return Ok(respond::when_done(output?, admission, None, context));
        };
        let turn = state.plan.turn.take();
        let State { gateway, call, plan, .. } = &*state;
        // `scope` translates the caller's object IDs. `involvement` says whether the response can have such IDs too.
        let (scope, involvement) = *objects;
        let output = output.map_err(|refusal| scope.explain(refusal))?;
        let candidate = admission.candidate;

        // `output.key` is the number of the API key that was used, or `None` if the response was translated from
        // another API. If it was translated, or if the provider stores no responses, the gateway stores this turn of
        // the conversation itself.
        let rules =
            || admission.model_rules().unwrap_or_else(|| Arc::new(state.routed().model_rules(candidate)));
        let is_stateless = || rules().stores_responses == Some(false);
        let turn = turn.filter(|_| output.key.is_none() || is_stateless());
        let recorder = turn.and_then(|turn| state.keep_turn(*turn, context.request_id()));

        // A background response outlives this request, so a poller takes over its reservation.
        let mut handover: Option<Handover> = None;
        if call.peek.background
            && let Some(key) = output.key
        {
            let poller = Poller::new(AccountClient::new(gateway, plan, call, candidate, key), &scope);
            handover =
                Some(Box::new(move |admission, stats, request| poller.spawn(admission, stats, request)));
        }

        // The rewriter replaces the provider's object IDs in the response with the gateway's.
        let rewriter = match (involvement, output.key) {
            (Involvement::Response(own_ids), Some(key)) if gateway.member.issues_object_ids() => {
                scope.for_model_response(&plan.rule.candidates[candidate], key, own_ids)
            }
            _ => None,
        };
        let Relayed { mut response, unwritten } = respond::when_done(output, admission, handover, context);
        if let Some(rewriter) = rewriter {
            response = filter::with_ids(response, rewriter);
        }
        if let Some(recorder) = recorder {
            response = filter::with_kept_turn(response, recorder);
        }
        Ok(Relayed { response, unwritten })
    }
}

impl<'a> ModelCall<'a> {
    /// Moves the reservation to the candidate, and waits for its capacity.
    async fn begin_attempt(
        &mut self,
        failover: &Failover<'_>,
    ) -> Result<(ModelRequest<'a>, Tracking), Refusal> {
        let Routed { plan, call, .. } = self.routed;
        let index = failover.index;
        // If no budget pays for the attempt, dropping `clearance` gives it back to its queue.
        let mut clearance = self.returning.take();
        admit::switch_candidate(self.admission, self.routed, index, token_count::count_input).await?;
        self.admission.max_cap = u64::MAX;
        self.fit_cap(index);
        let mut picker_headers = None;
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
            picker_headers = entered?;
        }

        self.context.begin_attempt(&plan.rule, index, call.model.name());
        self.admission.start_attempt();
        // A background response continues without the client, and can be polled only by its ID.
        let needs_final_usage = self.admission.needs_final_usage() || call.peek.background;
        failover.client.needs_final_usage.store(needs_final_usage, Ordering::Relaxed);
        let tracking = Tracking {
            deadline: plan.rule.request_timeout.map(|timeout| self.context.started + timeout),
            picker_headers,
            failed_addresses: self.failed_addresses.clone(),
            was_sent: Arc::clone(&self.admission.was_sent),
            ..Tracking::default()
        };
        Ok((ModelRequest::reserved(self.routed, index, self.admission), tracking))
    }

    /// Sends one request of the current attempt. For a stream, waits for the first output.
    async fn request(&mut self, failover: &Failover<'_>) -> Result<ModelResponse, AttemptError> {
        let (request, tracking) = self.attempt.as_mut().expect("the attempt has begun");
        let attempt = Attempt::new(failover, self.endpoint, self.context.request_id(), tracking);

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
                _ if self.endpoint.only_counts() => Box::pin(attempt.count_tokens()).await?,
                Ok(None) => request.send(&attempt).await?,
                Ok(Some(bodies)) => Box::pin(attempt.call_in_subrequests(&bodies)).await?,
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
        self.has_output = true;
        Ok(response)
    }

    /// Tells the admission which API key the attempt used, and whether Azure moved it from a provisioned deployment to
    /// one that is billed by tokens (`has_spilled`). Both affect the bill.
    fn record_delivery(&mut self) {
        if let Some((_, tracking)) = &mut self.attempt {
            let key = *tracking.key.get_mut();
            let has_spilled = *tracking.has_spilled.get_mut();
            // The key number 0 means that no API key was used.
            self.admission.delivery = Delivery { key: (key > 0).then_some(key), has_spilled };
        }
    }

    /// Ends the current attempt, and adds its retries and the backend's request ID to the request's record.
    fn record_attempt(&mut self) {
        self.record_delivery();
        if let Some((_, tracking)) = self.attempt.take() {
            self.context.attempts += tracking.key_retries.into_inner();
            self.context.upstream_request_id = tracking.upstream_request_id.into_inner();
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
        if let Some((request, tracking)) = &mut self.attempt {
            request.amend(next, error, tracking);
        }
    }

    fn end_attempt(&mut self, candidate: usize, error: &AttemptError) {
        if let Some((_, tracking)) = &mut self.attempt {
            self.failed_addresses.push(*tracking.address.get_mut());
        }
        self.record_attempt();
        // The attempt failed after the provider had reported usage, such as for some of its subrequests. That usage is
        // settled now, which ends the reservation.
        if let Some(spent) = &error.spent {
            let counted =
                MeteredUsage { usage: **spent, extra: ExtraUsage::default(), certainty: Certainty::Reported };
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
    /// Settles a call that fails or is cancelled before its first output, so that its log line has the cost.
    fn drop(&mut self) {
        if !self.has_output {
            self.record_delivery();
            self.context.cost_nano_usd = self.admission.settle_unanswered();
        }
    }
}
