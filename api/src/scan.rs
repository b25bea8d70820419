//! Locates the members of a JSON object. The text should already be validated. On invalid JSON the scan stops, and
//! never panics.

mod string;
pub(crate) mod validate;

use std::ops::Range;

pub(crate) use string::{backslashes, string_end, to_escape};

/// The byte offsets of an object's parts.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Object {
    /// The offset of the opening brace.
    pub(crate) open: usize,
    /// The members in source order. Names may repeat.
    pub(crate) members: Vec<Member>,
}

/// The byte ranges of a member's name, including quotes, and of its value, excluding whitespace.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Member {
    pub(crate) key: Range<usize>,
    pub(crate) value: Range<usize>,
}

/// Scans `text` as an object. Returns `None` if it is not one.
pub(crate) fn object(text: &[u8]) -> Option<Object> {
    let open = skip_space(text, 0);
    let mut at = skip_space(text, after(text, open, b'{')?);
    let mut members = Vec::new();
    if text.get(at) == Some(&b'}') {
        return Some(Object { open, members });
    }
    loop {
        let key = at..string_end(text, at)?;
        let colon = skip_space(text, key.end);
        let start = skip_space(text, after(text, colon, b':')?);
        let value = start..value_end(text, start)?;
        at = skip_space(text, value.end);
        members.push(Member { key, value });
        match text.get(at)? {
            b',' => at = skip_space(text, at + 1),
            b'}' => return Some(Object { open, members }),
            _ => return None,
        }
    }
}

/// Whether `key`, a raw JSON string with its quotes, equals `field`.
pub(crate) fn key_is(key: &[u8], field: &str) -> bool {
    if key.contains(&b'\\') {
        return serde_json::from_slice::<String>(key).is_ok_and(|name| name == field);
    }
    key.strip_prefix(b"\"").and_then(|rest| rest.strip_suffix(b"\"")) == Some(field.as_bytes())
}

pub(crate) fn after(text: &[u8], at: usize, expected: u8) -> Option<usize> {
    (text.get(at) == Some(&expected)).then_some(at + 1)
}

pub(crate) fn skip_space(text: &[u8], from: usize) -> usize {
    let space = text[from..].iter().take_while(|byte| matches!(byte, b' ' | b'\t' | b'\n' | b'\r'));
    from + space.count()
}

pub(crate) fn value_end(text: &[u8], start: usize) -> Option<usize> {
    match text.get(start)? {
        b'"' => string_end(text, start),
        b'{' | b'[' => nested_end(text, start),
        _ => {
            let end = |byte: &u8| matches!(byte, b',' | b'}' | b']' | b' ' | b'\t' | b'\n' | b'\r');
            Some(text[start..].iter().position(end).map_or(text.len(), |length| start + length))
        }
    }
}

/// The offset after the array or object at `start`. In valid JSON, bracket types need not be distinguished.
fn nested_end(text: &[u8], start: usize) -> Option<usize> {
    let mut depth = 0_usize;
    let mut at = start;
    loop {
        match text.get(at)? {
            b'"' => at = string_end(text, at)?,
            b'{' | b'[' => {
                depth += 1;
                at += 1;
            }
            b'}' | b']' => {
                depth -= 1;
                at += 1;
                if depth == 0 {
                    return Some(at);
                }
            }
            _ => at += 1,
        }
    }
}
