//! Encodes a chat completions stream: content chunks, a chunk with the finish reason, usage if requested, and `[DONE]`.
//!
//! A *signature* is opaque data that a provider returns with a model's thinking, and expects back in the next request.

use serde::{Serialize, Serializer};

use super::finish_reason;
use super::images::ImageWritten;
use super::search::AnnotationWritten;
use super::wire::{LogprobsWritten, ThinkingWritten, UsageWritten};
use crate::canonical::{Citation, Event, Extras, Json, Stop, Usage};
use crate::dialects::{EncoderOptions, EventEncoder, writer};
use crate::endpoint::Dialect;
use crate::error::ApiError;

#[derive(Default)]
pub(super) struct Encoder {
    /// Whether the client requested the usage chunk.
    show_usage: bool,
    id: String,
    model: String,
    created_s: u64,
    usage: Option<Usage>,
    service_tier: Option<String>,
    started: bool,
    stopped: bool,
    /// The thinking since the last signature, buffered because a signed block is sent complete.
    thinking: String,
    /// How many thinking blocks were sent.
    blocks: usize,
    /// How many images were sent.
    images: usize,
    /// The citations so far. They are sent together before the finish reason, because SDKs cannot merge lists without
    /// an index.
    citations: Vec<Citation>,
}

#[derive(Serialize)]
struct Chunk<'a> {
    id: &'a str,
    object: &'static str,
    created: u64,
    model: &'a str,
    choices: &'a [Choice<'a>],
    #[serde(skip_serializing_if = "Option::is_none")]
    service_tier: Option<&'a str>,
    #[serde(skip_serializing_if = "ShownUsage::is_hidden")]
    usage: ShownUsage,
}

/// A chunk's `usage`. If the client requested usage, it is `null` in all chunks except the last.
#[derive(Clone, Copy)]
enum ShownUsage {
    Hidden,
    NotYet,
    Final(Usage),
}

impl ShownUsage {
    const fn is_hidden(&self) -> bool {
        matches!(self, Self::Hidden)
    }
}

impl Serialize for ShownUsage {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Hidden | Self::NotYet => serializer.serialize_none(),
            Self::Final(usage) => UsageWritten::from(*usage).serialize(serializer),
        }
    }
}

#[derive(Serialize)]
struct Choice<'a> {
    index: u32,
    delta: Delta<'a>,
    finish_reason: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    logprobs: Option<LogprobsWritten<'a>>,
}

#[derive(Default, Serialize)]
struct Delta<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    role: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    content: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reasoning_content: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    thinking_blocks: Option<[ThinkingWritten<'a>; 1]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tool_calls: Option<[ToolCallDelta<'a>; 1]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    images: Option<[ImageWritten<'a>; 1]>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    annotations: Vec<AnnotationWritten<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    grounding_metadata: Option<&'a Json>,
}

#[derive(Serialize)]
struct ToolCallDelta<'a> {
    index: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    r#type: Option<&'static str>,
    function: Function<'a>,
}

#[derive(Serialize)]
struct Function<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<&'a str>,
    arguments: &'a str,
}

impl<'a> ToolCallDelta<'a> {
    const fn started(index: usize, id: &'a str, name: &'a str) -> Self {
        let function = Function { name: Some(name), arguments: "" };
        Self { index, id: Some(id), r#type: Some("function"), function }
    }

    const fn continued(index: usize, arguments: &'a str) -> Self {
        let function = Function { name: None, arguments };
        Self { index, id: None, r#type: None, function }
    }
}

impl<'a> Delta<'a> {
    fn block(block: ThinkingWritten<'a>) -> Self {
        Self { thinking_blocks: Some([block]), ..Self::default() }
    }

    fn call(call: ToolCallDelta<'a>) -> Self {
        Self { tool_calls: Some([call]), ..Self::default() }
    }
}

impl EventEncoder for Encoder {
    fn encode(&mut self, event: &Event, out: &mut Vec<u8>) {
        match event {
            Event::Started { id, model, created_s, usage } => {
                id.clone_into(&mut self.id);
                model.clone_into(&mut self.model);
                if *created_s > 0 {
                    self.created_s = *created_s;
                }
                self.usage = *usage;
                self.start(out);
            }
            Event::Text(text) => {
                // Once text starts, the preceding thinking will not get a signature.
                self.thinking.clear();
                self.delta(Delta { content: Some(text), ..Delta::default() }, out);
            }
            Event::Image(image) => {
                let images = Some([ImageWritten::new(self.images, image)]);
                self.images += 1;
                self.delta(Delta { images, ..Delta::default() }, out);
            }
            Event::Search(_) => {}
            Event::Citation(citation) => self.citations.push(citation.clone()),
            Event::Thinking(text) => {
                self.thinking.push_str(text);
                self.delta(Delta { reasoning_content: Some(text), ..Delta::default() }, out);
            }
            Event::Signature(signature) => self.signed_block(signature, out),
            Event::RedactedThinking { data } => {
                let index = Some(self.next_block());
                let block = ThinkingWritten::RedactedThinking { index, data };
                self.delta(Delta::block(block), out);
            }
            Event::ToolCallStarted { index, id, name } => {
                self.delta(Delta::call(ToolCallDelta::started(*index, id, name)), out);
            }
            Event::ToolCallArguments { index, text } => {
                self.delta(Delta::call(ToolCallDelta::continued(*index, text)), out);
            }
            Event::Logprobs(chosen) => {
                let logprobs = LogprobsWritten::of(chosen);
                let choice = Choice { index: 0, delta: Delta::default(), finish_reason: None, logprobs };
                self.start(out);
                self.chunk(&[choice], self.interim_usage(), out);
            }
            Event::Extras(Extras { grounding_metadata, service_tier, safety_ratings: _ }) => {
                self.service_tier.clone_from(service_tier);
                let grounding_metadata = grounding_metadata.as_ref();
                if grounding_metadata.is_some() {
                    self.delta(Delta { grounding_metadata, ..Delta::default() }, out);
                }
            }
            Event::Usage(usage) => self.usage = Some(*usage),
            Event::Stopped(stop) => {
                let citations = std::mem::take(&mut self.citations);
                if !citations.is_empty() {
                    let annotations = citations.iter().map(Into::into).collect();
                    self.delta(Delta { annotations, ..Delta::default() }, out);
                }
                self.stop(stop, out);
            }
            Event::Ended => self.end(out),
            Event::Failed(error) => fail(error, out),
        }
    }
}

impl Encoder {
    pub(super) fn new(options: &EncoderOptions) -> Self {
        Self { created_s: options.created_s, show_usage: options.show_usage, ..Self::default() }
    }

    /// Sends the first chunk, which has the role.
    fn start(&mut self, out: &mut Vec<u8>) {
        if !self.started {
            self.started = true;
            let delta = Delta { role: Some("assistant"), content: Some(""), ..Delta::default() };
            self.delta(delta, out);
        }
    }

    /// Returns the index for a new thinking block.
    fn next_block(&mut self) -> usize {
        let index = self.blocks;
        self.blocks += 1;
        index
    }

    fn signed_block(&mut self, signature: &str, out: &mut Vec<u8>) {
        let thinking = std::mem::take(&mut self.thinking);
        let block =
            ThinkingWritten::Thinking { index: Some(self.next_block()), thinking: &thinking, signature };
        self.delta(Delta::block(block), out);
    }

    fn delta(&mut self, delta: Delta<'_>, out: &mut Vec<u8>) {
        self.start(out);
        let choices = [Choice { index: 0, delta, finish_reason: None, logprobs: None }];
        self.chunk(&choices, self.interim_usage(), out);
    }

    fn stop(&mut self, stop: &Stop, out: &mut Vec<u8>) {
        if self.stopped {
            return;
        }
        self.start(out);
        self.stopped = true;
        let finish_reason = Some(finish_reason(stop.reason));
        let choices = [Choice { index: 0, delta: Delta::default(), finish_reason, logprobs: None }];
        self.chunk(&choices, self.interim_usage(), out);
    }

    fn end(&mut self, out: &mut Vec<u8>) {
        // This sends a default finish reason, unless one has been sent already.
        self.stop(&Stop::default(), out);
        if let Some(usage) = self.usage
            && self.show_usage
        {
            self.chunk(&[], ShownUsage::Final(usage), out);
        }
        out.extend_from_slice(b"data: [DONE]\n\n");
    }

    const fn interim_usage(&self) -> ShownUsage {
        if self.show_usage { ShownUsage::NotYet } else { ShownUsage::Hidden }
    }

    fn chunk(&self, choices: &[Choice<'_>], usage: ShownUsage, out: &mut Vec<u8>) {
        let chunk = Chunk {
            id: &self.id,
            object: "chat.completion.chunk",
            created: self.created_s,
            model: &self.model,
            choices,
            service_tier: self.service_tier.as_deref(),
            usage,
        };
        out.extend_from_slice(b"data: ");
        writer::write(&chunk, out);
        out.extend_from_slice(b"\n\n");
    }
}

/// Writes an error. No `[DONE]` follows, because clients treat it as success.
fn fail(error: &ApiError, out: &mut Vec<u8>) {
    out.extend_from_slice(b"data: ");
    // Error bodies in this dialect have no request ID.
    out.extend_from_slice(&error.render(Dialect::OpenAi, ""));
    out.extend_from_slice(b"\n\n");
}
