//! Computes an upper bound on the tokens of a request, before the provider counts them.
//!
//! A byte-level tokenizer produces at most one token per byte, and chat templates add only a few tokens for each role,
//! message delimiter and response prefix. Text is therefore bounded by its length in bytes. Other content, such as tool
//! definitions, is bounded by the length of its JSON, which escapes can only increase. Images are the exception: their
//! cost does not depend on their size in bytes.

mod counter;
mod gemini;
pub(crate) mod media;
mod searches;

use std::borrow::Cow;
use std::sync::LazyLock;

use memchr::memmem::Finder;

use crate::cursor::JsonCursor;
use crate::endpoint::Endpoint;
use crate::peek::Peek;
use crate::searches::Searches;
use crate::slice;
use crate::tokenizer;
use counter::{Measure, TextCounter};
use media::MediaRequest;

/// An upper bound on what a request can consume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bound {
    /// Input tokens.
    pub input: u64,
    /// The number of choices to generate. The output token cap applies to each choice separately.
    pub choices: u64,
    /// Output tokens that the output cap does not limit, such as generated images and audio.
    pub uncapped_output: u64,
    /// The request references stored content, such as a file, so its input may fill the model's context window.
    pub has_references: bool,
    /// The request continues an earlier response, whose whole conversation is added to the input.
    pub is_continuation: bool,
    /// The max number of searches by the provider. Search results are not included in `input`.
    pub searches: Searches,
}

impl Bound {
    /// The bound of a request for which only the input size is known.
    pub fn from_input(input: u64) -> Self {
        Self {
            input,
            choices: 1,
            uncapped_output: 0,
            has_references: false,
            is_continuation: false,
            searches: Searches::default(),
        }
    }
}

/// Returns the request's `previous_response_id`.
pub fn previous_response(body: &[u8]) -> Option<String> {
    let text = std::str::from_utf8(body).ok()?;
    let mut previous = None;
    JsonCursor::new(text).members(|name, value| {
        let json = value.take_raw();
        if name == "previous_response_id" {
            previous = slice::string(json).map(Cow::into_owned);
        }
    });
    previous
}

/// Tokens that a chat template adds at the start of the prompt and of the response.
const REQUEST_TOKENS: u64 = 8;
/// Tokens for a message's role and delimiters: four or five in ChatML, five in Llama 3.
const MESSAGE_TOKENS: u64 = 6;
/// Tokens of the system prompt that providers add for tool use: up to 804 at Anthropic.
/// <https://platform.claude.com/docs/en/agents-and-tools/tool-use/overview>
const TOOLS_TOKENS: u64 = 804;
/// Tokens of a high-detail image: 1,445 at OpenAI, up to 4,784 at Anthropic.
/// <https://platform.claude.com/docs/en/build-with-claude/vision>
const IMAGE_TOKENS: u64 = 4_784;

/// The max nesting depth to which message content is inspected.
const MAX_DEPTH: usize = 32;

/// Output tokens of an image at the largest size and best quality. gpt-image-1 reports 6,240.
const GENERATED_IMAGE_TOKENS: u64 = 8_000;

/// Bounds a JSON or multipart body, depending on what `peek` found.
pub fn bound_peeked(endpoint: Endpoint, peek: &Peek, body: &[u8]) -> Bound {
    match &peek.form {
        Some(form) => MediaRequest::from_form(endpoint, form, body).bound(),
        None => bound(endpoint, body),
    }
}

/// Bounds a JSON body that [`peek`](crate::peek::peek) has validated.
pub fn bound(endpoint: Endpoint, body: &[u8]) -> Bound {
    bound_with(endpoint, body, Measure::Bytes)
}

/// Like [`bound`], but runs the tokenizer. Text counts are exact for OpenAI models and approximate for others. Takes a
/// few milliseconds per megabyte.
pub fn count(endpoint: Endpoint, body: &[u8], model: &str) -> Bound {
    bound_with(endpoint, body, Measure::Tokens(model))
}

/// Whether a body may contain audio, images or video. This is a substring search, so false positives are possible.
pub fn may_have_media(body: &[u8]) -> bool {
    static WORDS: LazyLock<[Finder<'_>; 3]> = LazyLock::new(|| ["audio", "image", "video"].map(Finder::new));
    WORDS.iter().any(|word| word.find(body).is_some())
}

/// Whether the built-in tokenizer matches the provider's tokenizer for this model.
pub fn is_exact(model: &str) -> bool {
    tokenizer::is_openai_model(model)
}

fn bound_with(endpoint: Endpoint, body: &[u8], measure: Measure<'_>) -> Bound {
    if endpoint.only_counts() {
        return Bound::from_input(0);
    }
    if let Some(contents) = MediaRequest::from_json(endpoint, body) {
        return contents.bound();
    }
    let Some(Fields { input, choices, prompts, counter, searches, tool_calls }) = Fields::read(body, measure)
    else {
        return Bound::from_input(REQUEST_TOKENS + length(body));
    };
    let prompts = if endpoint == Endpoint::Completions { prompts } else { 1 };
    Bound {
        input: REQUEST_TOKENS.saturating_add(input),
        choices: choices.saturating_mul(prompts).max(1),
        // A System One response is little more than the question names from the request.
        uncapped_output: if endpoint == Endpoint::SystemOne { length(body) } else { 0 },
        has_references: counter.has_references,
        is_continuation: counter.is_continuation,
        searches: Searches { web: searches.web.min(tool_calls), files: searches.files.min(tool_calls) },
    }
}

/// Totals over the top-level fields of a body.
struct Fields<'a> {
    counter: TextCounter<'a>,
    input: u64,
    choices: u64,
    prompts: u64,
    searches: Searches,
    /// The client's `max_tool_calls`, which limits all tools that the provider runs.
    tool_calls: u64,
}

impl<'a> Fields<'a> {
    /// Returns `None` if the body is not a JSON object.
    fn read(body: &[u8], measure: Measure<'a>) -> Option<Self> {
        let mut cursor = JsonCursor::new(std::str::from_utf8(body).ok()?);
        (cursor.peek_byte() == Some(b'{')).then_some(())?;
        let mut fields = Self {
            counter: TextCounter::new(measure),
            input: 0,
            choices: 1,
            prompts: 1,
            searches: Searches::default(),
            tool_calls: u64::MAX,
        };
        cursor.members(|name, value| {
            let cost = fields.cost(name, value);
            fields.input = fields.input.saturating_add(cost);
        });
        Some(fields)
    }

    fn cost(&mut self, name: &str, value: &mut JsonCursor<'_>) -> u64 {
        let counter = &mut self.counter;
        match name {
            "messages" | "system" | "input" | "instructions" | "documents" => {
                PromptLevel::Messages.cost(value, counter, MAX_DEPTH)
            }
            "n" | "best_of" => {
                self.choices = self.choices.max(value.take_raw().parse().unwrap_or(1));
                0
            }
            "prompt" => {
                self.prompts = prompt_count(*value);
                counter.has_references |= value.peek_byte() == Some(b'{'); // A prompt template stored at OpenAI.
                PromptLevel::Messages.cost(value, counter, MAX_DEPTH)
            }
            "contents" | "systemInstruction" | "system_instruction" => gemini::contents(value, counter),
            "generationConfig" | "generation_config" => {
                self.choices = self.choices.max(gemini::candidate_count(*value));
                counter.raw_json(value)
            }
            "tools" | "functions" => {
                let tools = value.take_raw();
                self.searches = searches::allowed(tools);
                TOOLS_TOKENS + counter.text(tools)
            }
            "max_tool_calls" => {
                self.tool_calls = value.take_raw().parse().unwrap_or(self.tool_calls);
                0
            }
            "previous_response_id" => {
                counter.is_continuation = value.peek_byte() == Some(b'"');
                value.take_raw();
                0
            }
            "conversation" | "cachedContent" | "cached_content" => {
                counter.has_references |= value.peek_byte() != Some(b'n');
                counter.raw_json(value)
            }
            // These are settings. Any other string, object or array may become part of the prompt.
            "model" | "user" | "service_tier" => {
                value.take_raw();
                0
            }
            _ if matches!(value.peek_byte(), Some(b'"' | b'{' | b'[')) => counter.raw_json(value),
            _ => {
                value.take_raw();
                0
            }
        }
    }
}

/// The position of a JSON value within the prompt.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PromptLevel {
    /// A string, or an array of strings or messages.
    Messages,
    /// A message or a content part.
    Message,
    /// The content of a message: a string or an array of parts.
    Content,
}

impl PromptLevel {
    /// Template tokens added around a value at this position.
    const fn overhead(self) -> u64 {
        match self {
            Self::Messages => MESSAGE_TOKENS,
            Self::Message | Self::Content => 0,
        }
    }

    /// Values nested deeper than `depth` are counted as raw JSON.
    fn cost(self, value: &mut JsonCursor<'_>, counter: &mut TextCounter<'_>, depth: usize) -> u64 {
        match value.peek_byte() {
            Some(b'{') if depth > 0 => self.overhead() + Self::object_cost(value, counter, depth - 1),
            Some(b'[') if depth > 0 => self.array_cost(value, counter, depth - 1),
            Some(b'"') => self.overhead() + counter.decoded_string(value),
            Some(b'n') => {
                value.take_raw();
                0
            }
            _ => self.overhead() + counter.raw_json(value),
        }
    }

    fn array_cost(self, list: &mut JsonCursor<'_>, counter: &mut TextCounter<'_>, depth: usize) -> u64 {
        let (mut sum, overhead) = match self {
            Self::Messages => (0, MESSAGE_TOKENS),
            Self::Content => (0, 2),
            Self::Message => (1, 1), // A tokenized prompt, counted like its raw JSON.
        };
        list.elements(|element| sum += overhead + Self::Message.cost(element, counter, depth));
        sum
    }

    fn object_cost(object: &mut JsonCursor<'_>, counter: &mut TextCounter<'_>, depth: usize) -> u64 {
        let (mut sum, mut is_image, had_references) = (0, false, counter.has_references);
        object.members(|name, value| {
            sum += match name {
                "type" => {
                    is_image |= slice::string(value.take_raw())
                        .is_some_and(|kind| IMAGE_PART_TYPES.contains(&&*kind));
                    0
                }
                "role" => {
                    value.take_raw();
                    0
                }
                "content" | "output" | "images" => Self::Content.cost(value, counter, depth),
                "text" => Self::Message.cost(value, counter, depth),
                _ => {
                    counter.detect_references(name, *value);
                    counter.raw_json(value)
                }
            };
        });
        if is_image {
            counter.has_references = had_references; // An image has a fixed bound, even if it is only referenced.
            return IMAGE_TOKENS;
        }
        sum
    }
}

/// The `type` values of image parts in all dialects.
const IMAGE_PART_TYPES: [&str; 4] = ["image_url", "image", "input_image", "image_generation_call"];

/// The number of prompts in a legacy completions request. An array of numbers is one tokenized prompt.
fn prompt_count(mut value: JsonCursor<'_>) -> u64 {
    let (mut all, mut texts) = (0, 0);
    if value.peek_byte() == Some(b'[') {
        value.elements(|element| {
            all += 1;
            texts += u64::from(element.take_raw().starts_with(['"', '[']));
        });
    }
    if all == texts { all.max(1) } else { 1 }
}

fn length(bytes: &[u8]) -> u64 {
    bytes.len() as u64
}

#[cfg(test)]
#[path = "bound_test.rs"]
mod tests;
