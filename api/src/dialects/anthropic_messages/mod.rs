//! Anthropic's Messages API, as a client format and as an upstream format.
//!
//! Requests are encoded for API version 2023-06-01, because version 2026-10-21 rejects `temperature`, `top_p` and
//! `top_k`, which chat clients often send. Both versions are decoded, including a `system` role inside `messages`.

mod budget;
mod decode_message;
mod decode_request;
mod encode_message;
mod encode_request;
pub(crate) mod fit;
mod models;
mod reply;
mod schema_rules;
mod search;
mod stream_decoder;
mod stream_encoder;
mod system_messages;
mod wire;

pub(crate) use budget::default_max_tokens;
pub(super) use budget::{Budget, OutputLimits, budget_for_effort, effort_name, fit};
pub(super) use decode_request::{output_config, tool_choice};
pub(crate) use encode_request::JSON_OBJECT_INSTRUCTION;
pub(super) use encode_request::{
    NO_PARAMETERS, WireChoice, WireThinking, budget_and_sampling, sampling, thinking as encode_thinking,
    tool_choice as encode_tool_choice,
};
pub(crate) use schema_rules::adapt_schemas;
pub(crate) use search::{FOREIGN_CITATION_INDEX, FOREIGN_SEARCH_PREFIX};

use super::Codec;
use crate::canonical::StopReason;

/// Why `thread` is refused.
pub(crate) const NO_THREADS: &str =
    "only Anthropic stores threads; send the whole conversation as `messages`.";

/// The Anthropic Messages codec.
pub(crate) const CODEC: Codec = Codec {
    decode_request: decode_request::decode,
    encode_request: encode_request::encode,
    decode_reply: reply::decode,
    encode_reply: |reply, _| reply::encode(reply),
    decoder: || Box::new(stream_decoder::Decoder::default()),
    encoder: |_| Box::new(stream_encoder::Encoder::default()),
};

/// Encodes `stop_reason`.
const fn stop_reason_name(reason: StopReason) -> &'static str {
    match reason {
        StopReason::EndTurn => "end_turn",
        StopReason::StopSequence => "stop_sequence",
        StopReason::MaxTokens | StopReason::Unknown => "max_tokens",
        StopReason::ContextWindow => "model_context_window_exceeded",
        StopReason::ToolUse => "tool_use",
        StopReason::Refusal => "refusal",
        StopReason::Pause => "pause_turn",
    }
}

/// Decodes `stop_reason`.
fn stop_reason(name: &str) -> StopReason {
    match name {
        "stop_sequence" => StopReason::StopSequence,
        "max_tokens" => StopReason::MaxTokens,
        "model_context_window_exceeded" => StopReason::ContextWindow,
        "tool_use" => StopReason::ToolUse,
        "refusal" => StopReason::Refusal,
        "pause_turn" | "compaction" => StopReason::Pause,
        // Some compatible servers use OpenAI's name.
        "end_turn" | "stop" | "" => StopReason::EndTurn,
        _ => StopReason::Unknown,
    }
}
