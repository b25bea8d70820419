//! Meters Gemini responses. Each chunk has the shape of a complete response, usage is cumulative, and there is no
//! terminal event.
//!
//! A candidate is one of the alternative answers in a response.

use bytes::Bytes;
use serde::Deserialize;

use super::{EventAction, StreamObserver, encode_event};
use crate::borrowed::{Count, Present, Text, TextBytes};
use crate::canonical::StopReason;
use crate::canonical::Usage;
use crate::dialects;
use crate::dialects::gemini::{CandidateWritten, ResponseWritten, UsageRead, UsageWritten};
use crate::endpoint::Dialect;
use crate::error::ApiError;
use crate::failure::HasError;
use crate::framing::sse::Event;
use crate::modalities;
use crate::searches;
use crate::stats::ResponseStats;
use crate::usage_reader;
use crate::wire::Wire;

/// Observes a Gemini stream.
#[derive(Default)]
pub(crate) struct GeminiObserver {
    /// The response's ID, which the gateway repeats if it writes the last chunk itself.
    id: String,
    /// Bitsets of the candidates that have started and finished.
    started: u128,
    finished: u128,
}

/// Records the stats of a complete response.
pub(super) fn record(body: &[u8], stats: &mut ResponseStats) -> serde_json::Result<()> {
    serde_json::from_slice::<Chunk<'_>>(body).map(|response| response.record(body, stats))
}

impl StreamObserver for GeminiObserver {
    fn observe(&mut self, event: &Event<'_>, stats: &mut ResponseStats) -> EventAction {
        let Ok(chunk) = serde_json::from_slice::<Chunk<'_>>(&event.data) else {
            stats.record_unparsed(&event.data);
            return EventAction::Pass;
        };
        if self.id.is_empty() {
            self.id.push_str(&chunk.response_id);
        }
        for candidate in chunk.candidates.iter().flatten() {
            // A candidate above index 127 gets no bit, and is not tracked.
            let bit = 1_u128.checked_shl(candidate.index()).unwrap_or(0);
            self.started |= bit;
            // Inline data, such as an image, is output that is not counted as text.
            stats.has_other_output |= candidate.parts().any(|part| part.inline_data.is_present);
            if candidate.finish_reason.is_some() {
                self.finished |= bit;
            }
        }
        // A blocked prompt gets no candidates, and counts as one that has finished.
        let is_blocked =
            chunk.prompt_feedback.as_ref().is_some_and(|feedback| feedback.block_reason.is_present);
        if is_blocked && chunk.candidates.as_ref().is_none_or(Vec::is_empty) {
            self.started = 1;
            self.finished = 1;
        }
        stats.stopped = self.all_finished();

        chunk.record(&event.data, stats);
        searches::record(Wire::GenerateContent, &event.data, &mut stats.searches);
        modalities::record(Wire::GenerateContent, &event.data, &mut stats.modalities);
        if chunk.usage_metadata.is_some() {
            usage_reader::record(Wire::GenerateContent, &event.data, stats);
        }
        EventAction::Pass
    }

    /// The stream is complete once every candidate has a finish reason, and then needs no further bytes.
    fn missing_end(&self) -> Option<Bytes> {
        self.all_finished().then(Bytes::new)
    }

    fn error(&self, error: &ApiError, request_id: &str) -> Bytes {
        encode_event("", &error.render(Dialect::Gemini, request_id))
    }

    fn truncation_events(&self, usage: &Usage, reason: StopReason, stats: &ResponseStats) -> Bytes {
        // The bitset of the candidates to finish. If none has started, it has only candidate 0.
        let open = if self.started == 0 { 1 } else { self.started & !self.finished };
        let candidate = |index| CandidateWritten {
            finish_reason: Some(if reason == StopReason::Refusal { "SAFETY" } else { "MAX_TOKENS" }),
            index,
            ..CandidateWritten::of(Vec::new())
        };
        let response = ResponseWritten {
            candidates: (0..u128::BITS).filter(|index| open >> index & 1 == 1).map(candidate).collect(),
            usage_metadata: Some(UsageWritten::from(*usage)),
            model_version: stats.response_model.as_deref().unwrap_or_default(),
            response_id: &self.id,
        };
        encode_event("", &dialects::to_json(&response))
    }
}

impl GeminiObserver {
    const fn all_finished(&self) -> bool {
        self.started != 0 && self.started == self.finished
    }
}

/// The metered fields of a chunk or complete response.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Chunk<'a> {
    #[serde(borrow, default)]
    response_id: Text<'a>,
    #[serde(borrow, default)]
    model_version: Text<'a>,
    candidates: Option<Vec<Candidate<'a>>>,
    prompt_feedback: Option<Feedback>,
    usage_metadata: Option<UsageRead>,
    #[serde(default)]
    error: HasError,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Candidate<'a> {
    #[serde(default)]
    index: Count,
    content: Option<Content>,
    #[serde(borrow)]
    finish_reason: Option<Text<'a>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Content {
    parts: Option<Vec<Part>>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Part {
    text: TextBytes,
    /// The arguments are a JSON object, so only their string values are counted.
    function_call: Option<FunctionCall>,
    executable_code: TextBytes,
    inline_data: Present,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct FunctionCall {
    args: TextBytes,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Feedback {
    #[serde(default)]
    block_reason: Present,
}

impl Candidate<'_> {
    fn index(&self) -> u32 {
        u32::try_from(self.index.or_zero()).unwrap_or(u32::MAX)
    }

    fn output_bytes(&self) -> u64 {
        self.parts().map(Part::output_bytes).sum()
    }

    fn parts(&self) -> impl Iterator<Item = &Part> {
        self.content.iter().flat_map(|content| &content.parts).flatten()
    }
}

impl Part {
    fn output_bytes(&self) -> u64 {
        self.text.bytes
            + self.executable_code.bytes
            + self.function_call.as_ref().map_or(0, |call| call.args.bytes)
    }
}

impl Chunk<'_> {
    /// `json` is the text of the chunk.
    fn record(&self, json: &[u8], stats: &mut ResponseStats) {
        // A finish reason fails the response only if the chunk has a single candidate. Otherwise the others are still
        // useful.
        if self.error.is_set {
            stats.fail(|| ApiError::from_event(json));
        } else if let Some([only]) = self.candidates.as_deref()
            && let Some(reason) = &only.finish_reason
        {
            stats.record_defined_stop(dialects::gemini::stop_reason(reason));
        }
        stats.record_model(&self.model_version);
        stats.record_output(self.candidates.iter().flatten().map(Candidate::output_bytes).sum());
        stats.usage = self.usage_metadata.and_then(|usage| usage.usage()).or(stats.usage);
    }
}
