//! Adapts the requests of cloud SDKs to the gateway's endpoints, so that they pass through the same pipeline and can be
//! served by any backend.
//!
//! | Client | Endpoint |
//! | --- | --- |
//! | Azure OpenAI deployments | the same endpoint, with the deployment as the model |
//! | Anthropic at Vertex AI, Bedrock's `InvokeModel` | Messages, or embeddings for Titan |
//! | Bedrock's Converse | Messages for Claude, otherwise Chat Completions |
//! | Gemini's embeddings | embeddings |
//!
//! [`Adapter::of_path`] recognizes such a request by its path. [`Adapter::request`] then rewrites the body, for example
//! by moving the model from the path into it, and [`Adapter::response`] converts the response back.

mod embeddings;
mod response;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, header};
use percent_encoding::percent_decode_str;
use serde_json::Value;

use super::encode;
use super::prepare::{ApiSupport, Target};
use crate::dropped::Dropped;
use crate::edit::{BodyEdits, Draft};
use crate::endpoint::{Endpoint, Schema};
use crate::error::Untranslatable;
use crate::form::{self, Form, FormDraft};
use crate::json;
use crate::peek::Peek;
use crate::wire::Wire;

pub use response::ResponseAdapter;

/// A request path of a cloud SDK.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Adapter {
    /// The endpoint that serves the request.
    pub endpoint: Endpoint,
    client: Client,
    model: String,
    stream: bool,
}

/// The cloud API that the client calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Client {
    Azure,
    Vertex,
    /// Bedrock's `InvokeModel` with a body in Anthropic's format.
    Invoke,
    /// Bedrock's `InvokeModel` for a Titan embedding model.
    Titan,
    Converse,
    /// Gemini's `embedContent`.
    GeminiEmbedding,
    /// Gemini's `batchEmbedContents`.
    GeminiEmbeddings,
}

/// The endpoints that Azure serves under a deployment.
const DEPLOYED: [Endpoint; 8] = [
    Endpoint::ChatCompletions,
    Endpoint::Completions,
    Endpoint::Embeddings,
    Endpoint::ImageGenerations,
    Endpoint::ImageEdits,
    Endpoint::Speech,
    Endpoint::Transcriptions,
    Endpoint::Translations,
];

impl Adapter {
    /// Returns `None` if no cloud SDK uses the path.
    pub fn of_path(path: &str) -> Option<Self> {
        if let Some(rest) = path.strip_prefix("/openai/deployments/") {
            Self::of_azure_path(rest)
        } else if let Some(rest) = path.strip_prefix("/model/") {
            Self::of_bedrock_path(rest)
        } else {
            Self::of_google_path(path)
        }
    }

    /// Parses `{deployment}/{endpoint path}`.
    fn of_azure_path(path: &str) -> Option<Self> {
        let (deployment, endpoint_path) = path.split_at(path.find('/')?);
        let endpoint = DEPLOYED.into_iter().find(|endpoint| endpoint.path() == endpoint_path)?;
        Some(Self { endpoint, client: Client::Azure, model: decode_model(deployment), stream: false })
    }

    /// Parses `{model}/{operation}`.
    fn of_bedrock_path(path: &str) -> Option<Self> {
        let (model, operation) = path.rsplit_once('/')?;
        let (client, endpoint) = match operation {
            "invoke" if model.contains("titan-embed") => (Client::Titan, Endpoint::Embeddings),
            "invoke" | "invoke-with-response-stream" => (Client::Invoke, Endpoint::Messages),
            "converse" | "converse-stream" if model.contains("claude") => {
                (Client::Converse, Endpoint::Messages)
            }
            "converse" | "converse-stream" => (Client::Converse, Endpoint::ChatCompletions),
            _ => return None,
        };
        Some(Self { endpoint, client, model: decode_model(model), stream: operation.ends_with("stream") })
    }

    /// Parses `…/models/{model}:{verb}`.
    fn of_google_path(path: &str) -> Option<Self> {
        let (resource, verb) = path.rsplit_once(':')?;
        let (parent, model) = resource.split_once("/models/")?;
        let is_anthropic = parent.ends_with("/publishers/anthropic");
        let (client, endpoint) = match (verb, is_anthropic) {
            ("rawPredict", true) if model == "count-tokens" => (Client::Vertex, Endpoint::CountTokens),
            ("rawPredict" | "streamRawPredict", true) => (Client::Vertex, Endpoint::Messages),
            ("embedContent", false) => (Client::GeminiEmbedding, Endpoint::Embeddings),
            ("batchEmbedContents", false) => (Client::GeminiEmbeddings, Endpoint::Embeddings),
            _ => return None,
        };
        Some(Self { endpoint, client, model: decode_model(model), stream: verb == "streamRawPredict" })
    }

    /// Converts the client's request into one for `endpoint`, and records the fields that this drops.
    pub fn request(
        &self,
        headers: &mut HeaderMap,
        body: Bytes,
        dropped: &mut Dropped,
    ) -> Result<Bytes, Untranslatable> {
        let content_type = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
        // Azure's audio and image endpoints can have a multipart form instead of JSON.
        if self.client == Client::Azure
            && let Some(content_type) = content_type
            && form::is_form(content_type)
        {
            let form = Form::read(content_type, &body).map_err(|error| Untranslatable::new(error.message))?;
            let mut draft = FormDraft::new(&form, &body);
            draft.set("model", self.model.clone().into());
            return Ok(draft.finish()?.concat());
        }
        // This only validates that the body is a JSON object.
        json::object(&body, |_, _| {}).map_err(|error| Untranslatable::new(error.message))?;
        // For a single Gemini request, the `""` is its JSON path in the client's body, which is the root.
        let mut draft = Draft::read(match self.client {
            Client::Azure | Client::Vertex | Client::Invoke => body,
            Client::Converse => self.translate_converse(headers, &body, dropped)?,
            Client::Titan => embeddings::from_titan(&body, dropped)?,
            Client::GeminiEmbedding => embeddings::from_gemini(&[&body], "", dropped)?,
            Client::GeminiEmbeddings => embeddings::from_gemini_batch(&body, dropped)?,
        });
        if self.client == Client::Invoke && draft.value("anthropic_version").is_none() {
            let message = "InvokeModel takes only Anthropic's format and Titan text embeddings; use Converse for other models";
            return Err(Untranslatable::at("anthropic_version", message));
        }
        if matches!(self.client, Client::Vertex | Client::Invoke) {
            move_to_headers(&mut draft, headers)?;
        }
        // For a token count, the path has `count-tokens` in place of a model, so the body's own model stays.
        if self.endpoint != Endpoint::CountTokens {
            draft.set("model", Value::from(self.model.as_str()).to_string().into());
        }
        if self.stream {
            draft.set("stream", Bytes::from_static(b"true"));
        } else if self.client == Client::Invoke {
            draft.remove("stream");
        }
        Ok(draft.finish().concat())
    }

    /// Sets the flags in `peek`, the gateway's summary of the request, that tell later steps which cloud API the client
    /// used. The converted body no longer shows that.
    pub fn mark(&self, peek: &mut Peek) {
        // Google's clients expect vectors that the gateway has not normalized.
        peek.keeps_vectors = matches!(self.client, Client::GeminiEmbedding | Client::GeminiEmbeddings);
        // A body that was translated from Converse may lack an output cap, or have fields that only the gateway knows.
        peek.is_adapted = self.client == Client::Converse;
    }

    /// Translates a Converse request to the format of `endpoint`. No backend has been chosen yet, so the target is a
    /// stand-in without edits or limits.
    fn translate_converse(
        &self,
        headers: &mut HeaderMap,
        body: &Bytes,
        dropped: &mut Dropped,
    ) -> Result<Bytes, Untranslatable> {
        let peek = Peek { written_model: self.model.clone(), stream: self.stream, ..Peek::default() };
        let target = Target {
            schema: if self.endpoint == Endpoint::Messages { Schema::AwsAnthropic } else { Schema::OpenAi },
            version: None,
            prefix: None,
            project: None,
            model: &self.model,
            edits: &BodyEdits::default(),
            output_cap: None,
            model_max_output: None,
            rules: None,
            api_support: ApiSupport::ChatOnly,
            rejected_fields: super::Additions::default(),
            gathers: false,
        };
        let translated = encode::translate(Wire::Converse, Wire::of(self.endpoint), body, &peek, &target);
        // `retained` is what a translation keeps for later, of which only the dropped fields are needed here.
        let (translated, retained) = translated.expect("all three formats have a codec")?;
        *dropped = retained.dropped;
        let mut translated = Draft::read(translated);
        let original = Draft::read(body.clone());
        if self.endpoint == Endpoint::Messages
            && let Some(additional) = original.value("additionalModelRequestFields")
        {
            // Only the `anthropic-beta` header is wanted here, so the edited draft is discarded.
            move_to_headers(&mut Draft::read(additional), headers)?;
        }
        // If the client set no output cap, the translation may have added a default. It is removed, because the right
        // default depends on the backend, and budgets must not take it for the client's cap.
        let config = original.value("inferenceConfig").unwrap_or_default();
        if Draft::read(config).value("maxTokens").is_none_or(|cap| cap == "null") {
            translated.remove("max_tokens");
        }
        Ok(translated.finish().concat())
    }
}

fn decode_model(path_segment: &str) -> String {
    percent_decode_str(path_segment).decode_utf8_lossy().into_owned()
}

/// Moves Anthropic's beta flags from the body, where Bedrock and Vertex AI have them, to the `anthropic-beta` header.
/// Also removes `anthropic_version` from the body.
fn move_to_headers(draft: &mut Draft, headers: &mut HeaderMap) -> Result<(), Untranslatable> {
    draft.remove("anthropic_version");
    let Some(betas) = draft.value("anthropic_beta") else { return Ok(()) };
    let betas = serde_json::from_slice::<Vec<String>>(&betas)
        .ok()
        .and_then(|betas| HeaderValue::try_from(betas.join(",").into_bytes()).ok());
    let invalid = || Untranslatable::at("anthropic_beta", "`anthropic_beta` must be a list of beta names");
    let betas = betas.ok_or_else(invalid)?;
    if !betas.is_empty() {
        headers.append(header::HeaderName::from_static("anthropic-beta"), betas);
    }
    draft.remove("anthropic_beta");
    Ok(())
}

#[cfg(test)]
#[path = "adapter_test.rs"]
mod tests;
