//! What the gateway retains from a translated request in order to process its response.
#![expect(
    unpredictable_function_pointer_comparisons,
    reason = "only tests compare requests, and those have no clock"
)]

use std::collections::BTreeMap;

use super::Json;
use crate::dropped::Dropped;

/// The facts about a request that are still needed when its response arrives. None of them is sent upstream.
///
/// Three steps fill it in turn: the client's decoder, the translation for the upstream, and the `ResponseContext`.
#[derive(Clone, Debug, Default, PartialEq)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub(crate) struct Retained {
    // Set by the decoder of the client's request.
    /// The request settings that a response of the Responses API repeats, keyed by member name.
    pub(crate) members: BTreeMap<&'static str, Json>,
    /// The client's tools, keyed by the function name that the model sees.
    pub(crate) tools: BTreeMap<String, ClientTool>,
    /// The request fields that did not reach the upstream. Later steps add to them.
    pub(crate) dropped: Dropped,
    /// The model is asked for a summary of the conversation, which the client gets as a compaction item.
    pub(crate) is_compaction: bool,
    /// The system messages that a compacted conversation keeps.
    pub(crate) system_texts: Vec<String>,

    // Set by the translation for the upstream.
    /// Estimated input tokens, for dialects that report usage in the first event.
    pub(crate) input_tokens: u64,
    /// The original names of tools that were renamed because the upstream rejects them, keyed by the new name.
    pub(crate) original_names: BTreeMap<String, String>,
    /// The upstream writes the text as a JSON string, and the client expects it without quotes.
    pub(crate) is_text_quoted: bool,
    /// The gateway has added prompt cache markers of its own. The request also works without them.
    pub(crate) has_added_markers: bool,
    /// The request's web search was translated, so its searches and citations are too.
    pub(crate) has_search: bool,
    /// The stop sequences that the gateway applies, because the model does not take them all.
    pub(crate) stop_sequences: Vec<String>,
    /// The call that the client has forced, and the model was only asked for.
    pub(crate) expected_call: Option<ExpectedCall>,

    // Set by the `ResponseContext`.
    /// The common part of the IDs of output items. The default is the response's ID.
    pub(crate) item_id_stem: Option<String>,
    /// Returns the Unix time in seconds, for dialects that report when a response was completed.
    pub(crate) clock: Option<fn() -> u64>,
}

impl Retained {
    /// Replaces the upstream's name for a tool with the client's name.
    pub(crate) fn restore_tool_name(&self, name: &mut String) {
        if let Some(original) = self.original_names.get(name) {
            original.clone_into(name);
        }
    }
}

/// A tool call that a response must have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ExpectedCall {
    /// The upstream's name for the tool. `None` stands for any tool.
    pub(crate) name: Option<String>,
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
