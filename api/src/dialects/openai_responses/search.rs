//! The Responses API's forms of web search: the tool, the item of a search, and the annotations of a text.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::borrowed::{Count, Text};
use crate::canonical::{Citation, Location, Search, WebSearch};
use crate::dialects::fields::Fields;
use crate::dialects::web_search::{self, CitedText};
use crate::error::Untranslatable;

/// The types of the tool (`WebSearchTool` and `WebSearchPreviewTool` in OpenAI's SDK).
pub(super) const TYPES: [&str; 4] =
    ["web_search", "web_search_2025_08_26", "web_search_preview", "web_search_preview_2025_03_11"];
/// The `include` value with which a search reports the pages that it found.
pub(super) const SOURCES: &str = "web_search_call.action.sources";

pub(super) fn decode_tool(mut tool: Fields<'_>) -> Result<WebSearch, Untranslatable> {
    let mut search = WebSearch {
        location: tool.object("user_location")?.map_or(Ok(None), web_search::location)?,
        path: tool.path_of("type"),
        ..WebSearch::default()
    };
    if let Some(mut filters) = tool.object("filters")? {
        search.allowed_domains = filters.optional("allowed_domains")?.unwrap_or_default();
        search.blocked_domains = filters.optional("blocked_domains")?.unwrap_or_default();
        filters.finish_strictly()?;
    }
    tool.ignore(&["external_web_access"]);
    tool.drop_hints(&["image_settings", "search_content_types", "search_context_size"]);
    tool.finish()?;
    Ok(search)
}

#[derive(Serialize)]
#[serde(tag = "type", rename = "web_search")]
pub(super) struct ToolWritten<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    filters: Option<Filters<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    user_location: Option<&'a Location>,
}

#[derive(Serialize)]
struct Filters<'a> {
    allowed_domains: &'a [String],
}

impl<'a> ToolWritten<'a> {
    pub(super) fn of(search: &'a WebSearch) -> Result<Self, Untranslatable> {
        web_search::refuse_filter(search, &search.blocked_domains, "blocked")?;
        let allowed_domains = &*search.allowed_domains;
        let filters = (!allowed_domains.is_empty()).then_some(Filters { allowed_domains });
        Ok(Self { filters, user_location: search.location.as_ref() })
    }
}

#[derive(Deserialize)]
struct ActionRead<'a> {
    #[serde(borrow, default)]
    r#type: Text<'a>,
    query: Option<String>,
    queries: Option<Vec<String>>,
    sources: Option<Vec<PageRead<'a>>>,
}

/// A source of a search, or an annotation.
#[derive(Deserialize)]
struct PageRead<'a> {
    #[serde(borrow, default)]
    url: Text<'a>,
    #[serde(default)]
    title: Text<'a>,
    #[serde(default)]
    start_index: Count,
    #[serde(default)]
    end_index: Count,
}

/// Decodes the `action` of a `web_search_call`. Returns `None` if the model only opened or read a page.
pub(super) fn decode_action(action: Option<&RawValue>) -> Option<Search> {
    let Some(action) = action else { return Some(Search::default()) };
    let action: ActionRead<'_> = serde_json::from_str(action.get()).ok()?;
    if !matches!(&*action.r#type, "search" | "") {
        return None;
    }
    let query = action.query.or_else(|| action.queries?.into_iter().next()).unwrap_or_default();
    let sources = action.sources.iter().flatten();
    Some(Search {
        query,
        results: sources.filter_map(|page| web_search::page(&page.url, &page.title)).collect(),
    })
}

/// Decodes the `annotations` of the part that starts at the byte offset `base` of `text`.
pub(super) fn citations(annotations: Option<&RawValue>, text: &mut CitedText, base: usize) -> Vec<Citation> {
    let read: Vec<PageRead<'_>> =
        annotations.and_then(|list| serde_json::from_str(list.get()).ok()).unwrap_or_default();
    let cite = |annotation: &PageRead<'_>| {
        let start = web_search::offset(annotation.start_index.or_zero());
        let end = web_search::offset(annotation.end_index.or_zero());
        text.cite_chars(web_search::page(&annotation.url, &annotation.title)?, base, start..end)
    };
    read.iter().filter_map(cite).collect()
}

#[derive(Serialize)]
#[serde(tag = "type", rename = "search")]
pub(super) struct ActionWritten<'a> {
    query: &'a str,
    queries: [&'a str; 1],
    sources: Vec<SourceWritten<'a>>,
}

#[derive(Serialize)]
#[serde(tag = "type", rename = "url")]
struct SourceWritten<'a> {
    url: &'a str,
}

impl<'a> From<&'a Search> for ActionWritten<'a> {
    fn from(Search { query, results }: &'a Search) -> Self {
        let sources = results.iter().map(|page| SourceWritten { url: &page.url }).collect();
        Self { query, queries: [query], sources }
    }
}

#[derive(Serialize)]
#[serde(tag = "type", rename = "url_citation")]
pub(super) struct AnnotationWritten<'a> {
    url: &'a str,
    title: &'a str,
    start_index: usize,
    end_index: usize,
}

impl<'a> From<&'a Citation> for AnnotationWritten<'a> {
    fn from(Citation { page, chars, .. }: &'a Citation) -> Self {
        Self { url: &page.url, title: &page.title, start_index: chars.start, end_index: chars.end }
    }
}
