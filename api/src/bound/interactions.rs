//! Token bounds for the request fields that only Google's Interactions API has.
//!
//! Its `input` is a text, a content part, or a list of parts or of *steps*, which are the items of a conversation. The
//! functions return the tokens of text, and record other input, such as files, in `counter.found`.

use super::content::MAX_DEPTH;
use super::counter::TextCounter;
use super::{MESSAGE_TOKENS, ToolKind, skip, tools};
use crate::cursor::JsonCursor;

/// Both spellings of the member that names the interaction to continue.
pub(super) const PREVIOUS: [&str; 2] = ["previous_interaction_id", "previousInteractionId"];
/// Steps nest a few levels. Reading a level's `type` scans it, so a low limit keeps the cost linear.
const MAX_LEVELS: usize = MAX_DEPTH / 4;

/// Consumes a top-level field and returns its text tokens. Returns `None`, and consumes nothing, if the rules that all
/// APIs share apply to the field.
pub(super) fn field_cost(
    name: &str,
    value: &mut JsonCursor<'_>,
    counter: &mut TextCounter<'_>,
) -> Option<u64> {
    match name {
        _ if value.is_null() => return None,
        "input" => return Some(input_cost(value, counter, MAX_LEVELS)),
        _ if PREVIOUS.contains(&name) => counter.found.is_continuation = true,
        // An agent or a sandbox does work of unknown size.
        "agent" | "environment" => {
            counter.found.has_references = true;
            counter.found.has_hidden_output = true;
            tools::add(&mut counter.found.hosted, ToolKind::Other, None);
        }
        _ => return None,
    }
    Some(counter.raw_json(value))
}

/// Consumes a value within `input`, and returns its text tokens. Values nested deeper than `levels` count as raw JSON.
fn input_cost(value: &mut JsonCursor<'_>, counter: &mut TextCounter<'_>, levels: usize) -> u64 {
    let mut sum = MESSAGE_TOKENS;
    match value.peek_byte() {
        Some(b'"') => sum += counter.decoded_string(value),
        Some(b'[') if levels > 0 => value.elements(|element| sum += input_cost(element, counter, levels - 1)),
        Some(b'{') if is_file(*value) => {
            let media_type = value.member_text("mime_type").unwrap_or_default();
            match value.member_text("data") {
                Some(data) => counter.add_file(&data, &media_type),
                None if value.member_text("type").as_deref() == Some("image") => {
                    counter.add_image(None, None);
                }
                None => counter.found.has_references = true,
            }
            skip(value);
        }
        Some(b'{') if levels > 0 => value.members(|name, member| {
            sum += match name {
                "type" => skip(member),
                "signature" => {
                    counter.add_encrypted(member.take_raw());
                    0
                }
                "content" | "summary" | "text" => input_cost(member, counter, levels - 1),
                // A tool's result is a list of parts if it is an array. An object is the caller's own JSON.
                "result" if member.peek_byte() == Some(b'[') => input_cost(member, counter, levels - 1),
                _ => counter.raw_json(member),
            };
        }),
        _ => sum += counter.raw_json(value),
    }
    sum
}

fn is_file(part: JsonCursor<'_>) -> bool {
    matches!(part.member_text("type").as_deref(), Some("image" | "audio" | "video" | "document"))
}
