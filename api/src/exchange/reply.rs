//! Processes an upstream response chunk by chunk, and ends it on success, failure or truncation.
//!
//! [`ResponseContext::begin`] creates a [`ResponseProcessor`]. The caller passes each chunk to `feed`, and ends with
//! `finish`, `fail` or `truncate`. Each of these appends the bytes for the client to `out`. On the way, the processor
//! reads the usage into [`ResponseStats`], and translates the response if the client uses another format.

mod collected;
mod context;

use bytes::Bytes;

pub use self::context::ResponseContext;
use super::body_buffer::BodyBuffer;
use super::client_stream::ClientStream;
use super::stop_sequences::chat::StreamEditor;
use super::translation::TranslatedStream;
use crate::canonical::{StopReason, Usage};
use crate::dropped::Dropped;
use crate::endpoint::Endpoint;
use crate::error::{ApiError, Malformed};
use crate::framing::bedrock_events::BedrockEvents;
use crate::framing::json_list::JsonList;
use crate::gather::Gather;
use crate::passthrough::{PassthroughStream, head_tail, unstreamed};
use crate::stats::ResponseStats;
use crate::wire::Wire;

/// The max size of an unstreamed response that is buffered for parsing.
const MAX_BUFFERED_BYTES: usize = 64 * 1024 * 1024;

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
    /// Applies stop sequences to a stream that is not translated.
    stop_editor: Option<Box<StreamEditor>>,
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

/// Like [`whole_response_stats`], for a stored response or interaction. `None` if it has no ID.
pub fn stored_response_stats(endpoint: Endpoint, body: &Bytes) -> Option<ResponseStats> {
    whole_response_stats(endpoint, body).filter(|stats| stats.response_id.is_some())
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

    /// Calls `write`, and applies stop sequences to its events or converts them to JSON array elements, as needed.
    fn write_framed(
        &mut self,
        out: &mut Vec<Bytes>,
        write: impl FnOnce(&mut Self, &mut Vec<Bytes>) -> Result<(), Malformed>,
    ) -> Result<(), Malformed> {
        if self.list.is_none() && self.stop_editor.is_none() {
            return write(self, out);
        }
        let mut events = Vec::new();
        let written = write(self, &mut events);
        if let Some(editor) = &mut self.stop_editor {
            return events.iter().try_for_each(|bytes| editor.feed(bytes, out)).and(written);
        }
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
        let has_ended = self.stats.complete || self.stats.failed;
        if !has_ended && let Some(frames) = &self.frames {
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
                out.push(self.context.translate_gathered(body, &mut self.stats)?);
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
                out.extend(
                    truncated.and_then(|body| self.context.translate_gathered(body, &mut self.stats)).ok(),
                );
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
