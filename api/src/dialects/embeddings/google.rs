//! Google embeddings. Vertex AI uses `:predict` for older models and `:embedContent` for the others. The Gemini API
//! uses `:batchEmbedContents` for all models.
//!
//! A request has either texts or, instead, chat `messages` that are embedded as one vector. A text's [`Labels`] are its
//! task type and title.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize, Serializer};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::{BatchLimit, Codec, Labels, Reply, Request, Target};
use crate::borrowed::Count;
use crate::dialects::{gemini, to_sized_json};
use crate::error::{Malformed, Untranslatable};

pub(crate) const CODEC: Codec = Codec { encode_request, decode_reply, max_batch };

/// A vector whose norm is this close to 1 is already normalized, apart from rounding.
const NORM_TOLERANCE: f64 = 1e-3;

/// The Google API that serves the model.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Api {
    /// Vertex AI, with a project or in express mode.
    #[default]
    Vertex,
    /// The Gemini API, which needs only an API key.
    Gemini,
}

/// The API method that a model supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EmbedMethod {
    Predict,
    EmbedContent,
    BatchEmbedContents,
}

impl EmbedMethod {
    pub(crate) fn of(api: Api, model: &str) -> Self {
        let is_newer = model.starts_with("gemini-") && !model.starts_with("gemini-embedding-001");
        match api {
            Api::Gemini => Self::BatchEmbedContents,
            // Third-party models on Vertex AI use the same method as Google's newer models.
            Api::Vertex if is_newer || model.ends_with("-maas") => Self::EmbedContent,
            Api::Vertex => Self::Predict,
        }
    }

    /// The method's name in the URL path.
    pub(crate) const fn verb(self) -> &'static str {
        match self {
            Self::Predict => "predict",
            Self::EmbedContent => "embedContent",
            Self::BatchEmbedContents => "batchEmbedContents",
        }
    }
}

/// Google's limits for one request. `BatchLimit::of` limits only the number of texts.
fn max_batch(target: &Target<'_>) -> BatchLimit {
    match EmbedMethod::of(target.google, target.model) {
        EmbedMethod::Predict if target.model.starts_with("gemini-") => BatchLimit::of(1),
        EmbedMethod::Predict => BatchLimit { texts: 250, tokens: 20_000 },
        EmbedMethod::EmbedContent => BatchLimit::of(1),
        EmbedMethod::BatchEmbedContents => BatchLimit::of(100),
    }
}

fn encode_request(request: &Request, target: &Target<'_>) -> Result<Vec<u8>, Untranslatable> {
    match EmbedMethod::of(target.google, target.model) {
        EmbedMethod::Predict => encode_predict(request),
        EmbedMethod::EmbedContent => encode_embed_content(request),
        EmbedMethod::BatchEmbedContents => encode_batch(request, target.model),
    }
}

/// Encodes a request for `:predict`, which takes only texts.
fn encode_predict(request: &Request) -> Result<Vec<u8>, Untranslatable> {
    if request.texts.is_empty() {
        return Err(Untranslatable::unsupported("messages", "this model embeds only `input`."));
    }
    let instance =
        |text: &String, labels: &Labels| with_labels(json!({"content": text}), "task_type", labels);
    let parameters = with_optional(json!({}), "outputDimensionality", request.dimensions);
    let parameters = with_optional(parameters, "autoTruncate", request.auto_truncate);
    Ok(request.encode(&Predict { instances: PerText { request, to_object: &instance }, parameters }))
}

/// Encodes a request for `:embedContent`, which takes one text or the messages.
fn encode_embed_content(request: &Request) -> Result<Vec<u8>, Untranslatable> {
    let content = match request.texts.as_slice() {
        [] => messages_content(request)?,
        [text] => text_content(text),
        _ => return Err(Untranslatable::at("input", "`input` must be a single string for this model.")),
    };
    let config = content_config(request, sole_labels(request));
    let config = with_optional(config, "autoTruncate", request.auto_truncate);
    Ok(request.encode(&BTreeMap::from([("content", content), ("embedContentConfig", config)])))
}

/// Encodes a request for `:batchEmbedContents`, with an item for each text, or one item for the messages.
fn encode_batch(request: &Request, model: &str) -> Result<Vec<u8>, Untranslatable> {
    // This API always truncates.
    if request.auto_truncate == Some(false) {
        return Err(Untranslatable::unsupported("auto_truncate", "only Vertex AI can disable it."));
    }
    let batch_item = |content: Value, labels: &Labels| {
        let item = with_optional(content_config(request, labels), "model", Some(format!("models/{model}")));
        with_optional(item, "content", Some(content))
    };

    if request.texts.is_empty() {
        let item = batch_item(messages_content(request)?, sole_labels(request));
        return Ok(request.encode(&BTreeMap::from([("requests", [item])])));
    }
    let text_item = |text: &String, labels: &Labels| batch_item(text_content(text), labels);
    Ok(request.encode(&BTreeMap::from([("requests", PerText { request, to_object: &text_item })])))
}

/// The labels of a request that embeds only one thing: a single text, or its messages.
fn sole_labels(request: &Request) -> &Labels {
    &request.groups[0].labels
}

/// The settings for embedding one content: its labels and the vector's size.
fn content_config(request: &Request, labels: &Labels) -> Value {
    let config = with_labels(json!({}), "taskType", labels);
    with_optional(config, "outputDimensionality", request.dimensions)
}

fn text_content(text: &str) -> Value {
    json!({"parts": [{"text": text}]})
}

/// The `content` for a request's `messages`, which can mix text and images.
fn messages_content(request: &Request) -> Result<Value, Untranslatable> {
    // The content is written and parsed again, because `serde_json::to_value` would turn its `long_string` fields into
    // arrays of bytes. The 0 is the expected size, which is not known here.
    let written = to_sized_json(&gemini::single_content(&request.messages)?, 0);
    Ok(serde_json::from_slice(&written).expect("the writer's output is JSON"))
}

/// Adds the task type and the title. Google rejects a title for any task but documents.
fn with_labels(object: Value, task_member: &str, labels: &Labels) -> Value {
    let task = labels.input_type.as_deref().map(|input_type| {
        super::input_type_names(input_type).map_or(input_type, |(_, google_name)| google_name)
    });
    let title = if task == Some("RETRIEVAL_DOCUMENT") { labels.title.as_deref() } else { None };
    let object = with_optional(object, task_member, task);
    with_optional(object, "title", title)
}

#[derive(Serialize)]
struct Predict<'a> {
    instances: PerText<'a>,
    parameters: Value,
}

/// A list with an object for each text. Each object is built only while it is serialized, because it is far larger than
/// a short text.
struct PerText<'a> {
    request: &'a Request,
    to_object: &'a dyn Fn(&String, &Labels) -> Value,
}

impl Serialize for PerText<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let objects = self.request.labelled_texts().map(|(text, labels)| (self.to_object)(text, labels));
        serializer.collect_seq(objects)
    }
}

/// Sets `member` on `object` if `value` is present.
fn with_optional(mut object: Value, member: &str, value: Option<impl Into<Value>>) -> Value {
    if let Some(value) = value {
        object[member] = value.into();
    }
    object
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ResponseRead<'a> {
    #[serde(borrow)]
    predictions: Option<Vec<Prediction<'a>>>,
    embedding: Option<Vector<'a>>,
    embeddings: Option<Vec<Vector<'a>>>,
    usage_metadata: Option<UsageMetadata>,
    /// Only from `:embedContent`.
    truncated: Option<bool>,
}

#[derive(Deserialize)]
struct Prediction<'a> {
    #[serde(borrow)]
    embeddings: Vector<'a>,
}

#[derive(Deserialize)]
struct Vector<'a> {
    #[serde(borrow)]
    values: &'a RawValue,
    statistics: Option<Statistics>,
}

#[derive(Deserialize)]
struct Statistics {
    #[serde(default)]
    token_count: Count,
    truncated: Option<bool>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct UsageMetadata {
    #[serde(default)]
    prompt_token_count: Count,
}

fn decode_reply(body: &[u8]) -> Result<Reply<'_>, Malformed> {
    let response: ResponseRead<'_> =
        serde_json::from_slice(body).map_err(|error| super::invalid_response(&error))?;
    // Each method fills one of `predictions`, `embedding` and `embeddings`.
    let predicted = response.predictions.into_iter().flatten().map(|prediction| prediction.embeddings);
    let vectors: Vec<Vector<'_>> =
        predicted.chain(response.embedding).chain(response.embeddings.into_iter().flatten()).collect();
    let counts = vectors.iter().filter_map(|vector| vector.statistics.as_ref()?.token_count.value);
    let counted = counts.reduce(u64::saturating_add);
    let input_tokens = response.usage_metadata.and_then(|usage| usage.prompt_token_count.value).or(counted);
    let is_truncated = |index: &usize| {
        let statistics = vectors[*index].statistics.as_ref();
        statistics.and_then(|statistics| statistics.truncated).or(response.truncated) == Some(true)
    };
    Ok(Reply {
        truncated: (0..vectors.len()).filter(is_truncated).collect(),
        vectors: vectors.into_iter().map(|vector| Cow::Borrowed(vector.values)).collect(),
        input_tokens,
    })
}

/// Normalizes a vector to unit length, which dot-product similarity requires. `gemini-embedding-001` does not normalize
/// vectors truncated below 3,072 dimensions (Google's embeddings guide).
pub(crate) fn normalize(vector: &mut Cow<'_, RawValue>) {
    let numbers: Vec<f64> = serde_json::from_str(vector.get()).unwrap_or_default();
    let norm = numbers.iter().map(|number| number * number).sum::<f64>().sqrt();
    if norm <= 0.0 || (norm - 1.0).abs() < NORM_TOLERANCE {
        return;
    }
    #[expect(clippy::cast_possible_truncation, reason = "embeddings have only f32 precision")]
    let numbers: Vec<f32> = numbers.into_iter().map(|number| (number / norm) as f32).collect();
    if let Ok(normalized) = serde_json::value::to_raw_value(&numbers) {
        *vector = Cow::Owned(normalized);
    }
}
