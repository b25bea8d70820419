//! The parts of translating web search that all dialects share.
//!
//! For requests, this module checks that the model can search, and decodes common options. For responses, it locates
//! *citations*, which link a passage of the text to a web page. Some APIs give the passage in bytes and others in
//! characters, so [`CitedText`] computes both.
//!
//! | API | tool | searches | citations |
//! | --- | --- | --- | --- |
//! | Responses | `web_search`, `web_search_preview` | `web_search_call` items | `url_citation` annotations |
//! | Chat Completions, as a client | `web_search_options` | not reported | `url_citation` annotations |
//! | Messages | `web_search_20…` | `server_tool_use` and `web_search_tool_result` blocks | `citations` of a text block |
//! | Gemini | `googleSearch` | `groundingMetadata` | its `groundingSupports` |
//!
//! The names are from the types of the `openai`, `anthropic` and `google-genai` packages.

use std::ops::Range;

use super::fields::Fields;
use crate::canonical::{Citation, Location, Page, Request, ToolChoice, WebSearch};
use crate::error::Untranslatable;
use crate::model_rules::{ModelRules, WebSearchRule};

/// The tool's name at Anthropic, and in a canonical tool choice until [`settle_choice`] has run.
pub(crate) const NAME: &str = "web_search";
/// The max number of citations of one response. Locating each takes a pass over the text.
const MAX_CITATIONS: usize = 256;
/// A citation repeats at most this much of its passage.
const MAX_PASSAGE_BYTES: usize = 4_096;

/// Keeps, drops or refuses a request's web search, according to the model's `webSearch` rule.
pub(crate) fn apply_rules(request: &mut Request, rules: &ModelRules) -> Result<(), Untranslatable> {
    request.retained.has_search |= rules.web_search == Some(WebSearchRule::Required);
    let Some(search) = &request.search else { return Ok(()) };
    match rules.web_search {
        Some(WebSearchRule::Dropped) if !search.is_forced => {
            request.search = None;
            request.retained.dropped.hint(NAME);
        }
        Some(WebSearchRule::Unsupported | WebSearchRule::Dropped) => {
            return Err(unsupported(search, "its provider cannot search the web"));
        }
        Some(WebSearchRule::WithoutFunctions) if !request.tools.is_empty() => {
            return Err(unsupported(search, "it cannot search the web in a request with functions"));
        }
        Some(WebSearchRule::Supported | WebSearchRule::Required | WebSearchRule::WithoutFunctions) | None => {
            request.retained.has_search = true;
        }
    }
    Ok(())
}

/// The error for a model that cannot search.
pub(super) fn unsupported(search: &WebSearch, reason: &str) -> Untranslatable {
    let advice = "Switch search off in the client, or have the operator set the rule `webSearch: Dropped`.";
    Untranslatable::unsupported(&search.path, &format!("{reason}. {advice}"))
}

/// Refuses a domain filter that the provider lacks, unless `domains` is empty. `kind` names the filter in the error.
pub(super) fn refuse_filter(
    search: &WebSearch,
    domains: &[String],
    kind: &str,
) -> Result<(), Untranslatable> {
    if domains.is_empty() {
        return Ok(());
    }
    Err(Untranslatable::unsupported(&search.path, &format!("its web search has no list of {kind} domains.")))
}

/// Separates web search from `tool_choice`, which afterwards applies only to functions.
///
/// A choice that forces the search is replaced by `search.is_forced`. The choice `none` removes the search.
pub(super) fn settle_choice(request: &mut Request) {
    let Some(search) = &mut request.search else { return };
    search.is_forced = match &request.tool_choice {
        Some(ToolChoice::Named(name)) => name == NAME && request.tools.iter().all(|tool| tool.name != NAME),
        Some(ToolChoice::Required) => request.tools.is_empty(),
        Some(ToolChoice::Auto | ToolChoice::None) | None => false,
    };
    if search.is_forced {
        request.tool_choice = None;
    } else if request.tool_choice == Some(ToolChoice::None) {
        request.search = None;
    }
}

/// Decodes the members of a user's location.
pub(super) fn location(mut fields: Fields<'_>) -> Result<Option<Location>, Untranslatable> {
    let location = Location {
        city: fields.optional("city")?,
        region: fields.optional("region")?,
        country: fields.optional("country")?,
        timezone: fields.optional("timezone")?,
    };
    fields.ignore(&["type"]);
    fields.finish()?;
    let Location { city, region, country, timezone } = &location;
    let is_known = [city, region, country, timezone].iter().any(|part| part.is_some());
    Ok(is_known.then_some(location))
}

/// Builds a page, or `None` without a URL. Every API requires a title, so the URL stands in for a missing one.
pub(super) fn page(url: &str, title: &str) -> Option<Page> {
    let title = if title.is_empty() { url } else { title };
    (!url.is_empty()).then(|| Page { url: url.to_owned(), title: title.to_owned() })
}

/// The text of a response so far, in which its citations are located.
#[derive(Default)]
pub(super) struct CitedText {
    text: String,
    /// How many citations were counted towards `MAX_CITATIONS`.
    citation_count: usize,
}

impl CitedText {
    pub(super) fn push(&mut self, text: &str) {
        self.text.push_str(text);
    }

    /// The length in bytes.
    pub(super) const fn len(&self) -> usize {
        self.text.len()
    }

    /// Cites the passage at `bytes`. An offset that is out of range moves to the nearest valid one.
    pub(super) fn cite_bytes(&mut self, page: Page, bytes: Range<usize>) -> Option<Citation> {
        self.citation_count += 1;
        if self.citation_count > MAX_CITATIONS {
            return None;
        }
        let end = self.text.floor_char_boundary(bytes.end);
        let start = self.text.floor_char_boundary(bytes.start).min(end);
        let passage = &self.text[start..end];
        let first_char = self.text[..start].chars().count();
        Some(Citation {
            page,
            passage: passage[..passage.floor_char_boundary(MAX_PASSAGE_BYTES)].to_owned(),
            bytes: start..end,
            chars: first_char..first_char + passage.chars().count(),
        })
    }

    /// Cites the passage at `chars`, which count from the byte offset `base`.
    pub(super) fn cite_chars(&mut self, page: Page, base: usize, chars: Range<usize>) -> Option<Citation> {
        if self.citation_count >= MAX_CITATIONS {
            return None;
        }
        let rest = self.text.get(base..)?;
        let offset = |index| base + rest.char_indices().nth(index).map_or(rest.len(), |(offset, _)| offset);
        self.cite_bytes(page, offset(chars.start)..offset(chars.end))
    }

    /// Cites `passage`, which should be at `bytes`. Google counts from the start of a part, so it may be elsewhere.
    pub(super) fn cite_passage(
        &mut self,
        page: Page,
        passage: &str,
        bytes: Range<usize>,
    ) -> Option<Citation> {
        let is_elsewhere = self.citation_count < MAX_CITATIONS
            && !passage.is_empty()
            && self.text.get(bytes.clone()) != Some(passage);
        let found = if is_elsewhere { self.text.find(passage) } else { None };
        self.cite_bytes(page, found.map_or(bytes, |start| start..start + passage.len()))
    }
}

/// Groups citations by the text block in which they start. `texts` are all text blocks of a response, in order.
///
/// In the input, `chars` count from the start of the response, and in the result from the start of the block.
pub(super) fn by_text<'a>(
    texts: impl Iterator<Item = &'a str>,
    citations: &[Citation],
) -> Vec<Vec<Citation>> {
    if citations.is_empty() {
        return Vec::new();
    }
    let mut start = 0;
    let citations_in_next_block = |text: &str| {
        let block_chars = start..start + text.chars().count();
        start = block_chars.end;
        let in_block = citations.iter().filter(|citation| block_chars.contains(&citation.chars.start));
        in_block.map(|citation| relative_to(citation, &block_chars)).collect()
    };
    texts.map(citations_in_next_block).collect()
}

/// Makes a citation's `chars` relative to the text block at `text_chars`, and clips them to that block. For the block
/// `10..20`, the range `15..30` becomes `5..10`.
pub(super) fn relative_to(citation: &Citation, text_chars: &Range<usize>) -> Citation {
    let offset = |index: usize| index.min(text_chars.end).saturating_sub(text_chars.start);
    Citation { chars: offset(citation.chars.start)..offset(citation.chars.end), ..citation.clone() }
}

/// Converts an offset from an upstream to `usize`, saturating.
pub(super) fn offset(count: u64) -> usize {
    usize::try_from(count).unwrap_or(usize::MAX)
}
