//! Wire types shared by streaming and non-streaming responses of the Responses API. Types named `…Read` are
//! deserialized, and types named `…Written` are serialized.
//!
//! A response's output is a list of *items*, such as messages, reasoning and tool calls. [`Retained`] has the parts of
//! the client's request that are needed to write the response.

use std::borrow::Cow;

use serde::ser::SerializeMap;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::value::RawValue;

use super::search::{ActionWritten, AnnotationWritten};
use super::settings::DEFAULTS;
use super::{images, signature, stop_reason, tools};
use crate::borrowed::{Count, Text};
use crate::canonical::{Block, ChosenToken, Citation, Image, Json, Retained, StopReason, ToolKind, Usage};
use crate::dialects::logprobs::{TokenRead, TokenWritten};
use crate::dialects::openai_chat::{InputDetailsWritten, OutputDetailsWritten};
use crate::dialects::{non_empty, signature_envelope};
use crate::error::ApiError;
use crate::failure::HasError;
use crate::provider_usage::OpenAiTokens;
use crate::summary;

/// The response object, as a body or inside a stream event.
#[derive(Deserialize)]
pub(super) struct ResponseRead<'a> {
    #[serde(borrow, default)]
    pub(super) id: Text<'a>,
    #[serde(default)]
    pub(super) model: Text<'a>,
    #[serde(default)]
    pub(super) created_at: Count,
    #[serde(default)]
    pub(super) error: HasError,
    #[serde(default)]
    status: Text<'a>,
    pub(super) incomplete_details: Option<Incomplete<'a>>,
    pub(super) output: Option<Vec<ItemRead<'a>>>,
    pub(super) usage: Option<OpenAiTokens>,
}

#[derive(Deserialize)]
pub(super) struct Incomplete<'a> {
    #[serde(borrow, default)]
    reason: Text<'a>,
}

impl ResponseRead<'_> {
    /// The stop reason according to the response's status. The caller must look for tool calls and refusal text itself,
    /// because only the output shows them.
    pub(super) fn stop_reason(&self) -> Result<StopReason, ApiError> {
        stop_reason(&self.status, self.incomplete_details.as_ref().map(|details| &*details.reason))
    }
}

#[derive(Deserialize)]
pub(super) struct ItemRead<'a> {
    #[serde(borrow, default)]
    pub(super) r#type: Text<'a>,
    #[serde(default)]
    pub(super) id: Text<'a>,
    pub(super) call_id: Option<Text<'a>>,
    pub(super) name: Option<Text<'a>>,
    pub(super) arguments: Option<Text<'a>>,
    pub(super) content: Option<Vec<PartRead<'a>>>,
    pub(super) summary: Option<Vec<PartRead<'a>>>,
    pub(super) encrypted_content: Option<Text<'a>>,
    pub(super) action: Option<&'a RawValue>,
    result: Option<Text<'a>>,
    output_format: Option<Text<'a>>,
}

#[derive(Deserialize)]
pub(super) struct PartRead<'a> {
    #[serde(borrow, default)]
    pub(super) text: Text<'a>,
    #[serde(default)]
    pub(super) refusal: Text<'a>,
    pub(super) logprobs: Option<Vec<TokenRead<'a>>>,
    pub(super) annotations: Option<&'a RawValue>,
}

impl ItemRead<'_> {
    /// The result of an `image_generation_call` that succeeded.
    pub(super) fn into_image(self) -> Option<Image> {
        if &*self.r#type != "image_generation_call" {
            return None;
        }
        let data = non_empty(self.result)?;
        Some(images::read(data, self.output_format.as_deref()))
    }

    /// A reasoning item's summary, or else its full thinking.
    pub(super) fn thinking(&self) -> String {
        let joined = |parts: &Option<Vec<PartRead<'_>>>| {
            let texts: Vec<&str> = parts.iter().flatten().map(|part| &*part.text).collect();
            texts.join(super::SUMMARY_SEPARATOR)
        };
        let summary = joined(&self.summary);
        if summary.is_empty() { joined(&self.content) } else { summary }
    }
}

/// The response object for a client. It echoes the request's settings.
pub(super) struct ResponseWritten<'a> {
    pub(super) id: &'a str,
    pub(super) model: &'a str,
    pub(super) created_s: u64,
    pub(super) status: Status,
    pub(super) output: Vec<ItemWritten<'a>>,
    pub(super) usage: Option<Usage>,
    pub(super) error: Option<ErrorWritten<'a>>,
    pub(super) retained: &'a Retained,
}

/// The status of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Status {
    InProgress,
    Finished(StopReason),
    Failed,
}

impl Status {
    /// The values of `status` and `incomplete_details.reason`.
    const fn status_and_reason(self) -> (&'static str, Option<&'static str>) {
        match self {
            Self::InProgress => ("in_progress", None),
            Self::Failed => ("failed", None),
            Self::Finished(
                StopReason::MaxTokens | StopReason::ContextWindow | StopReason::Pause | StopReason::Unknown,
            ) => ("incomplete", Some("max_output_tokens")),
            Self::Finished(StopReason::Refusal) => ("incomplete", Some("content_filter")),
            Self::Finished(StopReason::EndTurn | StopReason::StopSequence | StopReason::ToolUse) => {
                ("completed", None)
            }
        }
    }

    pub(super) const fn name(self) -> &'static str {
        let (status, _) = self.status_and_reason();
        status
    }
}

#[derive(Serialize)]
struct Reason {
    reason: &'static str,
}

/// The error of a failed response.
#[derive(Serialize)]
pub(super) struct ErrorWritten<'a> {
    pub(super) code: &'a str,
    pub(super) message: &'a str,
}

impl Serialize for ResponseWritten<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (status, reason) = self.status.status_and_reason();
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("id", self.id)?;
        map.serialize_entry("object", "response")?;
        map.serialize_entry("created_at", &self.created_s)?;
        // Without a clock, the completion time is the creation time.
        let now_s = || self.retained.clock.map_or(0, |clock| clock()).max(self.created_s);
        map.serialize_entry("completed_at", &(status == "completed").then(now_s))?;
        map.serialize_entry("status", status)?;
        map.serialize_entry("background", &false)?;
        map.serialize_entry("error", &self.error)?;
        map.serialize_entry("incomplete_details", &reason.map(|reason| Reason { reason }))?;
        map.serialize_entry("model", self.model)?;
        map.serialize_entry("output", &self.output)?;
        map.serialize_entry("previous_response_id", &None::<&str>)?;
        map.serialize_entry("service_tier", "default")?;
        // If the node stores the response, it rewrites `store`, `id` and `previous_response_id` afterwards.
        map.serialize_entry("store", &false)?;
        map.serialize_entry("usage", &self.usage.map(UsageWritten::from))?;
        // Echo the settings that the client sent, and then the API's defaults for all others.
        for (name, value) in &self.retained.members {
            map.serialize_entry(name, value)?;
        }
        for (name, default) in DEFAULTS {
            if !self.retained.members.contains_key(name) {
                let value: &RawValue = serde_json::from_str(default).expect("DEFAULTS are valid JSON");
                map.serialize_entry(name, value)?;
            }
        }
        map.end()
    }
}

#[derive(Serialize)]
pub(super) struct UsageWritten {
    input_tokens: u64,
    input_tokens_details: InputDetailsWritten,
    output_tokens: u64,
    output_tokens_details: OutputDetailsWritten,
    total_tokens: u64,
}

impl From<Usage> for UsageWritten {
    fn from(usage: Usage) -> Self {
        let Usage {
            input,
            cached_input,
            cache_creation_input,
            hour_cache_input: _,
            output,
            reasoning,
            total,
        } = usage;
        Self {
            input_tokens: input,
            input_tokens_details: InputDetailsWritten {
                cached_tokens: cached_input,
                cache_write_tokens: cache_creation_input,
            },
            output_tokens: output,
            output_tokens_details: OutputDetailsWritten { reasoning_tokens: reasoning },
            total_tokens: total,
        }
    }
}

/// One item of a response's output.
#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(super) enum ItemWritten<'a> {
    Message {
        id: &'a str,
        status: &'static str,
        role: &'static str,
        content: Vec<PartWritten<'a>>,
    },
    Reasoning {
        id: &'a str,
        summary: Vec<SummaryWritten<'a>>,
        #[serde(skip_serializing_if = "Option::is_none")]
        encrypted_content: Option<Cow<'a, str>>,
    },
    FunctionCall {
        id: &'a str,
        status: &'static str,
        call_id: &'a str,
        #[serde(skip_serializing_if = "Option::is_none")]
        namespace: Option<&'a str>,
        name: &'a str,
        arguments: &'a str,
    },
    CustomToolCall {
        id: &'a str,
        call_id: &'a str,
        #[serde(skip_serializing_if = "Option::is_none")]
        namespace: Option<&'a str>,
        name: &'a str,
        input: Cow<'a, str>,
    },
    ImageGenerationCall {
        id: &'a str,
        status: &'static str,
        output_format: &'a str,
        result: Option<&'a str>,
    },
    WebSearchCall {
        id: &'a str,
        status: &'static str,
        action: ActionWritten<'a>,
    },
    Compaction {
        id: &'a str,
        encrypted_content: String,
    },
    ToolSearchCall {
        id: &'a str,
        status: &'static str,
        call_id: &'a str,
        execution: &'static str,
        arguments: Json,
    },
}

/// A text part of a message.
#[derive(Serialize)]
#[serde(tag = "type", rename = "output_text")]
pub(super) struct PartWritten<'a> {
    pub(super) text: &'a str,
    pub(super) annotations: Vec<AnnotationWritten<'a>>,
    pub(super) logprobs: Vec<TokenWritten<'a>>,
}

/// What a message has besides its text.
#[derive(Clone, Copy, Default)]
pub(super) struct TextDetails<'a> {
    pub(super) logprobs: &'a [ChosenToken],
    /// The offsets of these citations count from the start of the message.
    pub(super) citations: &'a [Citation],
}

impl<'a> PartWritten<'a> {
    pub(super) fn text(text: &'a str, TextDetails { logprobs, citations }: TextDetails<'a>) -> Self {
        Self {
            text,
            annotations: citations.iter().map(AnnotationWritten::from).collect(),
            logprobs: logprobs.iter().map(TokenWritten::from).collect(),
        }
    }
}

/// A text part of a reasoning summary.
#[derive(Serialize)]
#[serde(tag = "type", rename = "summary_text")]
pub(super) struct SummaryWritten<'a> {
    pub(super) text: &'a str,
}

impl<'a> SummaryWritten<'a> {
    /// The summary of a reasoning item: one part, or none if the thinking has no text.
    pub(super) fn of(text: &'a str) -> Vec<Self> {
        if text.is_empty() { Vec::new() } else { vec![Self { text }] }
    }
}

impl<'a> ItemWritten<'a> {
    /// Encodes a block. A tool call gets the name and tool type that the client defined.
    pub(super) fn of(
        id: &'a str,
        status: &'static str,
        block: &'a Block,
        details: TextDetails<'a>,
        retained: &'a Retained,
    ) -> Self {
        match block {
            Block::Text(text) if retained.is_compaction => {
                Self::Compaction { id, encrypted_content: summary::wrap(text) }
            }
            Block::Search(search) => {
                let status = if status == "in_progress" { status } else { "completed" };
                Self::WebSearchCall { id, status, action: search.into() }
            }
            Block::Text(text) => {
                let content =
                    if text.is_empty() { Vec::new() } else { vec![PartWritten::text(text, details)] };
                Self::Message { id, status, role: "assistant", content }
            }
            Block::Image(image) => {
                // An image arrives whole, in one event. Its item is either in progress and empty, or completed, even if
                // the rest of the response is `incomplete`.
                let result = (status != "in_progress").then_some(image.data.as_str());
                let status = if result.is_some() { "completed" } else { status };
                Self::ImageGenerationCall { id, status, output_format: images::format(image), result }
            }
            Block::Thinking { text, signature } => {
                let encrypted_content = signature.as_deref().map(signature::encode);
                Self::Reasoning { id, summary: SummaryWritten::of(text), encrypted_content }
            }
            Block::RedactedThinking { data } => {
                let encrypted_content = Some(Cow::Owned(signature_envelope::wrap_redacted(data)));
                Self::Reasoning { id, summary: Vec::new(), encrypted_content }
            }
            Block::ToolCall { id: call_id, name, arguments } => {
                let Some(client_tool) = retained.tools.get(name) else {
                    return Self::FunctionCall { id, status, call_id, namespace: None, name, arguments };
                };
                let namespace = client_tool.namespace.as_deref();
                let name = client_tool.name.as_str();
                match client_tool.kind {
                    ToolKind::Function => {
                        Self::FunctionCall { id, status, call_id, namespace, name, arguments }
                    }
                    ToolKind::Custom => {
                        let input = tools::input(arguments);
                        Self::CustomToolCall { id, call_id, namespace, name, input }
                    }
                    ToolKind::Search => {
                        let arguments = Json(tools::parse_arguments(arguments));
                        Self::ToolSearchCall { id, status, call_id, execution: "client", arguments }
                    }
                }
            }
        }
    }
}

/// The ID of the item at `index` of the output, such as `msg_abc123_0`. The prefix names the item's type. The middle
/// part, the stem, differs for each response, so the ID is unique in the conversation.
pub(super) fn item_id(block: &Block, response_id: &str, retained: &Retained, index: usize) -> String {
    let kind = match block {
        Block::Text(_) if retained.is_compaction => "cmp",
        Block::Text(_) => "msg",
        Block::Search(_) => "ws",
        Block::Image(_) => "ig",
        Block::Thinking { signature: Some(signature), .. } => match signature::as_openai(signature) {
            // Reasoning from OpenAI keeps its original ID, which the signature contains.
            Some((id, _)) => return id.to_owned(),
            None => "rs",
        },
        Block::Thinking { signature: None, .. } | Block::RedactedThinking { .. } => "rs",
        Block::ToolCall { .. } => "fc",
    };
    let stem = retained.item_id_stem.as_deref().unwrap_or(response_id);
    let stem: String = stem.chars().filter(char::is_ascii_alphanumeric).collect();
    format!("{kind}_{stem}_{index}")
}
