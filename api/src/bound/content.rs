//! Token bounds for the messages of OpenAI, Anthropic and Cohere, where a part's `type` determines its kind.
//!
//! The functions return the tokens of text. Other input, such as files, is recorded in `counter.found`, where
//! `has_references` means that some content has no known size. `skip` consumes a value and returns 0 tokens.

use std::borrow::Cow;

use super::classes::{self, ContentClass};
use super::counter::TextCounter;
use super::{skip, tools};
use crate::cursor::JsonCursor;
use crate::scan::unescape;

/// The max nesting depth to which message content is inspected.
pub(super) const MAX_DEPTH: usize = 32;

/// The position of a JSON value within the prompt.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PromptLevel {
    /// A string, or an array of strings or messages.
    Messages,
    /// One item without template tokens of its own: a message, a content part, or the `text` of a part.
    Message,
    /// The content of a message: a string or an array of parts.
    Content,
}

/// The members of a part whose cost depends on its type. The type may come last, so they are measured afterwards.
#[derive(Default)]
struct Part<'a> {
    kind: Cow<'a, str>,
    /// The first member that may hold or reference a file.
    file: Option<JsonCursor<'a>>,
    /// A cursor at the start of the whole part. It is set only if the part has several such members, so that
    /// `sum_files` can visit them all.
    with_more_files: Option<JsonCursor<'a>>,
    /// The resolution at which the model sees an image, such as `low`.
    detail: Option<Cow<'a, str>>,
    has_id: bool,
    /// Whether the part has content of its own. One that has only an ID may refer to a stored item.
    has_content: bool,
}

impl PromptLevel {
    /// Template tokens added around a value at this position.
    const fn overhead(self, counter: &TextCounter<'_>) -> u64 {
        match self {
            Self::Messages => counter.template.message,
            Self::Message | Self::Content => 0,
        }
    }

    /// Consumes a value, and returns its text tokens. Values nested deeper than `depth` count as raw JSON.
    pub(super) fn cost(self, value: &mut JsonCursor<'_>, counter: &mut TextCounter<'_>, depth: usize) -> u64 {
        match value.peek_byte() {
            Some(b'{') if depth > 0 => self.overhead(counter) + object_cost(value, counter, depth - 1),
            Some(b'[') if depth > 0 => self.array_cost(value, counter, depth - 1),
            Some(b'"') => self.overhead(counter) + counter.decoded_string(value),
            Some(b'n') => skip(value), // The value is `null`.
            _ => self.overhead(counter) + counter.raw_json(value),
        }
    }

    fn array_cost(self, list: &mut JsonCursor<'_>, counter: &mut TextCounter<'_>, depth: usize) -> u64 {
        // The tokens for the array itself, and those added for each of its elements: the chat template's tokens for a
        // message, or the delimiters around a content part.
        let (mut sum, overhead) = match self {
            Self::Messages => (0, counter.template.message),
            Self::Content => (0, 2),
            Self::Message => (1, 1), // A tokenized prompt, counted like its raw JSON.
        };
        list.elements(|element| sum += overhead + Self::Message.cost(element, counter, depth));
        sum
    }
}

/// Consumes a message or a content part, and returns its text tokens. Files are recorded in `counter`.
fn object_cost(object: &mut JsonCursor<'_>, counter: &mut TextCounter<'_>, depth: usize) -> u64 {
    let mut sum = 0;
    let mut part = Part::default();
    let start = *object;
    object.members(|name, value| {
        // A copy of the cursor, with which the value can be read again after it is consumed.
        let lookahead = *value;
        sum += match name {
            _ if value.is_null() => skip(value),
            "type" => {
                part.kind = unescape::string(value.take_raw()).unwrap_or_default();
                0
            }
            "role" => skip(value),
            "content" | "output" | "images" => {
                part.has_content = true;
                PromptLevel::Content.cost(value, counter, depth)
            }
            "text" => PromptLevel::Message.cost(value, counter, depth),
            "encrypted_content" | "signature" => {
                part.has_content = true;
                counter.add_encrypted(value.take_raw());
                0
            }
            _ if is_file_member(name) => {
                // From the second such member on, the start of the part is kept so that all of them can be visited.
                if part.file.is_some() {
                    part.with_more_files = Some(start);
                } else {
                    part.file = Some(lookahead);
                }
                skip(value)
            }
            // Tools can be added in the middle of a conversation.
            "tools" | "tool" => tools::read(lookahead, &mut counter.found.hosted) + counter.raw_json(value),
            _ => {
                match name {
                    "id" => part.has_id = true,
                    "data" | "redactedContent" => part.has_content = true,
                    "detail" => part.detail = unescape::string(lookahead.peek_raw()),
                    "audio" => counter.found.has_references = true, // An earlier spoken response, stored at OpenAI.
                    _ => {}
                }
                counter.raw_json(value)
            }
        };
    });
    sum + part.cost(counter, depth)
}

/// Whether a member of this name may hold or reference a file. `result` holds a generated image.
fn is_file_member(name: &str) -> bool {
    matches!(
        name,
        "image_url" | "source" | "input_audio" | "file" | "file_data" | "file_id" | "file_url" | "result"
    )
}

impl Part<'_> {
    /// Sums `cost` over the members that may hold or reference a file.
    fn sum_files(&self, mut cost: impl FnMut(JsonCursor<'_>) -> u64) -> u64 {
        let Some(mut part) = self.with_more_files else { return self.file.map_or(0, cost) };
        let mut sum = 0;
        part.members(|name, value| {
            sum += if is_file_member(name) && !value.is_null() { cost(*value) } else { 0 };
            // `cost` read a copy of the cursor, so the value still has to be consumed.
            value.take_raw();
        });
        sum
    }

    /// Records the files and references of the part, and returns the tokens of those members that are text.
    fn cost(self, counter: &mut TextCounter<'_>, depth: usize) -> u64 {
        // OpenAI loads an item from its store if the request has only the ID. `kind` is empty if there is no `type`.
        let is_stored = self.has_id && !self.has_content && matches!(&*self.kind, "" | "reasoning");
        match classes::content_type(&self.kind) {
            Some(ContentClass::Image) => {
                let image = self.file;
                let detail = self.detail.or_else(|| image?.member_text("detail"));
                match image.and_then(inline_data) {
                    Some(data) if data.starts_with("data:application/pdf") => counter.add_file(&data, ""),
                    data => counter.add_image(data.as_deref(), detail.as_deref()),
                }
                0
            }
            Some(class @ (ContentClass::Audio | ContentClass::File)) => {
                self.sum_files(|file| file_cost(class, file, counter, depth))
            }
            class @ (Some(ContentClass::Text | ContentClass::Reference) | None) => {
                // References and parts of unknown types have no known size.
                counter.found.has_references |= is_stored || class != Some(ContentClass::Text);
                self.sum_files(|mut text| counter.raw_json(&mut text))
            }
        }
    }
}

/// Records an audio file or a document in `counter`. Returns text tokens only for a document that consists of text.
fn file_cost(
    class: ContentClass,
    mut file: JsonCursor<'_>,
    counter: &mut TextCounter<'_>,
    depth: usize,
) -> u64 {
    // An Anthropic document can be text, or a list of parts.
    if matches!(file.member_text("type").as_deref(), Some("text" | "content")) {
        return match file.member("content") {
            Some(mut parts) => PromptLevel::Content.cost(&mut parts, counter, depth),
            None => counter.raw_json(&mut file),
        };
    }
    match inline_data(file) {
        // The media type only has to say whether this is audio. A PDF is recognized by its header.
        Some(data) => counter.add_file(&data, if class == ContentClass::Audio { "audio/" } else { "" }),
        None => counter.found.has_references = true,
    }
    0
}

/// The base64 text or data URL of a file. For a file that is not inline, this is `None` or text that does not decode.
fn inline_data(mut file: JsonCursor<'_>) -> Option<Cow<'_, str>> {
    let mut members = ["data", "file_data", "url"].into_iter();
    if file.peek_byte() == Some(b'{') {
        members.find_map(|name| file.member_text(name))
    } else {
        unescape::string(file.take_raw())
    }
}
