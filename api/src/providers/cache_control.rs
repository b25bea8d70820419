//! Adapts the prompt cache markers (`cache_control`) of a Messages request for Bedrock and Vertex AI, which accept
//! fewer forms of them than Anthropic does. All other bytes are preserved, because the prompt cache depends on them.

use bytes::Bytes;

use crate::edit::{Draft, Splice};
use crate::scan;

const MARKER: &str = "cache_control";

/// Moves a top-level marker to the last cacheable block of the last message, where it means the same. Bedrock and
/// Vertex AI have rejected it at the top level with "`cache_control`: Extra inputs are not permitted".
pub(super) fn move_to_last_block(draft: &mut Draft) {
    let Some(marker) = draft.value(MARKER).filter(|marker| marker.starts_with(b"{")) else { return };
    let Some(messages) = draft.value("messages") else { return };
    let last = scan::elements(&messages).last();
    let Some(content) = last.and_then(|message| scan::member(message, "content")) else { return };

    let mut splice = Splice::new(&messages);
    let marker_and_brace: Bytes = [br#","cache_control":"#, &*marker, b"}"].concat().into();
    if content.starts_with(b"\"") {
        // A plain string cannot have a marker, so it becomes a list of one text block.
        splice.replace(
            content,
            [br#"[{"type":"text","text":"#, content, &marker_and_brace, b"]"].concat().into(),
        );
    } else if let Some(block) = scan::elements(content).filter(|block| is_cacheable(block)).last()
        && scan::member(block, MARKER).is_none()
    {
        // This replaces the block's closing brace.
        splice.replace(&block[block.len() - 1..], marker_and_brace);
    }
    if let Some(messages) = splice.changed() {
        draft.set("messages", messages);
    }
    draft.remove(MARKER);
}

/// Whether a content block may have a marker. Thinking may not.
fn is_cacheable(block: &[u8]) -> bool {
    let kind = scan::member(block, "type").and_then(scan::text);
    kind.is_some_and(|kind| !matches!(&*kind, "thinking" | "redacted_thinking"))
}

/// Removes `scope` from all markers. Upstreams reject it without the `prompt-caching-scope` beta feature.
pub(super) fn remove_scopes(draft: &mut Draft) {
    for field in ["tools", "system", "messages"] {
        let Some(list) = draft.value(field) else { continue };
        let mut splice = Splice::new(&list);
        for element in scan::elements(&list) {
            if field != "messages" {
                remove_scope(&mut splice, element);
            } else if let Some(content) = scan::member(element, "content") {
                scan::elements(content).for_each(|block| remove_scope(&mut splice, block));
            }
        }
        if let Some(list) = splice.changed() {
            draft.set(field, list);
        }
    }
}

fn remove_scope(splice: &mut Splice<'_>, block: &[u8]) {
    if let Some(marker) = scan::member(block, MARKER) {
        splice.retain(scan::members(marker), |_, member| !member.is("scope"));
    }
}
