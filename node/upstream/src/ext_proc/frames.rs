//! Encodes and decodes the messages of a processor's stream. Each is preceded by a compression flag and its length
//! (gRPC over HTTP/2, "Length-Prefixed-Message"). Does no I/O.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use prost::Message;

use super::messages::{ProcessingRequest, ProcessingResponse};

const PREFIX_BYTES: usize = 5;
/// The max size of a reply without its body. Decoded headers and metadata take many times their encoded size.
pub const MAX_OVERHEAD_BYTES: usize = 128 * 1024;

/// The received bytes that are not yet part of a complete message.
#[derive(Default)]
pub(super) struct Frames(BytesMut);

/// The fields of a `ProcessingResponse` that can have a body, not yet decoded.
#[derive(Message)]
struct Outline {
    #[prost(bytes = "bytes", tag = "1")]
    request_headers: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    response_headers: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    request_body: Bytes,
    #[prost(bytes = "bytes", tag = "4")]
    response_body: Bytes,
    #[prost(bytes = "bytes", tag = "7")]
    immediate: Bytes,
}

/// Field 1 of any message, not yet decoded.
#[derive(Message)]
struct First {
    #[prost(bytes = "bytes", tag = "1")]
    field: Bytes,
}

/// Field 3 of any message, not yet decoded.
#[derive(Message)]
struct Third {
    #[prost(bytes = "bytes", tag = "3")]
    field: Bytes,
}

impl Frames {
    pub(super) fn push(&mut self, data: &[u8]) {
        self.0.extend_from_slice(data);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The length of the next message, once its prefix is complete.
    pub(super) fn next_length(&self) -> Result<Option<usize>, String> {
        let Some(mut prefix) = self.0.get(..PREFIX_BYTES) else { return Ok(None) };
        if prefix.get_u8() != 0 {
            return Err("it sent a compressed message".to_owned());
        }
        Ok(Some(prefix.get_u32() as usize))
    }

    /// Takes the next message, which has this `length`, if it is complete.
    pub(super) fn take(&mut self, length: usize) -> Option<Bytes> {
        let end = PREFIX_BYTES + length;
        if self.0.len() < end {
            self.0.reserve(end - self.0.len());
            return None;
        }
        // The rest gets a buffer of its own, so that an idle stream does not keep a large message alive.
        let rest = BytesMut::from(&self.0[end..]);
        Some(std::mem::replace(&mut self.0, rest).freeze().slice(PREFIX_BYTES..end))
    }
}

/// Encodes a message with its prefix.
pub fn encode(message: &ProcessingRequest) -> Result<Bytes, String> {
    let length = message.encoded_len();
    let mut frame = BytesMut::with_capacity(PREFIX_BYTES + length);
    frame.put_u8(0);
    frame.put_u32(u32::try_from(length).map_err(|_| "the body is too large for gRPC")?);
    message.encode(&mut frame).map_err(|error| error.to_string())?;
    Ok(frame.freeze())
}

/// Decodes a reply without copying its body.
pub fn decode(message: Bytes) -> Result<ProcessingResponse, String> {
    let invalid = |error| format!("it sent an invalid message: {error}");
    if message.len() > MAX_OVERHEAD_BYTES {
        let overhead = message.len() - body_length(message.clone()).map_err(invalid)?;
        if overhead > MAX_OVERHEAD_BYTES {
            return Err(format!(
                "it sent {overhead} bytes besides a body; the limit is {MAX_OVERHEAD_BYTES}"
            ));
        }
    }
    ProcessingResponse::decode(message).map_err(invalid)
}

/// The length of the body in an encoded `ProcessingResponse`. Nothing is allocated.
fn body_length(message: Bytes) -> Result<usize, prost::DecodeError> {
    let Outline { request_headers, response_headers, request_body, response_body, immediate } =
        Outline::decode(message)?;
    let mut length = Third::decode(immediate)?.field.len();
    for reply in [request_headers, response_headers, request_body, response_body] {
        let common_response = First::decode(reply)?.field;
        let body_mutation = Third::decode(common_response)?.field;
        length = length.max(First::decode(body_mutation)?.field.len());
    }
    Ok(length)
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::super::messages::{
        BodyMutation, CommonResponse, HeaderMutation, ImmediateResponse, Mutation, PhaseResponse, Response,
    };
    use super::*;

    /// A reply of a random kind, with a body of `body_bytes`, that removes `removed` headers.
    fn reply(rng: &mut StdRng, body_bytes: usize, removed: usize) -> ProcessingResponse {
        let body = Bytes::from(vec![rng.random(); body_bytes]);
        let headers =
            Some(HeaderMutation { set_headers: Vec::new(), remove_headers: vec![String::new(); removed] });
        let common = CommonResponse {
            status: rng.random_range(0..2),
            header_mutation: headers.clone(),
            body_mutation: Some(BodyMutation { mutation: Some(Mutation::Body(body.clone())) }),
            clear_route_cache: rng.random(),
        };
        let phase = PhaseResponse { response: Some(common) };
        let response = match rng.random_range(0..5) {
            0 => Response::RequestHeaders(phase),
            1 => Response::ResponseHeaders(phase),
            2 => Response::RequestBody(phase),
            3 => Response::ResponseBody(phase),
            _ => Response::Immediate(ImmediateResponse { headers, body, ..ImmediateResponse::default() }),
        };
        ProcessingResponse { response: Some(response), ..ProcessingResponse::default() }
    }

    /// Reads `wire` in chunks of random sizes.
    fn read(rng: &mut StdRng, mut wire: &[u8]) -> Result<Vec<ProcessingResponse>, String> {
        let mut frames = Frames::default();
        let mut replies = Vec::new();
        while !wire.is_empty() {
            let max_bytes = wire.len().min(1 << rng.random_range(0..18));
            let (chunk, rest) = wire.split_at(rng.random_range(1..=max_bytes));
            wire = rest;
            frames.push(chunk);
            while let Some(length) = frames.next_length()? {
                if length > 4 * MAX_OVERHEAD_BYTES {
                    return Err("too long".to_owned());
                }
                let Some(message) = frames.take(length) else { break };
                replies.push(decode(message)?);
            }
        }
        Ok(replies)
    }

    #[test]
    fn replies_survive_any_chunking_and_damage_causes_no_panic() {
        for seed in 0..200 {
            let rng = &mut StdRng::seed_from_u64(seed);
            let sizes = [0, 1, rng.random_range(0..2 * MAX_OVERHEAD_BYTES), 100];
            let replies = sizes.map(|body_bytes| reply(rng, body_bytes, 3));
            let mut wire = Vec::new();
            for reply in &replies {
                wire.put_u8(0);
                wire.put_u32(reply.encoded_len().try_into().unwrap());
                wire.extend(reply.encode_to_vec());
            }
            assert!(read(rng, &wire).is_ok_and(|read| read == replies), "seed {seed}");

            let at = rng.random_range(0..wire.len().min(120));
            wire[at] = rng.random();
            let _an_error_or_other_replies = read(rng, &wire);
        }
    }

    #[test]
    fn only_a_body_may_be_large() {
        for seed in 0..20 {
            let rng = &mut StdRng::seed_from_u64(seed);
            let body_bytes = rng.random_range(0..2 * MAX_OVERHEAD_BYTES);
            // Each removed header takes two bytes.
            let message = reply(rng, body_bytes, MAX_OVERHEAD_BYTES / 2).encode_to_vec();
            assert!(
                decode(message.into()).is_err_and(|error| error.contains("besides a body")),
                "seed {seed}"
            );
        }
    }
}
