//! Decodes and encodes non-streaming Cohere chat responses.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use super::wire::{LogprobsRead, LogprobsWritten, UsageRead, UsageWritten};
use super::{finish_reason, stop_reason};
use crate::borrowed::Text;
use crate::canonical::{Block, ChosenToken, Reply, Stop, ToolsCalled, Usage};
use crate::dialects::call_ids::CallIds;
use crate::dialects::openai_chat::{self, CallRead, CallWritten, ContentRead};
use crate::dialects::{non_empty, parse, writer};
use crate::error::Malformed;

#[derive(Deserialize)]
struct ResponseRead<'a> {
    #[serde(borrow, default)]
    id: Text<'a>,
    #[serde(default)]
    finish_reason: Text<'a>,
    message: Option<Message<'a>>,
    usage: Option<UsageRead>,
    logprobs: Option<Vec<LogprobsRead<'a>>>,
}

#[derive(Deserialize)]
struct Message<'a> {
    #[serde(borrow)]
    tool_plan: Option<Text<'a>>,
    content: Option<ContentRead<'a>>,
    tool_calls: Option<Vec<CallRead<'a>>>,
}

pub(super) fn decode(body: &[u8]) -> Result<Reply, Malformed> {
    let response: ResponseRead<'_> = parse(body, "Cohere chat response")?;
    let Some(message) = response.message else {
        let message = "Invalid Cohere chat response: `message` is missing.";
        return Err(Malformed::at("message", message));
    };
    // Missing call IDs are generated from the response's ID and creation time. Cohere reports no time, hence the 0.
    let blocks = blocks(message, &mut CallIds::of(&response.id, 0));
    let tool_use = ToolsCalled::of(&blocks);
    Ok(Reply {
        id: response.id.into_string(),
        // A Cohere response has no model name or timestamp.
        model: String::new(),
        created_s: 0,
        blocks,
        stop: Stop { reason: stop_reason(&response.finish_reason)?.or_tool_use(tool_use), sequence: None },
        usage: response.usage.map(Usage::from),
        logprobs: response.logprobs.into_iter().flatten().map(ChosenToken::from).collect(),
        ..Reply::default()
    })
}

fn blocks(message: Message<'_>, ids: &mut CallIds) -> Vec<Block> {
    let ContentRead { text, thinking } = message.content.unwrap_or_default();
    let thinking_texts = [non_empty(Some(thinking)), non_empty(message.tool_plan)].into_iter().flatten();
    let mut blocks: Vec<Block> =
        thinking_texts.map(|text| Block::Thinking { text, signature: None }).collect();
    blocks.extend(non_empty(Some(text)).map(Block::Text));
    blocks.extend(
        message.tool_calls.into_iter().flatten().map(|call| openai_chat::decode_response_call(call, ids)),
    );
    blocks
}

#[derive(Serialize)]
struct ResponseWritten<'a> {
    id: &'a str,
    finish_reason: &'static str,
    message: MessageWritten<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    usage: Option<UsageWritten>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    logprobs: Vec<LogprobsWritten<'a>>,
}

#[derive(Default, Serialize)]
struct MessageWritten<'a> {
    role: &'static str,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    content: Vec<PartWritten<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tool_plan: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    tool_calls: Vec<CallWritten<'a>>,
}

#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum PartWritten<'a> {
    Text { text: Cow<'a, str> },
    Thinking { thinking: &'a str },
}

pub(super) fn encode(reply: &Reply) -> Vec<u8> {
    let response = ResponseWritten {
        id: &reply.id,
        finish_reason: finish_reason(reply.stop.reason),
        message: message(&reply.blocks),
        usage: reply.usage.map(UsageWritten::from),
        logprobs: reply.logprobs.iter().map(LogprobsWritten::from).collect(),
    };
    writer::to_json(&response)
}

/// Thinking before tool calls becomes `tool_plan`, the only thinking that clients send back. The format has no field
/// for signatures.
fn message(blocks: &[Block]) -> MessageWritten<'_> {
    let mut message = MessageWritten { role: "assistant", ..MessageWritten::default() };
    let has_calls = blocks.iter().any(|block| matches!(block, Block::ToolCall { .. }));
    for block in blocks {
        match block {
            Block::Text(text) => message.content.push(PartWritten::Text { text: text.into() }),
            Block::Image(image) => message.content.push(PartWritten::Text { text: image.markdown().into() }),
            Block::Thinking { text, .. } if text.is_empty() => {}
            Block::Thinking { text, .. } if has_calls => {
                message.tool_plan.get_or_insert_default().push_str(text);
            }
            Block::Thinking { text, .. } => message.content.push(PartWritten::Thinking { thinking: text }),
            Block::RedactedThinking { .. } | Block::Search(_) => {}
            Block::ToolCall { id, name, arguments } => {
                message.tool_calls.push(CallWritten::new(id, name, arguments));
            }
        }
    }
    message
}
