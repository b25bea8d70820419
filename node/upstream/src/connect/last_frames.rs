//! Lets an HTTP/2 connection read the server's last frames after a write has failed.
//!
//! A server that reloads sends its last responses and a GOAWAY, and closes the connection. A request that is already
//! on its way causes a TCP reset, so the next write fails. `h2` would then fail all streams with the same error,
//! although the unread frames say which requests were processed. This wrapper hides the write error from `h2`.

use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use super::Stream;

/// A connection that discards all writes once the server has closed it. It ends when reading does.
pub(super) struct LastFrames {
    stream: Box<dyn Stream>,
    is_closed: bool,
}

impl LastFrames {
    pub(super) const fn new(stream: Box<dyn Stream>) -> Self {
        Self { stream, is_closed: false }
    }

    /// Returns the result of `write`, or `discarded` if the server has closed the connection.
    fn poll_unless_closed<T>(
        &mut self,
        discarded: T,
        write: impl FnOnce(Pin<&mut dyn Stream>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if !self.is_closed {
            match write(Pin::new(&mut *self.stream)) {
                Poll::Ready(Err(error)) if is_close(&error) => self.is_closed = true,
                result @ (Poll::Ready(_) | Poll::Pending) => return result,
            }
        }
        Poll::Ready(Ok(discarded))
    }
}

fn is_close(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::BrokenPipe | ErrorKind::ConnectionReset)
}

impl AsyncRead for LastFrames {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for LastFrames {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.get_mut().poll_unless_closed(bytes.len(), |stream| stream.poll_write(context, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let length = slices.iter().map(|slice| slice.len()).sum();
        self.get_mut().poll_unless_closed(length, |stream| stream.poll_write_vectored(context, slices))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().poll_unless_closed((), |stream| stream.poll_flush(context))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().poll_unless_closed((), |stream| stream.poll_shutdown(context))
    }
}

impl Stream for LastFrames {
    fn is_h2(&self) -> bool {
        self.stream.is_h2()
    }

    fn tcp(&self) -> Option<&TcpStream> {
        self.stream.tcp()
    }

    fn take_error(&self) -> Option<io::Error> {
        self.stream.take_error()
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use tollgate_crds::Egress;

    use super::super::{Connector, TransportConfig};

    /// An empty SETTINGS frame, and a GOAWAY whose last stream is 0 (RFC 9113, sections 6.5 and 6.8).
    const LAST_FRAMES: &[u8] = b"\0\0\0\x04\0\0\0\0\0\0\0\x08\x07\0\0\0\0\0\0\0\0\0\0\0\0\0";

    #[tokio::test]
    async fn a_goaway_is_read_although_the_request_cannot_be_written() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let uri: http::Uri = format!("http://{}", listener.local_addr().unwrap()).parse().unwrap();
        let config = TransportConfig { h2: true, ..TransportConfig::for_uri(&uri, Egress::Direct) };
        let stream = crate::send::connect(&Connector::new(&config).unwrap(), &uri).await.unwrap();
        let (mut sender, connection) = h2::client::handshake(stream).await.unwrap();

        // The client's preface is unread, so closing the socket resets the connection.
        let (mut server, _) = listener.accept().unwrap();
        server.write_all(LAST_FRAMES).unwrap();
        drop(server);

        let (response, _) = sender.send_request(http::Request::get(uri).body(()).unwrap(), true).unwrap();
        tokio::spawn(connection);
        let error = response.await.unwrap_err();
        assert!(error.is_remote() && error.is_go_away(), "{error:?}");
    }
}
