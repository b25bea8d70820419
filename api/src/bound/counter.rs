//! Measures text in bytes, or in tokens when the slower exact count is requested.

use super::{Bound, CacheScope, ImageRule, MESSAGE_TOKENS, REQUEST_TOKENS, length};
use crate::cursor::JsonCursor;
use crate::scan::unescape;
use crate::tokenizer;

/// The unit in which text is measured.
#[derive(Clone, Copy)]
pub(super) enum Measure<'a> {
    Bytes,
    /// Tokens of the given model.
    Tokens(&'a str),
}

/// Whether a text is counted as it is, or decoded as a JSON string first.
#[derive(Clone, Copy, Hash)]
enum Form {
    Plain,
    Escaped,
}

/// The tokens that a chat template adds.
#[derive(Clone, Copy)]
pub(super) struct Template {
    /// Added once per request.
    pub(super) request: u64,
    /// Added for each message.
    pub(super) message: u64,
}

impl Template {
    /// Large enough for the template of any model.
    const ANY: Self = Self { request: REQUEST_TOKENS, message: MESSAGE_TOKENS };
    /// Three tokens and the role for each message, and three that start the response.
    /// <https://developers.openai.com/cookbook/examples/how_to_count_tokens_with_tiktoken>
    pub(super) const OPENAI_CHAT: Self = Self { request: 3, message: 4 };
}

/// Measures the text of a request, and collects the request's other costs, such as attachments and hosted tools.
pub(super) struct TextCounter<'a> {
    pub(super) measure: Measure<'a>,
    /// The token counts of texts that this caller has sent before.
    pub(super) cache: Option<CacheScope<'a>>,
    /// How the model bills an image.
    pub(super) images: ImageRule,
    /// The chat template of the model.
    pub(super) template: Template,
    /// The bound so far, without the text tokens.
    pub(super) found: Bound,
}

impl<'a> TextCounter<'a> {
    pub(super) fn new(measure: Measure<'a>, images: ImageRule) -> Self {
        Self { measure, cache: None, images, template: Template::ANY, found: Bound::default() }
    }

    /// Measures plain text or raw JSON.
    pub(super) fn text(&self, text: &str) -> u64 {
        match self.measure {
            Measure::Bytes => length(text.as_bytes()),
            Measure::Tokens(model) => {
                self.cached(text, (model, Form::Plain), || tokenizer::count(model, text))
            }
        }
    }

    /// Measures the raw JSON of the next value.
    pub(super) fn raw_json(&self, value: &mut JsonCursor<'_>) -> u64 {
        self.text(value.take_raw())
    }

    /// Measures the decoded text of the next string, or its raw JSON if it cannot be decoded.
    pub(super) fn decoded_string(&self, string: &mut JsonCursor<'_>) -> u64 {
        // Two fast paths avoid decoding: a long string whose length is already known, and a string without escapes.
        if matches!(self.measure, Measure::Bytes)
            && let Some(bytes) = string.take_measured_string()
        {
            return bytes;
        }
        if let Some(text) = string.take_plain_string() {
            return self.text(text);
        }
        let json = string.take_raw();
        match self.measure {
            Measure::Bytes => unescape::text_bytes(json).unwrap_or(length(json.as_bytes())),
            Measure::Tokens(model) => self.cached(json, (model, Form::Escaped), || {
                tokenizer::count(model, unescape::string(json).as_deref().unwrap_or(json))
            }),
        }
    }

    /// Returns the cached tokens of `text`, or else calls `count`. `method` is the model and the form, on which the
    /// count also depends.
    fn cached(&self, text: &str, method: (&str, Form), count: impl FnOnce() -> u64) -> u64 {
        match self.cache {
            Some(cache) => cache.count(text, method, count),
            None => count(),
        }
    }
}
