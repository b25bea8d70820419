//! Web searches that a provider runs for its model, and the pages that the model cites.

use std::ops::Range;

use serde::Serialize;

use super::JsonPath;

/// The web search tool of a request, which lets the model search.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct WebSearch {
    /// If there are any, results come only from these domains.
    pub(crate) allowed_domains: Vec<String>,
    pub(crate) blocked_domains: Vec<String>,
    pub(crate) location: Option<Location>,
    /// The max number of searches.
    pub(crate) max_uses: Option<u64>,
    /// Whether the model must search.
    pub(crate) is_forced: bool,
    /// The tool's path in the client's request, for error messages.
    pub(crate) path: JsonPath,
}

/// Roughly where the user is. OpenAI and Anthropic write it alike.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(tag = "type", rename = "approximate")]
pub(crate) struct Location {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) city: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) region: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) country: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) timezone: Option<String>,
}

/// A search that has finished.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Search {
    pub(crate) query: String,
    pub(crate) results: Vec<Page>,
}

/// A web page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Page {
    pub(crate) url: String,
    pub(crate) title: String,
}

/// A passage of the response, and the page that is its source. Offsets count from the start of the response's text,
/// across all its blocks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Citation {
    pub(crate) page: Page,
    pub(crate) passage: String,
    /// The passage's position in bytes, as Google counts it.
    pub(crate) bytes: Range<usize>,
    /// The passage's position in characters, as OpenAI counts it.
    pub(crate) chars: Range<usize>,
}
