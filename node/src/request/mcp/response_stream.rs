//! The response body for an MCP client: relays one server's response, or merges the event streams of several servers.
//! SSE comments keep an idle connection alive.

use std::future::Future as _;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt as _};
use http::{HeaderValue, Response};
use hyper::body::{Body as _, Frame, SizeHint};
use hyper_util::client::legacy::Error as ClientError;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::{Instant, Sleep};
use tollgate_api::mcp::{EventCursor, Relay};
use tollgate_upstream::Endpoint;

use super::list_cache::ListCache;
use super::response::set_sse_headers;
use super::server_request::{LAST_EVENT_ID, ServerRequest, is_event_stream};
use crate::request::forward::send::{self, PermitBody};
use crate::request::stream::relay::{self, NextFrame, Unmetered};
use crate::telemetry::context::EndReason;

/// Proxies and load balancers typically close a connection that is idle for about a minute.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(20);
/// The delay before reconnecting to a server that closed its stream or was unreachable.
const RECONNECT_DELAY: Duration = Duration::from_secs(5);

/// Merges server streams into one response body.
pub(crate) struct McpStream {
    pub(super) sources: Vec<Source>,
    pub(super) cursor: EventCursor,
    /// The bytes to send next.
    pub(super) buffer: Vec<u8>,
    /// The keep-alive timer. `None` if the body is not an SSE stream, because a keep-alive would corrupt any other
    /// body.
    pub(super) keep_alive: Option<Pin<Box<Sleep>>>,
    /// Invalidated when a server reports that a list has changed.
    pub(super) list_cache: ListCache,
    pub(super) _permit: Option<OwnedSemaphorePermit>,
}

/// One server's stream.
pub(super) struct Source {
    server_index: usize,
    /// The server's key in the list cache.
    server_key: String,
    /// Sent as `Last-Event-ID` when reconnecting.
    last_event_id: Option<String>,
    state: State,
    /// Rewrites messages for the client. `None` if the bytes are forwarded unchanged.
    relay: Option<Relay>,
    /// The request that reopens the stream when it ends.
    reconnect: Option<(ServerRequest, Endpoint)>,
}

enum State {
    /// Waiting for the response headers.
    Connecting(BoxFuture<'static, Result<Response<PermitBody>, ClientError>>),
    Open(PermitBody),
    Backoff(Pin<Box<Sleep>>),
    /// Events come from an `InteractiveCall` task.
    Channel(mpsc::Receiver<Vec<u8>>),
    Closed,
}

/// The result of polling a source.
enum SourceEvent {
    Frame(Frame<Bytes>),
    StateChanged,
    Closed,
    Failed,
}

impl Source {
    fn new(server_key: String, state: State, relay: Option<Relay>) -> Self {
        Self { server_index: 0, server_key, last_event_id: None, state, relay, reconnect: None }
    }

    /// A source for a response whose headers have arrived.
    pub(super) fn open(server_key: String, body: PermitBody, relay: Option<Relay>) -> Self {
        Self::new(server_key, State::Open(body), relay)
    }

    /// A source for the events of an `InteractiveCall`.
    pub(super) fn from_channel(receiver: mpsc::Receiver<Vec<u8>>) -> Self {
        Self::new(String::new(), State::Channel(receiver), None)
    }

    /// A source for server-initiated messages, which reconnects for as long as the client listens.
    pub(super) fn reconnecting(
        (server_index, server_key): (usize, String),
        outgoing: ServerRequest,
        endpoint: Endpoint,
        relay: Relay,
    ) -> Self {
        let state = State::Backoff(Box::pin(tokio::time::sleep(Duration::ZERO)));
        let reconnect = Some((outgoing, endpoint));
        Self { server_index, reconnect, ..Self::new(server_key, state, Some(relay)) }
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<SourceEvent> {
        Poll::Ready(match &mut self.state {
            State::Connecting(response) => match ready!(Pin::new(response).poll(cx)) {
                Ok(response) => self.on_response(response),
                Err(_) => self.on_disconnect(),
            },
            State::Open(body) => match ready!(Pin::new(body).poll_frame(cx)) {
                Some(Ok(frame)) => SourceEvent::Frame(frame),
                Some(Err(_)) if self.reconnect.is_none() => SourceEvent::Failed,
                Some(Err(_)) | None => self.on_disconnect(),
            },
            State::Backoff(delay) => {
                ready!(delay.as_mut().poll(cx));
                self.connect()
            }
            State::Channel(receiver) => match ready!(receiver.poll_recv(cx)) {
                Some(event) => SourceEvent::Frame(Frame::data(event.into())),
                None => self.on_disconnect(),
            },
            State::Closed => SourceEvent::Closed,
        })
    }

    /// Opens the stream, or reconnects after a 5xx. Any other response means that the server offers no event stream.
    fn on_response(&mut self, response: Response<PermitBody>) -> SourceEvent {
        let (head, body) = response.into_parts();
        if head.status.is_success() && is_event_stream(&head.headers) {
            self.state = State::Open(body);
            SourceEvent::StateChanged
        } else if head.status.is_server_error() {
            self.on_disconnect()
        } else {
            self.state = State::Closed;
            SourceEvent::Closed
        }
    }

    fn connect(&mut self) -> SourceEvent {
        let response = self.reconnect.as_ref().and_then(|(outgoing, endpoint)| {
            let mut request = outgoing.to_http(endpoint).ok()?;
            if let Some(id) = self.last_event_id.as_ref().and_then(|id| HeaderValue::from_str(id).ok()) {
                request.headers_mut().insert(LAST_EVENT_ID, id);
            }
            Some(send::start(endpoint, request).boxed())
        });
        self.state = response.map_or(State::Closed, State::Connecting);
        SourceEvent::StateChanged
    }

    fn on_disconnect(&mut self) -> SourceEvent {
        self.state = match &self.reconnect {
            Some(_) => State::Backoff(Box::pin(tokio::time::sleep(RECONNECT_DELAY))),
            None => State::Closed,
        };
        SourceEvent::StateChanged
    }
}

impl McpStream {
    pub(super) fn new(sources: Vec<Source>, list_cache: ListCache) -> Self {
        let cursor = EventCursor::default();
        Self { sources, cursor, buffer: Vec::new(), keep_alive: None, list_cache, _permit: None }
    }

    /// Builds an SSE response with keep-alives.
    pub(super) fn into_sse_response(mut self) -> Response<Unmetered> {
        self.keep_alive = Some(keep_alive_timer());
        let mut response = Response::new(self.into_body());
        set_sse_headers(response.headers_mut());
        response
    }

    pub(super) fn into_body(self) -> Unmetered {
        Unmetered::Stream(relay::Source::Mcp(Box::new(self)))
    }

    /// The number of progress notifications relayed so far.
    pub(crate) fn progress_notifications(&self) -> u64 {
        self.sources.iter().filter_map(|source| source.relay.as_ref()).map(|relay| relay.progress).sum()
    }

    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> NextFrame {
        let mut all_closed = true;
        for index in 0..self.sources.len() {
            while self.buffer.is_empty() {
                match self.sources[index].poll(cx) {
                    Poll::Ready(SourceEvent::Frame(frame)) => match self.process_frame(index, frame) {
                        Ok(Some(frame)) => return Poll::Ready(Some(Ok(frame))),
                        Ok(None) => {}
                        Err(reason) => return Poll::Ready(Some(Err(reason))),
                    },
                    Poll::Ready(SourceEvent::StateChanged) => {}
                    Poll::Ready(SourceEvent::Failed) => {
                        return Poll::Ready(Some(Err(EndReason::UpstreamClosed)));
                    }
                    Poll::Ready(SourceEvent::Closed) => break,
                    Poll::Pending => {
                        all_closed = false;
                        break;
                    }
                }
            }
        }
        if !self.buffer.is_empty() {
            return Poll::Ready(Some(Ok(self.flush())));
        }
        if all_closed {
            return Poll::Ready(None);
        }
        let Some(timer) = &mut self.keep_alive else { return Poll::Pending };
        ready!(timer.as_mut().poll(cx));
        self.buffer.extend_from_slice(b":\n\n");
        Poll::Ready(Some(Ok(self.flush())))
    }

    /// Returns the frame if it is forwarded unchanged. Otherwise appends its rewritten events to `buffer`.
    fn process_frame(
        &mut self,
        index: usize,
        frame: Frame<Bytes>,
    ) -> Result<Option<Frame<Bytes>>, EndReason> {
        let Some(relay) = &mut self.sources[index].relay else {
            self.reset_keep_alive();
            return Ok(Some(frame));
        };
        let Ok(chunk) = frame.into_data() else { return Ok(None) };
        relay.feed(&chunk, &mut self.cursor, &mut self.buffer).map_err(|malformed| {
            tracing::warn!(error = %malformed.message, "an MCP server sent a malformed event");
            EndReason::UpstreamMalformed
        })?;
        let source = &mut self.sources[index];
        if source.relay.as_mut().is_some_and(|relay| std::mem::take(&mut relay.list_changed)) {
            self.list_cache.invalidate(&source.server_key);
        }
        if source.reconnect.is_some() {
            source.last_event_id = self.cursor.last_ids.get(&source.server_index).cloned();
        }
        Ok(None)
    }

    fn flush(&mut self) -> Frame<Bytes> {
        self.reset_keep_alive();
        Frame::data(Bytes::from(std::mem::take(&mut self.buffer)))
    }

    fn reset_keep_alive(&mut self) {
        if let Some(timer) = &mut self.keep_alive {
            timer.as_mut().reset(Instant::now() + KEEP_ALIVE_INTERVAL);
        }
    }

    pub(crate) fn is_end_stream(&self) -> bool {
        let is_closed = |source: &Source| {
            matches!(&source.state, State::Closed)
                || source.relay.is_none()
                    && matches!(&source.state, State::Open(body) if body.is_end_stream())
        };
        self.buffer.is_empty() && self.sources.iter().all(is_closed)
    }

    pub(crate) fn size_hint(&self) -> SizeHint {
        match &self.sources[..] {
            [Source { state: State::Open(body), relay: None, .. }] if self.buffer.is_empty() => {
                body.size_hint()
            }
            _ => SizeHint::default(),
        }
    }
}

/// Starts the timer for the first keep-alive comment.
pub(super) fn keep_alive_timer() -> Pin<Box<Sleep>> {
    Box::pin(tokio::time::sleep(KEEP_ALIVE_INTERVAL))
}
