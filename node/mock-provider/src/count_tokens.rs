//! Google's and Amazon's token counting endpoints. Both accept a full generation request or only its input fields.

use base64::Engine;
use base64::prelude::BASE64_STANDARD as BASE64;
use serde_json::{Value, json};

use super::error::ApiError;
use super::reply::{HandlerContext, Reply};
use super::{anthropic, bedrock, gemini};

/// Handles Google's `:countTokens`.
pub(crate) fn google(context: &HandlerContext<'_>) -> Result<Reply, ApiError> {
    let mut body = context.body.clone();
    if let Some(mut request) = body.get_mut("generateContentRequest").map(Value::take) {
        let model = request.as_object_mut().and_then(|request| request.remove("model"));
        if model != Some(format!("models/{}", context.model).into()) {
            return Err(ApiError::field("generateContentRequest", "the same model as in the path"));
        }
        body = request;
    }
    let prompt = gemini::read(&HandlerContext { body: &body, ..*context })?.prompt;
    Ok(Reply::unbilled(&json!({"totalTokens": context.input_tokens(&prompt)})))
}

/// Handles Bedrock's `/model/{id}/count-tokens`.
pub(crate) fn amazon(context: &HandlerContext<'_>) -> Result<Reply, ApiError> {
    // Cross-region inference profiles and some models do not support token counting.
    if context.model.starts_with("us.") || context.model.starts_with("amazon.") {
        return Err(ApiError::bad_request("The provided model doesn't support counting tokens."));
    }
    let input = &context.body["input"];
    let prompt = if let Some(body) = input["invokeModel"]["body"].as_str() {
        let body = BASE64.decode(body).ok().and_then(|body| serde_json::from_slice::<Value>(&body).ok());
        let body = body.ok_or_else(|| ApiError::field("invokeModel", "a body in base64"))?;
        if body["anthropic_version"].is_null() || body["max_tokens"].is_null() || !body["model"].is_null() {
            return Err(ApiError::field("invokeModel", "a valid InvokeModel request body"));
        }
        anthropic::read(&HandlerContext { body: &body, ..*context })?.prompt
    } else {
        bedrock::read(&HandlerContext { body: &input["converse"], ..*context })?.prompt
    };
    Ok(Reply::unbilled(&json!({"inputTokens": context.input_tokens(&prompt)})))
}
