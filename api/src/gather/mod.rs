//! Aggregates the events of a stream into the unstreamed response that the client requested.
//!
//! ```text
//! unstreamed request ─▶ streaming upstream request ─▶ events ─▶ unstreamed response in the upstream's format
//! ```
//!
//! A streamed response can be charged while it grows, and can be truncated. The aggregated response is in the
//! upstream's format, so translation treats it like any other. Unknown members are preserved.
//!
//! A `Wire` is the format of one API's requests and responses.

mod choices;
mod cohere;
mod generated;
mod message;

use bytes::Bytes;
use serde_json::{Map, Value};

use crate::canonical::StopReason;
use crate::canonical::Usage;
use crate::error::Malformed;
use crate::framing::sse::Splitter;
use crate::passthrough::{
    ChoicesObserver, CohereObserver, GeminiObserver, Kind, MessagesObserver, ResponsesObserver,
    StreamObserver, UsageChunk,
};
use crate::stats::ResponseStats;
use crate::wire::Wire;

/// Whether streams in this format can be aggregated.
pub(crate) const fn can_gather(wire: Wire) -> bool {
    matches!(
        wire,
        Wire::ChatCompletions | Wire::Responses | Wire::Messages | Wire::GenerateContent | Wire::CohereChat
    )
}

/// Meters a stream and aggregates its events. The observer records the usage and progress of the stream in
/// `ResponseStats`, and can generate the events that end it early.
pub(crate) struct Gather {
    splitter: Splitter,
    observer: Box<dyn StreamObserver + Send>,
    response: PartialResponse,
}

enum PartialResponse {
    Choices(choices::Completion),
    Message(message::Message),
    Generated(generated::Generated),
    Cohere(cohere::Chat),
    /// The last Responses API event contains the complete response.
    Response(Option<Value>),
}

impl Gather {
    /// Returns `None` if the format cannot be aggregated.
    pub(crate) fn new(wire: Wire) -> Option<Self> {
        let (observer, partial): (Box<dyn StreamObserver + Send>, _) = if wire == Wire::ChatCompletions {
            let observer = ChoicesObserver::new(Kind::Chat, UsageChunk::Shown);
            (Box::new(observer), PartialResponse::Choices(choices::Completion::default()))
        } else if wire == Wire::Messages {
            (Box::new(MessagesObserver::default()), PartialResponse::Message(message::Message::default()))
        } else if wire == Wire::GenerateContent {
            (Box::new(GeminiObserver::default()), PartialResponse::Generated(generated::Generated::default()))
        } else if wire == Wire::CohereChat {
            (Box::new(CohereObserver::default()), PartialResponse::Cohere(cohere::Chat::default()))
        } else if wire == Wire::Responses {
            (Box::new(ResponsesObserver::default()), PartialResponse::Response(None))
        } else {
            return None;
        };
        Some(Self { splitter: Splitter::new(), observer, response: partial })
    }

    /// Processes a chunk with arbitrary boundaries.
    pub(crate) fn feed(&mut self, chunk: &[u8], stats: &mut ResponseStats) -> Result<(), Malformed> {
        let mut at = 0;
        while let Some(event) = self.splitter.next(chunk, &mut at)? {
            if !event.data.is_empty() {
                self.observer.observe(&event, stats);
                self.response.push(&event.data);
            }
        }
        Ok(())
    }

    /// Ends the response with a max-tokens stop reason, keeping the output so far.
    pub(crate) fn truncate(&mut self, usage: &Usage, stats: &mut ResponseStats) -> Result<(), Malformed> {
        let end = self.observer.truncation_events(usage, StopReason::MaxTokens, stats);
        self.splitter = Splitter::new(); // The old splitter may hold a partial event.
        self.feed(&end, stats)
    }

    /// Returns the aggregated response after the upstream's body has ended.
    pub(crate) fn finish(&mut self, stats: &mut ResponseStats) -> Result<Bytes, Malformed> {
        self.feed(b"\n\n", stats)?; // Terminates a last event that lacks its blank line.
        if stats.failed {
            return Ok(Bytes::new()); // The client gets `stats.failure` instead.
        }
        // `missing_end` returns a value only if the stream counts as complete without its terminal event.
        if !stats.complete && self.observer.missing_end().is_none() {
            return Err(Malformed::new("the upstream ended its stream before its last event"));
        }
        stats.complete = true;
        let partial = std::mem::replace(&mut self.response, PartialResponse::Response(None));
        let complete = partial
            .finish()
            .ok_or_else(|| Malformed::new("the upstream's stream ended without any response content"))?;
        Ok(Bytes::from(complete.to_string()))
    }
}

impl PartialResponse {
    fn push(&mut self, data: &[u8]) {
        // `[DONE]` and unparsable events have been metered, but are not part of the response.
        let Ok(Value::Object(mut event)) = serde_json::from_slice(data) else { return };
        match self {
            Self::Choices(completion) => completion.push(event),
            Self::Message(message) => message.push(event),
            Self::Generated(generated) => generated.push(event),
            Self::Cohere(chat) => chat.push(event),
            Self::Response(last) => {
                if let Some(response) = event.remove("response")
                    && response["status"] != "in_progress"
                {
                    *last = Some(response);
                }
            }
        }
    }

    /// Returns `None` if the response never started.
    fn finish(self) -> Option<Value> {
        match self {
            Self::Choices(completion) => completion.finish(),
            Self::Message(message) => message.finish(),
            Self::Generated(generated) => generated.finish(),
            Self::Cohere(chat) => chat.finish(),
            Self::Response(last) => last,
        }
    }
}

/// Overwrites members with newer values. A null does not overwrite an existing value.
fn update(merged: &mut Map<String, Value>, newer: Map<String, Value>) {
    for (name, value) in newer {
        if !value.is_null() || !merged.contains_key(&name) {
            merged.insert(name, value);
        }
    }
}

/// Appends to a string member, creating the member if needed.
fn append(object: &mut Map<String, Value>, name: &str, more: &str) {
    if let Some(Value::String(text)) = object.get_mut(name) {
        text.push_str(more);
    } else {
        object.insert(name.to_owned(), Value::from(more));
    }
}

#[cfg(test)]
#[path = "gather_test.rs"]
mod tests;
