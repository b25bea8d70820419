//! What a response's usage reports beyond its token totals, and which usage fields the gateway knows.
//!
//! The field names are those of the `openai`, `anthropic` and `google-genai` SDKs. A test compares them with the SDKs.

use crate::canonical::Usage;
use crate::modalities::Modalities;

/// The usage details that a response has reported so far.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UsageDetails {
    /// Whether the searches are those of OpenAI's `web_search_preview`.
    pub has_preview_search: bool,
    /// Model calls that the provider bills separately.
    pub calls: Vec<CallUsage>,
    /// Whether `calls` includes the main call. If so, the response's own usage must not be added to the usage in
    /// `calls`.
    pub includes_main_call: bool,
    /// The paths of unknown fields with a non-zero count. The provider may bill them, but the gateway does not price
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
    /// The call's tokens.
    pub usage: Usage,
    /// The audio and image tokens within `usage`.
    pub modalities: Modalities,
    /// The duration of the call's audio, if the provider reports one.
    pub audio_ms: u64,
}

/// How a usage field affects the bill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UsageClass {
    /// The gateway uses the field to calculate the cost.
    Priced,
    /// The field is part of a priced count, or is not billed.
    Free,
}

const INPUT_DETAILS: &[&str] = &["prompt_tokens_details", "input_tokens_details", "input_token_details"];
const OUTPUT_DETAILS: &[&str] =
    &["completion_tokens_details", "output_tokens_details", "output_token_details"];

/// The parent path of a field that is directly in the usage object.
const TOP_LEVEL: &[&str] = &[""];

/// Usage fields of one class. Each of `names` is known in each of `parents`.
struct FieldGroup {
    class: UsageClass,
    /// The dotted paths of the objects that contain the fields.
    parents: &'static [&'static str],
    names: &'static [&'static str],
}

/// The known fields.
#[rustfmt::skip]
const FIELDS: &[FieldGroup] = {
    use UsageClass::{Free, Priced};
    &[
        // OpenAI and Anthropic
        FieldGroup {
            class: Priced,
            parents: TOP_LEVEL,
            names: &[
                "prompt_tokens", "completion_tokens", "total_tokens", "input_tokens", "output_tokens",
                "cache_read_input_tokens", "cache_creation_input_tokens", "seconds",
            ],
        },
        FieldGroup {
            class: Priced,
            parents: INPUT_DETAILS,
            names: &[
                "cached_tokens", "cache_write_tokens", "cache_creation_input_tokens", "audio_tokens",
                "image_tokens", "cache_write_tokens_details.ttl_12h_tokens",
                "cached_tokens_details.audio_tokens", "cached_tokens_details.image_tokens",
            ],
        },
        FieldGroup {
            class: Free,
            parents: INPUT_DETAILS,
            names: &[
                "text_tokens", "cache_write_tokens_details.ttl_30m_tokens", "cached_tokens_details.text_tokens",
            ],
        },
        FieldGroup {
            class: Priced,
            parents: OUTPUT_DETAILS,
            names: &["reasoning_tokens", "thinking_tokens", "audio_tokens", "image_tokens"],
        },
        FieldGroup {
            class: Free,
            parents: OUTPUT_DETAILS,
            names: &["text_tokens", "accepted_prediction_tokens", "rejected_prediction_tokens"],
        },
        FieldGroup {
            class: Priced,
            parents: &["tool_usage"],
            names: &[
                "web_search.num_requests", "image_gen.input_tokens", "image_gen.output_tokens",
                "image_gen.cached_tokens",
            ],
        },
        FieldGroup {
            class: Priced,
            parents: &["tool_usage.image_gen"],
            names: &[
                "input_tokens_details.image_tokens", "output_tokens_details.image_tokens",
                "cached_tokens_details.cached_image_tokens",
            ],
        },
        FieldGroup {
            class: Free,
            parents: &["tool_usage.image_gen"],
            names: &[
                "total_tokens", "input_tokens_details.text_tokens", "output_tokens_details.text_tokens",
                "cached_tokens_details.cached_text_tokens",
            ],
        },
        FieldGroup {
            class: Priced,
            parents: TOP_LEVEL,
            names: &["cache_creation.ephemeral_1h_input_tokens", "server_tool_use.web_search_requests"],
        },
        FieldGroup {
            class: Free,
            parents: TOP_LEVEL,
            names: &["cache_creation.ephemeral_5m_input_tokens", "server_tool_use.web_fetch_requests"],
        },
        // Gemini
        FieldGroup {
            class: Priced,
            parents: TOP_LEVEL,
            names: &[
                "promptTokenCount", "cachedContentTokenCount", "candidatesTokenCount", "thoughtsTokenCount",
                "toolUsePromptTokenCount", "totalTokenCount",
            ],
        },
        FieldGroup {
            class: Priced,
            parents: &["promptTokensDetails", "cacheTokensDetails", "candidatesTokensDetails", "toolUsePromptTokensDetails"],
            names: &["tokenCount"],
        },
        // Gemini's Interactions API
        FieldGroup {
            class: Priced,
            parents: TOP_LEVEL,
            names: &[
                "total_input_tokens", "total_cached_tokens", "total_output_tokens", "total_thought_tokens",
                "total_tool_use_tokens", "grounding_tool_count.count",
            ],
        },
        FieldGroup {
            class: Priced,
            parents: &[
                "input_tokens_by_modality", "cached_tokens_by_modality", "output_tokens_by_modality",
                "tool_use_tokens_by_modality",
            ],
            names: &["tokens"],
        },
        FieldGroup { class: Free, parents: TOP_LEVEL, names: &["initial_input_tokens"] },
        // Bedrock
        FieldGroup {
            class: Priced,
            parents: TOP_LEVEL,
            names: &[
                "inputTokens", "outputTokens", "totalTokens", "cacheReadInputTokens", "cacheWriteInputTokens",
                "cacheDetails.inputTokens",
            ],
        },
        FieldGroup {
            class: Free,
            parents: TOP_LEVEL,
            names: &["cacheReadInputTokenCount", "cacheWriteInputTokenCount"],
        },
        // Cohere
        FieldGroup {
            class: Priced,
            parents: &["billed_units", "tokens"],
            names: &["input_tokens", "output_tokens"],
        },
        // DeepSeek, Moonshot, Groq, OpenRouter and xAI
        FieldGroup { class: Priced, parents: TOP_LEVEL, names: &["prompt_cache_hit_tokens", "cached_tokens"] },
        FieldGroup {
            class: Free,
            parents: TOP_LEVEL,
            names: &["prompt_cache_miss_tokens", "queue_time", "prompt_time", "completion_time", "total_time"],
        },
        FieldGroup {
            class: Priced,
            parents: TOP_LEVEL,
            names: &[
                "cost", "cost_in_usd_ticks", "cost_details.upstream_inference_cost", "prompt_audio_seconds",
            ],
        },
        FieldGroup {
            class: Free,
            parents: &["cost_details"],
            names: &["upstream_inference_prompt_cost", "upstream_inference_completions_cost"],
        },
    ]
};

/// Classifies a numeric usage field by its dotted path, without array indexes. Returns `None` if it is unknown.
pub fn classify(path: &str) -> Option<UsageClass> {
    // Each of Anthropic's `iterations` has the same fields as the usage object itself.
    let path = path.strip_prefix("iterations.").unwrap_or(path);
    FIELDS.iter().find(|group| group.contains(path)).map(|group| group.class)
}

impl FieldGroup {
    fn contains(&self, path: &str) -> bool {
        let name_within = |parent: &str| {
            if parent.is_empty() { Some(path) } else { path.strip_prefix(parent)?.strip_prefix('.') }
        };
        self.parents.iter().filter_map(|parent| name_within(parent)).any(|name| self.names.contains(&name))
    }
}
