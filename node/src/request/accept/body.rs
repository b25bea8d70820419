//! Reads a request body into memory, within the size, time and memory limits.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming as IncomingBody};

use super::body_memory::{Held, NoRoom};
use crate::request::gateway::Limits;
use crate::request::refusal::Refusal;

/// The time limit for receiving a complete body, so that a slow client cannot hold memory forever.
const BODY_TIMEOUT: Duration = Duration::from_mins(1);

/// The most memory that is allocated from `Content-Length` alone, before the data arrives.
const SET_ASIDE: usize = 1024 * 1024;

/// Reads at most `max_bytes`. The memory stays accounted for until the returned guard is dropped.
///
/// `authenticate` runs before a second chunk is buffered, so that unauthenticated clients cannot occupy memory.
pub(crate) async fn read(
    body: IncomingBody,
    limits: &Limits,
    max_bytes: usize,
    authenticate: impl AsyncFnOnce() -> Result<(), Refusal>,
) -> Result<(Bytes, Held), Refusal> {
    let mut arriving = Arriving { body, held: limits.body_memory.hold() };
    let collected = tokio::time::timeout(BODY_TIMEOUT, arriving.collect(max_bytes, authenticate)).await;
    let body = collected.map_err(|_| Refusal::BodyTimeout { timeout: BODY_TIMEOUT })??;
    Ok((body, arriving.held))
}

/// Reads a body and accounts for its memory.
struct Arriving {
    body: IncomingBody,
    held: Held,
}

impl Arriving {
    /// Collects the body. A single-chunk body, the common case, is not copied. For any other, `authenticate` runs after
    /// the first chunk.
    async fn collect(
        &mut self,
        limit: usize,
        is_welcome: impl AsyncFnOnce() -> Result<(), Refusal>,
    ) -> Result<Bytes, Refusal> {
        let announced = usize::try_from(self.body.size_hint().lower()).unwrap_or(usize::MAX);
        if announced > limit {
            return Err(Refusal::TooLarge { limit });
        }
        let Some(first) = self.next().await? else {
            return Ok(Bytes::new());
        };
        if !self.body.is_end_stream() {
            is_welcome().await?;
        }
        let Some(second) = self.next().await? else {
            return if first.len() > limit { Err(Refusal::TooLarge { limit }) } else { Ok(first) };
        };

        let mut whole = BytesMut::with_capacity(announced.min(SET_ASIDE).max(first.len() + second.len()));
        whole.extend_from_slice(&first);
        let mut next = Some(second);
        while let Some(piece) = next {
            if whole.len() + piece.len() > limit {
                return Err(Refusal::TooLarge { limit });
            }
            whole.extend_from_slice(&piece);
            next = self.next().await?;
        }
        Ok(whole.freeze())
    }

    async fn next(&mut self) -> Result<Option<Bytes>, Refusal> {
        if self.body.is_end_stream() {
            return Ok(None);
        }
        while let Some(frame) = self.body.frame().await {
            let frame = frame.map_err(|error| Refusal::BrokenBody { reason: error.to_string() })?;
            if let Ok(data) = frame.into_data() {
                self.held.grow(data.len()).map_err(|NoRoom { limit }| Refusal::NoRoom { limit })?;
                return Ok(Some(data));
            }
        }
        Ok(None)
    }
}
