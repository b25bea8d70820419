//! The events of a streamed message: initial usage, content blocks with their deltas, then cumulative usage.

use serde_json::json;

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
    let error = json!({
        "type": "error",
        "error": {"type": "overloaded_error", "message": "simulated failure in the stream"},
    });
    frames.finish(event("error", &error.to_string()))
}

fn stream_block(frames: &mut Frames, context: &HandlerContext<'_>, index: usize, part: &Part) {
    let (begin, kind, key, name_token_count) = match part {
        Part::Reasoning(_) => {
            let begin = json!({"type": "thinking", "thinking": "", "signature": ""});
            (begin, "thinking_delta", "thinking", TokenCount::Zero)
        }
        Part::Text(_) => (json!({"type": "text", "text": ""}), "text_delta", "text", TokenCount::Zero),
        Part::Call(call) => {
            let begin = json!({"type": "tool_use", "id": call_id(call), "name": call.name, "input": {}});
            (begin, "input_json_delta", "partial_json", TokenCount::Output(call.name_tokens))
        }
    };
    let start = json!({"type": "content_block_start", "index": index, "content_block": begin});
    frames.event("content_block_start", &start.to_string(), name_token_count);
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
        delta(kind, key, &text, token_count);
    }
    if let Part::Reasoning(tokens) = part {
        delta("signature_delta", "signature", &signature(&tokens.concat()), TokenCount::Zero);
    }
    let stop = format!(r#"{{"type":"content_block_stop","index":{index}}}"#);
    frames.event("content_block_stop", &stop, TokenCount::Zero);
}
