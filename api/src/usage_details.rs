//! What a response's usage reports beyond its token totals, and which usage fields the gateway knows.
//!
//! The field names are those of the `openai`, `anthropic` and `google-genai` SDKs. A test compares them with the SDKs.

use crate::canonical::Usage;
use crate::modalities::Modalities;

/// The details of a response so far.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UsageDetails {
    /// Model calls that the provider bills separately.
    pub calls: Vec<CallUsage>,
    /// Whether `calls` includes the main call. If so, the response's own usage must not be added to the usage in
    /// `calls`.
    pub includes_main_call: bool,
    /// The paths of unknown fields with a non-zero count. The provider may bill them, but the ledger does not record
    /// them.
    pub unknown_fields: Vec<String>,
    /// What the provider says that the whole response costs.
    pub stated: Option<StatedCharge>,
    /// The duration of the main call's audio.
    pub audio_ms: Option<u64>,
    /// Whether Vertex AI has served the request from throughput that was bought in advance.
    pub is_provisioned: bool,
}

/// A charge in a response's usage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StatedCharge {
    /// The amount, if the unit is as assumed.
    pub nano_usd: u64,
    /// False for a bare `cost`. It is in dollars at OpenRouter, but other servers may mean anything by it.
    pub is_unit_known: bool,
}

/// The usage of one model call within a response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CallUsage {
    /// `None` for the requested model.
    pub model: Option<String>,
    /// Its tokens.
    pub usage: Usage,
    /// The audio and image tokens within `usage`.
    pub modalities: Modalities,
    /// The duration of its audio, if the provider reports one.
    pub audio_ms: u64,
}

/// How a usage field affects the bill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UsageClass {
    /// The ledger uses it.
    Priced,
    /// It is part of a count that the ledger uses, or is not billed.
    Free,
}

const INPUT_DETAILS: &[&str] = &["prompt_tokens_details", "input_tokens_details", "input_token_details"];
const OUTPUT_DETAILS: &[&str] =
    &["completion_tokens_details", "output_tokens_details", "output_token_details"];

/// The known fields: their class, the objects that contain them, and their names.
#[rustfmt::skip]
const FIELDS: &[(UsageClass, &[&str], &[&str])] = {
    use UsageClass::{Free, Priced};
    &[
        // OpenAI and Anthropic
        (Priced, &[""], &["prompt_tokens", "completion_tokens", "total_tokens", "input_tokens", "output_tokens", "cache_read_input_tokens", "cache_creation_input_tokens", "seconds"]),
        (Priced, INPUT_DETAILS, &["cached_tokens", "cache_write_tokens", "cache_creation_input_tokens", "audio_tokens", "image_tokens", "cache_write_tokens_details.ttl_12h_tokens", "cached_tokens_details.audio_tokens", "cached_tokens_details.image_tokens"]),
        (Free, INPUT_DETAILS, &["text_tokens", "cache_write_tokens_details.ttl_30m_tokens", "cached_tokens_details.text_tokens"]),
        (Priced, OUTPUT_DETAILS, &["reasoning_tokens", "thinking_tokens", "audio_tokens", "image_tokens"]),
        (Free, OUTPUT_DETAILS, &["text_tokens", "accepted_prediction_tokens", "rejected_prediction_tokens"]),
        (Priced, &["tool_usage"], &["web_search.num_requests", "image_gen.input_tokens", "image_gen.output_tokens", "image_gen.cached_tokens"]),
        (Priced, &["tool_usage.image_gen"], &["input_tokens_details.image_tokens", "output_tokens_details.image_tokens", "cached_tokens_details.cached_image_tokens"]),
        (Free, &["tool_usage.image_gen"], &["total_tokens", "input_tokens_details.text_tokens", "output_tokens_details.text_tokens", "cached_tokens_details.cached_text_tokens"]),
        (Priced, &[""], &["cache_creation.ephemeral_1h_input_tokens", "server_tool_use.web_search_requests"]),
        (Free, &[""], &["cache_creation.ephemeral_5m_input_tokens", "server_tool_use.web_fetch_requests"]),
        // Gemini
        (Priced, &[""], &["promptTokenCount", "cachedContentTokenCount", "candidatesTokenCount", "thoughtsTokenCount", "toolUsePromptTokenCount", "totalTokenCount"]),
        (Priced, &["promptTokensDetails", "cacheTokensDetails", "candidatesTokensDetails", "toolUsePromptTokensDetails"], &["tokenCount"]),
        // Bedrock
        (Priced, &[""], &["inputTokens", "outputTokens", "totalTokens", "cacheReadInputTokens", "cacheWriteInputTokens", "cacheDetails.inputTokens"]),
        (Free, &[""], &["cacheReadInputTokenCount", "cacheWriteInputTokenCount"]),
        // Cohere
        (Priced, &["billed_units", "tokens"], &["input_tokens", "output_tokens"]),
        // DeepSeek, Moonshot, Groq, OpenRouter and xAI
        (Priced, &[""], &["prompt_cache_hit_tokens", "cached_tokens"]),
        (Free, &[""], &["prompt_cache_miss_tokens", "queue_time", "prompt_time", "completion_time", "total_time"]),
        (Priced, &[""], &["cost", "cost_in_usd_ticks", "cost_details.upstream_inference_cost", "prompt_audio_seconds"]),
        (Free, &["cost_details"], &["upstream_inference_prompt_cost", "upstream_inference_completions_cost"]),
    ]
};

/// Classifies a numeric usage field by its dotted path, without array indexes. Returns `None` if it is unknown.
pub fn classify(path: &str) -> Option<UsageClass> {
    let path = path.strip_prefix("iterations.").unwrap_or(path);
    let within = |parent: &str| {
        if parent.is_empty() { Some(path) } else { path.strip_prefix(parent)?.strip_prefix('.') }
    };
    let contains = |parents: &[&str], names: &[&str]| {
        parents.iter().filter_map(|parent| within(parent)).any(|name| names.contains(&name))
    };
    FIELDS.iter().find(|(_, parents, names)| contains(parents, names)).map(|(class, ..)| *class)
}
