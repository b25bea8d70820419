//! Decodes an Anthropic Messages stream.
//!
//! Unknown events and blocks are skipped, as Anthropic requires of clients. `message_start` is optional, because
//! llama.cpp sometimes omits it.

use serde::Deserialize;
use serde_json::value::RawValue;

use super::wire::{BlockRead, MessageRead};
use super::{search, stop_reason};
use crate::borrowed::{Count, Text};
use crate::canonical::{Event, Stop};
use crate::dialects::{EventDecoder, non_empty, parse};
use crate::error::{ApiError, Malformed};
use crate::provider_usage::AnthropicTokens;

#[derive(Default)]
pub(super) struct Decoder {
    /// The usage so far. `message_start` and `message_delta` each report a part of it.
    usage: AnthropicTokens,
    started: bool,
    tools_started: usize,
    open_tool: Option<OpenTool>,
    /// Set by `read_searches` if web searches and citations are to be translated.
    searches: Option<Box<search::StreamReader>>,
}

/// A `tool_use` block that has not stopped.
struct OpenTool {
    /// The block's index in the upstream's message.
    block: u64,
    /// The call's index among the tool calls.
    index: usize,
    /// Emitted if no delta follows. Some compatible servers put the complete input in the start event.
    input: String,
    has_arguments: bool,
}

#[derive(Deserialize)]
struct EventRead<'a> {
    #[serde(borrow, default)]
    r#type: Text<'a>,
    #[serde(default)]
    index: Count,
    message: Option<MessageRead<'a>>,
    content_block: Option<BlockRead<'a>>,
    delta: Option<Delta<'a>>,
    usage: Option<AnthropicTokens>,
}

#[derive(Deserialize)]
struct Delta<'a> {
    #[serde(borrow)]
    text: Option<Text<'a>>,
    thinking: Option<Text<'a>>,
    signature: Option<Text<'a>>,
    partial_json: Option<Text<'a>>,
    citation: Option<&'a RawValue>,
    stop_reason: Option<Text<'a>>,
    stop_sequence: Option<Text<'a>>,
}

impl EventDecoder for Decoder {
    fn decode(&mut self, event: Option<&str>, data: &[u8], out: &mut Vec<Event>) -> Result<(), Malformed> {
        let read: EventRead<'_> = parse(data, "Anthropic Messages stream event")?;
        let kind = if read.r#type.is_empty() { event.unwrap_or_default() } else { &*read.r#type };
        let block = read.index.or_zero();
        match kind {
            "message_start" => self.start(read.message, out),
            "content_block_start" => self.open(block, read.content_block, out),
            "content_block_delta" => self.delta(block, read.delta, out),
            "content_block_stop" => self.close(block, out),
            "message_delta" => self.message_delta(read.delta, read.usage.as_ref(), out),
            "message_stop" => out.push(Event::Ended),
            "error" => out.push(Event::Failed(ApiError::from_event(data))),
            _ => {}
        }
        Ok(())
    }

    fn read_searches(&mut self) {
        self.searches = Some(Box::default());
    }
}

impl Decoder {
    fn start(&mut self, message: Option<MessageRead<'_>>, out: &mut Vec<Event>) {
        if self.started {
            return;
        }
        let Some(message) = message else { return };
        self.started = true;
        if let Some(usage) = &message.usage {
            self.usage.update(usage);
        }
        // Anthropic reports no creation time, and 0 stands for unknown.
        out.push(Event::Started {
            id: message.id.into_string(),
            model: message.model.into_string(),
            created_s: 0,
            usage: message.usage.is_some().then(|| self.usage.usage()),
        });
    }

    fn open(&mut self, block: u64, read: Option<BlockRead<'_>>, out: &mut Vec<Event>) {
        let Some(read) = read else { return };
        if let Some(searches) = &mut self.searches {
            searches.open(&read, out);
        }
        match &*read.r#type {
            "text" => out.extend(non_empty(read.text).map(Event::Text)),
            "thinking" => {
                out.extend(non_empty(read.thinking).map(Event::Thinking));
                out.extend(non_empty(read.signature).map(Event::Signature));
            }
            "redacted_thinking" => {
                out.extend(non_empty(read.data).map(|data| Event::RedactedThinking { data }));
            }
            "tool_use" => {
                let index = self.tools_started;
                self.tools_started += 1;
                let input = read.input.map_or("{}", RawValue::get).to_owned();
                self.open_tool = Some(OpenTool { block, index, input, has_arguments: false });
                out.push(Event::ToolCallStarted {
                    index,
                    id: non_empty(read.id).unwrap_or_default(),
                    name: non_empty(read.name).unwrap_or_default(),
                });
            }
            _ => {}
        }
    }

    fn delta(&mut self, block: u64, delta: Option<Delta<'_>>, out: &mut Vec<Event>) {
        let Some(delta) = delta else { return };
        if let Some(searches) = &mut self.searches {
            searches.delta(delta.text.as_deref(), delta.partial_json.as_deref(), delta.citation);
        }
        out.extend(non_empty(delta.text).map(Event::Text));
        out.extend(non_empty(delta.thinking).map(Event::Thinking));
        out.extend(non_empty(delta.signature).map(Event::Signature));
        // Other block types also stream JSON, which is ignored.
        if let Some(tool) = &mut self.open_tool
            && tool.block == block
            && let Some(text) = non_empty(delta.partial_json)
        {
            tool.has_arguments = true;
            out.push(Event::ToolCallArguments { index: tool.index, text });
        }
    }

    /// Ends a block. A tool call that got no delta emits the input of its start event, or `{}`, because chat clients
    /// expect JSON arguments even for a call that has none.
    fn close(&mut self, block: u64, out: &mut Vec<Event>) {
        if let Some(searches) = &mut self.searches {
            searches.close(out);
        }
        let is_open_tool = self.open_tool.as_ref().is_some_and(|tool| tool.block == block);
        if is_open_tool
            && let Some(tool) = self.open_tool.take()
            && !tool.has_arguments
        {
            out.push(Event::ToolCallArguments { index: tool.index, text: tool.input });
        }
    }

    fn message_delta(
        &mut self,
        delta: Option<Delta<'_>>,
        usage: Option<&AnthropicTokens>,
        out: &mut Vec<Event>,
    ) {
        if let Some(usage) = usage {
            self.usage.update(usage);
            out.push(Event::Usage(self.usage.usage()));
        }
        let Some(delta) = delta else { return };
        if let Some(name) = non_empty(delta.stop_reason) {
            let sequence = non_empty(delta.stop_sequence);
            out.push(Event::Stopped(Stop { reason: stop_reason(&name), sequence }));
        }
    }
}
