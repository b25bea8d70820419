//! OpenAI's Responses API, as a client format and as an upstream format.
//!
//! A response is a list of items: messages, reasoning and tool calls, each with an ID. It echoes the request's settings
//! and uses the client's tool names, so that data is retained from the request.
//!
//! The codec stores nothing. The node resolves `previous_response_id` from its own stored turns before decoding (see
//! [`crate::objects::turns`]). An ID that reaches the codec therefore names a provider's response, and is refused.
//!
//! The `encrypted_content` of reasoning items also carries other vendors' signatures (see `signature.rs`).

mod compaction;
mod decode_message;
mod decode_request;
mod encode_message;
mod encode_request;
mod images;
mod reply;
mod search;
mod settings;
mod signature;
mod stream_decoder;
mod stream_encoder;
mod stream_item;
mod tools;
mod wire;

pub(crate) use compaction::{COMPACT_CODEC, keep_summary};
pub(crate) use stream_encoder::ErrorEvent;

use super::Codec;
use crate::canonical::StopReason;
use crate::error::ApiError;

/// The parts of a summary are joined as paragraphs.
const SUMMARY_SEPARATOR: &str = "\n\n";

/// The OpenAI Responses codec.
pub(crate) const CODEC: Codec = Codec {
    decode_request: decode_request::decode,
    encode_request: encode_request::encode,
    decode_reply: reply::decode,
    encode_reply: reply::encode,
    decoder: || Box::new(stream_decoder::Decoder::default()),
    encoder: |options| Box::new(stream_encoder::Encoder::new(options)),
};

/// Decodes a response's `status` and `incomplete_details.reason`. Fails if generation failed.
pub(crate) fn stop_reason(status: &str, incomplete: Option<&str>) -> Result<StopReason, ApiError> {
    Ok(match (status, incomplete) {
        ("failed", _) => return Err(ApiError::generation_failed(status)),
        (_, Some("content_filter")) => StopReason::Refusal,
        (_, Some("max_output_tokens")) => StopReason::MaxTokens,
        ("completed" | "", None) => StopReason::EndTurn,
        _ => StopReason::Unknown,
    })
}
