//! Google's, Amazon's and Cohere's embedding endpoints. For the same model and seed, a text gets the same vector as
//! from OpenAI's endpoint. Batch limits match those of the real providers.

use serde_json::{Value, json};

use super::error::ApiError;
use super::generate::Usage;
use super::openai::embeddings::vector;
use super::reply::{HandlerContext, Payload, Reply};
use super::request::{check_fields, list, optional_count};
use super::tokens;

/// The vector size if the request does not specify one.
const DEFAULT_DIMENSIONS: u64 = 768;
/// The maximum number of texts in one call, for each API.
const MAX_PREDICT_TEXTS: usize = 250;
const MAX_BATCH_TEXTS: usize = 100;
const MAX_COHERE_TEXTS: usize = 96;
/// The maximum number of tokens in one `:predict` call.
const MAX_PREDICT_TOKENS: u64 = 20_000;

/// An embedding API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EmbeddingApi {
    Predict,
    EmbedContent,
    BatchEmbedContents,
    Cohere,
}

pub(crate) fn reply(context: &HandlerContext<'_>, api: EmbeddingApi) -> Result<Reply, ApiError> {
    match api {
        EmbeddingApi::Predict => predict(context),
        EmbeddingApi::EmbedContent => {
            check_fields(context.body, &["content", "embedContentConfig"], "the body")?;
            let dimensions = optional_count(&context.body["embedContentConfig"], "outputDimensionality")?;
            let (vector, tokens) = embed(context, content(context.body)?, dimensions);
            let usage = json!({"promptTokenCount": tokens});
            Ok(json_reply(&json!({"embedding": {"values": vector}, "usageMetadata": usage}), tokens))
        }
        EmbeddingApi::BatchEmbedContents => batch(context),
        EmbeddingApi::Cohere => cohere(context),
    }
}

/// Handles Bedrock's InvokeModel for an embedding model.
pub(crate) fn invoke(context: &HandlerContext<'_>) -> Result<Reply, ApiError> {
    if context.model.contains("cohere.embed") {
        if !context.body["model"].is_null() {
            return Err(ApiError::field("model", "no model in the body, because the path has one"));
        }
        return cohere(context);
    }
    // Any other model has the format of Amazon Titan.
    check_fields(context.body, &["inputText", "dimensions", "normalize", "embeddingTypes"], "the body")?;
    let text = context.body["inputText"].as_str().ok_or_else(|| ApiError::field("inputText", "a string"))?;
    let dimensions = optional_count(context.body, "dimensions")?;
    if !matches!(dimensions, None | Some(256 | 512 | 1024)) {
        return Err(ApiError::field("dimensions", "256, 512 or 1024"));
    }
    let (vector, tokens) = embed(context, text, dimensions);
    Ok(json_reply(&json!({"embedding": vector, "inputTextTokenCount": tokens}), tokens))
}

fn predict(context: &HandlerContext<'_>) -> Result<Reply, ApiError> {
    check_fields(context.body, &["instances", "parameters"], "the body")?;
    let dimensions = optional_count(&context.body["parameters"], "outputDimensionality")?;
    // Gemini's embedding models take one text per `:predict` call.
    let max = if context.model.starts_with("gemini-embedding") { 1 } else { MAX_PREDICT_TEXTS };
    let mut predictions = Vec::new();
    let mut sum = 0;
    for instance in bounded_list(context.body, "instances", max)? {
        check_fields(instance, &["content", "task_type", "title"], "the body")?;
        let text = instance["content"].as_str().ok_or_else(|| ApiError::field("content", "a string"))?;
        let (vector, tokens) = embed(context, text, dimensions);
        let statistics = json!({"truncated": false, "token_count": tokens});
        predictions.push(json!({"embeddings": {"values": vector, "statistics": statistics}}));
        sum += tokens;
    }
    if sum > MAX_PREDICT_TOKENS {
        return Err(ApiError::field("instances", "at most 20000 tokens in total"));
    }
    Ok(json_reply(&json!({"predictions": predictions}), sum))
}

fn batch(context: &HandlerContext<'_>) -> Result<Reply, ApiError> {
    check_fields(context.body, &["requests"], "the body")?;
    let mut embeddings = Vec::new();
    let mut sum = 0;
    for request in bounded_list(context.body, "requests", MAX_BATCH_TEXTS)? {
        let allowed = ["model", "content", "taskType", "title", "outputDimensionality"];
        check_fields(request, &allowed, "the body")?;
        if request["model"] != format!("models/{}", context.model) {
            return Err(ApiError::field("model", "the same model as in the path"));
        }
        let dimensions = optional_count(request, "outputDimensionality")?;
        let (vector, tokens) = embed(context, content(request)?, dimensions);
        embeddings.push(json!({"values": vector}));
        sum += tokens;
    }
    Ok(json_reply(&json!({"embeddings": embeddings, "usageMetadata": {"promptTokenCount": sum}}), sum))
}

fn cohere(context: &HandlerContext<'_>) -> Result<Reply, ApiError> {
    let body = context.body;
    let allowed = ["model", "texts", "input_type", "embedding_types", "output_dimension", "truncate"];
    check_fields(body, &allowed, "the body")?;
    if !body["input_type"].is_string() || body["embedding_types"] != json!(["float"]) {
        return Err(ApiError::field("input_type", "a string, and embedding_types set to [\"float\"]"));
    }
    let dimensions = optional_count(body, "output_dimension")?;
    let mut vectors = Vec::new();
    let mut sum = 0;
    for text in bounded_list(body, "texts", MAX_COHERE_TEXTS)? {
        let text = text.as_str().ok_or_else(|| ApiError::field("texts", "strings"))?;
        let (vector, tokens) = embed(context, text, dimensions);
        vectors.push(vector);
        sum += tokens;
    }
    let mut response = json!({
        "id": context.meta.id(""),
        "embeddings": {"float": vectors},
        "texts": body["texts"],
        "response_type": "embeddings_by_type",
    });
    // On Bedrock, usage is reported only in response headers.
    if !body["model"].is_null() {
        response["meta"] = json!({"api_version": {"version": "2"}, "billed_units": {"input_tokens": sum}});
    }
    Ok(json_reply(&response, sum))
}

/// Returns the vector of a text, and its token count.
fn embed(context: &HandlerContext<'_>, text: &str, dimensions: Option<u64>) -> (Vec<f32>, u64) {
    let dimensions = dimensions.unwrap_or(DEFAULT_DIMENSIONS);
    (vector(context, &Value::from(text), dimensions), tokens::count(text))
}

fn content(request: &Value) -> Result<&str, ApiError> {
    let text = request["content"]["parts"][0]["text"].as_str();
    text.ok_or_else(|| ApiError::field("content", "a text part"))
}

fn bounded_list<'a>(body: &'a Value, param: &'static str, max: usize) -> Result<&'a [Value], ApiError> {
    let items = list(body, param)?;
    if items.len() > max {
        return Err(ApiError::field(param, &format!("at most {max}")));
    }
    Ok(items)
}

fn json_reply(response: &Value, input: u64) -> Reply {
    Reply { usage: Usage { input, ..Usage::default() }, payload: Payload::json(response) }
}
