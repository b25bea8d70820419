//! What is known about a response before it arrives, and the choice of how to process it.

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, StatusCode};

use super::{BodyState, MAX_BUFFERED_BYTES, ResponseProcessor};
use crate::bound::media::MediaEstimate;
use crate::canonical::Retained;
use crate::dialects::embeddings::Encoding;
use crate::dialects::{self, EncoderOptions};
use crate::dropped::Dropped;
use crate::endpoint::Endpoint;
use crate::exchange::body_buffer::BodyBuffer;
use crate::exchange::carried_state;
use crate::exchange::forced_call::{CallWatch, WatchingObserver};
use crate::exchange::refusal::{self, DialectPair};
use crate::exchange::stop_sequences::chat::StreamEditor;
use crate::exchange::translation::TranslatedStream;
use crate::framing::Framing;
use crate::framing::bedrock_events::BedrockEvents;
use crate::framing::json_list::JsonList;
use crate::gather::Gather;
use crate::objects::items;
use crate::passthrough::{
    ChoicesObserver, CohereObserver, GeminiObserver, InteractionsObserver, Kind, MediaObserver,
    MessagesObserver, PassthroughStream, ResponsesObserver, StreamObserver, UsageChunk,
};
use crate::peek::Peek;
use crate::stats::ResponseStats;
use crate::wire::Wire;

/// Everything needed to process the response to one `UpstreamRequest`. Cheap to clone. A `Wire` is an API's format.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct ResponseContext {
    pub(super) client: Wire,
    pub(super) upstream: Wire,
    /// The client requested the usage chunk.
    pub(super) wants_usage: bool,
    /// The creation time to use if the upstream reports none, in Unix seconds.
    pub(super) now_s: u64,
    /// The response ID and model to use if the upstream reports none.
    pub(super) id: String,
    pub(super) model: String,
    /// Request data needed to encode the response.
    pub(super) retained: Arc<Retained>,
    /// The embedding encoding that the client requested.
    pub(super) encoding: Encoding,
    /// The input token count from the response headers.
    pub(super) input_tokens: Option<u64>,
    /// The usage of an image or audio request, in case the provider reports none.
    pub(super) estimate: Option<MediaEstimate>,
    /// The client wants the stream as one JSON array.
    pub(super) as_list: bool,
    /// Stream events are aggregated, because the client wants an unstreamed response.
    pub(super) gathers: bool,
    /// A stream was requested from the upstream.
    pub(super) wants_stream: bool,
    /// The client uses Converse, so the body must be buffered and parsed even if it needs no translation here. It is
    /// converted later, when failover is no longer possible, so an unreadable body must be detected now.
    pub(super) is_validated: bool,
    /// No other backend is left to try.
    pub(super) is_last_choice: bool,
}

impl ResponseContext {
    pub(in crate::exchange) fn new(client: Wire, upstream: Wire, wants_usage: bool) -> Self {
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
            is_last_choice: false,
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

    /// Lists carried state that was removed from the request among its dropped fields.
    pub fn record_removed(&mut self, kind: carried_state::Kind) {
        Arc::make_mut(&mut self.retained).dropped.hint(kind.name());
    }

    /// Sets the requested model.
    pub(in crate::exchange) fn with_model(self, model: &str) -> Self {
        Self { model: model.to_owned(), ..self }
    }

    /// Sets the request data needed to encode the response.
    pub(in crate::exchange) fn with_retained(mut self, retained: Retained) -> Self {
        *Arc::make_mut(&mut self.retained) = retained;
        self
    }

    /// Sets the embedding encoding.
    pub(in crate::exchange) fn with_encoding(self, encoding: Encoding) -> Self {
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
    pub(in crate::exchange) fn with_framing(self, peek: &Peek) -> Self {
        Self { as_list: peek.as_list, wants_stream: peek.stream, is_validated: peek.is_adapted, ..self }
    }

    /// Sets whether the upstream's stream is aggregated into one response.
    pub(in crate::exchange) fn with_gathering(self, gathers: bool) -> Self {
        Self { gathers, ..self }
    }

    /// Sets the usage estimate that applies if the provider reports none.
    pub(in crate::exchange) fn with_estimate(self, estimate: Option<MediaEstimate>) -> Self {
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

    /// Says that no other backend is left to try. A client of the upstream's own API then gets the response even if its
    /// finish reason means that generation failed.
    #[must_use]
    pub fn without_fallback(self) -> Self {
        Self { is_last_choice: true, ..self }
    }

    /// Sets the response ID to use if the upstream reports none.
    #[must_use]
    pub fn with_id(self, id: &str) -> Self {
        Self { id: id.to_owned(), ..self }
    }

    /// A processor that only reports `stats`, for a response that the gateway built itself. It accepts no body.
    pub(in crate::exchange) fn local_response(&self, stats: ResponseStats) -> ResponseProcessor {
        let body = BodyState::Collect(BodyBuffer::with_limit(0));
        ResponseProcessor {
            context: self.clone(),
            frames: None,
            list: None,
            stop_editor: None,
            body,
            stats,
            finished: true,
        }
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
        let stream_state = if streaming { self.stream_state() } else { None };
        let body = stream_state.unwrap_or_else(|| self.unstreamed_state());
        // Token counting requests are not billed.
        let free = self.client.endpoint().is_some_and(Endpoint::only_counts);
        let passes_failed_stops = self.is_last_choice && self.is_forwarded();
        let stats =
            ResponseStats { free, passes_failed_stops, estimate: self.estimate, ..ResponseStats::default() };
        let is_stream = matches!(body, BodyState::Stream(_) | BodyState::Translate(_));
        let list = (self.as_list && is_stream).then(JsonList::new);
        let sequences = &self.retained.stop_sequences;
        let is_edited = matches!(body, BodyState::Stream(_)) && !sequences.is_empty();
        let stop_editor = is_edited.then(|| Box::new(StreamEditor::new(sequences.clone())));
        ResponseProcessor {
            context: self.clone(),
            frames: None,
            body,
            list,
            stop_editor,
            stats,
            finished: false,
        }
    }

    /// Converts an upstream's error body to the client's dialect, keeping `status`. JSON in the client's dialect is
    /// returned unchanged, and a body that is not JSON is wrapped.
    #[expect(clippy::missing_panics_doc, reason = "every client format has a dialect")]
    pub fn error(&self, status: StatusCode, body: Bytes, request_id: &str) -> Bytes {
        let client = self.client.dialect().expect("every client format has a dialect");
        let dialects = DialectPair { upstream: self.upstream.dialect(), client };
        refusal::render(dialects, status, body, request_id)
    }

    /// Whether the response needs no translation.
    pub(super) fn is_forwarded(&self) -> bool {
        self.client == self.upstream
    }

    /// Whether the client gets the upstream's own bytes, whatever they say.
    pub(super) fn is_unchanged(&self) -> bool {
        self.is_forwarded()
            && self.retained.stop_sequences.is_empty()
            && self.retained.expected_call.is_none()
    }

    /// The state for a body that is not handled as a stream, which is either passed on or collected.
    fn unstreamed_state(&self) -> BodyState {
        if self.is_unchanged() && !self.is_validated {
            // An audio body contains no usage, so it is not buffered.
            let max_bytes = if self.upstream == Wire::Speech { 0 } else { MAX_BUFFERED_BYTES };
            BodyState::Pass(BodyBuffer::with_limit(max_bytes))
        } else {
            BodyState::Collect(BodyBuffer::with_limit(MAX_BUFFERED_BYTES))
        }
    }

    /// The state for a streamed body. Returns `None` if the format does not support streaming.
    fn stream_state(&self) -> Option<BodyState> {
        if self.gathers {
            return Gather::new(self.upstream).map(|gather| BodyState::Gather(Box::new(gather)));
        }
        if self.is_forwarded() {
            let mut observer = self.observer(self.client)?;
            if let Some(expected) = self.retained.expected_call.clone() {
                let mut decoder = (dialects::codec(self.upstream)?.decoder)();
                decoder.read_searches();
                observer =
                    Box::new(WatchingObserver { inner: observer, decoder, watch: CallWatch::new(expected) });
            }
            return Some(BodyState::Stream(PassthroughStream::new(observer)));
        }
        let retained = Arc::clone(&self.retained);
        let options = EncoderOptions { show_usage: self.wants_usage, created_s: self.now_s, retained };
        let stream = TranslatedStream::new(self.upstream, self.client, &options)?;
        Some(BodyState::Translate(Box::new(stream.with_defaults(&self.id, &self.model))))
    }

    /// The reader that meters a stream in the format `wire`. Returns `None` if the format has no passthrough stream.
    pub(in crate::exchange) fn observer(&self, wire: Wire) -> Option<Box<dyn StreamObserver + Send>> {
        use Wire::{
            AmazonEmbeddings, ChatCompletions, CohereChat, CohereEmbeddings, Compact, Completions, Converse,
            CountContents, CountConverse, CountInvoke, CountTokens, CreateCache, Decisions, Embeddings,
            GenerateContent, GoogleEmbeddings, ImageEdits, ImageGenerations, ImageVariations, InputTokens,
            Interactions, Messages, Moderations, Rerank, Responses, Speech, SystemOne, Tokenize,
            Transcriptions, Translations,
        };
        let usage_chunk = if self.wants_usage { UsageChunk::Shown } else { UsageChunk::Hidden };
        match wire {
            ChatCompletions => Some(Box::new(ChoicesObserver::new(Kind::Chat, usage_chunk))),
            Completions => Some(Box::new(ChoicesObserver::new(Kind::Completions, usage_chunk))),
            Responses => Some(Box::new(ResponsesObserver::default())),
            Messages => Some(Box::new(MessagesObserver::default())),
            GenerateContent => Some(Box::new(GeminiObserver::default())),
            Interactions => Some(Box::new(InteractionsObserver::default())),
            CohereChat => Some(Box::new(CohereObserver::default())),
            ImageGenerations | ImageEdits | Speech | Transcriptions | Translations => {
                Some(Box::new(MediaObserver))
            }
            Embeddings | InputTokens | CountTokens | Tokenize | Rerank | CountContents | Converse
            | CountConverse | CountInvoke | GoogleEmbeddings | AmazonEmbeddings | CohereEmbeddings
            | ImageVariations | SystemOne | Compact | Moderations | CreateCache | Decisions => None,
        }
    }
}
