//! PriceList: model prices, limits and capabilities.

use schemars::JsonSchema;
use serde::Deserialize;
use tollgate_api_types::model_rules::ModelRules;

use super::ai_service_backend::SchemaName;
use super::definition::{Crd, Definition, definition_of_spec};
use super::text::{DateText, Pattern, PriceText};
use super::{Resource, TOLLGATE_GROUP};
use crate::catalog::{OnDisconnect, Vendor};

/// Model prices, limits and capabilities. The most specific entry in effect applies: first an entry that sets
/// `backends`, then `vendor`, then `provider`, then none of these. At each level, an exact model name takes precedence
/// over a pattern, and a longer pattern over a shorter pattern.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PriceListSpec {
    /// The currency of all prices. Only USD, the default, is supported.
    #[serde(default)]
    pub(crate) currency: Currency,
    /// Whether the built-in prices apply to models that no PriceList covers. If any PriceList sets Drop, the built-in
    /// prices are disabled for all models. Defaults to Keep.
    #[serde(default)]
    pub(crate) built_in: BuiltInPrices,
    /// The list's precedence. An Override list, the default, takes precedence over the model catalog. A Catalog list
    /// extends the built-in catalog, and is written by `tollgate prices import`. A Fallback list applies to models that
    /// have no other price, and their ledger rows are marked as provisional.
    #[serde(default)]
    pub(crate) layer: PriceLayer,
    /// The price entries. Each price is a decimal string, such as `"1.25"`. From 1 to 1024 entries.
    #[schemars(length(min = 1, max = 1024))]
    pub(crate) prices: Vec<PriceEntry>,
}

/// The supported currencies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, serde::Serialize, JsonSchema)]
pub(crate) enum Currency {
    /// US dollars.
    #[default]
    #[serde(rename = "USD")]
    Usd,
}

/// Whether the built-in prices apply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, serde::Serialize, JsonSchema)]
pub(crate) enum BuiltInPrices {
    /// The built-in prices apply to models that no PriceList covers.
    #[default]
    Keep,
    /// The built-in prices are disabled.
    Drop,
}

/// The precedence of a PriceList.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, serde::Serialize, JsonSchema)]
pub(crate) enum PriceLayer {
    /// Takes precedence over the model catalog.
    #[default]
    Override,
    /// Extends the built-in catalog.
    Catalog,
    /// Applies to models that have no other price.
    Fallback,
}

/// The prices, limits and capabilities of one or more models. A limit or capability that is not set comes from the next
/// matching entry.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "!(has(self.backends) && has(self.provider))", "message": "backends and provider are mutually exclusive"},
    {"rule": "!has(self.vendor) || !(has(self.backends) || has(self.provider))", "message": "vendor cannot be combined with backends or provider"},
    {
        "rule": "has(self.perMillionTokens) || has(self.perRequest) || has(self.perAudioMinute) || has(self.discountPercent) || has(self.inherit) && self.inherit || !has(self.perThousandCalls) && (has(self.contextWindow) || has(self.maxOutputTokens) || has(self.hiddenReasoning) || has(self.onDisconnect) || has(self.imageTokens) || has(self.rules) || has(self.rulesOf) || has(self.shutdownDate) || has(self.halfPriceBatches) || has(self.discountedWindows) || has(self.previewSearchPercent))",
        "message": "perMillionTokens or perRequest is required",
    },
    {
        "rule": "!has(self.perMillionTokens) || has(self.perMillionTokens.input) || has(self.inherit) && self.inherit",
        "message": "perMillionTokens.input is required, unless inherit is true",
    },
]))]
pub(crate) struct PriceEntry {
    /// The model names, as sent to the upstream. `*` matches any sequence of characters. From 1 to 64.
    #[schemars(length(min = 1, max = 64))]
    pub(crate) models: Vec<Pattern>,
    /// The AIServiceBackends, as `namespace/name` or as names in the PriceList's namespace. Mutually exclusive with
    /// `provider`. Defaults to all backends. From 1 to 64.
    #[schemars(length(min = 1, max = 64))]
    pub(crate) backends: Option<Vec<Pattern>>,
    /// Restricts the entry to backends with this API schema. Defaults to all schemas.
    pub(crate) provider: Option<SchemaName>,
    /// Restricts the entry to backends of this vendor, which is recognized by the backend's host, name or schema.
    pub(crate) vendor: Option<Vendor>,
    /// The first day on which the prices apply (YYYY-MM-DD, UTC).
    pub(crate) not_before: Option<DateText>,
    /// The last day on which the prices apply (YYYY-MM-DD, UTC).
    pub(crate) not_after: Option<DateText>,
    /// A discount on the catalog's prices, from 0 to 100. It does not apply to a PriceList's own prices, or to a charge
    /// that the provider states. Cannot be combined with prices.
    pub(crate) discount_percent: Option<PriceText>,
    /// If true, the prices that this entry omits come from the next matching entry or the catalog. Defaults to false.
    pub(crate) inherit: Option<bool>,
    /// Prices per million tokens. If only `perRequest` is set, tokens are free, as for MCP tools.
    pub(crate) per_million_tokens: Option<TokenPrices>,
    /// The price per request or MCP tool call, in addition to token prices.
    pub(crate) per_request: Option<PriceText>,
    /// The price per minute of audio in transcriptions and Realtime sessions, in addition to token prices.
    pub(crate) per_audio_minute: Option<PriceText>,
    /// Hours in which tokens have another price. The first period that contains a request's start applies. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) off_peak: Vec<OffPeakPeriod>,
    /// Prices per thousand calls of provider-hosted tools, in addition to token prices. A tool without a price costs
    /// only its tokens.
    pub(crate) per_thousand_calls: Option<CallPrices>,
    /// Prices for requests with long inputs, in ascending order of length. A tier applies to all tokens of the request.
    /// At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) tiers: Vec<PriceTier>,
    /// Prices for responses that the provider bills under another service tier. Unlisted tiers use the standard prices.
    /// At most 16.
    #[serde(default)]
    #[schemars(length(max = 16), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub(crate) service_tiers: Vec<ServiceTier>,
    /// The max input tokens. Budgets reserve this for input of unknown size. Defaults to 1,048,576.
    #[schemars(range(min = 1))]
    pub(crate) context_window: Option<u32>,
    /// The max output tokens. Budgets reserve this for a request without an output cap. Defaults to 131,072.
    #[schemars(range(min = 1))]
    pub(crate) max_output_tokens: Option<u32>,
    /// Whether the model can bill reasoning that it does not stream. Defaults to true.
    pub(crate) hidden_reasoning: Option<bool>,
    /// Whether the provider keeps generating and billing after the gateway disconnects. With Stops and no hidden
    /// reasoning, a reservation can start small and grow. With Continues, Tollgate reads the rest of an abandoned
    /// response to record its usage. If not set, Tollgate reads the rest when a budget limits the output.
    pub(crate) on_disconnect: Option<OnDisconnect>,
    /// The day on which the provider shuts the models down (YYYY-MM-DD). Routes to them get a warning 60 days before.
    pub(crate) shutdown_date: Option<DateText>,
    /// Whether a batch costs half, if the price has no service tier `batch`. Defaults to false.
    pub(crate) half_price_batches: Option<bool>,
    /// Whether OpenAI's discounted completion windows apply, if the price has no service tier for them. Defaults to
    /// false.
    pub(crate) discounted_windows: Option<bool>,
    /// What a search with OpenAI's `web_search_preview` costs, as a percentage of the catalog's `webSearch` fee.
    /// Defaults to 100.
    #[schemars(range(min = 100, max = 10_000))]
    pub(crate) preview_search_percent: Option<u16>,
    /// How many tokens an input image costs.
    pub(crate) image_tokens: Option<ImageTokens>,
    /// What the models accept in a request. These rules take precedence over the built-in ones.
    pub(crate) rules: Option<ModelRules>,
    /// The name of a known model, such as `claude-opus-5`, whose built-in rules apply instead of those for the models'
    /// own names.
    pub(crate) rules_of: Option<Pattern>,
}

/// Some hours of the week, in UTC.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct OffPeakPeriod {
    /// The days, from 1 for Monday to 7 for Sunday. Defaults to all. At most 7.
    #[serde(default)]
    #[schemars(length(max = 7), inner(range(min = 1, max = 7)))]
    pub(crate) weekdays: Vec<u8>,
    /// The first hour.
    #[schemars(range(min = 0, max = 23))]
    pub(crate) from_hour: u8,
    /// The hour at which the period ends. Must be later than `fromHour`.
    #[schemars(range(min = 1, max = 24))]
    pub(crate) until_hour: u8,
    /// A multiplier for the token prices, at most 1.
    pub(crate) factor: PriceText,
}

/// The tokens of an input image: a base amount plus an amount for each square tile, up to a max.
#[derive(Clone, Copy, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct ImageTokens {
    /// Tokens for any image.
    pub(crate) base: u32,
    /// The side of a tile, in pixels. Defaults to 1.
    #[schemars(range(min = 1))]
    pub(crate) tile_pixels: Option<u32>,
    /// Tokens per hundred tiles. Defaults to 0.
    pub(crate) per_hundred_tiles: Option<u32>,
    /// Tokens of the largest image, which are reserved for an image of unknown size.
    pub(crate) max: u32,
    /// Tokens of an image with `detail: low`, if that is a fixed amount.
    pub(crate) low_detail: Option<u32>,
}

/// The prices of a provider's service tier.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "has(self.factor) != has(self.perMillionTokens)", "message": "must have exactly one of factor, perMillionTokens"},
    {"rule": "!has(self.tiers) || has(self.perMillionTokens)", "message": "tiers requires perMillionTokens"},
]))]
pub(crate) struct ServiceTier {
    /// The tier's name in the provider's responses: `priority`, `flex`, `fast` or `batch`. For Anthropic's US-only
    /// inference, `us`. For Vertex AI's provisioned throughput, `provisioned`. For Azure's spillover, `spillover`.
    #[schemars(length(min = 1, max = 15), regex(pattern = r"^[a-z0-9_-]+$"))]
    pub(crate) name: String,
    /// A multiplier for the standard token prices, such as 0.5. Exactly one of `factor` and `perMillionTokens` must be
    /// set.
    pub(crate) factor: Option<PriceText>,
    /// Prices per million tokens in this service tier.
    pub(crate) per_million_tokens: Option<TokenPrices>,
    /// Prices for requests with long inputs, in ascending order of length. Requires `perMillionTokens`. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) tiers: Vec<PriceTier>,
}

/// Prices by token type. Cache reads and writes are part of the input, reasoning is part of the output, and audio and
/// images can be part of both.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct TokenPrices {
    /// The price of input tokens. Required, except in an entry's own `perMillionTokens` with `inherit`.
    pub(crate) input: Option<PriceText>,
    /// The price of output tokens. Defaults to 0, with a warning unless the models are for embeddings or reranking.
    pub(crate) output: Option<PriceText>,
    /// The price of input tokens read from the provider's cache. Defaults to `input`.
    pub(crate) cached_input: Option<PriceText>,
    /// The price of input tokens written to the provider's cache. Defaults to `input`.
    pub(crate) cache_creation_input: Option<PriceText>,
    /// The price of input tokens that are cached for an hour or more instead of minutes. Defaults to
    /// `cacheCreationInput`.
    pub(crate) hour_cache_input: Option<PriceText>,
    /// The price of reasoning tokens. Defaults to `output`.
    pub(crate) reasoning: Option<PriceText>,
    /// The price of audio input tokens. Defaults to `input`.
    pub(crate) audio_input: Option<PriceText>,
    /// The price of audio input tokens read from the provider's cache. Defaults to `audioInput`.
    pub(crate) cached_audio_input: Option<PriceText>,
    /// The price of audio output tokens. Defaults to `output`.
    pub(crate) audio_output: Option<PriceText>,
    /// The price of image input tokens. Defaults to `input`.
    pub(crate) image_input: Option<PriceText>,
    /// The price of image input tokens read from the provider's cache. Defaults to `imageInput`.
    pub(crate) cached_image_input: Option<PriceText>,
    /// The price of image output tokens. Defaults to `output`.
    pub(crate) image_output: Option<PriceText>,
}

/// Prices of provider-hosted tools. A tool without a price costs only its tokens.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct CallPrices {
    /// The price of web searches (Anthropic, OpenAI) and of Google's grounding. Gemini 2.5 and earlier count one call
    /// for each request that searched.
    pub(crate) web_search: Option<PriceText>,
    /// The price of OpenAI's file searches.
    pub(crate) file_search: Option<PriceText>,
}

/// Prices for requests with long inputs.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct PriceTier {
    /// The tier applies to requests with more input tokens than this.
    #[schemars(range(min = 1))]
    pub(crate) over_input_tokens: u32,
    /// Prices per million tokens in this tier.
    pub(crate) per_million_tokens: TokenPrices,
}

pub(super) fn definition() -> Definition {
    definition_of_spec::<PriceListSpec>("PriceList", TOLLGATE_GROUP, &["v1alpha1"], |spec| {
        Resource::PriceList(Box::new(spec))
    })
    .with_crd(Crd { plural: "pricelists", short_names: &[] })
}
