//! The limits and prices of a model, and their fields in model lists. An unknown value is omitted, never guessed.

use serde_json::{Value, json};

/// Nano-dollars per million tokens, in one dollar per token.
const ONE_USD_PER_TOKEN: u64 = 1_000_000_000_000_000;

/// What the gateway knows about a model.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ModelDetails {
    /// What the model is for.
    pub mode: Mode,
    /// The max input tokens.
    pub context_window: Option<u64>,
    /// The max output tokens of one response.
    pub max_output: Option<u64>,
    /// The standard prices.
    pub prices: Option<TokenPrices>,
}

/// What a model is for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mode {
    /// It generates text.
    #[default]
    Chat,
    /// It calculates embeddings.
    Embedding,
    /// It serves OpenAI's Images API.
    ImageGeneration,
}

/// Prices in nano-dollars per million tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TokenPrices {
    /// For input.
    pub input: u64,
    /// For output.
    pub output: u64,
    /// For input that is read from the provider's cache.
    pub cache_read: Option<u64>,
    /// For input that is written to the provider's cache.
    pub cache_write: Option<u64>,
}

impl Mode {
    /// LiteLLM's name for it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Chat => "chat",
            Self::Embedding => "embedding",
            Self::ImageGeneration => "image_generation",
        }
    }

    /// The mode that a provider's model name implies.
    pub fn of(model: &str) -> Self {
        if model.contains("embed") {
            Self::Embedding
        } else if model.contains("gpt-image") || model.contains("dall-e") {
            Self::ImageGeneration
        } else {
            Self::Chat
        }
    }
}

impl ModelDetails {
    /// `pricing` as in OpenRouter's model list: US dollars per token, as decimal strings.
    pub(crate) fn pricing(&self) -> Value {
        let Some(TokenPrices { input, output, cache_read, cache_write }) = self.prices else {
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
    pub(crate) fn litellm_info(&self, id: &str) -> Value {
        let cost = |price: fn(TokenPrices) -> Option<u64>| {
            usd_per_token(self.prices.and_then(price)?).parse::<f64>().ok()
        };
        let mode = self.mode.name();
        without_nulls(json!({
            "id": id,
            "key": id,
            "db_model": false,
            "mode": mode,
            "max_input_tokens": self.context_window,
            "max_output_tokens": self.max_output,
            "max_tokens": self.max_output,
            "input_cost_per_token": cost(|prices| Some(prices.input)),
            "output_cost_per_token": cost(|prices| Some(prices.output)),
            "cache_read_input_token_cost": cost(|prices| prices.cache_read),
            "cache_creation_input_token_cost": cost(|prices| prices.cache_write),
            "supports_prompt_caching": self.prices.and_then(|prices| prices.cache_read).map(|_| true),
        }))
    }
}

/// Removes an object's null members.
pub(crate) fn without_nulls(mut object: Value) -> Value {
    if let Some(members) = object.as_object_mut() {
        members.retain(|_, value| !value.is_null());
    }
    object
}

fn usd_per_token(price: u64) -> String {
    let text = format!("{}.{:015}", price / ONE_USD_PER_TOKEN, price % ONE_USD_PER_TOKEN);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}
