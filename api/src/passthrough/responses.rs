//! Meters the Responses API. A stream has typed, numbered events and no `[DONE]`. It ends with `response.completed`,
//! `.incomplete` or `.failed`, and only that event has usage.

use bytes::Bytes;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::output::Output;
use super::{EventAction, StreamObserver, Typed, encode_event};
use crate::borrowed::{Count, Text, TextBytes};
use crate::canonical::StopReason;
use crate::canonical::Usage;
use crate::dialects::openai_responses::{ErrorEvent, stop_reason};
use crate::edit::Draft;
use crate::error::ApiError;
use crate::failure::HasError;
use crate::framing::sse::Event;
use crate::provider_usage::{self, OpenAiTokens};
use crate::searches;
use crate::stats::ResponseStats;
use crate::terms::TermValue;
use crate::usage_reader;
use crate::wire::Wire;

/// The max size of a response object that is retained. It can be large, because it repeats the request's instructions
/// and tools.
const MAX_RETAINED_RESPONSE_BYTES: usize = 256 * 1024;

/// Observes a Responses API stream.
#[derive(Default)]
pub(crate) struct ResponsesObserver {
    /// The first response object, for a terminal event that the gateway generates.
    initial_response: Bytes,
    /// The sequence number for an event that the gateway generates. Some servers do not number their events.
    next_sequence: u64,
    /// A copy of the output so far, which such a terminal event must repeat.
    output: Output,
}

impl StreamObserver for ResponsesObserver {
    fn observe(&mut self, event: &Event<'_>, stats: &mut ResponseStats) -> EventAction {
        let Ok(parsed) = serde_json::from_slice::<StreamEvent<'_>>(&event.data) else {
            stats.record_unparsed(&event.data);
            return EventAction::Pass;
        };
        self.next_sequence = parsed.sequence_number.value.unwrap_or(self.next_sequence).saturating_add(1);
        stats.record_output(parsed.output_bytes());
        // `has_other_output` describes the stream's first output, so it is not updated after that.
        if !stats.has_output() {
            stats.has_other_output = parsed.has_other_output();
        }
        if parsed.item.is_some() || parsed.response.is_some() {
            searches::record(Wire::Responses, &event.data, &mut stats.searches);
        }

        if let Some(response) = parsed.response {
            if self.initial_response.is_empty() && response.get().len() <= MAX_RETAINED_RESPONSE_BYTES {
                self.initial_response = Bytes::copy_from_slice(response.get().as_bytes());
            }
            if let Ok(response) = serde_json::from_str::<Response<'_>>(response.get()) {
                response.record(&event.data, stats);
                if response.usage.is_some() {
                    usage_reader::record(Wire::Responses, &event.data, stats);
                }
            }
        }

        // Keep a copy of the output, in case the gateway has to write the terminal event.
        match (&*parsed.r#type, parsed.delta, parsed.item) {
            ("response.output_text.delta", Some(delta), _) => self.output.push_text(delta),
            ("response.output_item.added", _, Some(item)) => self.output.begin(item),
            ("response.output_item.done", _, Some(item)) => self.output.finish(item),
            _ => {}
        }
        match &*parsed.r#type {
            "response.completed" | "response.incomplete" => {
                stats.stopped = true;
                stats.complete = true;
            }
            "response.failed" => {
                stats.complete = true;
                stats.fail(|| ApiError::from_event(&event.data));
            }
            "error" => stats.fail(|| ApiError::from_event(&event.data)),
            _ => {}
        }
        EventAction::Pass
    }

    /// A stream without its terminal event cannot be completed, because only that event has the usage.
    fn missing_end(&self) -> Option<Bytes> {
        None
    }

    fn error(&self, error: &ApiError, _request_id: &str) -> Bytes {
        let mut event = json!(ErrorEvent::of(error));
        event["type"] = "error".into();
        event["sequence_number"] = self.next_sequence.into();
        encode_event("error", event.to_string().as_bytes())
    }

    /// Builds a `response.incomplete` event from the first response object, the usage and the output so far.
    fn truncation_events(&self, usage: &Usage, reason: StopReason, stats: &ResponseStats) -> Bytes {
        let initial = if self.initial_response.is_empty() {
            let response = json!({"object": "response", "model": stats.response_model, "output": []});
            Bytes::from(response.to_string())
        } else {
            self.initial_response.clone()
        };
        let mut response = Draft::read(initial);
        let reason = if reason == StopReason::Refusal { "content_filter" } else { "max_output_tokens" };
        let details = json!({"reason": reason});
        for (field, value) in [
            ("status", Value::from("incomplete")),
            ("incomplete_details", details),
            ("usage", provider_usage::responses_usage(usage)),
        ] {
            response.set(field, Bytes::from(value.to_string()));
        }
        response.set("output", self.output.so_far());

        let mut event = Draft::read(Bytes::from_static(br#"{"type":"response.incomplete"}"#));
        event.set("sequence_number", Bytes::from(self.next_sequence.to_string()));
        event.set("response", response.finish().concat());
        encode_event("response.incomplete", &event.finish().concat())
    }
}

/// The metered fields of an event.
#[derive(Deserialize)]
struct StreamEvent<'a> {
    #[serde(borrow, default)]
    r#type: Text<'a>,
    #[serde(default)]
    sequence_number: Count,
    #[serde(borrow)]
    delta: Option<&'a RawValue>,
    #[serde(borrow)]
    item: Option<&'a RawValue>,
    #[serde(borrow)]
    response: Option<&'a RawValue>,
}

impl StreamEvent<'_> {
    /// Whether the event has output other than text: audio, or an item that is neither a message nor reasoning.
    /// Messages and reasoning items start empty. Any other item is a call, which may have side effects.
    fn has_other_output(&self) -> bool {
        let item = self.item.and_then(|item| serde_json::from_str::<Typed<'_>>(item.get()).ok());
        &*self.r#type == "response.audio.delta"
            || item.is_some_and(|item| !matches!(&*item.r#type, "message" | "reasoning"))
    }

    /// Audio deltas are base64 strings and do not count as text.
    fn output_bytes(&self) -> u64 {
        if self.r#type.ends_with(".delta") && &*self.r#type != "response.audio.delta" {
            let delta = self.delta.and_then(|delta| serde_json::from_str::<TextBytes>(delta.get()).ok());
            delta.map_or(0, |delta| delta.bytes)
        } else {
            0
        }
    }
}

/// The response object, in a stream event or as a complete body.
#[derive(Deserialize)]
pub(super) struct Response<'a> {
    #[serde(borrow, default)]
    id: Text<'a>,
    #[serde(borrow, default)]
    status: Text<'a>,
    #[serde(borrow, default)]
    model: Text<'a>,
    usage: Option<OpenAiTokens>,
    service_tier: Option<TermValue>,
    #[serde(default)]
    error: HasError,
}

impl Response<'_> {
    /// `json` is the text of the body or event.
    pub(super) fn record(&self, json: &[u8], stats: &mut ResponseStats) {
        stats.record_model(&self.model);
        stats.in_background = matches!(&*self.status, "queued" | "in_progress");
        // A later request can name the ID as its `previous_response_id`. Other endpoints, such as moderations, are read
        // with this type too, and their IDs cannot be used that way.
        if stats.response_id.is_none() && self.id.starts_with("resp") {
            stats.response_id = Some(self.id.to_string());
        }
        stats.record_tier(self.service_tier);
        if self.error.is_set {
            stats.fail(|| ApiError::from_event(json));
        }
        // `record_stop` records only failures, so it does not matter why a response is incomplete.
        let incomplete_reason = None;
        stats.record_stop(stop_reason(&self.status, incomplete_reason));
        if let Some(usage) = &self.usage {
            stats.usage = Some(usage.usage());
        }
    }
}
