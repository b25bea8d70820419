//! Decodes and encodes non-streaming responses of the Responses API.

use super::signature;
use super::wire::{Answer, ItemRead, ItemWritten, ResponseWritten, Status, item_id};
use crate::canonical::{Block, Chosen, Echo, Reply, Stop, StopReason, ToolsAsked, Usage};
use crate::dialects::call_ids::CallIds;
use crate::dialects::sealed::Sealed;
use crate::dialects::{said, writer};
use crate::error::{ApiError, Malformed};

pub(super) fn decode(body: &[u8]) -> Result<Reply, Malformed> {
    let mut answer: Answer<'_> = serde_json::from_slice(body)
        .map_err(|error| Malformed::new(format!("Invalid Responses API response: {error}.")))?;
    if answer.error.0 {
        return Err(Malformed::at("error", ApiError::of_event(body).message));
    }
    let Some(mut output) = answer.output.take() else {
        let message = "Invalid Responses API response: `output` is missing.";
        return Err(Malformed::at("output", message));
    };
    let created_s = answer.created_at.0.unwrap_or(0);
    let mut ids = CallIds::of(&answer.id, created_s);
    let refused = output.iter().any(is_refusal);
    let parts = output.iter_mut().flat_map(|item| item.content.iter_mut().flatten());
    let chosen = parts.flat_map(|part| part.logprobs.take().unwrap_or_default()).map(Chosen::from).collect();
    let blocks: Vec<Block> = output.into_iter().flat_map(|item| blocks(item, &mut ids)).collect();
    let asked = blocks.iter().any(|block| matches!(block, Block::ToolCall { .. }));
    let reason =
        settled(answer.stop_reason(), refused, if asked { ToolsAsked::Some } else { ToolsAsked::None });
    Ok(Reply {
        id: answer.id.0.into_owned(),
        model: answer.model.0.into_owned(),
        created_s,
        blocks,
        stop: Stop { reason, sequence: None },
        usage: answer.usage.map(Usage::from),
        chosen,
    })
}

/// Corrects the stop reason. The response status does not indicate refusals or tool calls.
pub(super) fn settled(reason: StopReason, refused: bool, asked: ToolsAsked) -> StopReason {
    if refused && reason == StopReason::EndTurn { StopReason::Refusal } else { reason.or_tool_use(asked) }
}

fn is_refusal(item: &ItemRead<'_>) -> bool {
    item.content.iter().flatten().any(|part| !part.refusal.is_empty())
}

/// Decodes an output item. Items from server-side tools are dropped, except images: they have already run, and other
/// dialects cannot represent them.
fn blocks(item: ItemRead<'_>, ids: &mut CallIds) -> Vec<Block> {
    match &*item.r#type {
        "message" => {
            let parts = item.content.into_iter().flatten();
            let texts = parts.flat_map(|part| [part.text, part.refusal]);
            texts.filter_map(|text| said(Some(text))).map(Block::Text).collect()
        }
        "image_generation_call" => item.into_image().map(Block::Image).into_iter().collect(),
        "reasoning" => thought(&item).into_iter().collect(),
        "function_call" => vec![Block::ToolCall {
            id: ids.next(said(item.call_id)),
            name: said(item.name).unwrap_or_default(),
            arguments: said(item.arguments).unwrap_or_else(|| "{}".to_owned()),
        }],
        _ => Vec::new(),
    }
}

fn thought(item: &ItemRead<'_>) -> Option<Block> {
    let text = item.thinking();
    let encrypted = item.encrypted_content.as_ref().filter(|encrypted| !encrypted.is_empty());
    match encrypted.map(|encrypted| signature::read(&item.id, encrypted)) {
        Some(Sealed::Redacted(data)) => Some(Block::RedactedThinking { data }),
        Some(Sealed::Signature(signature)) => Some(Block::Thinking { text, signature: Some(signature) }),
        None => (!text.is_empty()).then_some(Block::Thinking { text, signature: None }),
    }
}

pub(super) fn encode(reply: &Reply, echo: &Echo) -> Vec<u8> {
    let status = Status::Over(reply.stop.reason);
    let blocks = reply.blocks.iter().enumerate();
    let ids: Vec<String> = blocks.map(|(index, block)| item_id(block, &reply.id, index)).collect();
    let last = ids.len().saturating_sub(1);
    // Upstreams that return logprobs produce a single text block.
    let text = reply.blocks.iter().position(|block| matches!(block, Block::Text(_)));
    let items = ids.iter().zip(&reply.blocks).enumerate().map(|(index, (id, block))| {
        let chosen: &[Chosen] = if text == Some(index) { &reply.chosen } else { &[] };
        // Only the last item can be truncated.
        let status = if index == last { status.word() } else { "completed" };
        ItemWritten::of((id, status), (block, chosen), echo)
    });
    let response = ResponseWritten {
        id: &reply.id,
        model: &reply.model,
        created_s: reply.created_s,
        status,
        output: items.collect(),
        usage: reply.usage,
        error: None,
        echo,
    };
    writer::written(&response)
}
