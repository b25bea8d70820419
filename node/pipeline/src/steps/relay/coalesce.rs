//! Coalesces chunks that arrive together into one write. One upstream read often contains a dozen events, but hyper
//! yields one per turn of the event loop, and forwarding each immediately would cost one write per event.
//!
//! Chunks are buffered while every turn yields another, and flushed on the first turn that does not. This takes
//! microseconds and needs no timer. The first and last chunks of a response are not delayed.

use std::collections::VecDeque;

use bytes::Bytes;

/// The number of buffers that hyper queues before it writes.
const MAX_CHUNKS: usize = 16;
/// Buffering more gains nothing, because copying the data then costs more than the system call.
const MAX_BYTES: usize = 16 * 1024;
/// hyper polls a body twice per turn (`poll_loop` in its `proto/h1/dispatch.rs`). Only by the third poll, in the next
/// turn, has the upstream connection been polled again.
const MAX_EMPTY_POLLS: u8 = 3;

/// The chunks that wait to be sent, in order.
pub(crate) struct Coalescer {
    chunks: VecDeque<Bytes>,
    buffered_bytes: usize,
    /// The number of polls without data since the last chunk.
    empty_polls: u8,
}

impl Coalescer {
    /// Starts with chunks that are sent without delay.
    pub(crate) fn new(chunks: Vec<Bytes>) -> Self {
        let buffered_bytes = chunks.iter().map(Bytes::len).sum();
        Self { chunks: chunks.into(), buffered_bytes, empty_polls: MAX_EMPTY_POLLS }
    }

    /// Appends chunks.
    pub(crate) fn extend(&mut self, chunks: impl Iterator<Item = Bytes>) {
        for chunk in chunks {
            self.empty_polls = 0;
            self.buffered_bytes += chunk.len();
            self.chunks.push_back(chunk);
        }
    }

    /// Records a poll that returned no data.
    pub(crate) fn record_empty_poll(&mut self) {
        self.empty_polls = self.empty_polls.saturating_add(1);
    }

    /// Marks the end of the body, which flushes the buffer.
    pub(crate) fn close(&mut self) {
        self.empty_polls = MAX_EMPTY_POLLS;
    }

    /// Whether the buffered chunks should be sent now.
    pub(crate) fn should_flush(&self) -> bool {
        self.empty_polls >= MAX_EMPTY_POLLS
            || self.chunks.len() >= MAX_CHUNKS
            || self.buffered_bytes >= MAX_BYTES
    }

    /// Returns the next chunk, if the buffer should be flushed.
    pub(crate) fn pop(&mut self) -> Option<Bytes> {
        if !self.should_flush() {
            return None;
        }
        self.empty_polls = MAX_EMPTY_POLLS; // Flush the remaining chunks too.
        let chunk = self.chunks.pop_front()?;
        self.buffered_bytes -= chunk.len();
        Some(chunk)
    }

    /// The number of buffered bytes.
    pub(crate) const fn bytes(&self) -> usize {
        self.buffered_bytes
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    enum Step {
        Arrive(usize, usize),
        EmptyPoll,
        Close,
    }
    use Step::{Arrive, Close, EmptyPoll};

    #[test]
    #[rustfmt::skip]
    fn chunks_that_arrive_together_are_flushed_together() {
        const BIG: usize = MAX_BYTES;
        let steps = [
            // event     flushed why
            (Arrive(1, 9),     0, "more may come"),
            (EmptyPoll,        0, "hyper polls"),
            (EmptyPoll,        0, "and polls again in the same turn"),
            (Arrive(1, 9),     0, "the next turn has data, so more may follow"),
            (EmptyPoll,        0, "polled"),
            (EmptyPoll,        0, "polled again"),
            (EmptyPoll,        2, "the next turn has no data: flush both"),
            (EmptyPoll,        0, "the buffer is empty"),
            (Arrive(1, 9),     0, "the next burst begins"),
            (EmptyPoll,        0, "polled"),
            (Arrive(0, 0),     0, "a partial event does not delay the flush"),
            (EmptyPoll,        0, "polled again"),
            (EmptyPoll,        1, "the earlier chunk is flushed"),
            (Arrive(15, 9),    0, "not enough yet"),
            (Arrive(2, 9),    17, "enough: hyper would write them anyway"),
            (Arrive(1, BIG),   1, "a large chunk is flushed at once"),
            (Arrive(1, 9),     0, "the next burst begins"),
            (Close,          1, "the last chunks are not delayed"),
        ];
        let mut coalescer = Coalescer::new(vec![Bytes::from_static(b"first")]);
        let drain = |coalescer: &mut Coalescer| std::iter::from_fn(|| coalescer.pop()).count();
        assert_eq!(drain(&mut coalescer), 1, "the first chunks are not delayed");
        for (step, expected, why) in steps {
            match step {
                Arrive(count, bytes) => coalescer.extend((0..count).map(|_| Bytes::from(vec![b'x'; bytes]))),
                EmptyPoll => coalescer.record_empty_poll(),
                Close => coalescer.close(),
            }
            assert_eq!(drain(&mut coalescer), expected, "{why}");
        }
        assert!(coalescer.is_empty() && coalescer.buffered_bytes == 0);
    }
}
