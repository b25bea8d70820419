//! Wire types shared by streaming and non-streaming Anthropic Messages responses. Types named `…Read` are deserialized,
//! and types named `…Written` are serialized.
//!
//! The upstream's strings are read as `Text`, which treats a value of another JSON type as empty instead of failing.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::search::{self, CitationWritten, ResultWritten};
use crate::borrowed::Text;
use crate::canonical::Usage;
use crate::dialects::tool_input::ToolInput;
use crate::provider_usage::AnthropicTokens;

/// A complete message, or the message in `message_start`.
#[derive(Deserialize)]
pub(super) struct MessageRead<'a> {
    #[serde(borrow, default)]
    pub(super) id: Text<'a>,
    #[serde(default)]
    pub(super) model: Text<'a>,
    pub(super) content: Option<Vec<BlockRead<'a>>>,
    pub(super) stop_reason: Option<Text<'a>>,
    pub(super) stop_sequence: Option<Text<'a>>,
    pub(super) usage: Option<AnthropicTokens>,
}

#[derive(Deserialize)]
pub(super) struct BlockRead<'a> {
    #[serde(borrow, default)]
    pub(super) r#type: Text<'a>,
    pub(super) text: Option<Text<'a>>,
    pub(super) thinking: Option<Text<'a>>,
    pub(super) signature: Option<Text<'a>>,
    pub(super) data: Option<Text<'a>>,
    pub(super) id: Option<Text<'a>>,
    pub(super) name: Option<Text<'a>>,
    pub(super) input: Option<&'a RawValue>,
    /// The results of a search.
    pub(super) content: Option<&'a RawValue>,
    pub(super) citations: Option<&'a RawValue>,
}

/// A member that Anthropic's schema requires, but that a translated response has no value for.
#[derive(Serialize)]
pub(super) struct Null;

/// `usage` in Anthropic's format.
#[derive(Serialize)]
pub(super) struct UsageWritten {
    input_tokens: u64,
    cache_creation_input_tokens: u64,
    cache_read_input_tokens: u64,
    cache_creation: Option<CacheCreationWritten>,
    output_tokens: u64,
    output_tokens_details: Option<OutputDetailsWritten>,
    inference_geo: Null,
    server_tool_use: Option<ServerToolUse>,
    service_tier: Null,
    speed: Null,
}

#[derive(Serialize)]
struct CacheCreationWritten {
    ephemeral_5m_input_tokens: u64,
    ephemeral_1h_input_tokens: u64,
}

#[derive(Serialize)]
struct OutputDetailsWritten {
    thinking_tokens: u64,
}

#[derive(Serialize)]
struct ServerToolUse {
    web_search_requests: usize,
    web_fetch_requests: usize,
}

impl UsageWritten {
    /// Adds the number of web searches, if there were any.
    pub(super) fn with_searches(self, count: usize) -> Self {
        let server_tool_use =
            (count > 0).then_some(ServerToolUse { web_search_requests: count, web_fetch_requests: 0 });
        Self { server_tool_use, ..self }
    }
}

impl From<Usage> for UsageWritten {
    fn from(usage: Usage) -> Self {
        let Usage {
            input,
            cached_input,
            cache_creation_input,
            hour_cache_input,
            output,
            reasoning,
            total: _,
        } = usage;
        Self {
            // Anthropic's `input_tokens` excludes cache reads and cache writes.
            input_tokens: input.saturating_sub(cached_input).saturating_sub(cache_creation_input),
            cache_creation_input_tokens: cache_creation_input,
            cache_read_input_tokens: cached_input,
            cache_creation: (hour_cache_input > 0).then(|| CacheCreationWritten {
                ephemeral_5m_input_tokens: cache_creation_input.saturating_sub(hour_cache_input),
                ephemeral_1h_input_tokens: hour_cache_input,
            }),
            output_tokens: output,
            output_tokens_details: (reasoning > 0)
                .then_some(OutputDetailsWritten { thinking_tokens: reasoning }),
            inference_geo: Null,
            server_tool_use: None,
            service_tier: Null,
            speed: Null,
        }
    }
}

/// A complete message, or the message in `message_start`, which has no content.
#[derive(Serialize)]
pub(super) struct MessageWritten<'a> {
    pub(super) id: &'a str,
    pub(super) r#type: &'static str,
    pub(super) role: &'static str,
    pub(super) model: &'a str,
    pub(super) content: Vec<BlockWritten<'a>>,
    pub(super) stop_reason: Option<&'static str>,
    pub(super) stop_sequence: Option<&'a str>,
    pub(super) stop_details: Null,
    pub(super) container: Null,
    pub(super) diagnostics: Null,
    pub(super) usage: UsageWritten,
}

#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(super) enum BlockWritten<'a> {
    /// `citations` is required, and Vercel's AI SDK rejects `null`.
    Text {
        text: Cow<'a, str>,
        citations: Vec<CitationWritten>,
    },
    Thinking {
        thinking: &'a str,
        signature: &'a str,
    },
    RedactedThinking {
        data: &'a str,
    },
    ToolUse {
        id: &'a str,
        name: &'a str,
        input: ToolInput<'a>,
        caller: Caller,
    },
    ServerToolUse {
        id: String,
        name: &'static str,
        input: search::Input,
        caller: Caller,
    },
    WebSearchToolResult {
        tool_use_id: String,
        content: Vec<ResultWritten<'a>>,
        caller: Caller,
    },
}

/// Who made a tool call.
#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(super) enum Caller {
    Direct,
}
