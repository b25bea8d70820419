//! A thinking block is valid only after the `system`, the `tools` and the content that preceded it when it was written.
//! Other thinking blocks do not count (Anthropic's guide "Preserved thinking").

use serde_json::{Value, json};

use super::{ANSWER, Outcome, Turn, list, named_events, without_markers};

pub(super) fn respond(turn: &Turn<'_>) -> Outcome {
    let body = without_markers(turn.body);
    let mut prefix = vec![body["system"].clone(), body["tools"].clone()];
    let mut valid = 0;
    for message in list(&body["messages"]) {
        if list(&message["content"]).is_empty() {
            return Err(rejection("messages: all messages must have non-empty content"));
        }
        for block in list(&message["content"]) {
            if block["type"] != "thinking" {
                prefix.push(block.clone());
            } else if block["signature"] == turn.sign(&json!(prefix)) {
                valid += 1;
            } else {
                return Err(rejection("messages.1.content.0: Invalid `signature` in `thinking` block"));
            }
        }
    }

    let thinking = json!({"type": "thinking", "thinking": "Hm.", "signature": turn.sign(&json!(prefix))});
    let (block, stop) = match &turn.call {
        Some((name, input)) => (
            json!({"type": "tool_use", "id": format!("toolu_{}", turn.id), "name": name, "input": input}),
            "tool_use",
        ),
        None => (json!({"type": "text", "text": ANSWER}), "end_turn"),
    };
    let message = json!({
        "id": format!("msg_{}", turn.id), "type": "message", "role": "assistant", "model": turn.model,
        "content": [thinking, block], "stop_reason": stop, "usage": {"input_tokens": 10, "output_tokens": 5},
    });
    Ok((valid, if turn.is_streamed { stream(message) } else { message.to_string() }))
}

fn rejection(message: &str) -> Value {
    json!({"type": "error", "error": {"type": "invalid_request_error", "message": message}})
}

fn stream(mut message: Value) -> String {
    let blocks = std::mem::replace(&mut message["content"], json!([]));
    let stop = message["stop_reason"].take();
    let mut events = vec![json!({"type": "message_start", "message": message})];
    for (index, block) in list(&blocks).iter().enumerate() {
        let (start, deltas) = match block["type"].as_str() {
            Some("thinking") => (
                json!({"type": "thinking", "thinking": "", "signature": ""}),
                json!([
                    {"type": "thinking_delta", "thinking": block["thinking"]},
                    {"type": "signature_delta", "signature": block["signature"]},
                ]),
            ),
            Some("text") => {
                (json!({"type": "text", "text": ""}), json!([{"type": "text_delta", "text": block["text"]}]))
            }
            _ => (
                json!({"type": "tool_use", "id": block["id"], "name": block["name"], "input": {}}),
                json!([{"type": "input_json_delta", "partial_json": block["input"].to_string()}]),
            ),
        };
        events.push(json!({"type": "content_block_start", "index": index, "content_block": start}));
        let event = |delta| json!({"type": "content_block_delta", "index": index, "delta": delta});
        events.extend(list(&deltas).iter().map(event));
        events.push(json!({"type": "content_block_stop", "index": index}));
    }
    events.push(
        json!({"type": "message_delta", "delta": {"stop_reason": stop}, "usage": {"output_tokens": 5}}),
    );
    events.push(json!({"type": "message_stop"}));
    named_events(&events)
}
