//! Decodes a Cohere chat stream. Citations and unknown events are skipped.

use serde::Deserialize;
use serde_json::value::RawValue;

use super::wire::{LogprobsRead, MessageEndRead};
use crate::borrowed::{Count, Text};
use crate::canonical::{ChosenToken, Event, Stop, Usage};
use crate::dialects::call_ids::CallIds;
use crate::dialects::open_calls::OpenCalls;
use crate::dialects::openai_chat::CallRead;
use crate::dialects::{EventDecoder, non_empty, parse};
use crate::error::Malformed;

#[derive(Default)]
pub(super) struct Decoder {
    started: bool,
    /// Generates an ID for a tool call that has none, or a repeated one.
    ids: CallIds,
    /// The tool calls that have started and not ended, by the `index` of their events.
    calls: OpenCalls,
}

#[derive(Deserialize)]
struct EventRead<'a> {
    #[serde(borrow, default)]
    r#type: Text<'a>,
    #[serde(default)]
    id: Text<'a>,
    #[serde(default)]
    index: Count,
    /// The shape depends on the event type.
    delta: Option<&'a RawValue>,
    logprobs: Option<LogprobsRead<'a>>,
}

/// The delta of a content or tool call event. `message-start` differs: it has lists in place of single values.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Delta<'a> {
    #[serde(borrow)]
    message: MessageDelta<'a>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct MessageDelta<'a> {
    #[serde(borrow)]
    content: Option<ContentDelta<'a>>,
    tool_plan: Option<Text<'a>>,
    tool_calls: Option<CallRead<'a>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ContentDelta<'a> {
    #[serde(borrow)]
    text: Option<Text<'a>>,
    thinking: Option<Text<'a>>,
}

impl EventDecoder for Decoder {
    fn decode(&mut self, event: Option<&str>, data: &[u8], out: &mut Vec<Event>) -> Result<(), Malformed> {
        // The official clients also accept this terminator after the last event.
        if data.trim_ascii() == b"[DONE]" {
            return Ok(());
        }
        let read: EventRead<'_> = parse(data, "Cohere chat stream event")?;
        let kind = if read.r#type.is_empty() { event.unwrap_or_default() } else { &*read.r#type };
        let block = read.index.or_zero();
        match kind {
            "message-start" => self.start(read.id, out),
            "content-start" | "content-delta" | "tool-plan-delta" => {
                let MessageDelta { content, tool_plan, .. } = delta::<Delta<'_>>(read.delta)?.message;
                let ContentDelta { text, thinking } = content.unwrap_or_default();
                out.extend(non_empty(thinking).or(non_empty(tool_plan)).map(Event::Thinking));
                out.extend(non_empty(text).map(Event::Text));
                out.extend(read.logprobs.map(|logprobs| Event::Logprobs(vec![ChosenToken::from(logprobs)])));
            }
            "tool-call-start" | "tool-call-delta" => {
                if let Some(call) = delta::<Delta<'_>>(read.delta)?.message.tool_calls {
                    self.call(block, call, kind == "tool-call-start", out);
                }
            }
            "tool-call-end" => out.extend(self.calls.end(block)),
            "message-end" => self.end(&delta(read.delta)?, out),
            _ => {}
        }
        Ok(())
    }
}

impl Decoder {
    fn start(&mut self, id: Text<'_>, out: &mut Vec<Event>) {
        if !self.started {
            self.started = true;
            // Missing call IDs are generated from the response's ID and creation time. Cohere reports no time.
            self.ids = CallIds::of(&id, 0);
            let id = id.into_string();
            let model = String::new();
            out.push(Event::Started { id, model, created_s: 0, usage: None });
        }
    }

    fn call(&mut self, block: u64, call: CallRead<'_>, is_start: bool, out: &mut Vec<Event>) {
        let function = call.function.unwrap_or_default();
        if is_start {
            let id = self.ids.next(non_empty(call.id));
            out.push(self.calls.start(block, id, non_empty(function.name).unwrap_or_default()));
        }
        out.extend(self.calls.append_arguments(block, non_empty(function.arguments)));
    }

    fn end(&mut self, end: &MessageEndRead<'_>, out: &mut Vec<Event>) {
        let usage = end.usage.map(|usage| Event::Usage(Usage::from(usage)));
        let reason = match end.stop_reason() {
            Ok(reason) => reason.or_tool_use(self.calls.tool_use()),
            Err(error) => {
                out.extend(usage);
                out.push(Event::Failed(error));
                return;
            }
        };
        out.push(Event::Stopped(Stop { reason, sequence: None }));
        out.extend(usage);
        out.push(Event::Ended);
    }
}

/// Parses the `delta` of an event. A missing delta is an empty one.
fn delta<'a, T: Default + Deserialize<'a>>(raw: Option<&'a RawValue>) -> Result<T, Malformed> {
    raw.map_or_else(|| Ok(T::default()), |raw| parse(raw.get().as_bytes(), "Cohere chat stream event"))
}
