//! Encodes a Cohere chat stream. Each block ends before the next starts, because clients append arguments to the latest
//! tool call.

use serde::Serialize;
use serde_json::json;

use super::wire::{LogprobsWritten, MessageEndWritten};
use crate::canonical::{Event, Stop, ToolsCalled, Usage};
use crate::dialects::EventEncoder;
use crate::dialects::call_sequencer::CallSequencer;
use crate::dialects::writer::write_event;

#[derive(Default)]
pub(super) struct Encoder {
    started: bool,
    open: Option<OpenBlock>,
    /// The index of the next content block. Tool calls are indexed separately.
    next: usize,
    /// Queues other content until the arguments of the open tool call are complete.
    sequencer: CallSequencer,
    /// Whether the response has called a tool, which affects the finish reason.
    tools: ToolsCalled,
    stop: Option<Stop>,
    usage: Usage,
}

/// The block that has started and not ended.
#[derive(Clone, Copy)]
struct OpenBlock {
    kind: BlockKind,
    index: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum BlockKind {
    Text,
    Thinking,
    ToolCall,
}

impl BlockKind {
    /// The name of the event that starts a block of this kind.
    const fn start_event(self) -> &'static str {
        match self {
            Self::Text | Self::Thinking => "content-start",
            Self::ToolCall => "tool-call-start",
        }
    }

    /// The name of the event that ends a block of this kind.
    const fn end_event(self) -> &'static str {
        match self {
            Self::Text | Self::Thinking => "content-end",
            Self::ToolCall => "tool-call-end",
        }
    }
}

/// Any event except `message-end`.
#[derive(Serialize)]
struct EventWritten<'a> {
    r#type: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    index: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    delta: Option<Delta>,
    #[serde(skip_serializing_if = "Option::is_none")]
    logprobs: Option<LogprobsWritten<'a>>,
}

#[derive(Serialize)]
struct Delta {
    message: serde_json::Value,
}

impl EventEncoder for Encoder {
    fn encode(&mut self, event: &Event, out: &mut Vec<u8>) {
        match event {
            Event::Started { id, usage, .. } => {
                self.usage = usage.unwrap_or_default();
                self.start(id, out);
            }
            Event::Text(_)
            | Event::Image(_)
            | Event::Thinking(_)
            | Event::Signature(_)
            | Event::RedactedThinking { .. }
            | Event::Logprobs(_)
            | Event::Search(_)
            | Event::Citation(_)
            | Event::Extras(_)
            | Event::ToolCallStarted { .. }
            | Event::ToolCallArguments { .. } => {
                self.start("", out);
                // The sequencer is moved out so that its callback can borrow `self`.
                let mut sequencer = std::mem::take(&mut self.sequencer);
                sequencer.push(event, &mut |event| self.content(event, out));
                self.sequencer = sequencer;
            }
            Event::Usage(usage) => self.usage = *usage,
            Event::Stopped(stop) => {
                self.stop.get_or_insert_with(|| stop.clone());
            }
            Event::Ended => self.end(out),
            Event::Failed(error) => {
                write_event(
                    MessageEndWritten::NAME,
                    &MessageEndWritten::failed(&error.message, error.kind),
                    out,
                );
            }
        }
    }
}

impl Encoder {
    /// Writes `message-start`, unless it has been written already. Callers pass an empty `id` for the case that the
    /// upstream sent no start event.
    fn start(&mut self, id: &str, out: &mut Vec<u8>) {
        if !self.started {
            self.started = true;
            let message = json!({
                "role": "assistant",
                "content": [],
                "tool_plan": "",
                "tool_calls": [],
                "citations": [],
            });
            let event = EventWritten { id: Some(id), ..event("message-start", None, Some(message)) };
            write_event(event.r#type, &event, out);
        }
    }

    fn content(&mut self, event: &Event, out: &mut Vec<u8>) {
        match event {
            Event::Text(text) => self.content_delta(BlockKind::Text, text, None, out),
            Event::Image(image) => self.content(&Event::Text(image.markdown()), out),
            Event::Thinking(text) => self.content_delta(BlockKind::Thinking, text, None, out),
            // These logprobs belong to text that was already sent.
            Event::Logprobs(chosen) => {
                for chosen in chosen {
                    self.content_delta(BlockKind::Text, "", Some(chosen.into()), out);
                }
            }
            // A signature ends the thinking block.
            Event::Signature(_) if self.open.is_some_and(|open| open.kind == BlockKind::Thinking) => {
                self.close(out);
            }
            Event::ToolCallStarted { index, id, name } => {
                self.tools = ToolsCalled::Some;
                let call = json!({"id": id, "type": "function", "function": {"name": name, "arguments": ""}});
                self.open(BlockKind::ToolCall, *index, json!({"tool_calls": call}), out);
            }
            Event::ToolCallArguments { index, text } => {
                let message = json!({"tool_calls": {"function": {"arguments": text}}});
                emit("tool-call-delta", Some(*index), Some(message), out);
            }
            Event::Signature(_)
            | Event::RedactedThinking { .. }
            | Event::Started { .. }
            | Event::Usage(_)
            | Event::Stopped(_)
            | Event::Ended
            | Event::Search(_)
            | Event::Citation(_)
            | Event::Extras(_)
            | Event::Failed(_) => {}
        }
    }

    /// Appends text or thinking to the open block, after starting a new block if none of this kind is open.
    fn content_delta(
        &mut self,
        kind: BlockKind,
        text: &str,
        logprobs: Option<LogprobsWritten<'_>>,
        out: &mut Vec<u8>,
    ) {
        // `name` is both the block's `type` and the key of its text, as in `{"type": "text", "text": ""}`.
        let name = if kind == BlockKind::Thinking { "thinking" } else { "text" };
        if self.open.is_none_or(|open| open.kind != kind) {
            let index = self.next;
            self.next += 1;
            self.open(kind, index, json!({"content": {"type": name, name: ""}}), out);
        }
        let index = self.open.map(|open| open.index);
        let event = event("content-delta", index, Some(json!({"content": {name: text}})));
        write_event(event.r#type, &EventWritten { logprobs, ..event }, out);
    }

    fn open(&mut self, kind: BlockKind, index: usize, message: serde_json::Value, out: &mut Vec<u8>) {
        self.close(out);
        self.open = Some(OpenBlock { kind, index });
        emit(kind.start_event(), Some(index), Some(message), out);
    }

    fn close(&mut self, out: &mut Vec<u8>) {
        if let Some(OpenBlock { kind, index }) = self.open.take() {
            emit(kind.end_event(), Some(index), None, out);
        }
    }

    fn end(&mut self, out: &mut Vec<u8>) {
        self.start("", out);
        std::mem::take(&mut self.sequencer).finish(&mut |event| self.content(event, out));
        self.close(out);
        let reason = self.stop.take().unwrap_or_default().reason.or_tool_use(self.tools);
        write_event(MessageEndWritten::NAME, &MessageEndWritten::new(reason, self.usage), out);
    }
}

fn event<'a>(
    r#type: &'static str,
    index: Option<usize>,
    message: Option<serde_json::Value>,
) -> EventWritten<'a> {
    EventWritten { r#type, id: None, index, delta: message.map(|message| Delta { message }), logprobs: None }
}

fn emit(name: &'static str, index: Option<usize>, message: Option<serde_json::Value>, out: &mut Vec<u8>) {
    write_event(name, &event(name, index, message), out);
}
