//! Writes a model's limits and prices as fields of a model list. An unknown value is omitted, never guessed.

use serde_json::{Value, json};

use super::{ModelDetails, TokenPrices};

/// Prices are in nano-dollars per million tokens. This is one dollar per token in that unit.
const ONE_USD_PER_TOKEN: u64 = 1_000_000_000_000_000;

/// `pricing` as in OpenRouter's model list: US dollars per token, as decimal strings.
pub(super) fn pricing(details: &ModelDetails) -> Value {
    let Some(TokenPrices { input, output, cache_read, cache_write }) = details.prices else {
        return Value::Null;
    };
    without_nulls(json!({
        "prompt": usd_per_token(input),
        "completion": usd_per_token(output),
        "input_cache_read": cache_read.map(usd_per_token),
        "input_cache_write": cache_write.map(usd_per_token),
    }))
}

/// `model_info` of LiteLLM's `/model/info`. Its fields are those of `model_prices_and_context_window.json`.
pub(super) fn litellm_model_info(details: &ModelDetails, id: &str) -> Value {
    let cost = |price: fn(TokenPrices) -> Option<u64>| {
        usd_per_token(details.prices.and_then(price)?).parse::<f64>().ok()
    };
    let mode = details.mode.name();
    without_nulls(json!({
        "id": id,
        "key": id,
        "db_model": false,
        "mode": mode,
        "max_input_tokens": details.context_window,
        "max_output_tokens": details.max_output,
        "max_tokens": details.max_output,
        "input_cost_per_token": cost(|prices| Some(prices.input)),
        "output_cost_per_token": cost(|prices| Some(prices.output)),
        "cache_read_input_token_cost": cost(|prices| prices.cache_read),
        "cache_creation_input_token_cost": cost(|prices| prices.cache_write),
        "supports_prompt_caching": details.prices.and_then(|prices| prices.cache_read).map(|_| true),
    }))
}

/// Removes an object's null members.
pub(super) fn without_nulls(mut object: Value) -> Value {
    if let Some(members) = object.as_object_mut() {
        members.retain(|_, value| !value.is_null());
    }
    object
}

/// Formats a price as a decimal without trailing zeros. For example, $3 per million tokens is `0.000003`.
fn usd_per_token(price: u64) -> String {
    let text = format!("{}.{:015}", price / ONE_USD_PER_TOKEN, price % ONE_USD_PER_TOKEN);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}
