//! Decodes and encodes web search in Anthropic's format: the tool, the blocks of a search, and the citations of a text.
//!
//! Clients send earlier search results back in later requests, and Claude expects its own encrypted data in them.
//! Results that were translated from another provider have none. They are tagged with [`FOREIGN_SEARCH_PREFIX`] or
//! [`FOREIGN_CITATION_INDEX`], so that `exchange::foreign` can remove them from a later request to Claude.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::wire::{BlockRead, BlockWritten, Caller, Null};
use crate::borrowed::Text;
use crate::canonical::{Citation, Event, Location, Page, Search, WebSearch};
use crate::dialects::fields::Fields;
use crate::dialects::web_search::{self, CitedText, NAME};
use crate::error::Untranslatable;

/// The start of the tool's types. A date follows.
pub(super) const TYPE_PREFIX: &str = "web_search_20";
/// The version of the tool that every Claude model with search accepts, also at Vertex AI.
const TYPE: &str = "web_search_20250305";
/// The start of the IDs of another provider's searches.
pub(crate) const FOREIGN_SEARCH_PREFIX: &str = "srvtoolu_tgi";
/// The `encrypted_index` of another provider's citation.
pub(crate) const FOREIGN_CITATION_INDEX: &str = "tollgate";

pub(super) fn decode_tool(mut tool: Fields<'_>) -> Result<WebSearch, Untranslatable> {
    let search = WebSearch {
        allowed_domains: tool.optional("allowed_domains")?.unwrap_or_default(),
        blocked_domains: tool.optional("blocked_domains")?.unwrap_or_default(),
        location: tool.object("user_location")?.map_or(Ok(None), web_search::location)?,
        max_uses: tool.optional("max_uses")?,
        is_forced: false,
        path: tool.path_of("type"),
    };
    tool.ignore(&["name"]);
    tool.drop_hints(&["allowed_callers", "cache_control", "defer_loading", "strict"]);
    tool.finish()?;
    Ok(search)
}

#[derive(Serialize)]
pub(super) struct ToolWritten<'a> {
    r#type: &'static str,
    name: &'static str,
    #[serde(skip_serializing_if = "<[String]>::is_empty")]
    allowed_domains: &'a [String],
    #[serde(skip_serializing_if = "<[String]>::is_empty")]
    blocked_domains: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    user_location: Option<&'a Location>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_uses: Option<u64>,
}

impl<'a> ToolWritten<'a> {
    pub(super) fn of(search: &'a WebSearch) -> Self {
        Self {
            r#type: TYPE,
            name: NAME,
            allowed_domains: &search.allowed_domains,
            blocked_domains: &search.blocked_domains,
            user_location: search.location.as_ref(),
            max_uses: search.max_uses,
        }
    }
}

/// A search result or a citation.
#[derive(Deserialize)]
struct PageRead<'a> {
    #[serde(borrow, default)]
    url: Text<'a>,
    #[serde(default)]
    title: Text<'a>,
}

/// The `input` of a search.
#[derive(Deserialize, Serialize)]
pub(super) struct Input {
    query: String,
}

/// The query in the JSON of a search's `input`.
pub(super) fn query(input: &str) -> String {
    serde_json::from_str(input).map_or_default(|Input { query }| query)
}

/// The pages in a list of results or citations. A failed search has an object instead, and no pages.
pub(super) fn pages(list: Option<&RawValue>) -> Vec<Page> {
    let read: Vec<PageRead<'_>> =
        list.and_then(|list| serde_json::from_str(list.get()).ok()).unwrap_or_default();
    read.iter().filter_map(|page| web_search::page(&page.url, &page.title)).collect()
}

/// The page of one citation.
fn page(citation: &RawValue) -> Option<Page> {
    let read: PageRead<'_> = serde_json::from_str(citation.get()).ok()?;
    web_search::page(&read.url, &read.title)
}

#[derive(Serialize)]
#[serde(tag = "type", rename = "web_search_result")]
pub(super) struct ResultWritten<'a> {
    url: &'a str,
    title: &'a str,
    encrypted_content: &'static str,
    page_age: Null,
}

#[derive(Serialize)]
#[serde(tag = "type", rename = "web_search_result_location")]
pub(super) struct CitationWritten {
    url: String,
    title: String,
    cited_text: String,
    encrypted_index: &'static str,
}

impl From<Citation> for CitationWritten {
    fn from(Citation { page, passage, .. }: Citation) -> Self {
        Self {
            url: page.url,
            title: page.title,
            cited_text: passage,
            encrypted_index: FOREIGN_CITATION_INDEX,
        }
    }
}

/// The call and the result of the search that is block `index` of the message `message_id`.
pub(super) fn blocks<'a>(search: &'a Search, message_id: &str, index: usize) -> [BlockWritten<'a>; 2] {
    let stem: String = message_id.chars().filter(char::is_ascii_alphanumeric).collect();
    let id = format!("{FOREIGN_SEARCH_PREFIX}{stem}_{index}");
    let result = |page: &'a Page| ResultWritten {
        url: &page.url,
        title: &page.title,
        encrypted_content: "",
        page_age: Null,
    };
    [
        BlockWritten::ServerToolUse {
            id: id.clone(),
            name: NAME,
            input: Input { query: search.query.clone() },
            caller: Caller::Direct,
        },
        BlockWritten::WebSearchToolResult {
            tool_use_id: id,
            content: search.results.iter().map(result).collect(),
            caller: Caller::Direct,
        },
    ]
}

/// The JSON of a search's `input`, which a stream sends as a delta.
pub(super) fn input_json(search: &Search) -> String {
    serde_json::json!(Input { query: search.query.clone() }).to_string()
}

/// Turns the searches and citations of an Anthropic stream into canonical events. The stream decoder calls `open`,
/// `delta` and `close` for each content block.
#[derive(Default)]
pub(super) struct StreamReader {
    /// The response's text so far, to which citations refer.
    text: CitedText,
    /// Where the open block starts in `text`.
    block_start: usize,
    /// The pages that the open block cites. They arrive before its text.
    cited: Vec<Page>,
    /// The JSON of the open search's `input`, which the start event or the deltas carry.
    input: Option<String>,
    /// Whether a delta has arrived for `input`.
    has_deltas: bool,
    /// The queries of the searches whose results have not come yet.
    queries: VecDeque<String>,
}

impl StreamReader {
    pub(super) fn open(&mut self, block: &BlockRead<'_>, out: &mut Vec<Event>) {
        self.block_start = self.text.len();
        self.text.push(block.text.as_deref().unwrap_or_default());
        self.cited = pages(block.citations);
        if &*block.r#type == "server_tool_use" && block.name.as_deref() == Some(NAME) {
            self.input = Some(block.input.map_or("", RawValue::get).to_owned());
            self.has_deltas = false;
        } else if &*block.r#type == "web_search_tool_result" {
            let query = self.queries.pop_front().unwrap_or_default();
            out.push(Event::Search(Search { query, results: pages(block.content) }));
        }
    }

    /// Reads the members of a delta.
    pub(super) fn delta(&mut self, text: Option<&str>, json: Option<&str>, citation: Option<&RawValue>) {
        self.text.push(text.unwrap_or_default());
        self.cited.extend(citation.and_then(page));
        if let (Some(input), Some(json)) = (&mut self.input, json) {
            // The deltas replace an input that the start event already had.
            if !self.has_deltas {
                input.clear();
                self.has_deltas = true;
            }
            input.push_str(json);
        }
    }

    pub(super) fn close(&mut self, out: &mut Vec<Event>) {
        self.queries.extend(self.input.take().as_deref().map(query));
        let bytes = self.block_start..self.text.len();
        let citations = self.cited.drain(..).filter_map(|page| self.text.cite_bytes(page, bytes.clone()));
        out.extend(citations.map(Event::Citation));
    }
}
