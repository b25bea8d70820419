//! The body of an upstream request: either buffered slices of the client's body, or the client's body as a stream.
//!
//! A request that the server has not processed is sent again, so each attempt reads the body through a
//! [`BodyReader`] of its own. The chunks of a stream are kept for that purpose, up to [`MAX_KEPT_BYTES`]. A new reader
//! replays the kept chunks, and then continues with the rest of the stream.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tollgate_api::edit::Segments;

/// A streamed body can be sent again until more than this has been read after its first chunk.
pub const MAX_KEPT_BYTES: usize = 256 * 1024;

/// Why a body could not be read to its end.
pub type BodyError = Box<dyn std::error::Error + Send + Sync>;

/// The body of an upstream request.
pub struct UpstreamBody {
    shared: Arc<Mutex<Shared>>,
    /// The size of the whole body, if it is known.
    length: Option<u64>,
}

/// A body that is still arriving.
pub enum Stream {
    /// The body of the client's request.
    Client(Incoming),
    /// Chunks that end with `None`. Closing the channel before that aborts the request.
    Channel(mpsc::Receiver<Option<Bytes>>),
}

/// What the readers of a body share. Only the newest reader may use it.
struct Shared {
    /// The start of the body, which is all of a buffered one.
    kept: Vec<Bytes>,
    /// How many more bytes of `rest` may be kept. `None` once the body cannot be sent again.
    room: Option<usize>,
    /// `None` at the end of the body.
    rest: Option<Stream>,
    /// How many readers were created. Each new one invalidates the earlier ones.
    readers: usize,
    /// Set when a chunk is read.
    was_sent: Option<Arc<AtomicBool>>,
}

/// Reads a body from its start, without copying it.
pub(crate) struct BodyReader {
    shared: Arc<Mutex<Shared>>,
    /// The value of `Shared::readers` while this is the newest reader.
    number: usize,
    /// The index of the next chunk in `Shared::kept`.
    position: usize,
    remaining_bytes: Option<u64>,
}

impl From<Segments> for UpstreamBody {
    fn from(segments: Segments) -> Self {
        let length = segments.len() as u64;
        Self::new(segments.into_parts(), None, Some(length))
    }
}

impl From<Stream> for UpstreamBody {
    fn from(stream: Stream) -> Self {
        match &stream {
            Stream::Client(body) if body.is_end_stream() => Segments::default().into(),
            Stream::Client(body) => {
                let length = body.size_hint().exact();
                Self::new(Vec::new(), Some(stream), length)
            }
            Stream::Channel(_) => Self::new(Vec::new(), Some(stream), None),
        }
    }
}

impl UpstreamBody {
    fn new(kept: Vec<Bytes>, rest: Option<Stream>, length: Option<u64>) -> Self {
        let shared = Shared { kept, room: Some(MAX_KEPT_BYTES), rest, readers: 0, was_sent: None };
        Self { shared: Arc::new(Mutex::new(shared)), length }
    }

    /// Makes the body set `was_sent` when a chunk of it is sent.
    pub(crate) fn report_to(&self, was_sent: &Arc<AtomicBool>) {
        self.shared.lock().was_sent = Some(Arc::clone(was_sent));
    }

    /// Ends all earlier readers. Returns a new one, or `None` if the start of the body is gone.
    pub(crate) fn reader(&self) -> Option<BodyReader> {
        let mut shared = self.shared.lock();
        shared.readers += 1;
        let can_replay = shared.room.is_some();
        can_replay.then(|| BodyReader {
            shared: Arc::clone(&self.shared),
            number: shared.readers,
            position: 0,
            remaining_bytes: self.length,
        })
    }
}

impl Shared {
    /// Reads the next frame of the stream.
    fn poll_rest(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let frame = match &mut self.rest {
            None => None,
            Some(Stream::Client(body)) => ready!(Pin::new(body).poll_frame(cx).map_err(Into::into)),
            Some(Stream::Channel(chunks)) => match ready!(chunks.poll_recv(cx)) {
                Some(chunk) => chunk.map(|chunk| Ok(Frame::data(chunk))),
                None => Some(Err("the client's body is incomplete".into())),
            },
        };
        match &frame {
            Some(Ok(frame)) => match frame.data_ref() {
                Some(chunk) => self.keep(chunk),
                None => self.forbid_replay(), // Trailers are not kept.
            },
            Some(Err(_)) => self.forbid_replay(),
            None => self.rest = None,
        }
        Poll::Ready(frame)
    }

    /// Keeps a chunk for the next reader. If it does not fit, the body cannot be sent again.
    fn keep(&mut self, chunk: &Bytes) {
        let Some(room) = self.room else { return };
        // The first chunk does not count, because it may be a whole file that is in memory anyway.
        let counted_bytes = if self.kept.is_empty() { 0 } else { chunk.len() };
        if counted_bytes > room {
            self.forbid_replay();
            return;
        }
        self.room = Some(room - counted_bytes);
        self.kept.push(chunk.clone());
    }

    fn forbid_replay(&mut self) {
        self.room = None;
        self.kept.clear();
    }
}

impl Body for BodyReader {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let this = self.get_mut();
        let mut shared = this.shared.lock();
        if shared.readers != this.number {
            return Poll::Ready(Some(Err("the request was sent again".into())));
        }
        let frame = match shared.kept.get(this.position) {
            Some(chunk) => Some(Ok(Frame::data(chunk.clone()))),
            None => ready!(shared.poll_rest(cx)),
        };
        if let Some(Ok(frame)) = &frame
            && let Some(chunk) = frame.data_ref()
        {
            this.position += 1;
            this.remaining_bytes = this.remaining_bytes.map(|bytes| bytes.saturating_sub(chunk.len() as u64));
            if let Some(was_sent) = &shared.was_sent {
                was_sent.store(true, Ordering::Relaxed);
            }
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        if self.remaining_bytes.is_some_and(|bytes| bytes > 0) {
            return false;
        }
        let shared = self.shared.lock();
        let has_rest = match &shared.rest {
            None => false,
            Some(Stream::Client(body)) => !body.is_end_stream(),
            Some(Stream::Channel(_)) => true,
        };
        shared.readers == self.number && self.position >= shared.kept.len() && !has_rest
    }

    fn size_hint(&self) -> SizeHint {
        self.remaining_bytes.map_or_else(SizeHint::default, SizeHint::with_exact)
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt as _;

    use super::*;

    /// A body whose chunks have these sizes, and consist of their index.
    fn streamed(sizes: &[usize]) -> (UpstreamBody, Vec<u8>) {
        let (sender, chunks) = mpsc::channel(sizes.len() + 1);
        let mut whole = Vec::new();
        for (index, size) in (0..).zip(sizes) {
            whole.extend(vec![index; *size]);
            sender.try_send(Some(vec![index; *size].into())).unwrap();
        }
        sender.try_send(None).unwrap();
        (Stream::Channel(chunks).into(), whole)
    }

    #[tokio::test]
    async fn a_stream_is_read_again_while_its_start_is_kept() {
        #[rustfmt::skip]
        let cases: [(&[usize], usize, bool, &str); 6] = [
            // chunks                     read  again  why
            (&[3, 4, 5],                  0,    true,  "nothing was read"),
            (&[3, 4, 5],                  2,    true,  "the kept chunks, and then the rest"),
            (&[3, 4, 5],                  4,    true,  "all of it was read"),
            (&[1 << 20, MAX_KEPT_BYTES],  2,    true,  "the first chunk does not count"),
            (&[3, MAX_KEPT_BYTES, 1, 1],  2,    true,  "it is too long only when it is read again"),
            (&[3, MAX_KEPT_BYTES, 1, 1],  3,    false, "too much was read"),
        ];
        for (sizes, read, is_kept, why) in cases {
            let (body, whole) = streamed(sizes);
            let mut first = body.reader().unwrap();
            for _ in 0..read {
                first.frame().await.transpose().unwrap();
            }
            let second = body.reader();
            assert!(first.frame().await.unwrap().is_err(), "the first reader has ended: {why}");
            assert_eq!(second.is_some(), is_kept, "{why}");
            if let Some(second) = second {
                assert!(second.collect().await.unwrap().to_bytes() == whole, "{why}");
            }
        }
    }
}
