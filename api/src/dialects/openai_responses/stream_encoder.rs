//! Encodes a Responses API stream.
//!
//! Each item is added, extended by deltas, and then repeated in full. The last event repeats all items. Only one
//! message or reasoning item is open at a time. Several tool calls can be open, each until its arguments are complete:
//!
//! ```text
//! in:   text   text   call 0 {     call 1 {}   call 0 }   ended
//! out:  +msg … …      msg! +fc0 …  +fc1 …      …          fc0! fc1! response.completed
//! ```

use std::sync::Arc;

use serde::Serialize;

use super::stream_item::{Events, Item, Stream};
use super::wire::{FailureWritten, ResponseWritten, Status};
use crate::canonical::{Block, Echo, Event, Stop, Usage};
use crate::dialects::{EncoderOptions, EventEncoder};
use crate::error::{ApiError, ErrorKind, OpenAiError};

pub(super) struct Encoder {
    echo: Arc<Echo>,
    id: String,
    model: String,
    created_s: u64,
    started: bool,
    events: Events,
    items: Vec<Item>,
    /// The index of the open message or reasoning item.
    open: Option<usize>,
    /// The index in `items` of each tool call.
    calls: Vec<usize>,
    stop: Stop,
    usage: Option<Usage>,
}

#[derive(Serialize)]
struct OfResponse<'a> {
    response: ResponseWritten<'a>,
}

#[derive(Serialize)]
struct Failure<'a> {
    code: &'a str,
    message: &'a str,
    param: Option<()>,
}

impl EventEncoder for Encoder {
    fn encode(&mut self, event: &Event, out: &mut Vec<u8>) {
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
                let open = self.open.filter(|at| matches!(self.items[*at].block, Block::Text(_)));
                let at = open.unwrap_or_else(|| self.begin(Block::Text(String::new()), out));
                self.grow(at, text, out);
            }
            Event::Image(image) => {
                let at = self.begin(Block::Image(image.clone()), out);
                self.finish(at, "completed", out);
            }
            Event::Thinking(text) => {
                let at = self.thought(out);
                self.grow(at, text, out);
            }
            Event::Signature(by) => {
                let at = self.thought(out);
                if let Block::Thinking { signature, .. } = &mut self.items[at].block {
                    *signature = Some(by.clone());
                }
                self.finish(at, "completed", out);
            }
            Event::RedactedThinking { data } => {
                let at = self.begin(Block::RedactedThinking { data: data.clone() }, out);
                self.finish(at, "completed", out);
            }
            Event::ToolCallStarted { id, name, index: _ } => {
                let (id, name) = (id.clone(), name.clone());
                let at = self.begin(Block::ToolCall { id, name, arguments: String::new() }, out);
                self.calls.push(at);
            }
            Event::ToolCallArguments { index, text } => {
                if let Some(at) = self.calls.get(*index).copied() {
                    self.grow(at, text, out);
                }
            }
            Event::Chosen(chosen) => {
                if let Some(at) = self.open {
                    let mut to = Stream { events: &mut self.events, echo: &self.echo, out };
                    self.items[at].note(chosen, &mut to);
                }
            }
            Event::Usage(usage) => self.usage = Some(*usage),
            Event::Stopped(stop) => self.stop = stop.clone(),
            Event::Ended => self.end(out),
            Event::Failed { message, kind } => self.fail(message, *kind, out),
        }
    }
}

impl Encoder {
    pub(super) fn new(options: &EncoderOptions) -> Self {
        Self {
            echo: Arc::clone(&options.echo),
            id: String::new(),
            model: String::new(),
            created_s: options.created_s,
            started: false,
            events: Events::default(),
            items: Vec::new(),
            open: None,
            calls: Vec::new(),
            stop: Stop::default(),
            usage: None,
        }
    }

    fn start(&mut self, out: &mut Vec<u8>) {
        if !self.started {
            self.started = true;
            self.respond("response.created", Status::InProgress, None, out);
            self.respond("response.in_progress", Status::InProgress, None, out);
        }
    }

    /// Returns the index of the open reasoning item, starting one if needed.
    fn thought(&mut self, out: &mut Vec<u8>) -> usize {
        let open = self.open.filter(|at| matches!(self.items[*at].block, Block::Thinking { .. }));
        open.unwrap_or_else(|| self.begin(Block::Thinking { text: String::new(), signature: None }, out))
    }

    /// Starts an item. This finishes the open item and all tool calls with complete arguments.
    fn begin(&mut self, block: Block, out: &mut Vec<u8>) -> usize {
        self.start(out);
        for at in self.open.into_iter().chain(self.calls.clone()) {
            if self.items[at].is_whole() {
                self.finish(at, "completed", out);
            }
        }
        let at = self.items.len();
        if !matches!(block, Block::ToolCall { .. }) {
            self.open = Some(at);
        }
        let mut to = Stream { events: &mut self.events, echo: &self.echo, out };
        self.items.push(Item::begin(block, &self.id, at, &mut to));
        at
    }

    fn grow(&mut self, at: usize, piece: &str, out: &mut Vec<u8>) {
        self.items[at].grow(piece, &mut Stream { events: &mut self.events, echo: &self.echo, out });
    }

    fn finish(&mut self, at: usize, status: &'static str, out: &mut Vec<u8>) {
        self.open = self.open.filter(|open| *open != at);
        self.items[at].finish(status, &mut Stream { events: &mut self.events, echo: &self.echo, out });
    }

    /// Ends the stream. If the response was truncated, open items are marked incomplete.
    fn end(&mut self, out: &mut Vec<u8>) {
        self.start(out);
        let status = Status::Over(self.stop.reason);
        for at in 0..self.items.len() {
            self.finish(at, status.word(), out);
        }
        let name = if status.word() == "incomplete" { "response.incomplete" } else { "response.completed" };
        self.respond(name, status, None, out);
    }

    /// Sends both `error` and `response.failed`, because clients differ in which one they handle.
    fn fail(&mut self, message: &str, kind: ErrorKind, out: &mut Vec<u8>) {
        let error = ApiError::of_kind(kind, message.to_owned());
        let code = OpenAiError::of(&error).code.unwrap_or("server_error");
        self.events.write("error", &Failure { code, message, param: None }, out);
        let code = match kind {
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
        self.respond("response.failed", Status::Failed, Some(FailureWritten { code, message }), out);
    }

    /// Writes an event that contains the current state of the response.
    fn respond(
        &mut self,
        name: &'static str,
        status: Status,
        error: Option<FailureWritten<'_>>,
        out: &mut Vec<u8>,
    ) {
        let over = status != Status::InProgress;
        let response = ResponseWritten {
            id: &self.id,
            model: &self.model,
            created_s: self.created_s,
            status,
            output: self.items.iter().map(|item| item.written(&self.echo)).collect(),
            usage: self.usage.filter(|_| over),
            error,
            echo: &self.echo,
        };
        self.events.write(name, &OfResponse { response }, out);
    }
}
