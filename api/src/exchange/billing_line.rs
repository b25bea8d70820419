//! Removes the billing line that Claude Code puts at the start of its system prompt.
//!
//! The line has a hash that changes with each request, so it invalidates the prompt cache at every provider except
//! Anthropic. Bedrock has also rejected the line: "x-anthropic-billing-header is a reserved keyword and may not be used
//! in the system prompt".

use bytes::Bytes;
use memchr::memmem;
use serde_json::Value;

use crate::canonical::{Content, Role, Turn};
use crate::edit::Draft;

const PREFIX: &str = "x-anthropic-billing-header:";

/// Removes the line from a request that is being translated.
pub(super) fn remove_from_turns(turns: &mut [Turn]) {
    for turn in turns.iter_mut().filter(|turn| turn.role == Role::System) {
        turn.parts.retain_mut(|part| {
            let Content::Text(text) = &mut part.content else { return true };
            !(strip(text) && text.is_empty())
        });
    }
}

/// Removes the line from a passthrough Messages request.
pub(super) fn remove_from_body(draft: &mut Draft) {
    let system = draft.value("system").filter(|system| memmem::find(system, PREFIX.as_bytes()).is_some());
    let Some(Ok(mut system)) = system.map(|system| serde_json::from_slice::<Value>(&system)) else { return };
    let is_emptied = |text: &mut Value| {
        let Value::String(text) = text else { return false };
        strip(text) && text.is_empty()
    };
    let is_empty = if let Value::Array(blocks) = &mut system {
        blocks.retain_mut(|block| !block.get_mut("text").is_some_and(is_emptied));
        blocks.is_empty()
    } else {
        is_emptied(&mut system)
    };
    if is_empty {
        draft.remove("system");
    } else {
        draft.set("system", Bytes::from(system.to_string()));
    }
}

/// Returns whether `text` started with the line.
fn strip(text: &mut String) -> bool {
    let Some(line) = text.trim_start().strip_prefix(PREFIX) else { return false };
    *text = line.split_once('\n').map_or("", |(_, rest)| rest.trim_start()).to_owned();
    true
}
