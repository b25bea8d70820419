//! One output item of a streamed Responses API response, and the events that report its progress.
//!
//! `stream_encoder` calls [`Item::begin`], then [`Item::append`] for each fragment, and then [`Item::finish`]. The text
//! of a message or a reasoning item is nested in one *part*, which has its own `added` and `done` events.
//!
//! `Retained` is what the gateway kept from the request in order to build the response, such as the client's tools.

use serde::Serialize;

use super::search::AnnotationWritten;
use super::tools;
use super::wire::{ItemWritten, PartWritten, SummaryWritten, TextDetails, item_id};
use crate::canonical::{Block, ChosenToken, Citation, Retained, ToolKind};
use crate::dialects::json_depth::JsonDepth;
use crate::dialects::logprobs::TokenWritten;
use crate::dialects::writer;

/// Writes events with consecutive sequence numbers.
#[derive(Default)]
pub(super) struct EventWriter {
    sequence: u64,
}

#[derive(Serialize)]
struct Numbered<'a, T> {
    r#type: &'static str,
    sequence_number: u64,
    #[serde(flatten)]
    event: &'a T,
}

impl EventWriter {
    pub(super) fn write<T: Serialize>(&mut self, name: &'static str, event: &T, out: &mut Vec<u8>) {
        let event = Numbered { r#type: name, sequence_number: self.sequence, event };
        self.sequence += 1;
        writer::write_event(name, &event, out);
    }
}

/// One output item, such as a message or a tool call, with its content so far in `block`.
pub(super) struct Item {
    id: String,
    /// The item's index in the response's output.
    output_index: usize,
    pub(super) block: Block,
    /// The logprobs of a text item, if the client requested them.
    logprobs: Vec<ChosenToken>,
    /// The citations of a text item. Their offsets count from its start.
    citations: Vec<Citation>,
    /// Detects when a tool call's arguments are complete.
    arguments_depth: JsonDepth,
    /// `in_progress` until the item is finished.
    status: &'static str,
}

/// The event that adds or finishes an item.
#[derive(Serialize)]
struct ItemEvent<'a> {
    output_index: usize,
    item: ItemWritten<'a>,
}

/// Any event about an item's content.
#[derive(Default, Serialize)]
struct ContentEvent<'a> {
    item_id: &'a str,
    output_index: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    content_index: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    summary_index: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    logprobs: Option<Vec<TokenWritten<'a>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    delta: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    arguments: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    input: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    part: Option<Part<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    annotation_index: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    annotation: Option<AnnotationWritten<'a>>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Part<'a> {
    Text(PartWritten<'a>),
    Summary(SummaryWritten<'a>),
}

/// The destination of an item's events, and the data retained from the request.
pub(super) struct EventSink<'a> {
    pub(super) events: &'a mut EventWriter,
    pub(super) retained: &'a Retained,
    pub(super) out: &'a mut Vec<u8>,
}

impl EventSink<'_> {
    fn write(&mut self, name: &'static str, event: &impl Serialize) {
        self.events.write(name, event, self.out);
    }
}

impl Item {
    /// Starts the item at `output_index` in the response `response_id`.
    pub(super) fn begin(
        block: Block,
        response_id: &str,
        output_index: usize,
        sink: &mut EventSink<'_>,
    ) -> Self {
        let id = item_id(&block, response_id, sink.retained, output_index);
        let item = Self {
            id,
            output_index,
            block,
            logprobs: Vec::new(),
            citations: Vec::new(),
            arguments_depth: JsonDepth::default(),
            status: "in_progress",
        };
        item.write_item_event("response.output_item.added", sink);
        item
    }

    pub(super) fn to_wire<'a>(&'a self, retained: &'a Retained) -> ItemWritten<'a> {
        ItemWritten::of(&self.id, self.status, &self.block, self.details(), retained)
    }

    fn details(&self) -> TextDetails<'_> {
        TextDetails { logprobs: &self.logprobs, citations: &self.citations }
    }

    /// False only for a tool call whose arguments are incomplete.
    pub(super) fn is_complete(&self) -> bool {
        !matches!(self.block, Block::ToolCall { .. }) || self.arguments_depth.is_complete()
    }

    /// Appends a fragment of text or arguments and writes its delta event.
    pub(super) fn append(&mut self, fragment: &str, sink: &mut EventSink<'_>) {
        if self.status != "in_progress" {
            return;
        }
        match &mut self.block {
            Block::Text(text) => {
                let is_first = text.is_empty();
                text.push_str(fragment);
                if is_first {
                    self.write_part_added("response.content_part.added", sink);
                }
                self.write_delta("response.output_text.delta", fragment, sink);
            }
            Block::Thinking { text, .. } => {
                let is_first = text.is_empty();
                text.push_str(fragment);
                if is_first {
                    self.write_part_added("response.reasoning_summary_part.added", sink);
                }
                self.write_delta("response.reasoning_summary_text.delta", fragment, sink);
            }
            Block::ToolCall { name, arguments, .. } => {
                arguments.push_str(fragment);
                self.arguments_depth.feed(fragment);
                match kind(name, sink.retained) {
                    ToolKind::Function => {
                        self.write_delta("response.function_call_arguments.delta", fragment, sink);
                    }
                    // The model calls the client's custom (free text) and search tools as functions. Their input can be
                    // extracted only from the complete arguments, so no delta is written.
                    ToolKind::Custom | ToolKind::Search => {}
                }
            }
            Block::Image(_) | Block::Search(_) | Block::RedactedThinking { .. } => {}
        }
    }

    /// Announces the item's part, which is still empty.
    fn write_part_added(&self, name: &'static str, sink: &mut EventSink<'_>) {
        let part = self.part("", TextDetails::default());
        sink.write(name, &ContentEvent { logprobs: None, part, ..self.content_event() });
    }

    fn write_delta(&self, name: &'static str, fragment: &str, sink: &mut EventSink<'_>) {
        sink.write(name, &ContentEvent { delta: Some(fragment), ..self.content_event() });
    }

    /// Adds logprobs for text that was already sent, in a delta with empty text.
    pub(super) fn add_logprobs(&mut self, chosen: &[ChosenToken], sink: &mut EventSink<'_>) {
        if self.status != "in_progress" || !matches!(self.block, Block::Text(_)) {
            return;
        }
        self.logprobs.extend_from_slice(chosen);
        let logprobs = Some(chosen.iter().map(TokenWritten::from).collect());
        let event = ContentEvent { delta: Some(""), logprobs, ..self.content_event() };
        sink.write("response.output_text.delta", &event);
    }

    /// Adds a citation. If the item is already finished, only the stream's last event shows it.
    pub(super) fn add_citation(&mut self, citation: Citation, sink: &mut EventSink<'_>) {
        if self.status == "in_progress" {
            let event = ContentEvent {
                logprobs: None,
                annotation_index: Some(self.citations.len()),
                annotation: Some((&citation).into()),
                ..self.content_event()
            };
            sink.write("response.output_text.annotation.added", &event);
        }
        self.citations.push(citation);
    }

    /// Writes the `done` events, which repeat the complete content. The item does not change afterwards.
    pub(super) fn finish(&mut self, status: &'static str, sink: &mut EventSink<'_>) {
        if self.status != "in_progress" {
            return;
        }
        if matches!(&self.block, Block::ToolCall { arguments, .. } if arguments.is_empty()) {
            self.append("{}", sink);
        }
        self.write_content_done(sink);
        self.status = status;
        self.write_item_event("response.output_item.done", sink);
    }

    fn write_content_done(&self, sink: &mut EventSink<'_>) {
        match &self.block {
            Block::Text(text) => {
                // The text of a compaction is a summary of the conversation, which is sent only inside its item.
                if text.is_empty() || sink.retained.is_compaction {
                    return;
                }
                let logprobs = Some(self.logprobs.iter().map(TokenWritten::from).collect());
                let done = ContentEvent { logprobs, text: Some(text.as_str()), ..self.content_event() };
                sink.write("response.output_text.done", &done);
                self.write_part_done("response.content_part.done", text, sink);
            }
            Block::Thinking { text, .. } => {
                if text.is_empty() {
                    return;
                }
                let done = ContentEvent { text: Some(text.as_str()), ..self.content_event() };
                sink.write("response.reasoning_summary_text.done", &done);
                self.write_part_done("response.reasoning_summary_part.done", text, sink);
            }
            Block::Search(_) => sink.write("response.web_search_call.completed", &self.content_event()),
            Block::Image(_) => sink.write("response.image_generation_call.completed", &self.content_event()),
            Block::ToolCall { name, arguments, .. } => self.write_call_done(name, arguments, sink),
            Block::RedactedThinking { .. } => {}
        }
    }

    /// Repeats the item's part with its complete `text`.
    fn write_part_done(&self, name: &'static str, text: &str, sink: &mut EventSink<'_>) {
        let part = self.part(text, self.details());
        sink.write(name, &ContentEvent { logprobs: None, part, ..self.content_event() });
    }

    fn write_call_done(&self, name: &str, arguments: &str, sink: &mut EventSink<'_>) {
        match kind(name, sink.retained) {
            ToolKind::Function => {
                // The client gets its own name for the tool, which can differ from the function name that the model
                // saw.
                let client_name = sink.retained.tools.get(name).map_or(name, |client_tool| &client_tool.name);
                let done = ContentEvent {
                    name: Some(client_name),
                    arguments: Some(arguments),
                    ..self.content_event()
                };
                sink.write("response.function_call_arguments.done", &done);
            }
            ToolKind::Custom => {
                let input = tools::input(arguments);
                let delta = ContentEvent { delta: Some(&input), ..self.content_event() };
                sink.write("response.custom_tool_call_input.delta", &delta);
                let done = ContentEvent { input: Some(&input), ..self.content_event() };
                sink.write("response.custom_tool_call_input.done", &done);
            }
            ToolKind::Search => {}
        }
    }

    fn write_item_event(&self, name: &'static str, sink: &mut EventSink<'_>) {
        let event = ItemEvent { output_index: self.output_index, item: self.to_wire(sink.retained) };
        sink.write(name, &event);
    }

    /// The common fields of a content event. Messages and reasoning items have exactly one part.
    fn content_event(&self) -> ContentEvent<'_> {
        let event =
            ContentEvent { item_id: &self.id, output_index: self.output_index, ..ContentEvent::default() };
        match &self.block {
            Block::Text(_) => ContentEvent { content_index: Some(0), logprobs: Some(Vec::new()), ..event },
            Block::Thinking { .. } => ContentEvent { summary_index: Some(0), ..event },
            Block::Image(_) | Block::Search(_) | Block::RedactedThinking { .. } | Block::ToolCall { .. } => {
                event
            }
        }
    }

    /// The item's only part, with this text.
    fn part<'a>(&self, text: &'a str, details: TextDetails<'a>) -> Option<Part<'a>> {
        match &self.block {
            Block::Text(_) => Some(Part::Text(PartWritten::text(text, details))),
            Block::Thinking { .. } => Some(Part::Summary(SummaryWritten { text })),
            Block::Image(_) | Block::Search(_) | Block::RedactedThinking { .. } | Block::ToolCall { .. } => {
                None
            }
        }
    }
}

/// The kind of the client's tool that the model calls as the function `name`.
fn kind(name: &str, retained: &Retained) -> ToolKind {
    retained.tools.get(name).map_or(ToolKind::Function, |client_tool| client_tool.kind)
}
