//! Request fields and tools that only one vendor's API supports.

use super::{Json, JsonPath};

/// A vendor-specific field or tool, as the client wrote it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct VendorExtension {
    pub(crate) vendor: Vendor,
    pub(crate) kind: ExtensionKind,
    pub(crate) value: Json,
    /// The path of the field in the client's request, for error messages.
    pub(crate) path: JsonPath,
    /// Whether dropping the extension would change the response.
    pub(crate) is_required: bool,
}

/// The vendor whose API defines an extension.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Vendor {
    Anthropic,
    Google,
    Cohere,
    OpenAi,
}

/// Where an extension is placed in the upstream body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExtensionKind {
    /// In this top-level field.
    Field(&'static str),
    /// An object whose members are merged into Google's `generationConfig`.
    Settings,
    /// In the list of tools.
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

impl VendorExtension {
    /// A Google extension that can be dropped for other vendors.
    pub(crate) fn optional_google(kind: ExtensionKind, value: Json, path: JsonPath) -> Self {
        Self { vendor: Vendor::Google, kind, value, path, is_required: false }
    }
}
