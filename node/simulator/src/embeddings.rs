//! Google's, Amazon's and Cohere's embedding endpoints. For the same model and seed, a text gets the same vector as
//! from OpenAI's endpoint. Batch limits match those of the real providers.

use bytes::Bytes;
use serde_json::{Value, json};

use super::answer::Usage;
use super::ask::{list, optional_count};
use super::error::ApiError;
use super::openai::embeddings::vector;
use super::reply::{Asked, Form, Reply};
use super::tokens;

/// The vector size if the request does not specify one.
const DIMENSIONS: u64 = 768;
/// The maximum number of texts in one call, for each API.
const MOST_PREDICTED: usize = 250;
const MOST_BATCHED: usize = 100;
const MOST_OF_COHERE: usize = 96;
/// The maximum number of tokens in one `:predict` call.
const MOST_PREDICTED_TOKENS: u64 = 20_000;

/// An embedding API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Call {
    Predict,
    EmbedContent,
    BatchEmbedContents,
    Cohere,
}

pub(crate) fn reply(asked: &Asked<'_>, call: Call) -> Result<Reply, ApiError> {
    match call {
        Call::Predict => predict(asked),
        Call::EmbedContent => {
            known(asked.body, &["content", "embedContentConfig"])?;
            let dimensions = optional_count(&asked.body["embedContentConfig"], "outputDimensionality")?;
            let (vector, tokens) = embedded(asked, content(asked.body)?, dimensions);
            let usage = json!({"promptTokenCount": tokens});
            Ok(whole(&json!({"embedding": {"values": vector}, "usageMetadata": usage}), tokens))
        }
        Call::BatchEmbedContents => batch(asked),
        Call::Cohere => cohere(asked),
    }
}

/// Handles Bedrock's InvokeModel for an embedding model.
pub(crate) fn invoke(asked: &Asked<'_>) -> Result<Reply, ApiError> {
    if asked.model.contains("cohere.embed") {
        if !asked.body["model"].is_null() {
            return Err(ApiError::field("model", "no model: the path names it"));
        }
        return cohere(asked);
    }
    known(asked.body, &["inputText", "dimensions", "normalize", "embeddingTypes"])?;
    let text = asked.body["inputText"].as_str().ok_or_else(|| ApiError::field("inputText", "a text"))?;
    let dimensions = match optional_count(asked.body, "dimensions")? {
        Some(256 | 512 | 1024) | None => asked.body["dimensions"].as_u64(),
        Some(_) => return Err(ApiError::field("dimensions", "256, 512 or 1024")),
    };
    let (vector, tokens) = embedded(asked, text, dimensions);
    Ok(whole(&json!({"embedding": vector, "inputTextTokenCount": tokens}), tokens))
}

fn predict(asked: &Asked<'_>) -> Result<Reply, ApiError> {
    known(asked.body, &["instances", "parameters"])?;
    let dimensions = optional_count(&asked.body["parameters"], "outputDimensionality")?;
    let most = if asked.model.starts_with("gemini-embedding") { 1 } else { MOST_PREDICTED };
    let (mut predictions, mut sum) = (Vec::new(), 0);
    for instance in limited(asked.body, "instances", most)? {
        known(instance, &["content", "task_type", "title"])?;
        let text = instance["content"].as_str().ok_or_else(|| ApiError::field("content", "a text"))?;
        let (vector, tokens) = embedded(asked, text, dimensions);
        let statistics = json!({"truncated": false, "token_count": tokens});
        predictions.push(json!({"embeddings": {"values": vector, "statistics": statistics}}));
        sum += tokens;
    }
    if sum > MOST_PREDICTED_TOKENS {
        return Err(ApiError::field("instances", "at most 20000 tokens in all"));
    }
    Ok(whole(&json!({"predictions": predictions}), sum))
}

fn batch(asked: &Asked<'_>) -> Result<Reply, ApiError> {
    known(asked.body, &["requests"])?;
    let (mut embeddings, mut sum) = (Vec::new(), 0);
    for request in limited(asked.body, "requests", MOST_BATCHED)? {
        known(request, &["model", "content", "taskType", "title", "outputDimensionality"])?;
        if request["model"] != format!("models/{}", asked.model) {
            return Err(ApiError::field("model", "the model that the path names"));
        }
        let dimensions = optional_count(request, "outputDimensionality")?;
        let (vector, tokens) = embedded(asked, content(request)?, dimensions);
        embeddings.push(json!({"values": vector}));
        sum += tokens;
    }
    Ok(whole(&json!({"embeddings": embeddings, "usageMetadata": {"promptTokenCount": sum}}), sum))
}

fn cohere(asked: &Asked<'_>) -> Result<Reply, ApiError> {
    let body = asked.body;
    known(body, &["model", "texts", "input_type", "embedding_types", "output_dimension", "truncate"])?;
    if !body["input_type"].is_string() || body["embedding_types"] != json!(["float"]) {
        return Err(ApiError::field("input_type", "what the vectors are for, and embedding_types: float"));
    }
    let dimensions = optional_count(body, "output_dimension")?;
    let (mut vectors, mut sum) = (Vec::new(), 0);
    for text in limited(body, "texts", MOST_OF_COHERE)? {
        let text = text.as_str().ok_or_else(|| ApiError::field("texts", "texts"))?;
        let (vector, tokens) = embedded(asked, text, dimensions);
        vectors.push(vector);
        sum += tokens;
    }
    let mut answer = json!({
        "id": asked.stamp.id(""),
        "embeddings": {"float": vectors},
        "texts": body["texts"],
        "response_type": "embeddings_by_type",
    });
    // On Bedrock, usage is reported only in response headers.
    if !body["model"].is_null() {
        answer["meta"] = json!({"api_version": {"version": "2"}, "billed_units": {"input_tokens": sum}});
    }
    Ok(whole(&answer, sum))
}

fn embedded(asked: &Asked<'_>, text: &str, dimensions: Option<u64>) -> (Vec<f32>, u64) {
    (vector(asked, &Value::from(text), dimensions.unwrap_or(DIMENSIONS)), tokens::count(text))
}

fn content(request: &Value) -> Result<&str, ApiError> {
    let text = request["content"]["parts"][0]["text"].as_str();
    text.ok_or_else(|| ApiError::field("content", "a part with a text"))
}

fn limited<'a>(body: &'a Value, param: &'static str, most: usize) -> Result<&'a [Value], ApiError> {
    match list(body, param)? {
        few if few.len() <= most => Ok(few),
        _ => Err(ApiError::field(param, &format!("at most {most}"))),
    }
}

fn known(value: &Value, members: &[&str]) -> Result<(), ApiError> {
    let mut names = value.as_object().into_iter().flat_map(serde_json::Map::keys);
    match names.find(|name| !members.contains(&name.as_str())) {
        None => Ok(()),
        Some(name) => Err(ApiError::field("the body", &format!("no member {name:?}"))),
    }
}

fn whole(answer: &Value, input: u64) -> Reply {
    let usage = Usage { input, ..Usage::default() };
    Reply { usage, form: Form::Whole(Bytes::from(answer.to_string())) }
}
