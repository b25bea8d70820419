//! Writes a client's stream event by event, and can end it early.

use bytes::Bytes;

use super::{ClientStream, ResponseContext};
use crate::canonical::StopReason;
use crate::error::ApiError;
use crate::framing::json_list::JsonList;
use crate::passthrough::StreamObserver;
use crate::sse::Event;
use crate::stats::ResponseStats;
use crate::wire::Wire;

/// Follows what a client has received, which can be less than the provider has sent.
pub struct StreamWriter {
    stream: ClientStream,
    observer: Option<Box<dyn StreamObserver + Send>>,
    stats: ResponseStats,
    has_started: bool,
    list: Option<JsonList>,
}

impl StreamWriter {
    /// Starts a stream.
    pub fn new(stream: ClientStream) -> Self {
        let observer = ResponseContext::new(stream.wire, stream.wire, false).observer(stream.wire);
        let list = stream.as_list.then(JsonList::new);
        Self { stream, observer, stats: ResponseStats::default(), has_started: false, list }
    }

    /// Writes `block`, which has `event`.
    pub fn write(&mut self, block: Bytes, event: &Event<'_>, out: &mut Vec<Bytes>) {
        if event.data.is_empty() {
            return out.push(block);
        } else if let Some(observer) = &mut self.observer {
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
        match self.observer.as_ref().filter(|_| has_ending && self.has_started && !self.stats.stopped) {
            Some(observer) => {
                let usage = self.stats.usage.unwrap_or_default();
                self.frame(vec![observer.truncation_events(&usage, StopReason::Refusal, &self.stats)], out);
            }
            None => self.fail(error, request_id, out),
        }
    }

    /// Ends the stream with an error event.
    pub fn fail(&mut self, error: &ApiError, request_id: &str, out: &mut Vec<Bytes>) {
        let events = match self.observer.as_ref().filter(|_| self.has_started) {
            Some(observer) => vec![observer.error(error, request_id)],
            None => ClientStream { as_list: false, ..self.stream }.error(error, request_id),
        };
        self.frame(events, out);
    }

    /// Call it after the last event.
    pub fn close(&mut self, out: &mut Vec<Bytes>) {
        self.list.iter_mut().for_each(|list| list.close(out));
    }

    fn frame(&mut self, events: Vec<Bytes>, out: &mut Vec<Bytes>) {
        match &mut self.list {
            Some(list) => _ = list.extend(&events, out), // The events have been parsed before.
            None => out.extend(events),
        }
    }
}
