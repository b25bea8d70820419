//! The vendors that the model catalog has prices for.
//!
//! A *preset* is a provider that a backend can select by name (see `providers`). Several presets can bill as the same
//! vendor.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize, de};

use crate::providers::{self, Api, PROVIDERS, Provider};

/// A company that serves models. Several vendors can use the same API schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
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
    /// Any other hosted provider that has a preset, by the preset's name. Only an import has its prices.
    Preset(&'static str),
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
    /// Each vendor of the built-in catalog with its name and the domains of its API, in the order of the variants.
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

    pub(crate) fn name(self) -> &'static str {
        if let Self::Preset(name) = self {
            return name;
        }
        Self::ALL.into_iter().find(|(vendor, ..)| *vendor == self).map_or("", |(_, name, _)| name)
    }

    /// The vendor's position in [`Self::ALL`], or `None` for a `Preset`.
    pub(crate) fn position(self) -> Option<usize> {
        Self::ALL.iter().position(|(vendor, ..)| *vendor == self)
    }

    /// The vendor that bills for a preset with OpenAI's API, by any of the preset's names.
    pub(crate) fn of_preset(name: &str) -> Option<Self> {
        let provider = providers::named(name).filter(|provider| provider.api == Api::OpenAi)?;
        Some(match provider.name() {
            // A proxy has the prices of whatever is behind it.
            "litellm_proxy" => return None,
            "together_ai" => Self::Together,
            "dashscope_intl" => Self::Preset("dashscope"),
            "nebius_token_factory" => Self::Preset("nebius"),
            name => Self::built_in(name).unwrap_or(Self::Preset(name)),
        })
    }

    /// The vendor with this name in a PriceList.
    pub(super) fn named(name: &str) -> Option<Self> {
        Self::built_in(name).or_else(|| Self::of_preset(name).filter(|vendor| vendor.name() == name))
    }

    fn built_in(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|(_, known, _)| *known == name).map(|(vendor, ..)| vendor)
    }

    /// The names of all vendors.
    fn names() -> Vec<&'static str> {
        let presets = PROVIDERS.iter().map(Provider::name);
        let presets = presets.filter(|name| Self::of_preset(name) == Some(Self::Preset(name)));
        Self::ALL.iter().map(|(_, name, _)| *name).chain(presets).collect()
    }

    /// Whether the vendor serves many makers' models, under names such as `meta-llama/llama-4`.
    pub(super) const fn is_reseller(self) -> bool {
        matches!(self, Self::Groq | Self::Together | Self::OpenRouter | Self::Preset(_))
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
            Self::TypeSafe | Self::Preset(_) => None,
        }
    }
}

impl<'de> Deserialize<'de> for Vendor {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let name = String::deserialize(deserializer)?;
        let unknown = || format!("unknown variant `{name}`, expected one of {}", Self::names().join(", "));
        Self::named(&name).ok_or_else(|| de::Error::custom(unknown()))
    }
}

impl Serialize for Vendor {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

impl JsonSchema for Vendor {
    fn schema_name() -> Cow<'static, str> {
        "Vendor".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({"type": "string", "enum": Self::names()})
    }
}
