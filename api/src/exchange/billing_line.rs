//! Removes the billing line that Claude Code puts at the start of its system prompt.
//!
//! The line has a hash that changes with each request, so it invalidates the prompt cache at every provider except
//! Anthropic. Bedrock has also rejected the line: "x-anthropic-billing-header is a reserved keyword and may not be used
//! in the system prompt".
//!
//! A `Draft` is a JSON object with pending edits to its members. A `Splice` edits parts of a JSON text, and keeps all
//! other bytes.

use bytes::Bytes;
use memchr::memmem;

use crate::canonical::{Content, Role, Turn};
use crate::edit::{Draft, Splice};
use crate::scan::{self, unescape};

const PREFIX: &str = "x-anthropic-billing-header:";

/// Removes the line from a request that is being translated.
pub(super) fn remove_from_turns(turns: &mut [Turn]) {
    for turn in turns.iter_mut().filter(|turn| turn.role == Role::System) {
        turn.parts.retain_mut(|part| {
            let Content::Text(text) = &mut part.content else { return true };
            let Some(length) = line_length(text.char_indices(), text.len()) else { return true };
            text.replace_range(..length, "");
            !text.is_empty()
        });
    }
}

/// Removes the line from a passthrough Messages request.
pub(super) fn remove_from_body(draft: &mut Draft) {
    let system = draft.value("system").filter(|system| memmem::find(system, PREFIX.as_bytes()).is_some());
    let Some(system) = system else { return };
    let mut splice = Splice::new(&system);
    // `system` is a list of blocks or a string. It is kept if anything besides the line remains.
    let is_kept = if system.starts_with(b"[") {
        let keep = |splice: &mut Splice<'_>, block| {
            scan::member(block, "text").is_none_or(|text| strip(splice, text))
        };
        splice.retain(scan::elements(&system), keep).is_some()
    } else {
        strip(&mut splice, &system)
    };
    if !is_kept {
        draft.remove("system");
    } else if let Some(system) = splice.changed() {
        draft.set("system", system);
    }
}

/// Removes the line from a JSON string. Returns false, without an edit, if nothing else is in the string.
fn strip(splice: &mut Splice<'_>, json: &[u8]) -> bool {
    let text = std::str::from_utf8(json).ok().and_then(|json| json.strip_prefix('"')?.strip_suffix('"'));
    let Some(text) = text else { return true };
    match line_length(unescape::char_indices(text), text.len()) {
        Some(length) if length == text.len() => return false,
        Some(length) => splice.replace(&text.as_bytes()[..length], Bytes::new()),
        None => {}
    }
    true
}

/// If a text of `length` bytes starts with the line, the length of the line and of the whitespace around it. `chars`
/// yields the text's characters with their byte offsets, so the text may be plain or JSON-escaped.
fn line_length(chars: impl Iterator<Item = (usize, char)>, length: usize) -> Option<usize> {
    let mut chars = chars.skip_while(|(_, char)| char.is_whitespace());
    let has_prefix = chars.by_ref().take(PREFIX.len()).map(|(_, char)| char).eq(PREFIX.chars());
    if !has_prefix {
        return None;
    }

    let mut after_line = chars.skip_while(|(_, char)| *char != '\n');
    let next_text = after_line.find(|(_, char)| !char.is_whitespace());
    Some(next_text.map_or(length, |(at, _)| at))
}
