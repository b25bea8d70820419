//! Finds the texts of a JSON body.
//!
//! A *visitor*, such as a guardrail, sees each text as a [`Span`], and may return replacements for parts of it.
//!
//! Every string is a text, unless it is a member that the APIs define as opaque. A field that a provider adds is
//! therefore read without a change here, and no dialect has code of its own. *Signed* text is a model's thinking that
//! the provider verifies when it is sent back. The visitor sees it, but cannot change it.

use std::borrow::Cow;
use std::ops::Range;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_PAD_INDIFFERENT as BASE64;

use super::inline_file::{self, Encoding, InlineFile};
use super::{Replacement, Span, Visited, Visitor, citations, escaped, splice};
use crate::scan::{self, unescape};
use crate::summary;

/// The max nesting depth of a body, which bounds the recursion.
const MAX_DEPTH: usize = 128;
/// The max depth at which a thinking part is recognized: that of the members of `messages[].content[]`.
const MAX_PART_DEPTH: usize = 5;
/// The max depth at which a file is recognized. It covers a file in a tool result of a batch, with room to spare.
const MAX_FILE_DEPTH: usize = 12;
/// Members that hold signatures, IDs or keywords. A change would invalidate the request.
#[rustfmt::skip]
const OPAQUE: [&str; 21] = [
    "model", "role", "type", "id", "call_id", "item_id", "tool_call_id", "tool_use_id", "toolUseId", "previous_response_id",
    "signature", "thoughtSignature", "thought_signature", "encrypted_content", "encrypted_index", "redactedContent", "obfuscation",
    "embedding", "previous_interaction_id", "interaction_id", "continuation_token",
];
/// Members whose strings are read, but are marked as keywords instead of prose.
#[rustfmt::skip]
const KEYWORDS: [&str; 20] = [
    "object", "status", "finish_reason", "finishReason", "stop_reason", "service_tier", "system_fingerprint", "modelVersion",
    "responseId", "response_id", "event_id", "jsonrpc", "method", "media_type", "mimeType", "tool_choice", "effort", "required",
    "event_type", "mime_type",
];
/// Members that repeat a response token by token.
const LOGPROBS: [&str; 2] = ["logprobs", "logprobsResult"];
/// Members whose content the provider has signed.
const SIGNED: [&str; 3] = ["thinking", "reasoningText", "reasoning_details"];
/// Lists in which an object may be signed thinking.
const ITEMS: [&str; 4] = ["input", "output", "item", "parts"];
/// Members whose JSON the caller or the model defines. Nothing in them is opaque, and names and numbers are texts too.
#[rustfmt::skip]
const FREE_FORM: [&str; 14] = [
    "args", "arguments", "json", "structuredContent", "metadata", "parameters", "parametersJsonSchema", "schema",
    "input_schema", "inputSchema", "outputSchema", "responseSchema", "responseJsonSchema", "variables",
];
/// Members that name content which the provider fetches or has stored.
const REFERENCES: [&str; 7] =
    ["file_id", "file_url", "fileUri", "file_uri", "image_url", "s3Location", "cachedContent"];
/// The lists of a conversation.
const CONVERSATIONS: [&str; 3] = ["messages", "contents", "input"];

/// A value's position in the body, which decides how its texts are read.
#[derive(Clone, Copy, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent properties")]
struct Place<'n> {
    /// The name of the member that holds the value, or that holds the list in which the value is.
    name: &'n str,
    /// The number of arrays and objects around the value.
    depth: usize,
    /// The index of the enclosing message of the conversation.
    message: Option<usize>,
    /// Whether the provider has signed the value, so that it must not change.
    is_signed: bool,
    /// Whether the value is inside one of the [`FREE_FORM`] members.
    is_free_form: bool,
    /// Whether the value is inside an object of one of the [`ITEMS`] lists.
    is_in_item: bool,
    /// Whether the enclosing object is a file whose content is base64.
    is_in_file: bool,
    /// Whether the API is unknown, so that nothing is opaque.
    is_foreign: bool,
}

/// The body is not JSON, or is nested too deeply.
struct InvalidBody;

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
    /// Whether the body has content that the visitor could not see, such as a URL to fetch or a binary file.
    has_unreadable: bool,
}

/// Visits the texts of a known API's body. Returns `None` if the body is not JSON. Some of its texts may have been
/// visited by then.
pub(super) fn visit_api(body: &str, skipped: &[Range<usize>], visit: &mut Visitor<'_>) -> Option<Visited> {
    let mut walker = Walker::run(body, Place::default(), skipped, visit).ok()?;
    walker.replacements.extend(citations::moved(body, &walker.replacements));
    Some(walker.finish())
}

/// Like [`visit_api`], for the body of an unknown API. No member is opaque, so IDs are read too.
pub(super) fn visit_foreign(body: &str, visit: &mut Visitor<'_>) -> Option<Visited> {
    let root = Place { is_foreign: true, ..Place::default() };
    Walker::run(body, root, &[], visit).ok().map(Walker::finish)
}

/// Like [`visit_api`], for the content of a JSON file. All of it is free-form, so names and numbers are read too.
pub(super) fn visit_file(body: &str, visit: &mut Visitor<'_>) -> Option<Visited> {
    let root = Place { is_free_form: true, ..Place::default() };
    Walker::run(body, root, &[], visit).ok().map(Walker::finish)
}

/// Empties the log probabilities of an event whose text was changed.
pub fn without_logprobs(event: &str) -> String {
    let visit = &mut |_: Span<'_>| Vec::new();
    let logprobs = Walker::run(event, Place::default(), &[], visit).map(|walker| walker.logprobs);
    splice(event, &logprobs.unwrap_or_default())
}

impl Place<'_> {
    fn prose(self, text: &str) -> Span<'_> {
        Span { text, message: self.message, is_signed: self.is_signed, is_keyword: false }
    }

    fn keyword(self, text: &str) -> Span<'_> {
        Span { is_keyword: true, ..self.prose(text) }
    }

    /// Whether the API defines a string at this place as base64.
    fn encoding(self) -> Encoding {
        if self.is_free_form || !inline_file::MEMBERS.contains(&self.name) {
            return Encoding::Text;
        }
        let is_ambiguous = !self.is_in_file && inline_file::AMBIGUOUS_MEMBERS.contains(&self.name);
        if self.is_foreign || is_ambiguous { Encoding::Unknown } else { Encoding::Base64 }
    }

    /// The place of the member `name` of an object at this place. `first_byte` is that of the member's value.
    fn member(self, name: &str, first_byte: Option<u8>) -> Place<'_> {
        // `input` and `response` are free-form only as a tool's arguments and a tool's result. Arguments are a nested
        // object, whereas the top-level `input` is the prompt.
        let is_arguments = name == "input" && self.depth > 1 && first_byte == Some(b'{');
        let is_result = (name == "response" && matches!(self.name, "functionResponse" | "function_response"))
            || ((self.name, name) == ("input", "result") && first_byte == Some(b'{'));
        Place {
            name,
            depth: self.depth,
            message: self.message,
            is_in_item: self.is_in_item,
            is_in_file: self.is_in_file,
            is_foreign: self.is_foreign,
            is_signed: self.is_signed || (!self.is_free_form && SIGNED.contains(&name)),
            is_free_form: self.is_free_form || is_arguments || is_result || FREE_FORM.contains(&name),
        }
    }
}

impl<'w, 'v> Walker<'w, 'v> {
    /// Walks `json`, which must be exactly one value.
    fn run(
        json: &'w str,
        place: Place<'_>,
        skipped: &'w [Range<usize>],
        visit: &'w mut Visitor<'v>,
    ) -> Result<Self, InvalidBody> {
        let mut walker = Self {
            json,
            at: 0,
            visit,
            skipped,
            logprobs: Vec::new(),
            replacements: Vec::new(),
            has_unreadable: false,
        };
        walker.value(place)?;
        if walker.peek().is_some() { Err(InvalidBody) } else { Ok(walker) }
    }

    /// Applies the replacements. The body is `None` if there are none.
    fn finish(self) -> Visited {
        let Self { json, mut replacements, logprobs, has_unreadable, .. } = self;
        if replacements.is_empty() {
            return Visited { body: None, has_unreadable };
        }
        replacements.extend(logprobs);
        replacements.sort_by_key(|replacement| replacement.range.start);
        Visited { body: Some(splice(json, &replacements).into()), has_unreadable }
    }

    /// The place inside the object that starts at the current offset. It is signed if the object is thinking.
    fn enter<'n>(&self, place: Place<'n>) -> Place<'n> {
        // A thinking part of a chat message has its text in `text`, which is not in `SIGNED`. Finding its type scans
        // the object, so the depth is limited to keep the cost linear.
        if place.name == "content"
            && place.depth <= MAX_PART_DEPTH
            && !place.is_free_form
            && !place.is_signed
            && self.is_thinking_part()
        {
            return Place { is_signed: true, ..place };
        }
        // Otherwise, only the outermost object in one of the `ITEMS` lists can be thinking.
        if place.is_in_item || place.is_free_form || !ITEMS.contains(&place.name) {
            return place;
        }
        let is_signed = scan::members(&self.json.as_bytes()[self.at..]).any(|member| {
            (member.is("type") && member.value == br#""reasoning""#)
                || (member.is("thought") && member.value == b"true")
        });
        Place { is_in_item: true, is_signed: place.is_signed || is_signed, ..place }
    }

    fn is_thinking_part(&self) -> bool {
        let kind = scan::members(&self.json.as_bytes()[self.at..]).find(|member| member.is("type"));
        kind.is_some_and(|kind| kind.value == br#""thinking""#)
    }

    fn skip(&mut self) -> Result<Range<usize>, InvalidBody> {
        let start = self.at;
        self.at = scan::value_end(self.json.as_bytes(), start).ok_or(InvalidBody)?;
        Ok(start..self.at)
    }

    /// Skips whitespace, and returns the next byte without consuming it.
    fn peek(&mut self) -> Option<u8> {
        self.at = scan::skip_space(self.json.as_bytes(), self.at);
        self.json.as_bytes().get(self.at).copied()
    }

    fn consume(&mut self, expected: u8) -> bool {
        let is_next = self.peek() == Some(expected);
        if is_next {
            self.at += 1;
        }
        is_next
    }

    /// Consumes any value, and visits its texts.
    fn value(&mut self, place: Place<'_>) -> Result<(), InvalidBody> {
        // `inner` is the place of the value's children, if it is an object or array.
        let inner = Place { depth: place.depth + 1, ..place };
        self.has_unreadable |= !place.is_free_form && REFERENCES.contains(&place.name) && self.is_reference();
        match self.peek() {
            _ if place.depth > MAX_DEPTH => Err(InvalidBody),
            Some(b'"') if self.skipped.iter().any(|range| range.start == self.at) => self.skip().map(drop),
            // Log probabilities are not visited. They are emptied later if any text is replaced.
            Some(first @ (b'{' | b'[')) if !place.is_free_form && LOGPROBS.contains(&place.name) => {
                let range = self.skip()?;
                let text = if first == b'[' { "[]" } else { "null" }.to_owned();
                self.logprobs.push(Replacement { range, text });
                Ok(())
            }
            Some(b'{') => {
                let object = &self.json.as_bytes()[self.at..];
                let is_in_file =
                    place.depth <= MAX_FILE_DEPTH && inline_file::is_file_object(place.name, object);
                let inner = self.enter(Place { is_in_file, ..inner });
                self.items(b'}', |walker, _| walker.member(inner))
            }
            Some(b'[') => {
                let is_conversation = place.depth == 1 && CONVERSATIONS.contains(&place.name);
                self.items(b']', |walker, index| {
                    let message = if is_conversation { Some(index) } else { place.message };
                    walker.value(Place { message, ..inner })
                })
            }
            Some(b'"') => {
                let (start, text) = self.string()?;
                // The gateway's own compaction items hold a summary in plain text.
                let is_opaque = OPAQUE.contains(&place.name) && !text.starts_with(summary::PREFIX);
                if place.is_free_form || place.is_foreign || !is_opaque {
                    let replacements = self.read(&text, place);
                    self.add_escaped(start, replacements);
                }
                Ok(())
            }
            _ => self.scalar(place),
        }
    }

    /// Whether the next value names content outside the body. A data URL does not, and is read like a file.
    fn is_reference(&mut self) -> bool {
        // This only skips whitespace.
        self.peek();
        let rest = &self.json[self.at..];
        !rest.starts_with("null") && !rest.starts_with("\"data:")
    }

    /// Consumes an array or object that ends with `close`. `item` gets each item's index, and must consume the item.
    fn items(
        &mut self,
        close: u8,
        mut item: impl FnMut(&mut Self, usize) -> Result<(), InvalidBody>,
    ) -> Result<(), InvalidBody> {
        self.at += 1;
        let mut index = 0;
        while !self.consume(close) {
            if index > 0 && !self.consume(b',') {
                return Err(InvalidBody);
            }
            item(self, index)?;
            index += 1;
        }
        Ok(())
    }

    /// Consumes one member of the object at `place`.
    fn member(&mut self, place: Place<'_>) -> Result<(), InvalidBody> {
        let (start, name) = self.string()?;
        if place.is_free_form {
            let replacements = self.show(place.keyword(&name));
            self.add_escaped(start, replacements);
        }
        if !self.consume(b':') {
            return Err(InvalidBody);
        }
        // The `url` of a `source` names content that the provider fetches, and that the visitor cannot see.
        self.has_unreadable |= !place.is_free_form && (place.name, &*name) == ("source", "url");
        // So does the `uri` of a file in one of Google's interactions.
        self.has_unreadable |= !place.is_free_form && place.is_in_file && name == "uri";
        let first_byte = self.peek();
        self.value(place.member(&name, first_byte))
    }

    /// Consumes a string. Returns the position after its opening quote, and its text.
    fn string(&mut self) -> Result<(usize, Cow<'w, str>), InvalidBody> {
        if self.peek() != Some(b'"') {
            return Err(InvalidBody);
        }
        let start = self.at;
        self.at = scan::string_end(self.json.as_bytes(), start).ok_or(InvalidBody)?;
        let quoted = &self.json[start..self.at];
        let content = &self.json[start + 1..self.at - 1];
        // An unpaired surrogate stays as it is written.
        let lossy = || unescape::char_indices(content).map(|(_, char)| char).collect::<String>().into();
        Ok((start + 1, unescape::string(quoted).unwrap_or_else(lossy)))
    }

    /// Consumes a number, a boolean or `null`. A number that is replaced becomes a string.
    fn scalar(&mut self, place: Place<'_>) -> Result<(), InvalidBody> {
        let rest = &self.json[self.at..];
        let length =
            rest.bytes().take_while(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(byte)).count();
        let text = &rest[..length];
        let range = self.at..self.at + text.len();
        let is_number = text.starts_with(|c: char| c == '-' || c.is_ascii_digit());
        self.at = range.end;

        if is_number && place.is_free_form {
            let replacements = self.show(place.keyword(text));
            if !replacements.is_empty() {
                let quoted = format!("\"{}\"", escaped(&splice(text, &replacements)));
                self.replacements.push(Replacement { range, text: quoted });
            }
        }
        // Embeddings and completions take token IDs.
        self.has_unreadable |= is_number && !place.is_free_form && matches!(place.name, "input" | "prompt");
        if is_number || ["true", "false", "null"].contains(&text) { Ok(()) } else { Err(InvalidBody) }
    }

    /// Shows a span to the visitor, and returns the replacements that may be applied.
    fn show(&mut self, span: Span<'_>) -> Vec<Replacement> {
        let replacements = (self.visit)(span);
        if span.is_signed { Vec::new() } else { replacements }
    }

    /// Visits the texts of a file in base64, which ends at offset `end` of its string. If any is replaced, returns the
    /// replacement for the base64.
    fn read_file(&mut self, file: InlineFile, end: usize, place: Place<'_>) -> Option<Replacement> {
        let InlineFile { start, bytes, is_file, may_be_text } = file;
        let Place { message, is_signed, .. } = place;
        // `is_file` is false if the string only looks like base64. Its content is then visited as keywords.
        let mut visit = |span: Span<'_>| {
            (self.visit)(Span { message, is_signed, is_keyword: span.is_keyword || !is_file, ..span })
        };
        // A file can contain another. The recursion ends, because decoding base64 shrinks each level by a quarter.
        let visited = match bytes {
            Some(bytes) => super::files::visit(&bytes, &mut visit),
            None => Visited { body: None, has_unreadable: true },
        };

        // `may_be_text` is set if the string could also be ordinary text. In signed thinking, such a string is taken to
        // be the provider's encrypted reasoning, and is not reported as an unreadable file.
        let is_reasoning = is_signed && may_be_text;
        self.has_unreadable |= is_file && !is_reasoning && visited.has_unreadable;
        if is_signed {
            return None;
        }
        Some(Replacement { range: start..end, text: BASE64.encode(visited.body?) })
    }

    /// Visits a string's text, which may be a file, or JSON with escapes of its own. Returns the replacements in
    /// `text`.
    fn read(&mut self, text: &str, place: Place<'_>) -> Vec<Replacement> {
        let mut new_file = None;
        if let Some(file) = InlineFile::find(text, place.encoding()) {
            let may_be_text = file.may_be_text;
            new_file = self.read_file(file, text.len(), place);
            if !may_be_text {
                return Vec::from_iter(new_file);
            }
        }

        let starts_like_json = text.trim_start().starts_with(['{', '[']);
        let is_json = || serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok();
        let inner = Place { is_free_form: true, ..place };
        // Walk JSON within a string if it is free-form or has escapes. Other JSON reads the same as plain text.
        if starts_like_json
            && (place.is_free_form || text.contains('\\'))
            && is_json()
            && let Ok(walker) = Walker::run(text, inner, &[], self.visit)
        {
            self.has_unreadable |= walker.has_unreadable;
            return walker.replacements;
        }

        let is_keyword = KEYWORDS.contains(&place.name) && !place.is_free_form;
        let mut replacements = self.show(if is_keyword { place.keyword(text) } else { place.prose(text) });
        if !replacements.is_empty() && starts_like_json && is_json() {
            keep_json_valid(text, &mut replacements);
        }
        // If the string was read both as a file and as text, a change to the file takes precedence.
        match new_file {
            Some(file) => vec![file],
            None => replacements,
        }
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

/// Escapes the replacements within the strings of JSON that has no escapes, and quotes those of numbers.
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
