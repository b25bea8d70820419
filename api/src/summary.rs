//! Supports the Responses API's compaction for models whose provider cannot compact.
//!
//! Compaction replaces a long conversation with one `compaction` item, which the client sends back in later requests.
//! In the gateway's own items, `encrypted_content` is a prefix and a summary in plain text. So the gateway stores
//! nothing, any node and any model can continue from the item, and guardrails read it like other text.

use bytes::Bytes;
use memchr::memmem;
use serde_json::json;

use crate::edit::{Draft, Splice};
use crate::scan;

/// What marks the content of the gateway's items. OpenAI's own content is base64, and has no colon.
pub(crate) const PREFIX: &str = "tollgate:summary:";
const INTRODUCTION: &str = "The earlier conversation was replaced by this summary. Continue from it.";

/// The `encrypted_content` for a summary.
pub(crate) fn wrap(summary: &str) -> String {
    format!("{PREFIX}\n{summary}")
}

/// Whether a request of the Responses API ends with the item that asks for compaction.
pub fn is_requested(body: &[u8]) -> bool {
    let is_trigger = |item| scan::member(item, "type").is_some_and(|kind| kind == br#""compaction_trigger""#);
    memmem::find(body, br#""compaction_trigger""#).is_some()
        && scan::member(body, "input").and_then(|input| scan::elements(input).last()).is_some_and(is_trigger)
}

/// Replaces the gateway's compaction items in a request with user messages. Returns `None` if it has none.
pub fn expand(body: &Bytes) -> Option<Bytes> {
    memmem::find(body, PREFIX.as_bytes())?;
    let mut draft = Draft::read(body.clone());
    let input = draft.value("input")?;
    let mut splice = Splice::new(&input);
    for item in scan::elements(&input) {
        let content = scan::member(item, "encrypted_content").and_then(scan::text);
        if let Some(summary) = content.as_deref().and_then(|content| content.strip_prefix(PREFIX)) {
            let message = json!({"role": "user", "content": format!("{INTRODUCTION}\n{summary}")});
            splice.replace(item, message.to_string().into());
        }
    }
    draft.set("input", splice.changed()?);
    Some(draft.finish().concat())
}
