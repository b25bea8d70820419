//! OpenAI's Chat Completions API, as a client format and as an upstream format.
//!
//! These extension fields, shared by many gateways and servers, let a chat client hold a conversation with a thinking
//! model:
//!
//! | field | where | meaning |
//! | --- | --- | --- |
//! | `reasoning_content` (also read as `reasoning`) | message, delta | the thinking text |
//! | `thinking_blocks` | message, delta | `{type: thinking, thinking, signature}` or `{type: redacted_thinking, data}`. In a stream, each element is a complete block with an `index`, sent once when its signature is known. Clients send them back unchanged in the assistant message |
//! | `thinking` | request | Anthropic's `thinking`, with or without `reasoning_effort` |
//! | `images` | message, delta | generated images, as `image_url` parts with data URLs |
//! | `top_k` | request | as in Anthropic's API |
//! | `cache_control` | content parts, tools, tool calls and messages | Anthropic's cache marker |
//! | `is_error` | `tool` messages | the tool failed |

mod api_choice;
mod decode_message;
mod decode_request;
mod encode_message;
mod encode_request;
pub(crate) mod fit;
mod guided;
mod images;
mod models;
mod reply;
mod search;
mod signatures;
mod stream_decoder;
mod stream_encoder;
mod wire;

pub(crate) use api_choice::{may_need_responses, may_search, needs_responses};
pub(super) use decode_message::{
    arguments_object, content, image_or_pdf, image_source, is_http_url, pdf_source,
    tool_call as decode_request_call, turns,
};
pub(super) use decode_request::{function, json_schema, output_format, tier, tool_choice, user};
pub(super) use encode_message::{Message, MessageContent, Url, WireText, messages, url};
pub(super) use encode_request::{Function, MAX_USER_BYTES, NamedSchema, WireTool};
pub(super) use models::{closest_effort, never_reasons, rejects_samplers};
pub(super) use reply::tool_call as decode_response_call;
pub(crate) use signatures::{SignatureReplay, add_placeholders};
pub(super) use wire::{CallRead, CallWritten, ContentRead, InputDetailsWritten, OutputDetailsWritten};

use super::Codec;
use crate::canonical::{Stop, StopReason, ToolsCalled};
use crate::error::ApiError;
pub(crate) use crate::model_rules::ReasoningReplay;

/// OpenAI's audio format names and their media types.
const AUDIO_FORMATS: [(&str, &str); 3] = [("wav", "audio/wav"), ("mp3", "audio/mp3"), ("mp3", "audio/mpeg")];

/// The request field that limits output tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MaxTokensField {
    /// `max_completion_tokens`, which includes reasoning tokens.
    MaxCompletionTokens,
    /// `max_tokens`, which all other servers support.
    MaxTokens,
}

impl MaxTokensField {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::MaxCompletionTokens => "max_completion_tokens",
            Self::MaxTokens => "max_tokens",
        }
    }
}

/// Controls the request fields that only some servers support.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ChatFields {
    /// The field for the output limit. `None` omits the limit.
    pub(crate) max_tokens_field: Option<MaxTokensField>,
    /// Whether a streaming request sets `stream_options.include_usage`.
    pub(crate) include_usage: bool,
    /// Whether thinking from earlier turns is sent.
    pub(crate) reasoning_replay: ReasoningReplay,
    /// Which signatures, the opaque data that providers return with thinking, are sent back.
    pub(crate) signatures: SignatureReplay,
    /// Whether text parts keep their `cache_control`, which OpenRouter and other proxies pass on to Claude.
    pub(crate) has_cache_markers: bool,
}

impl ChatFields {
    /// The fields for a request that the gateway converts from Converse and later decodes again. All thinking goes into
    /// `thinking_blocks` with its signatures, so `reasoning_content` is not needed. Cache markers are kept for any model.
    pub(crate) const fn for_gateway(self) -> Self {
        Self {
            reasoning_replay: ReasoningReplay::Never,
            signatures: SignatureReplay::ALL,
            has_cache_markers: true,
            ..self
        }
    }
}

#[cfg(test)]
impl ChatFields {
    /// The fields that OpenAI supports.
    pub(crate) const OPENAI: Self = Self {
        max_tokens_field: Some(MaxTokensField::MaxCompletionTokens),
        include_usage: true,
        reasoning_replay: ReasoningReplay::Never,
        signatures: SignatureReplay::NONE,
        has_cache_markers: false,
    };
}

/// The OpenAI Chat Completions codec.
pub(crate) const CODEC: Codec = Codec {
    decode_request: decode_request::decode,
    encode_request: encode_request::encode,
    decode_reply: reply::decode,
    encode_reply: |reply, _| reply::encode(reply),
    decoder: || Box::new(stream_decoder::Decoder::default()),
    encoder: |options| Box::new(stream_encoder::Encoder::new(options)),
};

/// Encodes `finish_reason`. The API has no value for a pause, so it is reported as a truncation.
const fn finish_reason(reason: StopReason) -> &'static str {
    match reason {
        StopReason::EndTurn | StopReason::StopSequence => "stop",
        StopReason::MaxTokens | StopReason::ContextWindow | StopReason::Pause | StopReason::Unknown => {
            "length"
        }
        StopReason::ToolUse => "tool_calls",
        StopReason::Refusal => "content_filter",
    }
}

/// Decodes `finish_reason`, to which compatible servers add their own values. Fails if it means that generation failed.
pub(crate) fn stop_reason(finish_reason: &str) -> Result<StopReason, ApiError> {
    Ok(match finish_reason {
        // Together sends `eos`, and Hugging Face's server `eos_token` and `stop_sequence`. Proxies pass on their
        // provider's names.
        "stop" | "" | "eos" | "eos_token" | "stop_sequence" | "end_turn" | "STOP" | "COMPLETE" => {
            StopReason::EndTurn
        }
        "length" | "max_tokens" => StopReason::MaxTokens,
        "model_length" | "model_context_window_exceeded" => StopReason::ContextWindow, // Mistral, Z.ai
        "tool_calls" | "function_call" | "tool_call" | "tool_use" => StopReason::ToolUse,
        "content_filter" | "sensitive" | "refusal" => StopReason::Refusal,
        // OpenRouter and Mistral, vLLM, DeepSeek, Z.ai
        "error" | "abort" | "insufficient_system_resource" | "network_error" => {
            return Err(ApiError::generation_failed(finish_reason));
        }
        _ => StopReason::Unknown,
    })
}

/// The end of a response. vLLM names the stop sequence that has `matched`, beside the finish reason `stop`.
fn stop(reason: StopReason, matched: Option<String>) -> Stop {
    match matched {
        Some(_) if reason == StopReason::EndTurn => {
            Stop { reason: StopReason::StopSequence, sequence: matched }
        }
        Some(_) | None => Stop { reason, sequence: None },
    }
}

/// Corrects the stop reason. Chat Completions reports `stop` both for a refusal and for a call of a tool that was
/// forced by name. In the Responses API, the status does not indicate refusals or tool calls either.
pub(super) fn effective_stop_reason(reason: StopReason, refused: bool, tool_use: ToolsCalled) -> StopReason {
    if refused && reason == StopReason::EndTurn { StopReason::Refusal } else { reason.or_tool_use(tool_use) }
}
