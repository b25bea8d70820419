//! Decodes and encodes non-streaming chat completions.
//!
//! A *signature* is opaque data that a provider returns with a model's thinking, and expects back in the next request.

use serde::Serialize;

use super::images::{self, ImageWritten};
use super::search::AnnotationWritten;
use super::signatures::{self, ReasoningDetails};
use super::wire::{
    CallRead, CallWritten, ContentRead, LogprobsRead, LogprobsWritten, MessageRead, ResponseRead,
    ThinkingRead, ThinkingWritten, UsageWritten,
};
use super::{effective_stop_reason, finish_reason, stop, stop_reason};
use crate::borrowed::Text;
use crate::canonical::{Block, Json, Reply, StopReason, ToolsCalled};
use crate::dialects::call_ids::CallIds;
use crate::dialects::{non_empty, parse, writer};
use crate::error::Malformed;

pub(super) fn decode(body: &[u8]) -> Result<Reply, Malformed> {
    let response: ResponseRead<'_> = parse(body, "Chat Completions response")?;
    let no_message =
        || Malformed::at("choices", "Invalid Chat Completions response: no choice has a message.");
    let mut choice = response.choices.into_iter().flatten().next().ok_or_else(no_message)?;
    let matched = choice.take_stop_sequence();
    let reason = stop_reason(&choice.finish_reason.unwrap_or_default())?;
    // Gemini omits the message if thinking has used up the output cap, and Azure if a filter has withheld it.
    let is_cut_off = matches!(reason, StopReason::MaxTokens | StopReason::Refusal);
    let message = choice.message.or(is_cut_off.then(MessageRead::default)).ok_or_else(no_message)?;

    let refused = message.refusal.as_ref().is_some_and(|refusal| !refusal.is_empty());
    // `ids` generates an ID for each tool call that has none, or a repeated one.
    let mut ids = CallIds::of(&response.id, response.created.or_zero());
    let blocks = blocks(message, &mut ids);
    let reason = effective_stop_reason(reason, refused, ToolsCalled::of(&blocks));
    Ok(Reply {
        id: response.id.into_string(),
        model: response.model.into_string(),
        created_s: response.created.or_zero(),
        stop: stop(reason, matched),
        blocks,
        usage: response.usage.map(|usage| usage.usage()),
        logprobs: choice.logprobs.map_or_default(LogprobsRead::into_tokens),
        ..Reply::default()
    })
}

/// Decodes a message into blocks in this order: thinking, text, images, a refusal, tool calls.
fn blocks(message: MessageRead<'_>, ids: &mut CallIds) -> Vec<Block> {
    let ContentRead { text, thinking: inline_thinking } = message.content.unwrap_or_default();
    // Servers put plain thinking in one of three places.
    let unsigned = non_empty(message.reasoning_content)
        .or(non_empty(message.reasoning))
        .or(non_empty(Some(inline_thinking)));
    let signed = message.thinking_blocks.into_iter().flatten().filter_map(thinking);
    let mut blocks: Vec<Block> = signed.collect();
    // The blocks contain the same thinking, so the plain text is used only if no block is readable.
    if !blocks.iter().any(|block| matches!(block, Block::Thinking { .. })) {
        // OpenRouter's `reasoning_details` must come back in the next request, so they are packed as a signature.
        let mut details = ReasoningDetails::default();
        details.extend(message.reasoning_details);
        let signature = details.take_signature();
        if unsigned.is_some() || signature.is_some() {
            blocks.push(Block::Thinking { text: unsigned.unwrap_or_default(), signature });
        }
    }

    blocks.extend(non_empty(Some(text)).map(Block::Text));
    blocks.extend(images::read(&message.images).map(Block::Image));
    blocks.extend(non_empty(message.refusal).map(Block::Text));
    for call in message.tool_calls.into_iter().flatten() {
        if let Some(signature) = signatures::of_extra_content(&call.extra_content) {
            blocks.push(Block::Thinking { text: String::new(), signature: Some(signature) });
        }
        blocks.push(tool_call(call, ids));
    }
    blocks
}

fn thinking(block: ThinkingRead<'_>) -> Option<Block> {
    if let Some(data) = non_empty(block.data) {
        return Some(Block::RedactedThinking { data });
    }
    let signature = non_empty(block.signature);
    let text = block.thinking.map_or_default(Text::into_string);
    (!text.is_empty() || signature.is_some()).then_some(Block::Thinking { text, signature })
}

pub(in crate::dialects) fn tool_call(call: CallRead<'_>, ids: &mut CallIds) -> Block {
    let function = call.function.unwrap_or_default();
    Block::ToolCall {
        id: ids.next(non_empty(call.id)),
        name: non_empty(function.name).unwrap_or_default(),
        arguments: non_empty(function.arguments)
            .filter(|text| text.trim() != "null")
            .unwrap_or_else(|| "{}".to_owned()),
    }
}

#[derive(Serialize)]
struct ResponseWritten<'a> {
    id: &'a str,
    object: &'static str,
    created: u64,
    model: &'a str,
    choices: Vec<ChoiceWritten<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    service_tier: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    usage: Option<UsageWritten>,
}

#[derive(Serialize)]
struct ChoiceWritten<'a> {
    index: usize,
    message: MessageWritten<'a>,
    logprobs: Option<LogprobsWritten<'a>>,
    finish_reason: &'static str,
}

#[derive(Default, Serialize)]
struct MessageWritten<'a> {
    role: &'static str,
    content: Option<String>,
    /// Always `null`, because a refusal's text goes into `content`.
    refusal: Option<()>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reasoning_content: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    thinking_blocks: Vec<ThinkingWritten<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    tool_calls: Vec<CallWritten<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    images: Vec<ImageWritten<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    annotations: Vec<AnnotationWritten<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    grounding_metadata: Option<&'a Json>,
    #[serde(skip_serializing_if = "Option::is_none")]
    safety_ratings: Option<&'a Json>,
}

pub(super) fn encode(reply: &Reply) -> Vec<u8> {
    let completion = ResponseWritten {
        id: &reply.id,
        object: "chat.completion",
        created: reply.created_s,
        model: &reply.model,
        choices: std::iter::once(reply).chain(&reply.other_choices).enumerate().map(choice).collect(),
        service_tier: reply.extras.service_tier.as_deref(),
        usage: reply.usage.map(UsageWritten::from),
    };
    writer::to_json(&completion)
}

fn choice((index, reply): (usize, &Reply)) -> ChoiceWritten<'_> {
    ChoiceWritten {
        index,
        message: MessageWritten {
            annotations: reply.citations.iter().map(Into::into).collect(),
            grounding_metadata: reply.extras.grounding_metadata.as_ref(),
            safety_ratings: reply.extras.safety_ratings.as_ref(),
            ..message(&reply.blocks)
        },
        logprobs: LogprobsWritten::of(&reply.logprobs),
        finish_reason: finish_reason(reply.stop.reason),
    }
}

fn message(blocks: &[Block]) -> MessageWritten<'_> {
    let mut message = MessageWritten { role: "assistant", ..MessageWritten::default() };
    for block in blocks {
        match block {
            Block::Text(text) => message.content.get_or_insert_default().push_str(text),
            Block::Image(image) => message.images.push(ImageWritten::new(message.images.len(), image)),
            Block::Search(_) => {}
            Block::Thinking { text, signature } => {
                message.reasoning_content.get_or_insert_default().push_str(text);
                if let Some(signature) = signature {
                    let signed_block = ThinkingWritten::Thinking { index: None, thinking: text, signature };
                    message.thinking_blocks.push(signed_block);
                }
            }
            Block::RedactedThinking { data } => {
                message.thinking_blocks.push(ThinkingWritten::RedactedThinking { index: None, data });
            }
            Block::ToolCall { id, name, arguments } => {
                message.tool_calls.push(CallWritten::new(id, name, arguments));
            }
        }
    }
    message
}
