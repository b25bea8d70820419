//! Only the account that wrote encrypted content can read it. An item that keeps its ID needs the reasoning item that
//! preceded it. The messages are those of OpenAI's Responses API.

use serde_json::{Value, json};

use super::{ANSWER, Outcome, Turn, list, named_events};

pub(super) fn respond(turn: &Turn<'_>, is_compaction: bool) -> Outcome {
    let own = turn.sign(&Value::Null);
    let mut valid = Vec::new();
    for item in list(&turn.body["input"]) {
        if let Some(content) = item["encrypted_content"].as_str() {
            let Some(id) = content.strip_prefix(&own) else {
                return Err(rejection(
                    "The encrypted content could not be verified.",
                    Some("invalid_encrypted_content"),
                ));
            };
            valid.push(id);
        } else if let Some((_, id)) = item["id"].as_str().and_then(|id| id.split_once("_reasoned_"))
            && id.starts_with(turn.account)
            && !valid.contains(&id)
        {
            return Err(rejection(
                "Item of type 'message' was provided without its required 'reasoning' item.",
                None,
            ));
        }
    }

    let id = |prefix: &str| format!("{prefix}_reasoned_{}", turn.id);
    let encrypted = own + &turn.id;
    let usage = json!({"input_tokens": 10, "output_tokens": 5, "total_tokens": 15});
    if is_compaction {
        let output = json!([{"type": "compaction", "id": id("cmp"), "encrypted_content": encrypted}]);
        let compacted =
            json!({"id": id("resp"), "object": "response.compaction", "output": output, "usage": usage});
        return Ok((valid.len(), compacted.to_string()));
    }

    let mut output =
        vec![json!({"type": "reasoning", "id": id("rs"), "summary": [], "encrypted_content": encrypted})];
    if list(&turn.body["tools"]).iter().any(|tool| tool["type"] == "web_search") {
        let action = json!({"type": "search", "query": "tolls"});
        output.push(
            json!({"type": "web_search_call", "id": id("ws"), "status": "completed", "action": action}),
        );
    }
    output.push(match &turn.call {
        Some((name, arguments)) => json!({
            "type": "function_call", "id": id("fc"), "call_id": format!("call_{}", turn.id), "status": "completed",
            "name": name, "arguments": arguments.to_string(),
        }),
        None => json!({
            "type": "message", "id": id("msg"), "role": "assistant", "status": "completed",
            "content": [{"type": "output_text", "text": ANSWER, "annotations": []}],
        }),
    });
    let response = json!({
        "id": id("resp"), "object": "response", "created_at": 1, "model": turn.model, "status": "completed",
        "output": output, "usage": usage,
    });
    Ok((valid.len(), if turn.is_streamed { stream(&response) } else { response.to_string() }))
}

fn rejection(message: &str, code: Option<&str>) -> Value {
    json!({"error": {"type": "invalid_request_error", "code": code, "message": message}})
}

fn stream(response: &Value) -> String {
    let started =
        json!({"id": response["id"], "model": response["model"], "status": "in_progress", "output": []});
    let mut events = vec![json!({"type": "response.created", "response": started})];
    for (index, item) in list(&response["output"]).iter().enumerate() {
        let mut empty = item.clone();
        let delta = match item["type"].as_str() {
            Some("function_call") => Some((
                "response.function_call_arguments.delta",
                std::mem::replace(&mut empty["arguments"], json!("")),
            )),
            Some("message") => {
                empty["content"] = json!([]);
                Some(("response.output_text.delta", json!(ANSWER)))
            }
            _ => None,
        };
        events.push(json!({"type": "response.output_item.added", "output_index": index, "item": empty}));
        events.extend(delta.map(|(kind, delta)| {
            json!({"type": kind, "output_index": index, "content_index": 0, "item_id": item["id"], "delta": delta})
        }));
        events.push(json!({"type": "response.output_item.done", "output_index": index, "item": item}));
    }
    events.push(json!({"type": "response.completed", "response": response}));
    named_events(&events)
}
