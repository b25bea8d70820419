//! Encodes a Responses API stream.
//!
//! Each item is added, extended by deltas, and then repeated in full. The last event repeats all items. Only one
//! message or reasoning item is open at a time. Several tool calls can be open, each until its arguments are complete:
//!
//! ```text
//! in:   text   text   call 0 {     call 1 {}   call 0 }   ended
//! out:  +msg … …      msg! +fc0 …  +fc1 …      …          fc0! fc1! response.completed
//! ```
//!
//! In the diagram, `msg` is a message and `fc` is a function call. `+` adds an item, `…` is a delta, and `!` finishes
//! it.
//!
//! `Retained` is what the gateway kept from the request in order to build the response, such as the client's tools.

use std::sync::Arc;

use serde::Serialize;

use super::compaction;
use super::stream_item::{EventSink, EventWriter, Item};
use super::wire::{ErrorWritten, ResponseWritten, Status};
use crate::canonical::{Block, Citation, Event, Retained, Stop, Usage};
use crate::dialects::{EncoderOptions, EventEncoder, web_search};
use crate::error::{ApiError, ErrorKind, OpenAiError};
use crate::failure::CONTEXT_OVERFLOW;

pub(super) struct Encoder {
    retained: Arc<Retained>,
    id: String,
    model: String,
    created_s: u64,
    started: bool,
    events: EventWriter,
    items: Vec<Item>,
    /// The index of the open message or reasoning item.
    open: Option<usize>,
    /// The index in `items` of each tool call.
    calls: Vec<usize>,
    /// The text so far, if the client asked for a summary of the conversation (see `compaction.rs`). The client gets it
    /// as one item, at the end.
    summary: String,
    stop: Stop,
    usage: Option<Usage>,
}

#[derive(Serialize)]
struct ResponseEvent<'a> {
    response: ResponseWritten<'a>,
}

/// OpenAI's SDKs read the error from the event itself, and Open Responses (`ErrorStreamingEvent`) from `error`.
#[derive(Serialize)]
pub(crate) struct ErrorEvent<'a> {
    code: Option<&'a str>,
    message: &'a str,
    param: Option<&'a str>,
    error: OpenAiError<'a>,
}

impl<'a> ErrorEvent<'a> {
    pub(crate) fn of(error: &'a ApiError) -> Self {
        let nested = OpenAiError::of(error);
        Self { code: nested.code, message: &error.message, param: error.param.as_deref(), error: nested }
    }
}

impl EventEncoder for Encoder {
    fn encode(&mut self, event: &Event, out: &mut Vec<u8>) {
        let is_content = !matches!(
            event,
            Event::Started { .. } | Event::Usage(_) | Event::Stopped(_) | Event::Ended | Event::Failed(_)
        );
        if self.retained.is_compaction && is_content {
            if let Event::Text(text) = event {
                self.summary.push_str(text);
            }
            return;
        }
        match event {
            Event::Started { id, model, created_s, usage } => {
                id.clone_into(&mut self.id);
                model.clone_into(&mut self.model);
                if *created_s > 0 {
                    self.created_s = *created_s;
                }
                self.usage = *usage;
                self.start(out);
            }
            Event::Text(text) => {
                let position = self.open_message(out);
                self.append(position, text, out);
            }
            Event::Image(image) => {
                let position = self.begin(Block::Image(image.clone()), out);
                self.finish(position, "completed", out);
            }
            Event::Search(search) => {
                let position = self.begin(Block::Search(search.clone()), out);
                self.finish(position, "completed", out);
            }
            Event::Citation(citation) => self.cite(citation, out),
            Event::Thinking(text) => {
                let position = self.open_reasoning(out);
                self.append(position, text, out);
            }
            Event::Signature(new_signature) => {
                let position = self.open_reasoning(out);
                if let Block::Thinking { signature, .. } = &mut self.items[position].block {
                    *signature = Some(new_signature.clone());
                }
                self.finish(position, "completed", out);
            }
            Event::RedactedThinking { data } => {
                let position = self.begin(Block::RedactedThinking { data: data.clone() }, out);
                self.finish(position, "completed", out);
            }
            Event::ToolCallStarted { id, name, index: _ } => {
                let id = id.clone();
                let name = name.clone();
                let position = self.begin(Block::ToolCall { id, name, arguments: String::new() }, out);
                self.calls.push(position);
            }
            Event::ToolCallArguments { index, text } => {
                if let Some(position) = self.calls.get(*index).copied() {
                    self.append(position, text, out);
                }
            }
            Event::Logprobs(chosen) => {
                if let Some(position) = self.open {
                    let mut sink = EventSink { events: &mut self.events, retained: &self.retained, out };
                    self.items[position].add_logprobs(chosen, &mut sink);
                }
            }
            Event::Extras(_) => {}
            Event::Usage(usage) => self.usage = Some(*usage),
            Event::Stopped(stop) => self.stop = stop.clone(),
            Event::Ended => self.end(out),
            Event::Failed(error) => self.fail(error, out),
        }
    }
}

impl Encoder {
    pub(super) fn new(options: &EncoderOptions) -> Self {
        Self {
            retained: Arc::clone(&options.retained),
            id: String::new(),
            model: String::new(),
            created_s: options.created_s,
            started: false,
            events: EventWriter::default(),
            items: Vec::new(),
            open: None,
            calls: Vec::new(),
            summary: String::new(),
            stop: Stop::default(),
            usage: None,
        }
    }

    fn start(&mut self, out: &mut Vec<u8>) {
        if !self.started {
            self.started = true;
            self.write_response_event("response.created", Status::InProgress, None, out);
            self.write_response_event("response.in_progress", Status::InProgress, None, out);
        }
    }

    /// Returns the index of the open message item, starting one if needed.
    fn open_message(&mut self, out: &mut Vec<u8>) -> usize {
        match self.open {
            Some(position) if matches!(self.items[position].block, Block::Text(_)) => position,
            Some(_) | None => self.begin(Block::Text(String::new()), out),
        }
    }

    /// Returns the index of the open reasoning item, starting one if needed.
    fn open_reasoning(&mut self, out: &mut Vec<u8>) -> usize {
        match self.open {
            Some(position) if matches!(self.items[position].block, Block::Thinking { .. }) => position,
            Some(_) | None => self.begin(Block::Thinking { text: String::new(), signature: None }, out),
        }
    }

    /// Starts an item, and returns its index in `items`. This first finishes the open item and all tool calls with
    /// complete arguments.
    fn begin(&mut self, block: Block, out: &mut Vec<u8>) -> usize {
        self.start(out);
        // A message or reasoning item always counts as complete. Finishing an item again does nothing.
        for position in self.open.into_iter().chain(self.calls.clone()) {
            if self.items[position].is_complete() {
                self.finish(position, "completed", out);
            }
        }
        let position = self.items.len();
        if !matches!(block, Block::ToolCall { .. }) {
            self.open = Some(position);
        }
        let mut sink = EventSink { events: &mut self.events, retained: &self.retained, out };
        self.items.push(Item::begin(block, &self.id, position, &mut sink));
        position
    }

    fn append(&mut self, position: usize, delta: &str, out: &mut Vec<u8>) {
        let mut sink = EventSink { events: &mut self.events, retained: &self.retained, out };
        self.items[position].append(delta, &mut sink);
    }

    /// Adds a citation to the message in which its passage starts.
    fn cite(&mut self, citation: &Citation, out: &mut Vec<u8>) {
        let mut sink = EventSink { events: &mut self.events, retained: &self.retained, out };
        let mut start = 0;
        for item in &mut self.items {
            let Block::Text(text) = &item.block else { continue };
            let chars = start..start + text.chars().count();
            if chars.contains(&citation.chars.start) {
                item.add_citation(web_search::relative_to(citation, &chars), &mut sink);
                return;
            }
            start = chars.end;
        }
    }

    /// Writes the `done` events of the item at `position` in `items`, unless it is already finished.
    fn finish(&mut self, position: usize, status: &'static str, out: &mut Vec<u8>) {
        if self.open == Some(position) {
            self.open = None;
        }
        let mut sink = EventSink { events: &mut self.events, retained: &self.retained, out };
        self.items[position].finish(status, &mut sink);
    }

    /// Ends the stream. If the response was truncated, open items are marked incomplete.
    fn end(&mut self, out: &mut Vec<u8>) {
        self.start(out);
        if self.retained.is_compaction
            && let Some(block) =
                compaction::summary_block(std::mem::take(&mut self.summary), &mut self.stop.reason)
        {
            self.begin(block, out);
        }
        let status = Status::Finished(self.stop.reason);
        // Items that are already finished keep their status.
        for position in 0..self.items.len() {
            self.finish(position, status.name(), out);
        }
        let name = if status.name() == "incomplete" { "response.incomplete" } else { "response.completed" };
        self.write_response_event(name, status, None, out);
    }

    /// Sends both `error` and `response.failed`, because clients differ in which one they handle.
    fn fail(&mut self, error: &ApiError, out: &mut Vec<u8>) {
        self.events.write("error", &ErrorEvent::of(error), out);
        let code = match error.kind {
            // Agents compact the conversation when they see this code.
            _ if error.is_context_overflow() => CONTEXT_OVERFLOW,
            ErrorKind::RateLimited => "rate_limit_exceeded",
            ErrorKind::QuotaExhausted => "insufficient_quota",
            ErrorKind::InvalidRequest | ErrorKind::TooLarge | ErrorKind::NotFound => "invalid_prompt",
            ErrorKind::Authentication
            | ErrorKind::Permission
            | ErrorKind::Overloaded
            | ErrorKind::Timeout
            | ErrorKind::Upstream
            | ErrorKind::Internal => "server_error",
        };
        let error = ErrorWritten { code, message: &error.message };
        self.write_response_event("response.failed", Status::Failed, Some(error), out);
    }

    /// Writes an event that contains the current state of the response.
    fn write_response_event(
        &mut self,
        name: &'static str,
        status: Status,
        error: Option<ErrorWritten<'_>>,
        out: &mut Vec<u8>,
    ) {
        let is_finished = status != Status::InProgress;
        let response = ResponseWritten {
            id: &self.id,
            model: &self.model,
            created_s: self.created_s,
            status,
            output: self.items.iter().map(|item| item.to_wire(&self.retained)).collect(),
            usage: if is_finished { self.usage } else { None },
            error,
            retained: &self.retained,
        };
        self.events.write(name, &ResponseEvent { response }, out);
    }
}
