//! The events of a streamed message: initial usage, content blocks with their deltas, then cumulative usage.

use serde_json::{Value, json};

use super::super::generate::{Completion, Part, Usage};
use super::super::reply::{Events, Frames, HandlerContext, TokenCount, event, quoted};
use super::{call_id, message, signature, stop_reason, usage_json};

pub(super) fn events(context: &HandlerContext<'_>, completion: &Completion, usage: &Usage) -> Events {
    let mut frames = Frames::default();
    let mut initial = message(context);
    initial["usage"] = usage_json(&Usage { output: 1, reasoning: 0, searches: 0, ..*usage });
    let start = json!({"type": "message_start", "message": initial}).to_string();
    frames.event("message_start", &start, TokenCount::Zero);
    for (index, part) in completion.parts.iter().enumerate() {
        stream_block(&mut frames, context, index, part);
    }
    let (reason, sequence) = stop_reason(&completion.finish);
    let delta = json!({
        "type": "message_delta",
        "delta": {"stop_reason": reason, "stop_sequence": sequence},
        "usage": usage_json(usage),
    });
    frames.event("message_delta", &delta.to_string(), TokenCount::Zero);
    frames.event("message_stop", r#"{"type":"message_stop"}"#, TokenCount::Zero);
    // This event is sent only if the request is to fail in the middle of its stream.
    let error = json!({
        "type": "error",
        "error": {"type": "overloaded_error", "message": "simulated failure in the stream"},
    });
    frames.finish(event("error", &error.to_string()))
}

/// How one kind of content block is streamed.
struct BlockFormat {
    /// The empty block in `content_block_start`.
    empty_block: Value,
    /// The output tokens that the start accounts for. Only a tool's name has any.
    start_tokens: TokenCount,
    /// The `type` of the block's deltas.
    delta_type: &'static str,
    /// The field of a delta that has the text.
    text_field: &'static str,
}

fn block_format(part: &Part) -> BlockFormat {
    match part {
        Part::Reasoning(_) => BlockFormat {
            empty_block: json!({"type": "thinking", "thinking": "", "signature": ""}),
            start_tokens: TokenCount::Zero,
            delta_type: "thinking_delta",
            text_field: "thinking",
        },
        Part::Text(_) => BlockFormat {
            empty_block: json!({"type": "text", "text": ""}),
            start_tokens: TokenCount::Zero,
            delta_type: "text_delta",
            text_field: "text",
        },
        Part::Call(call) => BlockFormat {
            empty_block: json!({"type": "tool_use", "id": call_id(call), "name": call.name, "input": {}}),
            start_tokens: TokenCount::Output(call.name_tokens),
            delta_type: "input_json_delta",
            text_field: "partial_json",
        },
    }
}

/// Adds the events of one content block: its start, its deltas and its stop.
fn stream_block(frames: &mut Frames, context: &HandlerContext<'_>, index: usize, part: &Part) {
    let BlockFormat { empty_block, start_tokens, delta_type, text_field } = block_format(part);
    let start = json!({"type": "content_block_start", "index": index, "content_block": empty_block});
    frames.event("content_block_start", &start.to_string(), start_tokens);
    if index == 0 {
        frames.event("ping", r#"{"type":"ping"}"#, TokenCount::Zero);
    }
    let mut delta = |kind: &str, key: &str, text: &str, token_count| {
        let json = format!(
            r#"{{"type":"content_block_delta","index":{index},"delta":{{"type":"{kind}","{key}":{}}}}}"#,
            quoted(text)
        );
        frames.event("content_block_delta", &json, token_count);
    };
    for (text, token_count) in context.chunks(part) {
        delta(delta_type, text_field, &text, token_count);
    }
    if let Part::Reasoning(tokens) = part {
        delta("signature_delta", "signature", &signature(&tokens.concat()), TokenCount::Zero);
    }
    let stop = format!(r#"{{"type":"content_block_stop","index":{index}}}"#);
    frames.event("content_block_stop", &stop, TokenCount::Zero);
}
