//! Escapes in text that is not decoded, such as `\n` in a quoted log line. They end in a letter or digit, but a word
//! starts after them.

use std::ops::Range;

/// The max length of a colour code.
pub(crate) const MAX_BYTES: usize = 24;

/// The escapes that end within `ends`.
pub(crate) fn ending_in(text: &str, ends: Range<usize>) -> impl Iterator<Item = Range<usize>> {
    let bytes = text.as_bytes();
    let from = ends.start.saturating_sub(MAX_BYTES);
    memchr::memchr3_iter(b'\\', b'%', 0x1b, &bytes[from..ends.end.min(bytes.len())])
        .filter_map(move |at| Some(from + at..from + at + length(&bytes[from + at..])?))
        .filter(move |escape| ends.contains(&escape.end))
}

/// The rest of the escape that `range` starts in is no part of it.
pub(crate) fn without_start(text: &str, range: Range<usize>) -> Range<usize> {
    let end = range.end.min(range.start + MAX_BYTES);
    let around = ending_in(text, range.start + 1..end).find(|escape| escape.start < range.start);
    around.map_or(range.start, |escape| escape.end)..range.end
}

/// JSON's escapes, percent-encoded spaces and punctuation, and a terminal's colours (SGR in ECMA-48).
fn length(bytes: &[u8]) -> Option<usize> {
    match bytes {
        [b'\\', b'n' | b'r' | b't', ..] => Some(2),
        [b'\\', b'u', b'0', b'0', b'0'..=b'3', last, ..] if last.is_ascii_hexdigit() => Some(6),
        [b'%', b'0'..=b'3', last, ..] if last.is_ascii_hexdigit() => Some(3),
        [0x1b, b'[', rest @ ..] => {
            let at =
                rest.iter().take(MAX_BYTES - 3).position(|byte| !byte.is_ascii_digit() && *byte != b';')?;
            (rest[at] == b'm').then_some(at + 3)
        }
        _ => None,
    }
}
