//! Google's Gemini API, also served by Vertex AI, as a client format and as an upstream format.
//!
//! Like Google's parser, the decoder accepts field names in camel case or snake case. The encoder uses camel case. The
//! model and the streaming mode are in the URL path, not in the body.

mod decode_message;
mod decode_request;
mod encode_message;
mod encode_request;
mod field_names;
mod logprobs;
mod models;
mod openapi;
mod reply;
mod search;
mod signature;
mod stream_decoder;
mod stream_encoder;
mod thinking;
mod usage;
mod wire;

pub(crate) use encode_message::SKIP_SIGNATURE_VALIDATION;
pub(super) use encode_message::single_content;
pub(crate) use field_names::camel_name;
pub(super) use signature::{as_google, from_google};
pub(crate) use usage::{UsageRead, UsageWritten};
pub(crate) use wire::{CandidateWritten, ResponseWritten};

use super::Codec;
use crate::canonical::StopReason;
use crate::error::ApiError;

/// The Gemini `generateContent` codec.
pub(crate) const CODEC: Codec = Codec {
    decode_request: decode_request::decode,
    encode_request: encode_request::encode,
    decode_reply: reply::decode,
    encode_reply: |reply, _| reply::encode(reply),
    decoder: || Box::new(stream_decoder::Decoder::default()),
    encoder: |_| Box::new(stream_encoder::Encoder::default()),
};

/// Encodes `finishReason`. Gemini has no value for tool calls.
const fn finish_reason(reason: StopReason) -> &'static str {
    match reason {
        StopReason::EndTurn | StopReason::StopSequence | StopReason::ToolUse => "STOP",
        StopReason::MaxTokens | StopReason::ContextWindow | StopReason::Pause => "MAX_TOKENS",
        StopReason::Refusal => "SAFETY",
        StopReason::Unknown => "OTHER",
    }
}

/// Decodes `finishReason` (Vertex AI's discovery document). All content filters map to a refusal. Fails if the reason
/// means that generation failed, so that the client retries instead of continuing with an empty response.
pub(crate) fn stop_reason(name: &str) -> Result<StopReason, ApiError> {
    Ok(match name {
        "STOP" | "" => StopReason::EndTurn,
        "MAX_TOKENS" | "CONTINUATION" => StopReason::MaxTokens,
        "SAFETY"
        | "RECITATION"
        | "LANGUAGE"
        | "BLOCKLIST"
        | "PROHIBITED_CONTENT"
        | "SPII"
        | "IMAGE_SAFETY"
        | "IMAGE_PROHIBITED_CONTENT"
        | "IMAGE_RECITATION"
        | "MODEL_ARMOR"
        | "ESCALATION"
        | "PUP_LIMITED_DISABLED" => StopReason::Refusal,
        "MALFORMED_FUNCTION_CALL"
        | "UNEXPECTED_TOOL_CALL"
        | "TOO_MANY_TOOL_CALLS"
        | "MISSING_THOUGHT_SIGNATURE"
        | "MALFORMED_RESPONSE" => return Err(ApiError::generation_failed(name)),
        _ => StopReason::Unknown,
    })
}
