//! Work that a provider bills although neither the request's text nor the response shows it: reasoning that is never
//! sent (*silent* reasoning), media, and tools that the provider runs. The failure script (see `script`) sets the
//! amounts, and the request's limits apply to them.

use serde_json::Value;

use super::error::ApiError;
use super::reply::{Events, Frame, TokenCount};
use super::request::array_items;

/// The script's amounts of hidden work for one response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct HiddenWork {
    /// Reasoning tokens before the output. They count against the output cap.
    pub(crate) reasoning_tokens: u64,
    /// Additional input tokens for each image, file, audio clip or stored item.
    pub(crate) media_tokens: u64,
    /// How often the model wants to use the request's web search or web fetch tool.
    pub(crate) tool_uses: u64,
    /// Input tokens that each use adds.
    pub(crate) tool_tokens: u64,
}

/// What a hosted tool adds to the bill.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ToolUsage {
    pub(crate) input_tokens: u64,
    pub(crate) searches: u64,
}

impl HiddenWork {
    pub(crate) const NONE: Self = Self { reasoning_tokens: 0, media_tokens: 0, tool_uses: 0, tool_tokens: 0 };

    /// Runs the request's first web tool, within the limits that the request sets.
    pub(crate) fn run_tool(&self, body: &Value) -> ToolUsage {
        // Chat Completions enables web search with this field instead of a tool, and searches at most once.
        if body["web_search_options"].is_object() {
            let searches = self.tool_uses.min(1);
            return ToolUsage { input_tokens: searches * self.tool_tokens, searches };
        }
        let type_starts_with =
            |tool: &Value, prefix: &str| tool["type"].as_str().is_some_and(|kind| kind.starts_with(prefix));
        let Some(tool) = array_items(&body["tools"]).find(|tool| type_starts_with(tool, "web_")) else {
            return ToolUsage::default();
        };
        let at_most = |wanted: u64, limit: &Value| limit.as_u64().map_or(wanted, |limit| limit.min(wanted));
        let uses = at_most(self.tool_uses, &tool["max_uses"]);
        let uses = at_most(uses, &body["max_tool_calls"]);
        ToolUsage {
            input_tokens: uses * at_most(self.tool_tokens, &tool["max_content_tokens"]),
            searches: if type_starts_with(tool, "web_search") { uses } else { 0 },
        }
    }
}

/// Inserts an empty frame for each reasoning token before the first output. Playback then spends time on these tokens,
/// and bills the ones generated before a disconnect.
pub(crate) fn insert_silence(events: &mut Events, reasoning_tokens: u64) {
    if reasoning_tokens == 0 {
        return;
    }
    let first_output = events.frames.iter().position(|frame| frame.token_count.is_chunk());
    let (before, after) = events.frames.split_at(first_output.unwrap_or(0));
    let silent = Frame { bytes: bytes::Bytes::new(), token_count: TokenCount::HiddenReasoning(1) };
    let silence = (0..reasoning_tokens).map(|_| silent.clone());
    events.frames = before.iter().cloned().chain(silence).chain(after.iter().cloned()).collect();
}

/// Rejects a token count request if the mock provider cannot have issued its conversation ID. The mock provider stores
/// no conversations, so it checks only the form of the ID.
pub(crate) fn check_conversation(id: &Value) -> Result<(), ApiError> {
    let Some(id) = id.as_str() else { return Ok(()) };
    // `ResponseMeta::id` issues a prefix such as `resp_`, followed by 24 hex digits.
    let digits = id.split_once('_').map_or("", |(_, digits)| digits);
    if digits.len() == 24 && digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return Ok(());
    }
    Err(ApiError::new(http::StatusCode::NOT_FOUND, format!("The conversation {id:?} was not found")))
}

#[cfg(test)]
#[path = "hidden_work_test.rs"]
mod tests;
