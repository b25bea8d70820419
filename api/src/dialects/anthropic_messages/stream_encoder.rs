//! Encodes an Anthropic Messages stream.
//!
//! Only one block can be open at a time, and `message_delta` ends the message. Chat upstreams, however, can interleave
//! tool calls and send usage or even content after the stop reason:
//!
//! ```text
//! in:   call 0 {"a":   call 1 {   call 0 1}              call 1 }  stopped  usage  ended
//! out:  open 0 {"a":   (queued)   1} close 0 · open 1 {  }                         close 1 · message_delta(usage) ·
//!                                                                                  message_stop
//! ```
//!
//! In the diagram, the arguments of call 0 arrive in two pieces, `{"a":` and `1}`. Call 1 starts between them, so it is
//! queued until call 0 is complete.
//!
//! A *signature* is opaque data that a provider returns with a model's thinking, and expects back in the next request.

use serde::Serialize;

use super::search::{self, CitationWritten};
use super::stop_reason_name;
use super::wire::{BlockWritten, Caller, MessageWritten, Null, UsageWritten};
use crate::canonical::{Event, Search, Stop, ToolsCalled, Usage};
use crate::dialects::EventEncoder;
use crate::dialects::call_sequencer::CallSequencer;
use crate::dialects::tool_input::ToolInput;
use crate::dialects::writer::write_event;
use crate::error::AnthropicError;

#[derive(Default)]
pub(super) struct Encoder {
    started: bool,
    /// The message's ID, from which those of its searches are derived.
    id: String,
    searches: usize,
    /// The index of the open block, or of the next one.
    index: u32,
    open: OpenBlock,
    /// Whether the response has called a tool, which affects the stop reason.
    tools: ToolsCalled,
    /// Queues other content until the arguments of the open tool call are complete.
    sequencer: CallSequencer,
    stop: Option<Stop>,
    usage: Usage,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum OpenBlock {
    #[default]
    Nothing,
    Text,
    Thinking,
    ToolCall,
}

#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum EventWritten<'a> {
    MessageStart { message: MessageWritten<'a> },
    ContentBlockStart { index: u32, content_block: BlockWritten<'a> },
    ContentBlockDelta { index: u32, delta: Delta<'a> },
    ContentBlockStop { index: u32 },
    MessageDelta { delta: StopDelta<'a>, usage: UsageWritten },
    MessageStop {},
    Error { error: AnthropicError<'a> },
}

impl EventWritten<'_> {
    const fn name(&self) -> &'static str {
        match self {
            Self::MessageStart { .. } => "message_start",
            Self::ContentBlockStart { .. } => "content_block_start",
            Self::ContentBlockDelta { .. } => "content_block_delta",
            Self::ContentBlockStop { .. } => "content_block_stop",
            Self::MessageDelta { .. } => "message_delta",
            Self::MessageStop {} => "message_stop",
            Self::Error { .. } => "error",
        }
    }
}

#[derive(Serialize)]
#[serde(tag = "type")]
enum Delta<'a> {
    #[serde(rename = "text_delta")]
    Text { text: &'a str },
    #[serde(rename = "thinking_delta")]
    Thinking { thinking: &'a str },
    #[serde(rename = "signature_delta")]
    Signature { signature: &'a str },
    #[serde(rename = "input_json_delta")]
    InputJson { partial_json: &'a str },
    #[serde(rename = "citations_delta")]
    Citation { citation: CitationWritten },
}

#[derive(Serialize)]
struct StopDelta<'a> {
    stop_reason: &'static str,
    stop_sequence: Option<&'a str>,
    stop_details: Null,
    container: Null,
}

impl EventEncoder for Encoder {
    fn encode(&mut self, event: &Event, out: &mut Vec<u8>) {
        match event {
            Event::Started { id, model, usage, created_s: _ } => {
                self.usage = usage.unwrap_or_default();
                self.start(id, model, out);
            }
            Event::Text(_)
            | Event::Image(_)
            | Event::Search(_)
            | Event::Citation(_)
            | Event::Thinking(_)
            | Event::Signature(_)
            | Event::RedactedThinking { .. }
            | Event::ToolCallStarted { .. }
            | Event::ToolCallArguments { .. } => {
                self.start("", "", out);
                // The sequencer is moved out so that its callback can borrow `self`.
                let mut sequencer = std::mem::take(&mut self.sequencer);
                sequencer.push(event, &mut |event| self.content(event, out));
                self.sequencer = sequencer;
            }
            // The Messages API has no logprobs.
            Event::Logprobs(_) | Event::Extras(_) => {}
            Event::Usage(usage) => self.usage = *usage,
            Event::Stopped(stop) => {
                self.start("", "", out);
                // Usage usually follows the stop reason, and content can too.
                self.stop.get_or_insert_with(|| stop.clone());
            }
            Event::Ended => self.end(out),
            Event::Failed(error) => {
                // Unlike an error response, the event has no request ID.
                let error = AnthropicError::of(error);
                write(&EventWritten::Error { error }, out);
            }
        }
    }
}

impl Encoder {
    /// Writes `message_start`, unless it has been written already.
    /// Callers pass an empty `id` and `model` for the case that the upstream sent no start event.
    fn start(&mut self, id: &str, model: &str, out: &mut Vec<u8>) {
        if self.started {
            return;
        }
        self.started = true;
        id.clone_into(&mut self.id);
        let message = MessageWritten {
            id,
            r#type: "message",
            role: "assistant",
            model,
            content: Vec::new(),
            stop_reason: None,
            stop_sequence: None,
            stop_details: Null,
            container: Null,
            diagnostics: Null,
            usage: UsageWritten::from(self.usage),
        };
        write(&EventWritten::MessageStart { message }, out);
    }

    /// Appends content to the open block, or closes that block and opens another.
    fn content(&mut self, event: &Event, out: &mut Vec<u8>) {
        match event {
            Event::Text(text) => {
                if self.open != OpenBlock::Text {
                    self.open(
                        OpenBlock::Text,
                        BlockWritten::Text { text: "".into(), citations: Vec::new() },
                        out,
                    );
                }
                self.delta(Delta::Text { text }, out);
            }
            Event::Image(image) => self.content(&Event::Text(image.markdown()), out),
            Event::Search(search) => self.search(search, out),
            // A closed block cannot get a citation. Its page is still among the results of the search.
            Event::Citation(citation) => {
                if self.open == OpenBlock::Text {
                    self.delta(Delta::Citation { citation: citation.clone().into() }, out);
                }
            }
            Event::Thinking(text) => {
                self.open_thinking(out);
                self.delta(Delta::Thinking { thinking: text }, out);
            }
            Event::Signature(signature) => {
                self.open_thinking(out);
                self.delta(Delta::Signature { signature }, out);
                self.close(out);
            }
            Event::RedactedThinking { data } => {
                // The block is closed at once, so its kind only has to differ from `Nothing`.
                self.open(OpenBlock::Text, BlockWritten::RedactedThinking { data }, out);
                self.close(out);
            }
            Event::ToolCallStarted { index: _, id, name } => {
                self.tools = ToolsCalled::Some;
                let block =
                    BlockWritten::ToolUse { id, name, input: ToolInput::Empty {}, caller: Caller::Direct };
                self.open(OpenBlock::ToolCall, block, out);
            }
            // The sequencer has ordered the events, so the arguments belong to the open block.
            Event::ToolCallArguments { index: _, text } => {
                self.delta(Delta::InputJson { partial_json: text }, out);
            }
            Event::Started { .. }
            | Event::Usage(_)
            | Event::Logprobs(_)
            | Event::Extras(_)
            | Event::Stopped(_)
            | Event::Ended
            | Event::Failed(_) => {}
        }
    }

    /// Writes the call and the result of a search. Clients read the query from a delta.
    fn search(&mut self, search: &Search, out: &mut Vec<u8>) {
        let [call, result] = search::blocks(search, &self.id, self.searches);
        self.searches += 1;
        self.open(OpenBlock::ToolCall, call, out);
        self.delta(Delta::InputJson { partial_json: &search::input_json(search) }, out);
        self.open(OpenBlock::ToolCall, result, out);
        self.close(out);
    }

    fn open_thinking(&mut self, out: &mut Vec<u8>) {
        if self.open != OpenBlock::Thinking {
            self.open(OpenBlock::Thinking, BlockWritten::Thinking { thinking: "", signature: "" }, out);
        }
    }

    fn open(&mut self, open: OpenBlock, content_block: BlockWritten<'_>, out: &mut Vec<u8>) {
        self.close(out);
        self.open = open;
        write(&EventWritten::ContentBlockStart { index: self.index, content_block }, out);
    }

    fn delta(&self, delta: Delta<'_>, out: &mut Vec<u8>) {
        write(&EventWritten::ContentBlockDelta { index: self.index, delta }, out);
    }

    fn close(&mut self, out: &mut Vec<u8>) {
        if self.open != OpenBlock::Nothing {
            self.open = OpenBlock::Nothing;
            write(&EventWritten::ContentBlockStop { index: self.index }, out);
            self.index += 1;
        }
    }

    /// Ends the message with the stop reason and usage.
    fn end(&mut self, out: &mut Vec<u8>) {
        self.start("", "", out);
        std::mem::take(&mut self.sequencer).finish(&mut |event| self.content(event, out));
        self.close(out);
        let Stop { reason, sequence } = self.stop.take().unwrap_or_default();
        let stop_reason = stop_reason_name(reason.or_tool_use(self.tools));
        let delta = StopDelta {
            stop_reason,
            stop_sequence: sequence.as_deref(),
            stop_details: Null,
            container: Null,
        };
        let usage = UsageWritten::from(self.usage).with_searches(self.searches);
        write(&EventWritten::MessageDelta { delta, usage }, out);
        write(&EventWritten::MessageStop {}, out);
    }
}

fn write(event: &EventWritten<'_>, out: &mut Vec<u8>) {
    write_event(event.name(), event, out);
}
