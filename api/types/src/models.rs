//! What the gateway lists about a model: its name, limits and prices.

/// A model that clients can request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedModel {
    /// The value for a request's `model` field.
    pub id: String,
    /// The owner to report.
    pub owned_by: String,
    /// The creation time in Unix seconds.
    pub created_at_s: u64,
    /// The limits and prices.
    pub details: ModelDetails,
}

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
    /// LiteLLM's name for the mode.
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
