//! The handle used to read and write the log.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::oneshot;

use super::queue::{self, Ask, Job, Queue, State};
use super::writer::Done;
use super::{Record, Slot};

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
    pub async fn append(&self, entries: Vec<Record>, done: Done) -> io::Result<()> {
        let bytes: usize = entries.iter().map(|record| record.body.len()).sum();
        self.appended.fetch_add(bytes as u64, Ordering::Relaxed);
        let job = |state: &mut State| {
            state.tail.append(&entries);
            if let (Some(first), Some(last)) = (entries.first(), entries.last()) {
                state.range = Some((state.range.map_or(first.index, |(first, _)| first), last.index));
            }
            (Ask::Append(entries), Some(done))
        };
        self.ask(bytes, job).await
    }

    /// Removes all entries after `last`, or all entries if it is `None`.
    pub async fn truncate_after(&self, last: Option<u64>) -> io::Result<()> {
        let job = |state: &mut State| {
            state.tail.truncate_after(last);
            state.range = state.range.and_then(|(first, end)| {
                let end = end.min(last?);
                (first <= end).then_some((first, end))
            });
            (Ask::TruncateAfter(last), None)
        };
        self.ask(0, job).await
    }

    /// Removes all entries up to and including `last`.
    pub async fn purge(&self, last: u64) -> io::Result<()> {
        let job = |state: &mut State| {
            state.tail.purge(last);
            state.range = state.range.filter(|(_, end)| *end > last);
            state.range = state.range.map(|(first, end)| (first.max(last + 1), end));
            (Ask::Purge(last), None)
        };
        self.ask(0, job).await
    }

    /// Stores a value, which is durable when this returns.
    pub async fn save(&self, slot: Slot, value: Vec<u8>) -> io::Result<()> {
        let (told, outcome) = oneshot::channel();
        let done: Done = Box::new(move |result| drop(told.send(result)));
        self.put(slot, value, Some(done)).await?;
        outcome.await.unwrap_or_else(|_| Err(queue::gone()))
    }

    /// Stores a value, which becomes durable with the next sync or when the log becomes idle.
    pub async fn note(&self, slot: Slot, value: Vec<u8>) -> io::Result<()> {
        self.put(slot, value, None).await
    }

    /// Returns the latest value of a slot, even if it is not durable yet.
    pub fn read(&self, slot: Slot) -> io::Result<Option<Vec<u8>>> {
        Ok(self.queue.open()?.slots.get(&slot).cloned())
    }

    /// Returns the current entries in `first..end`, in order and without gaps. The range is clamped to the log.
    pub async fn entries(&self, first: u64, end: u64) -> io::Result<Vec<Record>> {
        let (older, newer) = {
            let mut state = self.queue.open()?;
            let Some((lowest, highest)) = state.range else { return Ok(Vec::new()) };
            let (first, end) = (first.max(lowest), end.min(highest.saturating_add(1)));
            let newer = state.tail.entries(first, end);
            let border = state.tail.first().map_or(end, |tail| tail.min(end));
            if first >= border {
                return Ok(newer);
            }
            let (answer, older) = oneshot::channel();
            state.jobs.push(Job { ask: Ask::Read { first, end: border, answer }, done: None, units: 0 });
            (older, newer)
        };
        self.queue.asked.notify_one();
        let mut entries = older.await.unwrap_or_else(|_| Err(queue::gone()))?;
        entries.extend(newer);
        Ok(entries)
    }

    /// The first and last index in the log.
    pub fn range(&self) -> io::Result<Option<(u64, u64)>> {
        Ok(self.queue.open()?.range)
    }

    /// The reason why the log rejects operations, or `None` while it is usable.
    pub fn failure(&self) -> Option<io::Error> {
        self.queue.open().err()
    }

    /// The number of jobs waiting for the writer.
    pub fn queued(&self) -> usize {
        self.queue.state().jobs.len()
    }

    /// Waits until the writer has work. For callers that drive `Writer::run_batch` themselves.
    pub async fn asked(&self) {
        self.queue.asked.notified().await;
    }

    async fn put(&self, slot: Slot, value: Vec<u8>, done: Option<Done>) -> io::Result<()> {
        let job = |state: &mut State| {
            state.slots.insert(slot, value.clone());
            (Ask::Put(slot, value), done)
        };
        self.ask(0, job).await
    }

    /// Queues a job once there is capacity. Its changes are visible to readers from then on.
    async fn ask(&self, bytes: usize, job: impl FnOnce(&mut State) -> (Ask, Option<Done>)) -> io::Result<()> {
        let units = queue::units(bytes);
        if self.queue.room.available_permits() < units as usize {
            // Wake the writer: the queue may be full of jobs that did not wake it.
            self.queue.asked.notify_one();
        }
        // The semaphore is closed only if the log is closed or has failed, which is reported below.
        if let Ok(room) = self.queue.room.acquire_many(units).await {
            room.forget();
        }
        let mut state = self.queue.open()?;
        let (ask, done) = job(&mut state);
        let awaited = done.is_some();
        state.jobs.push(Job { ask, done, units });
        drop(state);
        if awaited {
            self.queue.asked.notify_one();
        }
        Ok(())
    }
}
