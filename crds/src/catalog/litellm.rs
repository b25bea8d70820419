//! Converts LiteLLM's `model_prices_and_context_window.json` to catalog entries: <https://github.com/BerriAI/litellm>.
//!
//! The file has one member per model, with a key such as `azure/gpt-4o`. A model's prices are per token. The name of a
//! price, such as `input_cost_per_token_above_272k_tokens_priority`, gives the kind of token, then optionally the input
//! length above which it applies, and then optionally a service tier.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::entry::{Entry, OffPeak, PriceMap, ServiceTier, TokenPrices, decimal};
use super::vendor::Vendor;
use super::{Import, Model, PriceRegion};

/// The name prefixes of model families that do not support reasoning.
const NON_REASONING: [&str; 7] = ["gpt-3", "gpt-4", "gpt-audio", "babbage", "davinci", "claude-3", "command"];

/// LiteLLM's providers. If two of them list the same model for a vendor, the first one applies. All other providers
/// have the name of their preset.
const PROVIDERS: [(&str, Vendor); 21] = [
    ("openai", Vendor::OpenAi),
    ("text-completion-openai", Vendor::OpenAi),
    ("azure", Vendor::Azure),
    ("azure_ai", Vendor::Azure),
    ("anthropic", Vendor::Anthropic),
    ("gemini", Vendor::Google),
    ("vertex_ai-language-models", Vendor::Google),
    ("vertex_ai-embedding-models", Vendor::Google),
    ("vertex_ai-anthropic_models", Vendor::Google),
    ("bedrock_converse", Vendor::Aws),
    ("bedrock", Vendor::Aws),
    ("bedrock_mantle", Vendor::Aws),
    ("cohere_chat", Vendor::Cohere),
    ("cohere", Vendor::Cohere),
    ("xai", Vendor::Xai),
    ("deepseek", Vendor::DeepSeek),
    ("mistral", Vendor::Mistral),
    ("groq", Vendor::Groq),
    ("together_ai", Vendor::Together),
    ("openrouter", Vendor::OpenRouter),
    ("fireworks_ai-embedding-models", Vendor::Preset("fireworks_ai")),
];

/// The start of a price key, and its name in a PriceList. Longer keys come before their prefixes. `hourCacheInput` is
/// the price of any cache that lasts an hour or more, so two keys map to it.
const TOKEN_KEYS: [(&str, &str); 13] = [
    ("input_cost_per_token", "input"),
    ("output_cost_per_token", "output"),
    ("cache_read_input_token_cost", "cachedInput"),
    ("cache_creation_input_token_cost_above_1hr", "hourCacheInput"),
    ("cache_creation_input_token_cost_above_12hr", "hourCacheInput"),
    ("cache_creation_input_token_cost", "cacheCreationInput"),
    ("output_cost_per_reasoning_token", "reasoning"),
    ("input_cost_per_audio_token", "audioInput"),
    ("cache_read_input_audio_token_cost", "cachedAudioInput"),
    ("output_cost_per_audio_token", "audioOutput"),
    ("input_cost_per_image_token", "imageInput"),
    ("cache_read_input_image_token_cost", "cachedImageInput"),
    ("output_cost_per_image_token", "imageOutput"),
];

const STANDARD_TIER: &str = "";

/// The end of a price key, and its service tier.
const TIER_SUFFIXES: [(&str, &str); 5] = [
    ("", STANDARD_TIER),
    ("_batches", "batch"),
    ("_flex", "flex"),
    ("_priority", "priority"),
    ("_ultrafast", "ultrafast"),
];

/// Converts all models that name their provider.
pub(super) fn read(all: &Map<String, Value>) -> Import {
    let mut import = Import::default();
    for (vendor, key, model) in by_vendor(all) {
        import.add(vendor, |vendor| {
            let name = model_name(key, model);
            let mut entry = read_entry(vendor, name, model)?.for_vendor(vendor, name);
            for (region, factor) in surcharges(all, vendor, key, name) {
                entry.add_surcharge(region, factor);
            }
            Some(Model { vendor, patterns: vec![name.to_owned()], entries: vec![entry] })
        });
    }
    import
}

/// The vendor, key and data of each model that names its provider. The first model with a given name wins, so they are
/// in the order of `PROVIDERS`.
pub(super) fn by_vendor(all: &Map<String, Value>) -> impl Iterator<Item = (Option<Vendor>, &str, &Value)> {
    let mut models = Vec::new();
    for (key, model) in all {
        let Some(provider) = model["litellm_provider"].as_str() else { continue };
        let rank = PROVIDERS.iter().position(|(name, _)| *name == provider);
        let vendor = rank.map(|index| PROVIDERS[index].1).or_else(|| Vendor::of_preset(provider));
        models.push((rank, (vendor, key.as_str(), model)));
    }
    models.sort_by_key(|(rank, _)| *rank);
    models.into_iter().map(|(_, model)| model)
}

/// The regions with their own prices for the model `name`, each with its factor on the prices under `key`.
fn surcharges(all: &Map<String, Value>, vendor: Vendor, key: &str, name: &str) -> Vec<(&'static str, f64)> {
    let number = |key: &str, member: &str| all.get(key)?[member].as_f64();
    let factor = |region: &str| {
        if vendor != Vendor::Azure {
            return number(key, &format!("regional_processing_uplift_multiplier_{region}"));
        }
        // Azure's regions have entries of their own, such as `azure/eu/gpt-5.1`.
        let regional = format!("{}/{region}/{name}", key.split_once('/')?.0);
        let ratio =
            |member| Some(number(&regional, member)? / number(key, member).filter(|price| *price > 0.0)?);
        ["input_cost_per_token", "output_cost_per_token"].into_iter().filter_map(ratio).reduce(f64::max)
    };
    let regions = PriceRegion::ALL.iter().filter(|(_, region)| *region != PriceRegion::Global);
    let mut found: Vec<_> = regions.filter_map(|(region, _)| Some((*region, factor(region)?))).collect();
    if vendor == Vendor::Google {
        let at_vertex = number(&format!("vertex_ai/{name}"), "regional_endpoint_uplift_multiplier");
        found.extend(at_vertex.map(|factor| ("regional", factor)));
    }
    found
}

/// The model's name, which is its key without a leading provider: `azure/gpt-4o` gives `gpt-4o`.
pub(super) fn model_name<'k>(key: &'k str, model: &Value) -> &'k str {
    if let Some((prefix, name)) = key.split_once('/')
        && model["litellm_provider"].as_str().is_some_and(|provider| provider.starts_with(prefix))
    {
        return name;
    }
    key
}

/// Converts one model. Returns `None` for a variant of a model, or if its prices are unknown or incomplete.
fn read_entry(vendor: Vendor, name: &str, model: &Value) -> Option<Entry> {
    // Except at resellers, a slash in the name marks a variant: a region, an image size or a commitment.
    if name.contains('/') && !vendor.is_reseller() {
        return None;
    }
    let is_billed_by_duration =
        model["mode"] == "audio_transcription" && model["input_cost_per_token"].is_null();
    if is_billed_by_duration { duration_entry(model) } else { token_entry(vendor, name, model) }
}

/// The entry of a model that is billed by the length of the audio.
fn duration_entry(model: &Value) -> Option<Entry> {
    let price = decimal(model["input_cost_per_second"].as_f64()? * 60.0)?;
    if price == "0" {
        return None;
    }
    Some(Entry { per_audio_minute: Some(price), ..Entry::default() })
}

/// The entry of a model that is billed by tokens.
fn token_entry(vendor: Vendor, name: &str, model: &Value) -> Option<Entry> {
    let mut tiers = token_prices(model.as_object()?)?;
    let tokens = tiers.remove(STANDARD_TIER)?;
    let mode = model["mode"].as_str()?;
    let has = |kind: &str| tokens.per_million_tokens.contains_key(kind);
    let is_chat = ["chat", "responses", "completion", "realtime"].contains(&mode);
    // Token prices must cover the model's output, if it has any that is billed.
    let is_covered = if is_chat {
        has("output")
    } else {
        mode == "embedding" || (mode == "image_generation" && has("imageOutput"))
    };
    // LiteLLM also writes 0 where it has no price.
    let is_unpriced =
        tokens.per_million_tokens.values().all(|price| price == "0") && !name.ends_with(":free");
    if !is_covered || is_unpriced {
        return None;
    }
    let tiers =
        tiers.into_iter().map(|(name, tokens)| ServiceTier { name: name.to_owned(), factor: None, tokens });
    let mut per_thousand_calls = PriceMap::new();
    let per_search = model["search_context_cost_per_query"]["search_context_size_medium"].as_f64();
    if let Some(price) = per_search.and_then(|price| decimal(price * 1_000.0)) {
        per_thousand_calls.insert("webSearch".to_owned(), price);
    }

    Some(Entry {
        service_tiers: tiers.collect(),
        per_thousand_calls,
        context_window: super::limit(&model["max_input_tokens"]),
        max_output_tokens: if is_chat { super::limit(&model["max_output_tokens"]) } else { None },
        // A model that can reason may bill reasoning that it does not stream.
        hidden_reasoning: if is_chat { can_reason(vendor, name, model) } else { None },
        off_peak: off_peak(model).unwrap_or_default(),
        tokens,
        ..Entry::default()
    })
}

/// Whether the model can reason, or `None` if that is unknown.
fn can_reason(vendor: Vendor, name: &str, model: &Value) -> Option<bool> {
    if model["supports_reasoning"] == true || model.get("output_cost_per_reasoning_token").is_some() {
        return Some(true);
    }
    // `supports_reasoning` is often missing by mistake, so its absence is trusted only for `NON_REASONING` families.
    let is_non_reasoning =
        matches!(vendor, Vendor::OpenAi | Vendor::Azure | Vendor::Anthropic | Vendor::Cohere)
            && NON_REASONING.iter().any(|family| name.trim_start_matches("ft:").starts_with(family));
    is_non_reasoning.then_some(false)
}

/// The off-peak periods, if they are whole hours in which all prices fall by the same factor.
fn off_peak(model: &Value) -> Option<Vec<OffPeak>> {
    let pricing = model["off_peak_pricing"].as_object()?;
    let factor_of = |key: &str| decimal(pricing.get(key)?.as_f64()? / model[key].as_f64()?);
    // The factor is decimal text, so `0.` at its start means that it is a discount.
    let factor = factor_of("output_cost_per_token").filter(|factor| factor.starts_with("0."))?;
    if pricing.keys().any(|key| key != "windows" && factor_of(key).as_ref() != Some(&factor)) {
        return None;
    }
    let hour = |time: &str| time.strip_suffix(":00")?.parse::<u8>().ok().filter(|hour| *hour < 24);
    let mut periods = Vec::new();
    for window in pricing.get("windows")?.as_array()? {
        let weekdays: Vec<u8> = serde_json::from_value(window["weekdays"].clone()).ok()?;
        let hours = &window["hours_utc"];
        // `hours_utc` is one range such as `16:00-00:00`, or a list of them.
        for range in hours.as_array().map_or(std::slice::from_ref(hours), Vec::as_slice) {
            let (from, until) = range.as_str()?.split_once('-')?;
            let from_hour = hour(from)?;
            // A period that ends at 00:00 lasts until the end of its day.
            let until_hour = hour(until).map(|hour| if hour == 0 { 24 } else { hour })?;
            let is_valid = from_hour < until_hour
                && weekdays.len() <= 7
                && weekdays.iter().all(|day| (1..=7).contains(day));
            if !is_valid {
                return None;
            }
            periods.push(OffPeak {
                weekdays: weekdays.clone(),
                from_hour,
                until_hour,
                factor: factor.clone(),
            });
        }
    }
    Some(periods)
}

/// The prices of each service tier that has an input price. Returns `None` if a price is invalid.
fn token_prices(model: &Map<String, Value>) -> Option<BTreeMap<&'static str, TokenPrices>> {
    // The prices by service tier, and then by the input length above which they apply. Length 0 has the base prices.
    let mut tiers: BTreeMap<&str, BTreeMap<u32, PriceMap>> = BTreeMap::new();
    for (key, price) in model.iter().filter(|(_, price)| !price.is_null()) {
        let Some(PriceKey { kind, over_input_tokens, tier }) = parse_key(key) else { continue };
        let prices = tiers.entry(tier).or_default().entry(over_input_tokens).or_default();
        // Convert the price per token to a price per million tokens.
        prices.insert(kind.to_owned(), decimal(price.as_f64()? * 1e6)?);
    }
    tiers.retain(|_, steps| steps.get(&0).is_some_and(|base| base.contains_key("input")));
    let standard = tiers.get(STANDARD_TIER)?.get(&0)?.clone();
    let tiers = tiers.into_iter().map(|(tier, mut steps)| {
        let base = steps.entry(0).or_default();
        // If a tier omits an output price, use the standard price. Otherwise that output would be free.
        for kind in ["output", "audioOutput", "imageOutput"] {
            if !base.contains_key(kind)
                && let Some(price) = standard.get(kind)
            {
                base.insert(kind.to_owned(), price.clone());
            }
        }
        // Remove a price that equals its default, so that the default also applies to long inputs.
        for (kind, default) in [("reasoning", "output"), ("audioInput", "input")] {
            if base.get(kind) == base.get(default) {
                base.remove(kind);
            }
        }
        (tier, TokenPrices::from_steps(steps))
    });
    Some(tiers.collect())
}

/// The parts of a price's name.
struct PriceKey {
    /// The kind of token, as a PriceList names it.
    kind: &'static str,
    /// The input length above which the price applies, or 0 for a base price.
    over_input_tokens: u32,
    tier: &'static str,
}

/// Returns `None` if `key` does not name a known token price.
fn parse_key(key: &str) -> Option<PriceKey> {
    let (kind, rest) =
        TOKEN_KEYS.into_iter().find_map(|(start, kind)| Some((kind, key.strip_prefix(start)?)))?;
    let (over_input_tokens, rest) =
        match rest.strip_prefix("_above_").and_then(|rest| rest.split_once("k_tokens")) {
            Some((thousands, rest)) => (thousands.parse::<u32>().ok()?.checked_mul(1_000)?, rest),
            None => (0, rest),
        };
    let (_, tier) = TIER_SUFFIXES.into_iter().find(|(suffix, _)| *suffix == rest)?;
    Some(PriceKey { kind, over_input_tokens, tier })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn off_peak_hours_need_one_factor_and_whole_hours() {
        let periods = |input: f64, hours: Value| {
            let pricing = json!({"input_cost_per_token": input, "output_cost_per_token": 2e-6, "windows": [{"hours_utc": hours, "weekdays": [6]}]});
            let model = json!({"input_cost_per_token": 2e-6, "output_cost_per_token": 4e-6, "off_peak_pricing": pricing});
            off_peak(&model).map(|all| {
                all.into_iter().map(|one| (one.from_hour, one.until_hour, one.factor)).collect::<Vec<_>>()
            })
        };
        let half = || "0.5".to_owned();
        assert_eq!(
            periods(1e-6, json!(["00:00-01:00", "10:00-00:00"])),
            Some(vec![(0, 1, half()), (10, 24, half())])
        );
        assert_eq!(periods(1e-6, json!("00:00-00:00")), Some(vec![(0, 24, half())]));
        assert_eq!(periods(1.5e-6, json!("00:00-00:00")), None);
        assert_eq!(periods(1e-6, json!("16:30-00:30")), None);
    }

    #[test]
    fn bedrock_mantle_and_transcription_are_read() {
        let models = json!({
            "bedrock_mantle/openai.gpt-x": {"litellm_provider": "bedrock_mantle", "mode": "chat", "input_cost_per_token": 1e-6, "output_cost_per_token": 1e-6},
            "scribe": {"litellm_provider": "openai", "mode": "audio_transcription", "input_cost_per_second": 0.0001},
        });
        let entries = read(models.as_object().unwrap()).catalog.to_entries().concat().concat();
        assert!(
            entries.contains(r#"{"vendor":"aws","models":["openai.gpt-x"]"#)
                && entries.contains(r#""perAudioMinute":"0.006""#),
            "{entries}"
        );
    }
}
