//! TypeSafe's `POST /v1/systemone`, which answers typed `questions` about a `state` instead of generating text. Each
//! question gets a fixed answer or its first choice.

use serde_json::{Map, Value, json};

use super::error::ApiError;
use super::generate::Usage;
use super::reply::{HandlerContext, Payload, Reply};
use super::tokens::{Prompt, count};

pub(crate) fn reply(context: &HandlerContext<'_>) -> Result<Reply, ApiError> {
    let body = context.body;
    if body["state"].is_null() {
        return Err(ApiError::field("state", "a string, an object or a list"));
    }
    let questions = body["questions"].as_object().filter(|questions| !questions.is_empty());
    let questions =
        questions.ok_or_else(|| ApiError::field("questions", "an object with at least one question"))?;
    let mut prompt = Prompt::new(context.model);
    prompt.add_text(&body["state"].to_string());
    prompt.add_text(&body["questions"].to_string());
    let mut answers = Map::new();
    for (name, question) in questions {
        answers.insert(name.clone(), answer(question)?);
    }
    let answers = Value::Object(answers);
    let usage = Usage { input: prompt.tokens(), output: count(&answers.to_string()), ..Usage::default() };
    let response = json!({
        "model": context.model,
        "answers": answers,
        "usage": {"input_tokens": usage.input, "output_tokens": usage.output},
    });
    Ok(Reply { usage, payload: Payload::json(&response) })
}

fn answer(question: &Value) -> Result<Value, ApiError> {
    let first = question["criteria"].as_object().and_then(|criteria| criteria.keys().next());
    match (question["type"].as_str(), first) {
        (Some("noul"), _) => Ok(json!({"type": "noul", "noul": 0.75})),
        (Some("score"), _) => Ok(json!({"type": "score", "score": 0.5, "confidence": 0.9})),
        (Some("choice"), Some(choice)) => {
            let probabilities = json!({choice: 1.0});
            Ok(json!({"type": "choice", "choice": choice, "confidence": 0.9, "probabilities": probabilities}))
        }
        _ => Err(ApiError::field("questions", "the type noul, score, or choice with criteria")),
    }
}
