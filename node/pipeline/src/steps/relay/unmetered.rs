//! Relays the response to an HTTPRoute request or an MCP message, including trailers. Nothing in it is metered.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hyper::body::{Body, Frame, SizeHint};
use tollgate_telemetry::context::{EndReason, RequestContext};
use tollgate_upstream::selection::InFlightGuard;

use super::ResponseAborted;
use super::tunnel::Tunnel;
use crate::call::response::PermitBody;
use crate::call::timeouts::Timeouts;
use crate::request::Request;
use crate::steps::settle::Charge;

/// The next frame of a body, or the reason why it ends early.
pub type NextFrame = Poll<Option<Result<Frame<Bytes>, EndReason>>>;

/// Completes when the client's credential is revoked.
pub(crate) type Revoked = BoxFuture<'static, ()>;

/// How a response ends if the client's credential is revoked.
pub(crate) const REVOKED: EndReason = EndReason::Refused("revoked");

/// A response body without token usage, before the settle step attaches the reservation.
pub enum Unmetered {
    Complete(Bytes),
    Stream(Source),
    /// The connection switches protocols.
    Tunnel(Box<Tunnel>),
}

/// The source of relayed frames.
pub enum Source {
    Http(Box<ProxiedBody>),
    Mcp(Box<dyn ToolStream>),
}

/// The response to an MCP message. Only its content shows whether the server ran the call, so the stream decides
/// whether the call is charged.
pub trait ToolStream: Send {
    fn poll(&mut self, cx: &mut Context<'_>) -> NextFrame;

    /// Returns whether the call is charged, if that was decided since the last call of this method.
    fn take_charge(&mut self) -> Option<Charge>;

    /// Records how the response ended.
    fn record_end(&self, context: &mut RequestContext);
}

impl Unmetered {
    /// Relays a provider's response, until it has been silent for `idle_timeout`.
    pub fn relay(upstream: PermitBody, idle_timeout: Duration) -> Self {
        let timeouts = Timeouts::new(None, Some(idle_timeout), Instant::now());
        Self::Stream(Source::Http(Box::new(ProxiedBody {
            upstream,
            timeouts,
            revoked: None,
            _in_flight: InFlightGuard::default(),
        })))
    }
}

/// The response body from an HTTPRoute's upstream.
pub struct ProxiedBody {
    pub(crate) upstream: PermitBody,
    pub(crate) timeouts: Timeouts,
    pub(crate) revoked: Option<Revoked>,
    pub(crate) _in_flight: InFlightGuard,
}

/// A relayed body. It settles the request before its last frame, or when the client disconnects.
pub struct Relay {
    source: Source,
    request: Box<Request>,
}

impl Relay {
    pub(crate) fn new(source: Source, request: Box<Request>) -> Self {
        let mut relay = Self { source, request };
        // hyper does not poll a body that is empty from the start.
        if relay.has_last_byte() {
            relay.finish(EndReason::Complete);
        }
        relay
    }

    pub(crate) fn poll(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, ResponseAborted>>> {
        // An MCP stream ends itself with a JSON-RPC error. Any other body has no known format for an error.
        if matches!(self.source, Source::Http(_))
            && let Poll::Ready(end) = self.request.poll_drain_timeout(cx)
        {
            self.finish(end);
            return Poll::Ready(Some(Err(ResponseAborted)));
        }
        let frame = ready!(match &mut self.source {
            Source::Http(body) => body.poll(cx),
            Source::Mcp(stream) => {
                let frame = stream.poll(cx);
                if let Some(charge) = stream.take_charge() {
                    self.request.decide(charge);
                }
                frame
            }
        });
        match &frame {
            Some(Ok(frame)) => {
                self.request.context.reply_bytes += frame.data_ref().map_or(0, |data| data.len() as u64);
                if frame.is_trailers() || self.has_last_byte() {
                    self.finish(EndReason::Complete);
                }
            }
            Some(Err(end)) => self.finish(*end),
            None => self.finish(EndReason::Complete),
        }
        Poll::Ready(frame.map(|frame| frame.map_err(|_| ResponseAborted)))
    }

    pub(crate) fn is_end_stream(&self) -> bool {
        match &self.source {
            Source::Http(body) => body.upstream.is_end_stream(),
            Source::Mcp(_) => false,
        }
    }

    pub(crate) fn size_hint(&self) -> SizeHint {
        match &self.source {
            Source::Http(body) => body.upstream.size_hint(),
            Source::Mcp(_) => SizeHint::default(),
        }
    }

    /// Whether the whole body has been read. This is needed because hyper stops polling once `Content-Length` is
    /// written.
    fn has_last_byte(&self) -> bool {
        self.is_end_stream() || self.size_hint().exact() == Some(0)
    }

    fn finish(&mut self, end: EndReason) {
        let context = &mut self.request.context;
        context.end = end;
        if let Source::Mcp(stream) = &self.source {
            stream.record_end(context);
        }
        self.request.settle_unmetered();
    }
}

impl ProxiedBody {
    fn poll(&mut self, cx: &mut Context<'_>) -> NextFrame {
        if let Some(revoked) = &mut self.revoked
            && revoked.as_mut().poll(cx).is_ready()
        {
            self.revoked = None; // A finished future must not be polled again.
            return Poll::Ready(Some(Err(REVOKED)));
        }
        let Poll::Ready(frame) = Pin::new(&mut self.upstream).poll_frame(cx) else {
            return self.timeouts.poll_expired(cx).map(|()| Some(Err(EndReason::TimedOut)));
        };
        self.timeouts.record_activity(Instant::now());
        Poll::Ready(frame.map(|frame| frame.map_err(|_| EndReason::UpstreamClosed)))
    }
}
