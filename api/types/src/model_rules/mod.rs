//! What one model at one provider accepts in a request.
//!
//! The rules are data. `built_in.txt` has those of the known models, and the `rules` of a PriceList entry override
//! them. No other code derives a rule from a model's name.

mod built_in;
mod sets;

use schemars::JsonSchema;
use serde::Deserialize;

pub use built_in::Host;
pub use sets::{Efforts, Hint, Hints};

use crate::canonical::Effort;

/// The rules by which the gateway fits a request to a model. A rule that is not set comes from the next matching entry,
/// and finally from the built-in rules.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ModelRules {
    /// The model family, which decides about vendor-specific fields and the limits on JSON schemas.
    pub family: Option<Family>,
    /// Which of OpenAI's two APIs serves the model. Defaults to Any.
    pub api: Option<ApiRule>,
    /// Whether the provider's Responses API stores responses and compacts conversations. If false, the gateway does
    /// both. Defaults to true.
    pub stores_responses: Option<bool>,
    /// The Chat Completions field for the output cap. Defaults to MaxTokens.
    pub cap_field: Option<CapField>,
    /// The output cap for an API that requires one, if neither the request nor `maxOutputTokens` has one. Defaults to
    /// 32,000.
    #[schemars(range(min = 1))]
    pub default_cap: Option<u32>,
    /// The lowest output cap that the model accepts. A translated request with a lower one gets this. Defaults to 1.
    #[schemars(range(min = 1, max = 255))]
    pub min_cap: Option<u8>,
    /// The reasoning efforts that the model accepts. Any other becomes the nearest of these, and with an empty list
    /// none is sent. Defaults to all. At most 7.
    #[schemars(with = "Option<Vec<Effort>>", length(max = 7))]
    pub efforts: Option<Efforts>,
    /// How the model's thinking is configured. By default, the client's settings are passed on.
    pub thinking: Option<Thinking>,
    /// The range of a Gemini model's thinking budget.
    pub thinking_budget: Option<BudgetRange>,
    /// Whether a model that accepts the effort `none` reasons if the request has no effort. Defaults to false.
    pub reasons_by_default: Option<bool>,
    /// Which sampling parameters the model accepts. Defaults to All.
    pub samplers: Option<Samplers>,
    /// The optional fields that the model rejects, by their names in Chat Completions. They are dropped and reported,
    /// except `stop`, which the gateway applies itself. `strict` is that of tools. At most 19.
    #[schemars(with = "Option<Vec<Hint>>", length(max = 19))]
    pub rejected_fields: Option<Hints>,
    /// The max number of stop sequences. The gateway applies further ones itself. Defaults to no limit.
    pub max_stop_sequences: Option<u8>,
    /// Where Chat Completions accepts system messages. Defaults to First.
    pub system_messages: Option<SystemMessages>,
    /// Whether a conversation may end with an assistant message. Defaults to true.
    pub accepts_prefill: Option<bool>,
    /// Whether a tool call can be forced. If not, the model is asked for the call, and a response without it is an error.
    /// Defaults to true.
    pub accepts_forced_tools: Option<bool>,
    /// Whether a user message may directly follow a tool result in Chat Completions. Defaults to true.
    pub accepts_user_after_tool: Option<bool>,
    /// The form of tool call IDs in Chat Completions. Defaults to Any.
    pub tool_call_ids: Option<ToolCallIds>,
    /// Whether earlier thinking is sent back as `reasoning_content`. Defaults to Never.
    pub reasoning_replay: Option<ReasoningReplay>,
    /// Whether the model rejects an earlier tool call that lacks Google's thought signature. Defaults to false.
    pub needs_signatures: Option<bool>,
    /// Where Bedrock's Converse API accepts cache points. Defaults to MessagesAndTools if the model ID names no vendor,
    /// and otherwise to Nowhere.
    pub cache_points: Option<CachePoints>,
    /// Whether the model caches a prompt only up to a marker, so that the gateway adds markers. Defaults to false.
    pub needs_cache_markers: Option<bool>,
    /// Whether the provider can search the web for this model. By default, the search tool is sent if the API has one.
    pub web_search: Option<WebSearchRule>,
    /// Whether a generated image in the history may be moved to a user message. Defaults to false.
    pub accepts_images: Option<bool>,
    /// Whether a Gemini model accepts a resolution for each image. Defaults to false.
    pub accepts_image_detail: Option<bool>,
    /// Whether a Gemini model can return images. Defaults to false.
    pub generates_images: Option<bool>,
    /// Whether the Responses API requires `truncation: auto`. Defaults to false.
    pub needs_truncation: Option<bool>,
}

/// A group of models that accept the same vendor-specific fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub enum Family {
    /// Anthropic's models.
    Claude,
    /// OpenAI's hosted models.
    #[serde(rename = "OpenAI")]
    OpenAi,
    /// OpenAI's open-weight models.
    GptOss,
    /// Google's models.
    Gemini,
    /// Amazon's models.
    Nova,
    /// Models without vendor-specific fields.
    Other,
}

/// Which of OpenAI's two APIs serves a model.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub enum ApiRule {
    /// Both do.
    Any,
    /// Only the Responses API accepts tools together with reasoning.
    ResponsesForTools,
    /// Only the Responses API does.
    Responses,
}

/// The Chat Completions field for the output cap.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub enum CapField {
    /// `max_tokens`.
    MaxTokens,
    /// `max_completion_tokens`.
    MaxCompletionTokens,
    /// Either of them.
    Either,
}

/// How a model's thinking is configured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub enum Thinking {
    /// The model does not think, and rejects the settings for it.
    Never,
    /// By a token budget.
    Budget,
    /// By a token budget, or by Claude's adaptive thinking.
    BudgetOrAdaptive,
    /// By Claude's adaptive thinking, which can be disabled.
    Adaptive,
    /// By Claude's adaptive thinking, which cannot be disabled.
    Always,
    /// By Gemini's thinking level, which is one of `efforts`.
    Level,
}

/// The thinking budgets that a model accepts, in tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BudgetRange {
    /// The lowest budget with which the model thinks.
    pub min: u32,
    /// The highest budget.
    pub max: u32,
    /// The budget that is closest to no thinking.
    pub off: u32,
}

/// The sampling parameters that a model accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub enum Samplers {
    /// All that its API has.
    All,
    /// Claude's `temperature` or `top_p`, but not both.
    TemperatureOrTopP,
    /// All of OpenAI's, but none while the model reasons.
    NotWhileReasoning,
    /// None of them.
    None,
}

/// Where a model accepts system messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub enum SystemMessages {
    /// One at the start. Later ones become user text.
    First,
    /// At any position.
    Anywhere,
}

/// The tool call IDs that a model accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub enum ToolCallIds {
    /// Any that the API accepts.
    Any,
    /// Exactly nine letters and digits.
    NineCharacters,
}

/// Whether a model expects its earlier thinking in the `reasoning_content` of assistant messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub enum ReasoningReplay {
    /// The field is rejected.
    Never,
    /// It is sent if the turn has thinking.
    IfPresent,
    /// It is sent in every assistant message, even if it is empty.
    Always,
}

/// Where a model accepts cache points.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub enum CachePoints {
    /// They are dropped.
    Nowhere,
    /// In the system prompt and in messages.
    Messages,
    /// Also among the tools.
    MessagesAndTools,
}

/// Whether a provider can search the web for a model.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub enum WebSearchRule {
    /// It can.
    Supported,
    /// It can, unless the request also has functions.
    WithoutFunctions,
    /// The model rejects a request without the search tool.
    Required,
    /// It cannot, so a request with the search tool is refused.
    Unsupported,
    /// The search tool is dropped and reported, and the model responds without it.
    Dropped,
}

impl ModelRules {
    /// Fills in the rules that are not set from `other`.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        Self {
            family: self.family.or(other.family),
            api: self.api.or(other.api),
            stores_responses: self.stores_responses.or(other.stores_responses),
            cap_field: self.cap_field.or(other.cap_field),
            default_cap: self.default_cap.or(other.default_cap),
            min_cap: self.min_cap.or(other.min_cap),
            efforts: self.efforts.or(other.efforts),
            thinking: self.thinking.or(other.thinking),
            thinking_budget: self.thinking_budget.or(other.thinking_budget),
            reasons_by_default: self.reasons_by_default.or(other.reasons_by_default),
            samplers: self.samplers.or(other.samplers),
            rejected_fields: self.rejected_fields.or(other.rejected_fields),
            max_stop_sequences: self.max_stop_sequences.or(other.max_stop_sequences),
            system_messages: self.system_messages.or(other.system_messages),
            accepts_prefill: self.accepts_prefill.or(other.accepts_prefill),
            accepts_forced_tools: self.accepts_forced_tools.or(other.accepts_forced_tools),
            accepts_user_after_tool: self.accepts_user_after_tool.or(other.accepts_user_after_tool),
            tool_call_ids: self.tool_call_ids.or(other.tool_call_ids),
            reasoning_replay: self.reasoning_replay.or(other.reasoning_replay),
            needs_signatures: self.needs_signatures.or(other.needs_signatures),
            cache_points: self.cache_points.or(other.cache_points),
            needs_cache_markers: self.needs_cache_markers.or(other.needs_cache_markers),
            web_search: self.web_search.or(other.web_search),
            accepts_images: self.accepts_images.or(other.accepts_images),
            accepts_image_detail: self.accepts_image_detail.or(other.accepts_image_detail),
            generates_images: self.generates_images.or(other.generates_images),
            needs_truncation: self.needs_truncation.or(other.needs_truncation),
        }
    }

    /// Whether the model is known to belong to `family`.
    pub fn is(&self, family: Family) -> bool {
        self.family == Some(family)
    }

    /// The effort to send in place of `requested`, or `None` if the model accepts none.
    pub fn nearest_effort(&self, requested: Effort) -> Option<Effort> {
        self.efforts.map_or(Some(requested), |efforts| efforts.nearest(requested))
    }

    /// Whether the model is known to accept `effort`.
    pub fn has_effort(&self, effort: Effort) -> bool {
        self.efforts.is_some_and(|efforts| efforts.contains(effort))
    }
}
