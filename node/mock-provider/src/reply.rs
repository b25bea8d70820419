//! The result of an endpoint handler: a complete body or the frames of a stream, with their token counts.

use std::fmt::Write as _;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use serde_json::Value;

use super::generate::{Completion, GenerationOptions, Part, Usage, generate};
use super::request::ModelRequest;
use super::text::mix;
use super::tokens::{CacheUsage, PrefixCache, Prompt};

/// The input of an endpoint handler.
pub(crate) struct HandlerContext<'a> {
    pub(crate) body: &'a Value,
    pub(crate) model: &'a str,
    /// The hash of the raw request body.
    pub(crate) fingerprint: u64,
    pub(crate) generation: &'a GenerationOptions,
    pub(crate) meta: ResponseMeta,
    pub(crate) cache: &'a Mutex<PrefixCache>,
}

/// The request number and creation time, which distinguish responses that have the same text.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ResponseMeta {
    pub(crate) number: u64,
    pub(crate) created_s: u64,
}

/// A response encoded in the request's dialect.
#[derive(Clone, Debug)]
pub(crate) struct Reply {
    pub(crate) usage: Usage,
    pub(crate) payload: Payload,
}

#[derive(Clone, Debug)]
pub(crate) enum Payload {
    Json(Bytes),
    Text(Bytes),
    Events(Events),
}

/// A streamed body: SSE with LF line endings, Amazon's event stream, or unframed audio.
#[derive(Clone, Debug)]
pub(crate) struct Events {
    pub(crate) frames: Arc<[Frame]>,
    /// The protocol's error event, sent if the script specifies `error@N`. Empty if the protocol has none.
    pub(crate) error: Bytes,
    pub(crate) content_type: &'static str,
}

#[derive(Clone, Debug)]
pub(crate) struct Frame {
    pub(crate) bytes: Bytes,
    pub(crate) token_count: TokenCount,
}

/// The tokens that a frame carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TokenCount {
    /// Framing only.
    Zero,
    /// Output tokens that the client sees.
    Output(u64),
    /// Reasoning tokens that the client sees.
    Reasoning(u64),
    /// Reasoning tokens that are billed but not shown.
    HiddenReasoning(u64),
}

/// How a provider caches prompts.
#[derive(Clone, Copy)]
pub(crate) enum Caching {
    /// Every prompt is cached, and cache writes are not reported.
    Automatic,
    /// A prompt is cached only up to its last breakpoint.
    ToBreakpoint,
}

impl HandlerContext<'_> {
    /// Generates one completion, and updates the cache.
    pub(crate) fn complete(&self, request: &ModelRequest, caching: Caching) -> (Completion, Usage) {
        let completion = generate(request, self.generation, self.fingerprint);
        let usage = self.usage(&request.prompt, std::slice::from_ref(&completion), caching);
        (completion, usage)
    }

    /// Counts the tokens of a prompt and its completions, and updates the cache.
    pub(crate) fn usage(&self, prompt: &Prompt, completions: &[Completion], caching: Caching) -> Usage {
        // A panic can at worst leave a prefix partly stored, and the cache is still valid then.
        let lock = || self.cache.lock();
        let cached = match caching {
            Caching::Automatic => CacheUsage { written: 0, ..lock().lookup_and_store(prompt) },
            Caching::ToBreakpoint => lock().lookup_and_store_to_breakpoint(prompt),
        };
        // The failure script can add work that is billed but never shown: web searches, and *silent* reasoning.
        let tool = self.generation.hidden.run_tool(self.body);
        let silent: u64 = completions.iter().map(|completion| completion.silent_tokens).sum();
        Usage {
            input: self.input_tokens(prompt) + tool.input_tokens,
            cached: cached.read,
            cache_written: cached.written,
            output: silent + completions.iter().map(Completion::output_tokens).sum::<u64>(),
            reasoning: silent + completions.iter().map(Completion::reasoning_tokens).sum::<u64>(),
            silent,
            searches: tool.searches,
        }
    }

    /// The tokens of a prompt and its media, as they are billed and as the counting endpoints report them.
    pub(crate) fn input_tokens(&self, prompt: &Prompt) -> u64 {
        prompt.tokens() + prompt.attachments() * self.generation.hidden.media_tokens
    }

    /// Splits a part's text, or a call's arguments, into stream chunks.
    pub(crate) fn chunks(&self, part: &Part) -> impl Iterator<Item = (String, TokenCount)> {
        let (tokens, token_count): (&[String], fn(u64) -> TokenCount) = match part {
            Part::Reasoning(tokens) => (tokens, TokenCount::Reasoning),
            Part::Text(tokens) => (tokens, TokenCount::Output),
            Part::Call(call) => (&call.arguments, TokenCount::Output),
        };
        chunks(tokens, self.generation.chunk_tokens).map(move |(text, count)| (text, token_count(count)))
    }
}

impl Payload {
    pub(crate) fn json(body: &Value) -> Self {
        Self::Json(body.to_string().into())
    }
}

impl Reply {
    /// The response of a token counting endpoint, which records no usage.
    pub(crate) fn unbilled(body: &Value) -> Self {
        Self { usage: Usage::default(), payload: Payload::json(body) }
    }
}

impl ResponseMeta {
    /// Returns `prefix` and 24 hex digits that are a hash of the request number. `0x1d` is an arbitrary salt.
    pub(crate) fn id(self, prefix: &str) -> String {
        format!("{prefix}{:024x}", mix(0x1d, self.number))
    }
}

impl TokenCount {
    pub(crate) fn total(self) -> u64 {
        match self {
            Self::Zero => 0,
            Self::Output(tokens) | Self::Reasoning(tokens) | Self::HiddenReasoning(tokens) => tokens,
        }
    }

    pub(crate) fn reasoning(self) -> u64 {
        match self {
            Self::Zero | Self::Output(_) => 0,
            Self::Reasoning(tokens) | Self::HiddenReasoning(tokens) => tokens,
        }
    }

    /// Returns whether the frame counts as a chunk for the failure script.
    pub(crate) fn is_chunk(self) -> bool {
        match self {
            Self::Zero | Self::HiddenReasoning(_) => false,
            Self::Output(_) | Self::Reasoning(_) => true,
        }
    }
}

/// Collects a stream's frames.
#[derive(Debug, Default)]
pub(crate) struct Frames(Vec<Frame>);

impl Frames {
    /// Adds an event without a name, as in OpenAI's Chat Completions.
    pub(crate) fn data(&mut self, json: &str, token_count: TokenCount) {
        self.raw(format!("data: {json}\n\n").into(), token_count);
    }

    pub(crate) fn event(&mut self, name: &str, json: &str, token_count: TokenCount) {
        self.raw(event(name, json).into(), token_count);
    }

    /// Finishes an SSE stream. `error` is sent only if the failure script asks for an error.
    pub(crate) fn finish(self, error: String) -> Events {
        Events { frames: self.0.into(), error: error.into(), content_type: "text/event-stream" }
    }

    /// Adds bytes without event framing.
    pub(crate) fn raw(&mut self, bytes: Bytes, token_count: TokenCount) {
        if !bytes.is_empty() {
            self.0.push(Frame { bytes, token_count });
        }
    }

    /// Finishes a stream that has no error event.
    pub(crate) fn finish_raw(self, content_type: &'static str) -> Events {
        Events { frames: self.0.into(), error: Bytes::new(), content_type }
    }
}

pub(crate) fn event(name: &str, json: &str) -> String {
    format!("event: {name}\ndata: {json}\n\n")
}

/// Encodes `text` as a JSON string literal.
pub(crate) fn quoted(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + 2);
    out.push('"');
    for c in text.chars() {
        match c {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            c if u32::from(c) < 0x20 => {
                // Writing to a String cannot fail.
                let _ = write!(out, "\\u{:04x}", u32::from(c));
            }
            c => out.push(c),
        }
    }
    out.push('"');
    out
}

/// Groups tokens into stream chunks. Returns each chunk's text and token count.
pub(crate) fn chunks(tokens: &[String], chunk_tokens: usize) -> impl Iterator<Item = (String, u64)> {
    tokens.chunks(chunk_tokens.max(1)).map(|chunk| (chunk.concat(), chunk.len() as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_what_json_needs_quoted() {
        for text in ["", "plain", "a \"b\" \\ c", "line\nfeed\r\t\u{1}", "é☂\u{10348}"] {
            let read: String = serde_json::from_str(&quoted(text)).unwrap();
            assert_eq!(read, text);
        }
    }
}
