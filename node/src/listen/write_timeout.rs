//! A write timeout for client sockets. Without it, a client that stops reading could hold its response buffers and its
//! upstream request indefinitely.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;

use super::activity::Activity;

/// A stream whose writes fail if they make no progress for too long.
pub(crate) struct WriteTimeout<S> {
    stream: S,
    timeout: Duration,
    /// The connection's activity record, which is told about writes and about blocked writes.
    activity: Arc<Activity>,
    /// Set only while a write is blocked, so that the fast path needs no timer.
    stall: Option<Pin<Box<Sleep>>>,
}

impl<S> WriteTimeout<S> {
    /// Wraps `stream`. A write fails after it has been blocked for `timeout`.
    pub(crate) fn new(stream: S, timeout: Duration, activity: Arc<Activity>) -> Self {
        Self { stream, timeout, activity, stall: None }
    }

    /// Returns the result of a write, or a timeout error if the write has been blocked for too long.
    fn check_timeout(
        &mut self,
        outcome: Poll<io::Result<usize>>,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        if let Poll::Ready(result) = &outcome {
            self.activity.record_write(result.as_ref().copied().unwrap_or(0));
            if self.stall.take().is_some() {
                self.activity.unblock();
            }
            return outcome;
        }
        let timeout = self.timeout;
        let stall = self.stall.get_or_insert_with(|| Box::pin(tokio::time::sleep(timeout)));
        self.activity.block();
        stall.as_mut().poll(context).map(|()| {
            let message = format!("the client read no data for {} s", timeout.as_secs());
            Err(io::Error::new(io::ErrorKind::TimedOut, message))
        })
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for WriteTimeout<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for WriteTimeout<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let outcome = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.check_timeout(outcome, context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let outcome = Pin::new(&mut self.stream).poll_write_vectored(context, slices);
        self.check_timeout(outcome, context)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    /// Needs no timeout: flushing a socket does nothing.
    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn a_stalled_reader_times_out_and_a_slow_one_does_not() {
        let limit = Duration::from_millis(200);
        let activity = Arc::new(Activity::default());
        let (near, mut far) = tokio::io::duplex(8);
        let mut near = WriteTimeout::new(near, limit, Arc::clone(&activity));

        near.write_all(b"it fits.").await.unwrap();
        assert!(near.stall.is_none(), "the fast path has no timer");
        let started = Instant::now();
        let slow = async {
            // Reads one byte at a time. The total time exceeds the limit, but no single pause does.
            for _ in 0..8 {
                tokio::time::sleep(limit / 5).await;
                far.read_u8().await.unwrap();
            }
        };
        // The reader is polled first: after a stall of the machine, both timers are due.
        let ((), written) = tokio::join!(biased; slow, near.write_all(b"eight..."));
        written.unwrap();
        assert!(started.elapsed() > limit && near.stall.is_none());

        let error = near.write_all(b"x").await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut, "{error}");
        assert!(!activity.is_idle() && !activity.is_idle(), "what was not taken is still there");
    }
}
