//! A TCP connection that can be closed with a reset. Hyper owns the socket while it serves, so a shared flag requests
//! the reset.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;

/// A shared flag that requests a TCP reset.
#[derive(Clone, Debug, Default)]
pub(crate) struct ResetFlag(Arc<AtomicBool>);

impl ResetFlag {
    /// Makes all further reads and writes fail, and makes closing the socket send a reset.
    pub(crate) fn reset(&self) {
        self.0.store(true, Ordering::Release);
    }

    fn check(&self) -> io::Result<()> {
        if self.0.load(Ordering::Acquire) {
            return Err(io::ErrorKind::ConnectionReset.into());
        }
        Ok(())
    }
}

/// The server side of a connection.
pub(crate) struct ResettableStream {
    stream: TokioIo<TcpStream>,
    reset_flag: ResetFlag,
}

impl ResettableStream {
    pub(crate) fn new(stream: TcpStream, reset_flag: ResetFlag) -> Self {
        let stream = TokioIo::new(stream);
        Self { stream, reset_flag }
    }
}

impl Drop for ResettableStream {
    fn drop(&mut self) {
        if self.reset_flag.check().is_err() {
            // If this fails, the client sees a normal close instead of a reset.
            let _ = self.stream.inner().set_zero_linger();
        }
    }
}

impl Read for ResettableStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        self.reset_flag.check()?;
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl Write for ResettableStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.reset_flag.check()?;
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.reset_flag.check()?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.reset_flag.check()?;
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.reset_flag.check()?;
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }
}
