//! Settle: charges a call and records it when its response ends, for any reason.
//!
//! A model response is *metered*: `Metered` tracks its token usage and timing, and reports its outcome to the backend's
//! health. A response without tokens, such as that of a tool call, is *unmetered*.

use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use tollgate_api::exchange::ResponseStats;
use tollgate_cluster::wallet::PendingWrite;
use tollgate_crds::{CostInputs, EvalError};
use tollgate_ratelimit::{Certainty, Savings};
use tollgate_routing::health::Outcome;
use tollgate_telemetry::context::{EndReason, RequestContext};
use tollgate_telemetry::provider_error::ProviderError;
use tollgate_telemetry::timing::OutputTiming;

use crate::billing::{AttemptState, Funds};
use crate::call::MAX_MODEL_BYTES;
use crate::call::response::{ModelResponse, is_server_fault};
use crate::refusal::Refusal;
use crate::request::Request;

impl Request {
    /// Settles a tool call as soon as `charge` is known, before its stream ends. Otherwise its quota would look merely
    /// reserved, and other requests would wait for it instead of being refused at once.
    pub(crate) fn decide(&mut self, charge: Charge) {
        if self.is_settled {
            return;
        }
        let admission = &mut self.admission;
        if let Charge::Waived(state) = charge {
            admission.fail_attempt(state);
        }
        // A reservation that counts toward a concurrency limit must last until the response ends.
        if !admission.limits_concurrency() {
            self.context.cost_nano_usd = admission.settle_unmetered().or(self.context.cost_nano_usd);
        }
    }

    /// Polls whether more of the response may be read. Returns `Pending` while reading must wait for an extension.
    pub(crate) fn poll_funds(&mut self, cx: &mut Context<'_>, metered: &Metered) -> Poll<Funds> {
        let funds = self.admission.poll_funds(cx, metered.response.processor.stats());
        if funds == Poll::Ready(Funds::Exhausted) {
            self.context.record_truncation(self.admission.exhausted_budget());
        }
        funds
    }

    /// Ready when the node's drain timeout has expired, so that the response must end. Records the timeout as the
    /// request's outcome, and returns the end reason.
    pub(crate) fn poll_drain_timeout(&mut self, cx: &mut Context<'_>) -> Poll<EndReason> {
        if self.is_settled {
            return Poll::Pending;
        }
        ready!(self.drain_timeout.poll_set(cx));
        Refusal::Draining.record(&mut self.context);
        Poll::Ready(self.context.end)
    }

    /// Settles the reservation with the metered usage. Later calls do nothing. Returns the settlement's journal write,
    /// for which the end of the response should wait.
    pub(crate) fn settle(&mut self, metered: &Metered) -> Option<PendingWrite> {
        metered.report_end(self.context.end, self.deadline());
        self.settle_with(metered.response.processor.stats(), metered.timing)
    }

    /// Like `settle`, for a response that is not an HTTP body.
    pub(crate) fn settle_with(
        &mut self,
        stats: &ResponseStats,
        timing: OutputTiming,
    ) -> Option<PendingWrite> {
        if std::mem::replace(&mut self.is_settled, true) {
            return None;
        }
        let admission = &mut self.admission;
        if let Some(handover) = self.handover.take()
            && stats.in_background
        {
            // The response is charged later, so this record has only the cost of earlier attempts.
            self.context.cost_nano_usd = admission.take_cost();
            handover(admission.take(), stats.clone(), &self.context);
            return None;
        }

        let mut counted = admission.count(stats);
        let is_complete = self.context.end == EndReason::Complete;
        // The budget whose output cap has ended the response, if any.
        let capped_by = if is_complete { admission.capped_by(&counted) } else { None };
        let earlier_cost = admission.cost_nano_usd.unwrap_or(0);
        let (cost, write) = admission.settle(&mut counted, stats, timing).unwrap_or_default();
        self.context.cost_nano_usd = cost;
        admission.close();
        if let Some(exhausted) = capped_by {
            self.context.record_truncation(exhausted);
        }
        // The body ended normally, but the provider reported an error in it.
        if stats.failed && self.context.end == EndReason::Complete {
            self.context.end = EndReason::UpstreamClosed;
        }
        self.context.provider_error =
            stats.failure.as_deref().map(|error| Box::new(ProviderError::of(error, None)));
        let cost_nano_usd = cost.unwrap_or(0).saturating_sub(earlier_cost);
        self.end_capture(stats, Savings { requests: 1, tokens: counted.usage.total, cost_nano_usd });
        if self.context.is_abandoned {
            self.context.end = EndReason::ClientGone;
        }

        let response_model = stats.response_model.as_ref().filter(|model| model.len() <= MAX_MODEL_BYTES);
        self.context.response_model = response_model.cloned();
        self.context.record_usage(counted.usage, counted.certainty, timing);
        if stats.complete && !stats.failed && counted.certainty == Certainty::Reported {
            self.context.costs = costs(stats, &self.context);
        }
        write
    }

    /// Tells the response cache how the response has ended.
    fn end_capture(&mut self, stats: &ResponseStats, savings: Savings) {
        let Some(mut capture) = self.capture.take() else { return };
        match self.context.end {
            EndReason::Complete => capture.finish(stats, savings, self.context.pending_check.as_deref()),
            // Only this caller has a problem, so an identical request takes over.
            EndReason::ClientGone | EndReason::Truncated | EndReason::Refused(_) => drop(capture),
            EndReason::UpstreamClosed | EndReason::UpstreamMalformed | EndReason::TimedOut => {
                capture.give_up();
            }
        }
    }
}

/// Evaluates `llmRequestCosts`, once, at the end of a successful response.
fn costs(stats: &ResponseStats, context: &RequestContext) -> Vec<(String, Result<u64, EvalError>)> {
    let Some(rule) = context.rule.as_ref().filter(|rule| !rule.costs.is_empty()) else { return Vec::new() };
    let backend = &rule.candidates[context.candidate].backend.name;
    let backend = format!("{}.{}", backend.name, backend.namespace);
    let facts = CostInputs {
        model: context.request_model(),
        backend: &backend,
        route_name: &rule.route.name,
        usage: stats.usage.unwrap_or_default(),
    };
    rule.costs.iter().map(|cost| (cost.metadata_key.clone(), cost.evaluate(&facts))).collect()
}

/// A response that is being metered.
pub(crate) struct Metered {
    pub(crate) response: ModelResponse,
    pub(crate) timing: OutputTiming,
}

/// Starts metering a response.
pub(crate) fn observe(response: ModelResponse) -> Metered {
    let mut metered = Metered { response, timing: OutputTiming::default() };
    metered.tick(Instant::now());
    metered
}

impl Metered {
    /// Records the output timing. Call this after each chunk.
    pub(crate) fn tick(&mut self, now: Instant) {
        let stats = self.response.processor.stats();
        if stats.output_events > 0 {
            self.timing.record(now);
        }
        if stats.has_output()
            && let Some(guards) = &self.response.guards
        {
            guards.observation.output();
        }
    }

    /// Tells the backend's health that the client has left. `silence` is how long it has waited for the next chunk.
    pub(crate) fn report_departure(&self, silence: Option<Duration>) {
        /// A client that leaves after this long a silence has given up on a stalled stream.
        const STALL: Duration = Duration::from_secs(5);

        let Some(guards) = &self.response.guards else { return };
        let stats = self.response.processor.stats();
        if !stats.has_output() {
            guards.observation.abandonment().report();
        } else if stats.failure.is_none() && !stats.stopped && silence >= Some(STALL) {
            guards.observation.end(Outcome::Failed);
        }
    }

    /// Tells the backend's health how the response has ended.
    fn report_end(&self, end: EndReason, deadline: Option<Instant>) {
        let Some(guards) = &self.response.guards else { return };
        let stats = self.response.processor.stats();
        // A timeout at the rule's deadline is not a stall, because the deadline also ends a long but healthy response.
        let has_stalled =
            end == EndReason::TimedOut && deadline.is_none_or(|deadline| Instant::now() < deadline);
        let has_broken =
            has_stalled || matches!(end, EndReason::UpstreamClosed | EndReason::UpstreamMalformed);
        let outcome = match stats.failure.as_deref() {
            Some(error) if is_server_fault(error) => Outcome::Failed,
            Some(_) => Outcome::Rejected,
            None if has_broken && !stats.stopped => Outcome::Failed,
            None if end == EndReason::Complete => Outcome::Succeeded,
            None => Outcome::Abandoned,
        };
        guards.observation.end(outcome);
        if let Some((watch, usage)) = guards.cache_watch.as_ref().zip(stats.usage) {
            watch.record(usage.cached_input, usage.cache_creation_input);
        }
    }
}

/// Whether a tool call is charged. A call that ends without a decision is charged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Charge {
    Due,
    /// Due once the server has had a short time to reject the call, unless it is waived first.
    DueSoon,
    /// The server did not run the call. The state says whether it rejected the call or never started it.
    Waived(AttemptState),
}
