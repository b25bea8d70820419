//! Stream: forwards response chunks as they arrive, with end-to-end backpressure and without collecting the body.
//!
//! When a client disconnects, its body is dropped. That cancels the upstream request and settles the usage so far.

mod gather;
mod keep_alive;
pub(super) mod patience;
pub(super) mod relay;
pub(super) mod tunnel;
pub(super) mod waiting;

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use bytes::Bytes;
use http::StatusCode;
use hyper::body::{Body, Frame, SizeHint};
use tollgate_api::error::{ApiError, ErrorKind};
use tollgate_api::exchange::{ClientStream, Mode};
use tollgate_upstream::answer::Answer;

use super::admit::Funds;
use super::meter::{self, Metered};
use super::settle::Settling;
use crate::telemetry::context::End;
use gather::Gather;
use keep_alive::KeepAlive;
use patience::Patience;
use relay::Relay;
use waiting::Waiting;

/// The body of a response to a client.
pub(crate) enum ReplyBody {
    /// A body that is complete in memory.
    Known { pieces: VecDeque<Bytes>, left_bytes: u64 },
    /// Keep-alives, until a backend has output.
    Waiting(Box<Waiting>),
    /// A model response that is still arriving.
    Flow(Box<Flow>),
    /// The response to an HTTPRoute request or an MCP message.
    Relay(Box<Relay>),
}

/// Forwards a model response while metering it and enforcing its budgets and timeouts.
pub(crate) struct Flow {
    ready: Gather,
    upstream: Answer,
    metered: Metered,
    settling: Settling,
    state: State,
    patience: Patience,
    keep_alive: Option<KeepAlive>,
    scratch: Vec<Bytes>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Flowing,
    /// The upstream body is finished. `buffer` may still contain chunks.
    Ended,
    /// The response failed, and the client's protocol cannot report an error. hyper discards unwritten data when a body
    /// fails, so this state gives it one turn to write.
    Breaking,
    /// The next poll returns an error, which aborts the response.
    Broken,
}

/// Aborts the client's response, because a normal end would make it look complete.
#[derive(Debug, thiserror::Error)]
#[error("the upstream response was interrupted")]
pub(crate) struct BrokenOff;

impl ReplyBody {
    /// Creates a complete body from one chunk.
    pub(crate) fn whole(body: Bytes) -> Self {
        Self::pieces(vec![body])
    }

    /// Creates a complete body from several chunks.
    pub(crate) fn pieces(pieces: Vec<Bytes>) -> Self {
        let left_bytes = pieces.iter().map(|piece| piece.len() as u64).sum();
        Self::Known { pieces: pieces.into(), left_bytes }
    }

    /// Creates a streaming body.
    pub(crate) fn flow(flow: Flow) -> Self {
        Self::Flow(Box::new(flow))
    }
}

impl Flow {
    pub(crate) fn new(ready: Vec<Bytes>, upstream: Answer, metered: Metered, settling: Settling) -> Self {
        let patience = Patience::new(metered.reply.deadline, metered.reply.idle, Instant::now());
        let mut flow = Self {
            ready: Gather::due(ready),
            keep_alive: metered.reply.reading.client_stream().map(KeepAlive::new),
            upstream,
            metered,
            settling,
            state: State::Flowing,
            patience,
            scratch: Vec::new(),
        };
        if flow.has_last_byte() {
            match flow.metered.reply.reading.mode() {
                // An empty body has no usage to parse.
                Mode::Pass if flow.ready.is_empty() => flow.conclude(),
                Mode::Pass | Mode::Collect | Mode::Gather | Mode::Stream => flow.end(),
            }
        }
        flow
    }

    fn poll_chunk(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BrokenOff>>> {
        loop {
            if let Some(chunk) = self.ready.pop() {
                self.settling.trail().reply_bytes += chunk.len() as u64;
                return Poll::Ready(Some(Ok(Frame::data(chunk))));
            }
            match self.state {
                State::Ended => return Poll::Ready(None),
                State::Breaking => {
                    self.state = State::Broken;
                    context.waker().wake_by_ref();
                    return Poll::Pending;
                }
                State::Broken => return Poll::Ready(Some(Err(BrokenOff))),
                State::Flowing => {}
            }
            let frame = match self.settling.poll_funds(context, &self.metered) {
                Poll::Ready(Funds::Enough) => Pin::new(&mut self.upstream).poll_frame(context),
                Poll::Ready(Funds::Short) => {
                    self.land();
                    continue;
                }
                Poll::Pending => Poll::Pending,
            };
            match frame {
                Poll::Ready(Some(Ok(frame))) => {
                    if let Ok(chunk) = frame.into_data() {
                        self.take(chunk);
                    }
                }
                Poll::Ready(Some(Err(error))) => {
                    self.break_off(End::UpstreamCut, &upstream_cut(&error.to_string()));
                }
                Poll::Ready(None) => self.end(),
                Poll::Pending if !self.ready.is_empty() => {
                    self.ready.silence();
                    if !self.ready.is_due() {
                        // Yield, so that the upstream connection is polled before this body is polled again.
                        context.waker().wake_by_ref();
                        return Poll::Pending;
                    }
                }
                Poll::Pending => {
                    if let Some(Poll::Ready(bytes)) =
                        self.keep_alive.as_mut().map(|timer| timer.poll(context))
                    {
                        return Poll::Ready(Some(Ok(Frame::data(bytes))));
                    }
                    ready!(self.patience.poll_over(context));
                    self.break_off(End::TimedOut, &timed_out());
                }
            }
        }
    }

    fn take(&mut self, chunk: Bytes) {
        let fed = self.metered.reply.reading.feed(chunk, &mut self.scratch);
        let now = Instant::now();
        if let (Some(keep_alive), false) = (&mut self.keep_alive, self.scratch.is_empty()) {
            keep_alive.sent(now);
        }
        self.ready.extend(self.scratch.drain(..));
        self.metered.tick(now);
        self.patience.heard(now);
        match fed {
            Ok(()) if self.has_last_byte() => self.end(),
            Ok(()) if self.patience.is_over(now) => self.break_off(End::TimedOut, &timed_out()),
            Ok(()) => {}
            Err(malformed) => self.break_off(End::UpstreamBroken, &upstream_cut(&malformed.message)),
        }
    }

    /// hyper stops polling a body once its `Content-Length` is written, so the response has to be settled with its last
    /// byte. An HTTP/2 upstream may signal the end only in a later frame.
    fn has_last_byte(&self) -> bool {
        self.upstream.is_end_stream() || self.upstream.size_hint().exact() == Some(0)
    }

    fn end(&mut self) {
        let finished = self.metered.reply.reading.finish(&mut self.scratch);
        self.ready.extend(self.scratch.drain(..));
        match finished {
            Ok(()) => self.conclude(),
            Err(malformed) => self.break_off(End::UpstreamCut, &upstream_cut(&malformed.message)),
        }
    }

    fn conclude(&mut self) {
        self.state = State::Ended;
        self.settling.trail().end = End::Whole;
        self.settling.finish(&self.metered);
        if self.settling.trail().end == End::Landed {
            self.tell_why();
            self.ready.extend(self.scratch.drain(..));
        }
        self.ready.close();
    }

    /// Names the budget that truncated the response in an SSE comment. SDKs ignore it, but it is visible in the raw
    /// stream.
    fn tell_why(&mut self) {
        if self.metered.reply.reading.client_stream().is_some_and(ClientStream::allows_comments) {
            self.scratch.push(Bytes::from(format!(": {}\n\n", self.settling.trail().said)));
        }
    }

    /// Ends the response because a budget is exhausted. A stream ends as if it had reached its max length, and any
    /// other response is aborted. The upstream request is cancelled.
    fn land(&mut self) {
        self.state = match self.metered.reply.reading.mode() {
            Mode::Stream => {
                let counted =
                    meter::count(self.metered.reply.reading.seen(), self.settling.trail().request_bytes);
                self.tell_why();
                self.metered.reply.reading.land(&meter::reported(counted.usage), &mut self.scratch);
                self.ready.extend(self.scratch.drain(..));
                State::Ended
            }
            Mode::Pass | Mode::Collect | Mode::Gather => State::Breaking,
        };
        self.ready.close();
        self.settling.finish(&self.metered);
    }

    /// Ends a failed response with an error event if the client's protocol has one, and aborts it otherwise.
    fn break_off(&mut self, end: End, error: &ApiError) {
        self.state = match self.metered.reply.reading.mode() {
            Mode::Stream => {
                let request_id = self.settling.trail().request_id().to_owned();
                self.metered.reply.reading.fail(error, &request_id, &mut self.scratch);
                self.ready.extend(self.scratch.drain(..));
                State::Ended
            }
            Mode::Pass | Mode::Collect | Mode::Gather => State::Breaking,
        };
        self.ready.close();
        self.settling.trail().end = end;
        self.settling.finish(&self.metered);
    }
}

impl Drop for Flow {
    fn drop(&mut self) {
        // Settles the request if the client disconnected. Does nothing if it is already settled.
        self.settling.finish(&self.metered);
    }
}

impl Body for ReplyBody {
    type Data = Bytes;
    type Error = BrokenOff;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BrokenOff>>> {
        let this = self.get_mut();
        match this {
            Self::Waiting(waiting) => {
                let Poll::Ready(body) = waiting.poll_body(context) else {
                    return waiting.poll_keep_alive(context).map(|bytes| Some(Ok(Frame::data(bytes))));
                };
                *this = body;
                Pin::new(this).poll_frame(context)
            }
            Self::Known { pieces, left_bytes } => {
                let piece = pieces.pop_front();
                Poll::Ready(piece.map(|piece| {
                    *left_bytes -= piece.len() as u64;
                    Ok(Frame::data(piece))
                }))
            }
            Self::Flow(flow) => flow.poll_chunk(context),
            Self::Relay(relay) => relay.poll(context),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Known { pieces, .. } => pieces.is_empty(),
            Self::Waiting(_) => false,
            Self::Flow(flow) => flow.state == State::Ended && flow.ready.is_empty(),
            Self::Relay(relay) => relay.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Known { left_bytes, .. } => SizeHint::with_exact(*left_bytes),
            Self::Waiting(_) => SizeHint::default(),
            Self::Flow(flow) => match flow.metered.reply.reading.mode() {
                Mode::Pass => flow.upstream.size_hint().exact().map_or_else(SizeHint::default, |unread| {
                    SizeHint::with_exact(unread + flow.ready.bytes() as u64)
                }),
                Mode::Collect | Mode::Gather | Mode::Stream => SizeHint::default(),
            },
            Self::Relay(relay) => relay.size_hint(),
        }
    }
}

fn upstream_cut(reason: &str) -> ApiError {
    let message = format!("could not read the backend's response: {reason}");
    ApiError { status: StatusCode::BAD_GATEWAY, kind: ErrorKind::Upstream, message, code: None, param: None }
}

fn timed_out() -> ApiError {
    let message = "the backend's response exceeded the idle timeout or the request timeout".to_owned();
    ApiError {
        status: StatusCode::GATEWAY_TIMEOUT,
        kind: ErrorKind::Timeout,
        message,
        code: None,
        param: None,
    }
}
