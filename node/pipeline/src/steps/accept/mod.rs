//! Accept: reads a request's body into memory, once, within the size, time and memory limits.

mod encoding;

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Incoming as IncomingBody};
use tokio::time::{Instant, timeout_at};

use crate::call::Call;
use crate::call::kind::Kind;
use crate::refusal::Refusal;
use encoding::Encoding;

/// The time limit for receiving a complete body, so that a slow client cannot hold memory forever.
const BODY_TIMEOUT: Duration = Duration::from_mins(1);

/// The most memory that is allocated from `Content-Length` alone, before the data arrives.
const MAX_PREALLOCATED_BYTES: usize = 1024 * 1024;

/// A connection's read buffer grows to this size while it receives a long body.
const READ_BUFFER_BYTES: usize = 64 * 1024;

/// The part of a body that needs more than one read, or decompression.
pub(crate) struct Rest {
    body: IncomingBody,
    encoding: Encoding,
    max_bytes: usize,
    deadline: Instant,
}

/// Reads the first chunk, unless the body has been read. That is usually all of it, and is not copied. Otherwise the
/// rest is returned, so that the client can be authenticated before it occupies more memory.
pub(crate) async fn begin(call: &mut Call, max_bytes: usize) -> Result<Option<Rest>, Refusal> {
    let Some(body) = call.unread_body.take() else { return Ok(None) };
    // Only the body of a model call is decompressed. Other bodies are forwarded with their encoding.
    let is_decoded = matches!(call.kind, Kind::Model(_));
    let encoding = if is_decoded { Encoding::take(&mut call.headers)? } else { Encoding::Identity };
    let mut rest = Rest { body, encoding, max_bytes, deadline: Instant::now() + BODY_TIMEOUT };
    rest.check_size(rest.declared_bytes())?;
    call.body = rest.next_chunk(call).await?.unwrap_or_default();
    rest.check_size(call.body.len())?;
    Ok((!rest.body.is_end_stream() || encoding != Encoding::Identity).then_some(rest))
}

impl Rest {
    /// Completes the call's body.
    pub(crate) async fn read(mut self, call: &mut Call) -> Result<(), Refusal> {
        let expected = call.body.len().saturating_add(self.declared_bytes()).min(MAX_PREALLOCATED_BYTES);
        if let Some(second) = self.next_chunk(call).await? {
            let mut buffer = BytesMut::with_capacity(expected.max(call.body.len() + second.len()));
            buffer.extend_from_slice(&std::mem::take(&mut call.body));
            let mut next = Some(second);
            while let Some(chunk) = next {
                self.check_size(buffer.len() + chunk.len())?;
                buffer.extend_from_slice(&chunk);
                // `chunk` is still alive during this read. That makes hyper allocate a new read buffer, instead of
                // keeping the one whose memory it has already filled.
                next = self.next_chunk(call).await?;
            }
            // The connection's read buffer has grown too. That memory is already in use, so it cannot be refused.
            call.memory.grow_anyway(buffer.len().min(READ_BUFFER_BYTES));
            call.body = buffer.freeze();
        }
        if self.encoding == Encoding::Gzip {
            // The decompressed body gets a new, empty permit (`sibling`), which then replaces the compressed body's.
            let compressed = std::mem::take(&mut call.body);
            (call.body, call.memory) =
                encoding::gunzip(compressed, self.max_bytes, call.memory.sibling()).await?;
        }
        Ok(())
    }

    /// Reads the next chunk and counts it toward the memory limit. Only received bytes count, because otherwise a
    /// client could block others just by sending a large `Content-Length`.
    async fn next_chunk(&mut self, call: &mut Call) -> Result<Option<Bytes>, Refusal> {
        while !self.body.is_end_stream() {
            let frame = timeout_at(self.deadline, self.body.frame()).await;
            let Some(frame) = frame.map_err(|_| Refusal::BodyTimeout { timeout: BODY_TIMEOUT })? else {
                break;
            };
            let frame = frame.map_err(|error| Refusal::UnreadableBody { reason: error.to_string() })?;
            if let Ok(data) = frame.into_data() {
                call.memory.grow(data.len())?;
                return Ok(Some(data));
            }
        }
        Ok(None)
    }

    /// The unread bytes according to `Content-Length`, or 0 without that header.
    fn declared_bytes(&self) -> usize {
        usize::try_from(self.body.size_hint().lower()).unwrap_or(usize::MAX)
    }

    const fn check_size(&self, bytes: usize) -> Result<(), Refusal> {
        if bytes > self.max_bytes { Err(Refusal::TooLarge { limit: self.max_bytes }) } else { Ok(()) }
    }
}
