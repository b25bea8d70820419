//! The fuzz target for Amazon's binary event streams, in which Bedrock streams its responses.
//!
//! A fuzzer cannot guess checksums. So the input is read both as it is, and as a list of frames that get the right
//! lengths and checksums. In that list, a frame is the length of its headers in one byte, its headers and its payload.

use crate::{exchanges, responses, samples};

const CONTENT_TYPE: &str = "application/vnd.amazon.eventstream";
/// Separates the frames of the list. It never occurs in UTF-8.
const SEPARATOR: u8 = 0xff;
/// The total length, the length of the headers, and the checksum of both.
const PRELUDE_BYTES: usize = 12;
const CHECKSUM_BYTES: usize = 4;

pub(crate) fn samples() -> Vec<Vec<u8>> {
    let streams = samples::golden().streams;
    let of_converse = streams.iter().filter(|stream| stream.contains("event: messageStart"));
    of_converse.flat_map(|stream| [exchanges::frames(stream), as_list(stream)]).collect()
}

/// Encodes a golden stream, which is stored as server-sent events, as a list of frames without checksums.
fn as_list(stream: &str) -> Vec<u8> {
    let frames = stream.split_inclusive("\n\n").filter(|event| event.ends_with("\n\n")).map(|event| {
        let frame = exchanges::frames(event);
        let low_byte_of_header_length = &frame[7..8];
        [low_byte_of_header_length, &frame[PRELUDE_BYTES..frame.len() - CHECKSUM_BYTES]].concat()
    });
    frames.collect::<Vec<_>>().join(&SEPARATOR)
}

/// Returns whether either reading of the input is a valid response. `variant` selects the endpoint and provider.
pub(crate) fn check(variant: u8, input: &[u8]) -> bool {
    let is_stream = responses::check(variant, CONTENT_TYPE, input);
    let is_list = responses::check(variant, CONTENT_TYPE, &with_checksums(input));
    is_stream || is_list
}

/// Turns a list of frames into a stream, by adding each frame's prelude and final checksum.
fn with_checksums(list: &[u8]) -> Vec<u8> {
    let mut stream = Vec::new();
    for (header_bytes, content) in list.split(|byte| *byte == SEPARATOR).filter_map(<[u8]>::split_first) {
        let total = u32::try_from(PRELUDE_BYTES + content.len() + CHECKSUM_BYTES).expect("inputs are small");
        let mut frame = [total.to_be_bytes(), u32::from(*header_bytes).to_be_bytes()].concat();
        frame.extend(crc32fast::hash(&frame).to_be_bytes());
        frame.extend(content);
        frame.extend(crc32fast::hash(&frame).to_be_bytes());
        stream.extend(frame);
    }
    stream
}
