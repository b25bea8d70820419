//! Buffers a response body so that it can be parsed when it is complete.

use bytes::Bytes;

use crate::passthrough::head_tail::MAX_TAIL_BYTES;

/// A response body buffer. Above the size limit, only the end of the body is retained.
pub(super) struct BodyBuffer {
    parts: Vec<Bytes>,
    length: usize,
    max_bytes: usize,
}

impl BodyBuffer {
    pub(super) const fn with_limit(max_bytes: usize) -> Self {
        Self { parts: Vec::new(), length: 0, max_bytes }
    }

    /// Appends a chunk without copying it.
    pub(super) fn push(&mut self, chunk: &Bytes) {
        self.length += chunk.len();
        self.parts.push(chunk.clone());
        if self.is_over_limit() {
            // Only the last chunks that together cover the tail are kept.
            let mut tail_bytes = 0;
            let first_tail_part = self.parts.iter().rposition(|part| {
                tail_bytes += part.len();
                tail_bytes >= MAX_TAIL_BYTES
            });
            self.parts.drain(..first_tail_part.unwrap_or(0));
        }
    }

    /// The end of a body that is over the limit, where providers put the usage.
    pub(super) fn tail(&self) -> Vec<u8> {
        self.parts.concat()
    }

    pub(super) const fn is_over_limit(&self) -> bool {
        self.length > self.max_bytes
    }

    /// Returns the complete body, or `None` if it exceeded the limit.
    pub(super) fn take(&mut self) -> Option<Bytes> {
        if self.is_over_limit() {
            return None;
        }
        let mut parts = std::mem::take(&mut self.parts);
        match parts.len() {
            1 => parts.pop(),
            _ => Some(parts.concat().into()),
        }
    }
}
