//! Coalesces chunks that arrive together into one write. One upstream read often contains a dozen events, but hyper
//! yields one per turn of the event loop, and forwarding each immediately would cost one write per event.
//!
//! Chunks are buffered while every turn yields another, and flushed on the first turn that does not. This takes
//! microseconds and needs no timer. The first and last chunks of a response are not delayed.

use std::collections::VecDeque;

use bytes::Bytes;

/// The number of buffers that hyper queues before it writes.
const MOST_PIECES: usize = 16;
/// Buffering more gains nothing, because copying the data then costs more than the system call.
const MOST_BYTES: usize = 16 * 1024;
/// hyper polls a body twice per turn (`poll_loop` in its `proto/h1/dispatch.rs`). Only by the third poll, in the next
/// turn, has the upstream connection been polled again.
const SILENCES: u8 = 3;

/// The chunks that wait to be sent, in order.
pub(super) struct Gather {
    pieces: VecDeque<Bytes>,
    held_bytes: usize,
    /// The number of polls without data since the last chunk.
    silences: u8,
}

impl Gather {
    /// Starts with chunks that are sent without delay.
    pub(super) fn due(pieces: Vec<Bytes>) -> Self {
        let held_bytes = pieces.iter().map(Bytes::len).sum();
        Self { pieces: pieces.into(), held_bytes, silences: SILENCES }
    }

    /// Appends chunks.
    pub(super) fn extend(&mut self, pieces: impl Iterator<Item = Bytes>) {
        for piece in pieces {
            self.silences = 0;
            self.held_bytes += piece.len();
            self.pieces.push_back(piece);
        }
    }

    /// Records a poll that returned no data.
    pub(super) fn silence(&mut self) {
        self.silences = self.silences.saturating_add(1);
    }

    /// Marks the end of the body, which flushes the buffer.
    pub(super) fn close(&mut self) {
        self.silences = SILENCES;
    }

    /// Whether the buffered chunks should be sent now.
    pub(super) fn is_due(&self) -> bool {
        self.silences >= SILENCES || self.pieces.len() >= MOST_PIECES || self.held_bytes >= MOST_BYTES
    }

    /// Returns the next chunk, if the buffer should be flushed.
    pub(super) fn pop(&mut self) -> Option<Bytes> {
        if !self.is_due() {
            return None;
        }
        self.silences = SILENCES; // Flush the remaining chunks too.
        let piece = self.pieces.pop_front()?;
        self.held_bytes -= piece.len();
        Some(piece)
    }

    /// The number of buffered bytes.
    pub(super) const fn bytes(&self) -> usize {
        self.held_bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pieces.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    enum Do {
        Come(usize, usize),
        Silence,
        Close,
    }
    use Do::{Close, Come, Silence};

    #[test]
    #[rustfmt::skip]
    fn chunks_that_arrive_together_are_flushed_together() {
        const BIG: usize = MOST_BYTES;
        let steps = [
            // event     flushed why
            (Come(1, 9),     0, "more may come"),
            (Silence,        0, "hyper polls"),
            (Silence,        0, "and polls again in the same turn"),
            (Come(1, 9),     0, "the next turn has data, so more may follow"),
            (Silence,        0, "polled"),
            (Silence,        0, "polled again"),
            (Silence,        2, "the next turn has no data: flush both"),
            (Silence,        0, "the buffer is empty"),
            (Come(1, 9),     0, "the next burst begins"),
            (Silence,        0, "polled"),
            (Come(0, 0),     0, "a partial event does not delay the flush"),
            (Silence,        0, "polled again"),
            (Silence,        1, "the earlier chunk is flushed"),
            (Come(15, 9),    0, "not enough yet"),
            (Come(2, 9),    17, "enough: hyper would write them anyway"),
            (Come(1, BIG),   1, "a large chunk is flushed at once"),
            (Come(1, 9),     0, "the next burst begins"),
            (Close,          1, "the last chunks are not delayed"),
        ];
        let mut gather = Gather::due(vec![Bytes::from_static(b"first")]);
        let leave = |gather: &mut Gather| std::iter::from_fn(|| gather.pop()).count();
        assert_eq!(leave(&mut gather), 1, "the first chunks are not delayed");
        for (what, expected, why) in steps {
            match what {
                Come(count, bytes) => gather.extend((0..count).map(|_| Bytes::from(vec![b'x'; bytes]))),
                Silence => gather.silence(),
                Close => gather.close(),
            }
            assert_eq!(leave(&mut gather), expected, "{why}");
        }
        assert!(gather.is_empty() && gather.held_bytes == 0);
    }
}
