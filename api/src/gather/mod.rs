//! Aggregates the events of a stream into the unstreamed response that the client requested.
//!
//! ```text
//! unstreamed request ─▶ streaming upstream request ─▶ events ─▶ unstreamed response in the upstream's format
//! ```
//!
//! A streamed response can be charged while it grows, and can be truncated. The aggregated response is in the
//! upstream's format, so translation treats it like any other. Unknown members are preserved.

mod choices;
mod cohere;
mod generated;
mod message;

use bytes::Bytes;
use serde_json::{Map, Value};

use crate::canonical::Usage;
use crate::error::Malformed;
use crate::framing::sse::Splitter;
use crate::passthrough::{
    Kind, UsageChunk, Watch, WatchChoices, WatchCohere, WatchGenerated, WatchMessages, WatchResponses,
};
use crate::seen::Seen;
use crate::wire::Wire;

/// Whether streams in this format can be aggregated.
pub(crate) const fn can_gather(wire: Wire) -> bool {
    matches!(
        wire,
        Wire::ChatCompletions | Wire::Responses | Wire::Messages | Wire::GenerateContent | Wire::CohereChat
    )
}

/// Meters a stream and aggregates its events.
pub(crate) struct Gather {
    splitter: Splitter,
    watch: Box<dyn Watch + Send>,
    answer: Answer,
}

enum Answer {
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
        let (watch, answer): (Box<dyn Watch + Send>, _) = if wire == Wire::ChatCompletions {
            let watch = WatchChoices::new(Kind::Chat, UsageChunk::Shown);
            (Box::new(watch), Answer::Choices(choices::Completion::default()))
        } else if wire == Wire::Messages {
            (Box::new(WatchMessages::default()), Answer::Message(message::Message::default()))
        } else if wire == Wire::GenerateContent {
            (Box::new(WatchGenerated::default()), Answer::Generated(generated::Generated::default()))
        } else if wire == Wire::CohereChat {
            (Box::new(WatchCohere::default()), Answer::Cohere(cohere::Chat::default()))
        } else if wire == Wire::Responses {
            (Box::new(WatchResponses::default()), Answer::Response(None))
        } else {
            return None;
        };
        Some(Self { splitter: Splitter::new(), watch, answer })
    }

    /// Processes a chunk with arbitrary boundaries.
    pub(crate) fn feed(&mut self, chunk: &[u8], seen: &mut Seen) -> Result<(), Malformed> {
        let mut at = 0;
        while let Some(event) = self.splitter.next(chunk, &mut at)? {
            if !event.data.is_empty() {
                self.watch.observe(&event, seen);
                self.answer.take(&event.data);
            }
        }
        Ok(())
    }

    /// Ends the response with a max-tokens stop reason, keeping the output so far.
    pub(crate) fn land(&mut self, usage: &Usage, seen: &mut Seen) -> Result<(), Malformed> {
        let end = self.watch.landing(usage, seen);
        self.splitter = Splitter::new(); // The old splitter may hold a partial event.
        self.feed(&end, seen)
    }

    /// Returns the aggregated response after the upstream's body has ended.
    pub(crate) fn finish(&mut self, seen: &mut Seen) -> Result<Bytes, Malformed> {
        self.feed(b"\n\n", seen)?; // Terminates a last event that lacks its blank line.
        if !seen.complete && self.watch.missing_end().is_none() {
            return Err(Malformed::new("the upstream ended its stream before its last event"));
        }
        seen.complete = true;
        let answer = std::mem::replace(&mut self.answer, Answer::Response(None));
        let whole = answer.whole().ok_or_else(|| Malformed::new("the upstream's stream has no response"))?;
        Ok(Bytes::from(whole.to_string()))
    }
}

impl Answer {
    fn take(&mut self, data: &[u8]) {
        // `[DONE]` and unparsable events have been metered, but are not part of the response.
        let Ok(Value::Object(mut event)) = serde_json::from_slice(data) else { return };
        match self {
            Self::Choices(completion) => completion.take(event),
            Self::Message(message) => message.take(event),
            Self::Generated(generated) => generated.take(event),
            Self::Cohere(chat) => chat.take(event),
            Self::Response(last) => {
                let whole = event.remove("response").filter(|response| response["status"] != "in_progress");
                *last = whole.or(last.take());
            }
        }
    }

    /// Returns `None` if the response never started.
    fn whole(self) -> Option<Value> {
        match self {
            Self::Choices(completion) => completion.whole(),
            Self::Message(message) => message.whole(),
            Self::Generated(generated) => generated.whole(),
            Self::Cohere(chat) => chat.whole(),
            Self::Response(last) => last,
        }
    }
}

/// Overwrites members with newer values. A null does not overwrite an existing value.
fn update(known: &mut Map<String, Value>, newer: Map<String, Value>) {
    for (name, value) in newer {
        if !value.is_null() || !known.contains_key(&name) {
            known.insert(name, value);
        }
    }
}

/// Appends to a string member, creating the member if needed.
fn append(object: &mut Map<String, Value>, name: &str, more: &str) {
    match object.get_mut(name) {
        Some(Value::String(text)) => text.push_str(more),
        _ => drop(object.insert(name.to_owned(), Value::from(more))),
    }
}

#[cfg(test)]
#[path = "gather_test.rs"]
mod tests;
