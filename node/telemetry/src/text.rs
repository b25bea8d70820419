//! Bounds the texts that are copied from a request into logs and spans.

/// Messages repeat names that clients choose, so longer texts are truncated.
const MAX_TEXT_BYTES: usize = 500;

pub(super) fn truncate(text: &str) -> &str {
    &text[..text.floor_char_boundary(MAX_TEXT_BYTES)]
}
