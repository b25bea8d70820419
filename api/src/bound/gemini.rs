//! Token bounds for Gemini request bodies, where the name of a part's member determines its kind.
//!
//! The functions return the tokens of text. Other input, such as files, is recorded in `counter.found`, where
//! `has_references` means that some content has no known size. `skip` consumes a value and returns 0 tokens.

use super::classes::{self, ContentClass, is_named};
use super::counter::TextCounter;
use super::{MESSAGE_TOKENS, skip};
use crate::cursor::JsonCursor;

/// Tokens allowed for the delimiters around one part of a message.
const PART_TOKENS: u64 = 2;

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
        "role" => skip(value),
        "parts" => sum_elements(value, |element| PART_TOKENS + sum_members(element, counter, part_member)),
        _ => counter.raw_json(value),
    })
}

/// Consumes one member of a part, and returns its text tokens. `is_named` accepts snake case and camel case.
fn part_member(name: &str, value: &mut JsonCursor<'_>, counter: &mut TextCounter<'_>) -> u64 {
    if name == "text" && value.peek_byte() == Some(b'"') {
        counter.decoded_string(value)
    } else if is_named(name, "thought_signature") {
        counter.add_encrypted(value.take_raw());
        0
    } else if is_named(name, "function_response") {
        // A function can return files.
        sum_members(value, counter, |name, value, counter| match name {
            "parts" => sum_elements(value, |element| sum_members(element, counter, file_or_text)),
            _ => counter.raw_json(value),
        })
    } else {
        file_or_text(name, value, counter)
    }
}

/// Consumes a member of a part. Returns its tokens if it is text, and otherwise records it in `counter` as an inline
/// file, as an image of unknown dimensions, or as content of unknown size.
fn file_or_text(name: &str, value: &mut JsonCursor<'_>, counter: &mut TextCounter<'_>) -> u64 {
    let class = classes::gemini_part(name);
    if class == Some(ContentClass::Text) || value.is_null() {
        return counter.raw_json(value);
    }
    let media_type =
        value.member_text("mimeType").or_else(|| value.member_text("mime_type")).unwrap_or_default();
    // `class` is `None` for an unknown member. A known one without `data` refers to a stored file.
    match value.member_text("data") {
        Some(data) if class.is_some() => counter.add_file(&data, &media_type),
        None if class.is_some() && media_type.starts_with("image/") => counter.add_image(None, None),
        Some(_) | None => counter.found.has_references = true,
    }
    skip(value)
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
