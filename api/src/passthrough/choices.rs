//! Meters OpenAI chat and legacy completions that are forwarded without translation.
//!
//! A stream has chunks with `choices` (the alternative answers), then a chunk with only the usage if that was
//! requested, then `[DONE]`. Chunks are parsed without copying their text: a `TextBytes` field keeps only the total
//! length of the strings in its value.

use std::fmt;

use bytes::Bytes;
use serde::Deserialize;
use serde::de::{Deserializer, SeqAccess, Visitor};
use serde_json::{Value, json};

use super::{EventAction, StreamObserver, encode_event};
use crate::borrowed::{Count, Present, Text, TextBytes};
use crate::canonical::StopReason;
use crate::canonical::Usage;
use crate::dialects::openai_chat::stop_reason;
use crate::endpoint::Dialect;
use crate::error::ApiError;
use crate::failure::{HasError, is_error_type};
use crate::framing::sse::Event;
use crate::modalities;
use crate::provider_usage::{self, GroqMetadata, OpenAiTokens};
use crate::stats::ResponseStats;
use crate::terms::TermValue;
use crate::usage_reader;
use crate::wire::Wire;

/// The data of the terminal event.
pub(super) const DONE: &[u8] = b"[DONE]";

/// The endpoint that produces the stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Chat,
    Completions,
}

/// Whether the usage chunk is forwarded to the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UsageChunk {
    /// The client asked for it.
    Shown,
    /// Only the gateway asked for it.
    Hidden,
}

/// Observes a chat or legacy completions stream.
pub(crate) struct ChoicesObserver {
    kind: Kind,
    usage_chunk: UsageChunk,
    /// Copied from the first chunk that has an ID, for use in chunks that the gateway generates.
    id: String,
    created: u64,
    /// Bitsets of the choices that have started and finished. Bit `n` stands for the choice with index `n`.
    started: u128,
    finished: u128,
}

impl ChoicesObserver {
    pub(crate) fn new(kind: Kind, usage_chunk: UsageChunk) -> Self {
        Self { kind, usage_chunk, id: String::new(), created: 0, started: 0, finished: 0 }
    }

    /// Decides whether the client gets `chunk`, which is the parsed data of `event`.
    fn action_for(&self, chunk: &Chunk<'_>, event: &Event<'_>) -> EventAction {
        // OpenAI's SDKs raise an error for a top-level `error`, so this chunk can pass as it is.
        if chunk.error.is_set {
            return EventAction::Pass;
        }
        // The SDKs would overlook any other form of failure, which therefore needs an error event from the gateway.
        if event.name.is_some_and(is_error_type) || is_error_type(&chunk.object) || chunk.choices.has_failed()
        {
            return EventAction::Fail;
        }
        let is_usage_chunk = chunk.has_usage() && chunk.choices.is_empty_list;
        if is_usage_chunk && self.usage_chunk == UsageChunk::Hidden {
            return EventAction::Hide;
        }
        EventAction::Pass
    }

    /// A chunk that the gateway generates, with the ID and model of the stream.
    fn chunk(&self, stats: &ResponseStats, choices: &Value) -> Value {
        json!({
            "id": self.id,
            "object": match self.kind {
                Kind::Chat => "chat.completion.chunk",
                Kind::Completions => "text_completion",
            },
            "created": self.created,
            "model": stats.response_model,
            "choices": choices,
        })
    }

    /// Whether at least one choice has started, and every choice that started has finished.
    const fn all_finished(&self) -> bool {
        let unfinished = self.started & !self.finished;
        self.started != 0 && unfinished == 0
    }

    /// The indexes of unfinished choices, or index 0 if no choice has started.
    fn open_choices(&self) -> impl Iterator<Item = u32> {
        let open_bits = if self.started == 0 { 1 } else { self.started & !self.finished };
        (0..u128::BITS).filter(move |index| (open_bits >> index) & 1 == 1)
    }
}

impl StreamObserver for ChoicesObserver {
    fn observe(&mut self, event: &Event<'_>, stats: &mut ResponseStats) -> EventAction {
        if *event.data == *DONE {
            stats.complete = true;
            return EventAction::Pass;
        }
        if event.name.is_some_and(is_error_type) {
            stats.fail(|| ApiError::from_event(&event.data));
        }
        let Ok(chunk) = serde_json::from_slice::<Chunk<'_>>(&event.data) else {
            stats.record_unparsed(&event.data);
            return EventAction::Pass;
        };
        if self.id.is_empty() {
            self.id.push_str(&chunk.id);
            self.created = chunk.created.or_zero();
        }

        self.started |= chunk.choices.started;
        self.finished |= chunk.choices.finished;
        stats.stopped = self.all_finished();
        stats.has_other_output |= chunk.choices.has_audio;
        let action = self.action_for(&chunk, event);

        // Usage inside a choice covers only that choice, so it is the response's usage only if choice 0 is alone.
        if let Some(usage) = &chunk.choices.usage {
            stats.usage = if self.started == 1 { Some(usage.usage()) } else { None };
        }
        chunk.record(&event.data, stats);
        if chunk.has_usage() {
            // These read what the usage has besides its totals, such as audio tokens and the service tier.
            modalities::record(Wire::ChatCompletions, &event.data, &mut stats.modalities);
            usage_reader::record(Wire::ChatCompletions, &event.data, stats);
        }
        action
    }

    /// Some servers omit `[DONE]`. It is supplied if all choices have finished. Events in this format have no name.
    fn missing_end(&self) -> Option<Bytes> {
        self.all_finished().then(|| encode_event("", DONE))
    }

    fn error(&self, error: &ApiError, request_id: &str) -> Bytes {
        encode_event("", &error.render(Dialect::OpenAi, request_id))
    }

    fn truncation_events(&self, usage: &Usage, reason: StopReason, stats: &ResponseStats) -> Bytes {
        let reason = if reason == StopReason::Refusal { "content_filter" } else { "length" };
        let choices: Vec<_> = self
            .open_choices()
            .map(|index| match self.kind {
                Kind::Chat => {
                    json!({"index": index, "delta": {}, "logprobs": null, "finish_reason": reason})
                }
                Kind::Completions => {
                    json!({"index": index, "text": "", "logprobs": null, "finish_reason": reason})
                }
            })
            .collect();

        let mut events = Vec::new();
        if !choices.is_empty() {
            let chunk = self.chunk(stats, &choices.into());
            events.extend_from_slice(&encode_event("", chunk.to_string().as_bytes()));
        }
        if self.usage_chunk == UsageChunk::Shown {
            let mut chunk = self.chunk(stats, &json!([]));
            chunk["usage"] = provider_usage::completions_usage(usage);
            events.extend_from_slice(&encode_event("", chunk.to_string().as_bytes()));
        }
        events.extend_from_slice(&encode_event("", DONE));
        Bytes::from(events)
    }
}

/// The metered fields of a chunk, or of a complete completions or embeddings response.
#[derive(Deserialize)]
pub(super) struct Chunk<'a> {
    #[serde(borrow, default)]
    id: Text<'a>,
    #[serde(borrow, default)]
    model: Text<'a>,
    #[serde(default)]
    created: Count,
    #[serde(default)]
    choices: Choices,
    usage: Option<OpenAiTokens>,
    /// Groq reports usage here.
    x_groq: Option<GroqMetadata>,
    service_tier: Option<TermValue>,
    #[serde(default)]
    error: HasError,
    #[serde(borrow, default)]
    object: Text<'a>,
}

impl Chunk<'_> {
    pub(super) fn has_usage(&self) -> bool {
        self.usage.is_some()
    }

    /// Adds the chunk's model, output size, failure and usage to `stats`. `json` is the text of the chunk.
    pub(super) fn record(&self, json: &[u8], stats: &mut ResponseStats) {
        stats.record_model(&self.model);
        stats.record_tier(self.service_tier);
        stats.record_output(self.choices.output_bytes);
        if self.error.is_set || self.choices.has_error || is_error_type(&self.object) {
            stats.fail(|| ApiError::from_event(json));
        } else if let Some(failure) = &self.choices.failure {
            stats.fail(|| ApiError::clone(failure));
        }
        if let Some(usage) = self.usage.or_else(|| self.x_groq?.usage) {
            stats.usage = Some(usage.usage());
        }
    }
}

/// A summary of the `choices` array, computed during deserialization.
#[derive(Default)]
struct Choices {
    /// `choices` is `[]`, as in the usage chunk. False if it is missing or null.
    is_empty_list: bool,
    has_audio: bool,
    output_bytes: u64,
    /// Bitsets of the choices that appear in this chunk, and of those that have a finish reason.
    started: u128,
    finished: u128,
    /// A choice has an `error`.
    has_error: bool,
    /// The failure that a finish reason reports.
    failure: Option<Box<ApiError>>,
    /// The usage of the last choice.
    usage: Option<Box<OpenAiTokens>>,
}

impl Choices {
    const fn has_failed(&self) -> bool {
        self.has_error || self.failure.is_some()
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Choice<'a> {
    index: Count,
    delta: Option<ChoiceMessage>,
    message: Option<ChoiceMessage>,
    /// Legacy completions only.
    text: TextBytes,
    #[serde(borrow)]
    finish_reason: Option<Text<'a>>,
    error: HasError,
    /// Moonshot reports a stream's usage here.
    usage: Option<Box<OpenAiTokens>>,
}

/// A message or a message delta.
#[derive(Default, Deserialize)]
#[serde(default)]
struct ChoiceMessage {
    content: TextBytes,
    refusal: TextBytes,
    /// Two names for the same text. Some servers send both.
    reasoning: TextBytes,
    reasoning_content: TextBytes,
    tool_calls: ToolCalls,
    function_call: Option<CallArguments>,
    audio: Present,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ToolCall {
    function: Option<CallArguments>,
    custom: Option<CallArguments>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct CallArguments {
    arguments: TextBytes,
    input: TextBytes,
}

/// The total argument bytes of all tool calls.
#[derive(Default)]
struct ToolCalls {
    bytes: u64,
}

impl Choice<'_> {
    fn output_bytes(&self) -> u64 {
        let message =
            |message: &Option<ChoiceMessage>| message.as_ref().map_or(0, ChoiceMessage::output_bytes);
        self.text.bytes + message(&self.delta) + message(&self.message)
    }
}

impl ChoiceMessage {
    fn output_bytes(&self) -> u64 {
        let reasoning = self.reasoning.bytes.max(self.reasoning_content.bytes);
        let call = self.function_call.as_ref().map_or(0, CallArguments::output_bytes);
        self.content.bytes + self.refusal.bytes + reasoning + self.tool_calls.bytes + call
    }
}

impl CallArguments {
    fn output_bytes(&self) -> u64 {
        self.arguments.bytes + self.input.bytes
    }
}

impl<'de> Deserialize<'de> for Choices {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ChoicesVisitor)
    }
}

struct ChoicesVisitor;

impl<'de> Visitor<'de> for ChoicesVisitor {
    type Value = Choices;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of choices")
    }

    fn visit_unit<E>(self) -> Result<Choices, E> {
        Ok(Choices::default())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Choices, A::Error> {
        let mut choices = Choices { is_empty_list: true, ..Choices::default() };
        while let Some(choice) = seq.next_element::<Choice<'de>>()? {
            // Choices above index 127 share the last bit. No provider allows that many.
            let bit = 1_u128 << choice.index.or_zero().min(u64::from(u128::BITS - 1));
            choices.is_empty_list = false;
            choices.started |= bit;
            choices.has_audio |= choice.delta.as_ref().is_some_and(|delta| delta.audio.is_present);
            choices.has_error |= choice.error.is_set;
            if let Some(reason) = &choice.finish_reason {
                choices.finished |= bit;
                // Some finish reasons report an error. The first one is kept.
                choices.failure = choices.failure.or_else(|| stop_reason(reason).err().map(Box::new));
            }
            choices.output_bytes += choice.output_bytes();
            choices.usage = choice.usage;
        }
        Ok(choices)
    }
}

impl<'de> Deserialize<'de> for ToolCalls {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ToolCallsVisitor)
    }
}

struct ToolCallsVisitor;

impl<'de> Visitor<'de> for ToolCallsVisitor {
    type Value = ToolCalls;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of tool calls")
    }

    fn visit_unit<E>(self) -> Result<ToolCalls, E> {
        Ok(ToolCalls { bytes: 0 })
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<ToolCalls, A::Error> {
        let mut bytes = 0;
        while let Some(call) = seq.next_element::<ToolCall>()? {
            bytes += call.function.as_ref().map_or(0, CallArguments::output_bytes);
            bytes += call.custom.as_ref().map_or(0, CallArguments::output_bytes);
        }
        Ok(ToolCalls { bytes })
    }
}
