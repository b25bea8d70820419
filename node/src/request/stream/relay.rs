//! Relays the response to an HTTPRoute request or an MCP message, including trailers. Nothing in it is metered.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use tollgate_upstream::ways::Seated;

use super::BrokenOff;
use super::patience::Patience;
use super::tunnel::Tunnel;
use crate::request::forward::send::PermitBody;
use crate::request::mcp;
use crate::request::settle::Settling;
use crate::telemetry::context::End;

/// The next frame of a body, or the reason why it ends early.
pub(crate) type NextFrame = Poll<Option<Result<Frame<Bytes>, End>>>;

/// A response body without token usage, before the settle step attaches the reservation.
pub(crate) enum Unmetered {
    Complete(Bytes),
    Stream(Source),
    /// The connection switches protocols.
    Tunnel(Box<Tunnel>),
}

/// The source of relayed frames.
pub(crate) enum Source {
    Http(Box<Passing>),
    Mcp(Box<mcp::Flow>),
}

/// The response body from an HTTPRoute's upstream.
pub(crate) struct Passing {
    pub(crate) upstream: PermitBody,
    pub(crate) patience: Patience,
    pub(crate) _seated: Seated,
}

/// A relayed body. It settles the request before its last frame, or when the client disconnects.
pub(crate) struct Relay {
    source: Source,
    settling: Settling,
}

impl Relay {
    pub(crate) fn new(source: Source, settling: Settling) -> Self {
        let mut relay = Self { source, settling };
        // hyper does not poll a body that is empty from the start.
        if relay.has_last_byte() {
            relay.finish(End::Whole);
        }
        relay
    }

    pub(super) fn poll(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BrokenOff>>> {
        let frame = ready!(match &mut self.source {
            Source::Http(passing) => passing.poll(context),
            Source::Mcp(flow) => flow.poll(context),
        });
        match &frame {
            Some(Ok(frame)) => {
                self.settling.trail().reply_bytes += frame.data_ref().map_or(0, |data| data.len() as u64);
                if frame.is_trailers() || self.has_last_byte() {
                    self.finish(End::Whole);
                }
            }
            Some(Err(end)) => self.finish(*end),
            None => self.finish(End::Whole),
        }
        Poll::Ready(frame.map(|frame| frame.map_err(|_| BrokenOff)))
    }

    pub(super) fn is_end_stream(&self) -> bool {
        match &self.source {
            Source::Http(passing) => passing.upstream.is_end_stream(),
            Source::Mcp(flow) => flow.is_end_stream(),
        }
    }

    pub(super) fn size_hint(&self) -> SizeHint {
        match &self.source {
            Source::Http(passing) => passing.upstream.size_hint(),
            Source::Mcp(flow) => flow.size_hint(),
        }
    }

    /// hyper stops polling a body once its `Content-Length` is written.
    fn has_last_byte(&self) -> bool {
        self.is_end_stream() || self.size_hint().exact() == Some(0)
    }

    fn finish(&mut self, end: End) {
        let trail = self.settling.trail();
        trail.end = end;
        if let (Source::Mcp(flow), Some(message)) = (&self.source, &mut trail.tools) {
            message.progress = flow.progress_notifications();
        }
        self.settling.finish_unmetered();
    }
}

impl Passing {
    fn poll(&mut self, context: &mut Context<'_>) -> NextFrame {
        let Poll::Ready(frame) = Pin::new(&mut self.upstream).poll_frame(context) else {
            return self.patience.poll_over(context).map(|()| Some(Err(End::TimedOut)));
        };
        self.patience.heard(Instant::now());
        Poll::Ready(frame.map(|frame| frame.map_err(|_| End::UpstreamCut)))
    }
}
