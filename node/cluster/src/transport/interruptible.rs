//! Aborts an open connection on an outside event: the server stops, or the peer's certificate is no longer trusted.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, MaybeDone, maybe_done};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Why the connection of a peer ends after a rotation of the CA.
pub(super) const DISTRUSTED: &str = "the peer's certificate is from a CA that was replaced";

/// A stream whose reads fail once a future has completed.
pub(super) struct Interruptible<S> {
    stream: S,
    /// Completes with the reason.
    interruption: MaybeDone<BoxFuture<'static, &'static str>>,
}

impl<S> Interruptible<S> {
    pub(super) fn new(stream: S, interruption: impl Future<Output = &'static str> + Send + 'static) -> Self {
        Self { stream, interruption: maybe_done(interruption.boxed()) }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Interruptible<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        // HTTP/2 always has a read pending on a connection, so checking here is enough.
        let _stored_in_place = self.interruption.poll_unpin(cx);
        if let MaybeDone::Done(reason) = self.interruption {
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::ConnectionAborted, reason)));
        }
        Pin::new(&mut self.stream).poll_read(cx, into)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Interruptible<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
