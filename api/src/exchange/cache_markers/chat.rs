//! Adds markers to a chat request that is not translated, for Claude behind a proxy such as OpenRouter. There, a marker
//! is the `cache_control` of a text part (OpenRouter's guide to prompt caching).

use std::collections::BTreeSet;

use memchr::memmem;

use super::{EPHEMERAL, Settings, has_operators_marker, reused_prefixes, wants_markers};
use crate::canonical::Role;
use crate::edit::{Draft, Splice};
use crate::exchange::Target;
use crate::scan;

/// Marks the prefixes that later requests will probably share. `body` is the client's. Returns whether any is marked.
pub(in crate::exchange) fn add_to_chat(draft: &mut Draft, body: &[u8], target: &Target<'_>) -> bool {
    if !wants_markers(target)
        || has_operators_marker(target)
        || memmem::find(body, b"\"cache_control\"").is_some()
    {
        return false;
    }
    let settings = Settings::read(body);
    let Some(messages) = draft.value("messages").filter(|_| settings.allows_automatic_caching) else {
        return false;
    };
    let roles: Vec<Role> = scan::elements(&messages).map(role).collect();
    let has_tools = draft.value("tools").is_some_and(|tools| scan::elements(&tools).next().is_some());
    let ends = reused_prefixes(&roles, &settings, has_tools, target);
    let texts =
        ends.into_iter().filter_map(|end| scan::elements(&messages).take(end).filter_map(last_text).last());
    let ranges: BTreeSet<_> =
        texts.map(|text| scan::range(&messages, text)).map(|at| (at.start, at.end)).collect();

    let mut splice = Splice::new(&messages);
    let marker = format!(r#","cache_control":{EPHEMERAL}"#);
    for (start, end) in ranges {
        if messages[start] == b'"' {
            // A plain string cannot have a marker, so it becomes a list of one text part.
            splice.replace(&messages[start..start], r#"[{"type":"text","text":"#.into());
            splice.replace(&messages[end..end], format!("{marker}}}]").into());
        } else {
            splice.replace(&messages[end - 1..end - 1], marker.clone().into());
        }
    }
    let Some(edited) = splice.changed() else { return false };
    draft.set("messages", edited);
    true
}

fn role(message: &[u8]) -> Role {
    match scan::member(message, "role") {
        Some(b"\"system\"" | b"\"developer\"") => Role::System,
        Some(b"\"assistant\"") => Role::Assistant,
        Some(_) | None => Role::User,
    }
}

/// A message's content if that is a text, or else its last text part. Blank text does not count.
fn last_text(message: &[u8]) -> Option<&[u8]> {
    let is_text = |json: &[u8]| scan::text(json).is_some_and(|text| !text.trim().is_empty());
    let content = scan::member(message, "content")?;
    if content.starts_with(b"\"") {
        return is_text(content).then_some(content);
    }
    scan::elements(content).filter(|part| scan::member(part, "text").is_some_and(is_text)).last()
}
