//! The vendors that the model catalog has prices for.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A company that serves models. Several vendors can use the same API schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Vendor {
    OpenAi,
    Azure,
    Anthropic,
    Google,
    Vertex,
    Aws,
    Cohere,
    TypeSafe,
    Xai,
    DeepSeek,
    Mistral,
    Groq,
    Together,
    OpenRouter,
}

/// What a vendor does with a response after the gateway closes the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
pub enum OnDisconnect {
    /// It stops generating and billing.
    Stops,
    /// It generates and bills the whole response.
    Continues,
}

impl Vendor {
    /// Each vendor with its name and the domains of its API, in the order of the variants.
    pub(crate) const ALL: [(Self, &str, &[&str]); 14] = [
        (Self::OpenAi, "openai", &["api.openai.com"]),
        (Self::Azure, "azure", &["openai.azure.com", "cognitiveservices.azure.com", "services.ai.azure.com"]),
        (Self::Anthropic, "anthropic", &["api.anthropic.com"]),
        (Self::Google, "google", &["generativelanguage.googleapis.com"]),
        (Self::Vertex, "vertex", &[]),
        (Self::Aws, "aws", &[]),
        (Self::Cohere, "cohere", &["api.cohere.com", "api.cohere.ai"]),
        (Self::TypeSafe, "typesafe", &[]),
        (Self::Xai, "xai", &["api.x.ai"]),
        (Self::DeepSeek, "deepseek", &["api.deepseek.com"]),
        (Self::Mistral, "mistral", &["mistral.ai"]),
        (Self::Groq, "groq", &["api.groq.com"]),
        (Self::Together, "together", &["api.together.xyz", "api.together.ai"]),
        (Self::OpenRouter, "openrouter", &["openrouter.ai"]),
    ];

    pub(crate) const fn name(self) -> &'static str {
        let (_, name, _) = Self::ALL[self as usize];
        name
    }

    /// What the vendor does after a disconnect, or `None` if that is unknown. Source:
    /// <https://openrouter.ai/docs/api-reference/streaming#stream-cancellation>
    pub(super) const fn on_disconnect(self) -> Option<OnDisconnect> {
        match self {
            Self::OpenAi
            | Self::Azure
            | Self::Anthropic
            | Self::Cohere
            | Self::Xai
            | Self::DeepSeek
            | Self::Together => Some(OnDisconnect::Stops),
            Self::Aws | Self::Google | Self::Vertex | Self::Groq | Self::Mistral | Self::OpenRouter => {
                Some(OnDisconnect::Continues)
            }
            Self::TypeSafe => None,
        }
    }
}
