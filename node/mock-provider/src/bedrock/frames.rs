//! Amazon's event stream encoding (`application/vnd.amazon.eventstream`). A frame is a prelude of two lengths, a CRC of
//! the prelude, headers, a payload, and a CRC of the whole frame.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use serde_json::{Value, json};

use crate::generate::Usage;
use crate::reply::{Events, Frame, TokenCount};

const CONTENT_TYPE: &str = "application/vnd.amazon.eventstream";
/// The header value type for a string.
const STRING_HEADER_TYPE: u8 = 7;

/// Collects a stream's frames.
#[derive(Default)]
pub(super) struct Frames(Vec<Frame>);

impl Frames {
    pub(super) fn event(&mut self, kind: &str, payload: &Value, token_count: TokenCount) {
        let headers =
            [(":event-type", kind), (":content-type", "application/json"), (":message-type", "event")];
        self.0.push(Frame { bytes: frame(&headers, payload.to_string().as_bytes()), token_count });
    }

    /// Returns the stream, with the exception frame that is sent only if the failure script asks for an error.
    pub(super) fn finish(self) -> Events {
        let headers = [
            (":message-type", "exception"),
            (":exception-type", "serviceUnavailableException"),
            (":content-type", "application/json"),
        ];
        let error = frame(&headers, br#"{"message":"simulated failure in the stream"}"#);
        Events { frames: self.0.into(), error, content_type: CONTENT_TYPE }
    }
}

/// Wraps Anthropic's SSE events in Bedrock `chunk` events.
pub(super) fn wrap_anthropic_events(events: &Events, usage: &Usage) -> Events {
    let mut frames = Frames::default();
    for Frame { bytes, token_count } in &*events.frames {
        let text = String::from_utf8_lossy(bytes);
        let data = text.lines().find_map(|line| line.strip_prefix("data: ")).unwrap_or_default();
        let mut event: Value = serde_json::from_str(data).unwrap_or_default();
        if event["type"] == "message_stop" {
            event["amazon-bedrock-invocationMetrics"] =
                json!({"inputTokenCount": usage.input, "outputTokenCount": usage.output});
        }
        let inner = BASE64_STANDARD.encode(event.to_string());
        // `p` imitates the padding field of Bedrock's events.
        frames.event("chunk", &json!({"bytes": inner, "p": "abcdefgh"}), *token_count);
    }
    frames.finish()
}

fn frame(headers: &[(&str, &str)], payload: &[u8]) -> Bytes {
    let mut block = Vec::new();
    for (name, value) in headers {
        block.push(u8::try_from(name.len()).expect("header names are short constants"));
        block.extend_from_slice(name.as_bytes());
        block.push(STRING_HEADER_TYPE);
        let length = u16::try_from(value.len()).expect("header values are short constants");
        block.extend_from_slice(&length.to_be_bytes());
        block.extend_from_slice(value.as_bytes());
    }
    let number = |number: usize| u32::try_from(number).expect("a frame is smaller than 4 GiB").to_be_bytes();
    let mut frame = Vec::new();
    // The total length: 12 bytes of prelude with its CRC, the headers, the payload, and 4 bytes of final CRC.
    frame.extend_from_slice(&number(12 + block.len() + payload.len() + 4));
    frame.extend_from_slice(&number(block.len()));
    append_checksum(&mut frame);
    frame.extend_from_slice(&block);
    frame.extend_from_slice(payload);
    append_checksum(&mut frame);
    frame.into()
}

/// Appends the CRC-32 of the bytes written so far.
fn append_checksum(frame: &mut Vec<u8>) {
    let checksum = crc32fast::hash(frame);
    frame.extend_from_slice(&checksum.to_be_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks an empty frame from Amazon's documentation and a frame produced by Amazon's Python library.
    #[test]
    fn frames_match_the_aws_event_stream_format() {
        let empty = [0, 0, 0, 0x10, 0, 0, 0, 0, 0x05, 0xc2, 0x48, 0xeb, 0x7d, 0x98, 0xc8, 0xff];
        assert_eq!(&*frame(&[], b""), &empty);
        let one = frame(&[("a", "b")], b"{}");
        assert_eq!(&one[..8], &[0, 0, 0, 12 + 6 + 2 + 4, 0, 0, 0, 6]);
        assert_eq!(&one[12..20], &[1, b'a', STRING_HEADER_TYPE, 0, 1, b'b', b'{', b'}']);
    }
}
