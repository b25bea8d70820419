//! Iterates over the members of a JSON object and the elements of an array, without allocating. The text should already
//! be validated. On invalid JSON the scan stops, and never panics.

pub(crate) mod index;
mod string;
pub(crate) mod unescape;
pub(crate) mod validate;

use std::borrow::Cow;
use std::cmp::Ordering;
use std::iter;
use std::ops::Range;

pub(crate) use string::{string_end, to_escape};

/// A member of an object, as raw JSON.
#[derive(Clone, Copy)]
pub(crate) struct Member<'a> {
    /// The name, including quotes.
    pub(crate) key: &'a [u8],
    pub(crate) value: &'a [u8],
    /// The name, the colon and the value.
    pub(crate) json: &'a [u8],
}

impl Member<'_> {
    pub(crate) fn is(&self, name: &str) -> bool {
        key_is(self.key, name)
    }
}

impl AsRef<[u8]> for Member<'_> {
    fn as_ref(&self) -> &[u8] {
        self.json
    }
}

/// The members of `object` in source order, or none if it is not an object. Names may repeat.
pub(crate) fn members(object: &[u8]) -> impl Iterator<Item = Member<'_>> {
    // `next` is the offset after the brace or comma that precedes the next member.
    let mut next = after(object, skip_space(object, 0), b'{');
    iter::from_fn(move || {
        let start = skip_space(object, next.take()?);
        let key_end = string_end(object, start)?;
        let value = skip_space(object, after(object, skip_space(object, key_end), b':')?);
        let end = value_end(object, value)?;
        next = after(object, skip_space(object, end), b',');
        Some(Member { key: &object[start..key_end], value: &object[value..end], json: &object[start..end] })
    })
}

/// The value of the member `name`. If the name is repeated, the last member is used, as in most parsers.
pub(crate) fn member<'a>(object: &'a [u8], name: &str) -> Option<&'a [u8]> {
    members(object).filter(|member| member.is(name)).last().map(|member| member.value)
}

/// A member appears twice, so parsers may disagree on its value.
pub(crate) struct Duplicate;

/// The value of the only member that has one of `names`.
pub(crate) fn unique_member<'a>(object: &'a [u8], names: &[&str]) -> Result<Option<&'a [u8]>, Duplicate> {
    let mut found = members(object).filter(|member| names.iter().any(|name| member.is(name)));
    let first = found.next().map(|member| member.value);
    if found.next().is_some() { Err(Duplicate) } else { Ok(first) }
}

/// The elements of `array`, or none if it is not an array.
pub(crate) fn elements(array: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut next = after(array, skip_space(array, 0), b'[');
    iter::from_fn(move || {
        let start = skip_space(array, next.take()?);
        // An empty value means that the array has no further element, as in `[]`.
        let end = value_end(array, start).filter(|end| *end > start)?;
        next = after(array, skip_space(array, end), b',');
        Some(&array[start..end])
    })
}

/// Decodes a JSON string. Returns `None` for other values.
pub(crate) fn text(json: &[u8]) -> Option<Cow<'_, str>> {
    unescape::string(std::str::from_utf8(json).ok()?)
}

/// The position of `part`, which must borrow from `text`.
pub(crate) fn range(text: &[u8], part: &[u8]) -> Range<usize> {
    let start = part.as_ptr().addr() - text.as_ptr().addr();
    start..start + part.len()
}

/// Whether `key`, a raw JSON string with its quotes, equals `field`.
fn key_is(key: &[u8], field: &str) -> bool {
    let has_escape = || key.contains(&b'\\');
    // The 2 is for the quotes. An escape is longer than its character, so only a longer key needs decoding.
    match key.len().cmp(&(field.len() + 2)) {
        Ordering::Less => false,
        Ordering::Equal => key[1..key.len() - 1] == *field.as_bytes() && !has_escape(),
        Ordering::Greater => has_escape() && text(key).is_some_and(|name| name == field),
    }
}

#[cfg(test)]
thread_local! {
    static VISITED_BYTES: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

/// The bytes that this thread has scanned, by which tests measure time.
#[cfg(test)]
pub(crate) fn visited_bytes() -> usize {
    VISITED_BYTES.get()
}

/// Returns `end`. Tests count the bytes from `start` to it.
#[inline]
#[cfg_attr(not(test), expect(unused_variables, reason = "only tests count"))]
pub(crate) fn visited(start: usize, end: usize) -> usize {
    #[cfg(test)]
    VISITED_BYTES.set(VISITED_BYTES.get() + (end - start));
    end
}

/// The offset after `at`, if the byte there is `expected`.
pub(crate) fn after(text: &[u8], at: usize, expected: u8) -> Option<usize> {
    (text.get(at) == Some(&expected)).then_some(at + 1)
}

/// The offset of the first byte at or after `from` that is not whitespace.
pub(crate) fn skip_space(text: &[u8], from: usize) -> usize {
    let space = text[from..].iter().take_while(|byte| matches!(byte, b' ' | b'\t' | b'\n' | b'\r'));
    visited(from, from + space.count())
}

/// The offset after the value that starts at `start`.
pub(crate) fn value_end(text: &[u8], start: usize) -> Option<usize> {
    match text.get(start)? {
        b'"' => string_end(text, start),
        b'{' | b'[' => nested_end(text, start),
        _ => {
            // A number, `true`, `false` or `null` runs up to the next delimiter.
            let is_delimiter = |byte: &u8| matches!(byte, b',' | b'}' | b']' | b' ' | b'\t' | b'\n' | b'\r');
            let rest = &text[start..];
            let length = rest.iter().position(is_delimiter).unwrap_or(rest.len());
            Some(visited(start, start + length))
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
                    return Some(visited(start, at));
                }
            }
            _ => at += 1,
        }
    }
}
