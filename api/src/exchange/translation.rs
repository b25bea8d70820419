//! Translates a stream by decoding the upstream's events and encoding them in the client's format.
//!
//! A `Wire` is the format of one API's requests and responses.

use std::sync::Arc;

use bytes::Bytes;

use super::forced_call::{self, CallWatch};
use super::stop_sequences::StopFilter;
use super::unquote::Unquoter;
use crate::canonical::{Event, Retained, Stop, StopReason, Usage};
use crate::dialects::{self, EncoderOptions, EventDecoder, EventEncoder};
use crate::error::{ApiError, Malformed};
use crate::framing::sse::Splitter;
use crate::modalities;
use crate::searches;
use crate::stats::ResponseStats;
use crate::usage_reader;
use crate::wire::Wire;

/// The translation state of one stream.
pub(super) struct TranslatedStream {
    upstream: Wire,
    client: Wire,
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
    retained: Arc<Retained>,
    /// Removes the quotes and escapes of a text that the upstream had to generate as a JSON string.
    unquoter: Unquoter,
    stop_filter: StopFilter,
    call_watch: Option<CallWatch>,
}

impl TranslatedStream {
    /// Returns `None` if either format has no codec.
    pub(super) fn new(upstream: Wire, client: Wire, options: &EncoderOptions) -> Option<Self> {
        let mut decoder = (dialects::codec(upstream)?.decoder)();
        if options.retained.has_search {
            decoder.read_searches();
        }
        Some(Self {
            upstream,
            client,
            splitter: Splitter::new(),
            stopped: false,
            decoder,
            encoder: (dialects::codec(client)?.encoder)(options),
            events: Vec::new(),
            id: String::new(),
            model: String::new(),
            retained: Arc::clone(&options.retained),
            unquoter: Unquoter::default(),
            stop_filter: StopFilter::default(),
            call_watch: options.retained.expected_call.clone().map(CallWatch::new),
        })
    }

    /// Sets the response ID and model to use if the upstream reports none.
    pub(super) fn with_defaults(self, id: &str, model: &str) -> Self {
        Self { id: id.to_owned(), model: model.to_owned(), ..self }
    }

    pub(super) fn feed(
        &mut self,
        chunk: &Bytes,
        stats: &mut ResponseStats,
        out: &mut Vec<Bytes>,
    ) -> Result<(), Malformed> {
        // Translated events are rarely more than twice as long.
        let mut text = Vec::with_capacity(2 * chunk.len());
        let read = self.read(chunk, stats, &mut text);
        if !text.is_empty() {
            out.push(Bytes::from(text));
        }
        read
    }

    /// Handles the end of the upstream's body.
    pub(super) fn finish(
        &mut self,
        stats: &mut ResponseStats,
        out: &mut Vec<Bytes>,
    ) -> Result<(), Malformed> {
        // Terminate a last event that lacks its blank line. An event that was cut short fails to parse.
        let last_event = self.feed(&Bytes::from_static(b"\n\n"), stats, out);
        if stats.complete || stats.failed {
            return Ok(());
        }
        // A failure to parse matters only if the stream has not already ended.
        last_event?;
        if self.stopped && self.is_end_optional() {
            let end = self.require_call(Event::Ended, stats);
            out.push(self.write(end));
            stats.complete = true;
            return Ok(());
        }
        Err(Malformed::new("the upstream ended its stream before its last event"))
    }

    /// Encodes the events that end the response with a max-tokens stop reason.
    pub(super) fn truncate(&mut self, usage: &Usage) -> Bytes {
        let stop = Stop { reason: StopReason::MaxTokens, sequence: None };
        self.write([Event::Usage(*usage), Event::Stopped(stop), Event::Ended])
    }

    /// Encodes an error event for the client.
    pub(super) fn fail(&mut self, error: &ApiError) -> Bytes {
        self.write([Event::Failed(error.clone())])
    }

    /// Whether the terminal event is optional. Some OpenAI-compatible servers omit `[DONE]`, and Google has no terminal
    /// event.
    fn is_end_optional(&self) -> bool {
        // After Bedrock's `messageStop`, only the usage metadata can be missing.
        matches!(self.upstream, Wire::ChatCompletions | Wire::GenerateContent | Wire::Converse)
    }

    fn write(&mut self, events: impl IntoIterator<Item = Event>) -> Bytes {
        let mut text = Vec::new();
        for event in events {
            self.encode(event, &mut text);
        }
        Bytes::from(text)
    }

    /// Encodes an event for the client, unless it follows a stop sequence that the gateway applies.
    fn encode(&mut self, event: Event, text: &mut Vec<u8>) {
        let sequences = &self.retained.stop_sequences;
        if sequences.is_empty() {
            self.encoder.encode(&event, text);
        } else {
            self.stop_filter.push(sequences, event, &mut |event| self.encoder.encode(event, text));
        }
    }

    /// Decodes the complete events in `chunk`, meters them in `stats`, and appends their translation to `text`.
    fn read(&mut self, chunk: &[u8], stats: &mut ResponseStats, text: &mut Vec<u8>) -> Result<(), Malformed> {
        let mut at = 0;
        // Ignore everything after the terminal event or an error event.
        while !stats.complete
            && !stats.failed
            && let Some(event) = self.splitter.next(chunk, &mut at)?
        {
            if event.data.is_empty() {
                continue;
            }
            // The decoded events lack some billing details, so these are read from the upstream's own event: searches,
            // audio and image tokens, and the rest of the usage, such as the service tier.
            searches::record(self.upstream, &event.data, &mut stats.searches);
            modalities::record(self.upstream, &event.data, &mut stats.modalities);
            usage_reader::record_if_present(self.upstream, &event.data, stats);
            self.decoder.decode(event.name, &event.data, &mut self.events)?;
            let output_bytes_before = stats.output_bytes;
            // The buffer is moved out, so that encoding can borrow `self`.
            let mut events = std::mem::take(&mut self.events);
            let usage_before = stats.usage;
            for event in events.drain(..) {
                self.stopped |= matches!(event, Event::Stopped(_));
                record_event(&event, stats);
                let Some(mut event) = self.require_call(event, stats) else { continue };
                self.adapt_for_client(&mut event);
                self.encode(event, text);
            }
            self.events = events;
            stats.record_usage_of_failure(usage_before);
            // An upstream event counts as output if `record_event` added to `output_bytes` for it.
            stats.output_events += u64::from(stats.output_bytes > output_bytes_before);
        }
        Ok(())
    }

    /// Turns the end of a response that lacks its forced call into a failure. That waits for the terminal event, so that
    /// the usage is still read.
    fn require_call(&mut self, event: Event, stats: &mut ResponseStats) -> Option<Event> {
        let Some(watch) = &mut self.call_watch else { return Some(event) };
        watch.observe(&event);
        if watch.is_missing && event == Event::Ended {
            stats.fail(forced_call::missing_call);
            return Some(Event::Failed(forced_call::missing_call()));
        }
        let is_false_end = watch.is_missing && matches!(event, Event::Stopped(_));
        (!is_false_end).then_some(event)
    }

    /// Fills in what the upstream omitted, undoes the adaptations of the request, and rewords errors for the client.
    fn adapt_for_client(&mut self, event: &mut Event) {
        if let Event::Started { id, model, usage, .. } = event {
            set_if_empty(id, &self.id);
            set_if_empty(model, &self.model);
            // Clients that display context usage read it from the first event. If the upstream reports none there, the
            // gateway's estimate of the input is sent. It is not metered.
            let input = self.retained.input_tokens;
            usage.get_or_insert(Usage { input, total: input, ..Usage::default() });
        }
        if self.retained.is_text_quoted
            && let Event::Text(text) = event
        {
            self.unquoter.decode(text);
        }
        // A tool that was renamed for the upstream gets the client's name back.
        if let Event::ToolCallStarted { name, .. } = event {
            self.retained.restore_tool_name(name);
        }
        if let Event::Failed(error) = event
            && let Some(dialect) = self.client.dialect()
        {
            *error = error.clone().for_dialect(dialect);
        }
    }
}

fn set_if_empty(value: &mut String, default: &str) {
    if value.is_empty() {
        default.clone_into(value);
    }
}

fn record_event(event: &Event, stats: &mut ResponseStats) {
    match event {
        Event::Started { model, usage, .. } => {
            stats.record_model(model);
            stats.usage = usage.or(stats.usage);
        }
        Event::Text(text) | Event::Thinking(text) | Event::ToolCallArguments { text, .. } => {
            stats.output_bytes += text.len() as u64;
        }
        Event::Usage(usage) => stats.usage = Some(*usage),
        Event::Stopped(_) => stats.stopped = true,
        Event::Ended => stats.complete = true,
        Event::Failed(error) => stats.fail(|| error.clone()),
        // Base64 is not text: the tokens of an image are in the usage.
        Event::Image(_) | Event::Search(_) => stats.has_other_output = true,
        Event::Signature(_)
        | Event::RedactedThinking { .. }
        | Event::Logprobs(_)
        | Event::Citation(_)
        | Event::Extras(_)
        | Event::ToolCallStarted { .. } => {}
    }
}
