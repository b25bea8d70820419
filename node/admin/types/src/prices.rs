//! The prices of models: `/v1/prices`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::limits::AmountText;

pub const PATH: &str = "/v1/prices";

/// The prices of the models that the routes serve.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ModelPrices {
    pub prices: Vec<ModelPrice>,
}

/// The standard price of a model at a backend, in US dollars per million tokens.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ModelPrice {
    /// The name that is sent to the backend.
    pub model: String,
    pub backend: String,
    /// `own`, `discount`, `catalog` or `fallback`. Null if the model has no price.
    pub source: Option<String>,
    pub input: Option<String>,
    pub cached_input: Option<String>,
    pub output: Option<String>,
}

/// Sets the price of a model, in US dollars per million tokens.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PriceForm {
    /// The name that is sent to the backend. `*` matches any text.
    pub model: String,
    /// The default is all backends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backend: Option<String>,
    pub input: AmountText,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cached_input: Option<AmountText>,
    pub output: AmountText,
}
