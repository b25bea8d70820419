//! OpenAI's Responses API, as client format and as upstream format.
//!
//! An answer here is a list of items: messages, reasoning and calls, each with an id. It repeats the request's settings, and
//! calls tools by their client's names, so a request leaves an [`Echo`](crate::canonical::Echo) for its answer.
//!
//! Nothing is stored: `store` is taken for the hint that its default is, answers say `store: false`, and what refers to an
//! earlier answer is refused. Clients hold conversations by sending reasoning back, whose `encrypted_content` carries
//! the signatures of other vendors' models.

mod decode_message;
mod decode_request;
mod encode_message;
mod encode_request;
mod images;
mod reply;
mod signature;
mod stream_decoder;
mod stream_encoder;
mod stream_item;
mod tools;
mod wire;

use super::Codec;

/// Parts of a summary are paragraphs.
const BETWEEN_SUMMARIES: &str = "\n\n";

/// OpenAI responses.
pub(crate) const CODEC: Codec = Codec {
    decode_request: decode_request::decode,
    encode_request: encode_request::encode,
    decode_reply: reply::decode,
    encode_reply: reply::encode,
    decoder: || Box::new(stream_decoder::Decoder::default()),
    encoder: |options| Box::new(stream_encoder::Encoder::new(options)),
};
