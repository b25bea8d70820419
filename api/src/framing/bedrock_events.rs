//! Converts Bedrock's binary event stream to server-sent events.
//!
//! | Frame | Event |
//! | --- | --- |
//! | a `ConverseStream` event | an event with the same type and payload |
//! | a `chunk` of `InvokeModelWithResponseStream`: `{"bytes": base64}` | the decoded model event |
//! | an exception or error | an `error` event in Anthropic's format, with the corresponding error type |

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Deserialize;
use serde_json::json;

use super::aws_event_stream::{Kind, Message, Splitter};
use crate::borrowed::Text;
use crate::error::{ErrorKind, Malformed, anthropic_type};

/// Converts a stream incrementally.
#[derive(Debug, Default)]
pub(crate) struct BedrockEvents {
    frames: Splitter,
    has_failed: bool,
}

impl BedrockEvents {
    /// Processes a chunk and appends all complete events, including those that precede an error.
    ///
    /// Chunks after an error are discarded. The caller ignores an error that follows the terminal event and keeps
    /// reading, and those chunks must be neither buffered nor forwarded.
    pub(crate) fn feed(&mut self, chunk: &[u8], out: &mut Vec<u8>) -> Result<(), Malformed> {
        if self.has_failed {
            return Ok(());
        }
        self.frames.feed(chunk);
        self.convert_frames(out).inspect_err(|_| self.has_failed = true)
    }

    fn convert_frames(&mut self, out: &mut Vec<u8>) -> Result<(), Malformed> {
        while let Some(message) = self.frames.next()? {
            rewrite(&message, out)?;
        }
        Ok(())
    }

    /// Handles the end of the upstream's body. Fails if a partial frame remains.
    pub(crate) fn finish(&self) -> Result<(), Malformed> {
        if self.frames.is_between_frames() {
            Ok(())
        } else {
            Err(Malformed::new("the upstream ended its stream inside an event"))
        }
    }
}

#[derive(Deserialize)]
struct Chunk<'a> {
    #[serde(borrow)]
    bytes: Text<'a>,
}

#[derive(Deserialize)]
struct Typed<'a> {
    #[serde(borrow, default)]
    r#type: Text<'a>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ExceptionBody<'a> {
    #[serde(borrow, alias = "Message")]
    message: Text<'a>,
}

/// Appends the server-sent event for one frame.
fn rewrite(message: &Message<'_>, out: &mut Vec<u8>) -> Result<(), Malformed> {
    match message.kind {
        Kind::Event("chunk") => {
            let event = decode_chunk(message.payload)?;
            // The event is named after its own `type`, as in Anthropic's streams. Without one it has no name.
            let name = serde_json::from_slice::<Typed<'_>>(&event).map(|read| read.r#type.into_string());
            write(&name.unwrap_or_default(), &event, out);
        }
        Kind::Event(name) => write(name, message.payload, out),
        Kind::Exception(name) => {
            let exception: ExceptionBody<'_> = serde_json::from_slice(message.payload).unwrap_or_default();
            fail(name, &exception.message, out);
        }
        Kind::Error { code, message } => fail(code, message, out),
    }
    Ok(())
}

fn decode_chunk(payload: &[u8]) -> Result<Vec<u8>, Malformed> {
    let chunk: Chunk<'_> = serde_json::from_slice(payload)
        .map_err(|error| Malformed::new(format!("the upstream sent a chunk without `bytes`: {error}")))?;
    BASE64_STANDARD
        .decode(chunk.bytes.as_bytes())
        .map_err(|error| Malformed::new(format!("the upstream sent a chunk that is not base64: {error}")))
}

/// Appends the `error` event for an exception.
fn fail(exception: &str, message: &str, out: &mut Vec<u8>) {
    let message = if message.is_empty() { exception } else { message };
    let error = json!({"type": anthropic_type(kind(exception)), "message": message});
    write("error", json!({"type": "error", "error": error}).to_string().as_bytes(), out);
}

/// Exception names start in lower case in streams and in upper case in unstreamed responses.
fn kind(exception: &str) -> ErrorKind {
    match exception.to_ascii_lowercase().as_str() {
        "validationexception" => ErrorKind::InvalidRequest,
        "accessdeniedexception" => ErrorKind::Permission,
        "resourcenotfoundexception" => ErrorKind::NotFound,
        "throttlingexception" | "servicequotaexceededexception" => ErrorKind::RateLimited,
        "serviceunavailableexception" | "modelnotreadyexception" => ErrorKind::Overloaded,
        "modeltimeoutexception" => ErrorKind::Timeout,
        _ => ErrorKind::Upstream,
    }
}

/// Writes an event. JSON may contain line breaks, so each line gets its own `data:` prefix.
fn write(name: &str, data: &[u8], out: &mut Vec<u8>) {
    if !name.is_empty() && !name.contains(['\n', '\r']) {
        out.extend_from_slice(b"event: ");
        out.extend_from_slice(name.as_bytes());
        out.push(b'\n');
    }
    for line in data.split(|byte| matches!(byte, b'\n' | b'\r')) {
        out.extend_from_slice(b"data: ");
        out.extend_from_slice(line);
        out.push(b'\n');
    }
    out.push(b'\n');
}

#[cfg(test)]
#[path = "bedrock_events_test.rs"]
mod tests;
