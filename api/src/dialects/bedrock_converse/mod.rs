//! Amazon Bedrock's Converse and ConverseStream APIs, which serve the models of all vendors.
//!
//! Bedrock's stream frames arrive here converted to server-sent events of the same name. Converse clients are
//! served through `exchange::adapter`.

mod decode_message;
mod decode_request;
mod encode_message;
mod encode_request;
mod family;
mod files;
mod reply;
mod stream_decoder;
mod stream_encoder;
mod wire;

pub(crate) use wire::UsageRead;

use super::Codec;
use crate::canonical::StopReason;
use crate::error::ApiError;
use crate::model_rules::ModelRules;

/// Whether the model accepts a tool choice of `none`, which Converse itself cannot express.
pub(crate) fn accepts_tool_choice_none(rules: &ModelRules, model: &str) -> bool {
    family::Family::of(rules, model).accepts_anthropic_fields()
}

/// The Bedrock Converse codec.
pub(crate) const CODEC: Codec = Codec {
    decode_request: decode_request::decode,
    encode_request: encode_request::encode,
    decode_reply: reply::decode,
    encode_reply: |reply, _| reply::encode(reply),
    decoder: || Box::new(stream_decoder::Decoder::default()),
    encoder: |_| Box::new(stream_encoder::Encoder::default()),
};

/// Encodes `stopReason`. Bedrock has no value for a pause, so it is reported as a truncation.
const fn stop_reason_name(reason: StopReason) -> &'static str {
    match reason {
        StopReason::EndTurn => "end_turn",
        StopReason::StopSequence => "stop_sequence",
        StopReason::MaxTokens | StopReason::Pause | StopReason::Unknown => "max_tokens",
        StopReason::ContextWindow => "model_context_window_exceeded",
        StopReason::ToolUse => "tool_use",
        StopReason::Refusal => "content_filtered",
    }
}

/// Decodes `stopReason` (`StopReason` in the API reference). Fails if it means that generation failed.
pub(crate) fn stop_reason(name: &str) -> Result<StopReason, ApiError> {
    Ok(match name {
        "end_turn" | "" => StopReason::EndTurn,
        "stop_sequence" => StopReason::StopSequence,
        "max_tokens" => StopReason::MaxTokens,
        "model_context_window_exceeded" => StopReason::ContextWindow,
        "tool_use" => StopReason::ToolUse,
        "guardrail_intervened" | "content_filtered" | "refusal" => StopReason::Refusal,
        "malformed_model_output" | "malformed_tool_use" => return Err(ApiError::generation_failed(name)),
        _ => StopReason::Unknown,
    })
}

/// Only Claude and Nova accept an image inside a tool result (`ToolResultContentBlock` in Bedrock's API reference).
pub(crate) fn accepts_result_images(rules: &ModelRules, model: &str) -> bool {
    !matches!(family::Family::of(rules, model), family::Family::OpenAi | family::Family::Other)
}
