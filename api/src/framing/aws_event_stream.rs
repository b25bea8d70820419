//! Amazon's event stream encoding (`application/vnd.amazon.eventstream`): binary frames, each with two checksums.
//!
//! ```text
//! total length u32 │ headers length u32 │ CRC-32 of both lengths │ headers │ payload │ CRC-32 of all preceding bytes
//! header:  name length u8 │ name │ type u8 │ value (for a string: length u16 │ bytes)
//! ```
//!
//! All numbers are big-endian. The prelude (both lengths and their checksum) is checked before the frame is buffered.
//! Any failed check fails the stream, because the start of the next frame is then unknown.

use crate::error::Malformed;
use crate::framing::sse::EVENT_LIMIT_BYTES;

/// Both lengths and their checksum.
const PRELUDE_BYTES: usize = 12;

/// The checksum at the end.
const TRAILER_BYTES: usize = 4;

/// Buffer capacity retained between chunks, so that one large frame does not hold memory for the rest of the stream.
const RETAINED_CAPACITY_BYTES: usize = 16 * 1024;

/// One frame.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Message<'a> {
    pub(crate) kind: Kind<'a>,
    pub(crate) payload: &'a [u8],
}

/// The type of a frame, according to its headers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind<'a> {
    /// `:event-type`
    Event(&'a str),
    /// `:exception-type`: an error that the API defines, described in the payload.
    Exception(&'a str),
    /// `:error-code` and `:error-message`: any other error.
    Error { code: &'a str, message: &'a str },
}

/// Splits a stream into frames.
#[derive(Debug, Default)]
pub(crate) struct Splitter {
    /// Received bytes. The first `consumed` bytes have already been returned as frames.
    buffer: Vec<u8>,
    consumed: usize,
}

impl Splitter {
    /// Appends a chunk with arbitrary boundaries.
    pub(crate) fn feed(&mut self, chunk: &[u8]) {
        self.buffer.drain(..self.consumed);
        self.consumed = 0;
        if self.buffer.is_empty() {
            self.buffer.shrink_to(RETAINED_CAPACITY_BYTES);
        }
        self.buffer.extend_from_slice(chunk);
    }

    /// Returns the next frame if it is complete.
    pub(crate) fn next(&mut self) -> Result<Option<Message<'_>>, Malformed> {
        let remaining = &self.buffer[self.consumed..];
        let Some(prelude) = remaining.first_chunk::<PRELUDE_BYTES>() else { return Ok(None) };
        let Lengths { total, headers } = lengths(prelude)?;
        let Some(frame) = remaining.get(..total) else { return Ok(None) };
        let (checked, checksum) = frame.split_at(total - TRAILER_BYTES);
        check("message", checked, checksum)?;
        let (headers, payload) = checked[PRELUDE_BYTES..].split_at(headers);
        self.consumed += total;
        Ok(Some(Message { kind: kind(headers)?, payload }))
    }

    /// Whether no partial frame is buffered.
    pub(crate) fn is_between_frames(&self) -> bool {
        self.consumed == self.buffer.len()
    }
}

struct Lengths {
    total: usize,
    headers: usize,
}

/// Reads and validates the lengths in a prelude.
fn lengths(prelude: &[u8; PRELUDE_BYTES]) -> Result<Lengths, Malformed> {
    // The prelude's checksum has the same size as the one at the end of the frame.
    let (numbers, checksum) = prelude.split_at(PRELUDE_BYTES - TRAILER_BYTES);
    check("prelude", numbers, checksum)?;
    let (total, headers) = numbers.split_at(4);
    let number = |bytes: &[u8]| bytes.iter().fold(0, |number, byte| number << 8 | usize::from(*byte));
    let total = number(total);
    let headers = number(headers);
    if total > EVENT_LIMIT_BYTES {
        return Err(Malformed::new(format!(
            "the upstream sent an event of {total} bytes; the limit is {EVENT_LIMIT_BYTES}"
        )));
    }
    if headers > total || PRELUDE_BYTES + headers + TRAILER_BYTES > total {
        return Err(Malformed::new(format!(
            "the upstream sent an event of {total} bytes that is too short for its {headers} header bytes"
        )));
    }
    Ok(Lengths { total, headers })
}

/// Verifies the checksum of `bytes`. `what` names the checksum in the error.
fn check(what: &str, bytes: &[u8], expected: &[u8]) -> Result<(), Malformed> {
    if crc32fast::hash(bytes).to_be_bytes() == expected {
        Ok(())
    } else {
        Err(Malformed::new(format!("the upstream's event stream is corrupt: wrong {what} checksum")))
    }
}

/// Determines a frame's type from its headers.
fn kind(mut headers: &[u8]) -> Result<Kind<'_>, Malformed> {
    let mut message_type = "event";
    let mut event = "";
    let mut exception = "";
    let mut code = "";
    let mut message = "";
    while !headers.is_empty() {
        let (name, value) = header(&mut headers)
            .ok_or_else(|| Malformed::new("the upstream sent an event whose headers cannot be read"))?;
        match name {
            b":message-type" => message_type = value,
            b":event-type" => event = value,
            b":exception-type" => exception = value,
            b":error-code" => code = value,
            b":error-message" => message = value,
            _ => {}
        }
    }
    match message_type {
        "event" => Ok(Kind::Event(event)),
        "exception" => Ok(Kind::Exception(exception)),
        "error" => Ok(Kind::Error { code, message }),
        other => Err(Malformed::new(format!("the upstream sent an event of the unknown type `{other}`"))),
    }
}

/// Reads the next header. The value is empty unless it is a string.
fn header<'a>(headers: &mut &'a [u8]) -> Option<(&'a [u8], &'a str)> {
    let name_length = usize::from(*headers.split_off_first()?);
    let name = headers.split_off(..name_length)?;
    let length = match *headers.split_off_first()? {
        TRUE | FALSE => 0,
        BYTE => 1,
        SHORT => 2,
        INTEGER => 4,
        LONG | TIMESTAMP => 8,
        UUID => 16,
        BYTES => length(headers)?,
        TEXT => {
            let length = length(headers)?;
            return Some((name, std::str::from_utf8(headers.split_off(..length)?).ok()?));
        }
        _ => return None,
    };
    headers.split_off(..length)?;
    Some((name, ""))
}

// The type codes of header values.
const TRUE: u8 = 0;
const FALSE: u8 = 1;
const BYTE: u8 = 2;
const SHORT: u8 = 3;
const INTEGER: u8 = 4;
const LONG: u8 = 5;
const BYTES: u8 = 6;
const TEXT: u8 = 7;
const TIMESTAMP: u8 = 8;
const UUID: u8 = 9;

/// Reads the 16-bit length of a header value.
fn length(bytes: &mut &[u8]) -> Option<usize> {
    bytes.split_off(..2).map(|taken| usize::from(u16::from_be_bytes([taken[0], taken[1]])))
}

/// Encodes a frame.
pub(crate) fn frame(headers: &[(&str, &str)], payload: &[u8]) -> Vec<u8> {
    let mut block = Vec::new();
    for (name, value) in headers {
        block.push(u8::try_from(name.len()).expect("headers are short"));
        block.extend_from_slice(name.as_bytes());
        block.push(TEXT);
        block.extend_from_slice(&u16::try_from(value.len()).expect("headers are short").to_be_bytes());
        block.extend_from_slice(value.as_bytes());
    }
    framed(&block, payload)
}

/// Encodes a frame whose headers are already encoded.
fn framed(headers: &[u8], payload: &[u8]) -> Vec<u8> {
    let total = PRELUDE_BYTES + headers.len() + payload.len() + TRAILER_BYTES;
    let mut frame = u32::try_from(total).expect("an event is below 4 GiB").to_be_bytes().to_vec();
    frame.extend_from_slice(&u32::try_from(headers.len()).expect("headers are short").to_be_bytes());
    frame.extend_from_slice(&crc32fast::hash(&frame).to_be_bytes());
    frame.extend_from_slice(headers);
    frame.extend_from_slice(payload);
    frame.extend_from_slice(&crc32fast::hash(&frame).to_be_bytes());
    frame
}

#[cfg(test)]
#[path = "aws_event_stream_test.rs"]
mod tests;
