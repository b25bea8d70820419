//! Decodes and encodes non-streaming Converse responses.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::encode_message::ReasoningBlock;
use super::wire::{BlockRead, Metrics, ReasoningRead, ServiceTier, ToolUseRead, UsageRead, UsageWritten};
use super::{stop_reason, stop_reason_name};
use crate::borrowed::Text;
use crate::canonical::{Block, Reply, Stop, Usage};
use crate::dialects::{non_empty, parse, writer};
use crate::error::Malformed;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ResponseRead<'a> {
    #[serde(borrow)]
    output: Option<Output<'a>>,
    stop_reason: Option<Text<'a>>,
    usage: Option<UsageRead>,
    service_tier: Option<ServiceTier>,
}

#[derive(Deserialize)]
struct Output<'a> {
    #[serde(borrow)]
    message: Option<Message<'a>>,
}

#[derive(Deserialize)]
struct Message<'a> {
    #[serde(borrow, default)]
    content: Vec<BlockRead<'a>>,
}

pub(super) fn decode(body: &[u8]) -> Result<Reply, Malformed> {
    let response: ResponseRead<'_> = parse(body, "Bedrock Converse response")?;
    let Some(message) = response.output.and_then(|output| output.message) else {
        let message = "Invalid Bedrock Converse response: `output.message` is missing.";
        return Err(Malformed::at("output.message", message));
    };
    Ok(Reply {
        blocks: message.content.into_iter().filter_map(decode_block).collect(),
        stop: Stop { reason: stop_reason(&response.stop_reason.unwrap_or_default())?, sequence: None },
        usage: response.usage.as_ref().map(Usage::from),
        extras: response.service_tier.map_or_default(Into::into),
        // A Converse response has no ID, model name or timestamp.
        ..Reply::default()
    })
}

/// Returns `None` for block types that a translated request cannot produce.
fn decode_block(read: BlockRead<'_>) -> Option<Block> {
    let BlockRead { text, reasoning_content, tool_use } = read;
    if let Some(reasoning) = reasoning_content {
        return thinking(reasoning);
    }
    if let Some(ToolUseRead { tool_use_id, name, input }) = tool_use {
        let arguments = input.map_or("{}", RawValue::get).to_owned();
        let id = tool_use_id.into_string();
        let name = name.into_string();
        return Some(Block::ToolCall { id, name, arguments });
    }
    non_empty(text).map(Block::Text)
}

fn thinking(read: ReasoningRead<'_>) -> Option<Block> {
    if let Some(reasoning) = read.reasoning_text {
        let text = reasoning.text.into_string();
        let signature = non_empty(reasoning.signature);
        return Some(Block::Thinking { text, signature });
    }
    non_empty(read.redacted_content).map(|data| Block::RedactedThinking { data })
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ResponseWritten<'a> {
    output: OutputWritten<'a>,
    stop_reason: &'static str,
    usage: UsageWritten,
    metrics: Metrics,
}

#[derive(Serialize)]
struct OutputWritten<'a> {
    message: MessageWritten<'a>,
}

#[derive(Serialize)]
struct MessageWritten<'a> {
    role: &'static str,
    content: Vec<BlockWritten<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
enum BlockWritten<'a> {
    Text(Cow<'a, str>),
    ReasoningContent(ReasoningBlock<'a>),
    ToolUse { tool_use_id: &'a str, name: &'a str, input: ToolInput<'a> },
}

/// A tool's input. Invalid JSON is kept as a JSON string.
#[derive(Serialize)]
#[serde(untagged)]
enum ToolInput<'a> {
    Given(&'a RawValue),
    Broken(&'a str),
}

pub(super) fn encode(reply: &Reply) -> Vec<u8> {
    let content = reply.blocks.iter().filter_map(encode_block).collect();
    let response = ResponseWritten {
        output: OutputWritten { message: MessageWritten { role: "assistant", content } },
        stop_reason: stop_reason_name(reply.stop.reason),
        usage: UsageWritten::from(reply.usage.unwrap_or_default()),
        metrics: Metrics::UNKNOWN,
    };
    writer::to_json(&response)
}

fn encode_block(block: &Block) -> Option<BlockWritten<'_>> {
    Some(match block {
        // The Converse API has no web search.
        Block::Search(_) => return None,
        Block::Text(text) => BlockWritten::Text(text.into()),
        Block::Image(image) => BlockWritten::Text(image.markdown().into()),
        Block::Thinking { text, signature } => {
            let signature = signature.as_deref();
            BlockWritten::ReasoningContent(ReasoningBlock::ReasoningText { text, signature })
        }
        Block::RedactedThinking { data } => {
            BlockWritten::ReasoningContent(ReasoningBlock::RedactedContent(data))
        }
        Block::ToolCall { id, name, arguments } => {
            let input =
                serde_json::from_str(arguments).map_or(ToolInput::Broken(arguments), ToolInput::Given);
            BlockWritten::ToolUse { tool_use_id: id, name, input }
        }
    })
}
