//! The streaming response body for an MCP client. SSE comments keep an idle connection alive.
//!
//! A producer sends [`Chunk`]s, which carry bytes for the client and facts about the call, such as whether it must be
//! paid for. The pipeline polls the stream through [`ToolStream`], and collects those facts for settlement and logs.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt as _};
use futures_util::stream::{self, BoxStream, StreamExt as _};
use http::Response;
use http_body_util::BodyExt as _;
use hyper::body::Frame;
use tokio::sync::mpsc;
use tokio::time::{Instant, Sleep, sleep};
use tollgate_telemetry::context::{EndReason, RequestContext};

use super::response::set_sse_headers;
use tollgate_pipeline::call::response::PermitBody;
use tollgate_pipeline::{Charge, NextFrame, Source, ToolStream, Unmetered};

/// Proxies and load balancers typically close a connection that is idle for about a minute.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(20);
/// A server that has not rejected a call within this time is running it.
const REJECTION_TIME: Duration = Duration::from_secs(1);

/// A part of a response, and what it says about the request.
#[derive(Default)]
pub(crate) struct Chunk {
    pub(super) bytes: Bytes,
    /// Whether the call must be paid for. `None` leaves the earlier decision in place.
    pub(super) charge: Option<Charge>,
    /// The number of progress notifications.
    pub(super) progress: u64,
    /// Set if the server has failed.
    pub(super) end: Option<EndReason>,
    /// Set if the response is an error.
    pub(super) error: Option<String>,
}

impl From<Vec<u8>> for Chunk {
    fn from(bytes: Vec<u8>) -> Self {
        Self { bytes: bytes.into(), ..Self::default() }
    }
}

/// A streaming response body.
pub(crate) struct McpStream {
    chunks: BoxStream<'static, Chunk>,
    /// `None` if the body is not an SSE stream, because a keep-alive would corrupt it.
    keep_alive: Option<Pin<Box<Sleep>>>,
    /// The latest decision about the charge, until the pipeline takes it.
    charge: Option<Charge>,
    /// When the call is charged, unless the server rejects it first.
    due: Option<Pin<Box<Sleep>>>,
    /// The number of progress notifications relayed so far.
    pub(crate) progress: u64,
    /// How the response ended, once it has.
    pub end: EndReason,
    error: Option<String>,
}

impl McpStream {
    /// An SSE stream of what `produce` sends.
    pub(super) fn new<F>(produce: impl FnOnce(Sink<Chunk>) -> F) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let keep_alive = Some(Box::pin(sleep(KEEP_ALIVE_INTERVAL)));
        Self {
            chunks: generate(produce),
            keep_alive,
            charge: None,
            due: None,
            progress: 0,
            end: EndReason::Complete,
            error: None,
        }
    }

    /// Forwards a body unchanged.
    pub(super) fn raw(mut body: PermitBody) -> Self {
        let stream = Self::new(|out| async move {
            while let Some(frame) = body.frame().await {
                let Ok(frame) = frame else {
                    return out
                        .send(Chunk { end: Some(EndReason::UpstreamClosed), ..Chunk::default() })
                        .await;
                };
                out.send(Chunk { bytes: frame.into_data().unwrap_or_default(), ..Chunk::default() }).await;
            }
        });
        Self { keep_alive: None, ..stream }
    }

    pub(super) fn into_sse_response(self) -> Response<Unmetered> {
        let mut response = Response::new(self.into_body());
        set_sse_headers(response.headers_mut());
        response
    }

    pub(super) fn into_body(self) -> Unmetered {
        Unmetered::Stream(Source::Mcp(Box::new(self)))
    }

    /// Records a decision about the charge. `DueSoon` only starts the timer after which the call is charged.
    fn update_charge(&mut self, charge: Option<Charge>) {
        match charge {
            Some(Charge::DueSoon) => {
                self.due.get_or_insert_with(|| Box::pin(sleep(REJECTION_TIME)));
            }
            Some(Charge::Due | Charge::Waived(_)) => {
                self.charge = charge;
                self.due = None;
            }
            None => {}
        }
    }

    /// Wraps bytes as a frame, and restarts the keep-alive timer.
    fn frame(&mut self, bytes: Bytes) -> Frame<Bytes> {
        if let Some(timer) = &mut self.keep_alive {
            timer.as_mut().reset(Instant::now() + KEEP_ALIVE_INTERVAL);
        }
        Frame::data(bytes)
    }
}

impl ToolStream for McpStream {
    fn poll(&mut self, cx: &mut Context<'_>) -> NextFrame {
        while let Poll::Ready(chunk) = self.chunks.poll_next_unpin(cx) {
            let Some(Chunk { bytes, charge, progress, end, error }) = chunk else { return Poll::Ready(None) };
            self.error = error.or(self.error.take());
            self.progress += progress;
            self.end = end.unwrap_or(self.end);
            self.update_charge(charge);
            // An SSE stream reports a failure as an event. Any other body can only be aborted.
            if let Some(end) = end
                && self.keep_alive.is_none()
            {
                return Poll::Ready(Some(Err(end)));
            } else if !bytes.is_empty() {
                return Poll::Ready(Some(Ok(self.frame(bytes))));
            }
        }

        if self.due.as_mut().is_some_and(|due| due.poll_unpin(cx).is_ready()) {
            self.charge = Some(Charge::Due);
            self.due = None;
        }
        let Some(timer) = &mut self.keep_alive else { return Poll::Pending };
        ready!(timer.poll_unpin(cx));
        // An empty SSE comment.
        Poll::Ready(Some(Ok(self.frame(Bytes::from_static(b":\n\n")))))
    }

    /// Returns each decision about the charge once.
    fn take_charge(&mut self) -> Option<Charge> {
        self.charge.take()
    }

    fn record_end(&self, context: &mut RequestContext) {
        context.end = self.end;
        if let Some(message) = &mut context.mcp {
            message.progress = self.progress;
            message.error.clone_from(&self.error);
        }
    }
}

/// The output of a `generate` function.
pub(crate) struct Sink<T>(mpsc::Sender<T>);

impl<T> Sink<T> {
    /// Waits until the stream's reader has taken the previous item.
    pub(super) async fn send(&self, item: T) {
        let _the_stream_owns_the_receiver = self.0.send(item).await;
    }
}

impl<T> Clone for Sink<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

/// A stream of what `produce` sends. It runs only while the stream is polled, and is cancelled when that is dropped.
pub(crate) fn generate<T, F>(produce: impl FnOnce(Sink<T>) -> F) -> BoxStream<'static, T>
where
    T: Send + 'static,
    F: Future<Output = ()> + Send + 'static,
{
    let (sender, mut receiver) = mpsc::channel(1);
    let mut producer: Option<BoxFuture<'static, ()>> = Some(produce(Sink(sender)).boxed());
    let poll = move |cx: &mut Context<'_>| {
        if producer.as_mut().is_some_and(|producer| producer.poll_unpin(cx).is_ready()) {
            producer = None;
        }
        receiver.poll_recv(cx)
    };
    stream::poll_fn(poll).boxed()
}
