//! Lets a request wait until its record is written, without making its worker wait for the disk.
//!
//! A write to the page cache is cheaper than waking another thread, so a worker normally writes itself, and takes the
//! records of all other requests along. But a file system may block writes while it flushes the file. During that time
//! a background thread writes, and only the requests that have a new record wait for it.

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
    /// The record is written once this many are.
    records: u64,
    has_other_requests: bool,
}

impl PendingWrite {
    /// Stands for all records in `log`, and unlocks it.
    #[expect(clippy::needless_pass_by_value, reason = "a drop with the log locked would deadlock")]
    pub(in crate::wallet) fn new(journal: &Arc<Journal>, log: MutexGuard<'_, Log>) -> Self {
        let has_other_requests = log.state.open_reservations() >= MIN_REQUESTS_TO_GROUP;
        Self { journal: Arc::clone(journal), records: log.appended, has_other_requests }
    }

    /// Waits until the record is written. The worker's other ready requests run first, so that they share one write.
    pub async fn grouped(mut self) -> Result<(), JournalFailed> {
        poll_fn(|cx| {
            if std::mem::take(&mut self.has_other_requests) {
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
            if log.was_slow || log.flush_started.iter().any(Option::is_some) {
                // A write that ends after this check takes the waiters after it, because it needs the log.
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

    fn outcome(&self) -> Option<Result<(), JournalFailed>> {
        let is_written = self.journal.written.load(Ordering::Acquire) >= self.records;
        is_written.then_some(Ok(())).or_else(|| self.journal.is_broken().then_some(Err(JournalFailed)))
    }

    fn write_in_background(&self, mut log: MutexGuard<'_, Log>) {
        if std::mem::replace(&mut log.is_write_scheduled, true) {
            return;
        }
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
        if log.was_slow || log.flushing_for().is_some_and(|elapsed| elapsed > SLOW_FLUSH) {
            return self.write_in_background(log);
        }
        drop(log);
        self.journal.write();
    }
}
