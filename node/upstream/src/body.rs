//! The body of an upstream request: either buffered slices of the client's body, or the client's body as a stream.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use tokio::sync::mpsc;
use tollgate_api::edit::Segments;

/// Why a body could not be read to its end.
pub type BodyError = Box<dyn std::error::Error + Send + Sync>;

/// The body of an upstream request.
pub enum UpstreamBody {
    /// A body that is completely in memory.
    Buffered(SegmentsBody),
    /// A body that is still arriving from the client.
    Streaming(Incoming),
    /// A body that arrives in chunks, and ends with `None`. Closing the channel before that aborts the request.
    Channel(mpsc::Receiver<Option<Bytes>>),
}

impl From<Segments> for UpstreamBody {
    fn from(segments: Segments) -> Self {
        Self::Buffered(segments.into())
    }
}

impl UpstreamBody {
    /// Creates a buffered body that sets `was_sent` when its first chunk is sent.
    pub fn with_sent_flag(segments: Segments, was_sent: &Arc<AtomicBool>) -> Self {
        Self::Buffered(SegmentsBody::new(segments, Arc::clone(was_sent)))
    }
}

impl Body for UpstreamBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        match self.get_mut() {
            Self::Buffered(body) => Pin::new(body).poll_frame(context).map_err(|never| match never {}),
            Self::Streaming(body) => Pin::new(body).poll_frame(context).map_err(Into::into),
            Self::Channel(chunks) => chunks.poll_recv(context).map(|next| match next {
                Some(chunk) => chunk.map(|chunk| Ok(Frame::data(chunk))),
                None => Some(Err("the client's body is incomplete".into())),
            }),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Buffered(body) => body.is_end_stream(),
            Self::Streaming(body) => body.is_end_stream(),
            Self::Channel(_) => false,
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Buffered(body) => body.size_hint(),
            Self::Streaming(body) => body.size_hint(),
            Self::Channel(_) => SizeHint::default(),
        }
    }
}

/// A body of known length, which is sent as the slices (`Segments`) that it consists of, without copying them.
pub struct SegmentsBody {
    remaining: VecDeque<Bytes>,
    remaining_bytes: u64,
    was_sent: Arc<AtomicBool>,
}

impl From<Segments> for SegmentsBody {
    fn from(segments: Segments) -> Self {
        Self::new(segments, Arc::default())
    }
}

impl SegmentsBody {
    fn new(segments: Segments, was_sent: Arc<AtomicBool>) -> Self {
        let remaining: VecDeque<Bytes> = segments.into_parts().into();
        let remaining_bytes = remaining.iter().map(|part| part.len() as u64).sum();
        Self { remaining, remaining_bytes, was_sent }
    }
}

impl Body for SegmentsBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let Some(part) = self.remaining.pop_front() else {
            return Poll::Ready(None);
        };
        self.was_sent.store(true, Ordering::Relaxed);
        self.remaining_bytes -= part.len() as u64;
        Poll::Ready(Some(Ok(Frame::data(part))))
    }

    fn is_end_stream(&self) -> bool {
        self.remaining.is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.remaining_bytes)
    }
}
