//! Relay: forwards response chunks as they arrive, with end-to-end backpressure and without collecting the body.
//!
//! When a client disconnects, its body is dropped. That cancels the upstream request and settles the usage so far. If
//! the provider would bill the whole response anyway, the rest is read in the background instead.
//!
//! The response's *processor* meters the upstream body and translates it for the client. Its `Mode` is `Stream` if the
//! client gets events as they arrive. In `Pass` the body is forwarded unchanged, and in `Collect` and `Gather` the
//! client gets one body at the end.

mod coalesce;
pub mod filter;
pub(crate) mod forwarding;
pub(crate) mod guarded;
mod keep_alive;
pub(crate) mod processed;
mod proxy_buffering;
pub(crate) mod respond;
pub(crate) mod steps;
pub(crate) mod tunnel;
pub(crate) mod unmetered;
pub(crate) mod waiting;

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use http::StatusCode;
use http_body_util::BodyExt as _;
use hyper::body::{Body, Frame, SizeHint};
use tollgate_api::error::{ApiError, ErrorKind};
use tollgate_api::exchange::{ClientStream, Mode};
use tollgate_cluster::wallet::PendingWrite;
use tollgate_runtime::compute::{ComputePermit, Effort};
use tollgate_telemetry::context::EndReason;
use tollgate_upstream::response::UpstreamResponse;

use crate::billing::{Funds, meter};
use crate::call::timeouts::Timeouts;
use crate::detach::detach;
use crate::refusal::Refusal;
use crate::request::Request;
use crate::steps::settle::Metered;
use coalesce::Coalescer;
use filter::FilteredBody;
use keep_alive::KeepAlive;
pub use proxy_buffering::disable_proxy_buffering;
use unmetered::Relay;
use waiting::Waiting;

/// The body of a response to a client.
pub enum ResponseBody {
    /// A body that is complete in memory.
    Complete { chunks: VecDeque<Bytes>, remaining_bytes: u64 },
    /// A stream whose backend has no output yet. It sends keep-alives, and then turns into the real body.
    Waiting(Box<Waiting>),
    /// A model response that is still arriving.
    Streaming(Box<ModelStream>),
    /// The response to an HTTPRoute request or an MCP message.
    Relay(Box<Relay>),
    /// Another body, rewritten for the client, for example with the gateway's object IDs.
    Filtered(Box<FilteredBody>),
    /// Another body that passes through Guardrails, or that a ContentLog records.
    Guarded(BoxStream<'static, Result<Bytes, ResponseAborted>>),
}

/// Forwards a model response while metering it and enforcing its budgets and timeouts.
pub struct ModelStream {
    /// The output for the client. It gathers chunks that arrive close together, so that they are written at once.
    buffer: Coalescer,
    upstream: UpstreamResponse,
    metered: Metered,
    request: Box<Request>,
    /// The journal write of the settlement, while it is pending. The last chunks wait for it, so that a client never
    /// has a complete response that is not recorded.
    unwritten: Option<PendingWrite>,
    /// How much of the response has been read.
    read_bytes: usize,
    /// The wait for a compute thread, on which a large body is parsed at its end. The last chunks wait for that too.
    unparsed: Option<BoxFuture<'static, ComputePermit>>,
    state: State,
    timeouts: Timeouts,
    keep_alive: Option<KeepAlive>,
    /// A reused buffer for the response processor's output.
    scratch: Vec<Bytes>,
    /// Since when the stream has been waiting for the upstream's next chunk.
    silent_since: Option<Instant>,
    /// The client has disconnected, and a background task reads the rest of the response.
    is_detached: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Streaming,
    /// The upstream body is finished. `buffer` may still contain chunks.
    Ended,
    /// The response failed, and the client's protocol cannot report an error. hyper discards unwritten data when a body
    /// fails, so this state gives it one turn to write.
    Aborting,
    /// The next poll returns an error, which aborts the response.
    Aborted,
}

/// Aborts the client's response, because a normal end would make it look complete.
#[derive(Debug, thiserror::Error)]
#[error("the upstream response was interrupted")]
pub struct ResponseAborted;

impl ResponseBody {
    /// Creates a complete body from one chunk.
    pub fn from_bytes(body: Bytes) -> Self {
        Self::from_chunks(vec![body])
    }

    /// Creates a complete body from several chunks.
    pub fn from_chunks(chunks: Vec<Bytes>) -> Self {
        let remaining_bytes = chunks.iter().map(|chunk| chunk.len() as u64).sum();
        Self::Complete { chunks: chunks.into(), remaining_bytes }
    }

    /// Creates a streaming body.
    pub(crate) fn streaming(stream: ModelStream) -> Self {
        Self::Streaming(Box::new(stream))
    }
}

impl ModelStream {
    pub(crate) fn new(
        chunks: Vec<Bytes>,
        upstream: UpstreamResponse,
        metered: Metered,
        mut request: Box<Request>,
    ) -> Self {
        request.capture(&chunks);
        if let Some(capture) = &request.capture {
            capture.watch_client();
        }
        let timeouts =
            Timeouts::new(request.deadline(), request.plan.rule.stream_idle_timeout, Instant::now());
        let mut stream = Self {
            read_bytes: chunks.iter().map(Bytes::len).sum(),
            unparsed: None,
            buffer: Coalescer::new(chunks),
            keep_alive: metered.response.processor.client_stream().map(KeepAlive::new),
            upstream,
            metered,
            request,
            unwritten: None,
            state: State::Streaming,
            timeouts,
            scratch: Vec::new(),
            silent_since: None,
            is_detached: false,
        };
        // The upstream body may have ended with the chunks that were already read.
        if stream.has_last_byte() {
            match stream.metered.response.processor.mode() {
                // An empty body has no usage to parse.
                Mode::Pass if stream.buffer.is_empty() => stream.complete(),
                Mode::Pass | Mode::Collect | Mode::Gather | Mode::Stream => stream.on_upstream_end(),
            }
        }
        stream
    }

    /// Returns the next chunk for the client. If none is buffered, reads from the upstream as far as the reservation
    /// allows.
    fn poll_chunk(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, ResponseAborted>>> {
        loop {
            if let Some(wait) = &mut self.unparsed {
                let _permit = ready!(wait.as_mut().poll(cx));
                self.unparsed = None;
                self.finish();
                // The task has run on a compute thread for this turn. Yield, so that it returns to its worker.
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            if let Some(write) = &self.unwritten {
                // A failed write is ignored, because the journal's next checkpoint stores the settlement.
                let _stored_by_the_next_checkpoint = ready!(write.poll_written(cx));
                self.unwritten = None;
            }
            if let Some(chunk) = self.buffer.pop() {
                self.request.context.reply_bytes += chunk.len() as u64;
                return Poll::Ready(Some(Ok(Frame::data(chunk))));
            }
            match self.state {
                State::Ended => return Poll::Ready(None),
                State::Aborting => {
                    self.state = State::Aborted;
                    cx.waker().wake_by_ref();
                    return Poll::Pending;
                }
                State::Aborted => return Poll::Ready(Some(Err(ResponseAborted))),
                State::Streaming => {}
            }
            if let Poll::Ready(end) = self.request.poll_drain_timeout(cx) {
                self.fail(end, &Refusal::Draining.into_error());
                continue;
            }
            let frame = match self.request.poll_funds(cx, &self.metered) {
                Poll::Ready(Funds::Available) => {
                    let frame = Pin::new(&mut self.upstream).poll_frame(cx);
                    self.silent_since =
                        frame.is_pending().then(|| self.silent_since.unwrap_or_else(Instant::now));
                    frame
                }
                Poll::Ready(Funds::Exhausted) => {
                    self.truncate();
                    continue;
                }
                Poll::Pending => Poll::Pending,
            };
            match frame {
                Poll::Ready(Some(Ok(frame))) => {
                    if let Ok(chunk) = frame.into_data() {
                        self.on_chunk(chunk);
                    }
                }
                Poll::Ready(Some(Err(error))) => {
                    self.fail(EndReason::UpstreamClosed, &read_error(&error.to_string()));
                }
                Poll::Ready(None) => self.on_upstream_end(),
                // Output is buffered, and the upstream has nothing more yet. Poll it a few more times before flushing.
                Poll::Pending if !self.buffer.is_empty() => {
                    self.buffer.record_empty_poll();
                    if !self.buffer.should_flush() {
                        // Yield, so that the upstream connection is polled before this body is polled again.
                        cx.waker().wake_by_ref();
                        return Poll::Pending;
                    }
                }
                // Nothing is buffered. Wait for data, for the next keep-alive or for a timeout.
                Poll::Pending => {
                    if let Some(Poll::Ready(bytes)) = self.keep_alive.as_mut().map(|timer| timer.poll(cx)) {
                        return Poll::Ready(Some(Ok(Frame::data(bytes))));
                    }
                    ready!(self.timeouts.poll_expired(cx));
                    self.fail(EndReason::TimedOut, &timeout_error());
                }
            }
        }
    }

    /// Passes an upstream chunk through the processor into `buffer`, and ends the response if it is complete, late or
    /// malformed.
    fn on_chunk(&mut self, chunk: Bytes) {
        self.read_bytes += chunk.len();
        let result = self.metered.response.processor.feed(chunk, &mut self.scratch);
        let now = Instant::now();
        if let Some(keep_alive) = &mut self.keep_alive
            && !self.scratch.is_empty()
        {
            keep_alive.record_activity(now);
        }
        self.request.capture(&self.scratch);
        self.buffer.extend(self.scratch.drain(..));
        self.metered.tick(now);
        self.timeouts.record_activity(now);
        match result {
            Ok(()) if self.has_last_byte() => self.on_upstream_end(),
            Ok(()) if self.timeouts.is_expired(now) => self.fail(EndReason::TimedOut, &timeout_error()),
            Ok(()) => {}
            Err(malformed) => self.fail(EndReason::UpstreamMalformed, &read_error(&malformed.message)),
        }
    }

    /// Whether the whole upstream body has been read. hyper stops polling a body once its `Content-Length` is written,
    /// so the response has to be settled with its last byte. An HTTP/2 upstream may signal the end only in a later
    /// frame.
    fn has_last_byte(&self) -> bool {
        self.upstream.is_end_stream() || self.upstream.size_hint().exact() == Some(0)
    }

    /// Finishes the response now, or on a compute thread if that means parsing a large body.
    fn on_upstream_end(&mut self) {
        let response = &self.metered.response;
        if response.processor.mode() == Mode::Stream || Effort::Parse.is_quick(self.read_bytes) {
            self.finish();
        } else {
            self.unparsed = Some(Box::pin(response.owner.permit(Effort::Parse, self.read_bytes)));
        }
    }

    /// Buffers the processor's last output. The response fails if the processor finds it incomplete or malformed.
    fn finish(&mut self) {
        let finished = self.metered.response.processor.finish(&mut self.scratch);
        self.request.capture(&self.scratch);
        self.buffer.extend(self.scratch.drain(..));
        match finished {
            Ok(()) => self.complete(),
            Err(malformed) => self.fail(EndReason::UpstreamClosed, &read_error(&malformed.message)),
        }
    }

    /// Ends the response normally, and settles it.
    fn complete(&mut self) {
        self.state = State::Ended;
        self.request.context.end = EndReason::Complete;
        self.unwritten = self.request.settle(&self.metered);
        // Settling changes the end reason to `Truncated` if the response reached a length limit that a budget had set.
        if self.request.context.end == EndReason::Truncated {
            self.write_truncation_comment();
            self.buffer.extend(self.scratch.drain(..));
        }
        self.buffer.close();
    }

    /// Names the budget that truncated the response in an SSE comment, whose text the settlement has put into the
    /// request context. SDKs ignore it, but it is visible in the raw stream.
    fn write_truncation_comment(&mut self) {
        if self.metered.response.processor.client_stream().is_some_and(ClientStream::allows_comments) {
            self.scratch.push(Bytes::from(format!(": {}\n\n", self.request.context.client_message)));
        }
    }

    /// Ends the response because a budget is exhausted. A stream ends as if it had reached its max length, and any
    /// other response is aborted. The upstream request is cancelled.
    fn truncate(&mut self) {
        self.state = match self.metered.response.processor.mode() {
            Mode::Stream => {
                let stats = self.metered.response.processor.stats();
                let counted = self.request.admission.count(stats);
                self.write_truncation_comment();
                let usage = meter::to_api_usage(counted.usage);
                self.metered.response.processor.truncate(&usage, &mut self.scratch);
                self.buffer.extend(self.scratch.drain(..));
                State::Ended
            }
            Mode::Pass | Mode::Collect | Mode::Gather => State::Aborting,
        };
        self.buffer.close();
        self.unwritten = self.request.settle(&self.metered);
    }

    /// Ends a failed response with an error event if the client's protocol has one, and aborts it otherwise.
    fn fail(&mut self, end: EndReason, error: &ApiError) {
        self.state = match self.metered.response.processor.mode() {
            Mode::Stream => {
                let request_id = self.request.context.request_id().to_owned();
                self.metered.response.processor.fail(error, &request_id, &mut self.scratch);
                self.buffer.extend(self.scratch.drain(..));
                State::Ended
            }
            Mode::Pass | Mode::Collect | Mode::Gather => State::Aborting,
        };
        self.buffer.close();
        self.request.context.end = end;
        self.unwritten = self.request.settle(&self.metered);
    }
}

impl Drop for ModelStream {
    fn drop(&mut self) {
        if self.unparsed.take().is_some() {
            // The provider's usage has arrived, so it is charged instead of an estimate.
            let _nobody_reads_the_response = self.metered.response.processor.finish(&mut self.scratch);
        }
        // Settles the request if the client disconnected. Does nothing if it is already settled.
        self.request.settle(&self.metered);
    }
}

impl Drop for ResponseBody {
    fn drop(&mut self) {
        let Self::Streaming(stream) = self else { return };
        if matches!(stream.state, State::Streaming) {
            stream.metered.report_departure(stream.silent_since.map(|since| since.elapsed()));
        }
        // If the client has left but the final usage is still needed, a background task reads the rest. `is_detached`
        // keeps that task's own drop from starting another.
        if stream.request.admission.needs_final_usage() && !stream.is_detached {
            stream.is_detached = true;
            stream.request.context.is_abandoned = true;
            let mut body = std::mem::replace(self, Self::from_chunks(Vec::new()));
            detach(async move { while let Some(Ok(_)) = body.frame().await {} });
        }
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = ResponseAborted;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, ResponseAborted>>> {
        let this = self.get_mut();
        match this {
            Self::Waiting(waiting) => {
                let Poll::Ready(body) = waiting.poll_body(cx) else {
                    return waiting.poll_keep_alive(cx).map(|bytes| Some(Ok(Frame::data(bytes))));
                };
                *this = body;
                Pin::new(this).poll_frame(cx)
            }
            Self::Complete { chunks, remaining_bytes } => {
                let chunk = chunks.pop_front();
                Poll::Ready(chunk.map(|chunk| {
                    *remaining_bytes -= chunk.len() as u64;
                    Ok(Frame::data(chunk))
                }))
            }
            Self::Streaming(stream) => {
                let polled = stream.poll_chunk(cx);
                if let Some(capture) = &stream.request.capture {
                    capture.set_paused(polled.is_ready());
                }
                polled
            }
            Self::Relay(relay) => relay.poll(cx),
            Self::Filtered(body) => body.poll(cx),
            Self::Guarded(chunks) => chunks.as_mut().poll_next(cx).map_ok(Frame::data),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Complete { chunks, .. } => chunks.is_empty(),
            Self::Waiting(_) | Self::Filtered(_) | Self::Guarded(_) => false,
            Self::Streaming(stream) => {
                stream.state == State::Ended && stream.buffer.is_empty() && stream.unwritten.is_none()
            }
            Self::Relay(relay) => relay.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Complete { remaining_bytes, .. } => SizeHint::with_exact(*remaining_bytes),
            Self::Waiting(_) | Self::Filtered(_) | Self::Guarded(_) => SizeHint::default(),
            Self::Streaming(stream) => match stream.metered.response.processor.mode() {
                // Only an unchanged body has a known length: what is unread plus what is buffered.
                Mode::Pass => stream.upstream.size_hint().exact().map_or_else(SizeHint::default, |unread| {
                    SizeHint::with_exact(unread + stream.buffer.bytes() as u64)
                }),
                Mode::Collect | Mode::Gather | Mode::Stream => SizeHint::default(),
            },
            Self::Relay(relay) => relay.size_hint(),
        }
    }
}

fn read_error(reason: &str) -> ApiError {
    let message = format!("could not read the backend's response: {reason}");
    ApiError {
        status: StatusCode::BAD_GATEWAY,
        kind: ErrorKind::Upstream,
        message,
        code: None,
        param: None,
        details: None,
    }
}

fn timeout_error() -> ApiError {
    let message = "the backend's response exceeded the idle timeout or the request timeout".to_owned();
    let status = StatusCode::GATEWAY_TIMEOUT;
    let kind = ErrorKind::Timeout;
    ApiError { status, kind, message, code: None, param: None, details: None }
}
