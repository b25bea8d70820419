//! Finds escape sequences that remain in a text, such as `\n` in a quoted log line or `%20` in a URL.
//!
//! An escape ends in a letter or digit, so a regex sees no word boundary after it. In `\nsk-abc…`, it would miss the
//! key. The scanner uses this module to treat the end of an escape as the start of a word.

use std::ops::Range;

/// The max length of an escape. Terminal colour codes are the longest.
pub(crate) const MAX_BYTES: usize = 24;

/// The positions of the escapes in `text` whose end offset is within `ends`.
pub(crate) fn ending_in(text: &str, ends: Range<usize>) -> impl Iterator<Item = Range<usize>> {
    let bytes = text.as_bytes();
    let from = ends.start.saturating_sub(MAX_BYTES);
    let to = ends.end.min(bytes.len());

    memchr::memchr3_iter(b'\\', b'%', 0x1b, &bytes[from..to]).filter_map(move |offset| {
        let start = from + offset;
        let end = start + length(&bytes[start..])?;
        ends.contains(&end).then_some(start..end)
    })
}

/// If `range` starts inside an escape, moves its start to the end of that escape.
pub(crate) fn trim_partial_escape(text: &str, range: Range<usize>) -> Range<usize> {
    let search_end = range.end.min(range.start + MAX_BYTES);
    match ending_in(text, range.start + 1..search_end).find(|escape| escape.start < range.start) {
        Some(escape) => escape.end..range.end,
        None => range,
    }
}

/// The length of the escape at the start of `bytes`, if there is one. It recognizes JSON's escapes, percent-encoded
/// spaces and punctuation, and terminal colour codes (SGR in ECMA-48).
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
