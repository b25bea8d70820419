//! Cohere's chat API (`/v2/chat`), as a client format and as an upstream format. It uses OpenAI's messages and tools,
//! with its own fields around them.
//!
//! | Cohere field | meaning |
//! | --- | --- |
//! | `tool_plan` of a message | the thinking that led to its tool calls; thinking before text is in `content` |
//! | `documents` | text placed before the last user message |
//! | `thinking` | on or off, like `reasoning_effort` (`high`, `none`) at Cohere's OpenAI-compatible endpoint; a budget for the levels between |
//! | `finish_reason` | has no value for a refusal: Cohere's models refuse in the text and finish normally |
//!
//! The types follow Cohere's `cohere` SDK package (`types/`). Value ranges and rules follow the SDK's descriptions and
//! <https://docs.cohere.com>.

mod decode_message;
mod decode_request;
mod encode_message;
mod encode_request;
mod reply;
mod stream_decoder;
mod stream_encoder;
mod wire;

pub(crate) use wire::{MessageEndRead, MessageEndWritten, UsageRead};

use super::Codec;
use crate::canonical::StopReason;
use crate::error::{ApiError, ErrorKind};

/// The Cohere v2 chat codec.
pub(crate) const CODEC: Codec = Codec {
    decode_request: decode_request::decode,
    encode_request: encode_request::encode,
    decode_reply: reply::decode,
    encode_reply: |reply, _| reply::encode(reply),
    decoder: || Box::new(stream_decoder::Decoder::default()),
    encoder: |_| Box::new(stream_encoder::Encoder::default()),
};

/// Encodes `finish_reason`.
const fn finish_reason(reason: StopReason) -> &'static str {
    match reason {
        StopReason::EndTurn | StopReason::Refusal => "COMPLETE",
        StopReason::StopSequence => "STOP_SEQUENCE",
        StopReason::MaxTokens | StopReason::ContextWindow | StopReason::Pause | StopReason::Unknown => {
            "MAX_TOKENS"
        }
        StopReason::ToolUse => "TOOL_CALL",
    }
}

/// Decodes `finish_reason`. Fails if it means that generation failed.
pub(crate) fn stop_reason(finish_reason: &str) -> Result<StopReason, ApiError> {
    Ok(match finish_reason {
        "COMPLETE" | "" => StopReason::EndTurn,
        "STOP_SEQUENCE" => StopReason::StopSequence,
        "MAX_TOKENS" => StopReason::MaxTokens,
        "TOOL_CALL" => StopReason::ToolUse,
        "ERROR" => return Err(ApiError::generation_failed(finish_reason)),
        "TIMEOUT" => return Err(ApiError::from_kind(ErrorKind::Timeout, "the model timed out".to_owned())),
        _ => StopReason::Unknown,
    })
}
