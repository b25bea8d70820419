//! The response body for an MCP client: relays one server's response, or merges the event streams of several servers.
//! SSE comments keep an idle connection alive.

use std::future::Future as _;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt as _};
use http::{HeaderValue, Response};
use hyper::body::{Body as _, Frame, SizeHint};
use hyper_util::client::legacy::Error as ClientError;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::{Instant, Sleep};
use tollgate_api::mcp::{Marks, Relay};
use tollgate_upstream::Endpoint;

use super::call::{LAST_EVENT, Letter, is_stream};
use super::lists::Lists;
use crate::request::forward::send::{self, PermitBody};
use crate::request::stream::relay::{self, NextFrame, Unmetered};
use crate::telemetry::context::End;

/// Proxies and load balancers typically close a connection that is idle for about a minute.
const BEAT: Duration = Duration::from_secs(20);
/// The delay before reconnecting to a server that closed its stream or was unreachable.
const PAUSE: Duration = Duration::from_secs(5);

/// Merges server streams into one response body.
pub(crate) struct Flow {
    pub(super) sources: Vec<Source>,
    pub(super) marks: Marks,
    /// The bytes to send next.
    pub(super) ready: Vec<u8>,
    /// The keep-alive timer. `None` if the body is not an SSE stream, to which nothing may be added.
    pub(super) beat: Option<Pin<Box<Sleep>>>,
    /// Invalidated when a server reports that a list has changed.
    pub(super) lists: Lists,
    pub(super) _permit: Option<OwnedSemaphorePermit>,
}

/// One server's stream.
pub(super) struct Source {
    place: usize,
    /// The server's key in the list cache.
    server: String,
    /// Sent as `Last-Event-ID` when reconnecting.
    last_event: Option<String>,
    state: State,
    /// Rewrites messages for the client. `None` if the bytes are forwarded unchanged.
    relay: Option<Relay>,
    /// The request that reopens the stream when it ends.
    again: Option<(Letter, Endpoint)>,
}

enum State {
    /// Waiting for the response headers.
    Opening(BoxFuture<'static, Result<Response<PermitBody>, ClientError>>),
    Open(PermitBody),
    Waiting(Pin<Box<Sleep>>),
    /// Events come from an `InteractiveCall` task.
    Told(mpsc::Receiver<Vec<u8>>),
    Over,
}

/// The result of polling a source.
enum Heard {
    Bytes(Frame<Bytes>),
    More,
    Over,
    BrokenOff,
}

impl Source {
    /// A source for a response whose headers have arrived.
    pub(super) fn open(server: String, body: PermitBody, relay: Option<Relay>) -> Self {
        Self { place: 0, server, last_event: None, state: State::Open(body), relay, again: None }
    }

    /// A source for the events of an `InteractiveCall`.
    pub(super) fn told(from: mpsc::Receiver<Vec<u8>>) -> Self {
        Self {
            place: 0,
            server: String::new(),
            last_event: None,
            state: State::Told(from),
            relay: None,
            again: None,
        }
    }

    /// A source for server-initiated messages, which reconnects for as long as the client listens.
    pub(super) fn listening(
        (place, server): (usize, String),
        letter: Letter,
        endpoint: Endpoint,
        relay: Relay,
    ) -> Self {
        let state = State::Waiting(Box::pin(tokio::time::sleep(Duration::ZERO)));
        Self { place, server, last_event: None, state, relay: Some(relay), again: Some((letter, endpoint)) }
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Heard> {
        let heard = match &mut self.state {
            State::Opening(response) => match Pin::new(response).poll(context) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(Ok(response)) => self.opened(response),
                Poll::Ready(Err(_)) => self.rest(),
            },
            State::Open(body) => match Pin::new(body).poll_frame(context) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(Some(Ok(frame))) => Heard::Bytes(frame),
                Poll::Ready(Some(Err(_))) if self.again.is_none() => Heard::BrokenOff,
                Poll::Ready(Some(Err(_)) | None) => self.rest(),
            },
            State::Waiting(pause) => match pause.as_mut().poll(context) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(()) => self.ask(),
            },
            State::Told(from) => match from.poll_recv(context) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(Some(event)) => Heard::Bytes(Frame::data(event.into())),
                Poll::Ready(None) => self.rest(),
            },
            State::Over => Heard::Over,
        };
        Poll::Ready(heard)
    }

    /// Reconnects after a server error. Any other response that is not a stream means that the server offers none.
    fn opened(&mut self, response: Response<PermitBody>) -> Heard {
        let (head, body) = response.into_parts();
        if head.status.is_success() && is_stream(&head.headers) {
            self.state = State::Open(body);
            Heard::More
        } else if head.status.is_server_error() {
            self.rest()
        } else {
            self.state = State::Over;
            Heard::Over
        }
    }

    fn ask(&mut self) -> Heard {
        let asked = self.again.as_ref().and_then(|(letter, endpoint)| {
            let mut request = letter.request(endpoint).ok()?;
            if let Some(id) = self.last_event.as_ref().and_then(|id| HeaderValue::from_str(id).ok()) {
                request.headers_mut().insert(LAST_EVENT, id);
            }
            Some(send::start(endpoint, request).boxed())
        });
        self.state = asked.map_or(State::Over, State::Opening);
        Heard::More
    }

    fn rest(&mut self) -> Heard {
        self.state = match &self.again {
            Some(_) => State::Waiting(Box::pin(tokio::time::sleep(PAUSE))),
            None => State::Over,
        };
        Heard::More
    }
}

impl Flow {
    pub(super) fn into_body(self) -> Unmetered {
        Unmetered::Stream(relay::Source::Mcp(Box::new(self)))
    }

    /// The number of progress notifications relayed so far.
    pub(crate) fn progress_notifications(&self) -> u64 {
        self.sources.iter().filter_map(|source| source.relay.as_ref()).map(|relay| relay.progress).sum()
    }

    pub(crate) fn poll(&mut self, context: &mut Context<'_>) -> NextFrame {
        let mut are_over = true;
        for at in 0..self.sources.len() {
            while self.ready.is_empty() {
                match self.sources[at].poll(context) {
                    Poll::Ready(Heard::Bytes(frame)) => match self.take(at, frame) {
                        Ok(Some(frame)) => return Poll::Ready(Some(Ok(frame))),
                        Ok(None) => {}
                        Err(broken) => return Poll::Ready(Some(Err(broken))),
                    },
                    Poll::Ready(Heard::More) => {}
                    Poll::Ready(Heard::BrokenOff) => return Poll::Ready(Some(Err(End::UpstreamCut))),
                    Poll::Ready(Heard::Over) => break,
                    Poll::Pending => {
                        are_over = false;
                        break;
                    }
                }
            }
        }
        if !self.ready.is_empty() {
            return Poll::Ready(Some(Ok(self.due())));
        }
        if are_over {
            return Poll::Ready(None);
        }
        let Some(beat) = &mut self.beat else { return Poll::Pending };
        if beat.as_mut().poll(context).is_pending() {
            return Poll::Pending;
        }
        self.ready.extend_from_slice(b":\n\n");
        Poll::Ready(Some(Ok(self.due())))
    }

    /// Returns the frame if it is forwarded unchanged. Otherwise appends its rewritten events to `buffer`.
    fn take(&mut self, at: usize, frame: Frame<Bytes>) -> Result<Option<Frame<Bytes>>, End> {
        let Some(relay) = &mut self.sources[at].relay else {
            self.heard();
            return Ok(Some(frame));
        };
        let Ok(chunk) = frame.into_data() else { return Ok(None) };
        relay.feed(&chunk, &mut self.marks, &mut self.ready).map_err(|malformed| {
            tracing::warn!(error = %malformed.message, "an MCP server sent a malformed event");
            End::UpstreamBroken
        })?;
        let source = &mut self.sources[at];
        if source.relay.as_mut().is_some_and(|relay| std::mem::take(&mut relay.has_changed)) {
            self.lists.forget(&source.server);
        }
        if source.again.is_some() {
            source.last_event = self.marks.heard.get(&source.place).cloned();
        }
        Ok(None)
    }

    fn due(&mut self) -> Frame<Bytes> {
        self.heard();
        Frame::data(Bytes::from(std::mem::take(&mut self.ready)))
    }

    fn heard(&mut self) {
        if let Some(beat) = &mut self.beat {
            beat.as_mut().reset(Instant::now() + BEAT);
        }
    }

    pub(crate) fn is_end_stream(&self) -> bool {
        let is_over = |source: &Source| {
            matches!(&source.state, State::Over)
                || source.relay.is_none()
                    && matches!(&source.state, State::Open(body) if body.is_end_stream())
        };
        self.ready.is_empty() && self.sources.iter().all(is_over)
    }

    pub(crate) fn size_hint(&self) -> SizeHint {
        match &self.sources[..] {
            [Source { state: State::Open(body), relay: None, .. }] if self.ready.is_empty() => {
                body.size_hint()
            }
            _ => SizeHint::default(),
        }
    }
}

/// Starts the timer for the first keep-alive comment.
pub(super) fn beat() -> Pin<Box<Sleep>> {
    Box::pin(tokio::time::sleep(BEAT))
}
