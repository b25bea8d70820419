//! Meters Anthropic Messages streams: `message_start`, blocks, `message_delta` with cumulative usage, `message_stop`.

use bytes::Bytes;
use serde::Deserialize;
use serde_json::json;

use super::{EventAction, StreamObserver, Typed, encode_event};
use crate::borrowed::{Count, Text, TextBytes};
use crate::canonical::StopReason;
use crate::canonical::Usage;
use crate::endpoint::Dialect;
use crate::error::ApiError;
use crate::framing::sse::Event;
use crate::provider_usage::{self, AnthropicTokens};
use crate::searches;
use crate::stats::ResponseStats;
use crate::usage_reader;
use crate::wire::Wire;

/// Observes a Messages stream. Accepts streams without `message_start`, which some servers omit.
#[derive(Default)]
pub(crate) struct MessagesObserver {
    /// The usage so far. An event may report only some counts, so each report is merged into it.
    tokens: AnthropicTokens,
    /// The index of the unfinished block. Blocks do not overlap.
    open_block: Option<u64>,
}

impl StreamObserver for MessagesObserver {
    fn observe(&mut self, event: &Event<'_>, stats: &mut ResponseStats) -> EventAction {
        let Ok(parsed) = serde_json::from_slice::<StreamEvent<'_>>(&event.data) else {
            stats.record_unparsed(&event.data);
            return EventAction::Pass;
        };
        if parsed.usage.is_some() || parsed.message.is_some() {
            searches::record(Wire::Messages, &event.data, &mut stats.searches);
            usage_reader::record(Wire::Messages, &event.data, stats);
        }
        match &*parsed.r#type {
            "content_block_delta" => stats.record_output(parsed.delta.unwrap_or_default().output_bytes()),
            "content_block_start" => {
                self.open_block = Some(parsed.index.or_zero());
                // A tool call counts as output from its start, before any of its arguments arrive.
                stats.has_other_output |= !stats.has_output()
                    && parsed.content_block.is_some_and(|block| block.r#type.ends_with("tool_use"));
            }
            "content_block_stop" => self.open_block = None,
            "message_start" => {
                let message = parsed.message.unwrap_or_default();
                stats.record_model(&message.model);
                stats.record_message_id(&message.id);
                self.record_usage(message.usage, stats);
            }
            "message_delta" => {
                stats.stopped = true;
                self.record_usage(parsed.usage, stats);
            }
            "message_stop" => stats.complete = true,
            "error" => stats.fail(|| ApiError::from_event(&event.data)),
            _ => {}
        }
        EventAction::Pass
    }

    /// A stream that lacks `message_stop` counts as cut off. The gateway does not complete it.
    fn missing_end(&self) -> Option<Bytes> {
        None
    }

    fn error(&self, error: &ApiError, request_id: &str) -> Bytes {
        encode_event("error", &error.render(Dialect::Anthropic, request_id))
    }

    fn truncation_events(&self, usage: &Usage, reason: StopReason, _stats: &ResponseStats) -> Bytes {
        let mut events = Vec::new();
        let mut write = |event: serde_json::Value| {
            let name = event["type"].as_str().unwrap_or_default();
            events.extend_from_slice(&encode_event(name, event.to_string().as_bytes()));
        };
        let reason = if reason == StopReason::Refusal { "refusal" } else { "max_tokens" };
        if let Some(index) = self.open_block {
            write(json!({"type": "content_block_stop", "index": index}));
        }
        write(json!({
            "type": "message_delta",
            "delta": {"stop_reason": reason, "stop_sequence": null, "stop_details": null, "container": null},
            "usage": provider_usage::messages_usage(usage),
        }));
        write(json!({"type": "message_stop"}));
        Bytes::from(events)
    }
}

impl MessagesObserver {
    /// Merges an event's usage into the totals. The usage also has the billing terms: service tier and region.
    fn record_usage(&mut self, usage: Option<AnthropicTokens>, stats: &mut ResponseStats) {
        if let Some(usage) = usage {
            self.tokens.update(&usage);
            stats.usage = Some(self.tokens.usage());
            stats.terms = self.tokens.terms();
        }
    }
}

/// The metered fields of an event.
#[derive(Deserialize)]
struct StreamEvent<'a> {
    #[serde(borrow, default)]
    r#type: Text<'a>,
    #[serde(default)]
    index: Count,
    delta: Option<Delta>,
    #[serde(borrow)]
    content_block: Option<Typed<'a>>,
    #[serde(borrow)]
    message: Option<Message<'a>>,
    usage: Option<AnthropicTokens>,
}

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(default)]
struct Delta {
    text: TextBytes,
    thinking: TextBytes,
    partial_json: TextBytes,
}

impl Delta {
    fn output_bytes(self) -> u64 {
        self.text.bytes + self.thinking.bytes + self.partial_json.bytes
    }
}

#[derive(Default, Deserialize)]
struct Message<'a> {
    #[serde(borrow, default)]
    id: Text<'a>,
    #[serde(borrow, default)]
    model: Text<'a>,
    usage: Option<AnthropicTokens>,
}
