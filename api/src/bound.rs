//! Computes an upper bound on the tokens of a request, so that budgets can reserve its cost before it is sent.
//!
//! A byte-level tokenizer produces at most one token per byte, and chat templates add only a few tokens for each role,
//! message delimiter and response prefix. Text is therefore bounded by its length in bytes. Other JSON, such as tool
//! definitions, is bounded by its length too, which escapes can only increase. Images, audio and documents are measured
//! by pixels, seconds and pages. Content that is unknown or stored at the provider may fill the context window.

mod attachments;
pub mod classes;
mod content;
mod count_cache;
mod counter;
mod gemini;
mod interactions;
pub(crate) mod media;
mod pdf;
mod tools;

use std::borrow::Cow;
use std::cell::LazyCell;
use std::sync::LazyLock;

use bytes::Bytes;
use memchr::memmem::Finder;

use crate::cursor::JsonCursor;
use crate::edit::Draft;
use crate::endpoint::Endpoint;
use crate::error::Malformed;
use crate::peek::Peek;
use crate::scan::index::LongValue;
use crate::scan::unescape;
use crate::tokenizer;
pub use attachments::Attachments;
use classes::FieldClass;
use content::PromptLevel;
pub use count_cache::{CacheScope, CountCache};
use counter::{Measure, Template, TextCounter};
pub use media::AudioLength;
use media::MediaRequest;
pub use tollgate_api_types::bound::ImageRule;
pub(crate) use tools::DEFAULT_IMAGE_MODEL;
pub use tools::{DEFAULT_FALLBACK, HostedTool, ToolKind};

/// Tokens that a chat template adds at the start of the prompt and of the response.
const REQUEST_TOKENS: u64 = 8;
/// Tokens for a message's role and delimiters: four or five in ChatML, five in Llama 3.
const MESSAGE_TOKENS: u64 = 6;
/// Tokens of the system prompt that providers add when a request has tools. Anthropic adds up to 804.
/// <https://platform.claude.com/docs/en/agents-and-tools/tool-use/overview>
const TOOLS_TOKENS: u64 = 804;
/// Output tokens of an image at the largest size and best quality. gpt-image-1 reports 6,240.
pub const GENERATED_IMAGE_TOKENS: u64 = 8_000;
/// A compaction request has no output cap, so its bound is the max output of OpenAI's models.
const COMPACTION_TOKENS: u64 = 128_000;
/// Bytes per token of typical English text.
pub const TYPICAL_BYTES_PER_TOKEN: u64 = 4;

/// An upper bound on what a request can consume.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct Bound {
    /// Input tokens of text.
    pub input: u64,
    /// The input that is not text.
    pub attachments: Attachments,
    /// The number of choices to generate. The output token cap applies to each choice separately.
    pub choices: u64,
    /// Output tokens that the output cap does not limit, such as generated images and audio.
    pub uncapped_output: u64,
    /// The request has content of unknown size, such as a stored file, so its input may fill the context window.
    pub has_references: bool,
    /// The request continues an earlier response, whose whole conversation is added to the input.
    pub is_continuation: bool,
    /// The provider stores the conversation as an Anthropic thread.
    pub is_thread: bool,
    /// The request may produce billed output that is not streamed as text.
    pub has_hidden_output: bool,
    /// Work that the provider may do besides the main model call. The other fields do not include its cost.
    pub hosted: Vec<HostedTool>,
    /// The duration of the audio to transcribe.
    pub audio: AudioLength,
}

impl Bound {
    /// The bound of a request for which only the input size is known.
    pub fn from_input(input: u64) -> Self {
        Self { input, choices: 1, ..Self::default() }
    }

    /// The models that the request uses besides its main model.
    pub fn other_models(&self) -> impl Iterator<Item = &str> {
        self.hosted.iter().filter_map(|tool| tool.kind.model())
    }

    /// Fails if the request has so many hosted tools that [`Bound::other_models`] may leave a model out.
    pub fn check_models_are_listed(&self) -> Result<(), Malformed> {
        if self.other_models().any(|model| model == tools::TOO_MANY_MODELS) {
            let message = format!("a request can have at most {} different hosted tools", tools::MAX_TOOLS);
            return Err(Malformed::at("tools", message));
        }
        Ok(())
    }

    /// The input tokens as providers estimate them for their rate limits: from the text, without the JSON around it.
    ///
    /// `self.input` counts one token per byte of text, so it is divided like a size in bytes. It also includes
    /// allowances for the chat template, so the result is capped at the estimate from the whole body.
    pub fn input_by_characters(&self, body_bytes: usize) -> u64 {
        let text = self.input.div_ceil(TYPICAL_BYTES_PER_TOKEN);
        text.saturating_add(self.attachments.typical_tokens).min(self.typical_input(body_bytes))
    }

    /// The typical input tokens of the request, whose body has `body_bytes` bytes.
    pub fn typical_input(&self, body_bytes: usize) -> u64 {
        let text_bytes = (body_bytes as u64).saturating_sub(self.attachments.bytes);
        text_bytes.div_ceil(TYPICAL_BYTES_PER_TOKEN).saturating_add(self.attachments.typical_tokens)
    }
}

/// Returns the ID of the response that the request continues.
pub fn previous_response(body: &[u8]) -> Option<String> {
    let body = JsonCursor::new(std::str::from_utf8(body).ok()?);
    let mut names = ["previous_response_id"].into_iter().chain(interactions::PREVIOUS);
    let id = names
        .find_map(|name| body.member(name))
        .or_else(|| body.member("thread")?.member("previous_message_id"));
    unescape::string(id?.take_raw()).map(Cow::into_owned)
}

/// Computes the bound of a JSON or multipart body. `peek` shows which of the two the body is.
pub fn bound_peeked(endpoint: Endpoint, peek: &Peek, body: &[u8], images: ImageRule) -> Bound {
    match &peek.form {
        Some(form) => MediaRequest::from_form(endpoint, form, body).bound(),
        None => bound_with(endpoint, body, peek.index.values(body), TextCounter::new(Measure::Bytes, images)),
    }
}

/// Bounds a JSON body that [`peek`](crate::peek::peek) has validated.
pub fn bound(endpoint: Endpoint, body: &[u8], images: ImageRule) -> Bound {
    bound_with(endpoint, body, &[], TextCounter::new(Measure::Bytes, images))
}

/// Like [`bound`], but runs the tokenizer and counts the pages of documents. Text counts are exact for OpenAI models
/// and approximate for others. Takes tens of milliseconds per megabyte.
pub fn count(endpoint: Endpoint, body: &[u8], model: &str, images: ImageRule) -> Bound {
    count_cached((endpoint, body), model, images, None)
}

/// Like [`count`], but long texts that are in `cache` are not tokenized again.
pub fn count_cached(
    (endpoint, body): (Endpoint, &[u8]),
    model: &str,
    images: ImageRule,
    cache: Option<CacheScope<'_>>,
) -> Bound {
    let mut counter = TextCounter { cache, ..TextCounter::new(Measure::Tokens(model), images) };
    if endpoint == Endpoint::ChatCompletions && is_exact(model) {
        counter.template = Template::OPENAI_CHAT;
    }
    bound_with(endpoint, body, &[], counter)
}

/// Converts a request to one for the provider's token counting endpoint. Unknown fields are kept, so that the provider
/// rejects what it cannot count. Returns `None` if the endpoint has no counterpart that takes the same body.
pub fn counting_request(endpoint: Endpoint, body: &Bytes) -> Option<(Endpoint, Bytes)> {
    let counting = if endpoint == Endpoint::Responses {
        Endpoint::InputTokens
    } else if endpoint == Endpoint::Messages {
        Endpoint::CountTokens
    } else {
        return None;
    };
    let mut draft = Draft::read(body.clone());
    JsonCursor::new(std::str::from_utf8(body).ok()?).members(|name, value| {
        value.take_raw();
        // These classes are settings, such as `temperature`, that add nothing to the prompt.
        if matches!(classes::request_field(name), Some(FieldClass::Free | FieldClass::Billing)) {
            draft.remove(name);
        }
    });
    Some((counting, draft.finish().concat()))
}

/// Whether a body may contain audio, images or video. This is a substring search, so false positives are possible.
pub fn may_have_media(body: &[u8]) -> bool {
    static WORDS: LazyLock<[Finder<'_>; 3]> = LazyLock::new(|| ["audio", "image", "video"].map(Finder::new));
    WORDS.iter().any(|word| word.find(body).is_some())
}

/// Whether a body may contain base64 files, which make its size useless as an estimate. False positives are possible.
/// In a long body, files below 1 KiB can be missed.
pub fn may_have_attachments(body: &[u8]) -> bool {
    const MIN_SAMPLED_BYTES: usize = 8 * 1024;
    const SAMPLE_BYTES: usize = 256;
    static WORDS: LazyLock<[Finder<'_>; 4]> =
        LazyLock::new(|| [";base64,", "\"data\"", "file_data", "image_generation_call"].map(Finder::new));
    // Base64 has no spaces. If every second block of 256 bytes has one, the body has no long run of base64.
    let is_prose = body.len() > MIN_SAMPLED_BYTES
        && body
            .as_chunks::<SAMPLE_BYTES>()
            .0
            .iter()
            .step_by(2)
            .all(|sample| memchr::memchr(b' ', sample).is_some());
    !is_prose && WORDS.iter().any(|word| word.find(body).is_some())
}

/// Whether a [`count`] for `model` can start at once. The first one has to unpack the tokenizer's vocabulary.
pub fn is_tokenizer_loaded(model: &str) -> bool {
    tokenizer::is_loaded(model)
}

/// Unpacks the tokenizer's vocabulary for `model`, unless it is loaded.
pub fn load_tokenizer(model: &str) {
    tokenizer::count(model, "");
}

/// Whether the built-in tokenizer matches the provider's tokenizer for this model.
pub fn is_exact(model: &str) -> bool {
    tokenizer::is_openai_model(model)
}

/// Walks a JSON body once, and measures its text with `counter`. `long_values` lists the values whose ends are already
/// known, so that they need not be scanned again. It may be empty.
fn bound_with(
    endpoint: Endpoint,
    body: &[u8],
    long_values: &[LongValue],
    mut counter: TextCounter<'_>,
) -> Bound {
    // These requests use no billed tokens.
    if endpoint.only_counts() || endpoint == Endpoint::Moderations {
        return Bound::from_input(0);
    }
    if let Some(contents) = MediaRequest::from_json(endpoint, body) {
        return contents.bound();
    }
    let mut cursor = JsonCursor::indexed(simdutf8::basic::from_utf8(body).unwrap_or_default(), long_values);
    // A body that is not an object has no fields to measure, so all of it counts as text.
    if cursor.peek_byte() != Some(b'{') {
        return Bound::from_input(REQUEST_TOKENS + length(body));
    }

    let mut input = counter.template.request;
    let mut prompts = 1;
    let mut max_tool_calls = None::<u64>;
    let mut has_continuation_token = false;
    // A copy of the cursor that stays at the start of the body, for looking up single fields.
    let request = cursor;
    // Any number of fields may need `max_tokens`, so it is looked up at most once.
    let max_tokens = LazyCell::new(|| tools::number(request, "max_tokens"));
    cursor.members(|name, value| {
        match name {
            "prompt" if endpoint == Endpoint::Completions => prompts = prompt_count(*value),
            "continuationToken" | "continuation_token" => has_continuation_token = !value.is_null(),
            "max_tool_calls" => max_tool_calls = value.peek_raw().parse().ok(),
            _ => {}
        }
        // Google's Interactions API has its own rules for some fields.
        let cost = if endpoint == Endpoint::Interactions
            && let Some(cost) = interactions::field_cost(name, value, &mut counter)
        {
            cost
        } else {
            field_cost(name, value, &|| *max_tokens, &mut counter)
        };
        input = input.saturating_add(cost);
    });
    if endpoint == Endpoint::Embeddings {
        // The depth of 2 covers an array of objects, each of which may have its own title.
        let texts = request.member("input").unwrap_or(request);
        input = input.saturating_add(repeated_titles(texts, title_bytes(request), 2));
    }

    let mut bound = counter.found;
    // The token stands for the answer so far, whose size is known only from the interaction that it continues.
    bound.has_references |= has_continuation_token && !bound.is_continuation;
    if endpoint == Endpoint::Responses
        && let Some(max) = max_tool_calls
    {
        tools::limit_calls(&mut bound.hosted, max);
    }
    if matches!(endpoint, Endpoint::SystemOne | Endpoint::Decisions) {
        // The response is little more than the names of the request's questions and choices.
        bound.uncapped_output += length(body);
    }
    if endpoint == Endpoint::Compact {
        bound.uncapped_output += COMPACTION_TOKENS;
    }
    // Each prompt of a legacy completions request gets its own set of choices.
    Bound { input, choices: bound.choices.max(1).saturating_mul(prompts), ..bound }
}

/// Consumes a top-level field, and returns its text tokens. Its other costs are recorded in `counter.found`, which is
/// the [`Bound`] so far. `max_tokens` returns the request's output cap, for extra model calls that a field enables.
fn field_cost(
    name: &str,
    value: &mut JsonCursor<'_>,
    max_tokens: &dyn Fn() -> Option<u64>,
    counter: &mut TextCounter<'_>,
) -> u64 {
    // A copy of the cursor, which reads the value without consuming it. An arm that does not return only records
    // something about the field, and the value's text is counted after the `match`.
    let lookahead = *value;
    let found = &mut counter.found;
    match name {
        _ if value.is_null() => return skip(value),
        "messages" | "system" | "input" | "instructions" | "documents" | "prompt" => {
            // An object is a prompt template stored at OpenAI.
            found.has_references |= name == "prompt" && value.peek_byte() == Some(b'{');
            return PromptLevel::Messages.cost(value, counter, content::MAX_DEPTH);
        }
        "contents" | "systemInstruction" | "system_instruction" => return gemini::contents(value, counter),
        "tools" | "functions" => {
            return TOOLS_TOKENS + tools::read(lookahead, &mut found.hosted) + counter.raw_json(value);
        }
        "model" | "user" | "service_tier" => return skip(value),
        "previous_response_id" => {
            found.is_continuation = true;
            return skip(value);
        }
        "thread" => {
            found.is_thread = true;
            found.is_continuation |= lookahead.member_text("type").as_deref() != Some("create");
        }
        "n" | "best_of" => found.choices = found.choices.max(lookahead.peek_raw().parse().unwrap_or(1)),
        "generationConfig" | "generation_config" => {
            found.choices = found.choices.max(gemini::candidate_count(lookahead));
        }
        "conversation" | "cachedContent" | "cached_content" => {
            found.has_references = true;
        }
        "audio" => found.has_hidden_output = true,
        // OpenAI bills the rejected part of a prediction as output.
        "prediction" => found.uncapped_output += length(lookahead.peek_raw().as_bytes()),
        _ => {
            tools::read_field(name, lookahead, max_tokens, &mut found.hosted);
            let class = classes::request_field(name);
            // A count with the tokenizer is meant to be exact, so it leaves out settings such as `temperature`.
            let is_setting = matches!(class, Some(FieldClass::Free | FieldClass::Billing));
            if is_setting && matches!(counter.measure, Measure::Tokens(_)) {
                return skip(value);
            }
            // An unknown field may enable output that the stream does not show.
            found.has_hidden_output |= class.is_none();
        }
    }
    // Any string, object or array may become part of the prompt.
    if matches!(value.peek_byte(), Some(b'"' | b'{' | b'[')) { counter.raw_json(value) } else { skip(value) }
}

/// The bytes that titles add to an embeddings request. Google embeds a title with every text that it applies to, so a
/// title of 10 bytes above three texts adds 30.
///
/// `title` is the size of the title that `input` inherits, and `depth` is how many more levels are searched.
fn repeated_titles(mut input: JsonCursor<'_>, title: u64, depth: usize) -> u64 {
    match input.peek_byte() {
        Some(b'[') if depth > 0 => {
            let mut sum = 0;
            input.elements(|element| {
                sum = repeated_titles(*element, title, depth - 1).saturating_add(sum);
                element.take_raw();
            });
            sum
        }
        Some(b'{') if depth > 0 => {
            let title = title.max(title_bytes(input));
            // `content` is one text or an array of texts, so one more level is enough.
            input.member("content").map_or(0, |content| repeated_titles(content, title, 1))
        }
        _ => title,
    }
}

fn title_bytes(object: JsonCursor<'_>) -> u64 {
    object.member("title").map_or(0, |mut title| length(title.take_raw().as_bytes()))
}

/// Consumes a value that costs no tokens.
fn skip(value: &mut JsonCursor<'_>) -> u64 {
    value.take_raw();
    0
}

/// The number of prompts in a legacy completions request. An array of numbers is one tokenized prompt.
fn prompt_count(mut value: JsonCursor<'_>) -> u64 {
    let mut all = 0;
    let mut texts = 0;
    if value.peek_byte() == Some(b'[') {
        value.elements(|element| {
            all += 1;
            texts += u64::from(element.take_raw().starts_with(['"', '[']));
        });
    }
    // An array of strings or of token arrays has one prompt per element. Anything else is a single prompt.
    if all == texts { all.max(1) } else { 1 }
}

fn length(bytes: &[u8]) -> u64 {
    bytes.len() as u64
}

#[cfg(test)]
mod index_test;
#[cfg(test)]
#[path = "bound_test.rs"]
mod tests;
