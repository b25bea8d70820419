//! Decodes and encodes non-streaming Anthropic Messages responses.

use super::wire::{BlockRead, BlockWritten, Caller, MessageRead, MessageWritten, Null, UsageWritten};
use super::{stop_reason, stop_reason_name};
use crate::canonical::{Block, Reply, Stop, StopReason};
use crate::dialects::tool_input::ToolInput;
use crate::dialects::{non_empty, parse, writer};
use crate::error::Malformed;

pub(super) fn decode(body: &[u8]) -> Result<Reply, Malformed> {
    let message: MessageRead<'_> = parse(body, "Anthropic Messages response")?;
    let Some(content) = message.content else {
        let message = "Invalid Anthropic Messages response: `content` is missing.";
        return Err(Malformed::at("content", message));
    };
    Ok(Reply {
        id: message.id.into_string(),
        model: message.model.into_string(),
        created_s: 0,
        blocks: content.into_iter().filter_map(decode_block).collect(),
        stop: Stop {
            reason: message.stop_reason.map_or(StopReason::EndTurn, |name| stop_reason(&name)),
            sequence: non_empty(message.stop_sequence),
        },
        usage: message.usage.map(|tokens| tokens.usage()),
        ..Reply::default()
    })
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
            arguments: read.input.map_or("{}", serde_json::value::RawValue::get).to_owned(),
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
        content: reply.blocks.iter().map(encode_block).collect(),
        stop_reason: Some(stop_reason_name(reply.stop.reason)),
        stop_sequence: reply.stop.sequence.as_deref(),
        stop_details: Null,
        container: Null,
        diagnostics: Null,
        usage: UsageWritten::from(reply.usage.unwrap_or_default()),
    };
    writer::to_json(&message)
}

fn encode_block(block: &Block) -> BlockWritten<'_> {
    match block {
        Block::Text(text) => BlockWritten::Text { text: text.into(), citations: [] },
        // `ContentBlock` in Anthropic's SDK has no image.
        Block::Image(image) => BlockWritten::Text { text: image.markdown().into(), citations: [] },
        Block::Thinking { text, signature } => {
            BlockWritten::Thinking { thinking: text, signature: signature.as_deref().unwrap_or_default() }
        }
        Block::RedactedThinking { data } => BlockWritten::RedactedThinking { data },
        Block::ToolCall { id, name, arguments } => {
            BlockWritten::ToolUse { id, name, input: ToolInput::of(arguments), caller: Caller::Direct }
        }
    }
}
