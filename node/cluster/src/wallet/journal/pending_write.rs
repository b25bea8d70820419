//! Lets a request wait until its record is written.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;

use super::Journal;

/// The journal cannot be written. The cause is logged, and reported by the readiness probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the journal cannot be written")]
pub struct JournalFailed;

/// Completes when an appended record is written. The record is also written if this is dropped.
#[derive(Debug)]
pub struct PendingWrite {
    journal: Arc<Journal>,
    /// The record is written once the journal has written this many records.
    number: u64,
    max_stall: Duration,
}

impl PendingWrite {
    pub(super) fn new(journal: &Arc<Journal>, number: u64) -> Self {
        Self { journal: Arc::clone(journal), number, max_stall: Duration::MAX }
    }

    /// Makes the wait fail once the disk has taken no write for `max_stall`.
    #[must_use]
    pub fn with_max_stall(self, max_stall: Duration) -> Self {
        Self { max_stall, ..self }
    }

    /// Polls whether the record is written.
    pub fn poll_written(&self, cx: &mut Context<'_>) -> Poll<Result<(), JournalFailed>> {
        if let Some(outcome) = self.outcome() {
            return Poll::Ready(outcome);
        }
        let queues = &self.journal.queues;
        queues.lock(queues.local()).add_waiter(cx.waker());
        // A write may have ended before the waker was stored.
        self.outcome().map_or(Poll::Pending, Poll::Ready)
    }

    /// The result of the write, or `None` if it is still pending.
    fn outcome(&self) -> Option<Result<(), JournalFailed>> {
        if self.journal.written.load(Ordering::Acquire) >= self.number {
            Some(Ok(()))
        } else if self.journal.is_broken() || self.journal.stalled_for() >= self.max_stall {
            Some(Err(JournalFailed))
        } else {
            None
        }
    }
}

impl Future for PendingWrite {
    type Output = Result<(), JournalFailed>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.poll_written(cx)
    }
}
