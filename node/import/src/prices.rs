//! Converts custom prices, which LiteLLM gives per token, into a PriceList.
//!
//! `read` runs for each *deployment*, an entry of LiteLLM's `model_list`. `write` runs once at the end.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde_json::{Map, Value, json};
use tollgate_crds::catalog::Catalog;
use tollgate_ratelimit::selector::matches;
use tollgate_runtime::clock;

use super::Import;
use super::backends::Backend;
use super::fields::Fields;
use super::limits::decimal;
use super::report::Kind;

/// The fields of `CustomPricingLiteLLMParams` in `types/utils.py`, and their names in a PriceList.
const PRICES: [(&str, &str); 8] = [
    ("input_cost_per_token", "input"),
    ("output_cost_per_token", "output"),
    ("cache_read_input_token_cost", "cachedInput"),
    ("cache_creation_input_token_cost", "cacheCreationInput"),
    ("cache_creation_input_token_cost_above_1hr", "hourCacheInput"),
    ("output_cost_per_reasoning_token", "reasoning"),
    ("input_cost_per_audio_token", "audioInput"),
    ("output_cost_per_audio_token", "audioOutput"),
];
const CACHE_PRICES: [&str; 3] = ["cachedInput", "cacheCreationInput", "hourCacheInput"];
/// The limits of a PriceList.
const MAX_ENTRIES: usize = 1_024;
const MAX_BACKENDS: usize = 64;
const MAX_PRICE_USD: f64 = 1e6;
/// USD per million input and output tokens for unlisted models. It is that of a large model, so budgets err on the safe
/// side.
const FALLBACK_INPUT_USD: &str = "5";
const FALLBACK_OUTPUT_USD: &str = "25";

/// Returns a deployment's entry for a PriceList, without its model and backend.
pub(super) fn read(model: &str, params: &mut Fields<'_>, info: &mut Fields<'_>) -> Option<Value> {
    // Both places are always read, so that neither is reported as unknown. `params` is the deployment's
    // `litellm_params`, which takes precedence, and `info` its `model_info`.
    let mut number = |name: &str| params.number(name).or(info.number(name));
    let mut tokens = Map::new();
    for (from, to) in PRICES {
        // A PriceList has prices per million tokens.
        if let Some(per_token) = number(from) {
            tokens.insert(to.to_owned(), decimal((per_token * 1e6).min(MAX_PRICE_USD)).into());
        }
    }
    let mut entry = Map::new();
    let is_custom = !tokens.is_empty();

    for (from, to) in [("max_input_tokens", "contextWindow"), ("max_output_tokens", "maxOutputTokens")] {
        if let Some(count) = number(from)
            && let Ok(count @ 1..) = format!("{count:.0}").parse::<u32>()
        {
            entry.insert(to.to_owned(), count.into());
        }
    }

    let prices = |name: &Value| built_in(name.as_str()?);
    let base = params.take_if("base_model", prices).or(info.take_if("base_model", prices));
    if is_custom {
        // A custom input price inherits the missing cache prices of the base model, or else of the model itself
        // (`_inherited_cache_pricing` in `router_rust/surface/registry.py`).
        let inherited = if tokens.contains_key("input") { base.or_else(|| built_in(model)) } else { None };
        for name in CACHE_PRICES {
            if let Some(price) = inherited.as_ref().and_then(|base| base.get("perMillionTokens")?.get(name)) {
                tokens.entry(name).or_insert_with(|| price.clone());
            }
        }
        tokens.entry("input").or_insert_with(|| "0".into());
        entry.insert("perMillionTokens".to_owned(), tokens.into());
    } else {
        // Without custom prices, the base model supplies the prices, and the limits that were not given.
        for (field, value) in base.into_iter().flatten() {
            entry.entry(field).or_insert(value);
        }
    }
    (!entry.is_empty()).then(|| entry.into())
}

/// Whether this is a provider's own name for a model.
pub(super) fn is_built_in(name: &str) -> bool {
    !name.contains('/') && built_in(name).is_some()
}

/// The built-in prices and limits of a model, such as the `base_model` behind an Azure deployment.
fn built_in(model: &str) -> Option<Map<String, Value>> {
    static ENTRIES: LazyLock<Vec<Value>> = LazyLock::new(|| {
        let models = Catalog::built_in(&clock::now().strftime("%Y-%m-%d").to_string()).to_entries();
        models.iter().filter_map(|entries| serde_json::from_str(entries.first()?).ok()).collect()
    });
    let name = model.rsplit('/').next()?;
    // The entry with the most specific matching pattern wins, measured by its characters other than `*`.
    let length = |entry: &Value| {
        let patterns = entry["models"].as_array()?.iter().filter_map(Value::as_str);
        patterns.filter(|pattern| matches(pattern, name)).map(|pattern| pattern.replace('*', "").len()).max()
    };
    let (_, found) = ENTRIES
        .iter()
        .filter_map(|entry| Some((length(entry)?, entry)))
        .min_by_key(|(length, _)| Reverse(*length))?;
    let fields = ["perMillionTokens", "tiers", "contextWindow", "maxOutputTokens"].into_iter();
    Some(fields.filter_map(|field| Some((field.to_owned(), found.get(field)?.clone()))).collect())
}

/// Writes the custom prices, and fallback prices if any Budget limits cost.
pub(super) fn write(import: &mut Import<'_>, backends: &[Backend]) {
    write_custom_prices(import, backends);
    report_unpriced(import, backends);
    if import.manifests.of_kind("Budget").any(limits_cost) {
        write_fallback_prices(import, backends);
    }
}

fn write_custom_prices(import: &mut Import<'_>, backends: &[Backend]) {
    let mut entries = Vec::new();
    for Backend { name, models, .. } in backends {
        for (model, mut entry) in models.iter().filter_map(|(model, entry)| Some((model, entry.clone()?))) {
            entry["models"] = json!([model]);
            entry["backends"] = json!([name]);
            if let Some(prices) = entry.get_mut("perMillionTokens")
                && prices["output"].is_null()
                && prices["input"] != "0"
            {
                prices["output"] = "0".into();
                import.report.changed(
                    format!("The price of {model} at {name}"),
                    "It has no output price, so output tokens are free",
                );
            }
            entries.push(entry);
        }
    }
    for entries in entries.chunks(MAX_ENTRIES) {
        import.manifests.add("PriceList", "litellm", json!({"prices": entries}));
    }
}

/// Gives every model a price. A cost budget refuses a model without one, whereas LiteLLM serves it for free.
fn write_fallback_prices(import: &mut Import<'_>, backends: &[Backend]) {
    let input = FALLBACK_INPUT_USD;
    let output = FALLBACK_OUTPUT_USD;
    let self_hosted = backends.iter().filter(|backend| backend.connection.is_self_hosted);
    let self_hosted: Vec<&String> = self_hosted.map(|backend| &backend.name).collect();
    let free =
        |names: &[&String]| json!({"models": ["*"], "backends": names, "perMillionTokens": {"input": "0"}});
    let others = json!({"models": ["*"], "perMillionTokens": {"input": input, "output": output}});
    let entries: Vec<Value> = self_hosted.chunks(MAX_BACKENDS).map(free).chain([others]).collect();
    import.manifests.add("PriceList", "fallback", json!({"layer": "Fallback", "prices": entries}));
    let reason = format!(
        "Cost budgets need prices. Models without one are free if self-hosted, and otherwise cost \
         {input} USD per million input tokens and {output} USD per million output tokens"
    );
    import.report.changed("PriceList fallback", &reason);
}

/// Reports the models at commercial providers that have no price. It compiles the manifests written so far, in order
/// to use the gateway's own price lookup.
fn report_unpriced(import: &mut Import<'_>, backends: &[Backend]) {
    let kinds = ["AIServiceBackend", "Backend", "ConfigMap", "BackendSecurityPolicy", "Secret", "PriceList"];
    let (loaded, _) =
        tollgate_crds::parse("", &import.manifests.yaml_of_kinds(&kinds), import.input.variable);
    let (snapshot, _) = tollgate_crds::compile(&loaded);
    let compiled: BTreeMap<_, _> = snapshot.backends.iter().map(|one| (&one.name.name, one)).collect();
    // Prices are looked up for today, in days since the Unix epoch.
    let day = u32::try_from(clock::unix_ms() / 86_400_000).unwrap_or_default();
    for Backend { name, models, .. } in backends.iter().filter(|backend| !backend.connection.is_self_hosted) {
        let Some(backend) = compiled.get(name) else { continue };
        // A pattern or a name with a variable is not one model, so it has no price to look up.
        for (model, _) in models.iter().filter(|(model, _)| !model.contains(['*', '$'])) {
            if snapshot.quota.prices.find(backend, model, day).is_none() {
                let reason = "Add a PriceList, or run `tollgate prices import` with LiteLLM's price file";
                import.report.add(Kind::Unpriced, format!("{model} at {name}"), reason);
            }
        }
    }
}

fn limits_cost(budget: &Value) -> bool {
    budget["spec"]["unit"] == "cost"
}
