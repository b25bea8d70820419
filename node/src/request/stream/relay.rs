//! An answer that is passed on as it comes, trailers and all. Dropped, whole or not, its request is over.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming as IncomingBody, SizeHint};
use tollgate_upstream::ways::Seated;

use super::BrokenOff;
use super::patience::Patience;
use crate::request::admit::Admission;
use crate::telemetry::context::{End, Trail};

/// See the file's purpose.
pub(crate) struct Passing {
    pub(crate) upstream: IncomingBody,
    pub(crate) patience: Patience,
    pub(crate) trail: Trail,
    pub(crate) _admission: Admission,
    pub(crate) _seated: Seated,
}

impl Passing {
    pub(crate) fn poll(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BrokenOff>>> {
        match Pin::new(&mut self.upstream).poll_frame(context) {
            Poll::Ready(Some(Ok(frame))) => {
                self.patience.heard(std::time::Instant::now());
                self.trail.reply_bytes += frame.data_ref().map_or(0, |data| data.len() as u64);
                if self.upstream.is_end_stream() {
                    self.trail.end = End::Whole;
                }
                Poll::Ready(Some(Ok(frame)))
            }
            Poll::Ready(None) => {
                self.trail.end = End::Whole;
                Poll::Ready(None)
            }
            Poll::Ready(Some(Err(_))) => {
                self.trail.end = End::UpstreamCut;
                Poll::Ready(Some(Err(BrokenOff)))
            }
            Poll::Pending => match self.patience.poll_over(context) {
                Poll::Ready(()) => {
                    self.trail.end = End::TimedOut;
                    Poll::Ready(Some(Err(BrokenOff)))
                }
                Poll::Pending => Poll::Pending,
            },
        }
    }

    pub(crate) fn is_end_stream(&self) -> bool {
        self.upstream.is_end_stream()
    }

    pub(crate) fn size_hint(&self) -> SizeHint {
        self.upstream.size_hint()
    }
}
