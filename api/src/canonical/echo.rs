//! Request data needed to encode the response. Some dialects repeat request fields in the response, and tool calls must
//! use the client's tool names.

use std::collections::BTreeMap;

use super::Json;
use crate::dropped::Dropped;

/// Request data that is kept until the response arrives. It does not affect the request's meaning, so all values
/// compare equal.
#[derive(Clone, Debug, Default)]
pub(crate) struct Echo {
    /// Request members that the response repeats.
    pub(crate) members: BTreeMap<&'static str, Json>,
    /// The client's tools, keyed by the function name that the model sees.
    pub(crate) tools: BTreeMap<String, ClientTool>,
    /// Estimated input tokens, for dialects that report usage in the first event.
    pub(crate) input_tokens: u64,
    /// The original names of tools that were renamed because the upstream rejects them, keyed by the new name.
    pub(crate) original_names: BTreeMap<String, String>,
    /// The upstream writes the text as a JSON string, and the client expects it without quotes.
    pub(crate) is_text_quoted: bool,
    /// The request fields that did not reach the upstream.
    pub(crate) dropped: Dropped,
    /// The common part of the IDs of output items. The default is the response's ID.
    pub(crate) item_id_stem: Option<String>,
    /// Returns the Unix time in seconds, for dialects that report when a response was completed.
    pub(crate) clock: Option<fn() -> u64>,
}

impl Echo {
    /// Replaces the upstream's name for a tool with the client's name.
    pub(crate) fn restore_tool_name(&self, name: &mut String) {
        if let Some(original) = self.original_names.get(name) {
            original.clone_into(name);
        }
    }
}

impl PartialEq for Echo {
    fn eq(&self, _other: &Self) -> bool {
        true
    }
}

/// A tool as the client defined it, if the model sees it as a function with a different name or kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClientTool {
    pub(crate) kind: ToolKind,
    /// Tool names are unique only within their namespace.
    pub(crate) namespace: Option<String>,
    pub(crate) name: String,
}

/// The form in which the client expects calls of a tool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ToolKind {
    /// The arguments are a JSON object.
    Function,
    /// The input is free-form text.
    Custom,
    /// A search for more tools. The arguments are a JSON object.
    Search,
}
