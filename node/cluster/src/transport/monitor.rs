//! Tells a slow connection from a dead one. Both ends of a connection have a monitor between HTTP/2 and TLS.
//!
//! ```text
//!  sender ── DATA, DATA, DATA … ──▶ receiver
//!         ◀── receipt … receipt ──
//! ```
//!
//! A sender cannot see its own progress: sockets, proxies and peer relays buffer megabytes, and an HTTP/2 ping waits
//! behind them. So the receiver sends receipts while data arrives. A receipt is an extension frame, which HTTP/2 itself
//! and nodes of older releases ignore (RFC 9113, section 5.5).
//!
//! A large message makes *progress* while its frames keep arriving. Progress restarts the timeouts of the calls that
//! wait for the message.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

use super::frames::{CLIENT_PREFACE_BYTES, DATA, Frame, FrameCursor, HEADER_BYTES};
use super::progress::Progress;

/// A connection is closed if the peer is silent for `PING_INTERVAL` plus `PING_TIMEOUT`.
pub(super) const PING_INTERVAL: Duration = Duration::from_secs(2);
pub(super) const PING_TIMEOUT: Duration = Duration::from_secs(3);
/// hyper sends the pings, but must not time them out: it would do so even while other bytes arrive.
pub(super) const HYPER_PING_TIMEOUT: Duration = Duration::from_hours(24);

/// The time between two reports of a message's progress. A message that arrives faster needs none.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
/// A node that receives data is never silent for longer than this.
const ALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// A large message is split into frames of this size, the default of `SETTINGS_MAX_FRAME_SIZE`.
const FULL_FRAME_BYTES: usize = 16 << 10;

/// The frame type of a receipt, which HTTP/2 does not define.
const RECEIPT: u8 = 0xf7;
/// The flag of a receipt for a part of a large message.
const PROGRESS_FLAG: u8 = 0x1;
/// A receipt that only shows that the receiver is alive. A receipt is a frame header without a payload: three bytes of
/// length, the type, the flags, and four bytes of stream ID.
const ALIVE_RECEIPT: [u8; HEADER_BYTES] = [0, 0, 0, RECEIPT, 0, 0, 0, 0, 0];
/// A receipt that also extends the sender's timeouts.
const PROGRESS_RECEIPT: [u8; HEADER_BYTES] = [0, 0, 0, RECEIPT, PROGRESS_FLAG, 0, 0, 0, 0];

/// A stream that records its progress, and fails when the peer goes silent.
pub(super) struct Monitored<S> {
    stream: S,
    progress: Progress,
    /// Tracks the HTTP/2 frames in the bytes that are read.
    incoming: FrameCursor,
    /// Tracks the frames in the bytes that are written, because a receipt can only go between two frames.
    outgoing: FrameCursor,
    transfer: Transfer,
    /// When this node last wrote to the stream.
    written_at: Instant,
    /// The bytes of the pending receipt that are still to be written. An empty slice means that only the flush is left.
    receipt: Option<&'static [u8]>,
    /// The timer that runs while nothing arrives from the peer.
    silence: Pin<Box<Sleep>>,
    /// Whether the silence has lasted for `PING_INTERVAL`. hyper then sends a ping, and `silence` runs for
    /// `PING_TIMEOUT`.
    is_ping_due: bool,
}

/// The large message that is arriving, if any.
enum Transfer {
    Idle,
    /// `stream` is the message's HTTP/2 stream ID. `reported_at` is the time of its first frame or last report.
    Receiving {
        stream: u32,
        reported_at: Instant,
    },
}

impl<S: AsyncWrite + Unpin> Monitored<S> {
    /// Monitors a client's end. An HTTP/2 client sends a fixed preface before its first frame, which the cursor skips.
    pub(super) fn client(stream: S, progress: Progress) -> Self {
        Self { outgoing: FrameCursor::after_preface(CLIENT_PREFACE_BYTES), ..Self::new(stream, progress) }
    }

    pub(super) fn server(stream: S, progress: Progress) -> Self {
        Self { incoming: FrameCursor::after_preface(CLIENT_PREFACE_BYTES), ..Self::new(stream, progress) }
    }

    fn new(stream: S, progress: Progress) -> Self {
        Self {
            stream,
            progress,
            incoming: FrameCursor::default(),
            outgoing: FrameCursor::default(),
            transfer: Transfer::Idle,
            written_at: Instant::now(),
            receipt: None,
            silence: Box::pin(sleep(PING_INTERVAL)),
            is_ping_due: false,
        }
    }

    /// Records that `bytes` have arrived, and prepares a receipt if one is due.
    fn record_read(&mut self, bytes: &[u8]) {
        let now = Instant::now();
        self.silence.as_mut().reset(now + PING_INTERVAL);
        self.is_ping_due = false;

        let mut due: Option<&'static [u8]> = None;
        self.incoming.advance(bytes, |frame| match frame.kind {
            // The peer has received more of a large message from this node.
            RECEIPT if frame.flags & PROGRESS_FLAG != 0 => self.progress.record(now),
            DATA => {
                if self.transfer.advance(frame, now) {
                    self.progress.record(now);
                    due = Some(&PROGRESS_RECEIPT);
                } else if now - self.written_at >= ALIVE_INTERVAL {
                    // A progress receipt that is already due takes precedence.
                    due.get_or_insert(&ALIVE_RECEIPT);
                }
            }
            _ => {}
        });
        // The receipt is dropped if another one is pending, or if this node is in the middle of writing a frame. In
        // both cases the peer is about to hear from this node anyway.
        if self.receipt.is_none() && self.outgoing.allows_insertion() {
            self.receipt = due;
        }
    }

    /// Writes and flushes the pending receipt, if there is one.
    fn poll_send_receipt(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while let Some(rest) = self.receipt {
            if rest.is_empty() {
                ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
                self.receipt = None;
                self.written_at = Instant::now();
            } else {
                let count = ready!(Pin::new(&mut self.stream).poll_write(cx, rest))?;
                if count == 0 {
                    return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
                }
                self.receipt = Some(&rest[count..]);
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Writes `slices` after the pending receipt, and tracks where their frames end.
    fn poll_send(&mut self, cx: &mut Context<'_>, slices: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        ready!(self.poll_send_receipt(cx))?;
        let written = ready!(Pin::new(&mut self.stream).poll_write_vectored(cx, slices))?;
        self.written_at = Instant::now();
        let mut remaining = written;
        for slice in slices {
            let count = remaining.min(slice.len());
            self.outgoing.advance(&slice[..count], |_| {});
            remaining -= count;
        }
        Poll::Ready(Ok(written))
    }

    /// Fails a pending operation if the peer has been silent for too long. The timer has two stages: `PING_INTERVAL`,
    /// then `PING_TIMEOUT`. A single timer would expire at once after this process was suspended, before the peer could
    /// answer a ping.
    fn fail_if_silent<T>(&mut self, cx: &mut Context<'_>, poll: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        while poll.is_pending() && self.silence.as_mut().poll(cx).is_ready() {
            if self.is_ping_due {
                let reason = format!("the peer was silent for {:?}", PING_INTERVAL + PING_TIMEOUT);
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, reason)));
            }
            self.is_ping_due = true;
            self.silence.as_mut().reset(Instant::now() + PING_TIMEOUT);
        }
        poll
    }
}

impl Transfer {
    /// Records a part of a DATA frame. Returns whether it is time to report progress.
    fn advance(&mut self, frame: Frame, now: Instant) -> bool {
        // A full frame means that a large message continues. A shorter frame on the same stream ends that message.
        let is_full = frame.payload_bytes >= FULL_FRAME_BYTES;
        let Self::Receiving { stream, reported_at } = *self else {
            if is_full {
                *self = Self::Receiving { stream: frame.stream, reported_at: now };
            }
            return false;
        };
        if !is_full {
            if stream == frame.stream {
                *self = Self::Idle;
            }
            return false;
        }
        let is_report_due = now - reported_at >= PROGRESS_INTERVAL;
        if is_report_due {
            *self = Self::Receiving { stream: frame.stream, reported_at: now };
        }
        is_report_due
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Monitored<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let start = into.filled().len();
        let poll = Pin::new(&mut self.stream).poll_read(cx, into);
        if into.filled().len() > start {
            self.record_read(&into.filled()[start..]);
        }
        // A read never waits for a receipt. If the receipt fails, the next write reports the error.
        let _may_be_unfinished = self.poll_send_receipt(cx);
        self.fail_if_silent(cx, poll)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Monitored<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let poll = self.poll_send(cx, slices);
        self.fail_if_silent(cx, poll)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut self.stream).poll_flush(cx);
        self.fail_if_silent(cx, poll)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut self.stream).poll_shutdown(cx);
        self.fail_if_silent(cx, poll)
    }
}
