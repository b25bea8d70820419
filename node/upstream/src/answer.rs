//! The body of an upstream response, decompressed if necessary. The gateway does not request compression, but some
//! proxies compress anyway, and a compressed body cannot be metered or translated.
//!
//! Decompression is incremental and in small steps, so that events are forwarded without delay and a small input cannot
//! expand faster than the client reads.

use std::io::{self, Write};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use brotli_decompressor::DecompressorWriter;
use bytes::Bytes;
use flate2::write::MultiGzDecoder;
use http::{HeaderMap, Response, header};
use hyper::body::{Body, Frame, Incoming, SizeHint};

/// Compressed bytes decoded in one step.
const STEP_BYTES: usize = 1024;
/// Max output of one step. The complete body has the same limits as an uncompressed one.
const MOST_BYTES: usize = 64 * 1024 * 1024;
const BROTLI_BUFFER_BYTES: usize = 4 * 1024;

/// A streaming upstream response body.
pub struct Answer {
    body: Incoming,
    /// `None` if the body is not compressed.
    encoded: Option<Box<Encoded>>,
}

/// The decoder and its pending input.
struct Encoded {
    decoder: Decoder,
    came: Bytes,
    is_over: bool,
}

enum Decoder {
    Gzip(Box<MultiGzDecoder<Sink>>),
    Brotli(Box<DecompressorWriter<Sink>>),
}

/// Collects the output of one step, up to `MAX_STEP_OUTPUT_BYTES`.
#[derive(Default)]
struct Sink {
    decoded: Vec<u8>,
}

/// An error while reading an upstream response body.
#[derive(Debug, thiserror::Error)]
pub enum Broken {
    /// The connection failed.
    #[error("{0}")]
    Connection(hyper::Error),
    /// The body does not match its `Content-Encoding`.
    #[error("cannot decompress the response body: {0}")]
    Encoding(io::Error),
}

impl Answer {
    /// Wraps the body in a decoder and removes the encoding headers. An unknown encoding is left unchanged.
    pub fn of(response: Response<Incoming>) -> Response<Self> {
        let (mut head, body) = response.into_parts();
        let decoder = match encoding(&head.headers).as_str() {
            "identity" => {
                head.headers.remove(header::CONTENT_ENCODING);
                None
            }
            "gzip" | "x-gzip" => Some(Decoder::Gzip(Box::new(MultiGzDecoder::new(Sink::default())))),
            "br" => {
                let writer = DecompressorWriter::new(Sink::default(), BROTLI_BUFFER_BYTES);
                Some(Decoder::Brotli(Box::new(writer)))
            }
            _ => None,
        };
        if decoder.is_some() {
            head.headers.remove(header::CONTENT_ENCODING);
            head.headers.remove(header::CONTENT_LENGTH);
        }
        let encoded = decoder.map(|decoder| Encoded { decoder, came: Bytes::new(), is_over: false });
        Response::from_parts(head, Self { body, encoded: encoded.map(Box::new) })
    }
}

/// All encodings, in the order in which they were applied.
fn encoding(headers: &HeaderMap) -> String {
    let all = headers.get_all(header::CONTENT_ENCODING).iter();
    let all: Vec<_> =
        all.map(|value| String::from_utf8_lossy(value.as_bytes()).trim().to_ascii_lowercase()).collect();
    all.join(", ")
}

impl Body for Answer {
    type Data = Bytes;
    type Error = Broken;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Broken>>> {
        let Self { body, encoded } = &mut *self;
        let Some(encoded) = encoded else {
            return Pin::new(body).poll_frame(context).map_err(Broken::Connection);
        };
        while !encoded.is_over {
            if let Some(decoded) = encoded.step().map_err(Broken::Encoding)? {
                return Poll::Ready(Some(Ok(Frame::data(decoded))));
            }
            match ready!(Pin::new(&mut *body).poll_frame(context)) {
                Some(Ok(frame)) => encoded.came = frame.into_data().unwrap_or_default(),
                Some(Err(error)) => return Poll::Ready(Some(Err(Broken::Connection(error)))),
                None => {
                    encoded.is_over = true;
                    let rest = encoded.finish().map_err(Broken::Encoding)?;
                    return Poll::Ready(rest.map(|rest| Ok(Frame::data(rest))));
                }
            }
        }
        Poll::Ready(None)
    }

    fn is_end_stream(&self) -> bool {
        self.encoded.as_ref().map_or_else(|| self.body.is_end_stream(), |encoded| encoded.is_over)
    }

    fn size_hint(&self) -> SizeHint {
        if self.encoded.is_some() { SizeHint::default() } else { self.body.size_hint() }
    }
}

impl Encoded {
    /// Decodes pending input until there is output. Returns `None` when the input is used up.
    fn step(&mut self) -> io::Result<Option<Bytes>> {
        while !self.came.is_empty() {
            let piece = self.came.split_to(self.came.len().min(STEP_BYTES));
            let decoded = self.decoder.decode(&piece)?;
            if !decoded.is_empty() {
                return Ok(Some(decoded));
            }
        }
        Ok(None)
    }

    /// Flushes the decoder at the end of the body. Fails if the body is truncated.
    fn finish(&mut self) -> io::Result<Option<Bytes>> {
        let rest = self.decoder.finish()?;
        Ok(Some(rest).filter(|rest| !rest.is_empty()))
    }
}

impl Decoder {
    fn decode(&mut self, piece: &[u8]) -> io::Result<Bytes> {
        match self {
            Self::Gzip(writer) => {
                writer.write_all(piece)?;
                writer.flush()?;
            }
            Self::Brotli(writer) => writer.write_all(piece)?,
        }
        Ok(self.take())
    }

    fn finish(&mut self) -> io::Result<Bytes> {
        match self {
            Self::Gzip(writer) => writer.try_finish()?,
            Self::Brotli(writer) => writer.close()?,
        }
        Ok(self.take())
    }

    fn take(&mut self) -> Bytes {
        let sink = match self {
            Self::Gzip(writer) => writer.get_mut(),
            Self::Brotli(writer) => writer.get_mut(),
        };
        std::mem::take(&mut sink.decoded).into()
    }
}

impl Write for Sink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.decoded.len() + bytes.len() > MOST_BYTES {
            return Err(io::Error::other(format!("the output exceeds the limit of {MOST_BYTES} bytes")));
        }
        self.decoded.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
