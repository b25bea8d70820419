//! Token bounds for Gemini request bodies, where the name of a part's member determines its kind.

use super::counter::TextCounter;
use super::{IMAGE_TOKENS, MESSAGE_TOKENS};
use crate::cursor::JsonCursor;
use crate::slice;

/// Bounds an array of contents or a single content.
pub(super) fn contents(value: &mut JsonCursor<'_>, counter: &mut TextCounter<'_>) -> u64 {
    sum_elements(value, |element| MESSAGE_TOKENS + content(element, counter))
}

/// Returns the `candidateCount` of a generation config.
pub(super) fn candidate_count(mut config: JsonCursor<'_>) -> u64 {
    let mut count = 1;
    if config.peek_byte() == Some(b'{') {
        config.members(|name, value| {
            let json = value.take_raw();
            if matches!(name, "candidateCount" | "candidate_count") {
                count = count.max(json.parse().unwrap_or(1));
            }
        });
    }
    count
}

fn content(value: &mut JsonCursor<'_>, counter: &mut TextCounter<'_>) -> u64 {
    sum_members(value, counter, |name, value, counter| match name {
        "role" => {
            value.take_raw();
            0
        }
        "parts" => sum_elements(value, |element| 2 + part(element, counter)),
        _ => counter.raw_json(value),
    })
}

fn part(value: &mut JsonCursor<'_>, counter: &mut TextCounter<'_>) -> u64 {
    sum_members(value, counter, |name, value, counter| match name {
        "text" if value.peek_byte() == Some(b'"') => counter.decoded_string(value),
        "inlineData" | "inline_data" => file(value, counter),
        "fileData" | "file_data" => {
            let (had_references, lookahead) = (counter.has_references, *value);
            let cost = file(value, counter);
            counter.detect_references(name, lookahead);
            counter.has_references = had_references || (counter.has_references && cost != IMAGE_TOKENS);
            cost
        }
        _ => counter.raw_json(value),
    })
}

fn file(value: &mut JsonCursor<'_>, counter: &TextCounter<'_>) -> u64 {
    let (mut is_image, mut lookahead) = (false, *value);
    if lookahead.peek_byte() == Some(b'{') {
        lookahead.members(|name, value| {
            let (json, is_mime_type) = (value.take_raw(), matches!(name, "mimeType" | "mime_type"));
            is_image |= is_mime_type && slice::string(json).is_some_and(|kind| kind.starts_with("image/"));
        });
    }
    if is_image {
        value.take_raw();
        return IMAGE_TOKENS;
    }
    counter.raw_json(value)
}

/// Sums `cost` over the members of an object. Other values are counted as raw JSON.
fn sum_members(
    value: &mut JsonCursor<'_>,
    counter: &mut TextCounter<'_>,
    mut cost: impl FnMut(&str, &mut JsonCursor<'_>, &mut TextCounter<'_>) -> u64,
) -> u64 {
    if value.peek_byte() != Some(b'{') {
        return counter.raw_json(value);
    }
    let mut sum = 0;
    value.members(|name, value| sum += cost(name, value, counter));
    sum
}

/// Sums `cost` over an array. Google's parser also accepts a single value in place of an array.
fn sum_elements(value: &mut JsonCursor<'_>, mut cost: impl FnMut(&mut JsonCursor<'_>) -> u64) -> u64 {
    if value.peek_byte() != Some(b'[') {
        return cost(value);
    }
    let mut sum = 0;
    value.elements(|element| sum += cost(element));
    sum
}
