//! A *turn* is one response of a Realtime session, from its reservation to its settlement. It counts the response's
//! output, in order to cancel the response at a budget's limit, and to estimate the usage if the provider reports none.

use std::time::Instant;

use serde_json::Value;
use tollgate_api::bound::TYPICAL_BYTES_PER_TOKEN;
use tollgate_api::canonical::Usage;
use tollgate_api::exchange::ResponseStats;
use tollgate_api::usage_details::{CallUsage, UsageDetails};
use tollgate_telemetry::context::EndReason;
use tollgate_telemetry::timing::OutputTiming;

use super::conversation::Conversation;
use tollgate_pipeline::call::MAX_MODEL_BYTES;
use tollgate_pipeline::driver::{RealtimeTurn, TurnSize};

/// An admitted response.
pub(super) struct Turn {
    /// The pipeline's side of the response, which holds its reservation.
    pub(super) call: RealtimeTurn,
    /// The most tokens that the response is expected to read and write.
    pub(super) demand: TurnSize,
    /// The provider's ID, once it has created the response.
    pub(super) response_id: Option<String>,
    /// The `event_id` of the client's `response.create`.
    pub(super) client_event_id: Value,
    /// The output at which the gateway cancels the response, because the provider does not know the limit.
    pub(super) cancel_at_tokens: Option<u64>,
    /// The conversation's new tokens that this response reads.
    pub(super) new_tokens: u64,
    text_bytes: u64,
    /// The length of the audio output so far, in Base64 characters.
    audio_chars: u64,
    timing: OutputTiming,
}

impl Turn {
    pub(super) fn new(call: RealtimeTurn, demand: TurnSize) -> Self {
        Self {
            call,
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
        self.call.start(self.demand)
    }

    /// Returns a reservation that no response has used.
    pub(super) fn release(self) {
        self.call.release();
    }

    /// Ends a turn for which the provider has created no response.
    pub(super) fn reject(self) {
        self.call.reject();
    }

    /// Counts the output in a delta event of type `kind`. Returns true, once, if the response must be cancelled.
    pub(super) fn observe(&mut self, kind: &str, delta: &str, conversation: &Conversation) -> bool {
        let length = delta.len() as u64;
        if kind.ends_with("audio.delta") {
            self.audio_chars += length;
        } else {
            self.text_bytes += length;
        }
        self.call.context_mut().reply_bytes += length;
        self.timing.record(Instant::now());

        let output = self.observed(conversation).usage.output;
        let is_over = self.cancel_at_tokens.is_some_and(|limit| output >= limit);
        if is_over {
            self.cancel_at_tokens = None;
            self.call.record_truncation();
        }
        is_over
    }

    /// Charges the `reported` usage, or else an estimate, and the conversation's transcriptions since the last turn.
    pub(super) fn settle(self, reported: Option<CallUsage>, conversation: &mut Conversation, end: EndReason) {
        let stats = response_stats(reported, self.observed(conversation), conversation);
        self.call.settle(&stats, self.timing, end);
    }

    /// Estimates the usage from the deltas so far.
    fn observed(&self, conversation: &Conversation) -> CallUsage {
        let audio = conversation.output_audio_tokens(self.audio_chars);
        let input = self.demand.input_tokens;
        let output = audio + self.text_bytes.div_ceil(TYPICAL_BYTES_PER_TOKEN);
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
    // The audio to bill by duration: the input since the last settlement, plus this response's output.
    let audio_ms = conversation.settle_audio(estimate.modalities.audio.output);
    let CallUsage { usage, modalities, .. } = reported.unwrap_or(estimate);
    ResponseStats {
        // The provider has reported that it used no tokens.
        free: complete && usage.total == 0,
        usage: Some(usage),
        modalities,
        details: UsageDetails {
            calls: std::mem::take(&mut conversation.transcriptions),
            audio_ms: Some(audio_ms),
            ..UsageDetails::default()
        },
        response_model: conversation.model.clone().filter(|model| model.len() <= MAX_MODEL_BYTES),
        complete,
        ..ResponseStats::default()
    }
}
