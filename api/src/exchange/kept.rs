//! An answer's bytes that are kept while they pass, to be read at its end.

use bytes::Bytes;

use crate::passthrough::ends::LONGEST_TAIL;

/// A body that is read when it is whole; up to a limit.
pub(super) struct Kept {
    parts: Vec<Bytes>,
    length: usize,
    most: usize,
}

impl Kept {
    pub(super) const fn up_to(most: usize) -> Self {
        Self { parts: Vec::new(), length: 0, most }
    }

    /// Keeps the chunk's memory, without a copy.
    pub(super) fn keep(&mut self, chunk: &Bytes) {
        self.length += chunk.len();
        self.parts.push(chunk.clone());
        if self.is_over() {
            let mut length = 0;
            let first = self.parts.iter().rposition(|part| {
                length += part.len();
                length >= LONGEST_TAIL
            });
            self.parts.drain(..first.unwrap_or(0));
        }
    }

    /// The end of a body that is over the limit, where providers put the usage.
    pub(super) fn tail(&self) -> Vec<u8> {
        self.parts.concat()
    }

    pub(super) const fn is_over(&self) -> bool {
        self.length > self.most
    }

    /// The whole body, unless it was over the limit.
    pub(super) fn take(&mut self) -> Option<Bytes> {
        let mut parts = (!self.is_over()).then(|| std::mem::take(&mut self.parts))?;
        match parts.len() {
            1 => parts.pop(),
            _ => Some(parts.concat().into()),
        }
    }
}
