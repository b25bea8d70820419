//! Gemini 3 verifies each thought signature, and requires one on the calls since the user's last text (Google's guide
//! "Thought signatures").

use serde_json::{Value, json};

use super::{ANSWER, Outcome, Turn, list};

const PLACEHOLDER: &str = "skip_thought_signature_validator";

pub(super) fn respond(turn: &Turn<'_>) -> Outcome {
    let own = turn.sign(&Value::Null);
    let mut valid = 0;
    let mut lacks_signature = false;
    for content in list(&turn.body["contents"]) {
        for part in list(&content["parts"]) {
            match part["thoughtSignature"].as_str() {
                Some(PLACEHOLDER) => {}
                Some(signature) if signature == own => valid += 1,
                Some(_) => return Err(rejection("Corrupted thought signature.")),
                None => lacks_signature |= part["functionCall"].is_object(),
            }
            lacks_signature &= !(content["role"] == "user" && part["text"].is_string());
        }
    }
    if lacks_signature {
        return Err(rejection("Function call is missing a thought_signature in functionCall parts."));
    }

    let part = match &turn.call {
        Some((name, args)) => json!({"functionCall": {"name": name, "args": args}, "thoughtSignature": own}),
        None => json!({"text": ANSWER}),
    };
    let response = json!({
        "responseId": turn.id, "modelVersion": turn.model,
        "candidates": [{"content": {"role": "model", "parts": [part]}, "finishReason": "STOP"}],
        "usageMetadata": {"promptTokenCount": 10, "candidatesTokenCount": 5, "totalTokenCount": 15},
    });
    Ok((valid, if turn.is_streamed { format!("data: {response}\r\n\r\n") } else { response.to_string() }))
}

fn rejection(message: &str) -> Value {
    json!({"error": {"code": 400, "status": "INVALID_ARGUMENT", "message": message}})
}
