//! Decodes and encodes non-streaming Anthropic Messages responses.

use std::collections::VecDeque;

use serde_json::value::RawValue;

use super::wire::{BlockRead, BlockWritten, Caller, MessageRead, MessageWritten, Null, UsageWritten};
use super::{search, stop_reason, stop_reason_name};
use crate::canonical::{Block, Citation, Reply, Search, Stop, StopReason};
use crate::dialects::tool_input::ToolInput;
use crate::dialects::web_search::{self, CitedText};
use crate::dialects::{non_empty, parse, writer};
use crate::error::Malformed;

pub(super) fn decode(body: &[u8]) -> Result<Reply, Malformed> {
    let message: MessageRead<'_> = parse(body, "Anthropic Messages response")?;
    let Some(content) = message.content else {
        let message = "Invalid Anthropic Messages response: `content` is missing.";
        return Err(Malformed::at("content", message));
    };
    let citations = citations(&content);
    Ok(Reply {
        id: message.id.into_string(),
        model: message.model.into_string(),
        created_s: 0,
        blocks: decode_blocks(content),
        citations,
        stop: Stop {
            reason: message.stop_reason.map_or(StopReason::EndTurn, |name| stop_reason(&name)),
            sequence: non_empty(message.stop_sequence),
        },
        usage: message.usage.map(|tokens| tokens.usage()),
        ..Reply::default()
    })
}

/// The citations of all text blocks. Each covers its whole block.
fn citations(content: &[BlockRead<'_>]) -> Vec<Citation> {
    let mut citations = Vec::new();
    if content.iter().all(|block| block.citations.is_none()) {
        return citations;
    }
    let mut text = CitedText::default();
    for block in content {
        let start = text.len();
        text.push(block.text.as_deref().unwrap_or_default());
        let bytes = start..text.len();
        citations.extend(
            search::pages(block.citations)
                .into_iter()
                .filter_map(|page| text.cite_bytes(page, bytes.clone())),
        );
    }
    citations
}

fn decode_blocks(content: Vec<BlockRead<'_>>) -> Vec<Block> {
    let mut blocks = Vec::new();
    // The queries of the searches whose results have not come yet.
    let mut queries = VecDeque::new();
    let mut has_searched = false;
    for read in content {
        match &*read.r#type {
            "server_tool_use" if read.name.as_deref() == Some(web_search::NAME) => {
                queries.push_back(search::query(read.input.map_or("", RawValue::get)));
            }
            "web_search_tool_result" => {
                has_searched = true;
                let query = queries.pop_front().unwrap_or_default();
                blocks.push(Block::Search(Search { query, results: search::pages(read.content) }));
            }
            _ => match (blocks.last_mut(), decode_block(read)) {
                // Claude starts a new block at each citation, even within a sentence.
                (Some(Block::Text(earlier)), Some(Block::Text(text))) if has_searched => {
                    earlier.push_str(&text);
                }
                (_, block) => blocks.extend(block),
            },
        }
    }
    blocks
}

/// Returns `None` for block types that a translated request cannot produce.
fn decode_block(read: BlockRead<'_>) -> Option<Block> {
    match &*read.r#type {
        "text" => non_empty(read.text).map(Block::Text),
        "thinking" => Some(Block::Thinking {
            text: non_empty(read.thinking).unwrap_or_default(),
            signature: non_empty(read.signature),
        }),
        "redacted_thinking" => non_empty(read.data).map(|data| Block::RedactedThinking { data }),
        "tool_use" => Some(Block::ToolCall {
            id: non_empty(read.id).unwrap_or_default(),
            name: non_empty(read.name).unwrap_or_default(),
            arguments: read.input.map_or("{}", RawValue::get).to_owned(),
        }),
        _ => None,
    }
}

pub(super) fn encode(reply: &Reply) -> Vec<u8> {
    let message = MessageWritten {
        id: &reply.id,
        r#type: "message",
        role: "assistant",
        model: &reply.model,
        content: encode_blocks(reply),
        stop_reason: Some(stop_reason_name(reply.stop.reason)),
        stop_sequence: reply.stop.sequence.as_deref(),
        stop_details: Null,
        container: Null,
        diagnostics: Null,
        usage: UsageWritten::from(reply.usage.unwrap_or_default()).with_searches(reply.searches().count()),
    };
    writer::to_json(&message)
}

fn encode_blocks(reply: &Reply) -> Vec<BlockWritten<'_>> {
    let mut citations_by_text = web_search::by_text(reply.texts(), &reply.citations).into_iter();
    let mut written = Vec::with_capacity(reply.blocks.len());
    for block in &reply.blocks {
        let block = match block {
            Block::Text(text) => {
                let citations = citations_by_text.next().into_iter().flatten().map(Into::into).collect();
                BlockWritten::Text { text: text.into(), citations }
            }
            // `ContentBlock` in Anthropic's SDK has no image.
            Block::Image(image) => {
                BlockWritten::Text { text: image.markdown().into(), citations: Vec::new() }
            }
            Block::Search(search) => {
                let [call, result] = search::blocks(search, &reply.id, written.len());
                written.push(call);
                result
            }
            Block::Thinking { text, signature } => {
                BlockWritten::Thinking { thinking: text, signature: signature.as_deref().unwrap_or_default() }
            }
            Block::RedactedThinking { data } => BlockWritten::RedactedThinking { data },
            Block::ToolCall { id, name, arguments } => {
                BlockWritten::ToolUse { id, name, input: ToolInput::of(arguments), caller: Caller::Direct }
            }
        };
        written.push(block);
    }
    written
}
