//! The client's side of a WebSocket connection. It reads messages within the size and memory limits, runs the timers,
//! and reports when the node starts to *drain* (shut down gracefully).

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use futures_util::{SinkExt as _, StreamExt as _};
use http::StatusCode;
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::sync::watch;
use tokio::time::{Interval, MissedTickBehavior, interval, timeout};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message, Utf8Bytes};
use tollgate_pipeline::pools::{Full, Permit};
use tollgate_pipeline::refusal::Refusal;
use tollgate_pipeline::state::drain::Waiter;
use tollgate_pipeline::state::gateway::Gateway;

use super::client::Client;
use super::event::Failure;

const TICK: Duration = Duration::from_secs(1);
/// The time between two checks of a credential, which can expire without a change of the configuration.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(20);
/// The time between pings on a quiet connection. It is below the common idle timeout of proxies, which is 30 s.
const PING_INTERVAL: Duration = Duration::from_secs(20);
/// The idle timeout is the node's `client_timeout` times this factor, because a connection stays open while its user
/// reads or thinks.
const IDLE_FACTOR: u32 = 10;
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
const READ_BUFFER_BYTES: usize = 16 * 1024;

/// An open connection to a client.
pub(super) struct Socket {
    stream: WebSocketStream<CountedIo>,
    gateway: Arc<Gateway>,
    /// The max size of a message.
    max_bytes: usize,
    /// None once the drain has been reported.
    draining: Option<watch::Receiver<bool>>,
    drain_timeout: Waiter,
    ticks: Interval,
    /// When a text message was last received or sent. Pings do not count, so they do not prevent the idle timeout.
    last_message: Instant,
    /// When anything was last sent, including a ping.
    last_write: Instant,
    /// The configuration revision with which the credential was last checked.
    checked_revision: Option<u64>,
    checked_at: Instant,
}

/// What happened on the client's side.
pub(super) enum Input {
    /// A message.
    Text(Utf8Bytes),
    /// A second has passed.
    Tick,
    /// The connection must close once the model responses that are running have ended.
    Ending(Failure),
    /// Nothing more can be read. The client may still be told why.
    Gone(Option<Failure>),
}

impl Socket {
    /// Returns `None` if the client disconnected during the handshake.
    pub(super) async fn open(
        upgrade: OnUpgrade,
        Client { gateway, handshake, .. }: &Client,
        max_bytes: usize,
        draining: watch::Receiver<bool>,
    ) -> Option<Self> {
        let io = TokioIo::new(timeout(CLOSE_TIMEOUT, upgrade).await.ok()?.ok()?);
        // This leaves room for a message of the max size, as much again in frame headers and control frames, and what
        // is read ahead.
        let max_pending = max_bytes.saturating_mul(2) + 2 * READ_BUFFER_BYTES;
        let read_buffer = handshake.memory.sibling();
        let write_buffer = handshake.memory.sibling();
        let io = CountedIo {
            io,
            read_buffer,
            write_buffer,
            pending: 0,
            max_pending,
            full: None,
            is_broken: false,
        };

        let config = WebSocketConfig::default()
            .read_buffer_size(READ_BUFFER_BYTES)
            .max_message_size(Some(max_bytes))
            .max_frame_size(Some(max_bytes));
        let stream = WebSocketStream::from_raw_socket(io, Role::Server, Some(config)).await;

        let mut ticks = interval(TICK);
        let now = Instant::now();
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let gateway = Arc::clone(gateway);
        let draining = Some(draining);
        let drain_timeout = gateway.drain.timed_out.waiter();

        Some(Self {
            stream,
            gateway,
            max_bytes,
            draining,
            drain_timeout,
            ticks,
            last_message: now,
            last_write: now,
            checked_revision: None,
            checked_at: now,
        })
    }

    /// Waits for a message, a tick, the start of a drain or its timeout. Cancel safe.
    pub(super) async fn next(&mut self) -> Input {
        loop {
            let message = tokio::select! {
                biased;
                () = &mut self.drain_timeout => return Input::Gone(Some(shutting_down())),
                () = drain(&mut self.draining) => return Input::Ending(shutting_down()),
                _ = self.ticks.tick() => return Input::Tick,
                message = self.stream.next() => message,
            };
            match message {
                Some(Ok(Message::Text(text))) => {
                    self.last_message = Instant::now();
                    self.stream.get_mut().pending = 0;
                    return Input::Text(text);
                }
                Some(Ok(Message::Ping(_) | Message::Pong(_) | Message::Frame(_))) => {}
                Some(Ok(Message::Binary(_))) => {
                    let message = "expected a text message, got a binary one";
                    let failure = Failure::with_code(StatusCode::BAD_REQUEST, "invalid_frame", message);
                    return Input::Gone(Some(failure.closing(CloseCode::Unsupported)));
                }
                Some(Ok(Message::Close(_))) | None => return Input::Gone(None),
                Some(Err(error)) => return Input::Gone(Some(self.explain(&error))),
            }
        }
    }

    /// Sends a text message. A failed write is not reported, because the next read fails too.
    pub(super) async fn send(&mut self, text: impl Into<Utf8Bytes>) {
        self.last_message = Instant::now();
        self.write(Message::Text(text.into())).await;
    }

    /// Sends a ping if nothing has been sent for a while.
    pub(super) async fn keep_alive(&mut self) {
        if self.last_write.elapsed() >= PING_INTERVAL {
            self.write(Message::Ping(bytes::Bytes::new())).await;
        }
    }

    /// Returns the error that closes the connection if it has had no message for too long.
    pub(super) fn idle_failure(&self) -> Option<Failure> {
        let limit = self.gateway.limits.client_timeout.saturating_mul(IDLE_FACTOR);
        if self.last_message.elapsed() < limit {
            return None;
        }
        let message = format!("the connection was idle for {} s; open a new one", limit.as_secs());
        Some(
            Failure::with_code(StatusCode::REQUEST_TIMEOUT, "idle_timeout", message)
                .closing(CloseCode::Normal),
        )
    }

    /// Whether the client should be authenticated again, because the configuration has changed or its credential may
    /// have expired. A result of true restarts the interval.
    pub(super) fn is_check_due(&mut self) -> bool {
        let revision = Some(self.gateway.config.latest().revision);
        let is_due = self.checked_revision != revision || self.checked_at.elapsed() >= EXPIRY_INTERVAL;
        if is_due {
            self.checked_revision = revision;
            self.checked_at = Instant::now();
        }
        is_due
    }

    /// Sends the error, if any, and closes the connection.
    pub(super) async fn close(mut self, failure: Option<Failure>) {
        if self.stream.get_ref().full.is_some() {
            self.stream = discard_message(self.stream).await;
        }
        let code = failure.as_ref().and_then(|failure| failure.close).unwrap_or(CloseCode::Normal);
        let reason = failure.as_ref().and_then(|failure| failure.event["error"]["code"].as_str());
        let reason = reason.unwrap_or_default().into();
        if let Some(failure) = failure {
            self.send(failure.event.to_string()).await;
        }
        self.close_with(Some(CloseFrame { code, reason })).await;
    }

    pub(super) async fn close_with(mut self, frame: Option<CloseFrame>) {
        let closed = async {
            // If the client has closed first, `close` fails, and `flush` sends the reply to its close frame.
            let _ = self.stream.close(frame).await;
            let _ = self.stream.flush().await;
            self.stream.get_mut().shutdown().await
        };
        let _the_client_may_be_gone = timeout(CLOSE_TIMEOUT, closed).await;
    }

    async fn write(&mut self, message: Message) {
        self.last_write = Instant::now();
        let buffer = &mut self.stream.get_mut().write_buffer;
        // The message already exists, so its size is counted even beyond the memory limit.
        buffer.grow_anyway(message.len().saturating_sub(buffer.amount()));
        if self.stream.send(message).await.is_err() {
            self.stream.get_mut().is_broken = true;
        }
    }

    /// Turns a read error into the error event and the close code for the client.
    fn explain(&self, error: &Error) -> Failure {
        let (refusal, code) = if matches!(error, Error::Capacity(_)) {
            (Refusal::TooLarge { limit: self.max_bytes }, CloseCode::Size)
        } else if let Some(full) = self.stream.get_ref().full {
            (full.into(), CloseCode::Again)
        } else {
            (Refusal::UnreadableBody { reason: error.to_string() }, CloseCode::Protocol)
        };
        Failure::new(&refusal.into_error()).closing(code)
    }
}

/// Frees the part of a message that has used up the node's memory. Otherwise other requests would be refused until the
/// connection has closed, which the client can delay by not reading.
async fn discard_message(stream: WebSocketStream<CountedIo>) -> WebSocketStream<CountedIo> {
    let mut io = stream.into_inner();
    io.read_buffer.shrink_to(0);
    let config = WebSocketConfig::default().read_buffer_size(READ_BUFFER_BYTES);
    WebSocketStream::from_raw_socket(io, Role::Server, Some(config)).await
}

/// The error that closes the connections of a draining node.
fn shutting_down() -> Failure {
    let message = "this node is shutting down; open a new connection";
    let failure = Failure::with_code(StatusCode::SERVICE_UNAVAILABLE, "server_shutting_down", message);
    failure.closing(CloseCode::Away)
}

/// Completes once, when the node starts to drain.
async fn drain(draining: &mut Option<watch::Receiver<bool>>) {
    let Some(signal) = draining else { return std::future::pending().await };
    let _ = signal.wait_for(|draining| *draining).await; // A closed channel also means draining.
    *draining = None;
}

/// Counts the connection's read and write buffers toward the node's memory limit for bodies. Each buffer stays as large
/// as the longest message that it has held.
struct CountedIo {
    io: TokioIo<Upgraded>,
    read_buffer: Permit,
    write_buffer: Permit,
    /// The bytes that were read since the last text message.
    pending: usize,
    /// The limit of `pending`. Without it, a client could send control frames such as pings forever, because the size
    /// limit applies only to messages.
    max_pending: usize,
    /// Why the read buffer could not grow.
    full: Option<Full>,
    /// A write has failed, for example because the client stopped reading.
    is_broken: bool,
}

impl AsyncRead for CountedIo {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.is_broken {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        if self.pending > self.max_pending {
            return Poll::Ready(Err(io::Error::other("too many control frames")));
        }

        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.io).poll_read(cx, buffer))?;
        self.pending += buffer.filled().len() - before;
        // Count the memory for the bytes that exceed the buffer's largest size so far.
        let growth = self.pending.saturating_sub(self.read_buffer.amount());
        self.full = self.read_buffer.grow(growth).err();
        if self.full.is_some() {
            return Poll::Ready(Err(io::ErrorKind::OutOfMemory.into()));
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for CountedIo {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.is_broken {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
