//! Gets each appended record into the file, without making a worker wait for the disk.
//!
//! A worker writes between its tasks, so all requests that were ready together share one write. See
//! `tollgate_runtime::workers::run_between_tasks` for why that cannot block them. If another thread is writing or the
//! disk is slow, a background thread writes instead.

use std::mem;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Waker;
use std::time::{Duration, Instant};

use parking_lot::MutexGuard;
use tollgate_ratelimit::journal::Record;
use tollgate_runtime::workers;

use super::file::JournalFile;
use super::queues::Queue;
use super::{Journal, PendingWrite};

/// Writes count as stalled once they have made no progress for this long.
/// Larger: a stall is noticed late. Smaller: a busy disk counts as stalled.
const MIN_STALL: Duration = Duration::from_millis(500);

/// Records are waiting to be written, and the count of written records has stayed at `written` since `since`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Backlog {
    written: u64,
    since: Instant,
}

impl Journal {
    /// Appends the record that `make` returns, and schedules its write.
    ///
    /// The record gets its position before `make` runs. So if `make` frees quota and another request takes it, that
    /// request's record comes later. An invalid record breaks the journal when it is written.
    pub(in crate::wallet) fn append(
        self: &Arc<Self>,
        make: impl FnOnce() -> Record<'static>,
    ) -> PendingWrite {
        let queue = self.queues.local();
        let number = self.queues.lock(queue).push(make);
        // A write that is scheduled clears the flag before it starts, so it includes this record.
        if !queue.is_write_scheduled.load(Ordering::SeqCst) && !self.schedule_on_worker(queue) {
            self.write_in_background();
        }
        PendingWrite::new(self, number)
    }

    /// Appends `records` and runs `work`, while nobody else can append.
    pub(in crate::wallet) fn append_alone<T>(
        self: &Arc<Self>,
        records: Vec<Record<'static>>,
        work: impl FnOnce() -> T,
    ) -> T {
        let mut queues = self.queues.lock_all();
        for record in records {
            queues[0].push(|| record);
        }
        let output = work();
        drop(queues);
        if self.written.load(Ordering::Acquire) < self.records() {
            self.write_in_background();
        }
        output
    }

    /// Schedules a write on the current thread, after its ready tasks. Returns `false` if the disk is slow or the
    /// thread is not a worker.
    fn schedule_on_worker(self: &Arc<Self>, queue: &Queue) -> bool {
        if self.was_slow.load(Ordering::Relaxed) {
            return false;
        }
        let journal = Arc::clone(self);
        let job = move |woken: &mut Vec<Waker>| {
            journal.queues.local().is_write_scheduled.store(false, Ordering::SeqCst);
            match journal.file.try_lock() {
                Some(file) => journal.write_to(file, woken),
                None => journal.write_in_background(),
            }
        };
        let is_scheduled = workers::run_between_tasks(job).is_ok();
        if is_scheduled {
            queue.is_write_scheduled.store(true, Ordering::SeqCst);
        }
        is_scheduled
    }

    /// Schedules a write on a blocking thread, unless one is already scheduled.
    fn write_in_background(self: &Arc<Self>) {
        if self.is_background_write_scheduled.swap(true, Ordering::SeqCst) {
            return;
        }
        let journal = Arc::clone(self);
        self.runtime.spawn_blocking(move || {
            // The flag stays set while another write blocks, so that no further threads queue behind that.
            let file = journal.file.lock();
            journal.is_background_write_scheduled.store(false, Ordering::SeqCst);
            let mut woken = Vec::new();
            journal.write_to(file, &mut woken);
            woken.into_iter().for_each(Waker::wake);
        });
    }

    /// Writes all appended records, and wakes the tasks that wait for them. Blocks.
    pub(super) fn write(&self) {
        let mut woken = Vec::new();
        self.write_to(self.file.lock(), &mut woken);
        woken.into_iter().for_each(Waker::wake);
    }

    /// Writes all appended records, and adds the tasks that wait for them to `woken`. Blocks.
    fn write_to(&self, mut locked: MutexGuard<'_, Option<JournalFile>>, woken: &mut Vec<Waker>) {
        let Some(file) = locked.as_mut() else { return };
        let mut log = self.current_log();
        // Take the frames in exchange for the file's empty buffer.
        mem::swap(&mut log.unwritten, &mut file.buffer);
        let appended = log.appended;
        drop(log);

        if self.is_broken() {
            // The state has these records, so the next checkpoint stores them.
            file.buffer.clear();
        } else if let Err(error) = file.write_buffer() {
            self.set_failure(&error);
        } else {
            self.record_written(appended, file);
        }
        drop(locked);
        self.queues.take_waiters(woken);
    }

    /// Records that the first `records` records are in `file`.
    pub(super) fn record_written(&self, records: u64, file: &JournalFile) {
        self.written.store(records, Ordering::Release);
        self.bytes.store(file.bytes, Ordering::Relaxed);
    }

    pub(super) fn wake_waiters(&self) {
        let mut woken = Vec::new();
        self.queues.take_waiters(&mut woken);
        woken.into_iter().for_each(Waker::wake);
    }

    /// Measures how long writes have made no progress. During a stall, wakes the waiting requests, so that they can
    /// give up: see `PendingWrite::with_max_stall`. Call it regularly.
    pub(in crate::wallet) fn check_for_stall(&self) {
        let written = self.written.load(Ordering::Acquire);
        let mut backlog = self.backlog.lock();
        if written >= self.records() || self.is_broken() {
            *backlog = None;
        } else if backlog.is_none_or(|backlog| backlog.written != written) {
            *backlog = Some(Backlog { written, since: Instant::now() });
        }
        let waited = backlog.map(|backlog| backlog.since.elapsed()).unwrap_or_default();
        let stall = if waited < MIN_STALL { Duration::ZERO } else { waited };
        self.stalled_ms.store(u64::try_from(stall.as_millis()).unwrap_or(u64::MAX), Ordering::SeqCst);
        if !stall.is_zero() {
            self.wake_waiters();
        }
    }

    /// How long writes had been stalled at the last `check_for_stall`.
    pub(in crate::wallet) fn stalled_for(&self) -> Duration {
        Duration::from_millis(self.stalled_ms.load(Ordering::SeqCst))
    }
}
