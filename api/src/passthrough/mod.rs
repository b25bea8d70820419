//! Meters responses that are forwarded without translation.
//!
//! ```text
//! chunks ─▶ events ─▶ observer (usage, model, progress) ─▶ the same bytes, minus a usage chunk that the gateway added
//! ```
//!
//! The output consists of slices of the input. Only complete events are forwarded: a client cannot use a partial event,
//! and the gateway may have to end the stream with its own events (`truncation_events`, `error`). An event that cannot
//! be parsed is still forwarded and metered.

use bytes::Bytes;

use crate::borrowed::Text;
use crate::canonical::Usage;
use crate::error::{ApiError, Malformed};
use crate::framing::sse::{Event, Splitter};
use crate::seen::Seen;

mod choices;
mod cohere;
mod converse;
pub(crate) mod ends;
mod generated;
mod media;
mod messages;
mod output;
mod reranked;
mod responses;
mod tokens;
pub(crate) mod whole;

pub(crate) use choices::{Kind, UsageChunk, WatchChoices};
pub(crate) use cohere::WatchCohere;
pub(crate) use generated::WatchGenerated;
pub(crate) use media::WatchMedia;
pub(crate) use messages::WatchMessages;
pub(crate) use responses::WatchResponses;
pub(crate) use tokens::{Groqs, OpenAiTokens};

/// Whether an event is forwarded to the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    Pass,
    Hide,
}

/// Meters the events of one wire format, and encodes the events with which the gateway ends a stream.
pub(crate) trait Watch {
    /// Records an event that has data.
    fn observe(&mut self, event: &Event<'_>, seen: &mut Seen) -> Fate;

    /// Called if the upstream ends without a terminal event. Returns the bytes that complete the stream, or `None` if
    /// more than that event is missing.
    fn missing_end(&self) -> Option<Bytes>;

    /// Encodes the protocol's error event.
    fn error(&self, error: &ApiError, request_id: &str) -> Bytes;

    /// Encodes the events that end the response with a max-tokens stop reason.
    fn landing(&self, usage: &Usage, seen: &Seen) -> Bytes;
}

/// An object of which only the type is read.
#[derive(serde::Deserialize)]
struct Typed<'a> {
    #[serde(borrow, default)]
    r#type: Text<'a>,
}

/// The state of one passthrough stream.
pub(crate) struct PassStream {
    splitter: Splitter,
    watch: Box<dyn Watch + Send>,
    /// The start of an incomplete event.
    held: Vec<Bytes>,
    /// The action for the last event. It also applies to a trailing LF in the next chunk.
    last: Fate,
}

impl PassStream {
    pub(crate) fn new(watch: Box<dyn Watch + Send>) -> Self {
        Self { splitter: Splitter::new(), watch, held: Vec::new(), last: Fate::Pass }
    }

    pub(crate) fn watch(&self) -> &dyn Watch {
        &*self.watch
    }

    pub(crate) fn feed(
        &mut self,
        chunk: &Bytes,
        seen: &mut Seen,
        out: &mut Vec<Bytes>,
    ) -> Result<(), Malformed> {
        let mut at = self.splitter.block_start(chunk);
        let mut leaves_from = match self.last {
            Fate::Pass => 0,
            Fate::Hide => at,
        };
        let mut start = at;
        while let Some(event) = self.splitter.next(chunk, &mut at)? {
            self.last = if event.data.is_empty() { Fate::Pass } else { self.watch.observe(&event, seen) };
            match self.last {
                Fate::Pass => out.append(&mut self.held),
                Fate::Hide => {
                    self.held.clear();
                    push(out, chunk.slice(leaves_from..start));
                    leaves_from = at;
                }
            }
            start = at;
        }
        push(out, chunk.slice(leaves_from..start));
        push(&mut self.held, chunk.slice(start..));
        Ok(())
    }

    /// Handles the end of the upstream's body.
    pub(crate) fn finish(&mut self, seen: &mut Seen, out: &mut Vec<Bytes>) -> Result<(), Malformed> {
        let mut torn = false;
        if let Some(last) = self.splitter.rest().filter(|last| !last.data.is_empty()) {
            torn = !is_whole(&last.data);
            if !torn && self.watch.observe(&last, seen) == Fate::Pass {
                out.append(&mut self.held);
                out.push(Bytes::from_static(b"\n\n"));
            }
        }
        if seen.complete || seen.failed {
            return Ok(());
        }
        let end = self.watch.missing_end().filter(|_| !torn);
        let end = end.ok_or_else(|| Malformed::new("the upstream ended its stream before its last event"))?;
        push(out, end);
        seen.complete = true;
        Ok(())
    }
}

/// Whether an unterminated event lacks only its blank line.
fn is_whole(data: &[u8]) -> bool {
    data == choices::DONE || serde_json::from_slice::<serde::de::IgnoredAny>(data).is_ok()
}

fn push(parts: &mut Vec<Bytes>, part: Bytes) {
    if !part.is_empty() {
        parts.push(part);
    }
}

/// Encodes a server-sent event. `data` must have no line breaks, which is true of serde_json's output.
fn written(name: &str, data: &[u8]) -> Bytes {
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
