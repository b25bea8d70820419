//! Wire types shared by streaming and non-streaming Converse responses. Types named `…Read` are deserialized, and types
//! named `…Written` are serialized.
//!
//! The upstream's strings and numbers are read as `Text` and `Count`, which treat a value of another JSON type as empty
//! instead of failing.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::borrowed::{Count, Text};
use crate::canonical::{Extras, Usage};

/// A content block, or its start or delta in a stream. The field that is present determines the type.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct BlockRead<'a> {
    #[serde(borrow)]
    pub(super) text: Option<Text<'a>>,
    pub(super) reasoning_content: Option<ReasoningRead<'a>>,
    pub(super) tool_use: Option<ToolUseRead<'a>>,
}

/// Reasoning content. A complete block has `reasoningText`; a stream delta has `text` and `signature` directly.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ReasoningRead<'a> {
    #[serde(borrow)]
    pub(super) reasoning_text: Option<ReasoningText<'a>>,
    pub(super) redacted_content: Option<Text<'a>>,
    pub(super) text: Option<Text<'a>>,
    pub(super) signature: Option<Text<'a>>,
}

#[derive(Deserialize)]
pub(super) struct ReasoningText<'a> {
    #[serde(borrow, default)]
    pub(super) text: Text<'a>,
    pub(super) signature: Option<Text<'a>>,
}

/// A tool call. `input` is JSON in a complete block, and a string fragment in a stream.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ToolUseRead<'a> {
    #[serde(borrow, default)]
    pub(super) tool_use_id: Text<'a>,
    #[serde(default)]
    pub(super) name: Text<'a>,
    pub(super) input: Option<&'a RawValue>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct UsageRead {
    input_tokens: Count,
    output_tokens: Count,
    total_tokens: Count,
    cache_read_input_tokens: Count,
    cache_write_input_tokens: Count,
    cache_details: Option<Vec<CacheDetail>>,
}

/// Tokens written to the cache, by TTL.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct CacheDetail {
    ttl: String,
    input_tokens: Count,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct CacheDetailWritten {
    ttl: &'static str,
    input_tokens: u64,
}

/// The longer of the two cache TTLs.
const ONE_HOUR_TTL: &str = "1h";

impl From<&UsageRead> for Usage {
    /// `inputTokens` excludes cache reads and cache writes.
    fn from(read: &UsageRead) -> Self {
        let count = |count: Count| count.or_zero();
        let cached_input = count(read.cache_read_input_tokens);
        let cache_creation_input = count(read.cache_write_input_tokens);
        let uncached = count(read.input_tokens);
        let input = uncached.saturating_add(cached_input).saturating_add(cache_creation_input);
        let output = count(read.output_tokens);
        // Bedrock's total includes cache tokens only for some models. The canonical total always does.
        let total = count(read.total_tokens).max(input.saturating_add(output));
        let details = read.cache_details.iter().flatten().filter(|detail| detail.ttl == ONE_HOUR_TTL);
        let hour_cache_input =
            details.fold(0, |sum: u64, detail| sum.saturating_add(count(detail.input_tokens)));
        Self { input, cached_input, cache_creation_input, hour_cache_input, output, reasoning: 0, total }
    }
}

/// `usage` in Bedrock's format.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct UsageWritten {
    input_tokens: u64,
    output_tokens: u64,
    total_tokens: u64,
    cache_read_input_tokens: u64,
    cache_write_input_tokens: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    cache_details: Option<[CacheDetailWritten; 1]>,
}

impl From<Usage> for UsageWritten {
    fn from(usage: Usage) -> Self {
        let Usage {
            input,
            cached_input,
            cache_creation_input,
            hour_cache_input,
            output,
            reasoning: _,
            total,
        } = usage;
        Self {
            input_tokens: input.saturating_sub(cached_input).saturating_sub(cache_creation_input),
            output_tokens: output,
            total_tokens: total,
            cache_read_input_tokens: cached_input,
            cache_write_input_tokens: cache_creation_input,
            cache_details: (hour_cache_input > 0)
                .then_some([CacheDetailWritten { ttl: ONE_HOUR_TTL, input_tokens: hour_cache_input }]),
        }
    }
}

/// The model's latency. Bedrock's SDKs require the field, but it is not measured here.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Metrics {
    latency_ms: u64,
}

impl Metrics {
    pub(super) const UNKNOWN: Self = Self { latency_ms: 0 };
}

/// The tier of a request or a response.
#[derive(Deserialize, Serialize)]
pub(super) struct ServiceTier {
    #[serde(default)]
    pub(super) r#type: String,
}

impl From<ServiceTier> for Extras {
    fn from(tier: ServiceTier) -> Self {
        Self { service_tier: Some(tier.r#type), ..Self::default() }
    }
}
