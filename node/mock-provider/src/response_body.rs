//! The body of a mock provider response.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::{Body, Frame, SizeHint};

use super::generate::Usage;
use super::playback::Playback;
use super::stats::{Outcome, RequestTracker};

/// A response body.
pub(crate) enum ResponseBody {
    /// An error or control response, which needs no further counting.
    Plain(Full<Bytes>),
    /// A non-streamed response, counted when hyper polls the body.
    Complete {
        bytes: Bytes,
        usage: Usage,
        tracker: RequestTracker,
    },
    Playback(Box<Playback>),
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        match self.get_mut() {
            Self::Plain(body) => Pin::new(body).poll_frame(cx).map_err(|never| match never {}),
            Self::Playback(playback) => playback.poll(cx),
            Self::Complete { bytes, usage, tracker } => {
                if bytes.is_empty() {
                    return Poll::Ready(None);
                }
                tracker.record_output(usage);
                tracker.end(Outcome::Completed);
                Poll::Ready(Some(Ok(Frame::data(std::mem::take(bytes)))))
            }
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Plain(body) => body.size_hint(),
            Self::Complete { bytes, .. } => SizeHint::with_exact(bytes.len() as u64),
            Self::Playback(_) => SizeHint::default(),
        }
    }
}
