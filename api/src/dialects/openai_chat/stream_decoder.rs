//! Decodes a chat completions stream from OpenAI or a compatible server.
//!
//! These deviations are tolerated: a first chunk without an ID or choices (Azure), `content: null`, calls without an
//! ID, two calls with the same index or ID, usage in any chunk, and an error object instead of a chunk.
//!
//! A *signature* is opaque data that a provider returns with a model's thinking, and expects back in the next request.

use super::signatures::{self, ReasoningDetails};
use super::wire::{CallRead, Choice, ContentRead, LogprobsRead, MessageRead, ResponseRead, ThinkingRead};
use super::{images, stop_reason};
use crate::canonical::{Event, Stop, StopReason, ToolsCalled};
use crate::dialects::call_ids::CallIds;
use crate::dialects::json_depth::JsonDepth;
use crate::dialects::{EventDecoder, non_empty, parse};
use crate::error::{ApiError, Malformed};
use crate::failure::is_error_type;

/// Longer arguments are not taken for `null` with white space.
const MAX_HELD_BYTES: usize = 16;

#[derive(Default)]
pub(super) struct Decoder {
    phase: Phase,
    /// Whether unsigned thinking has arrived as plain text since the last signature.
    has_unsigned_thinking: bool,
    /// OpenRouter's `reasoning_details` so far. They are emitted together, as one signature.
    details: ReasoningDetails,
    calls: Vec<StartedCall>,
    /// Generates an ID for a tool call that has none, or a repeated one.
    ids: CallIds,
}

/// The progress of the response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    NotStarted,
    Started,
    /// The model sent refusal text.
    Refused,
    Stopped,
}

/// A tool call that has started.
struct StartedCall {
    upstream_index: u64,
    upstream_id: Option<String>,
    name: String,
    /// Follows the nesting of the arguments, which are complete once their outer bracket closes.
    arguments: JsonDepth,
    /// Whether any text of the arguments has arrived.
    has_arguments: bool,
    /// The start of the arguments, for as long as they may be `null`, which stands for none.
    held: String,
}

impl StartedCall {
    /// Whether a delta with this call's index starts a new call. It does if it has a different name. It also does if
    /// it has a name and arguments but no ID, and this call's arguments are already complete.
    fn is_superseded_by(&self, id: Option<&String>, name: &str, arguments: &str) -> bool {
        let renamed = !name.is_empty() && !self.name.is_empty() && *name != self.name;
        let named_again =
            !name.is_empty() && id.is_none() && self.arguments.is_complete() && !arguments.is_empty();
        renamed || named_again
    }
}

impl EventDecoder for Decoder {
    fn decode(&mut self, event: Option<&str>, data: &[u8], out: &mut Vec<Event>) -> Result<(), Malformed> {
        let data = data.trim_ascii();
        if data == b"[DONE]" {
            self.end(out);
            return Ok(());
        }
        if event.is_some_and(is_error_type) {
            out.push(Event::Failed(ApiError::from_event(data)));
            return Ok(());
        }

        let chunk: ResponseRead<'_> = parse(data, "Chat Completions stream event")?;
        let choices = chunk.choices.unwrap_or_default();
        // Groq and Moonshot report usage in fields of their own.
        let choice_usage = || choices.first()?.usage.as_deref().copied();
        let usage = chunk
            .usage
            .or_else(|| chunk.x_groq?.usage)
            .or_else(choice_usage)
            .map(|usage| Event::Usage(usage.usage()));
        let has_error = chunk.error.is_set
            || is_error_type(&chunk.object)
            || choices.iter().any(|choice| choice.error.is_set);
        if has_error {
            out.extend(usage);
            out.push(Event::Failed(ApiError::from_event(data)));
            return Ok(());
        }

        let has_content = !choices.is_empty() || !chunk.id.is_empty();
        if self.phase == Phase::NotStarted && has_content {
            self.phase = Phase::Started;
            self.ids = CallIds::of(&chunk.id, chunk.created.or_zero());
            out.push(Event::Started {
                id: chunk.id.into_string(),
                model: chunk.model.into_string(),
                created_s: chunk.created.or_zero(),
                usage: None,
            });
        }

        // A failure is emitted last, so that the usage of this chunk is still recorded.
        let mut result = Ok(());
        for choice in choices {
            // The gateway requests only one choice.
            if choice.index.or_zero() == 0 {
                result = self.choice(choice, out);
            }
        }
        out.extend(usage);
        out.extend(result.err().map(Event::Failed));
        Ok(())
    }
}

impl Decoder {
    /// Handles `[DONE]`. Some servers send no finish reason before it. Their response counts as complete unless it is
    /// empty or ends inside a tool call.
    fn end(&self, out: &mut Vec<Event>) {
        if self.phase == Phase::NotStarted {
            out.push(Event::Failed(ApiError::generation_failed("its stream is empty")));
            return;
        }
        // A call was cut off. The reason `Unknown` is reported to the client as a truncation.
        if self.phase != Phase::Stopped
            && self.calls.iter().any(|call| call.has_arguments && !call.arguments.is_complete())
        {
            out.push(Event::Stopped(Stop { reason: StopReason::Unknown, sequence: None }));
        }
        out.push(Event::Ended);
    }

    fn choice(&mut self, mut choice: Choice<'_>, out: &mut Vec<Event>) -> Result<(), ApiError> {
        let matched = choice.take_stop_sequence();
        if let Some(delta) = choice.delta.or(choice.message) {
            self.delta(delta, out);
        }
        let chosen = choice.logprobs.map(LogprobsRead::into_tokens).filter(|chosen| !chosen.is_empty());
        out.extend(chosen.map(Event::Logprobs));
        if let Some(finish) = non_empty(choice.finish_reason)
            && self.phase != Phase::Stopped
        {
            self.stop(stop_reason(&finish)?, matched, out);
        }
        Ok(())
    }

    /// Handles the finish reason. A plain `stop` after a refusal or a tool call is replaced with the specific reason.
    fn stop(&mut self, mut reason: StopReason, matched: Option<String>, out: &mut Vec<Event>) {
        let has_calls = !self.calls.is_empty();
        if reason == StopReason::EndTurn && self.phase == Phase::Refused {
            reason = StopReason::Refusal;
        } else if has_calls {
            reason = reason.or_tool_use(ToolsCalled::Some);
        }
        // `reasoning_details` may still be waiting to be emitted. After tool calls, the next request needs them.
        // Otherwise they are dropped, because clients expect an answer to end with its text, not with a signature.
        if has_calls {
            self.emit_signature(out);
        }
        self.phase = Phase::Stopped;
        out.push(Event::Stopped(super::stop(reason, matched)));
    }

    /// Emits a delta's thinking, text, images and tool calls. Servers put thinking in `reasoning_content`, `reasoning`
    /// or the parts of `content`, and the first of these that is set is used.
    fn delta(&mut self, delta: MessageRead<'_>, out: &mut Vec<Event>) {
        let ContentRead { text, thinking: inline_thinking } = delta.content.unwrap_or_default();
        let thinking = non_empty(delta.reasoning_content)
            .or(non_empty(delta.reasoning))
            .or(non_empty(Some(inline_thinking)));
        if let Some(text) = thinking {
            self.has_unsigned_thinking = true;
            out.push(Event::Thinking(text));
        }
        for block in delta.thinking_blocks.into_iter().flatten() {
            self.thinking_block(block, out);
        }
        self.details.extend(delta.reasoning_details);

        if let Some(text) = non_empty(Some(text)) {
            if self.has_unsigned_thinking {
                self.emit_signature(out);
            }
            // Once text starts, the preceding thinking will not get a signature.
            self.has_unsigned_thinking = false;
            out.push(Event::Text(text));
        }
        out.extend(images::read(&delta.images).map(Event::Image));
        if let Some(refusal) = non_empty(delta.refusal) {
            self.phase = Phase::Refused;
            out.push(Event::Text(refusal));
        }
        for call in delta.tool_calls.into_iter().flatten() {
            self.call(call, out);
        }
    }

    /// Ends the thinking by emitting the `reasoning_details` that have arrived, if any, as its signature.
    fn emit_signature(&mut self, out: &mut Vec<Event>) {
        if let Some(signature) = self.details.take_signature() {
            self.has_unsigned_thinking = false;
            out.push(Event::Signature(signature));
        }
    }

    /// If the block repeats text that already arrived as `reasoning_content`, only its signature is emitted.
    fn thinking_block(&mut self, block: ThinkingRead<'_>, out: &mut Vec<Event>) {
        out.extend(non_empty(block.data).map(|data| Event::RedactedThinking { data }));
        if !self.has_unsigned_thinking {
            out.extend(non_empty(block.thinking).map(Event::Thinking));
        }
        if let Some(signature) = non_empty(block.signature) {
            self.has_unsigned_thinking = false;
            out.push(Event::Signature(signature));
        }
    }

    /// Continues the tool call that the delta belongs to, or starts a new one.
    fn call(&mut self, read: CallRead<'_>, out: &mut Vec<Event>) {
        let upstream_index = read.index.or_zero();
        let id = non_empty(read.id);
        let function = read.function.unwrap_or_default();
        let name = non_empty(function.name).unwrap_or_default();
        let mut text = non_empty(function.arguments).unwrap_or_default();

        // A delta continues the last call that has its index, and also its ID if the delta has one.
        let candidate = self.calls.iter().rposition(|call| {
            let id_matches = id.is_none() || id == call.upstream_id;
            call.upstream_index == upstream_index && id_matches
        });
        let continued =
            candidate.filter(|index| !self.calls[*index].is_superseded_by(id.as_ref(), &name, &text));
        let index = continued.unwrap_or(self.calls.len());
        if continued.is_none() {
            self.emit_signature(out);
            // Gemini attaches the signature to the tool call.
            out.extend(signatures::of_extra_content(&read.extra_content).map(Event::Signature));
            out.push(Event::ToolCallStarted { index, id: self.ids.next(id.clone()), name: name.clone() });
            let arguments = JsonDepth::default();
            self.calls.push(StartedCall {
                upstream_index,
                upstream_id: id,
                name,
                arguments,
                has_arguments: false,
                held: String::new(),
            });
        }
        let call = &mut self.calls[index];
        if !call.has_arguments {
            call.held.push_str(&text);
            if call.held.len() <= MAX_HELD_BYTES && "null".starts_with(call.held.trim()) {
                return;
            }
            text = std::mem::take(&mut call.held);
        }
        if !text.is_empty() {
            call.arguments.feed(&text);
            call.has_arguments = true;
            out.push(Event::ToolCallArguments { index, text });
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    type Case<'a> = (&'a [Value], &'a [(&'a str, &'a str)]);

    /// Decodes `deltas` and returns the name, ID and arguments of each call.
    fn calls(deltas: &[Value]) -> Vec<(String, String, String)> {
        let mut decoder = Decoder::default();
        let mut events = Vec::new();
        for delta in deltas {
            let chunk =
                json!({"id": "c", "created": 1, "choices": [{"index": 0, "delta": {"tool_calls": [delta]}}]});
            decoder.decode(None, chunk.to_string().as_bytes(), &mut events).unwrap();
        }
        let mut calls = Vec::new();
        for event in events {
            if let Event::ToolCallStarted { index, id, name } = event {
                assert_eq!(index, calls.len());
                calls.push((name, id, String::new()));
            } else if let Event::ToolCallArguments { index, text } = event {
                calls[index].2 += &text;
            }
        }
        calls
    }

    #[test]
    fn decodes_vendor_specific_chunks() {
        #[rustfmt::skip]
        let rows = [
            // the chunk's members                                                                                       read as
            (json!({"choices": [{"delta": {"content": [{"type": "thinking", "thinking": [{"type": "text", "text": "hm"}]}]}}]}), "[Thinking(\"hm\")]"), // Mistral
            (json!({"choices": [{"delta": {"content": [{"type": "text", "text": "Hi"}]}}]}),                             "[Text(\"Hi\")]"),
            (json!({"choices": [], "x_groq": {"id": "r", "usage": {"queue_time": 0.1, "prompt_tokens": 7, "completion_tokens": 2}}}), "[Usage(7, 2)]"),
            (json!({"choices": [], "x_groq": {"id": "r"}}),                                                              "[]"),
            (json!({"choices": [], "usage": {"prompt_tokens": 7, "completion_tokens": 2, "prompt_cache_hit_tokens": 5}}), "[Usage(7, 2) with a cache]"), // DeepSeek
        ];
        for (chunk, want) in rows {
            let mut decoder = Decoder { phase: Phase::Started, ..Decoder::default() };
            let mut events = Vec::new();
            decoder.decode(None, chunk.to_string().as_bytes(), &mut events).unwrap();
            let shown = events.iter().map(|event| {
                let Event::Usage(usage) = event else { return format!("{event:?}") };
                let cached = if usage.cached_input > 0 { " with a cache" } else { "" };
                format!("Usage({}, {}){cached}", usage.input, usage.output)
            });
            assert_eq!(format!("[{}]", shown.collect::<Vec<_>>().join(", ")), want, "{chunk}");
        }
    }

    #[test]
    fn groups_tool_call_deltas_into_calls() {
        let call = |index: u64, id: &str, name: &str, arguments: &str| {
            let mut function = json!({"arguments": arguments});
            if !name.is_empty() {
                function["name"] = name.into();
            }
            let mut call = json!({"index": index, "function": function});
            if !id.is_empty() {
                call["id"] = id.into();
            }
            call
        };
        #[rustfmt::skip]
        let cases: [Case<'_>; 9] = [
            // deltas                                                                             calls                       why
            (&[call(0, "a", "f", ""), call(0, "", "", "{\"x\":"), call(0, "", "", "1}")],         &[("f", "{\"x\":1}")]),     // OpenAI's own
            (&[call(0, "a", "f", "{}"), call(1, "b", "f", "{}")],                                 &[("f", "{}"), ("f", "{}")]),
            (&[call(0, "a", "f", "{}"), call(0, "b", "f", "{}")],                                 &[("f", "{}"), ("f", "{}")]), // one index, different IDs
            (&[call(0, "", "f", "{}"), call(0, "", "g", "{}")],                                   &[("f", "{}"), ("g", "{}")]), // one index, different names
            (&[call(0, "", "f", "{}"), call(0, "", "f", "{}")],                                   &[("f", "{}"), ("f", "{}")]), // the first was complete
            (&[call(0, "", "f", ""), call(0, "", "f", "{\"x\":"), call(0, "", "f", "1}")],        &[("f", "{\"x\":1}")]),     // each delta names it
            (&[call(0, "a", "f", "{}"), call(0, "a", "f", "")],                                   &[("f", "{}")]),            // named once more at the end
            (&[call(0, "a", "f", "{}"), call(1, "a", "g", "{}")],                                 &[("f", "{}"), ("g", "{}")]), // one id for both
            (&[call(0, "a", "f", "{}"), call(0, "a", "g", "{}")],                                 &[("f", "{}"), ("g", "{}")]),
        ];
        for (deltas, expected) in cases {
            let calls = calls(deltas);
            let read: Vec<_> = calls.iter().map(|(name, _, arguments)| (&**name, &**arguments)).collect();
            assert_eq!(read, expected, "{deltas:?}");
            let ids: std::collections::BTreeSet<_> = calls.iter().map(|(_, id, _)| id).collect();
            assert_eq!(ids.len(), calls.len(), "{calls:?}");
        }
    }
}
