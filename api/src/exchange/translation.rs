//! Translates a stream by decoding the upstream's events and encoding them in the client's format.

use std::sync::Arc;

use bytes::Bytes;

use crate::canonical::{Echo, Event, Stop, StopReason, Usage};
use crate::dialects::{EncoderOptions, EventDecoder, EventEncoder};
use crate::error::{ApiError, Malformed};
use crate::framing::sse::Splitter;
use crate::modalities;
use crate::searches;
use crate::seen::Seen;
use crate::wire::Wire;

/// The translation state of one stream.
pub(super) struct TranslatedStream {
    upstream: Wire,
    splitter: Splitter,
    /// The upstream has sent a stop reason.
    stopped: bool,
    decoder: Box<dyn EventDecoder + Send>,
    encoder: Box<dyn EventEncoder + Send>,
    /// A scratch buffer that is reused for every event.
    events: Vec<Event>,
    /// The response ID and model to use if the upstream reports none.
    id: String,
    model: String,
    /// Request data needed to encode the response.
    echo: Arc<Echo>,
}

impl TranslatedStream {
    /// Returns `None` if either format has no codec.
    pub(super) fn new(upstream: Wire, client: Wire, options: &EncoderOptions) -> Option<Self> {
        Some(Self {
            upstream,
            splitter: Splitter::new(),
            stopped: false,
            decoder: (upstream.codec()?.decoder)(),
            encoder: (client.codec()?.encoder)(options),
            events: Vec::new(),
            id: String::new(),
            model: String::new(),
            echo: Arc::clone(&options.echo),
        })
    }

    /// Sets the response ID and model to use if the upstream reports none.
    pub(super) fn named(self, id: &str, model: &str) -> Self {
        Self { id: id.to_owned(), model: model.to_owned(), ..self }
    }

    pub(super) fn feed(
        &mut self,
        chunk: &Bytes,
        seen: &mut Seen,
        out: &mut Vec<Bytes>,
    ) -> Result<(), Malformed> {
        // Translated events are rarely more than twice as long.
        let mut text = Vec::with_capacity(2 * chunk.len());
        let read = self.read(chunk, seen, &mut text);
        if !text.is_empty() {
            out.push(Bytes::from(text));
        }
        read
    }

    /// Handles the end of the upstream's body.
    pub(super) fn finish(&mut self, seen: &mut Seen, out: &mut Vec<Bytes>) -> Result<(), Malformed> {
        // Terminate a last event that lacks its blank line. An event that was cut short fails to parse.
        let rest = self.feed(&Bytes::from_static(b"\n\n"), seen, out);
        if seen.complete || seen.failed {
            return Ok(());
        }
        rest?;
        if self.stopped && self.may_lack_end() {
            out.push(self.write(&[Event::Ended]));
            seen.complete = true;
            return Ok(());
        }
        Err(Malformed::new("the upstream ended its stream before its last event"))
    }

    /// Encodes the events that end the response with a max-tokens stop reason.
    pub(super) fn land(&mut self, usage: &Usage) -> Bytes {
        let stop = Stop { reason: StopReason::MaxTokens, sequence: None };
        self.write(&[Event::Usage(*usage), Event::Stopped(stop), Event::Ended])
    }

    /// Encodes an error event for the client.
    pub(super) fn fail(&mut self, error: &ApiError) -> Bytes {
        self.write(&[Event::Failed { message: error.message.clone(), kind: error.kind }])
    }

    /// Whether the terminal event is optional. Some OpenAI-compatible servers omit `[DONE]`, and Google has no terminal
    /// event.
    fn may_lack_end(&self) -> bool {
        match self.upstream {
            // After Bedrock's `messageStop`, only the usage metadata can be missing.
            Wire::ChatCompletions | Wire::GenerateContent | Wire::Converse => true,
            Wire::Completions
            | Wire::Embeddings
            | Wire::Responses
            | Wire::Messages
            | Wire::ImageGenerations
            | Wire::InputTokens
            | Wire::CountTokens
            | Wire::Tokenize
            | Wire::Rerank
            | Wire::CohereChat
            | Wire::CountContents
            | Wire::CountConverse
            | Wire::CountInvoke
            | Wire::GoogleEmbeddings
            | Wire::AmazonEmbeddings
            | Wire::CohereEmbeddings
            | Wire::Speech
            | Wire::Transcriptions
            | Wire::Translations
            | Wire::ImageEdits
            | Wire::ImageVariations
            | Wire::SystemOne => false,
        }
    }

    fn write(&mut self, events: &[Event]) -> Bytes {
        let mut text = Vec::new();
        for event in events {
            self.encoder.encode(event, &mut text);
        }
        Bytes::from(text)
    }

    fn read(&mut self, chunk: &[u8], seen: &mut Seen, text: &mut Vec<u8>) -> Result<(), Malformed> {
        let mut at = 0;
        // Ignore everything after the terminal event or an error event.
        while !seen.complete
            && !seen.failed
            && let Some(event) = self.splitter.next(chunk, &mut at)?
        {
            if event.data.is_empty() {
                continue;
            }
            searches::note(self.upstream, &event.data, seen);
            modalities::note(self.upstream, &event.data, seen);
            self.decoder.decode(event.name, &event.data, &mut self.events)?;
            let before = seen.output_bytes;
            for mut event in self.events.drain(..) {
                self.stopped |= matches!(event, Event::Stopped(_));
                note(&event, seen);
                if let Event::Started { id, model, usage, .. } = &mut event {
                    fill(id, &self.id);
                    fill(model, &self.model);
                    // Clients that display context usage read it from the first event.
                    let input = self.echo.input_tokens;
                    usage.get_or_insert(Usage { input, total: input, ..Usage::default() });
                }
                if let Event::ToolCallStarted { name, .. } = &mut event {
                    self.echo.call_by_own_name(name);
                }
                self.encoder.encode(&event, text);
            }
            seen.output_events += u64::from(seen.output_bytes > before);
        }
        Ok(())
    }
}

fn fill(said: &mut String, otherwise: &str) {
    if said.is_empty() {
        otherwise.clone_into(said);
    }
}

fn note(event: &Event, seen: &mut Seen) {
    match event {
        Event::Started { model, usage, .. } => {
            seen.answered_by(model);
            seen.usage = usage.or(seen.usage);
        }
        Event::Text(text) | Event::Thinking(text) | Event::ToolCallArguments { text, .. } => {
            seen.output_bytes += text.len() as u64;
        }
        Event::Usage(usage) => seen.usage = Some(*usage),
        Event::Stopped(_) => seen.written = true,
        Event::Ended => seen.complete = true,
        Event::Failed { message, kind } => seen.fail(|| ApiError::of_kind(*kind, message.clone())),
        // Base64 is not text: the tokens of an image are in the usage.
        Event::Image(_) => seen.has_other_output = true,
        Event::Signature(_)
        | Event::RedactedThinking { .. }
        | Event::Chosen(_)
        | Event::ToolCallStarted { .. } => {}
    }
}
