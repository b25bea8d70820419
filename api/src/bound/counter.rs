//! Measures text in bytes, or in tokens when the slower exact count is requested.

use memchr::memmem;

use super::length;
use crate::cursor::JsonCursor;
use crate::slice;
use crate::tokenizer;

/// The unit in which text is measured.
#[derive(Clone, Copy)]
pub(super) enum Measure<'a> {
    Bytes,
    /// Tokens of the given model.
    Tokens(&'a str),
}

/// Measures the text of a request and tracks references to content outside the request.
pub(super) struct TextCounter<'a> {
    measure: Measure<'a>,
    /// The request references stored content of unknown length.
    pub(super) has_references: bool,
    /// The request continues an earlier response.
    pub(super) is_continuation: bool,
}

impl<'a> TextCounter<'a> {
    pub(super) const fn new(measure: Measure<'a>) -> Self {
        Self { measure, has_references: false, is_continuation: false }
    }

    /// Measures plain text or raw JSON.
    pub(super) fn text(&self, text: &str) -> u64 {
        match self.measure {
            Measure::Bytes => length(text.as_bytes()),
            Measure::Tokens(model) => tokenizer::count(model, text),
        }
    }

    /// Measures the raw JSON of the next value.
    pub(super) fn raw_json(&self, value: &mut JsonCursor<'_>) -> u64 {
        self.text(value.take_raw())
    }

    /// Measures the decoded text of the next string, or its raw JSON if it cannot be decoded.
    pub(super) fn decoded_string(&self, string: &mut JsonCursor<'_>) -> u64 {
        if let Some(text) = string.take_plain_string() {
            return self.text(text);
        }
        let json = string.take_raw();
        match self.measure {
            Measure::Bytes => slice::text_bytes(json).unwrap_or(length(json.as_bytes())),
            Measure::Tokens(_) => {
                slice::string(json).map_or_else(|| self.text(json), |text| self.text(&text))
            }
        }
    }

    /// Detects a reference to a file that the provider stores or downloads. `value` is the value of member `name`.
    pub(super) fn detect_references(&mut self, name: &str, mut value: JsonCursor<'_>) {
        self.has_references |= match name {
            "file_id" | "file_url" => value.peek_byte() == Some(b'"'),
            "source" | "file" | "fileData" | "file_data" if value.peek_byte() == Some(b'{') => {
                let json = value.take_raw().as_bytes();
                let names = ["\"file_id\"", "\"url\"", "\"fileUri\"", "\"file_uri\""];
                names.iter().any(|name| memmem::find(json, name.as_bytes()).is_some())
            }
            _ => false,
        };
    }
}
