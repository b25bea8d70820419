//! Walks a JSON body, shows each text to a [`Visitor`] such as a guardrail, and applies the visitor's replacements.
//!
//! The visitor gets each text as a [`Span`], whose [`Kind`] says if it is prose, a keyword, or content that cannot be
//! read, such as an image. It returns replacements with offsets in the decoded text. The walker converts them to
//! offsets in the body, and applies them at the end, so that all other bytes stay as they are.
//!
//! Every string is a text, unless its member is one of [`OPAQUE`]. A field that a provider adds is therefore read
//! without a change here, and no dialect has code of its own. A [`Place`] tracks where in the body a value is:
//!
//! - *Free-form* JSON has a structure that the client or the model defines, such as a tool's arguments. Nothing in it
//!   is opaque, and its names and numbers are texts too.
//! - A *foreign* body belongs to an unknown API, so none of its strings is opaque.
//! - *Signed* text is a model's thinking, which the provider verifies. The visitor sees it, but cannot change it.

use std::borrow::Cow;
use std::ops::Range;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_PAD_INDIFFERENT as BASE64;

use super::inline_file::InlineFile;
use super::place::{Place, ResultShape};
use super::{Kind, Origin, OtherFormat, Replacement, Role, Span, Visitor, citations, escaped, splice};
use crate::scan::{self, unescape};
use crate::summary;

/// The max nesting depth of a body, which bounds the recursion.
const MAX_DEPTH: usize = 128;
/// Members that hold signatures, IDs or keywords. A change would invalidate the request.
#[rustfmt::skip]
const OPAQUE: [&str; 21] = [
    "model", "role", "type", "id", "call_id", "item_id", "tool_call_id", "tool_use_id", "toolUseId", "previous_response_id",
    "signature", "thoughtSignature", "thought_signature", "encrypted_content", "encrypted_index", "redactedContent", "obfuscation",
    "embedding", "previous_interaction_id", "interaction_id", "continuation_token",
];
/// Members that repeat a response token by token.
const LOGPROBS: [&str; 2] = ["logprobs", "logprobsResult"];
/// Members that name content which the provider fetches or has stored.
const REFERENCES: [&str; 7] =
    ["file_id", "file_url", "fileUri", "file_uri", "image_url", "s3Location", "cachedContent"];
/// The top-level members that list the messages of a conversation.
const CONVERSATIONS: [&str; 3] = ["messages", "contents", "input"];

/// A recursive-descent parser that shows each text to the visitor, and collects the visitor's replacements.
struct Walker<'w, 'v> {
    json: &'w str,
    /// The offset of the next byte to read.
    at: usize,
    visit: &'w mut Visitor<'v>,
    /// The positions of strings that the visitor must not see.
    skipped: &'w [Range<usize>],
    /// The replacements that empty the log probabilities, which would reveal a replaced text.
    logprobs: Vec<Replacement>,
    /// The visitor's replacements, escaped and with offsets in `json`.
    replacements: Vec<Replacement>,
    /// Whether the visitor has been told that the prompt has token IDs, which it cannot read. It is told only once.
    has_token_ids: bool,
}

/// Visits the spans of a known API's body. If the body turns out not to be JSON, some may have been visited by then.
pub(super) fn visit_api(
    body: &str,
    skipped: &[Range<usize>],
    visit: &mut Visitor<'_>,
) -> Result<Option<Vec<u8>>, OtherFormat> {
    let mut walker = Walker::run(body, Place::default(), skipped, visit)?;
    walker.replacements.extend(citations::moved(body, &walker.replacements));
    Ok(walker.finish())
}

/// Like [`visit_api`], for the body of an unknown API. No member is opaque, so IDs are read too.
pub(super) fn visit_foreign(body: &str, visit: &mut Visitor<'_>) -> Result<Option<Vec<u8>>, OtherFormat> {
    Walker::run(body, Place::foreign(), &[], visit).map(Walker::finish)
}

/// Like [`visit_api`], for the content of a JSON file. All of it is free-form, so names and numbers are read too.
pub(super) fn visit_file(body: &str, visit: &mut Visitor<'_>) -> Result<Option<Vec<u8>>, OtherFormat> {
    Walker::run(body, Place::file(), &[], visit).map(Walker::finish)
}

/// Empties the log probabilities of an event whose text was changed.
pub fn without_logprobs(event: &str) -> String {
    let visit = &mut |_: Span<'_>| Vec::new();
    let logprobs = Walker::run(event, Place::default(), &[], visit).map(|walker| walker.logprobs);
    splice(event, &logprobs.unwrap_or_default())
}

impl<'w, 'v> Walker<'w, 'v> {
    /// Walks `json`, which must be exactly one value.
    fn run(
        json: &'w str,
        place: Place<'_>,
        skipped: &'w [Range<usize>],
        visit: &'w mut Visitor<'v>,
    ) -> Result<Self, OtherFormat> {
        let mut walker = Self {
            json,
            at: 0,
            visit,
            skipped,
            logprobs: Vec::new(),
            replacements: Vec::new(),
            has_token_ids: false,
        };
        walker.value(place)?;
        if walker.peek().is_some() { Err(OtherFormat) } else { Ok(walker) }
    }

    /// Applies the replacements, if there are any.
    fn finish(self) -> Option<Vec<u8>> {
        let Self { json, mut replacements, logprobs, .. } = self;
        if replacements.is_empty() {
            return None;
        }
        replacements.extend(logprobs);
        replacements.sort_by_key(|replacement| replacement.range.start);
        Some(splice(json, &replacements).into())
    }

    /// Consumes a value without visiting it, and returns its position.
    fn skip(&mut self) -> Result<Range<usize>, OtherFormat> {
        let start = self.at;
        self.at = scan::value_end(self.json.as_bytes(), start).ok_or(OtherFormat)?;
        Ok(start..self.at)
    }

    /// The offset of the last byte of the value that was just consumed.
    const fn last_consumed(&self) -> usize {
        self.at - 1
    }

    fn skip_whitespace(&mut self) {
        self.at = scan::skip_space(self.json.as_bytes(), self.at);
    }

    /// Skips whitespace, and returns the next byte without consuming it.
    fn peek(&mut self) -> Option<u8> {
        self.skip_whitespace();
        self.json.as_bytes().get(self.at).copied()
    }

    /// Consumes the next byte if it is `expected`, and returns whether it was.
    fn consume(&mut self, expected: u8) -> bool {
        let is_next = self.peek() == Some(expected);
        if is_next {
            self.at += 1;
        }
        is_next
    }

    /// Consumes any value, and visits its texts.
    fn value(&mut self, place: Place<'_>) -> Result<(), OtherFormat> {
        if !place.is_free_form && REFERENCES.contains(&place.name) && self.is_reference() {
            self.report_reference(place);
        }
        let first = self.peek();
        if place.depth > MAX_DEPTH {
            return Err(OtherFormat);
        }
        let is_logprobs = || !place.is_free_form && LOGPROBS.contains(&place.name);
        match first {
            Some(b'{') if is_logprobs() => self.skip_logprobs("null"),
            Some(b'[') if is_logprobs() => self.skip_logprobs("[]"),
            Some(b'{') => {
                let inner = place.object(&self.json.as_bytes()[self.at..]);
                self.items(b'}', |walker, _| walker.member(inner))
            }
            Some(b'[') => self.array(place),
            Some(b'"') => self.string_value(place),
            _ => self.scalar(place),
        }
    }

    /// Consumes log probabilities without visiting them. They become `empty` later, if any text is replaced.
    fn skip_logprobs(&mut self, empty: &str) -> Result<(), OtherFormat> {
        let range = self.skip()?;
        self.logprobs.push(Replacement { range, text: empty.to_owned() });
        Ok(())
    }

    /// Consumes an array. In a conversation, each element's spans get the index of their message.
    fn array(&mut self, place: Place<'_>) -> Result<(), OtherFormat> {
        let is_conversation = place.depth == 1 && CONVERSATIONS.contains(&place.name);
        self.items(b']', |walker, index| {
            let mut inner = place.inner();
            if is_conversation {
                inner.origin.message = Some(index);
            }
            walker.value(inner)
        })
    }

    /// Consumes a string, and visits it unless it is skipped or opaque.
    fn string_value(&mut self, place: Place<'_>) -> Result<(), OtherFormat> {
        if self.skipped.iter().any(|range| range.start == self.at) {
            return self.skip().map(drop);
        }
        let (start, text) = self.string()?;
        // In the gateway's own compaction items, `encrypted_content` holds a summary in plain text.
        let is_opaque = OPAQUE.contains(&place.name) && !text.starts_with(summary::PREFIX);
        if place.is_free_form || place.is_foreign || !is_opaque {
            let replacements = self.visit_string(&text, place);
            self.add_escaped(start, replacements);
        }
        Ok(())
    }

    /// Whether the next value names content outside the body. A data URL does not, and is read like a file.
    fn is_reference(&mut self) -> bool {
        self.skip_whitespace();
        let rest = &self.json[self.at..];
        !rest.starts_with("null") && !rest.starts_with("\"data:")
    }

    /// Tells the visitor of content that the provider fetches or has stored, and that the visitor cannot see.
    fn report_reference(&mut self, place: Place<'_>) {
        let kind = if place.is_in_image { Kind::Image } else { Kind::Unreadable };
        (self.visit)(Span::new(kind, "", located(place.origin, self.at)));
    }

    /// Consumes an array or object that ends with `close`. `item` gets each item's index, and must consume the item.
    fn items(
        &mut self,
        close: u8,
        mut item: impl FnMut(&mut Self, usize) -> Result<(), OtherFormat>,
    ) -> Result<(), OtherFormat> {
        self.at += 1;
        let mut index = 0;
        while !self.consume(close) {
            if index > 0 && !self.consume(b',') {
                return Err(OtherFormat);
            }
            item(self, index)?;
            index += 1;
        }
        Ok(())
    }

    /// Consumes one member of the object at `place`.
    fn member(&mut self, place: Place<'_>) -> Result<(), OtherFormat> {
        let (start, name) = self.string()?;
        if place.is_free_form {
            let replacements = self.show(Kind::Keyword, &name, place.origin);
            self.add_escaped(start, replacements);
        }
        if !self.consume(b':') {
            return Err(OtherFormat);
        }
        self.skip_whitespace();
        // These are the `url` of a `source`, and the `uri` of a file in one of Google's interactions.
        let is_reference = (place.name, &*name) == ("source", "url") || (place.is_in_file && name == "uri");
        if is_reference && !place.is_free_form {
            self.report_reference(place);
        }

        let json = &self.json.as_bytes()[self.at..];
        match place.result_shape(&name, json) {
            Some(shape) => self.tool_result(place.member(&name, json), shape),
            None => self.value(place.member(&name, json)),
        }
    }

    /// Consumes a tool's result, which the visitor may replace as a whole with a notice. Its spans are visited in
    /// either case, but a notice discards their replacements.
    fn tool_result(&mut self, mut place: Place<'_>, shape: ResultShape) -> Result<(), OtherFormat> {
        place.origin.role = Role::ToolResult;
        place.origin.is_in_result = true;
        let start = self.at;
        let replacements_before = self.replacements.len();
        let logprobs_before = self.logprobs.len();
        // The visitor answers this empty span with a replacement if it wants a notice instead of the result.
        let notice = (self.visit)(Span::new(Kind::ToolResult, "", place.origin)).pop();
        self.value(place)?;

        if let Some(Replacement { text, .. }) = notice {
            self.replacements.truncate(replacements_before);
            self.logprobs.truncate(logprobs_before);
            self.replacements
                .push(Replacement { range: start..self.at, text: shape.with_notice(&text).to_string() });
        }
        Ok(())
    }

    /// Consumes a string. Returns the position after its opening quote, and its text.
    fn string(&mut self) -> Result<(usize, Cow<'w, str>), OtherFormat> {
        if self.peek() != Some(b'"') {
            return Err(OtherFormat);
        }
        let start = self.at;
        self.at = scan::string_end(self.json.as_bytes(), start).ok_or(OtherFormat)?;
        let quoted = &self.json[start..self.at];
        let content = &self.json[start + 1..self.at - 1];
        // An unpaired surrogate stays as it is written.
        let lossy = || unescape::char_indices(content).map(|(_, char)| char).collect::<String>().into();
        Ok((start + 1, unescape::string(quoted).unwrap_or_else(lossy)))
    }

    /// Consumes a number, a boolean or `null`. A number that is replaced becomes a string.
    fn scalar(&mut self, place: Place<'_>) -> Result<(), OtherFormat> {
        let rest = &self.json[self.at..];
        let length =
            rest.bytes().take_while(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(byte)).count();
        let text = &rest[..length];
        let range = self.at..self.at + text.len();
        let is_number = text.starts_with(|c: char| c == '-' || c.is_ascii_digit());
        self.at = range.end;

        if is_number && place.is_free_form {
            let replacements = self.show(Kind::Keyword, text, place.origin);
            if !replacements.is_empty() {
                let quoted = format!("\"{}\"", escaped(&splice(text, &replacements)));
                self.replacements.push(Replacement { range, text: quoted });
            }
        }
        // Embeddings and completions accept token IDs instead of text.
        let is_token_id = is_number && !place.is_free_form && matches!(place.name, "input" | "prompt");
        if is_token_id && !self.has_token_ids {
            self.has_token_ids = true;
            self.show(Kind::Unreadable, "", place.origin);
        }
        if is_number || ["true", "false", "null"].contains(&text) { Ok(()) } else { Err(OtherFormat) }
    }

    /// Shows the value that was just consumed to the visitor, and returns the replacements that may be applied.
    fn show(&mut self, kind: Kind, text: &str, origin: Origin) -> Vec<Replacement> {
        let origin = located(origin, self.last_consumed());
        let replacements = (self.visit)(Span::new(kind, text, origin));
        if origin.is_signed { Vec::new() } else { replacements }
    }

    /// Visits the spans of a file in base64, which ends at offset `end` of its string. If any is replaced, returns the
    /// replacement for the base64.
    fn visit_inline_file(&mut self, file: InlineFile, end: usize, place: Place<'_>) -> Option<Replacement> {
        // `is_file` means that the string is certainly a file, and `may_be_text` that it could also be plain text.
        let InlineFile { start, bytes, is_file, may_be_text } = file;
        let mut origin = located(place.origin, self.last_consumed());
        if is_file && origin.role != Role::ToolResult && !place.is_foreign {
            origin.role = Role::File;
        }
        // Binary content is reported only if the string is certainly a file, and does not just look like base64. In
        // signed thinking, a string that could also be text is taken to be the provider's encrypted reasoning.
        let is_encrypted_reasoning = origin.is_signed && may_be_text;
        let reports_binary = is_file && !is_encrypted_reasoning;
        let mut visit = |span: Span<'_>| match span.kind {
            // If the string only looks like base64, its decoded text is shown as a keyword instead of prose.
            Kind::Prose if !is_file => (self.visit)(Span { kind: Kind::Keyword, origin, ..span }),
            Kind::Prose | Kind::Keyword => (self.visit)(Span { origin, ..span }),
            Kind::Document | Kind::Image | Kind::Unreadable if reports_binary => {
                (self.visit)(Span { origin, ..span })
            }
            Kind::Document | Kind::Image | Kind::Unreadable | Kind::ToolResult => Vec::new(),
        };

        let Some(bytes) = bytes else {
            visit(Span::new(Kind::Unreadable, "", origin));
            return None;
        };
        // A file can contain another. The recursion ends, because decoding base64 shrinks each level by a quarter.
        let new = super::files::visit(&bytes, &mut visit)?;
        (!origin.is_signed).then(|| Replacement { range: start..end, text: BASE64.encode(new) })
    }

    /// Visits a string's text, which may be a file, or JSON with escapes of its own. Returns the replacements in
    /// `text`.
    fn visit_string(&mut self, text: &str, place: Place<'_>) -> Vec<Replacement> {
        let mut new_file = None;
        if let Some(file) = InlineFile::find(text, place.encoding()) {
            let may_be_text = file.may_be_text;
            new_file = self.visit_inline_file(file, text.len(), place);
            if !may_be_text {
                return Vec::from_iter(new_file);
            }
        }

        if starts_like_json(text)
            && needs_nested_walk(text, place)
            && is_valid_json(text)
            && let Ok(walker) = Walker::run(text, place.nested(self.last_consumed()), &[], self.visit)
        {
            return walker.replacements;
        }

        let replacements = self.visit_plain_text(text, place);
        // If the string was read both as a file and as text, a change to the file takes precedence.
        match new_file {
            Some(file) => vec![file],
            None => replacements,
        }
    }

    /// Shows a string to the visitor as one span. Returns the replacements in `text`.
    fn visit_plain_text(&mut self, text: &str, place: Place<'_>) -> Vec<Replacement> {
        let mut origin = place.origin;
        let is_parameter = place.is_parameter(text);
        if is_parameter {
            origin.role = Role::Parameter;
        }
        let kind = if is_parameter || place.is_keyword() { Kind::Keyword } else { Kind::Prose };
        let mut replacements = self.show(kind, text, origin);
        if !replacements.is_empty() && starts_like_json(text) && is_valid_json(text) {
            keep_json_valid(text, &mut replacements);
        }
        replacements
    }

    /// Adds replacements whose offsets refer to the decoded text of a string. The string's content starts at `start`.
    fn add_escaped(&mut self, start: usize, replacements: Vec<Replacement>) {
        // The replacements are in order, so one pass advances through the written and the decoded text together.
        let mut raw = start;
        let mut decoded = 0;
        let mut raw_offset = |target: usize| {
            while decoded < target {
                let (raw_bytes, decoded_bytes) = next_char(&self.json[raw..]);
                raw += raw_bytes;
                decoded += decoded_bytes;
            }
            raw
        };
        let moved = replacements.into_iter().map(|Replacement { range, text }| Replacement {
            range: raw_offset(range.start)..raw_offset(range.end),
            text: escaped(&text),
        });
        self.replacements.extend(moved);
    }
}

/// Gives `origin` an offset in the body. Within JSON in a string, it already has that string's offset, and keeps it.
fn located(origin: Origin, offset: usize) -> Origin {
    Origin { offset: origin.offset.or(Some(offset)), ..origin }
}

/// Whether a string that holds JSON is walked, instead of being shown as one text. Without escapes, JSON that is not
/// free-form reads the same either way. A Kubernetes Secret stays in one piece, because its values can be recognized
/// only in the whole object.
fn needs_nested_walk(text: &str, place: Place<'_>) -> bool {
    place.is_free_form || (text.contains('\\') && !text.contains(r#""kind": "Secret""#))
}

fn starts_like_json(text: &str) -> bool {
    text.trim_start().starts_with(['{', '['])
}

fn is_valid_json(text: &str) -> bool {
    serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok()
}

/// Adjusts replacements in `json`, which was visited as plain text, so that it stays valid JSON. A replacement inside a
/// string is escaped, and one for a number is quoted. Strings are found by counting quotes, which assumes no escapes.
fn keep_json_valid(json: &str, replacements: &mut [Replacement]) {
    let mut quotes = 0;
    let mut counted = 0;
    for Replacement { range, text } in replacements {
        quotes += json[counted..range.start].matches('"').count();
        counted = range.start;
        let is_in_string = quotes % 2 == 1;
        if is_in_string {
            *text = escaped(text);
        } else if json[range.clone()].bytes().all(|byte| byte.is_ascii_digit()) {
            *text = format!("\"{}\"", escaped(text));
        }
    }
}

/// The size of the first character of a valid string's content, as it is written and as UTF-8.
fn next_char(content: &str) -> (usize, usize) {
    let mut chars = unescape::char_indices(content);
    let decoded_bytes = chars.next().map_or(1, |(_, first)| first.len_utf8());
    let raw_bytes = chars.next().map_or(content.len(), |(second_start, _)| second_start);
    (raw_bytes, decoded_bytes)
}

#[cfg(test)]
#[path = "json_test.rs"]
mod tests;
