//! Chat Completions' forms of web search: `web_search_options`, and the `annotations` of a message.

use serde::Serialize;

use crate::canonical::{Citation, WebSearch};
use crate::dialects::fields::Fields;
use crate::dialects::web_search;
use crate::error::Untranslatable;

/// Decodes `web_search_options`. OpenAI's models with this field search once, and budgets reserve one search for it.
pub(super) fn decode_options(fields: &mut Fields<'_>) -> Result<Option<WebSearch>, Untranslatable> {
    let path = fields.path_of("web_search_options");
    let Some(mut options) = fields.object("web_search_options")? else { return Ok(None) };
    let mut location = None;
    if let Some(mut user_location) = options.object("user_location")? {
        location = user_location.object("approximate")?.map_or(Ok(None), web_search::location)?;
        user_location.ignore(&["type"]);
        user_location.finish()?;
    }
    options.drop_hints(&["search_context_size"]);
    options.finish()?;
    Ok(Some(WebSearch { location, max_uses: Some(1), path, ..WebSearch::default() }))
}

#[derive(Serialize)]
#[serde(tag = "type", rename = "url_citation")]
pub(super) struct AnnotationWritten<'a> {
    url_citation: UrlCitation<'a>,
}

#[derive(Serialize)]
struct UrlCitation<'a> {
    url: &'a str,
    title: &'a str,
    start_index: usize,
    end_index: usize,
}

impl<'a> From<&'a Citation> for AnnotationWritten<'a> {
    fn from(Citation { page, chars, .. }: &'a Citation) -> Self {
        let url_citation = UrlCitation {
            url: &page.url,
            title: &page.title,
            start_index: chars.start,
            end_index: chars.end,
        };
        Self { url_citation }
    }
}
