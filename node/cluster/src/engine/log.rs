//! The handle used to read and write the log.
//!
//! Each change updates the in-memory `State` at once and queues a job for the writer thread. `State` has the range of
//! indexes, the *meta keys* (small metadata values, such as the vote) and the *tail* (a cache of the newest entries).

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::oneshot;

use super::queue::{self, Job, Operation, Queue, State};
use super::writer::SyncCallback;
use super::{MetaKey, Record};

/// A handle to a log whose engine is owned by a [writer](super::writer). Clones share the same log.
#[derive(Clone)]
pub struct Log {
    queue: Arc<Queue>,
    appended: Arc<AtomicU64>,
}

impl Log {
    pub(super) fn new(queue: Arc<Queue>) -> Self {
        Self { queue, appended: Arc::default() }
    }

    /// Total bytes of entries appended since the log was opened.
    pub fn appended_bytes(&self) -> u64 {
        self.appended.load(Ordering::Relaxed)
    }

    /// Appends entries after the last one. They are readable when this returns. `done` is called on the writer thread
    /// once they are durable.
    pub async fn append(&self, entries: Vec<Record>, done: SyncCallback) -> io::Result<()> {
        let bytes: usize = entries.iter().map(|record| record.body.len()).sum();
        self.appended.fetch_add(bytes as u64, Ordering::Relaxed);
        let job = |state: &mut State| {
            state.tail.append(&entries);
            if let (Some(first), Some(last)) = (entries.first(), entries.last()) {
                let lowest = state.range.map_or(first.index, |(lowest, _)| lowest);
                state.range = Some((lowest, last.index));
            }
            (Operation::Append(entries), Some(done))
        };
        self.enqueue(bytes, job).await
    }

    /// Removes all entries after `last`, or all entries if it is `None`.
    pub async fn truncate_after(&self, last: Option<u64>) -> io::Result<()> {
        let job = |state: &mut State| {
            state.tail.truncate_after(last);
            state.range = match (state.range, last) {
                (Some((lowest, highest)), Some(last)) if lowest <= last => Some((lowest, highest.min(last))),
                _ => None,
            };
            (Operation::TruncateAfter(last), None)
        };
        self.enqueue(0, job).await
    }

    /// Removes all entries up to and including `last`.
    pub async fn purge(&self, last: u64) -> io::Result<()> {
        let job = |state: &mut State| {
            state.tail.purge(last);
            state.range = match state.range {
                Some((lowest, highest)) if highest > last => Some((lowest.max(last + 1), highest)),
                Some(_) | None => None,
            };
            (Operation::Purge(last), None)
        };
        self.enqueue(0, job).await
    }

    /// Stores a value, which is durable when this returns.
    pub async fn save(&self, meta_key: MetaKey, value: Vec<u8>) -> io::Result<()> {
        let (sender, outcome) = oneshot::channel();
        let done: SyncCallback = Box::new(move |result| drop(sender.send(result)));
        self.put(meta_key, value, Some(done)).await?;
        outcome.await.unwrap_or_else(|_| Err(queue::closed_error()))
    }

    /// Waits until all earlier changes are durable.
    pub async fn sync(&self) -> io::Result<()> {
        let (sender, outcome) = oneshot::channel();
        let done: SyncCallback = Box::new(move |result| drop(sender.send(result)));
        self.enqueue(0, |_: &mut State| (Operation::Sync, Some(done))).await?;
        outcome.await.unwrap_or_else(|_| Err(queue::closed_error()))
    }

    /// Stores a value, which becomes durable with the next sync or when the log becomes idle.
    pub async fn save_unsynced(&self, meta_key: MetaKey, value: Vec<u8>) -> io::Result<()> {
        self.put(meta_key, value, None).await
    }

    /// Returns the latest value of a meta key, even if it is not durable yet.
    pub fn read(&self, meta_key: MetaKey) -> io::Result<Option<Vec<u8>>> {
        Ok(self.queue.lock_if_open()?.meta_keys.get(&meta_key).cloned())
    }

    /// Returns the current entries in `first..end`, in order and without gaps. The range is clamped to the log.
    pub async fn entries(&self, first: u64, end: u64) -> io::Result<Vec<Record>> {
        let (older_reply, newer) = {
            let mut state = self.queue.lock_if_open()?;
            let Some((lowest, highest)) = state.range else { return Ok(Vec::new()) };
            let first = first.max(lowest);
            let end = end.min(highest.saturating_add(1));
            let newer = state.tail.entries(first, end);
            // The start of the cached part of the range, or `end` if none of it is cached.
            let tail_start = state.tail.first().map_or(end, |tail| tail.min(end));
            if first >= tail_start {
                return Ok(newer);
            }

            // The older entries are not cached, so the writer reads them from the engine. This job takes no queue
            // capacity.
            let (reply, older_reply) = oneshot::channel();
            state.jobs.push(Job {
                operation: Operation::Read { first, end: tail_start, reply },
                done: None,
                units: 0,
            });
            (older_reply, newer)
        };
        self.queue.wakeup.notify_one();
        let mut entries = older_reply.await.unwrap_or_else(|_| Err(queue::closed_error()))?;
        entries.extend(newer);
        Ok(entries)
    }

    /// The first and last index in the log.
    pub fn range(&self) -> io::Result<Option<(u64, u64)>> {
        Ok(self.queue.lock_if_open()?.range)
    }

    /// The reason why the log rejects operations, or `None` while it is usable.
    pub fn failure(&self) -> Option<io::Error> {
        self.queue.lock_if_open().err()
    }

    /// Waits until the writer has work. For callers that drive `Writer::run_batch` themselves.
    pub async fn wait_for_jobs(&self) {
        self.queue.wakeup.notified().await;
    }

    /// Queues a meta key's new value. `done`, if given, is called once the value is durable.
    async fn put(&self, meta_key: MetaKey, value: Vec<u8>, done: Option<SyncCallback>) -> io::Result<()> {
        let job = |state: &mut State| {
            state.meta_keys.insert(meta_key, value.clone());
            (Operation::Put(meta_key, value), done)
        };
        self.enqueue(0, job).await
    }

    /// Queues a job once there is capacity. Its changes are visible to readers from then on. `bytes` is the size of the
    /// entries that it carries, or 0 without any. `job` updates the in-memory state, and returns the operation for the
    /// writer and the callback for when that is durable.
    async fn enqueue(
        &self,
        bytes: usize,
        job: impl FnOnce(&mut State) -> (Operation, Option<SyncCallback>),
    ) -> io::Result<()> {
        // The queue's capacity is a semaphore. A job takes one unit of it, plus one for each KiB of entries.
        let units = queue::units(bytes);
        if self.queue.capacity.available_permits() < units as usize {
            // Wake the writer: the queue may be full of jobs that did not wake it.
            self.queue.wakeup.notify_one();
        }
        // The semaphore is closed only if the log is closed or has failed, which is reported below.
        if let Ok(permit) = self.queue.capacity.acquire_many(units).await {
            // The writer returns the capacity once it has handled the job.
            permit.forget();
        }

        let mut state = self.queue.lock_if_open()?;
        let (operation, done) = job(&mut state);
        // A job that nobody waits for does not wake the writer. It is written with the next batch, or when the writer's
        // idle timeout expires.
        let awaited = done.is_some();
        state.jobs.push(Job { operation, done, units });
        drop(state);
        if awaited {
            self.queue.wakeup.notify_one();
        }
        Ok(())
    }
}
