//! Processes an upstream response chunk by chunk, and ends it on success, failure or truncation.

mod collected;

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, StatusCode};

use super::body_buffer::BodyBuffer;
use super::client_stream::ClientStream;
use super::refusal::{self, DialectPair};
use super::translation::TranslatedStream;
use crate::bound::media::MediaEstimate;
use crate::canonical::StopReason;
use crate::canonical::{Retained, Usage};
use crate::dialects::EncoderOptions;
use crate::dialects::embeddings::Encoding;
use crate::dropped::Dropped;
use crate::endpoint::Endpoint;
use crate::error::{ApiError, Malformed};
use crate::framing::Framing;
use crate::framing::bedrock_events::BedrockEvents;
use crate::framing::json_list::JsonList;
use crate::gather::Gather;
use crate::objects::items;
use crate::passthrough::{
    ChoicesObserver, CohereObserver, GeminiObserver, Kind, MediaObserver, MessagesObserver,
    PassthroughStream, ResponsesObserver, StreamObserver, UsageChunk, head_tail, unstreamed,
};
use crate::peek::Peek;
use crate::stats::ResponseStats;
use crate::wire::Wire;

/// The max size of an unstreamed response that is buffered for parsing.
const MAX_BUFFERED_BYTES: usize = 64 * 1024 * 1024;

/// Everything needed to process the response to one `UpstreamRequest`. Cheap to clone. A `Wire` is an API's format.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct ResponseContext {
    client: Wire,
    upstream: Wire,
    /// The client requested the usage chunk.
    wants_usage: bool,
    /// The creation time to use if the upstream reports none, in Unix seconds.
    now_s: u64,
    /// The response ID and model to use if the upstream reports none.
    id: String,
    model: String,
    /// Request data needed to encode the response.
    retained: Arc<Retained>,
    /// The embedding encoding that the client requested.
    encoding: Encoding,
    /// The input token count from the response headers.
    input_tokens: Option<u64>,
    /// The usage of an image or audio request, in case the provider reports none.
    estimate: Option<MediaEstimate>,
    /// The client wants the stream as one JSON array.
    as_list: bool,
    /// Stream events are aggregated, because the client wants an unstreamed response.
    gathers: bool,
    /// A stream was requested from the upstream.
    wants_stream: bool,
    /// The client uses Converse, so the body must be buffered and parsed even if it needs no translation here. It is
    /// converted later, when failover is no longer possible, so an unreadable body must be detected now.
    is_validated: bool,
}

/// How a response is delivered to the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The body is forwarded unchanged and keeps its length.
    Pass,
    /// The body is buffered and translated when it is complete.
    Collect,
    /// Stream events are metered and aggregated into one body, which can be truncated.
    Gather,
    /// Events are forwarded as they arrive.
    Stream,
}

/// Meters and, if needed, translates one response on its way to the client.
pub struct ResponseProcessor {
    context: ResponseContext,
    /// Converts Bedrock's binary frames to server-sent events first.
    frames: Option<BedrockEvents>,
    body: BodyState,
    /// Encodes the output as a JSON array, if the client requested that.
    list: Option<JsonList>,
    stats: ResponseStats,
    /// The response to the client has ended, so nothing more may be sent.
    finished: bool,
}

/// The state for each [`Mode`]. `Mode::Stream` is `Stream` if the client uses the upstream's format, else `Translate`.
enum BodyState {
    Pass(BodyBuffer),
    Collect(BodyBuffer),
    Gather(Box<Gather>),
    Stream(PassthroughStream),
    Translate(Box<TranslatedStream>),
}

impl ResponseContext {
    pub(super) fn new(client: Wire, upstream: Wire, wants_usage: bool) -> Self {
        Self {
            client,
            upstream,
            wants_usage,
            now_s: 0,
            id: String::new(),
            model: String::new(),
            retained: Arc::default(),
            encoding: Encoding::default(),
            input_tokens: None,
            estimate: None,
            as_list: false,
            gathers: false,
            wants_stream: false,
            is_validated: false,
        }
    }

    /// Whether a stream was requested. Some upstreams still send an unstreamed response.
    pub fn wants_stream(&self) -> bool {
        self.wants_stream
    }

    /// The request fields that the translation dropped.
    pub fn dropped(&self) -> &Dropped {
        &self.retained.dropped
    }

    /// Sets the requested model.
    pub(super) fn with_model(self, model: &str) -> Self {
        Self { model: model.to_owned(), ..self }
    }

    /// Sets the request data needed to encode the response.
    pub(super) fn with_retained(mut self, retained: Retained) -> Self {
        *Arc::make_mut(&mut self.retained) = retained;
        self
    }

    /// Sets the embedding encoding.
    pub(super) fn with_encoding(self, encoding: Encoding) -> Self {
        Self { encoding, ..self }
    }

    /// Reads the response headers. For some models, Bedrock reports input tokens only there.
    #[must_use]
    pub fn with_headers(self, headers: &HeaderMap) -> Self {
        static COUNT: HeaderName = HeaderName::from_static("x-amzn-bedrock-input-token-count");
        let count = headers.get(&COUNT).and_then(|count| count.to_str().ok());
        Self { input_tokens: count.and_then(|count| count.parse().ok()), ..self }
    }

    /// Copies from `peek` whether the upstream streams, the client's stream format, and whether it uses Converse.
    pub(super) fn with_framing(self, peek: &Peek) -> Self {
        Self { as_list: peek.as_list, wants_stream: peek.stream, is_validated: peek.is_adapted, ..self }
    }

    /// Sets whether the upstream's stream is aggregated into one response.
    pub(super) fn with_gathering(self, gathers: bool) -> Self {
        Self { gathers, ..self }
    }

    /// Sets the usage estimate that applies if the provider reports none.
    pub(super) fn with_estimate(self, estimate: Option<MediaEstimate>) -> Self {
        Self { estimate, ..self }
    }

    /// Sets the creation time, in Unix seconds, to use if the upstream reports none.
    #[must_use]
    pub fn with_time(self, now_s: u64) -> Self {
        Self { now_s, ..self }
    }

    /// Like `with_time`, but a translated response can also report when it was completed.
    #[must_use]
    pub fn with_clock(mut self, now_s: fn() -> u64) -> Self {
        Arc::make_mut(&mut self.retained).clock = Some(now_s);
        self.with_time(now_s())
    }

    /// Puts `node` into the IDs of translated Responses items, so that they can be found later. Call after `with_id`.
    #[must_use]
    pub fn with_node(mut self, node: u64) -> Self {
        if self.client == Wire::Responses && self.upstream != self.client {
            Arc::make_mut(&mut self.retained).item_id_stem = Some(items::id_stem(node, &self.id));
        }
        self
    }

    /// Sets the response ID to use if the upstream reports none.
    #[must_use]
    pub fn with_id(self, id: &str) -> Self {
        Self { id: id.to_owned(), ..self }
    }

    /// A processor that only reports `stats`, for a response that the gateway built itself. It accepts no body.
    pub(super) fn local_response(&self, stats: ResponseStats) -> ResponseProcessor {
        let body = BodyState::Collect(BodyBuffer::with_limit(0));
        ResponseProcessor { context: self.clone(), frames: None, list: None, body, stats, finished: true }
    }

    /// Starts processing a successful response with this content type.
    pub fn begin_as(&self, content_type: &str) -> ResponseProcessor {
        match Framing::of(content_type) {
            None => self.begin(false),
            Some(Framing::ServerSentEvents) => self.begin(true),
            Some(Framing::AwsEventStream) => {
                ResponseProcessor { frames: Some(BedrockEvents::default()), ..self.begin(true) }
            }
        }
    }

    /// Starts processing a successful response. `streaming` means that its content type is `text/event-stream`.
    pub fn begin(&self, streaming: bool) -> ResponseProcessor {
        // `None` means that the body is not handled as a stream, so it is passed on or collected.
        let body = match streaming {
            true if self.gathers => {
                Gather::new(self.upstream).map(|gather| BodyState::Gather(Box::new(gather)))
            }
            true => self.stream(),
            false => None,
        };
        let body = body.unwrap_or_else(|| {
            if self.client == self.upstream && !self.is_validated {
                // An audio body contains no usage, so it is not buffered.
                let max_bytes = if self.upstream == Wire::Speech { 0 } else { MAX_BUFFERED_BYTES };
                BodyState::Pass(BodyBuffer::with_limit(max_bytes))
            } else {
                BodyState::Collect(BodyBuffer::with_limit(MAX_BUFFERED_BYTES))
            }
        });
        // Token counting requests are not billed.
        let free = self.client.endpoint().is_some_and(Endpoint::only_counts);
        let stats = ResponseStats { free, estimate: self.estimate, ..ResponseStats::default() };
        let is_stream = matches!(body, BodyState::Stream(_) | BodyState::Translate(_));
        let list = (self.as_list && is_stream).then(JsonList::new);
        ResponseProcessor { context: self.clone(), frames: None, body, list, stats, finished: false }
    }

    /// Converts an upstream's error body to the client's dialect, keeping `status`. JSON in the client's dialect is
    /// returned unchanged, and a body that is not JSON is wrapped.
    #[expect(clippy::missing_panics_doc, reason = "every client format has a dialect")]
    pub fn error(&self, status: StatusCode, body: Bytes, request_id: &str) -> Bytes {
        let client = self.client.dialect().expect("every client format has a dialect");
        let dialects = DialectPair { upstream: self.upstream.dialect(), client };
        refusal::render(dialects, status, body, request_id)
    }

    /// Returns `None` if the format does not support streaming.
    fn stream(&self) -> Option<BodyState> {
        if self.client == self.upstream {
            return Some(BodyState::Stream(PassthroughStream::new(self.observer(self.client)?)));
        }
        let retained = Arc::clone(&self.retained);
        let options = EncoderOptions { show_usage: self.wants_usage, created_s: self.now_s, retained };
        let stream = TranslatedStream::new(self.upstream, self.client, &options)?;
        Some(BodyState::Translate(Box::new(stream.with_defaults(&self.id, &self.model))))
    }

    /// The reader that meters a stream in the format `wire`. Returns `None` if the format has no passthrough stream.
    pub(super) fn observer(&self, wire: Wire) -> Option<Box<dyn StreamObserver + Send>> {
        use Wire::{
            AmazonEmbeddings, ChatCompletions, CohereChat, CohereEmbeddings, Compact, Completions, Converse,
            CountContents, CountConverse, CountInvoke, CountTokens, CreateCache, Embeddings, GenerateContent,
            GoogleEmbeddings, ImageEdits, ImageGenerations, ImageVariations, InputTokens, Messages,
            Moderations, Rerank, Responses, Speech, SystemOne, Tokenize, Transcriptions, Translations,
        };
        let usage_chunk = if self.wants_usage { UsageChunk::Shown } else { UsageChunk::Hidden };
        match wire {
            ChatCompletions => Some(Box::new(ChoicesObserver::new(Kind::Chat, usage_chunk))),
            Completions => Some(Box::new(ChoicesObserver::new(Kind::Completions, usage_chunk))),
            Responses => Some(Box::new(ResponsesObserver::default())),
            Messages => Some(Box::new(MessagesObserver::default())),
            GenerateContent => Some(Box::new(GeminiObserver::default())),
            CohereChat => Some(Box::new(CohereObserver::default())),
            ImageGenerations | ImageEdits | Speech | Transcriptions | Translations => {
                Some(Box::new(MediaObserver))
            }
            Embeddings | InputTokens | CountTokens | Tokenize | Rerank | CountContents | Converse
            | CountConverse | CountInvoke | GoogleEmbeddings | AmazonEmbeddings | CohereEmbeddings
            | ImageVariations | SystemOne | Compact | Moderations | CreateCache => None,
        }
    }
}

/// Like [`whole_response_stats`], for a stored response of the Responses API. `None` if it has no response ID.
pub fn stored_response_stats(body: &Bytes) -> Option<ResponseStats> {
    whole_response_stats(Endpoint::Responses, body).filter(|stats| stats.response_id.is_some())
}

/// Reads the usage of an unstreamed response, such as one of a batch. Without usage, it counts as incomplete.
pub fn whole_response_stats(endpoint: Endpoint, body: &Bytes) -> Option<ResponseStats> {
    let mut processor = ResponseContext::new(Wire::of(endpoint), Wire::of(endpoint), false).begin(false);
    processor.feed(body.clone(), &mut Vec::new()).and_then(|()| processor.finish(&mut Vec::new())).ok()?;
    let stats = processor.stats().clone();
    Some(ResponseStats { complete: stats.usage.is_some(), ..stats })
}

impl ResponseProcessor {
    /// How this response is delivered. The mode never changes.
    pub fn mode(&self) -> Mode {
        match self.body {
            BodyState::Pass(_) => Mode::Pass,
            BodyState::Collect(_) => Mode::Collect,
            BodyState::Gather(_) => Mode::Gather,
            BodyState::Stream(_) | BodyState::Translate(_) => Mode::Stream,
        }
    }

    /// The content type for the client, or `None` to keep the upstream's.
    pub fn content_type(&self) -> Option<&'static str> {
        match self.mode() {
            Mode::Pass | Mode::Collect => None,
            Mode::Gather => Some("application/json"),
            Mode::Stream => self.client_stream().map(ClientStream::content_type),
        }
    }

    /// The format of the client's stream. None unless the response is streamed.
    pub fn client_stream(&self) -> Option<ClientStream> {
        let stream = ClientStream { wire: self.context.client, as_list: self.context.as_list };
        (self.mode() == Mode::Stream).then_some(stream)
    }

    /// Processes a chunk with arbitrary boundaries and pushes the output for the client. If the upstream's data is
    /// malformed, returns an error, after which the caller must call `fail`.
    pub fn feed(&mut self, chunk: Bytes, out: &mut Vec<Bytes>) -> Result<(), Malformed> {
        self.write_framed(out, |processor, out| processor.feed_events(chunk, out))
    }

    /// Handles the end of the upstream's body. If a stream lacks its terminal event, returns an error, after which the
    /// caller must call `fail`.
    pub fn finish(&mut self, out: &mut Vec<Bytes>) -> Result<(), Malformed> {
        self.write_framed(out, Self::finish_events)?;
        self.close(out);
        Ok(())
    }

    /// Ends a started stream with an error event in the client's protocol. Pushes nothing if the stream has already
    /// ended or the response is not streamed. For an unstreamed response, the caller must use `ApiError::render` if
    /// nothing has been sent, or else abort the partly sent body.
    pub fn fail(&mut self, error: &ApiError, request_id: &str, out: &mut Vec<Bytes>) {
        self.end_early(out, |processor, out| processor.fail_events(error, request_id, out));
    }

    /// Ends a started stream early because its budget is exhausted. Sends finish reason `length` or the dialect's
    /// equivalent, and a usage event if the client requested one.
    pub fn truncate(&mut self, usage: &Usage, out: &mut Vec<Bytes>) {
        self.end_early(out, |processor, out| processor.truncate_events(usage, out));
    }

    /// The request fields that the translation dropped.
    pub fn dropped(&self) -> &Dropped {
        self.context.dropped()
    }

    /// Usage and progress of the response so far.
    pub fn stats(&self) -> &ResponseStats {
        &self.stats
    }

    /// Writes the events from `write`, unless the response has already ended. Closes the JSON array in either case.
    fn end_early(&mut self, out: &mut Vec<Bytes>, write: impl FnOnce(&mut Self, &mut Vec<Bytes>)) {
        let is_open = !(self.finished || self.stats.complete || self.stats.failed);
        self.finished = true;
        let _cannot_fail = self.write_framed(out, |processor, out| {
            if is_open {
                write(processor, out);
            }
            Ok(())
        });
        self.close(out);
    }

    /// Calls `write` and converts its events to JSON array elements if the client requested that format.
    fn write_framed(
        &mut self,
        out: &mut Vec<Bytes>,
        write: impl FnOnce(&mut Self, &mut Vec<Bytes>) -> Result<(), Malformed>,
    ) -> Result<(), Malformed> {
        if self.list.is_none() {
            return write(self, out);
        }
        let mut events = Vec::new();
        let written = write(self, &mut events);
        let converted = self.list.as_mut().map_or(Ok(()), |list| list.extend(&events, out));
        written.and(converted)
    }

    /// Closes the JSON array, if the client requested one.
    fn close(&mut self, out: &mut Vec<Bytes>) {
        if let Some(list) = &mut self.list {
            list.close(out);
        }
    }

    /// Passes a chunk to `feed_body`, after converting Bedrock's binary frames if the upstream sends those.
    fn feed_events(&mut self, chunk: Bytes, out: &mut Vec<Bytes>) -> Result<(), Malformed> {
        if self.finished {
            return Ok(());
        }
        let Some(frames) = &mut self.frames else {
            return self.feed_body(chunk, out);
        };
        let mut events = Vec::new();
        let decoded = frames.feed(&chunk, &mut events);
        if !events.is_empty() {
            self.feed_body(Bytes::from(events), out)?;
        }
        // Framing errors after the terminal event do not affect the client.
        if self.stats.complete || self.stats.failed { Ok(()) } else { decoded }
    }

    fn feed_body(&mut self, chunk: Bytes, out: &mut Vec<Bytes>) -> Result<(), Malformed> {
        match &mut self.body {
            BodyState::Pass(buffer) => {
                buffer.push(&chunk);
                out.push(chunk);
                Ok(())
            }
            BodyState::Collect(buffer) => {
                buffer.push(&chunk);
                if buffer.is_over_limit() { Err(too_large()) } else { Ok(()) }
            }
            BodyState::Gather(gather) => gather.feed(&chunk, &mut self.stats),
            BodyState::Stream(stream) => stream.feed(&chunk, &mut self.stats, out),
            BodyState::Translate(stream) => stream.feed(&chunk, &mut self.stats, out),
        }
    }

    fn finish_events(&mut self, out: &mut Vec<Bytes>) -> Result<(), Malformed> {
        if self.finished {
            return Ok(());
        }
        if let Some(frames) = self.frames.as_ref().filter(|_| !self.stats.complete && !self.stats.failed) {
            frames.finish()?;
        }
        match &mut self.body {
            BodyState::Pass(buffer) => match buffer.take() {
                Some(body) => unstreamed::record(self.context.client, &body, &mut self.stats)?,
                // The body was too large to keep, so its usage is read from its last bytes.
                None => head_tail::record_tail(self.context.client, &buffer.tail(), &mut self.stats),
            },
            BodyState::Collect(buffer) => {
                let body = buffer.take().ok_or_else(too_large)?;
                out.push(self.context.translate(&body, &mut self.stats)?);
            }
            BodyState::Gather(gather) => {
                let body = gather.finish(&mut self.stats)?;
                out.push(self.context.translate_gathered(body)?);
            }
            BodyState::Stream(stream) => stream.finish(&mut self.stats, out)?,
            BodyState::Translate(stream) => stream.finish(&mut self.stats, out)?,
        }
        self.finished = true;
        Ok(())
    }

    fn fail_events(&mut self, error: &ApiError, request_id: &str, out: &mut Vec<Bytes>) {
        let event = match &mut self.body {
            BodyState::Pass(_) | BodyState::Collect(_) | BodyState::Gather(_) => None,
            BodyState::Stream(stream) => Some(stream.observer().error(error, request_id)),
            // Responses API events have sequence numbers, which the encoder tracks.
            BodyState::Translate(stream) if self.context.client == Wire::Responses => {
                Some(stream.fail(error))
            }
            BodyState::Translate(_) => {
                self.context.observer(self.context.client).map(|observer| observer.error(error, request_id))
            }
        };
        out.extend(event);
    }

    fn truncate_events(&mut self, usage: &Usage, out: &mut Vec<Bytes>) {
        match &mut self.body {
            BodyState::Pass(_) | BodyState::Collect(_) => {}
            BodyState::Gather(gather) => {
                let truncated =
                    gather.truncate(usage, &mut self.stats).and_then(|()| gather.finish(&mut self.stats));
                // The provider's final usage has not arrived, so the response must not count as complete.
                self.stats.complete = false;
                out.extend(truncated.and_then(|body| self.context.translate_gathered(body)).ok());
            }
            BodyState::Stream(stream) => {
                out.push(stream.observer().truncation_events(usage, StopReason::MaxTokens, &self.stats));
            }
            BodyState::Translate(stream) => out.push(stream.truncate(usage)),
        }
    }
}

fn too_large() -> Malformed {
    Malformed::new(format!("the upstream's response exceeds the limit of {MAX_BUFFERED_BYTES} bytes"))
}
