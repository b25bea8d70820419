//! Embedding models on Amazon Bedrock: Amazon Titan and Cohere. InvokeModel uses each vendor's own format.

use std::borrow::Cow;

use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;

use super::{BatchLimit, Codec, Reply, Request, Target, cohere};
use crate::borrowed::Count;
use crate::edit::Draft;
use crate::error::{Malformed, Untranslatable};

pub(crate) const CODEC: Codec = Codec { encode_request, decode_reply, max_batch };

/// The vendor whose request format a model uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Vendor {
    Titan,
    Cohere,
}

impl Vendor {
    /// Returns `None` if the model name matches neither vendor.
    pub(super) fn of(model: &str) -> Option<Self> {
        if model.contains("titan-embed") {
            Some(Self::Titan)
        } else if model.contains("cohere.embed") {
            Some(Self::Cohere)
        } else {
            None
        }
    }
}

fn max_batch(target: &Target<'_>) -> BatchLimit {
    match Vendor::of(target.model) {
        Some(Vendor::Cohere) => cohere::MAX_BATCH,
        Some(Vendor::Titan) | None => BatchLimit::of(1),
    }
}

fn encode_request(request: &Request, target: &Target<'_>) -> Result<Vec<u8>, Untranslatable> {
    match Vendor::of(target.model) {
        Some(Vendor::Titan) => titan(request, target.model),
        Some(Vendor::Cohere) => {
            let mut body = Draft::read(cohere::encode_request(request, target)?.into());
            body.remove("model"); // The model is in the URL path.
            Ok(body.finish().concat().into())
        }
        None => Err(Untranslatable::at(
            "model",
            format!(
                "the Amazon Bedrock model {} is not a supported embedding model: its name must contain \
                 `titan-embed` or `cohere.embed`",
                target.model
            ),
        )),
    }
}

fn titan(request: &Request, model: &str) -> Result<Vec<u8>, Untranslatable> {
    let [text] = request.texts.as_slice() else {
        return Err(Untranslatable::at("input", "`input` must be a single string for this model."));
    };
    let mut body = json!({"inputText": text});
    match request.dimensions {
        None => {}
        Some(dimensions) if model.contains("titan-embed-text-v2") => body["dimensions"] = dimensions.into(),
        Some(dimensions) if model.contains("titan-embed-image") => {
            body["embeddingConfig"] = json!({"outputEmbeddingLength": dimensions});
        }
        Some(_) => return Err(cohere::fixed_dimensions_error(model)),
    }
    Ok(request.encode(&body))
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct TitanResponse<'a> {
    #[serde(borrow)]
    embedding: Option<&'a RawValue>,
    #[serde(default)]
    input_text_token_count: Count,
}

fn decode_reply(body: &[u8]) -> Result<Reply<'_>, Malformed> {
    let response: TitanResponse<'_> =
        serde_json::from_slice(body).map_err(|error| super::invalid_response(&error))?;
    match response.embedding {
        Some(vector) => Ok(Reply {
            vectors: vec![Cow::Borrowed(vector)],
            truncated: Vec::new(),
            input_tokens: response.input_text_token_count.value,
        }),
        // A response without Titan's `embedding` is from a Cohere model.
        None => cohere::decode_reply(body),
    }
}
