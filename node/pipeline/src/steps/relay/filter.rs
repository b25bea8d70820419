//! Changes a response body on its way to the client. A stream is changed event by event, and any other body as a whole.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use futures_util::future::BoxFuture;
use http::{HeaderMap, Response, header};
use hyper::body::{Body, Frame};
use parking_lot::Mutex;
use tollgate_api::exchange::{Adapter, ResponseAdapter};
use tollgate_api::sse::Splitter;
use tollgate_history::kept::recorder::Recorder;

use super::{ResponseAborted, ResponseBody};
use crate::state::objects::scope::Rewriter;

/// The max size of a body that is not a stream.
const MAX_PENDING_BYTES: usize = 64 * 1024 * 1024;

/// A change to a body.
pub(crate) enum Filter {
    /// Replaces the provider's IDs of stored objects.
    Ids(Rewriter),
    /// Keeps the turn, and gives the response its ID.
    Turn(Box<Recorder>),
    /// Converts to the format of a cloud SDK.
    Adapter(Box<ResponseAdapter>),
}

/// A body that is changed as it is read.
pub struct FilteredBody {
    /// `None` after its end.
    inner: Option<ResponseBody>,
    filter: Filter,
    /// `None` if the body is not a stream.
    events: Option<Splitter>,
    /// A body that is not a stream, so far.
    pending: BytesMut,
    /// Gives the end of the body, once another node has its turn. The mutex only makes the body `Sync`.
    withheld: Option<Mutex<BoxFuture<'static, Bytes>>>,
}

/// Whether a response is a stream of server-sent events.
pub fn is_event_stream(headers: &HeaderMap) -> bool {
    let content_type = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    content_type.is_some_and(|value| value.to_ascii_lowercase().contains("text/event-stream"))
}

/// Returns the response with the gateway's IDs.
pub fn with_ids(response: Response<ResponseBody>, rewriter: Rewriter) -> Response<ResponseBody> {
    let is_stream = is_event_stream(response.headers());
    FilteredBody::wrap(response, Filter::Ids(rewriter), is_stream)
}

/// Returns the response, whose turn is kept before the client gets its end.
pub(crate) fn with_kept_turn(response: Response<ResponseBody>, recorder: Recorder) -> Response<ResponseBody> {
    let is_stream = is_event_stream(response.headers());
    FilteredBody::wrap(response, Filter::Turn(Box::new(recorder)), is_stream)
}

/// Returns the response in the format of a cloud SDK.
pub fn adapted(mut response: Response<ResponseBody>, adapter: &Adapter) -> Response<ResponseBody> {
    let is_stream = is_event_stream(response.headers());
    match adapter.response(response.status(), response.headers_mut()) {
        Some(adapter) => FilteredBody::wrap(response, Filter::Adapter(Box::new(adapter)), is_stream),
        None => response,
    }
}

impl Filter {
    fn apply(&mut self, text: Bytes) -> Result<Bytes, ResponseAborted> {
        match self {
            Self::Ids(rewriter) => Ok(rewriter.rewrite(&text)),
            Self::Turn(recorder) => Ok(recorder.record(text)),
            Self::Adapter(adapter) => adapter.convert(text).map_err(|_| ResponseAborted),
        }
    }
}

impl FilteredBody {
    fn wrap(
        mut response: Response<ResponseBody>,
        mut filter: Filter,
        is_stream: bool,
    ) -> Response<ResponseBody> {
        response.headers_mut().remove(header::CONTENT_LENGTH);
        response.map(|mut inner| {
            // A complete body keeps a known length.
            if !is_stream
                && !matches!(&filter, Filter::Turn(recorder) if recorder.deposits())
                && let ResponseBody::Complete { chunks, .. } = &mut inner
                && let Ok(body) = filter.apply(chunks.make_contiguous().concat().into())
            {
                return ResponseBody::from_bytes(body);
            }
            ResponseBody::Filtered(Box::new(Self {
                inner: Some(inner),
                filter,
                events: is_stream.then(Splitter::new),
                pending: BytesMut::new(),
                withheld: None,
            }))
        })
    }

    pub(crate) fn poll(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, ResponseAborted>>> {
        while let Some(inner) = &mut self.inner {
            let ready = if let Some(frame) = ready!(Pin::new(inner).poll_frame(cx)).transpose()? {
                self.push(frame.data_ref().map_or(&[], |data| data))?
            } else {
                // The body has ended. What is left is a whole body that is not a stream, or a stream's unfinished
                // event.
                self.inner = None;
                self.pending.extend_from_slice(self.events.as_ref().map_or(&[], Splitter::pending));
                let last = self.filter.apply(self.pending.split().freeze())?;
                if let Filter::Turn(recorder) = &mut self.filter {
                    self.withheld = recorder.finish().map(Mutex::new);
                }
                last
            };
            if !ready.is_empty() {
                return Poll::Ready(Some(Ok(Frame::data(ready))));
            }
        }
        let Some(withheld) = &mut self.withheld else { return Poll::Ready(None) };
        let end = ready!(withheld.get_mut().as_mut().poll(cx));
        self.withheld = None;
        Poll::Ready((!end.is_empty()).then(|| Ok(Frame::data(end))))
    }

    /// Returns the events that `chunk` completes.
    /// A body that is not a stream is only collected, so the result is empty.
    fn push(&mut self, chunk: &[u8]) -> Result<Bytes, ResponseAborted> {
        let Some(events) = &mut self.events else {
            self.pending.extend_from_slice(chunk);
            if self.pending.len() > MAX_PENDING_BYTES {
                return Err(ResponseAborted);
            }
            return Ok(Bytes::new());
        };
        let mut changed = Vec::new();
        let mut at = 0;
        while let Some(block) = events.next_block(chunk, &mut at).map_err(|_| ResponseAborted)? {
            changed.extend_from_slice(&self.filter.apply(Bytes::copy_from_slice(block.raw))?);
        }
        Ok(changed.into())
    }
}
