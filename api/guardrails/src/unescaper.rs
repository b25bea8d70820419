//! Decodes the escapes of JSON that arrives in fragments, and maps replacements in the decoded text back to the JSON.
//!
//! A *raw* offset refers to the JSON as it was sent. Other offsets refer to the *pending* text: the decoded text that
//! the caller still holds, and has not passed to `discard`.

use std::collections::VecDeque;
use std::ops::Range;

use tollgate_api_types::spans::{Replacement, escaped};

/// The decoding state of one JSON text.
#[derive(Default)]
pub(crate) struct Unescaper {
    /// The origin of each pending byte of the decoded text.
    origins: VecDeque<Origin>,
    /// The raw offset of the next character to decode.
    raw_end: usize,
    /// An escape whose end has not arrived.
    escape: String,
    is_in_string: bool,
    /// The text only starts like JSON, and may be something else.
    is_presumed: bool,
}

/// Where a decoded byte came from.
#[derive(Clone, Copy)]
struct Origin {
    /// The raw offset of the character or escape that produced the byte.
    raw_offset: usize,
    place: Place,
}

/// A character's place in the syntax of JSON.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    InString,
    Quote,
    Outside,
}

/// Consecutive decoded bytes of one string or one number.
struct Run {
    range: Range<usize>,
    is_number: bool,
}

impl Unescaper {
    /// Starts a text that begins like JSON, although the API does not say that it is JSON.
    pub(crate) fn for_presumed_json() -> Self {
        Self { is_presumed: true, ..Self::default() }
    }

    /// Decodes a fragment. An incomplete escape at its end waits for the next fragment.
    pub(crate) fn push(&mut self, fragment: &str) -> String {
        let mut decoded = String::with_capacity(fragment.len());
        for char in fragment.chars() {
            let starts_escape = char == '\\' && self.is_in_string;
            if starts_escape || !self.escape.is_empty() {
                self.push_to_escape(char, &mut decoded);
                continue;
            }

            let place = if char == '"' {
                self.is_in_string = !self.is_in_string;
                Place::Quote
            } else if self.is_in_string {
                Place::InString
            } else {
                Place::Outside
            };
            self.emit(char, char.len_utf8(), place, &mut decoded);
        }
        decoded
    }

    /// Ends the text. An incomplete escape is not decoded.
    pub(crate) fn finish(&mut self) {
        self.raw_end += self.escape.len();
        self.escape.clear();
    }

    /// Forgets the first `bytes` of the pending text.
    pub(crate) fn discard(&mut self, bytes: usize) {
        self.origins.drain(..bytes);
    }

    /// The raw offset for an offset in the pending text.
    pub(crate) fn raw_offset(&self, offset: usize) -> usize {
        self.origins.get(offset).map_or(self.raw_end, |origin| origin.raw_offset)
    }

    /// Converts the replacement of `range` in `pending` with `text` to replacements at raw offsets. The JSON must stay
    /// valid, so only the parts within strings and numbers are replaced.
    pub(crate) fn encode(&self, range: Range<usize>, text: &str, pending: &str) -> Vec<Replacement> {
        let is_outside = |at: usize| self.origins[at].place == Place::Outside;
        let is_number = |at: usize| is_outside(at) && pending.as_bytes()[at].is_ascii_digit();

        // The range is replaced as plain text if it has something other than digits outside of strings, and either the
        // text was only presumed to be JSON, or the range touches no string at all.
        let has_text_outside = range.clone().any(|at| is_outside(at) && !is_number(at));
        if has_text_outside && (self.is_presumed || range.clone().all(is_outside)) {
            return vec![Replacement { range: self.raw_range(range), text: text.to_owned() }];
        }

        let mut runs: Vec<Run> = Vec::new();
        for at in range.filter(|at| self.origins[*at].place == Place::InString || is_number(*at)) {
            match runs.last_mut() {
                Some(run) if run.range.end == at => run.range.end += 1,
                Some(_) | None => runs.push(Run { range: at..at + 1, is_number: is_number(at) }),
            }
        }

        // Each run gets the whole `text`. A number is replaced by a string, so its replacement needs quotes.
        let replace = |run: Run| Replacement {
            range: self.raw_range(run.range),
            text: if run.is_number { format!("\"{}\"", escaped(text)) } else { escaped(text) },
        };
        runs.into_iter().map(replace).collect()
    }

    /// Escapes the characters of `text` at whose offsets the pending text is within a string.
    pub(crate) fn escape_strings(&self, text: &str) -> String {
        let mut json = String::with_capacity(text.len());
        for (at, char) in text.char_indices() {
            if self.origins[at].place == Place::InString && (char < ' ' || char == '"' || char == '\\') {
                json += &escaped(char.encode_utf8(&mut [0; 4]));
            } else {
                json.push(char);
            }
        }
        json
    }

    fn raw_range(&self, range: Range<usize>) -> Range<usize> {
        self.raw_offset(range.start)..self.raw_offset(range.end)
    }

    /// Adds a character to the current escape, and decodes the escape if that completes it.
    fn push_to_escape(&mut self, char: char, decoded: &mut String) {
        self.escape.push(char);
        if self.escape.len() < full_length(&self.escape) {
            return;
        }

        let escape = std::mem::take(&mut self.escape);
        if let Ok(char) = serde_json::from_str(&format!("\"{escape}\"")) {
            self.emit(char, escape.len(), Place::InString, decoded);
        } else {
            // An invalid escape is read as it is written.
            for char in escape.chars() {
                self.emit(char, char.len_utf8(), Place::InString, decoded);
            }
        }
    }

    /// Appends a decoded character, which took `raw_bytes` in the JSON.
    fn emit(&mut self, char: char, raw_bytes: usize, place: Place, decoded: &mut String) {
        decoded.push(char);
        let origin = Origin { raw_offset: self.raw_end, place };
        self.origins.extend(std::iter::repeat_n(origin, char.len_utf8()));
        self.raw_end += raw_bytes;
    }
}

/// The length of the escape that starts with `start`, as far as that is known yet.
fn full_length(start: &str) -> usize {
    // An escape has 2 bytes like `\n`, 6 like `\u00e9`, or 12 like `\ud83d\ude00`.
    if !start.starts_with("\\u") {
        return 2;
    }
    // A high surrogate is decoded together with the escape that follows it.
    let is_high_surrogate =
        start.get(2..4).is_some_and(|digits| ("d8"..="db").contains(&&*digits.to_lowercase()));
    if is_high_surrogate { 12 } else { 6 }
}
