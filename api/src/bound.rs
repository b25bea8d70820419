//! How many tokens a request can be at most, before anybody counted them.
//!
//! A byte-level tokenizer never makes more tokens of a text than it has bytes, and what stands around texts (roles, the
//! borders of messages, the beginning of the answer) is a few tokens each, whatever template writes it. So texts are bounded by
//! their bytes; what is neither text nor a setting, such as tools, by all of its bytes as JSON has them, where escapes only make
//! them longer. Images are the exception: what they cost has nothing to do with their bytes.

mod gemini;
pub(crate) mod media;
mod scale;
mod searches;

use std::borrow::Cow;
use std::sync::LazyLock;

use memchr::memmem::Finder;

use crate::endpoint::Endpoint;
use crate::peek::Peek;
use crate::searches::Searches;
use crate::slice;
use crate::tokenizer;
use crate::walk::Walk;
use media::Contents;
use scale::{Measure, Scale};

/// What a request may be at most.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bound {
    /// Input tokens.
    pub input: u64,
    /// Answers that the one cap on output tokens counts for: each may be as long as it says.
    pub answers: u64,
    /// Output tokens that no cap counts for: of images, and of sound.
    pub made: u64,
    /// The request names what is kept elsewhere, such as a file: up to the model's context may come to its input.
    pub refers: bool,
    /// It goes on from an earlier answer, which comes to its input with all that went before it.
    pub continues: bool,
    /// What the provider may search for. Its results are not in `input`.
    pub searches: Searches,
}

impl Bound {
    /// Of a request that is known by its length alone.
    pub fn of_input(input: u64) -> Self {
        Self { input, answers: 1, made: 0, refers: false, continues: false, searches: Searches::default() }
    }
}

/// The answer that a request goes on from.
pub fn previous_response(body: &[u8]) -> Option<String> {
    let text = std::str::from_utf8(body).ok()?;
    let mut previous = None;
    Walk::before(text).members(|name, value| {
        let json = value.pass();
        if name == "previous_response_id" {
            previous = slice::string(json).map(Cow::into_owned);
        }
    });
    previous
}

/// The beginning of a prompt and that of an answer, where a template writes them.
const REQUEST_TOKENS: u64 = 8;
/// A message's role and borders: ChatML takes four or five, Llama 3 five.
const MESSAGE_TOKENS: u64 = 6;
/// What providers say to a model that has tools: up to 804 at Anthropic.
/// <https://platform.claude.com/docs/en/agents-and-tools/tool-use/overview>
const TOOLS_TOKENS: u64 = 804;
/// An image in full detail: 1,445 for OpenAI's tiles, up to 4,784 for Anthropic's.
/// <https://platform.claude.com/docs/en/build-with-claude/vision>
const IMAGE_TOKENS: u64 = 4_784;

/// Nobody nests what is said deeper.
const DEEPEST: usize = 32;

/// What an image of the largest size and best quality counts as output: gpt-image-1 says 6,240.
const MADE_IMAGE_TOKENS: u64 = 8_000;

/// Bounds a body of which `peek` knows what it is.
pub fn bound_peeked(endpoint: Endpoint, peek: &Peek, body: &[u8]) -> Bound {
    match &peek.form {
        Some(form) => Contents::of_form(endpoint, form, body).bound(),
        None => bound(endpoint, body),
    }
}

/// Bounds a body that [`peek`](crate::peek::peek) has let through.
pub fn bound(endpoint: Endpoint, body: &[u8]) -> Bound {
    measured(endpoint, body, Measure::Bytes)
}

/// The same by a count of its tokens, which is exact for the texts of OpenAI's models and near for others. It takes some
/// milliseconds for a megabyte.
pub fn count(endpoint: Endpoint, body: &[u8], model: &str) -> Bound {
    measured(endpoint, body, Measure::Tokens(model))
}

/// Whether a body may have sound or images. False only where no API has a word for them.
pub fn may_have_media(body: &[u8]) -> bool {
    static WORDS: LazyLock<[Finder<'_>; 3]> = LazyLock::new(|| ["audio", "image", "video"].map(Finder::new));
    WORDS.iter().any(|word| word.find(body).is_some())
}

/// Whether texts of this model are counted as its provider does.
pub fn is_exact(model: &str) -> bool {
    tokenizer::is_openais(model)
}

fn measured(endpoint: Endpoint, body: &[u8], measure: Measure<'_>) -> Bound {
    if endpoint.only_counts() {
        return Bound::of_input(0);
    }
    if let Some(contents) = Contents::of_json(endpoint, body) {
        return contents.bound();
    }
    let Some(Fields { input, answers, prompts, scale, searches, tool_calls }) = Fields::read(body, measure)
    else {
        return Bound::of_input(REQUEST_TOKENS + length(body));
    };
    let prompts = if endpoint == Endpoint::Completions { prompts } else { 1 };
    Bound {
        input: REQUEST_TOKENS.saturating_add(input),
        answers: answers.saturating_mul(prompts).max(1),
        // Typed answers repeat the names that questions have, and little more.
        made: if endpoint == Endpoint::SystemOne { length(body) } else { 0 },
        refers: scale.refers,
        continues: scale.continues,
        searches: Searches { web: searches.web.min(tool_calls), files: searches.files.min(tool_calls) },
    }
}

/// What a body's fields come to.
struct Fields<'a> {
    scale: Scale<'a>,
    input: u64,
    answers: u64,
    prompts: u64,
    searches: Searches,
    /// The client's own limit for all tools that the provider runs.
    tool_calls: u64,
}

impl<'a> Fields<'a> {
    /// None: it is no object.
    fn read(body: &[u8], measure: Measure<'a>) -> Option<Self> {
        let mut walk = Walk::before(std::str::from_utf8(body).ok()?);
        (walk.first() == Some(b'{')).then_some(())?;
        let mut fields = Self {
            scale: Scale::new(measure),
            input: 0,
            answers: 1,
            prompts: 1,
            searches: Searches::default(),
            tool_calls: u64::MAX,
        };
        walk.members(|name, value| {
            let cost = fields.cost(name, value);
            fields.input = fields.input.saturating_add(cost);
        });
        Some(fields)
    }

    fn cost(&mut self, name: &str, value: &mut Walk<'_>) -> u64 {
        let scale = &mut self.scale;
        match name {
            "messages" | "system" | "input" | "instructions" | "documents" => {
                Said::Messages.cost(value, scale, DEEPEST)
            }
            "n" | "best_of" => {
                self.answers = self.answers.max(value.pass().parse().unwrap_or(1));
                0
            }
            "prompt" => {
                self.prompts = prompts(*value);
                scale.refers |= value.first() == Some(b'{'); // A template that OpenAI keeps.
                Said::Messages.cost(value, scale, DEEPEST)
            }
            "contents" | "systemInstruction" | "system_instruction" => gemini::contents(value, scale),
            "generationConfig" | "generation_config" => {
                self.answers = self.answers.max(gemini::answers(*value));
                scale.written(value)
            }
            "tools" | "functions" => {
                let tools = value.pass();
                self.searches = searches::allowed(tools);
                TOOLS_TOKENS + scale.text(tools)
            }
            "max_tool_calls" => {
                self.tool_calls = value.pass().parse().unwrap_or(self.tool_calls);
                0
            }
            "previous_response_id" => {
                scale.continues = value.first() == Some(b'"');
                value.pass();
                0
            }
            "conversation" | "cachedContent" | "cached_content" => {
                scale.refers |= value.first() != Some(b'n');
                scale.written(value)
            }
            // Settings: what is said to the model is a string that is not the model's name, or has parts.
            "model" | "user" | "service_tier" => {
                value.pass();
                0
            }
            _ if matches!(value.first(), Some(b'"' | b'{' | b'[')) => scale.written(value),
            _ => {
                value.pass();
                0
            }
        }
    }
}

/// What is said to the model.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Said {
    /// A text, or a list of texts or messages.
    Messages,
    /// A message, or a part of one.
    Message,
    /// A message's text, or its parts.
    Content,
}

impl Said {
    /// What is written around a text of this kind.
    const fn around(self) -> u64 {
        match self {
            Self::Messages => MESSAGE_TOKENS,
            Self::Message | Self::Content => 0,
        }
    }

    /// Below `depth` all counts as it is written.
    fn cost(self, value: &mut Walk<'_>, scale: &mut Scale<'_>, depth: usize) -> u64 {
        match value.first() {
            Some(b'{') if depth > 0 => self.around() + Self::of_object(value, scale, depth - 1),
            Some(b'[') if depth > 0 => self.of_list(value, scale, depth - 1),
            Some(b'"') => self.around() + scale.said(value),
            Some(b'n') => {
                value.pass();
                0
            }
            _ => self.around() + scale.written(value),
        }
    }

    fn of_list(self, list: &mut Walk<'_>, scale: &mut Scale<'_>, depth: usize) -> u64 {
        let (mut sum, each) = match self {
            Self::Messages => (0, MESSAGE_TOKENS),
            Self::Content => (0, 2),
            Self::Message => (1, 1), // As it is written: a prompt in tokens.
        };
        list.elements(|one| sum += each + Self::Message.cost(one, scale, depth));
        sum
    }

    fn of_object(object: &mut Walk<'_>, scale: &mut Scale<'_>, depth: usize) -> u64 {
        let (mut sum, mut is_image, referred) = (0, false, scale.refers);
        object.members(|name, value| {
            sum += match name {
                "type" => {
                    is_image |= slice::string(value.pass()).is_some_and(|kind| IMAGES.contains(&&*kind));
                    0
                }
                "role" => {
                    value.pass();
                    0
                }
                "content" | "output" | "images" => Self::Content.cost(value, scale, depth),
                "text" => Self::Message.cost(value, scale, depth),
                _ => {
                    scale.look_for_references(name, *value);
                    scale.written(value)
                }
            };
        });
        if is_image {
            scale.refers = referred; // It is of a known size, wherever it is.
            return IMAGE_TOKENS;
        }
        sum
    }
}

/// Types of parts that show an image, in each dialect's words.
const IMAGES: [&str; 4] = ["image_url", "image", "input_image", "image_generation_call"];

/// How many answers completions give: one a prompt; a list of numbers is one prompt in tokens.
fn prompts(mut value: Walk<'_>) -> u64 {
    let (mut all, mut texts) = (0, 0);
    if value.first() == Some(b'[') {
        value.elements(|one| {
            all += 1;
            texts += u64::from(one.pass().starts_with(['"', '[']));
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
