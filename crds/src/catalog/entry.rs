//! A catalog entry: the prices and limits of a model, starting on a given date. It serializes as a PriceList entry, so
//! `resources/price_list.rs` documents the fields.
//!
//! "Tier" has two meanings here, as in a PriceList. `tiers` are the prices for long inputs, and `service_tiers` are the
//! prices of named services such as `batch` or `flex`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::vendor::{OnDisconnect, Vendor};

/// The max length of a PriceList entry's lists of long-input prices, service tiers and off-peak periods.
const MAX_TIERS: usize = 16;
/// A higher factor for a region is taken to be a mistake in the source.
const MAX_SURCHARGE: f64 = 3.0;

/// Prices in US dollars as decimal text, by their field name in a PriceList.
pub(super) type PriceMap = BTreeMap<String, String>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Entry {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) not_before: Option<String>,
    #[serde(flatten)]
    pub(super) tokens: TokenPrices,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) per_request: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) per_audio_minute: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) off_peak: Vec<OffPeak>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) per_thousand_calls: PriceMap,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) service_tiers: Vec<ServiceTier>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) context_window: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) max_output_tokens: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) hidden_reasoning: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) on_disconnect: Option<OnDisconnect>,
}

/// Some hours of the week, in UTC, in which the token prices are multiplied by `factor`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct OffPeak {
    pub(super) weekdays: Vec<u8>,
    pub(super) from_hour: u8,
    pub(super) until_hour: u8,
    pub(super) factor: String,
}

/// The token prices of one service tier.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct TokenPrices {
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) per_million_tokens: PriceMap,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) tiers: Vec<LongInput>,
}

/// The prices for requests with more than `over_input_tokens` input tokens.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct LongInput {
    pub(super) over_input_tokens: u32,
    pub(super) per_million_tokens: PriceMap,
}

/// A service tier or regional surcharge. It has either a `factor` for the standard prices, or prices of its own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub(super) struct ServiceTier {
    pub(super) name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) factor: Option<String>,
    #[serde(flatten)]
    pub(super) tokens: TokenPrices,
}

/// Formats a price with at most nine decimal places. Returns `None` if it is negative or above a million.
pub(super) fn decimal(price: f64) -> Option<String> {
    if !(0.0..=1e6).contains(&price) {
        return None;
    }

    // `abs` removes the sign of a negative zero.
    let text = format!("{:.9}", price.abs());
    Some(text.trim_end_matches('0').trim_end_matches('.').to_owned())
}

impl TokenPrices {
    /// Builds the prices from `steps`, which maps an input length in tokens to the prices that change above that
    /// length. Length 0 has the base prices.
    pub(super) fn from_steps(mut steps: BTreeMap<u32, PriceMap>) -> Self {
        let per_million_tokens = steps.remove(&0).unwrap_or_default();
        let mut current = per_million_tokens.clone();
        let mut tiers = Vec::new();
        for (over_input_tokens, changes) in steps {
            current.extend(changes);
            tiers.push(LongInput { over_input_tokens, per_million_tokens: current.clone() });
        }
        Self { per_million_tokens, tiers }
    }

    /// Whether both have the same input price and the same output price. Only the base prices are compared.
    pub(super) fn agrees_with(&self, other: &Self) -> bool {
        ["input", "output"]
            .into_iter()
            .all(|kind| self.per_million_tokens.get(kind) == other.per_million_tokens.get(kind))
    }

    /// Adds the kinds of tokens that only `other` has a price for, if both have the same input and output price.
    fn complete(&mut self, other: &Self) {
        if !self.agrees_with(other) {
            return;
        }
        fill(&mut self.per_million_tokens, &other.per_million_tokens);
        for tier in &mut self.tiers {
            if let Some(same) =
                other.tiers.iter().find(|same| same.over_input_tokens == tier.over_input_tokens)
            {
                fill(&mut tier.per_million_tokens, &same.per_million_tokens);
            }
        }
    }

    /// Copies the long-input prices from `old` if `self` has none and the base prices have not changed.
    pub(super) fn keep_long_input_prices(&mut self, old: &Self) {
        if self.tiers.is_empty() && self.agrees_with(old) {
            self.tiers.clone_from(&old.tiers);
        }
    }

    /// Keeps only the kinds of tokens for which `is_kept` is true.
    pub(super) fn retain(&mut self, is_kept: impl Fn(&str) -> bool) {
        let tiers = self.tiers.iter_mut().map(|tier| &mut tier.per_million_tokens);
        for prices in tiers.chain([&mut self.per_million_tokens]) {
            prices.retain(|kind, _| is_kept(kind));
        }
    }
}

/// Copies the prices that only `other` has.
fn fill(prices: &mut PriceMap, other: &PriceMap) {
    for (kind, price) in other {
        prices.entry(kind.clone()).or_insert_with(|| price.clone());
    }
}

impl Entry {
    /// Adds the vendor's disconnect behavior and surcharges, which neither import format provides.
    pub(super) fn for_vendor(mut self, vendor: Vendor, model: &str) -> Self {
        self.on_disconnect = vendor.on_disconnect();
        // Two surcharges of 10% exist: `us` for Anthropic's US-only inference, and `regional` for Claude Sonnet 4.5 and
        // later at Vertex AI's regional endpoints. A Claude model counts as that recent if it has a price for the
        // one-hour cache. https://platform.claude.com/docs/en/about-claude/pricing
        let is_recent_claude =
            model.starts_with("claude") && self.tokens.per_million_tokens.contains_key("hourCacheInput");
        let surcharge = if vendor == Vendor::Anthropic {
            Some("us")
        } else if vendor == Vendor::Google && is_recent_claude {
            Some("regional")
        } else {
            None
        };
        if let Some(name) = surcharge {
            self.service_tiers.push(ServiceTier {
                name: name.to_owned(),
                factor: Some("1.1".to_owned()),
                ..ServiceTier::default()
            });
        }
        // This model runs a web search for every response. https://developers.openai.com/api/docs/pricing
        if model == "gpt-5-search-api" {
            self.per_thousand_calls.entry("webSearch".to_owned()).or_insert_with(|| "10".to_owned());
        }
        self.service_tiers.sort_by(|one, other| one.name.cmp(&other.name));
        self
    }

    /// Adds the factor by which a region costs more, unless the entry has one. A discount is left out, because a client
    /// could get it by naming the region as a service tier.
    pub(super) fn add_surcharge(&mut self, region: &str, factor: f64) {
        let is_listed = self.service_tiers.iter().any(|tier| tier.name == region);
        if !is_listed && (1.0..=MAX_SURCHARGE).contains(&factor) {
            let factor = decimal((factor * 1e3).round() / 1e3);
            self.service_tiers.push(ServiceTier {
                name: region.to_owned(),
                factor,
                ..ServiceTier::default()
            });
            self.service_tiers.sort_by(|one, other| one.name.cmp(&other.name));
        }
    }

    /// Whether the number of tiers is within the limit of a PriceList.
    pub(super) fn is_within_limits(&self) -> bool {
        let tiers = self.service_tiers.iter().map(|tier| tier.tokens.tiers.len());
        tiers
            .chain([self.tokens.tiers.len(), self.service_tiers.len(), self.off_peak.len()])
            .all(|count| count <= MAX_TIERS)
    }

    /// Fills in missing values from `other`, an entry for the same model. If both set a token limit, the higher limit
    /// is kept, because budgets then reserve enough.
    pub(super) fn complete(&mut self, other: &Self) {
        self.context_window = self.context_window.max(other.context_window);
        self.max_output_tokens = self.max_output_tokens.max(other.max_output_tokens);
        // `true` wins over `false`, and both win over `None`.
        self.hidden_reasoning = self.hidden_reasoning.max(other.hidden_reasoning);
        fill(&mut self.per_thousand_calls, &other.per_thousand_calls);
        // The remaining values depend on the base prices, so they are copied only if both entries have the same ones.
        if !self.tokens.agrees_with(&other.tokens) {
            return;
        }
        self.tokens.complete(&other.tokens);
        if self.off_peak.is_empty() {
            self.off_peak.clone_from(&other.off_peak);
        }
        for tier in &other.service_tiers {
            match self.service_tiers.iter_mut().find(|own| own.name == tier.name) {
                Some(own) => own.tokens.complete(&tier.tokens),
                None => self.service_tiers.push(tier.clone()),
            }
        }
        // OpenAI's `fast` and `priority` are the same service tier.
        let priority = other.service_tiers.iter().find(|tier| tier.name == "priority");
        if let Some(priority) = priority
            && let Some(fast) = self.service_tiers.iter_mut().find(|own| own.name == "fast")
        {
            fast.tokens.complete(&priority.tokens);
        }
        self.service_tiers.sort_by(|one, other| one.name.cmp(&other.name));
    }

    /// Lists every value by a short path, such as `input` or `flex over 272000 output`.
    pub(super) fn values(&self) -> BTreeMap<String, String> {
        let mut values = BTreeMap::new();
        let prefix = self.not_before.as_ref().map_or_default(|day| format!("from {day}: "));
        flatten(&serde_json::json!(self), &prefix, &mut values);
        values
    }
}

/// Adds each scalar in `value` to `values`, under a path that starts with `prefix`. A nested object adds nothing to the
/// path, and a tier adds its name or its input length. Off-peak periods are only counted.
fn flatten(value: &Value, prefix: &str, values: &mut BTreeMap<String, String>) {
    for (name, value) in value.as_object().into_iter().flatten() {
        match value {
            Value::Object(_) => flatten(value, prefix, values),
            Value::Array(periods) if name == "offPeak" => {
                values.insert(format!("{prefix}offPeak periods"), periods.len().to_string());
            }
            Value::Array(items) => {
                for item in items {
                    let label = match item["name"].as_str() {
                        Some(name) => name.to_owned(),
                        None => format!("over {}", item["overInputTokens"]),
                    };
                    flatten(item, &format!("{prefix}{label} "), values);
                }
            }
            // These are already part of the path.
            _ if ["name", "overInputTokens", "notBefore"].contains(&name.as_str()) => {}
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {
                let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
                values.insert(format!("{prefix}{name}"), text);
            }
        }
    }
}
