//! Meters Cohere chat responses. A stream has sequential blocks, then a final event with the stop reason and usage.

use bytes::Bytes;
use serde::Deserialize;

use super::whole::Part;
use super::{Fate, Watch, choices, written};
use crate::borrowed::{Count, Text, TextBytes};
use crate::canonical::{StopReason, Usage};
use crate::dialects;
use crate::dialects::cohere_chat::{End, EndWritten, UsageRead};
use crate::error::ApiError;
use crate::framing::sse::Event;
use crate::seen::Seen;

/// Observes a Cohere chat stream.
#[derive(Default)]
pub(crate) struct WatchCohere {
    /// The name of the event that closes the open block, and the block's index.
    open: Option<(&'static str, u64)>,
}

impl Watch for WatchCohere {
    fn observe(&mut self, event: &Event<'_>, seen: &mut Seen) -> Fate {
        let Ok(step) = serde_json::from_slice::<Step<'_>>(&event.data) else {
            if *event.data != *choices::DONE {
                seen.count_unread(&event.data);
            }
            return Fate::Pass;
        };
        let index = step.index.0.unwrap_or(0);
        match &*step.r#type {
            "content-delta" | "tool-plan-delta" | "tool-call-delta" => {
                seen.count(step.delta.map_or(0, |delta| delta.message.0));
            }
            "content-start" => self.open = Some(("content-end", index)),
            "tool-call-start" => self.open = Some(("tool-call-end", index)),
            "content-end" | "tool-call-end" => self.open = None,
            EndWritten::NAME => {
                let last: Last<'_> = serde_json::from_slice(&event.data).unwrap_or_default();
                last.note(seen);
            }
            _ => {}
        }
        Fate::Pass
    }

    fn missing_end(&self) -> Option<Bytes> {
        None
    }

    fn error(&self, error: &ApiError, _request_id: &str) -> Bytes {
        end(&EndWritten::failed(&error.message, error.kind))
    }

    fn landing(&self, usage: &Usage, _seen: &Seen) -> Bytes {
        let close = self.open.map(|(name, index)| {
            written(name, serde_json::json!({"type": name, "index": index}).to_string().as_bytes())
        });
        let last = end(&EndWritten::new(StopReason::MaxTokens, *usage));
        Bytes::from([close.unwrap_or_default(), last].concat())
    }
}

fn end(end: &EndWritten<'_>) -> Bytes {
    written(EndWritten::NAME, &dialects::written(end))
}

/// The fields that are read from every event.
#[derive(Deserialize)]
struct Step<'a> {
    #[serde(borrow, default)]
    r#type: Text<'a>,
    #[serde(default)]
    index: Count,
    delta: Option<Delta>,
}

#[derive(Deserialize)]
struct Delta {
    /// All strings in a delta are generated output.
    #[serde(default)]
    message: TextBytes,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Last<'a> {
    #[serde(borrow)]
    delta: End<'a>,
}

impl Last<'_> {
    fn note(&self, seen: &mut Seen) {
        seen.written = true;
        seen.usage = self.delta.usage.map(Usage::from).or(seen.usage);
        match self.delta.failure() {
            Some((kind, message)) => seen.fail(|| ApiError::of_kind(kind, message.to_owned())),
            None => seen.complete = true,
        }
    }
}

/// The metered fields of a complete response.
#[derive(Deserialize)]
pub(super) struct Answer {
    #[serde(default)]
    message: Message,
    usage: Option<UsageRead>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Message {
    tool_plan: TextBytes,
    content: Option<Vec<Part>>,
    tool_calls: Option<Vec<Call>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Call {
    function: Function,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Function {
    arguments: TextBytes,
}

impl Answer {
    pub(super) fn note(&self, seen: &mut Seen) {
        let Message { tool_plan, content, tool_calls } = &self.message;
        let said: u64 = content.iter().flatten().map(Part::output_bytes).sum();
        let asked: u64 = tool_calls.iter().flatten().map(|call| call.function.arguments.0).sum();
        seen.count(tool_plan.0 + said + asked);
        seen.usage = self.usage.map(Usage::from);
    }
}
