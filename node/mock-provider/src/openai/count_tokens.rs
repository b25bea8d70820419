//! Token counting: `POST /v1/responses/input_tokens` and vLLM's `POST /tokenize`. Neither records usage.

use serde_json::json;

use super::super::content;
use super::super::error::ApiError;
use super::super::hidden_work::check_conversation;
use super::super::reply::{HandlerContext, Reply};
use super::super::tokens::Prompt;
use super::responses;

pub(crate) fn input_tokens(context: &HandlerContext<'_>) -> Result<Reply, ApiError> {
    check_conversation(&context.body["previous_response_id"])?;
    let count = context.input_tokens(&responses::read(context)?.prompt);
    Ok(Reply::unbilled(&json!({"object": "response.input_tokens", "input_tokens": count})))
}

/// Tokenizes a text prompt or a list of chat messages.
pub(crate) fn tokenize(context: &HandlerContext<'_>) -> Result<Reply, ApiError> {
    let mut prompt = Prompt::new(context.model);
    match (context.body["prompt"].as_str(), context.body["messages"].as_array()) {
        (Some(text), None) => prompt.add_text(text),
        (None, Some(messages)) => {
            for message in messages {
                content::read(&mut prompt, &message["content"])?;
            }
            if !context.body["tools"].is_null() {
                prompt.add_text(&context.body["tools"].to_string());
            }
        }
        _ => return Err(ApiError::field("prompt", "either a prompt string or messages")),
    }
    let tokens: Vec<u64> = (1..=prompt.tokens()).collect();
    let body = json!({"count": prompt.tokens(), "max_model_len": 4096, "tokens": tokens, "token_strs": null});
    Ok(Reply::unbilled(&body))
}
