//! How one answer is read while it passes, and how it ends in every case.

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

/// The largest unstreamed answer that is kept to be read at its end.
const KEPT_LIMIT_BYTES: usize = 64 * 1024 * 1024;

/// How answers to one UpstreamRequest are read. Cheap to clone.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "answers to separate questions, not one state")]
pub struct Replies {
    client: Wire,
    upstream: Wire,
    asks_usage: bool,
    now_s: u64,
    /// The id and model of an answer whose upstream names none.
    id: String,
    model: String,
    /// What the request left for its answer.
    echo: Arc<Echo>,
    /// How the client wants vectors.
    encoding: Encoding,
    /// What the answer's headers say that the request's input was.
    input_tokens: Option<u64>,
    likely: Option<Likely>,
    as_list: bool,
    /// Events are put together: the client wants one piece.
    gathers: bool,
    /// The upstream was asked for events.
    wants_stream: bool,
}

/// What becomes of an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Bytes leave as they came, length kept.
    Pass,
    /// Nothing can be said before the end: collect, then finish.
    Collect,
    /// Nothing is said before the end, but what comes is counted, and can be ended.
    Gather,
    /// Events leave as they come.
    Stream,
}

/// One answer on its way to the client.
pub struct Reply {
    replies: Replies,
    /// Turns the upstream's frames into events first.
    frames: Option<BedrockEvents>,
    body: Body,
    /// Writes what leaves as a list, where the client wants one.
    list: Option<JsonList>,
    seen: Seen,
    /// The client has its end of the stream: nothing may follow.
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

    /// Whether the upstream was asked for a stream: some answer in one piece all the same.
    pub fn wants_stream(&self) -> bool {
        self.wants_stream
    }

    /// The model that is asked.
    pub(super) fn by(self, model: &str) -> Self {
        Self { model: model.to_owned(), ..self }
    }

    /// With what the request left for its answer.
    pub(super) fn echoing(self, echo: Echo) -> Self {
        Self { echo: Arc::new(echo), ..self }
    }

    /// How the client wants vectors.
    pub(super) fn vectors_as(self, encoding: Encoding) -> Self {
        Self { encoding, ..self }
    }

    /// Takes note of what the answer's headers say: Amazon counts the input of some models only there.
    #[must_use]
    pub fn headed(self, headers: &HeaderMap) -> Self {
        let count = headers.get("x-amzn-bedrock-input-token-count").and_then(|count| count.to_str().ok());
        Self { input_tokens: count.and_then(|count| count.parse().ok()), ..self }
    }

    /// How the upstream is asked, and how the client wants its stream.
    pub(super) fn framed(self, peek: &Peek) -> Self {
        Self { as_list: peek.as_list, wants_stream: peek.stream, ..self }
    }

    /// Whether the upstream was asked for a stream that the client does not want.
    pub(super) fn gathering(self, gathers: bool) -> Self {
        Self { gathers, ..self }
    }

    /// What it comes to if nobody counts.
    pub(super) fn likely(self, likely: Option<Likely>) -> Self {
        Self { likely, ..self }
    }

    /// The time that goes into answers which carry one, where the upstream sends none: seconds since 1970.
    #[must_use]
    pub fn at(self, now_s: u64) -> Self {
        Self { now_s, ..self }
    }

    /// The id of answers whose upstream sends none.
    #[must_use]
    pub fn named(self, id: &str) -> Self {
        Self { id: id.to_owned(), ..self }
    }

    /// An answer that was made here, and is whole.
    pub(super) fn made(&self, seen: Seen) -> Reply {
        let body = Body::Collect(Kept::up_to(0));
        Reply { replies: self.clone(), frames: None, list: None, body, seen, over: true }
    }

    /// A successful answer of this content type begins.
    pub fn begin_as(&self, content_type: &str) -> Reply {
        match Framing::of(content_type) {
            None => self.begin(false),
            Some(Framing::ServerSentEvents) => self.begin(true),
            Some(Framing::AwsEventStream) => {
                Reply { frames: Some(BedrockEvents::default()), ..self.begin(true) }
            }
        }
    }

    /// A successful answer begins. `streaming`: its content type is text/event-stream.
    pub fn begin(&self, streaming: bool) -> Reply {
        let body = match streaming {
            true if self.gathers => Gather::new(self.upstream).map(|gather| Body::Gather(Box::new(gather))),
            true => self.stream(),
            false => None,
        };
        let body = body.unwrap_or_else(|| {
            if self.client == self.upstream {
                // Nothing in sound says what it cost.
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

    /// An upstream's error, in the client's dialect; same dialect and JSON: the body untouched. Not JSON: wrapped.
    /// `status` is kept.
    #[expect(clippy::missing_panics_doc, reason = "it can't: what a client speaks is an endpoint's")]
    pub fn error(&self, status: StatusCode, body: Bytes, request_id: &str) -> Bytes {
        let client = self.client.dialect().expect("what a client speaks is an endpoint's");
        let between = Between { upstream: self.upstream.dialect(), client };
        refusal::render(between, status, body, request_id)
    }

    /// None: this format has no streams.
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
    /// What becomes of this answer; it stays so.
    pub fn mode(&self) -> Mode {
        match self.body {
            Body::Pass(_) => Mode::Pass,
            Body::Collect(_) => Mode::Collect,
            Body::Gather(_) => Mode::Gather,
            Body::Stream(_) | Body::Translate(_) => Mode::Stream,
        }
    }

    /// The content type of the events that leave; None: they are none, and it is the upstream's.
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

    /// Takes a chunk cut anywhere; pushes what the client should get now. A malformed upstream stream is an Err: call
    /// fail() then.
    pub fn feed(&mut self, chunk: Bytes, out: &mut Vec<Bytes>) -> Result<(), Malformed> {
        self.listed(out, |reply, out| reply.feed_events(chunk, out))
    }

    /// The upstream ended its body cleanly. A stream without its terminal event is an Err (truncated): call fail()
    /// then.
    pub fn finish(&mut self, out: &mut Vec<Bytes>) -> Result<(), Malformed> {
        self.listed(out, Self::finish_events)?;
        self.close(out);
        Ok(())
    }

    /// Ends a begun stream with the client protocol's error event. Never a tidy end. Pushes nothing where the client
    /// has been told the end already, or where there is no stream: what did not begin is answered with
    /// `ApiError::render`, and a body that passed in part can only be broken off.
    pub fn fail(&mut self, error: &ApiError, request_id: &str, out: &mut Vec<Bytes>) {
        let _no_event_is_too_large = self.listed(out, |reply, out| {
            reply.fail_events(error, request_id, out);
            Ok(())
        });
        self.close(out);
    }

    /// Ends a begun stream tidily before the upstream did (budget landed): finish reason `length` and its peers, usage
    /// event if asked.
    pub fn land(&mut self, usage: &Usage, out: &mut Vec<Bytes>) {
        let _no_event_is_too_large = self.listed(out, |reply, out| {
            reply.land_events(usage, out);
            Ok(())
        });
        self.close(out);
    }

    /// What passed so far.
    pub fn seen(&self) -> &Seen {
        &self.seen
    }

    /// Whatever `write` pushes leaves as the client wants it.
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
        // Once the client has its end, what else comes is not for it.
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
            // Its events are numbered.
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
                // The provider's own last word is not there: nobody may take this for it.
                self.seen.complete = false;
                out.extend(landed.and_then(|body| self.replies.gathered(body)).ok());
            }
            Body::Stream(stream) => out.push(stream.watch().landing(usage, &self.seen)),
            Body::Translate(stream) => out.push(stream.land(usage)),
        }
    }
}

fn too_large() -> Malformed {
    Malformed::new(format!(
        "the upstream's answer is larger than the {KEPT_LIMIT_BYTES} bytes that are taken"
    ))
}
