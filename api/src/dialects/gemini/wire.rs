//! Gemini wire types. Each chunk of a stream has the same shape as a non-streaming response. Types named `…Read` are
//! deserialized, and types named `…Written` are serialized.
//!
//! The upstream's strings and numbers are read as `Text` and `Count`, which treat a value of another JSON type as empty
//! instead of failing.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::logprobs::{LogprobsRead, LogprobsWritten};
use super::search::Grounding;
use super::usage::{UsageRead, UsageWritten};
use crate::borrowed::{Count, Text};
use crate::canonical::{Image, ImageDetail};
use crate::dialects::tool_input::ToolInput;
use crate::dialects::writer::{long_string, optional_long_string};

/// A response or a stream chunk.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ResponseRead<'a> {
    #[serde(borrow, default)]
    pub(super) response_id: Text<'a>,
    #[serde(default)]
    pub(super) model_version: Text<'a>,
    pub(super) candidates: Option<Vec<Candidate<'a>>>,
    pub(super) prompt_feedback: Option<PromptFeedback<'a>>,
    pub(super) usage_metadata: Option<UsageRead>,
    /// Sent instead of a chunk when a stream fails.
    pub(super) error: Option<&'a RawValue>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Candidate<'a> {
    #[serde(default)]
    pub(super) index: Count,
    #[serde(borrow)]
    pub(super) content: Option<Content<'a>>,
    pub(super) finish_reason: Option<Text<'a>>,
    pub(super) logprobs_result: Option<LogprobsRead<'a>>,
    pub(super) grounding_metadata: Option<&'a RawValue>,
    pub(super) safety_ratings: Option<&'a RawValue>,
}

#[derive(Deserialize)]
pub(super) struct Content<'a> {
    #[serde(borrow)]
    pub(super) parts: Option<Vec<Part<'a>>>,
}

/// A content part. Other part types come from server-side tools, and are skipped.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Part<'a> {
    #[serde(borrow)]
    pub(super) text: Option<Text<'a>>,
    pub(super) thought: Option<bool>,
    pub(super) thought_signature: Option<Text<'a>>,
    pub(super) function_call: Option<FunctionCall<'a>>,
    inline_data: Option<Blob<'a>>,
    tool_call: Option<&'a RawValue>,
    tool_response: Option<&'a RawValue>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Blob<'a> {
    #[serde(borrow, default)]
    mime_type: Text<'a>,
    #[serde(default)]
    data: Text<'a>,
}

impl Part<'_> {
    /// Whether the part is a call or a result of a server-side tool. Its signature is valid only together with it.
    pub(super) const fn is_server_side(&self) -> bool {
        self.tool_call.is_some() || self.tool_response.is_some()
    }

    /// Takes the generated image. Images in thoughts are only drafts, and are skipped (Google's image generation
    /// guide).
    pub(super) fn take_image(&mut self) -> Option<Image> {
        let Blob { mime_type, data } = self.inline_data.take()?;
        let is_final = self.thought != Some(true) && mime_type.starts_with("image/");
        is_final.then(|| Image { media_type: mime_type.into_string(), data: data.into_string() })
    }
}

#[derive(Deserialize)]
pub(super) struct FunctionCall<'a> {
    #[serde(borrow)]
    pub(super) id: Option<Text<'a>>,
    #[serde(default)]
    pub(super) name: Text<'a>,
    pub(super) args: Option<&'a RawValue>,
}

/// Reports that the prompt was blocked. The response then has no candidates.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct PromptFeedback<'a> {
    #[serde(borrow)]
    pub(super) block_reason: Option<Text<'a>>,
}

/// A response or a stream chunk for a client.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ResponseWritten<'a> {
    pub(crate) candidates: Vec<CandidateWritten<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) usage_metadata: Option<UsageWritten>,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub(crate) model_version: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub(crate) response_id: &'a str,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct CandidateWritten<'a> {
    pub(crate) content: ContentWritten<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) finish_reason: Option<&'static str>,
    pub(crate) index: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) logprobs_result: Option<LogprobsWritten<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) grounding_metadata: Option<Grounding>,
}

impl<'a> CandidateWritten<'a> {
    pub(crate) const fn of(parts: Vec<PartWritten<'a>>) -> Self {
        let content = ContentWritten::of_model(parts);
        Self { content, finish_reason: None, index: 0, logprobs_result: None, grounding_metadata: None }
    }
}

#[derive(Serialize)]
pub(crate) struct ContentWritten<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) role: Option<&'static str>,
    pub(crate) parts: Vec<PartWritten<'a>>,
}

impl<'a> ContentWritten<'a> {
    pub(crate) const fn of_model(parts: Vec<PartWritten<'a>>) -> Self {
        Self { role: Some("model"), parts }
    }
}

/// A content part. Exactly one of the first five fields is set.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PartWritten<'a> {
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "optional_long_string")]
    pub(super) text: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) inline_data: Option<InlineData<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) file_data: Option<FileData<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) function_call: Option<CallWritten<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) function_response: Option<FunctionResponseWritten<'a>>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) thought: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) thought_signature: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) media_resolution: Option<MediaResolution>,
}

#[derive(Serialize)]
pub(super) struct MediaResolution {
    level: &'static str,
}

impl From<ImageDetail> for MediaResolution {
    fn from(detail: ImageDetail) -> Self {
        let level = match detail {
            ImageDetail::Low => "MEDIA_RESOLUTION_LOW",
            ImageDetail::Medium => "MEDIA_RESOLUTION_MEDIUM",
            ImageDetail::High => "MEDIA_RESOLUTION_HIGH",
        };
        Self { level }
    }
}

impl<'a> PartWritten<'a> {
    pub(super) fn text(text: impl Into<Cow<'a, str>>) -> Self {
        Self { text: Some(text.into()), ..Self::default() }
    }

    pub(super) fn image(Image { media_type, data }: &'a Image) -> Self {
        Self { inline_data: Some(InlineData { mime_type: media_type, data }), ..Self::default() }
    }

    pub(super) fn thought(text: &'a str) -> Self {
        Self { thought: true, ..Self::text(text) }
    }

    /// A standalone signature, attached to an empty text part.
    pub(super) fn signature(signature: impl Into<Cow<'a, str>>) -> Self {
        Self { thought_signature: Some(signature.into()), ..Self::text("") }
    }

    pub(super) fn call(id: &'a str, name: &'a str, arguments: &'a str) -> Self {
        let call = CallWritten { id, name, args: ToolInput::of(arguments) };
        Self { function_call: Some(call), ..Self::default() }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct InlineData<'a> {
    pub(super) mime_type: &'a str,
    #[serde(serialize_with = "long_string")]
    pub(super) data: &'a str,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct FileData<'a> {
    pub(super) mime_type: &'static str,
    pub(super) file_uri: &'a str,
}

#[derive(Serialize)]
pub(super) struct CallWritten<'a> {
    id: &'a str,
    name: &'a str,
    args: ToolInput<'a>,
}

#[derive(Serialize)]
pub(super) struct FunctionResponseWritten<'a> {
    pub(super) id: &'a str,
    pub(super) name: &'a str,
    pub(super) response: FunctionResult,
}

/// A function's result or error, under the keys that Google's API expects.
#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum FunctionResult {
    Output(#[serde(serialize_with = "long_string")] String),
    Error(String),
}
