//! Lingering close: after the write side is shut down, input from the client is read and discarded for a short time.
//!
//! A refusal can be sent before the request body is read. Closing a socket with unread data resets the connection, so a
//! client that sends its whole request before reading would see a broken pipe instead of the refusal (RFC 9112, section
//! 9.6).

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};
use tokio::time::Sleep;

use super::activity::Activity;

/// Long enough to discard tens of megabytes. Also the max delay caused by a client that never closes its side.
const LINGER: Duration = Duration::from_secs(1);
const CHUNK_BYTES: usize = 16 * 1024;

/// A client stream that lingers on shutdown, and reads at most [`Activity::max_read_bytes`] at a time.
pub(super) struct Lingering<S> {
    stream: S,
    activity: Arc<Activity>,
    /// Started when the write side is shut down.
    deadline: Option<Pin<Box<Sleep>>>,
}

impl<S> Lingering<S> {
    pub(super) fn new(stream: S, activity: Arc<Activity>) -> Self {
        Self { stream, activity, deadline: None }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Lingering<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Some(limit) = self.activity.max_read_bytes() else {
            return Pin::new(&mut self.stream).poll_read(context, buffer);
        };
        Pin::new(&mut (&mut self.stream).take(limit)).poll_read(context, buffer)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Lingering<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { stream, deadline, .. } = self.get_mut();
        let deadline = if let Some(deadline) = deadline {
            deadline
        } else {
            ready!(Pin::new(&mut *stream).poll_shutdown(context))?;
            deadline.insert(Box::pin(tokio::time::sleep(LINGER)))
        };
        let mut discarded = [0; CHUNK_BYTES];
        while deadline.as_mut().poll(context).is_pending() {
            let mut chunk = ReadBuf::new(&mut discarded);
            let read = ready!(Pin::new(&mut *stream).poll_read(context, &mut chunk));
            if read.is_err() || chunk.filled().is_empty() {
                break; // The client has closed its side too.
            }
        }
        Poll::Ready(Ok(()))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }
}
