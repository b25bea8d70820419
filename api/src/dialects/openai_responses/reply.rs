//! Decodes and encodes non-streaming responses of the Responses API.
//!
//! A *signature* is opaque data that a provider returns with a model's thinking, and expects back in the next request.
//! `Retained` is what the gateway kept from the request in order to build the response, such as the client's tools.

use super::wire::{ItemRead, ItemWritten, ResponseRead, ResponseWritten, Status, TextDetails, item_id};
use super::{search, signature};
use crate::canonical::{Block, ChosenToken, Citation, Reply, Retained, Stop, ToolsCalled};
use crate::dialects::call_ids::CallIds;
use crate::dialects::openai_chat::effective_stop_reason;
use crate::dialects::signature_envelope::SignatureData;
use crate::dialects::web_search::{self, CitedText};
use crate::dialects::{non_empty, parse, writer};
use crate::error::{ApiError, Malformed};

pub(super) fn decode(body: &[u8]) -> Result<Reply, Malformed> {
    let mut response: ResponseRead<'_> = parse(body, "Responses API response")?;
    if response.error.is_set {
        return Err(ApiError::from_event(body).into());
    }
    let Some(mut output) = response.output.take() else {
        let message = "Invalid Responses API response: `output` is missing.";
        return Err(Malformed::at("output", message));
    };

    let created_s = response.created_at.or_zero();
    // `ids` generates an ID for each tool call that has none, or a repeated one.
    let mut ids = CallIds::of(&response.id, created_s);
    let refused = output.iter().any(is_refusal);
    let citations = citations(&output);
    let parts = output.iter_mut().flat_map(|item| item.content.iter_mut().flatten());
    // The generated tokens with their log probabilities, from all parts.
    let logprobs =
        parts.flat_map(|part| part.logprobs.take().unwrap_or_default()).map(ChosenToken::from).collect();
    let blocks: Vec<Block> = output.into_iter().flat_map(|item| blocks(item, &mut ids)).collect();
    let reason = effective_stop_reason(response.stop_reason()?, refused, ToolsCalled::of(&blocks));
    Ok(Reply {
        id: response.id.into_string(),
        model: response.model.into_string(),
        created_s,
        blocks,
        stop: Stop { reason, sequence: None },
        usage: response.usage.map(|tokens| tokens.usage()),
        logprobs,
        citations,
        ..Reply::default()
    })
}

/// The citations of all messages.
fn citations(output: &[ItemRead<'_>]) -> Vec<Citation> {
    let mut citations = Vec::new();
    let mut text = CitedText::default();
    let messages = output.iter().filter(|item| &*item.r#type == "message");
    let parts = messages.flat_map(|item| item.content.iter().flatten());
    // Most responses cite nothing, and their text need not be copied.
    if parts.clone().all(|part| part.annotations.is_none_or(|list| list.get() == "[]")) {
        return citations;
    }
    for part in parts {
        let base = text.len();
        text.push(&part.text);
        citations.extend(search::citations(part.annotations, &mut text, base));
        text.push(&part.refusal);
    }
    citations
}

fn is_refusal(item: &ItemRead<'_>) -> bool {
    item.content.iter().flatten().any(|part| !part.refusal.is_empty())
}

/// Decodes an output item. Items from server-side tools are dropped, because the tools have already run and other
/// dialects cannot represent them. Generated images and web searches are kept.
fn blocks(item: ItemRead<'_>, ids: &mut CallIds) -> Vec<Block> {
    match &*item.r#type {
        "message" => {
            let parts = item.content.into_iter().flatten();
            let texts = parts.flat_map(|part| [part.text, part.refusal]);
            texts.filter_map(|text| non_empty(Some(text))).map(Block::Text).collect()
        }
        "image_generation_call" => item.into_image().map(Block::Image).into_iter().collect(),
        "web_search_call" => search::decode_action(item.action).map(Block::Search).into_iter().collect(),
        "reasoning" => thinking_block(&item).into_iter().collect(),
        "function_call" => vec![Block::ToolCall {
            id: ids.next(non_empty(item.call_id)),
            name: non_empty(item.name).unwrap_or_default(),
            arguments: non_empty(item.arguments).unwrap_or_else(|| "{}".to_owned()),
        }],
        _ => Vec::new(),
    }
}

fn thinking_block(item: &ItemRead<'_>) -> Option<Block> {
    let text = item.thinking();
    let encrypted = item.encrypted_content.as_ref().filter(|encrypted| !encrypted.is_empty());
    match encrypted.map(|encrypted| signature::decode(&item.id, encrypted)) {
        Some(SignatureData::Redacted(data)) => Some(Block::RedactedThinking { data }),
        Some(SignatureData::Signature(signature)) => {
            Some(Block::Thinking { text, signature: Some(signature) })
        }
        None => (!text.is_empty()).then_some(Block::Thinking { text, signature: None }),
    }
}

pub(super) fn encode(reply: &Reply, retained: &Retained) -> Vec<u8> {
    let status = Status::Finished(reply.stop.reason);
    let blocks = reply.blocks.iter().enumerate();
    let ids: Vec<String> = blocks.map(|(index, block)| item_id(block, &reply.id, retained, index)).collect();

    let last_index = ids.len().saturating_sub(1);
    // Upstreams that return logprobs produce a single text block.
    let first_text_index = reply.blocks.iter().position(|block| matches!(block, Block::Text(_)));
    // There is one list of citations for each text block, in order.
    let citations_by_text = web_search::by_text(reply.texts(), &reply.citations);
    let mut citations_by_text = citations_by_text.iter();
    let items = ids.iter().zip(&reply.blocks).enumerate().map(|(index, (id, block))| {
        let citations = if let Block::Text(_) = block { citations_by_text.next() } else { None };
        let details = TextDetails {
            logprobs: if first_text_index == Some(index) { &reply.logprobs } else { &[] },
            citations: citations.map_or(&[], Vec::as_slice),
        };
        // Only the last item can be truncated.
        let item_status = if index == last_index { status.name() } else { "completed" };
        ItemWritten::of(id, item_status, block, details, retained)
    });

    let response = ResponseWritten {
        id: &reply.id,
        model: &reply.model,
        created_s: reply.created_s,
        status,
        output: items.collect(),
        usage: reply.usage,
        error: None,
        retained,
    };
    writer::to_json(&response)
}
