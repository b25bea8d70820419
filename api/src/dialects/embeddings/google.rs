//! Google embeddings. Vertex AI uses `:predict` for older models and `:embedContent` for the others. The Gemini API
//! uses `:batchEmbedContents` for all models.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize, Serializer};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::{BatchLimit, Codec, Reply, Request, Target};
use crate::borrowed::Count;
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

fn max_batch(target: &Target<'_>) -> BatchLimit {
    match EmbedMethod::of(target.google, target.model) {
        EmbedMethod::Predict if target.model.starts_with("gemini-") => BatchLimit::of(1),
        EmbedMethod::Predict => BatchLimit { texts: 250, tokens: 20_000 },
        EmbedMethod::EmbedContent => BatchLimit::of(1),
        EmbedMethod::BatchEmbedContents => BatchLimit::of(100),
    }
}

fn encode_request(request: &Request, target: &Target<'_>) -> Result<Vec<u8>, Untranslatable> {
    let input_type = request.input_type.as_deref();
    let task = input_type.map(|input_type| {
        super::input_type_names(input_type).map_or(input_type, |(_, google_name)| google_name)
    });
    let content = |text: &String| json!({"parts": [{"text": text}]});
    Ok(match EmbedMethod::of(target.google, target.model) {
        EmbedMethod::Predict => {
            let instance = |text: &String| with_optional(json!({"content": text}), "task_type", task);
            let parameters = with_optional(json!({}), "outputDimensionality", request.dimensions);
            request.encode(&Predict { instances: Each(&request.texts, &instance), parameters })
        }
        EmbedMethod::EmbedContent => {
            let [text] = request.texts.as_slice() else {
                return Err(Untranslatable::at("input", "`input` must be a single string for this model."));
            };
            let config = with_optional(json!({}), "taskType", task);
            let config = with_optional(config, "outputDimensionality", request.dimensions);
            request.encode(&BTreeMap::from([("content", content(text)), ("embedContentConfig", config)]))
        }
        EmbedMethod::BatchEmbedContents => {
            let one = |text: &String| {
                let one = json!({"model": format!("models/{}", target.model)});
                let one = with_optional(one, "content", Some(content(text)));
                let one = with_optional(one, "taskType", task);
                with_optional(one, "outputDimensionality", request.dimensions)
            };
            request.encode(&BTreeMap::from([("requests", Each(&request.texts, &one))]))
        }
    })
}

#[derive(Serialize)]
struct Predict<'a> {
    instances: Each<'a>,
    parameters: Value,
}

/// A list with an object for each text. Only one exists at a time, because it is far larger than a short text.
struct Each<'a>(&'a [String], &'a dyn Fn(&String) -> Value);

impl Serialize for Each<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.iter().map(self.1))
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
    let predicted = response.predictions.into_iter().flatten().map(|prediction| prediction.embeddings);
    let vectors: Vec<Vector<'_>> =
        predicted.chain(response.embedding).chain(response.embeddings.into_iter().flatten()).collect();
    let counts = vectors.iter().filter_map(|vector| vector.statistics.as_ref()?.token_count.0);
    let counted = counts.reduce(u64::saturating_add);
    let input_tokens = response.usage_metadata.and_then(|usage| usage.prompt_token_count.0).or(counted);
    Ok(Reply {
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
