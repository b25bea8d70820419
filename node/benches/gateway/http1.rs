//! A minimal HTTP/1.1 parser for the load generator (responses) and the upstream (requests). It is cheap, so that the
//! benchmark measures the proxy. The headers must fit in the buffer. Body data is returned as it arrives and never
//! accumulated.

use std::io;
use std::net::SocketAddr;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Large enough for any headers that a proxy sends, and for several reads of a large body.
const BUFFER_BYTES: usize = 32 * 1024;

/// A connection and its read buffer.
pub(crate) struct Connection {
    stream: TcpStream,
    buffer: Box<[u8]>,
    start: usize,
    end: usize,
}

/// The parsed status line and headers of a message.
pub(crate) struct Head {
    /// The response status, or 0 for a request.
    pub(crate) status: u16,
    pub(crate) body: BodyState,
}

/// The state of reading a body.
pub(crate) enum BodyState {
    Length(usize),
    /// Before a chunk's size line.
    ChunkSize,
    /// Inside a chunk, with this many bytes left.
    Chunk(usize),
    /// After a chunk's data, before its CRLF.
    ChunkEnd,
    /// After the last chunk: trailer lines, up to an empty line.
    Trailer,
    Done,
}

impl Connection {
    pub(crate) async fn connect(address: SocketAddr) -> Result<Self, String> {
        let stream =
            TcpStream::connect(address).await.map_err(|error| format!("connecting to {address}: {error}"))?;
        Self::new(stream).map_err(|error| format!("connecting to {address}: {error}"))
    }

    pub(crate) fn new(stream: TcpStream) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        Ok(Self { stream, buffer: vec![0; BUFFER_BYTES].into_boxed_slice(), start: 0, end: 0 })
    }

    pub(crate) async fn send(&mut self, bytes: &[u8]) -> Result<(), String> {
        self.stream.write_all(bytes).await.map_err(|error| format!("sending: {error}"))
    }

    /// Reads the next message's headers. Returns `None` if the peer closed the connection between messages.
    pub(crate) async fn read_head(&mut self) -> Result<Option<Head>, String> {
        let mut searched = 0;
        loop {
            let buffered = &self.buffer[self.start..self.end];
            if let Some(at) = find(&buffered[searched..], b"\r\n\r\n") {
                let length = searched + at + 4;
                let head = parse_head(&buffered[..length]);
                self.start += length;
                return head.map(Some);
            }
            searched = buffered.len().saturating_sub(3);
            let before = buffered.len();
            if !self.fill().await? {
                return if before == 0 {
                    Ok(None)
                } else {
                    Err("the connection closed in the middle of the headers".to_owned())
                };
            }
        }
    }

    /// Returns the next available body data, or `None` at the end of the body.
    pub(crate) async fn next_data(&mut self, body: &mut BodyState) -> Result<Option<&[u8]>, String> {
        loop {
            match *body {
                BodyState::Done | BodyState::Length(0) => return Ok(None),
                BodyState::Length(left) => {
                    let range = self.available(left).await?;
                    *body = BodyState::Length(left - range.len());
                    return Ok(Some(&self.buffer[range]));
                }
                BodyState::Chunk(left) => {
                    let range = self.available(left).await?;
                    *body = match left - range.len() {
                        0 => BodyState::ChunkEnd,
                        left => BodyState::Chunk(left),
                    };
                    return Ok(Some(&self.buffer[range]));
                }
                BodyState::ChunkEnd => {
                    self.line().await?;
                    *body = BodyState::ChunkSize;
                }
                BodyState::ChunkSize => {
                    let line = self.line().await?;
                    *body = match chunk_size(&self.buffer[line])? {
                        0 => BodyState::Trailer,
                        size => BodyState::Chunk(size),
                    };
                }
                BodyState::Trailer => {
                    if self.line().await?.is_empty() {
                        *body = BodyState::Done;
                    }
                }
            }
        }
    }

    /// Waits until the peer sends data or closes the connection.
    pub(crate) async fn readable(&self) {
        let _either = self.stream.readable().await;
    }

    /// Consumes up to `wanted` buffered bytes, reading first if the buffer is empty.
    async fn available(&mut self, wanted: usize) -> Result<std::ops::Range<usize>, String> {
        if self.start == self.end && !self.fill().await? {
            return Err(format!("the connection closed with {wanted} bytes of the body missing"));
        }
        let first = self.start;
        self.start = self.end.min(first + wanted);
        Ok(first..self.start)
    }

    /// Consumes a line, and returns its range without the CRLF.
    async fn line(&mut self) -> Result<std::ops::Range<usize>, String> {
        loop {
            if let Some(at) = find(&self.buffer[self.start..self.end], b"\r\n") {
                let first = self.start;
                self.start += at + 2;
                return Ok(first..first + at);
            }
            if !self.fill().await? {
                return Err("the connection closed in the middle of a chunked body".to_owned());
            }
        }
    }

    /// Reads more data into the buffer. Returns false if the connection is closed.
    async fn fill(&mut self) -> Result<bool, String> {
        if self.start == self.end {
            self.start = 0;
            self.end = 0;
        } else if self.end == self.buffer.len() {
            self.buffer.copy_within(self.start..self.end, 0);
            self.end -= self.start;
            self.start = 0;
        }
        if self.end == self.buffer.len() {
            return Err(format!("the headers or a line are longer than {BUFFER_BYTES} bytes"));
        }
        let count = self
            .stream
            .read(&mut self.buffer[self.end..])
            .await
            .map_err(|error| format!("receiving: {error}"))?;
        self.end += count;
        Ok(count > 0)
    }
}

/// Returns the position of the first occurrence of `needle`.
pub(crate) fn find(text: &[u8], needle: &[u8]) -> Option<usize> {
    text.windows(needle.len()).position(|window| window == needle)
}

fn parse_head(head: &[u8]) -> Result<Head, String> {
    let invalid =
        |problem: &str| format!("{problem} in the headers `{}`", String::from_utf8_lossy(head).trim_end());
    let mut lines = head.split(|byte| *byte == b'\n');
    let first = lines.next().unwrap_or_default();
    let mut status = 0;
    if first.starts_with(b"HTTP/1.1 ") {
        status = number(&first[9..first.len().min(12)])
            .and_then(|status| u16::try_from(status).ok())
            .ok_or_else(|| invalid("expected a status"))?;
    }
    let mut body = None;
    for line in lines {
        if let Some(value) = header_value(line, b"content-length:") {
            let length = number(value).ok_or_else(|| invalid("expected a number as content-length"))?;
            body = Some(BodyState::Length(length));
        } else if let Some(value) = header_value(line, b"transfer-encoding:") {
            if !value.eq_ignore_ascii_case(b"chunked") {
                return Err(invalid("expected `chunked` as transfer-encoding"));
            }
            body = Some(BodyState::ChunkSize);
        }
    }
    match body {
        Some(body) => Ok(Head { status, body }),
        None if status == 0 => Ok(Head { status, body: BodyState::Done }),
        None => Err(invalid("expected content-length or transfer-encoding")),
    }
}

fn header_value<'a>(line: &'a [u8], name: &[u8]) -> Option<&'a [u8]> {
    let (start, value) = line.split_at_checked(name.len())?;
    start.eq_ignore_ascii_case(name).then(|| value.trim_ascii())
}

fn number(digits: &[u8]) -> Option<usize> {
    std::str::from_utf8(digits).ok()?.parse().ok()
}

fn chunk_size(line: &[u8]) -> Result<usize, String> {
    let digits = line.split(|byte| *byte == b';').next().unwrap_or_default();
    std::str::from_utf8(digits.trim_ascii())
        .ok()
        .and_then(|digits| usize::from_str_radix(digits, 16).ok())
        .ok_or_else(|| format!("expected a chunk size, got `{}`", String::from_utf8_lossy(line)))
}
