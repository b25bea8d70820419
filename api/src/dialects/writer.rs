//! Serializes bodies and events as JSON. The output matches `serde_json`, but long strings, which make up most of a
//! body, are scanned for escapes many bytes at a time.

use std::borrow::Cow;
use std::io::{self, Write};

use serde::{Serialize, Serializer};
use serde_json::ser::{CharEscape, Formatter};

use crate::scan::to_escape;

/// Most responses fit in this size, which avoids reallocation.
const INITIAL_CAPACITY: usize = 8 * 1024;

/// Serializes a body as JSON.
pub(crate) fn to_json(body: &impl Serialize) -> Vec<u8> {
    let mut text = Vec::with_capacity(INITIAL_CAPACITY);
    write(body, &mut text);
    text
}

/// Serializes a request into a buffer of `capacity` bytes. If it does not fit, it is serialized again into a buffer of
/// the exact size. Growing the buffer by doubling would need up to three times the memory of its content.
pub(super) fn to_sized_json(body: &impl Serialize, mut capacity: usize) -> Vec<u8> {
    loop {
        let mut buffer = FixedBuffer { text: Vec::with_capacity(capacity), length: 0 };
        write(body, &mut buffer);
        // The lengths are equal if everything fit. Otherwise `length` is the exact size for the second round.
        if buffer.length == buffer.text.len() {
            return buffer.text;
        }
        capacity = buffer.length;
    }
}

/// Keeps what fits in its capacity, and counts everything.
struct FixedBuffer {
    text: Vec<u8>,
    length: usize,
}

impl Write for FixedBuffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_all(bytes).map(|()| bytes.len())
    }

    #[inline]
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.length += bytes.len();
        if bytes.len() <= self.text.capacity() - self.text.len() {
            self.text.extend_from_slice(bytes);
        }
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Appends the JSON of `value`.
pub(super) fn write(value: &impl Serialize, out: &mut impl Write) {
    let mut serializer = serde_json::Serializer::with_formatter(out, LongStringFormatter);
    value.serialize(&mut serializer).expect("structs of strings, numbers and raw JSON always serialize");
}

/// Appends a named server-sent event.
pub(super) fn write_event(name: &str, data: &impl Serialize, out: &mut Vec<u8>) {
    out.extend_from_slice(b"event: ");
    out.extend_from_slice(name.as_bytes());
    out.extend_from_slice(b"\ndata: ");
    write(data, out);
    out.extend_from_slice(b"\n\n");
}

/// The fast path for a field that can be a long string: `#[serde(serialize_with = "long_string")]`. The field is passed
/// to the serializer as bytes. [`write`] outputs these bytes as a string; other serializers do not.
pub(super) fn long_string<S: Serializer>(text: &impl AsRef<str>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(text.as_ref().as_bytes())
}

/// Like [`long_string`], for optional fields.
#[expect(clippy::ref_option, reason = "serde passes a reference to the field")]
pub(super) fn optional_long_string<S: Serializer>(
    text: &Option<Cow<'_, str>>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    match text {
        Some(text) => long_string(text, serializer),
        None => serializer.serialize_none(),
    }
}

/// Formats byte arrays as JSON strings.
struct LongStringFormatter;

impl Formatter for LongStringFormatter {
    fn write_byte_array<W: ?Sized + Write>(&mut self, writer: &mut W, text: &[u8]) -> io::Result<()> {
        writer.write_all(b"\"")?;
        let mut written = 0;
        // `to_escape` yields the offsets of the bytes that JSON requires to be escaped.
        for at in to_escape(text) {
            writer.write_all(&text[written..at])?;
            self.write_char_escape(writer, escape(text[at]))?;
            written = at + 1;
        }
        writer.write_all(&text[written..])?;
        writer.write_all(b"\"")
    }
}

const fn escape(byte: u8) -> CharEscape {
    match byte {
        b'"' => CharEscape::Quote,
        b'\\' => CharEscape::ReverseSolidus,
        b'\n' => CharEscape::LineFeed,
        b'\r' => CharEscape::CarriageReturn,
        b'\t' => CharEscape::Tab,
        0x08 => CharEscape::Backspace,
        0x0c => CharEscape::FormFeed,
        _ => CharEscape::AsciiControl(byte),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Serialize)]
    struct Long<'a>(#[serde(serialize_with = "long_string")] &'a str);

    #[test]
    fn long_strings_serialize_like_serde_json() {
        let every: String = (0..300).filter_map(char::from_u32).collect();
        let texts = (0..every.len()).filter_map(|end| every.get(..end));
        // Covers every length, and an escape at every offset in a chunk.
        let plain = "é text ".repeat(20);
        let placed = (0..100).map(|at| format!("{}\n{}", "-".repeat(at), "-".repeat(100 - at)));
        for text in texts.map(str::to_owned).chain(placed).chain([plain]) {
            let as_others = serde_json::to_vec(&text).unwrap();
            assert_eq!(to_json(&Long(&text)), as_others, "{text}");
        }
    }
}
