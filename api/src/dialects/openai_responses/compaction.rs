//! Emulates OpenAI's compaction, which replaces a long conversation with a short opaque item, for other providers.
//!
//! The gateway asks the model to write a summary, and returns it to the client as a `compaction` item. When the client
//! sends that item in a later request, [`crate::summary`] turns it back into a message.
//!
//! A client requests compaction with a final `compaction_trigger` item, or by calling `/responses/compact`.

use serde_json::json;

use super::wire::UsageWritten;
use super::{CODEC, decode_request};
use crate::canonical::{Block, Content, Reply, Request, Retained, Role, StopReason, ToolChoice, Turn};
use crate::dialects::{Codec, writer};
use crate::error::Untranslatable;
use crate::summary;

const INSTRUCTION: &str = "Stop working on the task. The conversation so far will be replaced by a summary that you \
    write now, and you will continue from that summary alone. State what the user asked for and every constraint, what \
    has been done and found, the decisions with their reasons, and what remains. Keep exact names, paths, identifiers \
    and values. Respond with the summary and nothing else.";

/// The codec of `/responses/compact`, which is only a client format and never streams.
pub(crate) const COMPACT_CODEC: Codec = Codec { decode_request: decode, encode_reply: encode, ..CODEC };

/// Makes `request` ask for a summary. Its tools stay, because earlier turns refer to them.
pub(super) fn ask_for_summary(request: &mut Request) {
    request.turns.push(Turn::from_text(Role::User, INSTRUCTION.to_owned()));
    request.tool_choice = Some(ToolChoice::None);
    request.format = None;
    request.image_output = None;
    request.logprobs = None;
    request.retained.is_compaction = true;
}

/// Leaves the summary as a response's only block, or no block if the summary is empty or cut off.
pub(crate) fn keep_summary(reply: &mut Reply) {
    let texts = std::mem::take(&mut reply.blocks).into_iter().filter_map(|block| {
        let Block::Text(text) = block else { return None };
        Some(text)
    });
    reply.blocks.extend(summary_block(texts.collect(), &mut reply.stop.reason));
}

/// The block for a summary that ended for `reason`. A summary that is empty or cut off would lose the conversation, so
/// the response is then marked as incomplete instead.
pub(super) fn summary_block(text: String, reason: &mut StopReason) -> Option<Block> {
    let has_ended = matches!(reason, StopReason::EndTurn | StopReason::StopSequence);
    if has_ended && !text.trim().is_empty() {
        return Some(Block::Text(text));
    }
    if *reason != StopReason::Refusal {
        *reason = StopReason::Unknown;
    }
    None
}

fn decode(body: &[u8]) -> Result<Request, Untranslatable> {
    let mut request = decode_request::decode(body)?;
    if !request.retained.is_compaction {
        ask_for_summary(&mut request);
        request.search = None;
    }
    // The client replaces its whole input with the output, which must therefore repeat the system messages.
    // `instructions` is not part of the input, so it is not repeated.
    let system = request.turns.iter().filter(|turn| turn.role == Role::System).flat_map(|turn| &turn.parts);
    for part in system.filter(|part| part.path.to_string() != "instructions") {
        if let Content::Text(text) = &part.content {
            request.retained.system_texts.push(text.clone());
        }
    }
    Ok(request)
}

/// Encodes a `CompactedResponse`, as OpenAI's SDK calls it.
fn encode(reply: &Reply, retained: &Retained) -> Vec<u8> {
    let id_suffix: String = reply.id.chars().filter(char::is_ascii_alphanumeric).collect();
    let messages = retained.system_texts.iter().map(|text| {
        json!({"type": "message", "role": "developer", "status": "completed", "content": [{"type": "input_text", "text": text}]})
    });
    let summaries = reply.blocks.iter().filter_map(|block| {
        let Block::Text(text) = block else { return None };
        Some(json!({"type": "compaction", "id": format!("cmp_{id_suffix}"), "encrypted_content": summary::wrap(text)}))
    });
    writer::to_json(&json!({
        "id": reply.id,
        "object": "response.compaction",
        "created_at": reply.created_s,
        "output": messages.chain(summaries).collect::<Vec<_>>(),
        "safety_identifier": null,
        "usage": UsageWritten::from(reply.usage.unwrap_or_default()),
    }))
}
