//! Cohere embeddings: `POST /v2/embed`. Cohere models on Amazon Bedrock use the same body.

use std::borrow::Cow;

use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;

use super::{Batch, Codec, Reply, Request, Target};
use crate::borrowed::Count;
use crate::error::{Malformed, Untranslatable};

pub(crate) const CODEC: Codec = Codec { encode_request, decode_reply, takes: |_| TAKES };

/// The same limit applies at Cohere and on Amazon Bedrock.
pub(super) const TAKES: Batch = Batch::of(96);

/// Cohere requires `input_type`, which OpenAI's API lacks. Documents are embedded more often than queries.
const USUAL_PURPOSE: &str = "search_document";

/// Model versions whose vectors have a fixed number of dimensions.
const OF_ONE_LENGTH: [&str; 2] = ["-v2", "-v3"];

pub(super) fn encode_request(request: &Request, target: &Target<'_>) -> Result<Vec<u8>, Untranslatable> {
    let word = request.purpose.as_deref().unwrap_or(USUAL_PURPOSE);
    let (purpose, _) = super::purpose(word).ok_or_else(|| {
        let message = format!(
            "`input_type` must be search_document, search_query, classification or clustering for this model, not \
             `{word}`."
        );
        Untranslatable::at("input_type", message)
    })?;
    let mut body = json!({
        "model": target.model,
        "texts": request.texts,
        "input_type": purpose,
        "embedding_types": ["float"],
    });
    if let Some(dimensions) = request.dimensions {
        if OF_ONE_LENGTH.iter().any(|version| target.model.contains(version)) {
            return Err(no_dimensions(target.model));
        }
        body["output_dimension"] = dimensions.into();
    }
    Ok(body.to_string().into_bytes())
}

/// The error for setting `dimensions` on a model with fixed dimensions.
pub(super) fn no_dimensions(model: &str) -> Untranslatable {
    let message = format!("`dimensions` is not supported: the model {model} has a fixed vector size.");
    Untranslatable::at("dimensions", message)
}

#[derive(Deserialize)]
struct Answer<'a> {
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
    let answer: Answer<'_> = serde_json::from_slice(body).map_err(|error| super::unread(&error))?;
    let vectors: Result<Vec<&RawValue>, _> = if answer.embeddings.get().starts_with('{') {
        serde_json::from_str::<ByType<'_>>(answer.embeddings.get()).map(|by_type| by_type.float)
    } else {
        serde_json::from_str(answer.embeddings.get())
    };
    let billed = answer.meta.and_then(|meta| meta.billed_units);
    Ok(Reply {
        vectors: vectors.map_err(|error| super::unread(&error))?.into_iter().map(Cow::Borrowed).collect(),
        input_tokens: billed.and_then(|billed| billed.input_tokens.0),
    })
}
