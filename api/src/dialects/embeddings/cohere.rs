//! Cohere embeddings: `POST /v2/embed`. Cohere models on Amazon Bedrock use the same body.

use std::borrow::Cow;

use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;

use super::{BatchLimit, Codec, Reply, Request, Target};
use crate::borrowed::Count;
use crate::error::{Malformed, Untranslatable};

pub(crate) const CODEC: Codec = Codec { encode_request, decode_reply, max_batch: |_| MAX_BATCH };

/// The same limit applies at Cohere and on Amazon Bedrock.
pub(super) const MAX_BATCH: BatchLimit = BatchLimit::of(96);

/// Cohere requires `input_type`, which OpenAI's API lacks. Documents are embedded more often than queries.
const DEFAULT_INPUT_TYPE: &str = "search_document";

/// Model versions whose vectors have a fixed number of dimensions.
const FIXED_DIMENSION_VERSIONS: [&str; 2] = ["-v2", "-v3"];

pub(super) fn encode_request(request: &Request, target: &Target<'_>) -> Result<Vec<u8>, Untranslatable> {
    let requested = request.input_type().unwrap_or(DEFAULT_INPUT_TYPE);
    let (input_type, _) = super::input_type_names(requested).ok_or_else(|| {
        let message = format!(
            "`input_type` must be search_document, search_query, classification or clustering for this model, not \
             `{requested}`."
        );
        Untranslatable::at("input_type", message)
    })?;
    let mut body = json!({
        "model": target.model,
        "texts": request.texts,
        "input_type": input_type,
        "embedding_types": ["float"],
    });
    if let Some(dimensions) = request.dimensions {
        if FIXED_DIMENSION_VERSIONS.iter().any(|version| target.model.contains(version)) {
            return Err(fixed_dimensions_error(target.model));
        }
        body["output_dimension"] = dimensions.into();
    }
    Ok(request.encode(&body))
}

/// The error for setting `dimensions` on a model with fixed dimensions.
pub(super) fn fixed_dimensions_error(model: &str) -> Untranslatable {
    let message = format!("`dimensions` is not supported: the model {model} has a fixed vector size.");
    Untranslatable::at("dimensions", message)
}

#[derive(Deserialize)]
struct ResponseRead<'a> {
    #[serde(borrow)]
    embeddings: &'a RawValue,
    meta: Option<Meta>,
}

#[derive(Deserialize)]
struct ByType<'a> {
    #[serde(borrow)]
    float: Vec<&'a RawValue>,
}

#[derive(Deserialize)]
struct Meta {
    billed_units: Option<BilledUnits>,
}

#[derive(Deserialize)]
struct BilledUnits {
    #[serde(default)]
    input_tokens: Count,
}

pub(super) fn decode_reply(body: &[u8]) -> Result<Reply<'_>, Malformed> {
    let response: ResponseRead<'_> =
        serde_json::from_slice(body).map_err(|error| super::invalid_response(&error))?;
    // `embeddings` is either an object with a list for each number type, or the list of float vectors itself.
    let vectors: Result<Vec<&RawValue>, _> = if response.embeddings.get().starts_with('{') {
        serde_json::from_str::<ByType<'_>>(response.embeddings.get()).map(|by_type| by_type.float)
    } else {
        serde_json::from_str(response.embeddings.get())
    };
    let billed = response.meta.and_then(|meta| meta.billed_units);
    let vectors = vectors.map_err(|error| super::invalid_response(&error))?;
    Ok(Reply {
        vectors: vectors.into_iter().map(Cow::Borrowed).collect(),
        truncated: Vec::new(),
        input_tokens: billed.and_then(|billed| billed.input_tokens.value),
    })
}
