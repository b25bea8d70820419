//! Meters the Responses API. A stream has typed, numbered events and no `[DONE]`. It ends with `response.completed`,
//! `.incomplete` or `.failed`, and only that event has usage.

use bytes::Bytes;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::output::Output;
use super::tokens::{self, OpenAiTokens};
use super::{Fate, Typed, Watch, written};
use crate::borrowed::{Count, Present, Text, TextBytes};
use crate::canonical::Usage;
use crate::edit::Draft;
use crate::error::{ApiError, OpenAiError};
use crate::framing::sse::Event;
use crate::searches;
use crate::seen::Seen;
use crate::terms::Word;
use crate::wire::Wire;

/// The response object repeats the request's instructions and tools. A larger one is not retained.
const KEPT_RESPONSE_LIMIT_BYTES: usize = 256 * 1024;

/// Observes a Responses API stream.
#[derive(Default)]
pub(crate) struct WatchResponses {
    /// The first response object, for a terminal event that the gateway generates.
    begun: Bytes,
    /// The sequence number for an event that the gateway generates. Some servers do not number their events.
    next_sequence: u64,
    output: Output,
}

impl Watch for WatchResponses {
    fn observe(&mut self, event: &Event<'_>, seen: &mut Seen) -> Fate {
        let Ok(step) = serde_json::from_slice::<Step<'_>>(&event.data) else {
            seen.count_unread(&event.data);
            return Fate::Pass;
        };
        self.next_sequence = step.sequence_number.0.unwrap_or(self.next_sequence).saturating_add(1);
        seen.count(step.output_bytes());
        if !seen.has_output() {
            seen.has_other_output = step.has_other_output();
        }
        if step.item.is_some() || step.response.is_some() {
            searches::note(Wire::Responses, &event.data, seen);
        }
        if let Some(response) = step.response {
            if self.begun.is_empty() && response.get().len() <= KEPT_RESPONSE_LIMIT_BYTES {
                self.begun = Bytes::copy_from_slice(response.get().as_bytes());
            }
            if let Ok(response) = serde_json::from_str::<Response<'_>>(response.get()) {
                response.note(seen);
            }
        }
        match (&*step.r#type, step.delta, step.item) {
            ("response.output_text.delta", Some(delta), _) => self.output.say(delta),
            ("response.output_item.added", _, Some(item)) => self.output.begin(item),
            ("response.output_item.done", _, Some(item)) => self.output.finish(item),
            _ => {}
        }
        match &*step.r#type {
            "response.completed" | "response.incomplete" => (seen.written, seen.complete) = (true, true),
            "response.failed" => {
                seen.complete = true;
                seen.fail(|| ApiError::of_event(&event.data));
            }
            "error" => seen.fail(|| ApiError::of_event(&event.data)),
            _ => {}
        }
        Fate::Pass
    }

    fn missing_end(&self) -> Option<Bytes> {
        None
    }

    fn error(&self, error: &ApiError, _request_id: &str) -> Bytes {
        let words = OpenAiError::of(error);
        let event = json!({
            "type": "error",
            "code": words.code,
            "message": error.message,
            "param": error.param,
            "sequence_number": self.next_sequence,
        });
        written("error", event.to_string().as_bytes())
    }

    fn landing(&self, usage: &Usage, seen: &Seen) -> Bytes {
        let begun = if self.begun.is_empty() {
            let response = json!({"object": "response", "model": seen.response_model, "output": []});
            Bytes::from(response.to_string())
        } else {
            self.begun.clone()
        };
        let mut response = Draft::read(begun);
        let details = json!({"reason": "max_output_tokens"});
        for (field, value) in [
            ("status", Value::from("incomplete")),
            ("incomplete_details", details),
            ("usage", tokens::of_response(usage)),
        ] {
            response.set(field, Bytes::from(value.to_string()));
        }
        response.set("output", self.output.so_far());
        let mut event = Draft::read(Bytes::from_static(br#"{"type":"response.incomplete"}"#));
        event.set("sequence_number", Bytes::from(self.next_sequence.to_string()));
        event.set("response", response.finish().concat());
        written("response.incomplete", &event.finish().concat())
    }
}

/// The metered fields of an event.
#[derive(Deserialize)]
struct Step<'a> {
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

impl Step<'_> {
    /// Messages and reasoning items open empty; any other item is a call, which may have side effects.
    fn has_other_output(&self) -> bool {
        let item = self.item.and_then(|item| serde_json::from_str::<Typed<'_>>(item.get()).ok());
        &*self.r#type == "response.audio.delta"
            || item.is_some_and(|item| !matches!(&*item.r#type, "message" | "reasoning"))
    }

    /// Audio deltas are base64 strings and do not count as text.
    fn output_bytes(&self) -> u64 {
        if self.r#type.ends_with(".delta") && &*self.r#type != "response.audio.delta" {
            let delta = self.delta.and_then(|delta| serde_json::from_str::<TextBytes>(delta.get()).ok());
            delta.map_or(0, |delta| delta.0)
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
    service_tier: Option<Word>,
    #[serde(default)]
    error: Present,
}

impl Response<'_> {
    pub(super) fn note(&self, seen: &mut Seen) {
        seen.answered_by(&self.model);
        seen.works_on = matches!(&*self.status, "queued" | "in_progress");
        if seen.response_id.is_none() && self.id.starts_with("resp") {
            seen.response_id = Some(self.id.0.clone().into_owned());
        }
        seen.served_at(self.service_tier);
        seen.failed |= self.error.0;
        if let Some(usage) = &self.usage {
            seen.usage = Some(usage.usage());
        }
    }
}
