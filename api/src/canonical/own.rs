//! What one provider's API alone has: see `dialects/own.rs`.

use super::{Json, Place};

/// One such thing, as its client wrote it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Own {
    pub(crate) vendor: Vendor,
    pub(crate) kind: OwnKind,
    pub(crate) value: Json,
    /// For refusals.
    pub(crate) place: Place,
    /// Whether the answer would be another one without.
    pub(crate) is_needed: bool,
}

/// Whose API has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Vendor {
    Anthropic,
    Google,
    Cohere,
    OpenAi,
}

/// Where it goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OwnKind {
    /// Into this field of the body.
    Field(&'static str),
    /// An object whose members go into Google's `generationConfig`.
    Settings,
    /// Among the tools.
    Tool,
}

impl Vendor {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Anthropic => "Anthropic",
            Self::Google => "Google",
            Self::Cohere => "Cohere",
            Self::OpenAi => "OpenAI",
        }
    }
}

impl Own {
    /// Something of Google's that others can do without.
    pub(crate) fn of_google(kind: OwnKind, value: Json, place: Place) -> Self {
        Self { vendor: Vendor::Google, kind, value, place, is_needed: false }
    }
}
