//! Counts the searches that a provider ran for a response, which are billed separately from tokens. The upstream's
//! format is parsed, regardless of the client's dialect. A response without searches is not parsed; it takes only one
//! substring search.
//!
//! | Provider | Location | Billed |
//! | --- | --- | --- |
//! | Anthropic | `usage.server_tool_use.web_search_requests`, cumulative | all; fetched pages cost only tokens |
//! | OpenAI Responses | `web_search_call` and `file_search_call` items | all file searches; web calls with action `search` |
//! | OpenAI chat search models | not reported | one per response, because they always search |
//! | Gemini | `groundingMetadata.webSearchQueries` | each distinct query; one per request up to Gemini 2.5 |
//! | Gemini's Interactions | `usage.grounding_tool_count`, which `passthrough::interactions` reads | the same |
//!
//! Sources: <https://platform.claude.com/docs/en/agents-and-tools/tool-use/web-search-tool>,
//! <https://developers.openai.com/api/docs/guides/tools-web-search>, <https://ai.google.dev/gemini-api/docs/google-search>.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use memchr::memmem::Finder;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::borrowed::{Count, Text};
use crate::wire::Wire;

/// Search counts by source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Searches {
    /// Web searches.
    pub web: u64,
    /// Searches in files stored at the provider.
    pub files: u64,
}

/// The searches of a response so far.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SearchStats {
    /// The billable searches.
    pub billed: Searches,
    /// Gemini's distinct queries, which it may repeat in later chunks.
    queries: BTreeSet<String>,
    /// The tokens that Google's tools have added to the input.
    tool_input: u64,
    /// Whether some of those may come from another tool than Google Search.
    has_other_tools: bool,
}

impl SearchStats {
    /// The input tokens that are search results, which Google does not bill (its price page, "Grounding with Google
    /// Search"). They are known only if no other tool has run.
    pub(crate) fn free_input(&self) -> u64 {
        if self.queries.is_empty() || self.has_other_tools { 0 } else { self.tool_input }
    }
}

/// This and the next two patterns show that a response may have searches. They cannot match inside a JSON string, where
/// the quotes would be escaped.
static REQUESTS: LazyLock<Finder<'_>> = LazyLock::new(|| Finder::new("\"web_search_requests\""));
static CALLS: LazyLock<Finder<'_>> = LazyLock::new(|| Finder::new("_search_call\""));
static QUERIES: LazyLock<Finder<'_>> = LazyLock::new(|| Finder::new("\"webSearchQueries\""));

/// These show that Gemini has read a URL, run code, or searched something other than the web.
static OTHER_TOOLS: LazyLock<[Finder<'_>; 4]> = LazyLock::new(|| {
    ["\"urlContextMetadata\"", "\"executableCode\"", "\"retrievedContext\"", "\"maps\""].map(Finder::new)
});
static TOOL_INPUT: LazyLock<Finder<'_>> = LazyLock::new(|| Finder::new("\"toolUsePromptTokenCount\""));

/// Records the searches in an event or complete response in format `wire`.
pub(crate) fn record(wire: Wire, data: &[u8], stats: &mut SearchStats) {
    if wire == Wire::Messages && REQUESTS.find(data).is_some() {
        read(data, |event: Message| event.record(stats));
    } else if wire == Wire::Responses && CALLS.find(data).is_some() {
        read(data, |event: Event<'_>| event.record(&mut stats.billed));
    } else if wire == Wire::GenerateContent {
        stats.has_other_tools |= OTHER_TOOLS.iter().any(|sign| sign.find(data).is_some());
        if QUERIES.find(data).is_some() || TOOL_INPUT.find(data).is_some() {
            read(data, |chunk: GeminiResponse<'_>| chunk.record(stats));
        }
    }
}

/// Whether this is an OpenAI model that searches for every response without reporting it.
pub fn always_searches(model: &str) -> bool {
    model.starts_with("gpt-") && (model.contains("-search-api") || model.contains("-search-preview"))
}

/// Whether a request or a response of the Responses API lists the tool `web_search_preview`, which has a fee of its own.
pub fn has_preview_tool(json: &[u8]) -> bool {
    memchr::memmem::find(json, b"\"web_search_preview").is_some()
}

/// Whether all searches in a request are billed as one, which is the case up to Gemini 2.5.
fn bills_searches_per_request(model: &str) -> bool {
    let name = model.rsplit('/').next().unwrap_or(model);
    name.starts_with("gemini-1.") || name.starts_with("gemini-2.")
}

impl Searches {
    /// Applies the billing rules of `model` to these counts.
    #[must_use]
    pub fn billed_by(self, model: &str) -> Self {
        let web = if bills_searches_per_request(model) { self.web.min(1) } else { self.web };
        // A model that always searches is billed for at least one search.
        Self { web: web.max(u64::from(always_searches(model))), ..self }
    }
}

/// Parses `data` and calls `record`. Unparsable data counts as no searches.
fn read<'a, T: Deserialize<'a>>(data: &'a [u8], record: impl FnOnce(T)) {
    if let Ok(parsed) = serde_json::from_slice(data) {
        record(parsed);
    }
}

/// An Anthropic event or complete message.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Message {
    message: Option<MessageStart>,
    usage: Option<Usage>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct MessageStart {
    usage: Option<Usage>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Usage {
    server_tool_use: Option<ServerToolUse>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ServerToolUse {
    web_search_requests: Count,
}

impl Message {
    fn record(self, stats: &mut SearchStats) {
        let usage = self.usage.or_else(|| self.message?.usage);
        if let Some(count) = usage.and_then(|usage| usage.server_tool_use?.web_search_requests.value) {
            stats.billed.web = count;
        }
    }
}

/// A Responses API event or complete response.
#[derive(Deserialize)]
struct Event<'a> {
    #[serde(borrow, default)]
    r#type: Text<'a>,
    #[serde(borrow)]
    item: Option<Item<'a>>,
    #[serde(borrow)]
    response: Option<Output<'a>>,
    #[serde(borrow)]
    output: Option<Vec<Item<'a>>>,
}

#[derive(Deserialize)]
struct Output<'a> {
    #[serde(borrow)]
    output: Option<Vec<Item<'a>>>,
}

#[derive(Deserialize)]
struct Item<'a> {
    #[serde(borrow, default)]
    r#type: Text<'a>,
    /// Kept raw, because other item types have an `action` that is not an object.
    #[serde(borrow)]
    action: Option<&'a RawValue>,
}

#[derive(Deserialize)]
struct Action<'a> {
    #[serde(borrow, default)]
    r#type: Text<'a>,
}

impl Event<'_> {
    fn record(self, billed: &mut Searches) {
        if &*self.r#type == "response.output_item.done"
            && let Some(item) = self.item
        {
            item.count(billed);
        }
        // The last event repeats all items, although some servers omit them. The higher of the two counts therefore
        // applies, not their sum.
        let mut all = Searches::default();
        let output = self.output.or_else(|| self.response?.output);
        for item in output.iter().flatten() {
            item.count(&mut all);
        }
        *billed = Searches { web: billed.web.max(all.web), files: billed.files.max(all.files) };
    }
}

impl Item<'_> {
    fn count(&self, searches: &mut Searches) {
        match &*self.r#type {
            "web_search_call" => searches.web += u64::from(self.is_search()),
            "file_search_call" => searches.files += 1,
            _ => {}
        }
    }

    /// Whether the action is a search. Older tools can only search and report no action.
    fn is_search(&self) -> bool {
        let action = self.action.and_then(|action| serde_json::from_str::<Action<'_>>(action.get()).ok());
        action.is_none_or(|action| matches!(&*action.r#type, "" | "search"))
    }
}

/// A Gemini chunk or complete response.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct GeminiResponse<'a> {
    #[serde(borrow, default)]
    model_version: Text<'a>,
    #[serde(borrow)]
    candidates: Option<Vec<Candidate<'a>>>,
    usage_metadata: Option<ToolUsage>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ToolUsage {
    tool_use_prompt_token_count: Count,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Candidate<'a> {
    #[serde(borrow)]
    grounding_metadata: Option<Grounding<'a>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Grounding<'a> {
    #[serde(borrow)]
    web_search_queries: Option<Vec<Text<'a>>>,
}

impl GeminiResponse<'_> {
    fn record(self, stats: &mut SearchStats) {
        let SearchStats { billed, queries, tool_input, .. } = stats;
        *tool_input =
            self.usage_metadata.unwrap_or_default().tool_use_prompt_token_count.or_zero().max(*tool_input);
        let known_queries = queries.len();
        let grounded =
            self.candidates.into_iter().flatten().filter_map(|candidate| candidate.grounding_metadata);
        for query in grounded.filter_map(|metadata| metadata.web_search_queries).flatten() {
            // Empty queries are not billed.
            if !query.is_empty() && !queries.contains(&*query) {
                queries.insert(query.into_string());
            }
        }
        let all = Searches { web: queries.len() as u64, ..Searches::default() };
        if queries.len() > known_queries {
            *billed = all.billed_by(&self.model_version);
        }
    }
}

#[cfg(test)]
#[path = "searches_test.rs"]
mod tests;
