//! The models that a caller may use: `/v1/models` and `/v1/models/try`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The models that the caller may use, and where to call them.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ModelList {
    /// The address for clients, without `/v1`.
    pub url: String,
    /// Whether `url` is configured. If not, it is the host of this request with the node's client port.
    pub is_url_configured: bool,
    /// Whether the client port refuses requests without a credential.
    pub needs_key: bool,
    /// Why the caller's credential is refused. Admins and read-only users without a key then get all models.
    pub refused: Option<String>,
    pub models: Vec<Model>,
    /// A warning for each route to a model that shuts down within 60 days. Only admins and read-only users get them.
    pub retirements: Vec<String>,
}

/// A model that clients can request.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Model {
    pub id: String,
    /// `chat`, `embedding` or `image_generation`.
    pub mode: String,
    pub context_window: Option<u64>,
    pub max_output_tokens: Option<u64>,
    /// Null if the model has no price.
    pub prices: Option<Prices>,
    /// `available`, `degraded` if only some of its backends are, or `unavailable`, as this node sees it.
    pub health: String,
    /// The health of its backends together. The error rate and the latency are of those that serve it now.
    #[serde(flatten)]
    pub condition: crate::backends::Health,
}

/// In nano-USD per million tokens.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Prices {
    pub input: u64,
    pub cached_input: Option<u64>,
    pub output: u64,
}

/// One message to a model.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TrialRequest {
    pub model: String,
    pub prompt: String,
}

/// What the client port has responded.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Trial {
    pub status: u16,
    pub request_id: String,
    pub duration_ms: u64,
    /// In US dollars. Null if it is not known.
    pub cost_usd: Option<String>,
    /// A chat completion, or an error in OpenAI's format.
    pub body: Value,
}
