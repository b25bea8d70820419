//! Repairs a Messages conversation that includes turns from other vendors' models. Claude rejects thinking blocks that
//! it did not sign, searches and citations that it did not encrypt, and tool call IDs with unsupported characters.
//! All other bytes are preserved, because the prompt cache depends on them.
//!
//! A *signature* is opaque data that a provider returns with a model's thinking, and expects back in the next request.
//! A `Splice` edits parts of a JSON text, and keeps all other bytes.

use bytes::Bytes;
use memchr::memmem;

use super::adapt::plain_id;
use crate::dialects::anthropic_messages::{FOREIGN_CITATION_INDEX, FOREIGN_SEARCH_PREFIX};
use crate::edit::{Draft, Splice};
use crate::scan::{self, after, skip_space, string_end};

const SIGNATURE: &[u8] = b"\"signature\"";
const CALL_ID: &[u8] = b"\"tool_use_id\"";

/// Removes foreign thinking blocks from a request to Claude and rewrites invalid tool call IDs.
pub(super) fn sanitize(draft: &mut Draft, body: &[u8]) {
    if !may_need_repair(body) {
        return;
    }
    let Some(messages) = draft.value("messages") else { return };
    let Some(Repaired { text, lost_last_thinking }) = repair(&messages) else { return };
    draft.set("messages", text);
    // With a thinking budget (the type `enabled`), Claude requires the thinking block that preceded the pending tool
    // call. If that block was removed, thinking is turned off.
    let thinking = draft.value("thinking").unwrap_or_default();
    if lost_last_thinking && memmem::find(&thinking, b"\"enabled\"").is_some() {
        draft.remove("thinking");
    }
}

/// A fast check for foreign signatures and IDs, so that most bodies need no parsing.
fn may_need_repair(body: &[u8]) -> bool {
    // Tests the string after each occurrence of the member `name`, wherever it is in the body.
    let is_any = |name: &[u8], is_foreign: fn(&[u8]) -> bool| {
        let mut values = memmem::find_iter(body, name).filter_map(|at| {
            let start = skip_space(body, after(body, skip_space(body, at + name.len()), b':')?);
            Some(&body[start..string_end(body, start)?])
        });
        values.any(is_foreign)
    };
    // Foreign citations need no check of their own. They follow a foreign search, whose result has a `tool_use_id`.
    is_any(SIGNATURE, is_foreign_signature)
        || is_any(CALL_ID, |id| renamed(id).is_some() || is_foreign_search(id))
}

/// Whether a quoted ID is that of another provider's search.
fn is_foreign_search(id: &[u8]) -> bool {
    id.get(1..).is_some_and(|id| id.starts_with(FOREIGN_SEARCH_PREFIX.as_bytes()))
}

/// Whether a quoted signature is empty or another vendor's. The gateway gives those a prefix such as `google:`, and
/// Claude's own signatures contain no colon.
fn is_foreign_signature(value: &[u8]) -> bool {
    value == b"\"\"" || value.contains(&b':')
}

/// Rewrites a quoted ID so that Claude accepts it. Returns `None` if the ID is already valid.
fn renamed(value: &[u8]) -> Option<String> {
    let id = scan::text(value)?;
    let plain = plain_id(&id);
    (*plain != *id).then(|| format!("\"{plain}\""))
}

#[derive(Debug, PartialEq, Eq)]
struct Repaired {
    text: Bytes,
    /// The last message has tool results, and a thinking block was removed from the turn that made those calls.
    lost_last_thinking: bool,
}

/// Repairs a JSON array of messages. Returns `None` if nothing changes or `text` is not such an array.
fn repair(text: &Bytes) -> Option<Repaired> {
    let mut splice = Splice::new(text);
    let mut last_assistant_lost_thinking = false;
    let mut last_message_has_results = false;
    // `retain` removes each message for which the closure returns false.
    splice.retain(scan::elements(text), |splice, message| {
        let member = |name| scan::members(message).find(|member| member.is(name)).map(|member| member.value);
        let Some(content) = member("content").filter(|content| content.starts_with(b"[")) else {
            return true;
        };
        let blocks = || scan::elements(content).map(Block::read);
        if member("role").is_some_and(|role| role == b"\"assistant\"") {
            last_assistant_lost_thinking = blocks().any(|block| block == Block::ForeignThinking);
        }
        last_message_has_results = blocks().any(|block| matches!(block, Block::ToolResult(_)));

        // Claude rejects a message with empty content, so a message that would lose all its blocks is removed.
        let has_blocks = scan::elements(content).next().is_some();
        if has_blocks && blocks().all(Block::is_removed) {
            return false;
        }
        repair_blocks(splice, content);
        true
    });
    let lost_last_thinking = last_assistant_lost_thinking && last_message_has_results;
    Some(Repaired { text: splice.changed()?, lost_last_thinking })
}

/// Removes foreign blocks and citations from a message's `content`, and rewrites invalid tool call IDs.
fn repair_blocks(splice: &mut Splice<'_>, content: &[u8]) {
    splice.retain(scan::elements(content), |splice, json| {
        let block = Block::read(json);
        if block == Block::ForeignCitations {
            splice.retain(scan::members(json), |_, member| !member.is("citations"));
        }
        if let Block::ToolCall(Some(id)) | Block::ToolResult(Some(id)) = block
            && let Some(plain) = renamed(id)
        {
            splice.replace(id, plain.into());
        }
        !block.is_removed()
    });
}

/// A content block, classified by the repair that it may need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Block<'a> {
    Unchanged,
    /// A thinking block that is unsigned or signed by another vendor.
    ForeignThinking,
    /// The call or the result of another provider's search.
    ForeignSearch,
    /// A text that cites the results of such a search.
    ForeignCitations,
    /// A tool call with its quoted ID.
    ToolCall(Option<&'a [u8]>),
    /// A tool result with the quoted ID of its call.
    ToolResult(Option<&'a [u8]>),
}

impl<'a> Block<'a> {
    const fn is_removed(self) -> bool {
        matches!(self, Self::ForeignThinking | Self::ForeignSearch)
    }

    fn read(text: &'a [u8]) -> Self {
        let member = |name| scan::member(text, name);
        let is_foreign_citation = |citation| {
            scan::member(citation, "encrypted_index")
                .and_then(scan::text)
                .is_some_and(|index| index == FOREIGN_CITATION_INDEX)
        };
        match member("type") {
            Some(b"\"thinking\"") if member("signature").is_none_or(is_foreign_signature) => {
                Self::ForeignThinking
            }
            Some(b"\"server_tool_use\"" | b"\"web_search_tool_result\"")
                if member("id").or_else(|| member("tool_use_id")).is_some_and(is_foreign_search) =>
            {
                Self::ForeignSearch
            }
            Some(b"\"text\"")
                if member("citations").is_some_and(|list| scan::elements(list).any(is_foreign_citation)) =>
            {
                Self::ForeignCitations
            }
            Some(b"\"tool_use\"") => Self::ToolCall(member("id")),
            Some(b"\"tool_result\"") => Self::ToolResult(member("tool_use_id")),
            _ => Self::Unchanged,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(body: &str) -> String {
        let mut draft = Draft::read(Bytes::from(body.to_owned()));
        sanitize(&mut draft, body.as_bytes());
        String::from_utf8(draft.finish().concat().to_vec()).unwrap()
    }

    #[test]
    fn claude_history_is_unchanged() {
        let signed = r#"{"messages": [ {"role":"user","content":"a \"signature\":\"\" b"}, {"role":"assistant", "content":[{"type":"thinking","thinking":"\u00e9","signature":"EqQB+/=="}, {"type":"tool_use","id":"toolu_1","name":"f","input":{}}]} ,{"role":"user","content":[{"type":"tool_result","tool_use_id":"toolu_1"}]}]}"#;
        assert_eq!(sent(signed), signed);
    }

    #[test]
    fn history_from_other_providers_is_sanitized() {
        let thinking_block =
            |signature: &str| format!(r#"{{"type":"thinking","thinking":"t","signature":"{signature}"}}"#);
        let [unsigned, googles] = ["", "google:abc"].map(thinking_block);
        let call = r#"{"type":"tool_use","id":"functions.f:0","name":"f","input":{}}"#;
        let tool_result = r#"{"role":"user","content":[{"type":"tool_result","tool_use_id":"functions.f:0","content":"4"}]}"#;
        let plain = plain_id("functions.f:0").into_owned();
        let text = r#"{"type":"text","text":"x"}"#;
        let body = |messages: &str| format!(r#"{{"messages":[{messages}],"thinking":{{"type":"enabled"}}}}"#);
        let assistant = |blocks: &str| format!(r#"{{"role":"assistant","content":[{blocks}]}}"#);

        let before = body(&[assistant(&format!("{unsigned},{text}")), assistant(&googles)].join(","));
        assert_eq!(sent(&before), body(&assistant(text)), "a message of thinking alone is left out");

        let before = body(&[assistant(&format!("{unsigned},{call}")), tool_result.to_owned()].join(","));
        let after = [assistant(call), tool_result.to_owned()].join(",").replace("functions.f:0", &plain);
        assert_eq!(sent(&before), format!(r#"{{"messages":[{after}]}}"#), "budgeted thinking is removed too");
    }

    #[test]
    fn truncated_bodies_never_panic() {
        let body = r#"{"messages":[{"role":"assistant","content":[{"type":"thinking","signature":"","x":[1,{}]}]},{"content":null},7]}"#;
        for end in 0..body.len() {
            let _whatever = repair(&Bytes::from(&body[end..]));
            sent(&body[..end]);
        }
    }
}
