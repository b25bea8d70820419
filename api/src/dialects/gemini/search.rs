//! Decodes and encodes web search in Gemini's format: the `googleSearch` tool, and a response's `groundingMetadata`.
//!
//! *Grounding* is Google's word for basing a response on search results. Its *chunks* are the pages that were found.
//! Each *support* links a *segment*, which is a passage of the response, to the indexes of the chunks that it cites.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::field_names::object;
use crate::canonical::{Citation, Page, Search, WebSearch};
use crate::dialects::fields::Fields;
use crate::dialects::web_search::{self, CitedText};
use crate::error::Untranslatable;

/// Decodes the search in an entry of `tools`, if it has one.
pub(super) fn decode_tool(entry: &mut Fields<'_>) -> Result<Option<WebSearch>, Untranslatable> {
    let path = entry.path_of("googleSearch");
    let Some(mut settings) = object(entry, "googleSearch")? else { return Ok(None) };
    let blocked_domains = settings.optional("excludeDomains")?.unwrap_or_default();
    settings.drop_hints(&["blockingConfidence", "searchTypes"]);
    settings.finish_strictly()?;
    Ok(Some(WebSearch { blocked_domains, path, ..WebSearch::default() }))
}

/// Fails if a search is restricted. The Gemini API has no filter for domains.
pub(super) fn check(search: &WebSearch) -> Result<(), Untranslatable> {
    web_search::refuse_filter(search, &search.allowed_domains, "allowed")?;
    web_search::refuse_filter(search, &search.blocked_domains, "blocked")
}

/// A candidate's `groundingMetadata`.
#[derive(Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Grounding {
    web_search_queries: Vec<String>,
    #[serde(rename = "groundingChunks")]
    chunks: Vec<Chunk>,
    #[serde(rename = "groundingSupports")]
    supports: Vec<Support>,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
struct Chunk {
    web: Web,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
struct Web {
    uri: String,
    title: String,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
struct Support {
    segment: Segment,
    grounding_chunk_indices: Vec<usize>,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
struct Segment {
    start_index: usize,
    end_index: usize,
    text: String,
}

impl Grounding {
    /// Metadata that cannot be read counts as empty.
    pub(super) fn read(json: &str) -> Self {
        serde_json::from_str(json).unwrap_or_default()
    }

    /// Returns `None` if there are neither searches nor citations.
    pub(super) fn of<'a>(
        searches: impl Iterator<Item = &'a Search>,
        citations: &'a [Citation],
    ) -> Option<Self> {
        let mut grounding = Self::default();
        let mut chunk_by_url = BTreeMap::new();
        for Citation { page, passage, bytes, .. } in citations {
            let segment = Segment { start_index: bytes.start, end_index: bytes.end, text: passage.clone() };
            let chunk = grounding.add_page(page, &mut chunk_by_url);
            grounding.supports.push(Support { segment, grounding_chunk_indices: vec![chunk] });
        }
        for search in searches {
            grounding.web_search_queries.push(search.query.clone());
            for page in &search.results {
                grounding.add_page(page, &mut chunk_by_url);
            }
        }
        let is_empty = grounding.web_search_queries.is_empty() && grounding.supports.is_empty();
        (!is_empty).then_some(grounding)
    }

    /// Adds a chunk for `page`, unless its URL has one already. Returns the chunk's index.
    fn add_page<'a>(&mut self, page: &'a Page, chunk_by_url: &mut BTreeMap<&'a str, usize>) -> usize {
        *chunk_by_url.entry(page.url.as_str()).or_insert_with(|| {
            self.chunks.push(Chunk { web: Web { uri: page.url.clone(), title: page.title.clone() } });
            self.chunks.len() - 1
        })
    }

    /// One search for each query. Google does not say which query found a page, so the first has them all.
    pub(super) fn searches(&self) -> Vec<Search> {
        let mut results: Vec<Page> = self.chunks.iter().filter_map(Chunk::page).collect();
        let queries = self.web_search_queries.iter().filter(|query| !query.is_empty());
        queries.map(|query| Search { query: query.clone(), results: std::mem::take(&mut results) }).collect()
    }

    /// One citation for each page that supports a passage of `text`.
    pub(super) fn citations(&self, text: &mut CitedText) -> Vec<Citation> {
        let mut citations = Vec::new();
        for Support { segment, grounding_chunk_indices } in &self.supports {
            for page in grounding_chunk_indices.iter().filter_map(|index| self.chunks.get(*index)?.page()) {
                citations.extend(text.cite_passage(
                    page,
                    &segment.text,
                    segment.start_index..segment.end_index,
                ));
            }
        }
        citations
    }
}

impl Chunk {
    fn page(&self) -> Option<Page> {
        web_search::page(&self.web.uri, &self.web.title)
    }
}
