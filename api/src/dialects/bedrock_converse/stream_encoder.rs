//! Encodes a ConverseStream as server-sent events. `exchange::adapter` then converts each event to a frame of Bedrock's
//! binary stream.
//!
//! A *signature* is opaque data that a provider returns with a model's thinking, and expects back in the next request.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::json;

use super::stop_reason_name;
use super::wire::{Metrics, UsageWritten};
use crate::canonical::{Event, Stop, ToolsCalled, Usage};
use crate::dialects::EventEncoder;
use crate::dialects::writer::write_event;
use crate::error::{ApiError, anthropic_type};

#[derive(Default)]
pub(super) struct Encoder {
    started: bool,
    /// The open text or thinking block.
    open: Option<OpenBlock>,
    /// The index of the next block.
    next: u64,
    /// The block index of each tool call, keyed by the call's index.
    calls: BTreeMap<usize, u64>,
    stop: Option<Stop>,
    usage: Usage,
}

#[derive(Clone, Copy)]
struct OpenBlock {
    kind: BlockKind,
    index: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum BlockKind {
    Text,
    Thinking,
}

#[derive(Serialize)]
struct MetadataEvent {
    usage: UsageWritten,
    metrics: Metrics,
}

impl EventEncoder for Encoder {
    fn encode(&mut self, event: &Event, out: &mut Vec<u8>) {
        match event {
            Event::Started { usage, .. } => {
                self.usage = usage.unwrap_or_default();
                self.start(out);
            }
            Event::Text(text) => self.delta(BlockKind::Text, &json!({"text": text}), out),
            Event::Thinking(text) => {
                self.delta(BlockKind::Thinking, &json!({"reasoningContent": {"text": text}}), out);
            }
            Event::Image(image) => self.encode(&Event::Text(image.markdown()), out),
            Event::Signature(signature) => {
                self.delta(BlockKind::Thinking, &json!({"reasoningContent": {"signature": signature}}), out);
                self.close(out);
            }
            Event::RedactedThinking { data } => {
                self.close(out);
                self.delta(BlockKind::Thinking, &json!({"reasoningContent": {"redactedContent": data}}), out);
                self.close(out);
            }
            Event::ToolCallStarted { index, id, name } => self.call(*index, id, name, out),
            Event::ToolCallArguments { index, text } => {
                if let Some(block) = self.calls.get(index) {
                    let event = json!({"contentBlockIndex": block, "delta": {"toolUse": {"input": text}}});
                    write_event("contentBlockDelta", &event, out);
                }
            }
            // Converse has no logprobs.
            Event::Logprobs(_) | Event::Search(_) | Event::Citation(_) | Event::Extras(_) => {}
            Event::Usage(usage) => self.usage = *usage,
            Event::Stopped(stop) => self.stop = Some(stop.clone()),
            Event::Ended => self.end(out),
            Event::Failed(ApiError { message, kind, .. }) => {
                let error = json!({"type": anthropic_type(*kind), "message": message});
                write_event("error", &json!({"type": "error", "error": error}), out);
            }
        }
    }
}

impl Encoder {
    fn start(&mut self, out: &mut Vec<u8>) {
        if !self.started {
            self.started = true;
            write_event("messageStart", &json!({"role": "assistant"}), out);
        }
    }

    /// Writes a delta to the open block, after opening a new block if none of this kind is open. Only a tool call's
    /// block has a start event.
    fn delta(&mut self, kind: BlockKind, delta: &serde_json::Value, out: &mut Vec<u8>) {
        self.start(out);
        if self.open.is_some_and(|open| open.kind != kind) {
            self.close(out);
        }
        let block = if let Some(open) = self.open {
            open.index
        } else {
            let index = self.next;
            self.next += 1;
            self.open = Some(OpenBlock { kind, index });
            index
        };
        write_event("contentBlockDelta", &json!({"contentBlockIndex": block, "delta": delta}), out);
    }

    /// Starts the block of the tool call `index`. It stays open until the end, because more arguments can arrive.
    fn call(&mut self, index: usize, id: &str, name: &str, out: &mut Vec<u8>) {
        self.start(out);
        self.close(out);
        let block = self.next;
        self.next += 1;
        self.calls.insert(index, block);
        let start = json!({"toolUse": {"toolUseId": id, "name": name}});
        write_event("contentBlockStart", &json!({"contentBlockIndex": block, "start": start}), out);
    }

    fn close(&mut self, out: &mut Vec<u8>) {
        if let Some(OpenBlock { index: block, .. }) = self.open.take() {
            write_event("contentBlockStop", &json!({"contentBlockIndex": block}), out);
        }
    }

    fn end(&mut self, out: &mut Vec<u8>) {
        self.start(out);
        self.close(out);
        for block in self.calls.values() {
            write_event("contentBlockStop", &json!({"contentBlockIndex": block}), out);
        }
        let tool_use = if self.calls.is_empty() { ToolsCalled::None } else { ToolsCalled::Some };
        // A normal end of turn is reported as `tool_use` if the response called a tool.
        let reason = self.stop.take().unwrap_or_default().reason.or_tool_use(tool_use);
        write_event("messageStop", &json!({"stopReason": stop_reason_name(reason)}), out);
        let metadata = MetadataEvent { usage: UsageWritten::from(self.usage), metrics: Metrics::UNKNOWN };
        write_event("metadata", &metadata, out);
    }
}
