//! One output item of a streamed response, and the events that report its progress.

use serde::Serialize;

use super::tools;
use super::wire::{ItemWritten, PartWritten, SummaryWritten, item_id};
use crate::canonical::{Block, Chosen, Echo, ToolKind};
use crate::dialects::balance::Balance;
use crate::dialects::likelihoods::TokenWritten;
use crate::dialects::writer;

/// Writes events with consecutive sequence numbers.
#[derive(Default)]
pub(super) struct Events {
    sequence: u64,
}

#[derive(Serialize)]
struct Numbered<'a, T> {
    r#type: &'static str,
    sequence_number: u64,
    #[serde(flatten)]
    event: &'a T,
}

impl Events {
    pub(super) fn write<T: Serialize>(&mut self, name: &'static str, event: &T, out: &mut Vec<u8>) {
        let event = Numbered { r#type: name, sequence_number: self.sequence, event };
        self.sequence += 1;
        writer::write_event(name, &event, out);
    }
}

pub(super) struct Item {
    id: String,
    /// The item's index in the response's output.
    at: usize,
    pub(super) block: Block,
    /// The logprobs of a text item, if the client requested them.
    chosen: Vec<Chosen>,
    /// Detects when a tool call's arguments are complete.
    balance: Balance,
    /// `in_progress` until the item is finished.
    status: &'static str,
}

/// The event that adds or finishes an item.
#[derive(Serialize)]
struct OfItem<'a> {
    output_index: usize,
    item: ItemWritten<'a>,
}

/// Any event about an item's content.
#[derive(Default, Serialize)]
struct Piece<'a> {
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
}

#[derive(Serialize)]
#[serde(untagged)]
enum Part<'a> {
    Text(PartWritten<'a>),
    Summary(SummaryWritten<'a>),
}

/// The destination of an item's events, and the data retained from the request.
pub(super) struct Stream<'a> {
    pub(super) events: &'a mut Events,
    pub(super) echo: &'a Echo,
    pub(super) out: &'a mut Vec<u8>,
}

impl Item {
    /// Starts the item at `output_index` in the response `response_id`.
    pub(super) fn begin(block: Block, answer: &str, at: usize, to: &mut Stream<'_>) -> Self {
        let id = item_id(&block, answer, at);
        let (chosen, balance) = (Vec::new(), Balance::default());
        let item = Self { id, at, block, chosen, balance, status: "in_progress" };
        item.announce("response.output_item.added", to);
        item
    }

    pub(super) fn written<'a>(&'a self, echo: &'a Echo) -> ItemWritten<'a> {
        ItemWritten::of((&self.id, self.status), (&self.block, &self.chosen), echo)
    }

    /// False only for a tool call whose arguments are incomplete.
    pub(super) fn is_whole(&self) -> bool {
        match self.block {
            Block::ToolCall { .. } => self.balance.is_whole(),
            Block::Text(_) | Block::Thinking { .. } | Block::Image(_) | Block::RedactedThinking { .. } => {
                true
            }
        }
    }

    /// Appends a fragment of text or arguments and writes its delta event.
    pub(super) fn grow(&mut self, piece: &str, to: &mut Stream<'_>) {
        if self.status != "in_progress" {
            return;
        }
        let is_first = match &mut self.block {
            Block::Text(text) | Block::Thinking { text, .. } => {
                text.push_str(piece);
                text.len() == piece.len()
            }
            Block::ToolCall { arguments, .. } => {
                arguments.push_str(piece);
                self.balance.feed(piece);
                false
            }
            Block::Image(_) | Block::RedactedThinking { .. } => return,
        };
        let (part, delta) = match &self.block {
            Block::Text(_) => ("response.content_part.added", "response.output_text.delta"),
            Block::Thinking { .. } => {
                ("response.reasoning_summary_part.added", "response.reasoning_summary_text.delta")
            }
            Block::ToolCall { name, .. } => match kind(name, to.echo) {
                ToolKind::Function => ("", "response.function_call_arguments.delta"),
                // Their input can be extracted only from the complete arguments.
                ToolKind::Custom | ToolKind::Search => return,
            },
            Block::Image(_) | Block::RedactedThinking { .. } => return,
        };
        if is_first {
            to.events.write(
                part,
                &Piece { logprobs: None, part: self.part("", &[]), ..self.piece() },
                to.out,
            );
        }
        to.events.write(delta, &Piece { delta: Some(piece), ..self.piece() }, to.out);
    }

    /// Adds logprobs for text that was already sent, in a delta with empty text.
    pub(super) fn note(&mut self, chosen: &[Chosen], to: &mut Stream<'_>) {
        if self.status != "in_progress" || !matches!(self.block, Block::Text(_)) {
            return;
        }
        self.chosen.extend_from_slice(chosen);
        let logprobs = Some(chosen.iter().map(TokenWritten::from).collect());
        let piece = Piece { delta: Some(""), logprobs, ..self.piece() };
        to.events.write("response.output_text.delta", &piece, to.out);
    }

    /// Writes the `done` events, which repeat the complete content. The item does not change afterwards.
    pub(super) fn finish(&mut self, status: &'static str, to: &mut Stream<'_>) {
        if self.status != "in_progress" {
            return;
        }
        if matches!(&self.block, Block::ToolCall { arguments, .. } if arguments.is_empty()) {
            self.grow("{}", to);
        }
        self.say_whole(to);
        self.status = status;
        self.announce("response.output_item.done", to);
    }

    fn say_whole(&self, to: &mut Stream<'_>) {
        let (whole, part) = match &self.block {
            Block::Text(text) | Block::Thinking { text, .. } if text.is_empty() => return,
            Block::Text(_) => ("response.output_text.done", "response.content_part.done"),
            Block::Thinking { .. } => {
                ("response.reasoning_summary_text.done", "response.reasoning_summary_part.done")
            }
            Block::Image(_) => {
                return to.events.write("response.image_generation_call.completed", &self.piece(), to.out);
            }
            Block::RedactedThinking { .. } => return,
            Block::ToolCall { name, arguments, .. } => return self.say_call(name, arguments, to),
        };
        let text = self.text();
        let logprobs = self.piece().logprobs.map(|_| self.chosen.iter().map(TokenWritten::from).collect());
        to.events.write(whole, &Piece { logprobs, text, ..self.piece() }, to.out);
        let part_said = self.part(text.unwrap_or_default(), &self.chosen);
        to.events.write(part, &Piece { logprobs: None, part: part_said, ..self.piece() }, to.out);
    }

    fn say_call(&self, name: &str, arguments: &str, to: &mut Stream<'_>) {
        match kind(name, to.echo) {
            ToolKind::Function => {
                let own = to.echo.tools.get(name).map_or(name, |own| &own.name);
                let said = Piece { name: Some(own), arguments: Some(arguments), ..self.piece() };
                to.events.write("response.function_call_arguments.done", &said, to.out);
            }
            ToolKind::Custom => {
                let input = tools::input(arguments);
                let delta = Piece { delta: Some(&input), ..self.piece() };
                to.events.write("response.custom_tool_call_input.delta", &delta, to.out);
                let said = Piece { input: Some(&input), ..self.piece() };
                to.events.write("response.custom_tool_call_input.done", &said, to.out);
            }
            ToolKind::Search => {}
        }
    }

    fn announce(&self, name: &'static str, to: &mut Stream<'_>) {
        let event = OfItem { output_index: self.at, item: self.written(to.echo) };
        to.events.write(name, &event, to.out);
    }

    fn text(&self) -> Option<&str> {
        match &self.block {
            Block::Text(text) | Block::Thinking { text, .. } => Some(text),
            Block::Image(_) | Block::RedactedThinking { .. } | Block::ToolCall { .. } => None,
        }
    }

    /// The common fields of a content event. Messages and reasoning items have exactly one part.
    fn piece(&self) -> Piece<'_> {
        let piece = Piece { item_id: &self.id, output_index: self.at, ..Piece::default() };
        match &self.block {
            Block::Text(_) => Piece { content_index: Some(0), logprobs: Some(Vec::new()), ..piece },
            Block::Thinking { .. } => Piece { summary_index: Some(0), ..piece },
            Block::Image(_) | Block::RedactedThinking { .. } | Block::ToolCall { .. } => piece,
        }
    }

    fn part<'a>(&self, text: &'a str, chosen: &'a [Chosen]) -> Option<Part<'a>> {
        match &self.block {
            Block::Text(_) => Some(Part::Text(PartWritten::text(text, chosen))),
            Block::Thinking { .. } => Some(Part::Summary(SummaryWritten { text })),
            Block::Image(_) | Block::RedactedThinking { .. } | Block::ToolCall { .. } => None,
        }
    }
}

fn kind(name: &str, echo: &Echo) -> ToolKind {
    echo.tools.get(name).map_or(ToolKind::Function, |own| own.kind)
}
