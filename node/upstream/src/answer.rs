//! The body of an upstream's answer, never compressed: nobody asks for it, but some proxies in front of providers compress
//! nevertheless, and what can't be read can't be metered or translated.
//!
//! It is decoded as it comes, a small piece at a time and none of it twice, so that events leave when they are there and
//! a few bytes can't become more than a client has taken.

use std::io::{self, Write};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::{error, fmt};

use brotli_decompressor::DecompressorWriter;
use bytes::Bytes;
use flate2::write::MultiGzDecoder;
use http::{HeaderMap, Response, header};
use hyper::body::{Body, Frame, Incoming, SizeHint};

/// Decoded at once.
const STEP_BYTES: usize = 1024;
/// The max output of one step. The whole body has the same limits as one that is not compressed.
const MOST_BYTES: usize = 64 * 1024 * 1024;
const BROTLI_BUFFER_BYTES: usize = 4 * 1024;

/// A body that is still coming.
pub struct Answer {
    body: Incoming,
    /// None: it comes as it is.
    encoded: Option<Box<Encoded>>,
}

/// What is left to decode, and how.
struct Encoded {
    decoder: Decoder,
    came: Bytes,
    is_over: bool,
}

enum Decoder {
    Gzip(Box<MultiGzDecoder<Sink>>),
    Brotli(Box<DecompressorWriter<Sink>>),
}

/// Takes what was decoded, as long as it is not too much.
#[derive(Default)]
struct Sink {
    decoded: Vec<u8>,
}

/// Why no more comes.
#[derive(Debug)]
pub enum Broken {
    /// The connection ended.
    Connection(hyper::Error),
    /// It is not packed as it says.
    Encoding(io::Error),
}

impl fmt::Display for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Connection(error) => error.fmt(f),
            Self::Encoding(error) => write!(f, "what came can't be decompressed: {error}"),
        }
    }
}

impl error::Error for Broken {}

impl Answer {
    /// The body as it was before it was compressed, and headers that say so. An encoding that is not known stays in them.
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
    /// Decodes what came until there is something to hand out. None: all of it is decoded.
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

    /// No more comes: an error if something is missing.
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
            return Err(io::Error::other(format!("it is larger than the {MOST_BYTES} bytes that are taken")));
        }
        self.decoded.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
