//! Meters Cohere chat responses. A stream has sequential blocks, then a final event with the stop reason and usage.

use bytes::Bytes;
use serde::Deserialize;

use super::unstreamed::Part;
use super::{EventAction, StreamObserver, choices, encode_event};
use crate::borrowed::{Count, Text, TextBytes};
use crate::canonical::{StopReason, Usage};
use crate::dialects;
use crate::dialects::cohere_chat::{MessageEndRead, MessageEndWritten, UsageRead};
use crate::error::ApiError;
use crate::framing::sse::Event;
use crate::stats::ResponseStats;

/// Observes a Cohere chat stream.
#[derive(Default)]
pub(crate) struct CohereObserver {
    open: Option<OpenBlock>,
}

/// The block that has started and not ended.
#[derive(Clone, Copy, Debug)]
struct OpenBlock {
    /// The name of the event that closes the block.
    end_event: &'static str,
    index: u64,
}

impl StreamObserver for CohereObserver {
    fn observe(&mut self, event: &Event<'_>, stats: &mut ResponseStats) -> EventAction {
        let Ok(parsed) = serde_json::from_slice::<StreamEvent<'_>>(&event.data) else {
            // A `[DONE]` marker is not JSON, but is no output either.
            if *event.data != *choices::DONE {
                stats.record_unparsed(&event.data);
            }
            return EventAction::Pass;
        };
        let index = parsed.index.or_zero();
        match &*parsed.r#type {
            "content-delta" | "tool-plan-delta" | "tool-call-delta" => {
                stats.record_output(parsed.delta.map_or(0, |delta| delta.message.bytes));
            }
            "content-start" => self.open = Some(OpenBlock { end_event: "content-end", index }),
            "tool-call-start" => self.open = Some(OpenBlock { end_event: "tool-call-end", index }),
            "content-end" | "tool-call-end" => self.open = None,
            MessageEndWritten::NAME => {
                let last: EndEvent<'_> = serde_json::from_slice(&event.data).unwrap_or_default();
                last.record(stats);
            }
            _ => {}
        }
        EventAction::Pass
    }

    /// A stream without its `message-end` event cannot be completed, because that event has the stop reason.
    fn missing_end(&self) -> Option<Bytes> {
        None
    }

    fn error(&self, error: &ApiError, _request_id: &str) -> Bytes {
        end(&MessageEndWritten::failed(&error.message, error.kind))
    }

    /// Closes the open block, if there is one, and then ends the message.
    fn truncation_events(&self, usage: &Usage, reason: StopReason, _stats: &ResponseStats) -> Bytes {
        let close = self.open.map(|OpenBlock { end_event, index }| {
            let event = serde_json::json!({"type": end_event, "index": index});
            encode_event(end_event, event.to_string().as_bytes())
        });
        let last = end(&MessageEndWritten::new(reason, *usage));
        Bytes::from([close.unwrap_or_default(), last].concat())
    }
}

fn end(end: &MessageEndWritten<'_>) -> Bytes {
    encode_event(MessageEndWritten::NAME, &dialects::to_json(end))
}

/// The fields that are read from every event.
#[derive(Deserialize)]
struct StreamEvent<'a> {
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

/// An upstream's `message-end` event. `MessageEndWritten` is the same event as the gateway writes it.
#[derive(Default, Deserialize)]
#[serde(default)]
struct EndEvent<'a> {
    #[serde(borrow)]
    delta: MessageEndRead<'a>,
}

impl EndEvent<'_> {
    fn record(&self, stats: &mut ResponseStats) {
        stats.stopped = true;
        stats.usage = self.delta.usage.map(Usage::from).or(stats.usage);
        // This sets `stats.failed` if the finish reason reports an error.
        stats.record_defined_stop(self.delta.stop_reason());
        stats.complete = !stats.failed;
    }
}

/// The metered fields of a complete response.
#[derive(Deserialize)]
pub(super) struct ChatResponse<'a> {
    #[serde(borrow, default)]
    finish_reason: Text<'a>,
    #[serde(default)]
    message: Message,
    usage: Option<UsageRead>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Message {
    tool_plan: TextBytes,
    content: Option<Vec<Part>>,
    tool_calls: Option<Vec<ToolCall>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ToolCall {
    function: Function,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Function {
    arguments: TextBytes,
}

impl ChatResponse<'_> {
    pub(super) fn record(&self, stats: &mut ResponseStats) {
        let Message { tool_plan, content, tool_calls } = &self.message;
        let content_bytes: u64 = content.iter().flatten().map(Part::output_bytes).sum();
        let argument_bytes: u64 = tool_calls.iter().flatten().map(|call| call.function.arguments.bytes).sum();
        stats.record_output(tool_plan.bytes + content_bytes + argument_bytes);
        stats.usage = self.usage.map(Usage::from);
        stats.record_defined_stop(dialects::cohere_chat::stop_reason(&self.finish_reason));
    }
}
