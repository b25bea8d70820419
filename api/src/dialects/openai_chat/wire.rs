//! Wire types shared by streaming and non-streaming chat completions. Types named `…Read` are deserialized, and types
//! named `…Written` are serialized.
//!
//! The upstream's strings and numbers are read as `Text` and `Count`, which treat a value of another JSON type as empty
//! instead of failing.

use std::borrow::Cow;
use std::fmt;

use serde::de::{Deserializer, SeqAccess, Visitor};
use serde::{Deserialize, Serialize};

use crate::borrowed::{Count, Text};
use crate::canonical::{ChosenToken, Usage};
use crate::dialects::logprobs::{TokenRead, TokenWritten};
use crate::dialects::non_empty;
use crate::dialects::writer::long_string;
use crate::failure::HasError;
use crate::provider_usage::{GroqMetadata, OpenAiTokens};

/// A response or a stream chunk. A chunk has `delta` where a response has `message`.
#[derive(Deserialize)]
pub(super) struct ResponseRead<'a> {
    #[serde(borrow, default)]
    pub(super) id: Text<'a>,
    #[serde(default)]
    pub(super) model: Text<'a>,
    #[serde(default)]
    pub(super) created: Count,
    pub(super) choices: Option<Vec<Choice<'a>>>,
    pub(super) usage: Option<OpenAiTokens>,
    /// Groq reports a stream's usage here.
    pub(super) x_groq: Option<GroqMetadata>,
    /// Some upstreams send an error instead of a chunk.
    #[serde(default)]
    pub(super) error: HasError,
    /// Some servers mark an error only by setting this to `error`.
    #[serde(default)]
    pub(super) object: Text<'a>,
}

#[derive(Deserialize)]
pub(super) struct Choice<'a> {
    #[serde(default)]
    pub(super) index: Count,
    #[serde(borrow)]
    pub(super) delta: Option<MessageRead<'a>>,
    pub(super) message: Option<MessageRead<'a>>,
    pub(super) finish_reason: Option<Text<'a>>,
    /// The stop sequence that has matched, at vLLM and at SGLang. For a stop token, it is a number.
    pub(super) stop_reason: Option<Text<'a>>,
    pub(super) matched_stop: Option<Text<'a>>,
    #[serde(default)]
    pub(super) error: HasError,
    pub(super) logprobs: Option<LogprobsRead<'a>>,
    /// Moonshot reports a stream's usage here.
    pub(super) usage: Option<Box<OpenAiTokens>>,
}

impl Choice<'_> {
    /// The stop sequence that the server has matched. Some proxies repeat their provider's stop reason in this field.
    pub(super) fn take_stop_sequence(&mut self) -> Option<String> {
        let named = non_empty(self.stop_reason.take()).or_else(|| non_empty(self.matched_stop.take()));
        named.filter(|text| !matches!(text.as_str(), "stop" | "end_turn" | "stop_sequence" | "eos"))
    }
}

/// The logprobs of the text's tokens.
#[derive(Deserialize)]
pub(super) struct LogprobsRead<'a> {
    #[serde(borrow)]
    content: Option<Vec<TokenRead<'a>>>,
}

impl LogprobsRead<'_> {
    pub(super) fn into_tokens(self) -> Vec<ChosenToken> {
        self.content.into_iter().flatten().map(ChosenToken::from).collect()
    }
}

#[derive(Serialize)]
pub(super) struct LogprobsWritten<'a> {
    content: Vec<TokenWritten<'a>>,
    /// Always `null`.
    refusal: Option<()>,
}

impl<'a> LogprobsWritten<'a> {
    /// Returns `None` if there are no logprobs.
    pub(super) fn of(chosen: &'a [ChosenToken]) -> Option<Self> {
        let content = chosen.iter().map(TokenWritten::from).collect();
        (!chosen.is_empty()).then_some(Self { content, refusal: None })
    }
}

/// An assistant message or a delta of one.
#[derive(Default, Deserialize)]
pub(super) struct MessageRead<'a> {
    #[serde(borrow)]
    pub(super) content: Option<ContentRead<'a>>,
    pub(super) refusal: Option<Text<'a>>,
    pub(super) reasoning_content: Option<Text<'a>>,
    pub(super) reasoning: Option<Text<'a>>,
    pub(super) thinking_blocks: Option<Vec<ThinkingRead<'a>>>,
    pub(super) tool_calls: Option<Vec<CallRead<'a>>>,
    #[serde(default)]
    pub(super) images: serde_json::Value,
    /// OpenRouter's record of the thinking, which it expects back in the next request.
    #[serde(default)]
    pub(super) reasoning_details: serde_json::Value,
}

/// Message content: a string, or a list of parts. Mistral's reasoning models send `text` parts and `thinking` parts,
/// which contain a nested list.
#[derive(Default)]
pub(in crate::dialects) struct ContentRead<'a> {
    pub(in crate::dialects) text: Text<'a>,
    pub(in crate::dialects) thinking: Text<'a>,
}

impl<'de: 'a, 'a> Deserialize<'de> for ContentRead<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct TextOrParts;

        impl<'de> Visitor<'de> for TextOrParts {
            type Value = ContentRead<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("text or a list of parts")
            }

            fn visit_borrowed_str<E>(self, text: &'de str) -> Result<Self::Value, E> {
                Ok(ContentRead { text: Text(Cow::Borrowed(text)), ..ContentRead::default() })
            }

            fn visit_str<E>(self, text: &str) -> Result<Self::Value, E> {
                Ok(ContentRead { text: Text(Cow::Owned(text.to_owned())), ..ContentRead::default() })
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<Self::Value, A::Error> {
                let mut content = ContentRead::default();
                while let Some(part) = parts.next_element::<PartRead<'de>>()? {
                    content.text.0.to_mut().push_str(&part.text);
                    let thinking = part.thinking.unwrap_or_default();
                    content.thinking.0.to_mut().push_str(&thinking.text);
                }
                Ok(content)
            }
        }

        deserializer.deserialize_any(TextOrParts)
    }
}

#[derive(Deserialize)]
struct PartRead<'a> {
    #[serde(borrow, default)]
    text: Text<'a>,
    thinking: Option<Box<ContentRead<'a>>>,
}

#[derive(Deserialize)]
pub(super) struct ThinkingRead<'a> {
    #[serde(borrow)]
    pub(super) thinking: Option<Text<'a>>,
    pub(super) signature: Option<Text<'a>>,
    pub(super) data: Option<Text<'a>>,
}

#[derive(Deserialize)]
pub(in crate::dialects) struct CallRead<'a> {
    #[serde(default)]
    pub(in crate::dialects) index: Count,
    #[serde(borrow)]
    pub(in crate::dialects) id: Option<Text<'a>>,
    pub(in crate::dialects) function: Option<FunctionRead<'a>>,
    /// Gemini puts the signature of the model's thinking here.
    #[serde(default)]
    pub(super) extra_content: serde_json::Value,
}

#[derive(Default, Deserialize)]
pub(in crate::dialects) struct FunctionRead<'a> {
    #[serde(borrow)]
    pub(in crate::dialects) name: Option<Text<'a>>,
    pub(in crate::dialects) arguments: Option<Text<'a>>,
}

/// A complete tool call, in a request's assistant message or in a response.
#[derive(Serialize)]
pub(in crate::dialects) struct CallWritten<'a> {
    id: &'a str,
    r#type: &'static str,
    function: FunctionWritten<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) extra_content: Option<serde_json::Value>,
}

#[derive(Serialize)]
struct FunctionWritten<'a> {
    name: &'a str,
    #[serde(serialize_with = "long_string")]
    arguments: &'a str,
}

impl<'a> CallWritten<'a> {
    pub(in crate::dialects) const fn new(id: &'a str, name: &'a str, arguments: &'a str) -> Self {
        Self { id, r#type: "function", function: FunctionWritten { name, arguments }, extra_content: None }
    }
}

/// `usage` in OpenAI's format.
#[derive(Serialize)]
pub(super) struct UsageWritten {
    prompt_tokens: u64,
    completion_tokens: u64,
    total_tokens: u64,
    prompt_tokens_details: PromptDetailsWritten,
    completion_tokens_details: OutputDetailsWritten,
}

#[derive(Serialize)]
#[expect(clippy::struct_field_names, reason = "the names are those of the API")]
struct PromptDetailsWritten {
    cached_tokens: u64,
    cache_write_tokens: u64,
    /// Envoy AI Gateway's name for `cache_write_tokens`.
    #[serde(skip_serializing_if = "Option::is_none")]
    cache_creation_input_tokens: Option<std::num::NonZeroU64>,
}

#[derive(Serialize)]
pub(in crate::dialects) struct InputDetailsWritten {
    pub(in crate::dialects) cached_tokens: u64,
    pub(in crate::dialects) cache_write_tokens: u64,
}

#[derive(Serialize)]
pub(in crate::dialects) struct OutputDetailsWritten {
    pub(in crate::dialects) reasoning_tokens: u64,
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
            prompt_tokens: input,
            completion_tokens: output,
            total_tokens: total,
            prompt_tokens_details: PromptDetailsWritten {
                cache_creation_input_tokens: std::num::NonZeroU64::new(cache_creation_input),
                cached_tokens: cached_input,
                cache_write_tokens: cache_creation_input,
            },
            completion_tokens_details: OutputDetailsWritten { reasoning_tokens: reasoning },
        }
    }
}

/// One element of `thinking_blocks`. In a stream it needs an index, because OpenAI's SDK merges lists by index and
/// fails without one.
#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(super) enum ThinkingWritten<'a> {
    Thinking {
        #[serde(skip_serializing_if = "Option::is_none")]
        index: Option<usize>,
        thinking: &'a str,
        signature: &'a str,
    },
    RedactedThinking {
        #[serde(skip_serializing_if = "Option::is_none")]
        index: Option<usize>,
        data: &'a str,
    },
}
