//! Lets a request wait until its record is written, without making its worker wait for the disk.
//!
//! A write to the page cache is cheaper than waking another thread, so a worker normally writes itself, and takes the
//! records of all other requests along. But a file system may block writes while it flushes the file. During that time
//! a background thread writes, and only the requests that have a new record wait for it.
//!
//! A *worker* is a thread that serves requests. A record is *appended* once it is in the `Log`, the journal's in-memory
//! part, *written* once it is in the file, and *flushed* once it is on the disk.

use std::future::poll_fn;
use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard};
use std::task::{Context, Poll};

use super::{Journal, Log, SLOW_FLUSH};

/// With fewer running requests, there is rarely another record to write with the same system call.
const MIN_REQUESTS_TO_GROUP: usize = 4;

/// The journal cannot be written. The cause is logged, and reported by the readiness probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the journal cannot be written")]
pub struct JournalFailed;

/// A record that is appended, but perhaps not written yet. Dropping it writes the record, or on a slow disk has it
/// written in the background.
#[derive(Debug)]
pub struct PendingWrite {
    journal: Arc<Journal>,
    /// The record's position: it is written once the journal has written this many records.
    records: u64,
    /// Whether enough other requests are running for a shared write to be likely.
    has_other_requests: bool,
}

impl PendingWrite {
    /// Creates the pending write for all records that are in `log` now, and unlocks the log.
    #[expect(clippy::needless_pass_by_value, reason = "a drop with the log locked would deadlock")]
    pub(in crate::wallet) fn new(journal: &Arc<Journal>, log: MutexGuard<'_, Log>) -> Self {
        let has_other_requests = log.state.open_reservations() >= MIN_REQUESTS_TO_GROUP;
        Self { journal: Arc::clone(journal), records: log.appended, has_other_requests }
    }

    /// Waits until the record is written. The worker's other ready requests run first, so that they share one write.
    pub async fn grouped(mut self) -> Result<(), JournalFailed> {
        poll_fn(|cx| {
            // Yield once, so that other requests can append their records first.
            if self.has_other_requests {
                self.has_other_requests = false;
                // Unlike `yield_now`, this does not make the runtime poll its sockets first.
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            self.poll(cx)
        })
        .await
    }

    /// Polls whether the record is written.
    pub fn poll(&self, cx: &mut Context<'_>) -> Poll<Result<(), JournalFailed>> {
        loop {
            if let Some(outcome) = self.outcome() {
                return Poll::Ready(outcome);
            }
            let mut log = self.journal.lock();
            // A write may block if the last flush was slow or one is running.
            let may_block = log.was_slow || log.flush_started.iter().any(Option::is_some);
            if may_block {
                // Check again with the log locked. A write that ends later needs that lock to take the waiters, so it
                // cannot miss this one.
                if let Some(outcome) = self.outcome() {
                    return Poll::Ready(outcome);
                }
                log.waiters.push(cx.waker().clone());
                self.write_in_background(log);
                return Poll::Pending;
            }
            drop(log);
            self.journal.write();
        }
    }

    /// The result of the write, or `None` if it is still pending.
    fn outcome(&self) -> Option<Result<(), JournalFailed>> {
        if self.journal.written.load(Ordering::Acquire) >= self.records {
            Some(Ok(()))
        } else if self.journal.is_broken() {
            Some(Err(JournalFailed))
        } else {
            None
        }
    }

    /// Schedules a write on a blocking thread, unless one is already scheduled.
    fn write_in_background(&self, mut log: MutexGuard<'_, Log>) {
        if log.is_write_scheduled {
            return;
        }
        log.is_write_scheduled = true;
        drop(log);

        let journal = Arc::clone(&self.journal);
        self.journal.runtime.spawn_blocking(move || {
            // Waits for a write that is blocked, so that no further threads queue behind it.
            drop(crate::sync::lock(&journal.file));
            journal.lock().is_write_scheduled = false;
            journal.write();
        });
    }
}

impl Drop for PendingWrite {
    fn drop(&mut self) {
        if self.outcome().is_some() {
            return;
        }
        let log = self.journal.lock();
        // A drop cannot await. Unlike `poll`, it writes on this thread even during a flush, unless the disk is slow.
        if log.was_slow || log.flushing_for().is_some_and(|elapsed| elapsed > SLOW_FLUSH) {
            self.write_in_background(log);
            return;
        }
        drop(log);
        self.journal.write();
    }
}
