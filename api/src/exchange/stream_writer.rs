//! Writes a client's stream event by event, and can end it early.
//!
//! A `Wire` is the format of one API's requests and responses.

use bytes::Bytes;

use super::{ClientStream, ResponseContext};
use crate::canonical::StopReason;
use crate::error::ApiError;
use crate::framing::json_list::JsonList;
use crate::passthrough::StreamObserver;
use crate::sse::Event;
use crate::stats::ResponseStats;
use crate::wire::Wire;

/// Tracks what a client has received, which can be less than the provider has sent, so that it can end the stream
/// correctly at any point.
pub struct StreamWriter {
    stream: ClientStream,
    /// Reads the written events, and encodes those that end the stream. `None` if the format has no streams.
    observer: Option<Box<dyn StreamObserver + Send>>,
    /// What the observer has seen in the written events.
    stats: ResponseStats,
    /// Whether an event with data has been written.
    has_started: bool,
    /// Set if the client wants the events as one JSON array.
    list: Option<JsonList>,
}

impl StreamWriter {
    /// Starts a stream.
    pub fn new(stream: ClientStream) -> Self {
        // The events are already in the client's format, so that is given for both sides. The `false` is `wants_usage`.
        let observer = ResponseContext::new(stream.wire, stream.wire, false).observer(stream.wire);
        let list = stream.as_list.then(JsonList::new);
        Self { stream, observer, stats: ResponseStats::default(), has_started: false, list }
    }

    /// Writes one event. `block` is its bytes, and `event` is its parsed form.
    pub fn write(&mut self, block: Bytes, event: &Event<'_>, out: &mut Vec<Bytes>) {
        // A block without data, such as a heartbeat comment, is passed on as it is.
        if event.data.is_empty() {
            out.push(block);
            return;
        }
        if let Some(observer) = &mut self.observer {
            observer.observe(event, &mut self.stats);
        }
        self.has_started = true;
        self.frame(vec![block], out);
    }

    /// Ends the stream as a provider's content filter would, or with `error` if the dialect has no such ending.
    pub fn filter(&mut self, error: &ApiError, request_id: &str, out: &mut Vec<Bytes>) {
        use Wire::{ChatCompletions, Completions, GenerateContent, Messages, Responses};
        let has_ending = matches!(
            self.stream.wire,
            ChatCompletions | Completions | Responses | Messages | GenerateContent
        );
        // Such an ending fits only between the first event and the stop reason. At other times the error is sent.
        let is_generating = self.has_started && !self.stats.stopped;
        match &self.observer {
            Some(observer) if has_ending && is_generating => {
                let usage = self.stats.usage.unwrap_or_default();
                let ending = observer.truncation_events(&usage, StopReason::Refusal, &self.stats);
                self.frame(vec![ending], out);
            }
            Some(_) | None => self.fail(error, request_id, out),
        }
    }

    /// Ends the stream with an error event.
    pub fn fail(&mut self, error: &ApiError, request_id: &str, out: &mut Vec<Bytes>) {
        // Before the first event, the error needs a whole stream around it. `frame` makes the JSON array, if any.
        let events = match &self.observer {
            Some(observer) if self.has_started => vec![observer.error(error, request_id)],
            Some(_) | None => ClientStream { as_list: false, ..self.stream }.error(error, request_id),
        };
        self.frame(events, out);
    }

    /// Closes the JSON array, if the client wants one. Call this after the last event.
    pub fn close(&mut self, out: &mut Vec<Bytes>) {
        if let Some(list) = &mut self.list {
            list.close(out);
        }
    }

    /// Writes server-sent events as they are, or as elements of the JSON array.
    fn frame(&mut self, events: Vec<Bytes>, out: &mut Vec<Bytes>) {
        match &mut self.list {
            // This cannot fail, because the events have been parsed before.
            Some(list) => _ = list.extend(&events, out),
            None => out.extend(events),
        }
    }
}
