//! Repairs a Messages conversation that includes turns from other vendors' models. Claude rejects thinking blocks that
//! it did not sign, and tool call IDs with unsupported characters. All other bytes are preserved, because the prompt
//! cache depends on them.

use std::ops::Range;

use bytes::Bytes;
use memchr::memmem;

use super::adapt::plain_id;
use crate::edit::Draft;
use crate::scan::{self, after, skip_space, value_end};

const SIGNATURE: &[u8] = b"\"signature\"";
const CALL_ID: &[u8] = b"\"tool_use_id\"";

/// Removes foreign thinking blocks from a request to Claude and rewrites invalid tool call IDs.
pub(super) fn sanitize(draft: &mut Draft, body: &[u8]) {
    if !may_need_repair(body) {
        return;
    }
    let Some(messages) = draft.value("messages") else { return };
    let Some(Repaired { text, lost_last_thinking }) = repair(&messages) else { return };
    draft.set("messages", Bytes::from(text));
    // With a thinking budget, Claude requires the thinking block that preceded the pending tool call.
    let thinking = draft.value("thinking").unwrap_or_default();
    if lost_last_thinking && memmem::find(&thinking, b"\"enabled\"").is_some() {
        draft.remove("thinking");
    }
}

/// A fast check for foreign signatures and IDs, so that most bodies need no parsing.
fn may_need_repair(body: &[u8]) -> bool {
    let is_any = |name: &[u8], is_foreign: fn(&[u8]) -> bool| {
        let values = memmem::find_iter(body, name).filter_map(|at| {
            let start = skip_space(body, after(body, skip_space(body, at + name.len()), b':')?);
            Some(&body[start..value_end(body, start)?])
        });
        values.filter(|value| value.starts_with(b"\"")).any(is_foreign)
    };
    is_any(SIGNATURE, is_foreign_signature) || is_any(CALL_ID, |id| renamed(id).is_some())
}

/// Signatures that the gateway encodes contain a colon. Claude's signatures do not.
fn is_foreign_signature(value: &[u8]) -> bool {
    value == b"\"\"" || value.contains(&b':')
}

/// Rewrites a quoted ID so that Claude accepts it. Returns `None` if the ID is already valid.
fn renamed(value: &[u8]) -> Option<String> {
    let id: String = serde_json::from_slice(value).ok()?;
    let plain = plain_id(&id);
    (*plain != *id).then(|| format!("\"{plain}\""))
}

#[derive(Debug, PartialEq, Eq)]
struct Repaired {
    text: Vec<u8>,
    /// The last message has tool results, and a thinking block was removed from the turn that made those calls.
    lost_last_thinking: bool,
}

/// Repairs a JSON array of messages. Returns `None` if nothing changes or `text` is not such an array.
fn repair(text: &[u8]) -> Option<Repaired> {
    let mut output: Vec<Vec<u8>> = Vec::new();
    let (mut is_changed, mut lost, mut has_results) = (false, false, false);
    for message in elements(text, 0)? {
        let message = &text[message];
        let object = scan::object(message)?;
        let content =
            object.members.iter().find(|member| scan::key_is(&message[member.key.clone()], "content"));
        let Some(blocks) = content.and_then(|content| elements(message, content.value.start)) else {
            output.push(message.to_vec());
            (lost, has_results) = (false, false);
            continue;
        };
        let content_range = content?.value.clone();
        let classified: Vec<Block> =
            blocks.iter().map(|block| Block::read(&message[block.clone()])).collect();
        let role = object.members.iter().find(|member| scan::key_is(&message[member.key.clone()], "role"));
        if role.is_some_and(|role| &message[role.value.clone()] == b"\"assistant\"") {
            lost = classified.contains(&Block::ForeignThinking);
        }
        has_results = classified.iter().any(|block| matches!(block, Block::ToolResult(_)));
        if classified
            .iter()
            .all(|block| matches!(block, Block::Unchanged | Block::ToolCall(None) | Block::ToolResult(None)))
        {
            output.push(message.to_vec());
            continue;
        }
        is_changed = true;
        let written = blocks.iter().zip(classified).filter_map(|(block, classified)| {
            let block = &message[block.clone()];
            match classified {
                Block::ForeignThinking => None,
                Block::Unchanged => Some(block.to_vec()),
                Block::ToolCall(id) | Block::ToolResult(id) => Some(id.map_or_else(
                    || block.to_vec(),
                    |(at, id)| [&block[..at.start], id.as_bytes(), &block[at.end..]].concat(),
                )),
            }
        });
        let written: Vec<Vec<u8>> = written.collect();
        // Claude rejects a message with empty content.
        if !written.is_empty() {
            let content = written.join(&b","[..]);
            output.push(
                [&message[..content_range.start], b"[", &content, b"]", &message[content_range.end..]]
                    .concat(),
            );
        }
    }
    let text = [&b"["[..], &output.join(&b","[..]), b"]"].concat();
    is_changed.then_some(Repaired { text, lost_last_thinking: lost && has_results })
}

/// A content block, classified by the repair that it needs.
#[derive(Debug, PartialEq, Eq)]
enum Block {
    Unchanged,
    /// A thinking block that is unsigned or signed by another vendor.
    ForeignThinking,
    /// A tool call, with the range and replacement of its ID if the ID is invalid.
    ToolCall(Option<(Range<usize>, String)>),
    /// A tool result, with the same ID replacement.
    ToolResult(Option<(Range<usize>, String)>),
}

impl Block {
    fn read(text: &[u8]) -> Self {
        let Some(object) = scan::object(text) else { return Self::Unchanged };
        let member = |name: &str| {
            let found = object.members.iter().rfind(|member| scan::key_is(&text[member.key.clone()], name));
            found.map(|member| member.value.clone())
        };
        let id = |name: &str| member(name).and_then(|at| Some((at.clone(), renamed(&text[at])?)));
        match member("type").map(|kind| &text[kind]) {
            Some(b"\"thinking\"") => {
                let signature = member("signature").map_or(&b"\"\""[..], |signature| &text[signature]);
                if is_foreign_signature(signature) { Self::ForeignThinking } else { Self::Unchanged }
            }
            Some(b"\"tool_use\"") => Self::ToolCall(id("id")),
            Some(b"\"tool_result\"") => Self::ToolResult(id("tool_use_id")),
            _ => Self::Unchanged,
        }
    }
}

/// The byte ranges of the elements of the array at `start`, or `None` if it is not an array.
fn elements(text: &[u8], start: usize) -> Option<Vec<Range<usize>>> {
    let mut at = skip_space(text, after(text, skip_space(text, start), b'[')?);
    let mut elements = Vec::new();
    while text.get(at)? != &b']' {
        let end = value_end(text, at)?;
        elements.push(at..end);
        at = skip_space(text, end);
        if text.get(at) == Some(&b',') {
            at = skip_space(text, at + 1);
        }
    }
    Some(elements)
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
            let _whatever = repair(&body.as_bytes()[end..]);
            sent(&body[..end]);
        }
    }
}
