//! Decodes and encodes non-streaming Gemini responses.
//!
//! A *signature* is opaque data that a provider returns with a model's thinking, and expects back in the next request.

use serde_json::value::RawValue;

use super::logprobs::{LogprobsRead, LogprobsWritten};
use super::search::Grounding;
use super::usage::UsageWritten;
use super::wire::{
    Candidate, CandidateWritten, ContentWritten, Part, PartWritten, ResponseRead, ResponseWritten,
};
use super::{finish_reason, signature, stop_reason};
use crate::canonical::{Block, Extras, Json, Reply, Stop, StopReason, ToolsCalled};
use crate::dialects::call_ids::CallIds;
use crate::dialects::signature_envelope::{self, SignatureData};
use crate::dialects::web_search::CitedText;
use crate::dialects::{non_empty, parse, writer};
use crate::error::Malformed;

pub(super) fn decode(body: &[u8]) -> Result<Reply, Malformed> {
    let response: ResponseRead<'_> = parse(body, "Gemini response")?;
    let is_blocked =
        response.prompt_feedback.is_some_and(|feedback| non_empty(feedback.block_reason).is_some());
    // Missing call IDs are generated from the response's ID and creation time. No time is read from Gemini.
    let mut ids = CallIds::of(&response.response_id, 0);
    let mut choices =
        response.candidates.into_iter().flatten().map(|candidate| decode_candidate(candidate, &mut ids));
    let first = match choices.next() {
        Some(first) => first?,
        None if is_blocked => {
            Reply { stop: Stop { reason: StopReason::Refusal, sequence: None }, ..Reply::default() }
        }
        None => {
            let message = "Invalid Gemini response: `candidates` is missing or empty.";
            return Err(Malformed::at("candidates", message));
        }
    };
    Ok(Reply {
        id: response.response_id.into_string(),
        model: response.model_version.into_string(),
        usage: response.usage_metadata.and_then(|usage| usage.usage()),
        other_choices: choices.collect::<Result<_, _>>()?,
        ..first
    })
}

fn decode_candidate(candidate: Candidate<'_>, ids: &mut CallIds) -> Result<Reply, Malformed> {
    let parts = candidate.content.and_then(|content| content.parts).unwrap_or_default();
    let mut blocks = Vec::new();
    let mut pending_thinking = None;
    for part in parts.into_iter().filter(|part| !part.is_server_side()) {
        decode_part(part, &mut blocks, &mut pending_thinking, ids);
    }
    blocks.extend(pending_thinking.map(|text| Block::Thinking { text, signature: None }));
    let tool_use = ToolsCalled::of(&blocks);
    let name = non_empty(candidate.finish_reason).unwrap_or_default();
    let mut reply = Reply {
        blocks,
        stop: Stop { reason: stop_reason(&name)?.or_tool_use(tool_use), sequence: None },
        logprobs: candidate.logprobs_result.map_or_default(LogprobsRead::into_tokens),
        extras: Extras {
            grounding_metadata: candidate.grounding_metadata.map(Json::from),
            safety_ratings: candidate.safety_ratings.map(Json::from),
            service_tier: None,
        },
        ..Reply::default()
    };
    if let Some(json) = candidate.grounding_metadata {
        add_grounding(&mut reply, &Grounding::read(json.get()));
    }
    Ok(reply)
}

/// Adds the citations, and the searches before the first text.
fn add_grounding(reply: &mut Reply, grounding: &Grounding) {
    let mut text = CitedText::default();
    reply.texts().for_each(|piece| text.push(piece));
    reply.citations = grounding.citations(&mut text);
    let first_text = reply.blocks.iter().position(|block| matches!(block, Block::Text(_))).unwrap_or(0);
    reply.blocks.splice(first_text..first_text, grounding.searches().into_iter().map(Block::Search));
}

/// Decodes one part. `pending_thinking` is thinking that has no signature yet; the signature is on the part after it.
fn decode_part(
    mut part: Part<'_>,
    blocks: &mut Vec<Block>,
    pending_thinking: &mut Option<String>,
    ids: &mut CallIds,
) {
    let image = part.take_image();
    let text = non_empty(part.text);
    let is_thought = part.thought == Some(true);
    if is_thought && let Some(more) = &text {
        pending_thinking.get_or_insert_default().push_str(more);
    }
    match non_empty(part.thought_signature).map(|signature| signature::decode(&signature)) {
        Some(SignatureData::Signature(signature)) => {
            let text = pending_thinking.take().unwrap_or_default();
            blocks.push(Block::Thinking { text, signature: Some(signature) });
        }
        // The signature field can also carry another vendor's redacted thinking.
        Some(SignatureData::Redacted(data)) => blocks.push(Block::RedactedThinking { data }),
        // The thinking stays pending, because a later part may still sign it.
        None if is_thought => return,
        None => blocks.extend(pending_thinking.take().map(|text| Block::Thinking { text, signature: None })),
    }

    if !is_thought && let Some(text) = text {
        match blocks.last_mut() {
            Some(Block::Text(earlier)) => earlier.push_str(&text),
            _ => blocks.push(Block::Text(text)),
        }
    }
    blocks.extend(image.map(Block::Image));
    if let Some(call) = part.function_call {
        blocks.push(Block::ToolCall {
            id: ids.next(non_empty(call.id)),
            name: call.name.into_string(),
            arguments: call.args.map_or("{}", RawValue::get).to_owned(),
        });
    }
}

pub(super) fn encode(reply: &Reply) -> Vec<u8> {
    let candidate = CandidateWritten {
        content: ContentWritten::of_model(encode_blocks(&reply.blocks)),
        finish_reason: Some(finish_reason(reply.stop.reason)),
        index: 0,
        logprobs_result: LogprobsWritten::of(&reply.logprobs),
        grounding_metadata: Grounding::of(reply.searches(), &reply.citations),
    };
    let response = ResponseWritten {
        candidates: vec![candidate],
        usage_metadata: reply.usage.map(UsageWritten::from),
        model_version: &reply.model,
        response_id: &reply.id,
    };
    writer::to_json(&response)
}

/// Encodes the blocks as parts. A signature normally gets a part of its own, with empty text. Clients discard such a
/// part if it comes first, so in that case the signature moves to a tool call that directly follows, as at Google.
fn encode_blocks(blocks: &[Block]) -> Vec<PartWritten<'_>> {
    let mut parts: Vec<PartWritten<'_>> = Vec::new();
    for mut part in blocks.iter().flat_map(encode_block) {
        // Whether the only part so far is such a signature.
        let is_alone = matches!(&parts[..], [first] if first.text.as_deref() == Some(""));
        if is_alone && part.function_call.is_some() {
            part.thought_signature = parts.pop().and_then(|first| first.thought_signature);
        }
        parts.push(part);
    }
    parts
}

fn encode_block(block: &Block) -> Vec<PartWritten<'_>> {
    match block {
        Block::Text(text) => vec![PartWritten::text(text)],
        Block::Image(image) => vec![PartWritten::image(image)],
        Block::Search(_) => Vec::new(),
        Block::Thinking { text, signature } => {
            let thought = (!text.is_empty()).then(|| PartWritten::thought(text));
            let signature = signature.as_deref().map(signature::encode).map(PartWritten::signature);
            thought.into_iter().chain(signature).collect()
        }
        Block::RedactedThinking { data } => {
            vec![PartWritten::signature(signature_envelope::wrap_redacted(data))]
        }
        Block::ToolCall { id, name, arguments } => vec![PartWritten::call(id, name, arguments)],
    }
}
