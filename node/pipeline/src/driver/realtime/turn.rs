//! Bills one *turn* of a Realtime session: one response of the model, with its own reservation and log record.
//!
//! `RealtimeLink::admit` creates a turn, and `start` marks it as sent to the provider. It ends with `settle` if the
//! provider responded, with `reject` if the provider created no response, or with `release` if it was never used.
//!
//! A *cap* is the `max_output_tokens` that the gateway sends to keep a response within its reservation.

use std::sync::Arc;
use std::time::Instant;

use http::StatusCode;
use tollgate_api::exchange::ResponseStats;
use tollgate_telemetry::context::{EndReason, RequestContext};
use tollgate_telemetry::timing::OutputTiming;

use crate::billing::AttemptState;
use crate::call::Call;
use crate::jobs::unreserved::Payer;
use crate::request::Request;
use crate::state::gateway::Gateway;

/// The highest numeric `max_output_tokens` that the API accepts. Its default, `inf`, is the model's maximum, which can
/// be higher (`openai`, `realtime_session_create_request.py`).
pub(super) const MAX_CAP: u64 = 4_096;

/// The most tokens that a response is expected to read and write.
#[derive(Clone, Copy)]
pub struct TurnSize {
    pub input_tokens: u64,
    /// The client's own output limit. `None` stands for the model's maximum.
    pub output_tokens: Option<u64>,
}

impl TurnSize {
    /// What a session must be able to pay for before it opens.
    pub const SMALLEST: Self = Self { input_tokens: 1, output_tokens: Some(16) };

    /// Makes admission reserve this size for the call.
    pub(super) fn apply(self, call: &mut Call) {
        call.session_tokens = Some(self.input_tokens);
        call.peek.output_cap = self.output_tokens;
    }
}

/// An admitted response. If it is dropped after `start`, an estimate is charged.
pub struct RealtimeTurn {
    pub(super) request: Box<Request>,
}

impl RealtimeTurn {
    /// Records that the provider has the request. Returns the `max_output_tokens` to send, or `None` if no cap is
    /// needed.
    pub fn start(&mut self, size: TurnSize) -> Option<u64> {
        let context = &mut self.request.context;
        context.started = Instant::now();
        context.status = StatusCode::OK;
        let admission = &mut self.request.admission;
        admission.start_attempt();
        let reserved = admission.reserved_output()?;
        // The reserved length can be sent if the API accepts it, or if the client has set a limit itself.
        if size.output_tokens.is_some() || reserved <= MAX_CAP {
            return Some(reserved);
        }
        // More than `MAX_CAP` is reserved, but the API accepts no higher number. Send no cap if the reservation covers
        // the model's longest response, and `MAX_CAP` otherwise.
        if admission.covers_longest_response() { None } else { Some(MAX_CAP) }
    }

    pub const fn context(&self) -> &RequestContext {
        &self.request.context
    }

    pub fn context_mut(&mut self) -> &mut RequestContext {
        &mut self.request.context
    }

    /// The budgets and the ledger row that this turn is charged to. If the provider starts a response by itself and
    /// that response cannot be admitted, it is charged to them too.
    pub fn payer(&self, gateway: &Arc<Gateway>) -> Option<Payer> {
        Payer::of(gateway, &self.request.admission, self.context())
    }

    /// Releases a reservation that was never used.
    pub fn release(mut self) {
        // Dropping `self` releases the reservation. Discarding the context keeps the turn out of the log.
        self.request.context.take().discard();
    }

    /// Ends a turn for which the provider created no response. It costs nothing, and is settled and logged when `self`
    /// is dropped.
    pub fn reject(mut self) {
        self.request.admission.fail_attempt(AttemptState::Rejected);
        let context = &mut self.request.context;
        context.status = StatusCode::BAD_REQUEST;
        context.end = EndReason::Refused("upstream_error");
    }

    /// Records that the response is cancelled because it has reached its reservation.
    pub fn record_truncation(&mut self) {
        let exhausted = self.request.admission.exhausted_budget();
        self.request.context.record_truncation(exhausted);
    }

    /// Charges the response.
    pub fn settle(mut self, stats: &ResponseStats, timing: OutputTiming, end: EndReason) {
        let context = &mut self.request.context;
        if context.end != EndReason::Truncated {
            context.end = end;
        }
        // With `is_abandoned` set, settlement would replace `Truncated` with `ClientGone`. The flag is not needed here,
        // because `end` already says whether the client has left.
        context.is_abandoned = false;
        self.request.settle_with(stats, timing);
    }
}
