//! Meters responses that are forwarded without translation.
//!
//! ```text
//! chunks ─▶ events ─▶ observer (usage, model, progress) ─▶ the same bytes, minus usage that only the gateway requested
//! ```
//!
//! The output consists of slices of the input. Only complete events are forwarded: a client cannot use a partial event,
//! and the gateway may have to end the stream with its own events (`truncation_events`, `error`). An event that cannot
//! be parsed is still forwarded and metered.

use bytes::Bytes;

use crate::borrowed::Text;
use crate::canonical::StopReason;
use crate::canonical::Usage;
use crate::error::{ApiError, Malformed};
use crate::framing::sse::{Event, Splitter};
use crate::stats::ResponseStats;

mod choices;
mod cohere;
mod converse;
mod generated;
pub(crate) mod head_tail;
mod interactions;
mod media;
mod messages;
mod output;
mod reranked;
mod responses;
pub(crate) mod unstreamed;

pub(crate) use choices::{ChoicesObserver, Kind, UsageChunk};
pub(crate) use cohere::CohereObserver;
pub(crate) use generated::GeminiObserver;
pub(crate) use interactions::InteractionsObserver;
pub(crate) use media::MediaObserver;
pub(crate) use messages::MessagesObserver;
pub(crate) use responses::ResponsesObserver;

/// Whether an event is forwarded to the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EventAction {
    Pass,
    /// The event is dropped, and the stream continues.
    Hide,
    /// The event reports a failure that the dialect's clients would not notice. An error event replaces it and the rest
    /// of the stream.
    Fail,
}

/// Meters the events of one wire format, and encodes the events with which the gateway ends a stream.
pub(crate) trait StreamObserver {
    /// Records an event that has data.
    fn observe(&mut self, event: &Event<'_>, stats: &mut ResponseStats) -> EventAction;

    /// Called if the upstream ends without a terminal event. Returns the bytes that complete the stream, or `None` if
    /// more than that event is missing.
    fn missing_end(&self) -> Option<Bytes>;

    /// Encodes the protocol's error event.
    fn error(&self, error: &ApiError, request_id: &str) -> Bytes;

    /// Encodes the events with which the gateway ends a response early. They report a refusal if `reason` is one, and
    /// otherwise that the max tokens were reached.
    fn truncation_events(&self, usage: &Usage, reason: StopReason, stats: &ResponseStats) -> Bytes;
}

/// An object of which only the type is read.
#[derive(serde::Deserialize)]
struct Typed<'a> {
    #[serde(borrow, default)]
    r#type: Text<'a>,
}

/// The state of one passthrough stream.
pub(crate) struct PassthroughStream {
    splitter: Splitter,
    observer: Box<dyn StreamObserver + Send>,
    /// The start of an incomplete event, as slices to forward. The splitter keeps its own copy for parsing.
    pending: Vec<Bytes>,
    /// The action for the last event, which also applies to its final LF if that is in the next chunk. Once it is
    /// `Fail`, it stays so.
    last_action: EventAction,
}

impl PassthroughStream {
    pub(crate) fn new(observer: Box<dyn StreamObserver + Send>) -> Self {
        Self { splitter: Splitter::new(), observer, pending: Vec::new(), last_action: EventAction::Pass }
    }

    pub(crate) fn observer(&self) -> &dyn StreamObserver {
        &*self.observer
    }

    /// Meters the events that `chunk` completes, and appends the bytes to forward to `out`.
    pub(crate) fn feed(
        &mut self,
        chunk: &Bytes,
        stats: &mut ResponseStats,
        out: &mut Vec<Bytes>,
    ) -> Result<(), Malformed> {
        // A chunk may start with the LF of a CRLF that was split between chunks. That LF belongs to the previous event,
        // and is forwarded only if that event was.
        let mut event_start = self.splitter.block_start(chunk);
        let mut event_end = event_start;
        // Consecutive events that pass are forwarded as one slice, `forward_from..event_start`.
        let mut forward_from = match self.last_action {
            EventAction::Pass => 0,
            EventAction::Hide | EventAction::Fail => event_start,
        };
        while let Some(event) = self.splitter.next(chunk, &mut event_end)? {
            // After a failure, events are still metered, but none is forwarded.
            let had_failed = self.last_action == EventAction::Fail;
            let usage_before = stats.usage;
            let action =
                if event.data.is_empty() { EventAction::Pass } else { self.observer.observe(&event, stats) };
            stats.record_usage_of_failure(usage_before);
            self.last_action = if had_failed { EventAction::Fail } else { action };
            // `pending` has the part of this event that arrived in earlier chunks.
            match self.last_action {
                EventAction::Pass => out.append(&mut self.pending),
                EventAction::Hide | EventAction::Fail => {
                    self.pending.clear();
                    push(out, chunk.slice(forward_from..event_start));
                    forward_from = event_end;
                }
            }
            let is_first_failure = action == EventAction::Fail && !had_failed;
            if is_first_failure {
                out.extend(self.failure_event(stats));
            }
            event_start = event_end;
        }
        push(out, chunk.slice(forward_from..event_start));
        push(&mut self.pending, chunk.slice(event_start..));
        Ok(())
    }

    /// Handles the end of the upstream's body.
    pub(crate) fn finish(
        &mut self,
        stats: &mut ResponseStats,
        out: &mut Vec<Bytes>,
    ) -> Result<(), Malformed> {
        // The last event may lack its blank line. It is completed if its data is whole, and dropped if it is cut off.
        let mut is_truncated = false;
        if let Some(last) = self.splitter.rest()
            && !last.data.is_empty()
        {
            is_truncated = !is_complete(&last.data);
            let action = if is_truncated { EventAction::Hide } else { self.observer.observe(&last, stats) };
            let had_failed = self.last_action == EventAction::Fail;
            if !had_failed {
                match action {
                    EventAction::Pass => {
                        out.append(&mut self.pending);
                        out.push(Bytes::from_static(b"\n\n"));
                    }
                    EventAction::Hide => {}
                    EventAction::Fail => out.extend(self.failure_event(stats)),
                }
            }
        }
        if stats.complete || stats.failed {
            return Ok(());
        }

        // The terminal event is missing. That is an error, unless the observer can supply it.
        let end = if is_truncated { None } else { self.observer.missing_end() };
        let end = end.ok_or_else(|| Malformed::new("the upstream ended its stream before its last event"))?;
        push(out, end);
        stats.complete = true;
        Ok(())
    }

    /// The error event that replaces the upstream's report of a failure. It has no request ID.
    fn failure_event(&self, stats: &ResponseStats) -> Option<Bytes> {
        stats.failure.as_ref().map(|error| self.observer.error(error, ""))
    }
}

/// Whether an unterminated event lacks only its blank line.
fn is_complete(data: &[u8]) -> bool {
    data == choices::DONE || serde_json::from_slice::<serde::de::IgnoredAny>(data).is_ok()
}

fn push(parts: &mut Vec<Bytes>, part: Bytes) {
    if !part.is_empty() {
        parts.push(part);
    }
}

/// Encodes a server-sent event. An empty `name` omits the `event:` line. `data` must have no line breaks, which is true
/// of serde_json's output.
fn encode_event(name: &str, data: &[u8]) -> Bytes {
    let mut event = Vec::with_capacity(name.len() + data.len() + 16);
    if !name.is_empty() {
        event.extend_from_slice(b"event: ");
        event.extend_from_slice(name.as_bytes());
        event.push(b'\n');
    }
    event.extend_from_slice(b"data: ");
    event.extend_from_slice(data);
    event.extend_from_slice(b"\n\n");
    Bytes::from(event)
}
