//! Recognizes an HTTP/1 request that was written but not read, such as on a pooled connection that was closing.
//!
//! A server may close an idle connection at any time (RFC 9112, section 9.5). The client then sees a close without a
//! response, as it does when a server fails in the middle of a request. Only the first case also causes a TCP reset,
//! because data that the server never read is lost (RFC 9293, section 3.6.1).
//!
//! So when a reused connection closes without a response, [`StaleDetector`] briefly waits for a reset. If one arrives,
//! the error is marked as [`Unread::Stale`], and the request can safely be sent again.

use std::error::Error;
use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep};

use super::Stream;
use super::liveness::AckTimeout;

/// A reset follows the close within one round trip. The wait for it is the time that connecting took, plus this margin.
const RESET_MARGIN: Duration = Duration::from_millis(100);

/// The start of a TLS alert record (RFC 8446, section 5.1), with which a TLS server rejects plain HTTP.
const TLS_ALERT: &[u8] = &[21, 3];

/// A sign that the server has not read the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Unread {
    #[error("the server closed an idle connection without reading the request")]
    Stale,
    #[error("the server responded with a TLS alert")]
    ExpectsTls,
}

impl Unread {
    /// Finds such a sign among the causes of a request's failure.
    pub(crate) fn of(error: &(dyn Error + 'static)) -> Option<Self> {
        let mut causes = std::iter::successors(Some(error), |cause| (*cause).source());
        causes.find_map(|cause| cause.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref().copied())
    }
}

/// An HTTP/1 connection whose errors [`Unread::of`] can classify.
pub(super) struct StaleDetector {
    stream: Box<dyn Stream>,
    reset_wait: Duration,
    state: State,
    ack_timeout: AckTimeout,
}

enum State {
    /// The server has sent nothing yet.
    New,
    /// The last transfer was from the server.
    Responded,
    /// A further request was written, and nothing has been read since.
    Reused,
    /// The server closed the connection in the state `Reused`. A reset may follow until this timer expires.
    Closed(Pin<Box<Sleep>>),
}

impl StaleDetector {
    /// Wraps a connection that has just been opened. Connecting began at `started`.
    pub(super) fn new(stream: Box<dyn Stream>, started: Instant) -> Self {
        Self {
            stream,
            reset_wait: started.elapsed() + RESET_MARGIN,
            state: State::New,
            ack_timeout: AckTimeout::default(),
        }
    }

    fn poll_write_with(
        &mut self,
        write: impl FnOnce(Pin<&mut dyn Stream>) -> Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if matches!(self.state, State::Responded) {
            self.state = State::Reused;
        }
        let written = ready!(write(Pin::new(&mut *self.stream))).map_err(|error| self.classify(error))?;
        self.ack_timeout.record_write(&*self.stream, written);
        Poll::Ready(Ok(written))
    }

    /// A write that fails on a reused connection means that the server did not get the whole request.
    fn classify(&self, error: io::Error) -> io::Error {
        let is_reused = matches!(self.state, State::Reused | State::Closed(_));
        let is_closed = matches!(error.kind(), ErrorKind::BrokenPipe | ErrorKind::ConnectionReset);
        if is_reused && is_closed { io::Error::new(error.kind(), Unread::Stale) } else { error }
    }
}

impl AsyncRead for StaleDetector {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        loop {
            // After the wait, a pending reset makes the close an error. Without one, it is a normal end of the stream.
            if let State::Closed(timer) = &mut this.state {
                ready!(timer.as_mut().poll(context));
                return Poll::Ready(match this.stream.take_error() {
                    Some(error) => Err(this.classify(error)),
                    None => Ok(()),
                });
            }

            let filled_before = buffer.filled().len();
            let result = ready!(Pin::new(&mut this.stream).poll_read(context, buffer));
            let received = &buffer.filled()[filled_before..];
            let has_data = !received.is_empty();
            if matches!(this.state, State::New) && received.starts_with(TLS_ALERT) {
                buffer.set_filled(filled_before);
                return Poll::Ready(Err(io::Error::new(ErrorKind::InvalidData, Unread::ExpectsTls)));
            }
            if has_data {
                this.state = State::Responded;
                this.ack_timeout.record_read();
            }

            let is_closed = match &result {
                Ok(()) => !has_data,
                // TLS reports a close without `close_notify` as `UnexpectedEof`.
                Err(error) => error.kind() == ErrorKind::UnexpectedEof,
            };
            let may_be_stale = is_closed && matches!(this.state, State::Reused);
            if !may_be_stale {
                return Poll::Ready(result);
            }
            // Hide the close for now. The next iteration waits for a reset.
            this.state = State::Closed(Box::pin(sleep(this.reset_wait)));
        }
    }
}

impl AsyncWrite for StaleDetector {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.get_mut().poll_write_with(|stream| stream.poll_write(context, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().poll_write_with(|stream| stream.poll_write_vectored(context, slices))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context).map_err(|error| self.classify(error))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

impl Stream for StaleDetector {
    fn tcp(&self) -> Option<&TcpStream> {
        self.stream.tcp()
    }

    fn take_error(&self) -> Option<io::Error> {
        self.stream.take_error()
    }
}
