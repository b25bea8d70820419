//! Processes an upstream response chunk by chunk, and ends it on success, failure or truncation.

mod collected;

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, StatusCode};

use super::client_stream::ClientStream;
use super::kept::Kept;
use super::refusal::{self, Between};
use super::translation::TranslatedStream;
use crate::bound::media::Likely;
use crate::canonical::{Echo, Usage};
use crate::dialects::EncoderOptions;
use crate::dialects::embeddings::Encoding;
use crate::endpoint::Endpoint;
use crate::error::{ApiError, Malformed};
use crate::framing::Framing;
use crate::framing::bedrock_events::BedrockEvents;
use crate::framing::json_list::JsonList;
use crate::gather::Gather;
use crate::passthrough::{
    Kind, PassStream, UsageChunk, Watch, WatchChoices, WatchCohere, WatchGenerated, WatchMedia,
    WatchMessages, WatchResponses, ends, whole,
};
use crate::peek::Peek;
use crate::seen::Seen;
use crate::wire::Wire;

/// The max size of an unstreamed response that is buffered for parsing.
const KEPT_LIMIT_BYTES: usize = 64 * 1024 * 1024;

/// Everything needed to process the response to one `UpstreamRequest`. Cheap to clone.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct Replies {
    client: Wire,
    upstream: Wire,
    asks_usage: bool,
    now_s: u64,
    /// The response ID and model to use if the upstream reports none.
    id: String,
    model: String,
    /// Request data needed to encode the response.
    echo: Arc<Echo>,
    /// The embedding encoding that the client requested.
    encoding: Encoding,
    /// The input token count from the response headers.
    input_tokens: Option<u64>,
    likely: Option<Likely>,
    as_list: bool,
    /// Stream events are aggregated, because the client wants an unstreamed response.
    gathers: bool,
    /// A stream was requested from the upstream.
    wants_stream: bool,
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
pub struct Reply {
    replies: Replies,
    /// Converts Bedrock's binary frames to server-sent events first.
    frames: Option<BedrockEvents>,
    body: Body,
    /// Encodes the output as a JSON array, if the client requested that.
    list: Option<JsonList>,
    seen: Seen,
    /// The response to the client has ended, so nothing more may be sent.
    over: bool,
}

enum Body {
    Pass(Kept),
    Collect(Kept),
    Gather(Box<Gather>),
    Stream(PassStream),
    Translate(Box<TranslatedStream>),
}

impl Replies {
    pub(super) fn new(client: Wire, upstream: Wire, asks_usage: bool) -> Self {
        Self {
            client,
            upstream,
            asks_usage,
            now_s: 0,
            id: String::new(),
            model: String::new(),
            echo: Arc::default(),
            encoding: Encoding::default(),
            input_tokens: None,
            likely: None,
            as_list: false,
            gathers: false,
            wants_stream: false,
        }
    }

    /// Whether a stream was requested. Some upstreams still send an unstreamed response.
    pub fn wants_stream(&self) -> bool {
        self.wants_stream
    }

    /// Sets the requested model.
    pub(super) fn by(self, model: &str) -> Self {
        Self { model: model.to_owned(), ..self }
    }

    /// Sets the request data needed to encode the response.
    pub(super) fn echoing(self, echo: Echo) -> Self {
        Self { echo: Arc::new(echo), ..self }
    }

    /// Sets the embedding encoding.
    pub(super) fn vectors_as(self, encoding: Encoding) -> Self {
        Self { encoding, ..self }
    }

    /// Reads the response headers. For some models, Bedrock reports input tokens only there.
    #[must_use]
    pub fn headed(self, headers: &HeaderMap) -> Self {
        let count = headers.get("x-amzn-bedrock-input-token-count").and_then(|count| count.to_str().ok());
        Self { input_tokens: count.and_then(|count| count.parse().ok()), ..self }
    }

    /// Sets whether the upstream streams, and the client's stream format.
    pub(super) fn framed(self, peek: &Peek) -> Self {
        Self { as_list: peek.as_list, wants_stream: peek.stream, ..self }
    }

    /// Sets whether the upstream's stream is aggregated into one response.
    pub(super) fn gathering(self, gathers: bool) -> Self {
        Self { gathers, ..self }
    }

    /// Sets the usage estimate that applies if the provider reports none.
    pub(super) fn likely(self, likely: Option<Likely>) -> Self {
        Self { likely, ..self }
    }

    /// Sets the creation time, in Unix seconds, to use if the upstream reports none.
    #[must_use]
    pub fn at(self, now_s: u64) -> Self {
        Self { now_s, ..self }
    }

    /// Sets the response ID to use if the upstream reports none.
    #[must_use]
    pub fn named(self, id: &str) -> Self {
        Self { id: id.to_owned(), ..self }
    }

    /// A finished processor for a response that the gateway built itself.
    pub(super) fn made(&self, seen: Seen) -> Reply {
        let body = Body::Collect(Kept::up_to(0));
        Reply { replies: self.clone(), frames: None, list: None, body, seen, over: true }
    }

    /// Starts processing a successful response with this content type.
    pub fn begin_as(&self, content_type: &str) -> Reply {
        match Framing::of(content_type) {
            None => self.begin(false),
            Some(Framing::ServerSentEvents) => self.begin(true),
            Some(Framing::AwsEventStream) => {
                Reply { frames: Some(BedrockEvents::default()), ..self.begin(true) }
            }
        }
    }

    /// Starts processing a successful response. `streaming` means that its content type is `text/event-stream`.
    pub fn begin(&self, streaming: bool) -> Reply {
        let body = match streaming {
            true if self.gathers => Gather::new(self.upstream).map(|gather| Body::Gather(Box::new(gather))),
            true => self.stream(),
            false => None,
        };
        let body = body.unwrap_or_else(|| {
            if self.client == self.upstream {
                // An audio body contains no usage, so it is not buffered.
                let most = if self.upstream == Wire::Speech { 0 } else { KEPT_LIMIT_BYTES };
                Body::Pass(Kept::up_to(most))
            } else {
                Body::Collect(Kept::up_to(KEPT_LIMIT_BYTES))
            }
        });
        let free = self.client.endpoint().is_some_and(Endpoint::only_counts);
        let seen = Seen { free, likely: self.likely, ..Seen::default() };
        let is_stream = matches!(body, Body::Stream(_) | Body::Translate(_));
        let list = (self.as_list && is_stream).then(JsonList::new);
        Reply { replies: self.clone(), frames: None, body, list, seen, over: false }
    }

    /// Converts an upstream's error body to the client's dialect, keeping `status`. JSON in the client's dialect is
    /// returned unchanged, and a body that is not JSON is wrapped.
    #[expect(clippy::missing_panics_doc, reason = "every client format has a dialect")]
    pub fn error(&self, status: StatusCode, body: Bytes, request_id: &str) -> Bytes {
        let client = self.client.dialect().expect("every client format has a dialect");
        let between = Between { upstream: self.upstream.dialect(), client };
        refusal::render(between, status, body, request_id)
    }

    /// Returns `None` if the format does not support streaming.
    fn stream(&self) -> Option<Body> {
        if self.client == self.upstream {
            return Some(Body::Stream(PassStream::new(self.watch(self.client)?)));
        }
        let echo = Arc::clone(&self.echo);
        let options = EncoderOptions { show_usage: self.asks_usage, created_s: self.now_s, echo };
        let stream = TranslatedStream::new(self.upstream, self.client, &options)?;
        Some(Body::Translate(Box::new(stream.named(&self.id, &self.model))))
    }

    fn watch(&self, wire: Wire) -> Option<Box<dyn Watch + Send>> {
        let usage_chunk = if self.asks_usage { UsageChunk::Shown } else { UsageChunk::Hidden };
        match wire {
            Wire::ChatCompletions => Some(Box::new(WatchChoices::new(Kind::Chat, usage_chunk))),
            Wire::Completions => Some(Box::new(WatchChoices::new(Kind::Completions, usage_chunk))),
            Wire::Responses => Some(Box::new(WatchResponses::default())),
            Wire::Messages => Some(Box::new(WatchMessages::default())),
            Wire::GenerateContent => Some(Box::new(WatchGenerated::default())),
            Wire::CohereChat => Some(Box::new(WatchCohere::default())),
            Wire::ImageGenerations
            | Wire::ImageEdits
            | Wire::Speech
            | Wire::Transcriptions
            | Wire::Translations => Some(Box::new(WatchMedia)),
            Wire::Embeddings
            | Wire::InputTokens
            | Wire::CountTokens
            | Wire::Tokenize
            | Wire::Rerank
            | Wire::CountContents
            | Wire::Converse
            | Wire::CountConverse
            | Wire::CountInvoke
            | Wire::GoogleEmbeddings
            | Wire::AmazonEmbeddings
            | Wire::CohereEmbeddings
            | Wire::ImageVariations
            | Wire::SystemOne => None,
        }
    }
}

impl Reply {
    /// How this response is delivered. The mode never changes.
    pub fn mode(&self) -> Mode {
        match self.body {
            Body::Pass(_) => Mode::Pass,
            Body::Collect(_) => Mode::Collect,
            Body::Gather(_) => Mode::Gather,
            Body::Stream(_) | Body::Translate(_) => Mode::Stream,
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
        let stream = ClientStream { wire: self.replies.client, as_list: self.replies.as_list };
        (self.mode() == Mode::Stream).then_some(stream)
    }

    /// Processes a chunk with arbitrary boundaries and pushes the output for the client. If the upstream's data is
    /// malformed, returns an error, after which the caller must call `fail`.
    pub fn feed(&mut self, chunk: Bytes, out: &mut Vec<Bytes>) -> Result<(), Malformed> {
        self.listed(out, |reply, out| reply.feed_events(chunk, out))
    }

    /// Handles the end of the upstream's body. If a stream lacks its terminal event, returns an error, after which the
    /// caller must call `fail`.
    pub fn finish(&mut self, out: &mut Vec<Bytes>) -> Result<(), Malformed> {
        self.listed(out, Self::finish_events)?;
        self.close(out);
        Ok(())
    }

    /// Ends a started stream with an error event in the client's protocol. Pushes nothing if the stream has already
    /// ended or the response is not streamed. In that case, use `ApiError::render` if nothing has been sent, and abort
    /// a partly sent body.
    pub fn fail(&mut self, error: &ApiError, request_id: &str, out: &mut Vec<Bytes>) {
        let _no_event_is_too_large = self.listed(out, |reply, out| {
            reply.fail_events(error, request_id, out);
            Ok(())
        });
        self.close(out);
    }

    /// Ends a started stream early because its budget is exhausted. Sends finish reason `length` or the dialect's
    /// equivalent, and a usage event if the client requested one.
    pub fn land(&mut self, usage: &Usage, out: &mut Vec<Bytes>) {
        let _no_event_is_too_large = self.listed(out, |reply, out| {
            reply.land_events(usage, out);
            Ok(())
        });
        self.close(out);
    }

    /// Usage and progress of the response so far.
    pub fn seen(&self) -> &Seen {
        &self.seen
    }

    /// Calls `write` and converts its events to JSON array elements if the client requested that format.
    fn listed(
        &mut self,
        out: &mut Vec<Bytes>,
        write: impl FnOnce(&mut Self, &mut Vec<Bytes>) -> Result<(), Malformed>,
    ) -> Result<(), Malformed> {
        if self.list.is_none() {
            return write(self, out);
        }
        let mut events = Vec::new();
        let written = write(self, &mut events);
        let listed = self.list.as_mut().map_or(Ok(()), |list| list.extend(&events, out));
        written.and(listed)
    }

    fn close(&mut self, out: &mut Vec<Bytes>) {
        if let Some(list) = &mut self.list {
            list.close(out);
        }
    }

    fn feed_events(&mut self, chunk: Bytes, out: &mut Vec<Bytes>) -> Result<(), Malformed> {
        if self.over {
            return Ok(());
        }
        let Some(frames) = &mut self.frames else {
            return self.take(chunk, out);
        };
        let mut events = Vec::new();
        let whole = frames.feed(&chunk, &mut events);
        if !events.is_empty() {
            self.take(Bytes::from(events), out)?;
        }
        // Framing errors after the terminal event do not affect the client.
        if self.seen.complete || self.seen.failed { Ok(()) } else { whole }
    }

    fn take(&mut self, chunk: Bytes, out: &mut Vec<Bytes>) -> Result<(), Malformed> {
        match &mut self.body {
            Body::Pass(kept) => {
                kept.keep(&chunk);
                out.push(chunk);
                Ok(())
            }
            Body::Collect(kept) => {
                kept.keep(&chunk);
                if kept.is_over() { Err(too_large()) } else { Ok(()) }
            }
            Body::Gather(gather) => gather.feed(&chunk, &mut self.seen),
            Body::Stream(stream) => stream.feed(&chunk, &mut self.seen, out),
            Body::Translate(stream) => stream.feed(&chunk, &mut self.seen, out),
        }
    }

    fn finish_events(&mut self, out: &mut Vec<Bytes>) -> Result<(), Malformed> {
        if self.over {
            return Ok(());
        }
        if let Some(frames) = self.frames.as_ref().filter(|_| !self.seen.complete && !self.seen.failed) {
            frames.finish()?;
        }
        match &mut self.body {
            Body::Pass(kept) => match kept.take() {
                Some(body) => whole::note(self.replies.client, &body, &mut self.seen)?,
                None => ends::note_tail(self.replies.client, &kept.tail(), &mut self.seen),
            },
            Body::Collect(kept) => {
                let body = kept.take().ok_or_else(too_large)?;
                out.push(self.replies.translate(&body, &mut self.seen)?);
            }
            Body::Gather(gather) => {
                let body = gather.finish(&mut self.seen)?;
                out.push(self.replies.gathered(body)?);
            }
            Body::Stream(stream) => stream.finish(&mut self.seen, out)?,
            Body::Translate(stream) => stream.finish(&mut self.seen, out)?,
        }
        self.over = true;
        Ok(())
    }

    fn fail_events(&mut self, error: &ApiError, request_id: &str, out: &mut Vec<Bytes>) {
        if self.over || self.seen.complete || self.seen.failed {
            self.over = true;
            return;
        }
        self.over = true;
        let event = match &mut self.body {
            Body::Pass(_) | Body::Collect(_) | Body::Gather(_) => None,
            Body::Stream(stream) => Some(stream.watch().error(error, request_id)),
            // Responses API events have sequence numbers, which the encoder tracks.
            Body::Translate(stream) if self.replies.client == Wire::Responses => Some(stream.fail(error)),
            Body::Translate(_) => {
                self.replies.watch(self.replies.client).map(|watch| watch.error(error, request_id))
            }
        };
        out.extend(event);
    }

    fn land_events(&mut self, usage: &Usage, out: &mut Vec<Bytes>) {
        if self.over || self.seen.complete || self.seen.failed {
            self.over = true;
            return;
        }
        self.over = true;
        match &mut self.body {
            Body::Pass(_) | Body::Collect(_) => {}
            Body::Gather(gather) => {
                let landed = gather.land(usage, &mut self.seen).and_then(|()| gather.finish(&mut self.seen));
                // The provider's final usage has not arrived, so the response must not count as complete.
                self.seen.complete = false;
                out.extend(landed.and_then(|body| self.replies.gathered(body)).ok());
            }
            Body::Stream(stream) => out.push(stream.watch().landing(usage, &self.seen)),
            Body::Translate(stream) => out.push(stream.land(usage)),
        }
    }
}

fn too_large() -> Malformed {
    Malformed::new(format!("the upstream's response exceeds the limit of {KEPT_LIMIT_BYTES} bytes"))
}
