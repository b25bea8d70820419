//! OpenAI's chat completions, as client format and as upstream format.
//!
//! Fields beyond OpenAI's own, which many gateways and servers share, so that a chat client can hold a conversation with
//! a thinking model:
//!
//! | field | where | meaning |
//! | --- | --- | --- |
//! | `reasoning_content` (read also as `reasoning`) | message, delta | the thinking's text |
//! | `thinking_blocks` | message, delta | `{type: thinking, thinking, signature}` or `{type: redacted_thinking, data}`; in a stream each element is a whole block with its `index`, sent once when its signature is known. Send them back in the assistant's message as they are |
//! | `thinking` | request | Anthropic's `thinking`, in place of or beside `reasoning_effort` |
//! | `images` | message, delta | generated images, as `image_url` parts with data URLs |
//! | `top_k` | request | as in Anthropic's API |
//! | `cache_control` | content parts, tools, tool calls and messages | Anthropic's cache mark |
//! | `is_error` | `tool` messages | the tool failed |

mod api_choice;
mod decode_message;
mod decode_request;
mod encode_message;
mod encode_request;
mod images;
mod models;
mod reply;
mod stream_decoder;
mod stream_encoder;
mod wire;

pub(crate) use api_choice::{deployed_model, needs_responses};
pub(super) use decode_message::{content, data_url, image, is_pdf, object, plain, tool_call as earlier_call};
pub(super) use decode_request::{function, tier, tool_choice};
pub(super) use encode_message::{Body, Message, Said, Url, messages, url};
pub(super) use encode_request::{DEFAULT_SCHEMA_NAME, MAX_USER_BYTES, max_output};
pub(super) use models::{effort, never_reasons, reasons};
pub(super) use reply::tool_call as call;
pub(super) use wire::{CallRead, CallWritten, Spoken};

use super::Codec;
use crate::canonical::StopReason;

/// Sounds by OpenAI's names for their formats, and by their media types.
const SOUNDS: [(&str, &str); 3] = [("wav", "audio/wav"), ("mp3", "audio/mp3"), ("mp3", "audio/mpeg")];

/// The field that bounds a chat's answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CapField {
    /// `max_completion_tokens`, which counts reasoning too.
    Newer,
    /// `max_tokens`, which all others know.
    Older,
}

impl CapField {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Newer => "max_completion_tokens",
            Self::Older => "max_tokens",
        }
    }
}

/// With which of the fields that not all servers know a chat is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ChatFields {
    /// None: no bound is said.
    pub(crate) cap: Option<CapField>,
    /// Whether a stream asks for usage.
    pub(crate) usage_option: bool,
    /// What was thought in earlier turns.
    pub(crate) thoughts: Thoughts,
}

/// How much of its thinking a model wants back, as `reasoning_content` of assistants' messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Thoughts {
    /// OpenAI, Groq and Mistral refuse a message that has it.
    Never,
    /// What there is.
    Known,
    /// In each message, be it empty: without it the request is refused.
    Always,
}

impl Thoughts {
    /// By the model's name. DeepSeek's guide to its thinking mode and Kimi's API ask for them; the templates of the others look for
    /// them.
    pub(crate) fn of(model: &str) -> Self {
        let model = model.to_ascii_lowercase();
        let is = |names: &[&str]| names.iter().any(|name| model.contains(name));
        if is(&["deepseek", "kimi"]) {
            Self::Always
        } else if is(&["glm-", "qwen", "minimax", "mimo"]) {
            Self::Known
        } else {
            Self::Never
        }
    }
}

#[cfg(test)]
impl ChatFields {
    /// As OpenAI has them.
    pub(crate) const OPENAIS: Self =
        Self { cap: Some(CapField::Newer), usage_option: true, thoughts: Thoughts::Never };
}

/// OpenAI chat completions.
pub(crate) const CODEC: Codec = Codec {
    decode_request: decode_request::decode,
    encode_request: encode_request::encode,
    decode_reply: reply::decode,
    encode_reply: |reply, _| reply::encode(reply),
    decoder: || Box::new(stream_decoder::Decoder::default()),
    encoder: |options| Box::new(stream_encoder::Encoder::new(options)),
};

/// `finish_reason` as OpenAI writes it. A pause is over for a client that does not know pauses.
const fn finish_reason(reason: StopReason) -> &'static str {
    match reason {
        StopReason::EndTurn | StopReason::StopSequence | StopReason::Pause => "stop",
        StopReason::MaxTokens | StopReason::ContextWindow => "length",
        StopReason::ToolUse => "tool_calls",
        StopReason::Refusal => "content_filter",
    }
}

/// Imitators invent words of their own; an unknown one still says that the answer ended.
fn stop_reason(finish_reason: &str) -> StopReason {
    match finish_reason {
        "length" => StopReason::MaxTokens,
        "tool_calls" | "function_call" => StopReason::ToolUse,
        "content_filter" => StopReason::Refusal,
        _ => StopReason::EndTurn,
    }
}
