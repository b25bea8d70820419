//! One response of a Realtime session, from its reservation to its settlement.

use std::sync::atomic::Ordering;
use std::time::Instant;

use http::StatusCode;
use serde_json::Value;
use tollgate_api::bound::TYPICAL_BYTES_PER_TOKEN;
use tollgate_api::canonical::Usage;
use tollgate_api::exchange::ResponseStats;
use tollgate_api::usage_details::{CallUsage, UsageDetails};
use tollgate_telemetry::context::{EndReason, RequestContext};
use tollgate_telemetry::timing::OutputTiming;

use super::conversation::Conversation;
use crate::billing::{Admission, AttemptState};
use crate::call::MAX_MODEL_BYTES;

/// The highest numeric `max_output_tokens` that the API accepts. Its default, `inf`, is the model's maximum, which can be
/// higher (`openai`, `realtime_session_create_request.py`).
pub(super) const MAX_CAP: u64 = 4_096;

/// The most tokens that a response is expected to read and write.
#[derive(Clone, Copy)]
pub(super) struct Demand {
    pub(super) input_tokens: u64,
    /// `None` stands for the model's maximum.
    pub(super) output_tokens: Option<u64>,
}

impl Demand {
    pub(super) const SMALLEST: Self = Self { input_tokens: 1, output_tokens: Some(16) };
}

/// An admitted response. If it is dropped after `start`, an estimate is charged.
pub(super) struct Turn {
    pub(super) admission: Admission,
    pub(super) context: RequestContext,
    pub(super) demand: Demand,
    /// The provider's ID, once it has created the response.
    pub(super) response_id: Option<String>,
    /// The `event_id` of the client's `response.create`.
    pub(super) client_event_id: Value,
    /// The output at which the gateway cancels the response, because the provider does not know the limit.
    pub(super) cancel_at_tokens: Option<u64>,
    /// The conversation's new tokens that this response reads.
    pub(super) new_tokens: u64,
    text_bytes: u64,
    audio_chars: u64,
    timing: OutputTiming,
}

impl Turn {
    pub(super) fn new(admission: Admission, context: RequestContext, demand: Demand) -> Self {
        Self {
            admission,
            context,
            demand,
            response_id: None,
            client_event_id: Value::Null,
            cancel_at_tokens: None,
            new_tokens: 0,
            text_bytes: 0,
            audio_chars: 0,
            timing: OutputTiming::default(),
        }
    }

    /// Records that the provider has the request. Returns the max output tokens, if a budget limits them.
    pub(super) fn start(&mut self) -> Option<u64> {
        self.admission.start_attempt();
        self.admission.was_sent.store(true, Ordering::Relaxed);
        (self.context.started, self.context.status) = (Instant::now(), StatusCode::OK);
        let reserved = self.admission.max_output()?;
        if self.demand.output_tokens.is_some() || reserved <= MAX_CAP {
            return Some(reserved);
        }
        (!self.admission.covers_longest_response()).then_some(MAX_CAP)
    }

    /// Releases a reservation that was never used.
    pub(super) fn release(self) {
        self.context.discard();
    }

    /// Ends a turn for which the provider created no response. It costs nothing.
    pub(super) fn reject(mut self) {
        self.admission.fail_attempt(AttemptState::Rejected);
        (self.context.status, self.context.end) =
            (StatusCode::BAD_REQUEST, EndReason::Refused("upstream_error"));
    }

    /// Counts the output in a delta event of type `kind`. Returns true, once, if the response must be cancelled.
    pub(super) fn observe(&mut self, kind: &str, delta: &str, conversation: &Conversation) -> bool {
        *(if kind.ends_with("audio.delta") { &mut self.audio_chars } else { &mut self.text_bytes }) +=
            delta.len() as u64;
        self.context.reply_bytes += delta.len() as u64;
        self.timing.record(Instant::now());
        let output = self.observed(conversation).usage.output;
        let is_over = self.cancel_at_tokens.take_if(|limit| output >= *limit).is_some();
        if is_over {
            self.context.record_truncation(self.admission.exhausted_budget());
        }
        is_over
    }

    /// Charges the `reported` usage, or else an estimate, and the conversation's transcriptions since the last turn.
    pub(super) fn settle(
        mut self,
        reported: Option<CallUsage>,
        conversation: &mut Conversation,
        end: EndReason,
    ) {
        let stats = response_stats(reported, self.observed(conversation), conversation);
        let mut counted = self.admission.count(&stats);
        if self.context.end != EndReason::Truncated {
            self.context.end = end;
        }
        if let Some(exhausted) = self.admission.capped_by(&counted).filter(|_| end == EndReason::Complete) {
            self.context.record_truncation(exhausted);
        }
        self.context.cost_nano_usd = self.admission.settle(&mut counted, &stats, self.timing);
        self.context.record_usage(counted.usage, counted.certainty, self.timing);
        self.context.response_model = stats.response_model;
    }

    fn observed(&self, conversation: &Conversation) -> CallUsage {
        let audio = conversation.output_audio_tokens(self.audio_chars);
        let (input, output) =
            (self.demand.input_tokens, audio + self.text_bytes.div_ceil(TYPICAL_BYTES_PER_TOKEN));
        let usage = Usage { input, output, total: input.saturating_add(output), ..Usage::default() };
        let mut observed = CallUsage { usage, ..CallUsage::default() };
        observed.modalities.audio.output = audio;
        observed
    }
}

/// Combines a response's `reported` usage, or else the `estimate`, with the conversation's unsettled transcriptions.
pub(super) fn response_stats(
    reported: Option<CallUsage>,
    estimate: CallUsage,
    conversation: &mut Conversation,
) -> ResponseStats {
    let complete = reported.is_some();
    let CallUsage { usage, modalities, .. } = reported.unwrap_or(estimate);
    ResponseStats {
        free: complete && usage.total == 0,
        usage: Some(usage),
        modalities,
        details: UsageDetails {
            calls: std::mem::take(&mut conversation.transcriptions),
            ..UsageDetails::default()
        },
        response_model: conversation.model.clone().filter(|model| model.len() <= MAX_MODEL_BYTES),
        complete,
        ..ResponseStats::default()
    }
}
