//! Reads a request body into memory, within the size, time and memory limits.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming as IncomingBody};

use crate::body_memory::{MemoryFull, MemoryPermit};
use crate::gateway::Limits;
use crate::refusal::Refusal;

/// The time limit for receiving a complete body, so that a slow client cannot hold memory forever.
const BODY_TIMEOUT: Duration = Duration::from_mins(1);

/// The most memory that is allocated from `Content-Length` alone, before the data arrives.
const MAX_PREALLOCATED_BYTES: usize = 1024 * 1024;

/// Reads at most `max_bytes`. The memory stays accounted for until the returned guard is dropped.
///
/// `authenticate` runs before a second chunk is buffered, so that unauthenticated clients cannot occupy memory.
pub(super) async fn read(
    body: IncomingBody,
    limits: &Limits,
    max_bytes: usize,
    authenticate: impl AsyncFnOnce() -> Result<(), Refusal>,
) -> Result<(Bytes, MemoryPermit), Refusal> {
    let mut reader = BodyReader { body, permit: limits.body_memory.empty_permit() };
    let collected = tokio::time::timeout(BODY_TIMEOUT, reader.collect(max_bytes, authenticate)).await;
    let body = collected.map_err(|_| Refusal::BodyTimeout { timeout: BODY_TIMEOUT })??;
    Ok((body, reader.permit))
}

/// Reads a body and accounts for its memory.
struct BodyReader {
    body: IncomingBody,
    permit: MemoryPermit,
}

impl BodyReader {
    /// Collects the body. A single-chunk body, the common case, is not copied. For a longer body, `authenticate` runs
    /// after the first chunk.
    async fn collect(
        &mut self,
        limit: usize,
        authenticate: impl AsyncFnOnce() -> Result<(), Refusal>,
    ) -> Result<Bytes, Refusal> {
        let declared_len = usize::try_from(self.body.size_hint().lower()).unwrap_or(usize::MAX);
        if declared_len > limit {
            return Err(Refusal::TooLarge { limit });
        }
        let Some(first) = self.next_chunk().await? else {
            return Ok(Bytes::new());
        };
        if !self.body.is_end_stream() {
            authenticate().await?;
        }
        let Some(second) = self.next_chunk().await? else {
            return if first.len() > limit { Err(Refusal::TooLarge { limit }) } else { Ok(first) };
        };

        let mut buffer =
            BytesMut::with_capacity(declared_len.min(MAX_PREALLOCATED_BYTES).max(first.len() + second.len()));
        buffer.extend_from_slice(&first);
        let mut next = Some(second);
        while let Some(chunk) = next {
            if buffer.len() + chunk.len() > limit {
                return Err(Refusal::TooLarge { limit });
            }
            buffer.extend_from_slice(&chunk);
            next = self.next_chunk().await?;
        }
        Ok(buffer.freeze())
    }

    async fn next_chunk(&mut self) -> Result<Option<Bytes>, Refusal> {
        if self.body.is_end_stream() {
            return Ok(None);
        }
        while let Some(frame) = self.body.frame().await {
            let frame = frame.map_err(|error| Refusal::UnreadableBody { reason: error.to_string() })?;
            if let Ok(data) = frame.into_data() {
                self.permit
                    .grow(data.len())
                    .map_err(|MemoryFull { limit }| Refusal::BodyMemoryFull { limit })?;
                return Ok(Some(data));
            }
        }
        Ok(None)
    }
}
