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

use super::redact::Redactor;

/// Compressed bytes decoded in one step.
const STEP_BYTES: usize = 1024;
/// The max output of one step, which stops a decompression bomb. The size of the whole body is limited by its reader,
/// as for an uncompressed one.
const MAX_STEP_OUTPUT_BYTES: usize = 64 * 1024 * 1024;
const BROTLI_BUFFER_BYTES: usize = 4 * 1024;

/// A streaming upstream response body.
pub struct UpstreamResponse {
    decoded: DecodedBody,
    /// Masks the request's secrets where the backend's errors quote them.
    redactor: Redactor,
}

struct DecodedBody {
    body: Incoming,
    /// `None` if the body is not compressed.
    decompression: Option<Box<Decompression>>,
}

/// The decoder and its pending input.
struct Decompression {
    decoder: Decoder,
    /// Compressed bytes that have not been decoded yet.
    input: Bytes,
    is_finished: bool,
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
pub enum ResponseBodyError {
    /// The connection failed.
    #[error("{0}")]
    Connection(hyper::Error),
    /// The body does not match its `Content-Encoding`.
    #[error("cannot decompress the response body: {0}")]
    Encoding(io::Error),
}

impl UpstreamResponse {
    /// Decompresses a response, and removes the request's secrets from its errors.
    pub fn new(response: Response<Incoming>, redactor: Redactor) -> Response<Self> {
        DecodedBody::new(response).map(|decoded| Self { decoded, redactor })
    }
}

impl Body for UpstreamResponse {
    type Data = Bytes;
    type Error = ResponseBodyError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, ResponseBodyError>>> {
        let Self { decoded, redactor } = &mut *self;
        redactor.poll_frame(|| Pin::new(&mut *decoded).poll_frame(context))
    }

    fn is_end_stream(&self) -> bool {
        self.redactor.is_end_stream(&self.decoded)
    }

    fn size_hint(&self) -> SizeHint {
        self.redactor.size_hint(&self.decoded)
    }
}

impl DecodedBody {
    /// Wraps the body in a decoder and removes the encoding headers. An unknown encoding is left unchanged.
    fn new(response: Response<Incoming>) -> Response<Self> {
        if !response.headers().contains_key(header::CONTENT_ENCODING) {
            return response.map(|body| Self { body, decompression: None });
        }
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
        let decompression =
            decoder.map(|decoder| Decompression { decoder, input: Bytes::new(), is_finished: false });
        Response::from_parts(head, Self { body, decompression: decompression.map(Box::new) })
    }
}

/// The `Content-Encoding` values in lower case, joined with commas. Several encodings, such as `gzip, br`, match no
/// decoder, so such a body is left unchanged.
fn encoding(headers: &HeaderMap) -> String {
    let all = headers.get_all(header::CONTENT_ENCODING).iter();
    let all: Vec<_> =
        all.map(|value| String::from_utf8_lossy(value.as_bytes()).trim().to_ascii_lowercase()).collect();
    all.join(", ")
}

impl Body for DecodedBody {
    type Data = Bytes;
    type Error = ResponseBodyError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, ResponseBodyError>>> {
        let Self { body, decompression } = &mut *self;
        let Some(decompression) = decompression else {
            return Pin::new(body).poll_frame(context).map_err(ResponseBodyError::Connection);
        };
        while !decompression.is_finished {
            if let Some(decoded) = decompression.step().map_err(ResponseBodyError::Encoding)? {
                return Poll::Ready(Some(Ok(Frame::data(decoded))));
            }
            // The pending input is used up, so read more. A frame with trailers has no data, and adds nothing.
            match ready!(Pin::new(&mut *body).poll_frame(context)) {
                Some(Ok(frame)) => decompression.input = frame.into_data().unwrap_or_default(),
                Some(Err(error)) => return Poll::Ready(Some(Err(ResponseBodyError::Connection(error)))),
                None => {
                    decompression.is_finished = true;
                    let rest = decompression.decoder.finish().map_err(ResponseBodyError::Encoding)?;
                    return Poll::Ready((!rest.is_empty()).then(|| Ok(Frame::data(rest))));
                }
            }
        }
        Poll::Ready(None)
    }

    fn is_end_stream(&self) -> bool {
        match &self.decompression {
            Some(decompression) => decompression.is_finished,
            None => self.body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        if self.decompression.is_some() { SizeHint::default() } else { self.body.size_hint() }
    }
}

impl Decompression {
    /// Decodes pending input until there is output. Returns `None` when the input is used up.
    fn step(&mut self) -> io::Result<Option<Bytes>> {
        while !self.input.is_empty() {
            let chunk = self.input.split_to(self.input.len().min(STEP_BYTES));
            let decoded = self.decoder.decode(&chunk)?;
            if !decoded.is_empty() {
                return Ok(Some(decoded));
            }
        }
        Ok(None)
    }
}

impl Decoder {
    fn decode(&mut self, chunk: &[u8]) -> io::Result<Bytes> {
        match self {
            Self::Gzip(writer) => {
                writer.write_all(chunk)?;
                // The gzip decoder holds its output back until it is flushed.
                writer.flush()?;
            }
            Self::Brotli(writer) => writer.write_all(chunk)?,
        }
        Ok(self.take())
    }

    /// Flushes the decoder at the end of the body. Fails if the body is truncated.
    fn finish(&mut self) -> io::Result<Bytes> {
        match self {
            Self::Gzip(writer) => writer.try_finish()?,
            Self::Brotli(writer) => writer.close()?,
        }
        Ok(self.take())
    }

    /// Takes the output that has been decoded so far.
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
        if self.decoded.len() + bytes.len() > MAX_STEP_OUTPUT_BYTES {
            return Err(io::Error::other(format!(
                "the output exceeds the limit of {MAX_STEP_OUTPUT_BYTES} bytes"
            )));
        }
        self.decoded.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
