//! The log writer. It owns the engine, and all other code sends it jobs through a queue.
//!
//! ```text
//!  Log (clones) ──append, save, purge, …──▶ queue ──batch─▶ engine ──sync──▶ callbacks
//!       │                                     ▲
//!       └──entries──▶ tail cache ───── older entries ─┘
//! ```
//!
//! Each batch takes all jobs that were queued during the previous sync, writes them, syncs once and then runs the
//! callbacks. Votes use the same queue as entries, so order is preserved. Jobs without a callback (truncation, purge,
//! the commit index) are written with the next batch, and synced at the latest when the log becomes idle.
//!
//! Entries are readable as soon as [`Log::append`] returns. The newest are cached in memory. Reads of older entries go
//! through the queue, and wait at most for the sync in progress.
//!
//! An engine error is permanent, and is returned to all waiting and future callers. A failed sync is never retried: the
//! kernel may have dropped the dirty pages, so a second sync would succeed without them.
//!
//! `Writer::run_batch` uses no thread and no clock, so a simulator can call it when its simulated disk is ready.
//! [`start`] runs it on a thread.

use std::io;
use std::mem;
use std::ops::RangeInclusive;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use super::LogEngine;
pub use super::log::Log;
use super::queue::{Job, Operation, Queue, clone_error, closed_error};

/// The log is idle after this long without a job.
const IDLE_TIMEOUT: Duration = Duration::from_millis(500);
/// How often the engine does its housekeeping under load. Housekeeping records how far the log has got, so that a later
/// loss of entries is detected.
const HOUSEKEEPING_INTERVAL: Duration = Duration::from_secs(1);

/// Before a batch, the writer *lingers*: it waits briefly for more jobs. The wait is the duration of the last synced
/// batch divided by this number, such as 10 ms after a batch of 100 ms.
///
/// Without it, a job that arrives just after a sync has started would wait for that sync and then for its own. That
/// would be common: a wallet flushes its journal before each of its batches, so on an equally slow disk its batches can
/// keep arriving at that moment.
const LINGER_DIVISOR: u32 = 10;
/// The limits of the linger time. A shorter wait is skipped, because it is below the resolution of timers.
const LINGER_RANGE: RangeInclusive<Duration> = Duration::from_millis(2)..=Duration::from_millis(50);

/// Called when a job has become durable or has failed.
pub type SyncCallback = Box<dyn FnOnce(io::Result<()>) + Send>;

/// Owns the engine and executes queued jobs.
pub struct Writer {
    engine: Box<dyn LogEngine>,
    queue: Arc<Queue>,
    /// Whether anything was written since the last sync.
    unsynced: bool,
}

/// A thread that runs a [`Writer`]. Dropping it writes and syncs the queued jobs, then closes the engine.
pub struct WriterThread {
    queue: Arc<Queue>,
    thread: Option<JoinHandle<()>>,
}

/// Creates a log whose writer runs on a dedicated thread.
pub fn start(engine: impl LogEngine) -> io::Result<(Log, WriterThread)> {
    let (log, writer) = without_thread(engine)?;
    let queue = writer.queue.clone();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    let thread = thread::Builder::new().name("raft-log".to_owned());
    let thread = thread.spawn(move || runtime.block_on(writer.serve()))?;
    Ok((log, WriterThread { queue, thread: Some(thread) }))
}

/// Creates a log and its writer. The caller drives the writer with `Writer::run_batch`.
pub fn without_thread(engine: impl LogEngine) -> io::Result<(Log, Writer)> {
    let queue = Arc::new(Queue::new(&engine)?);
    let writer = Writer { engine: Box::new(engine), queue: queue.clone(), unsynced: false };
    Ok((Log::new(queue), writer))
}

impl Writer {
    /// Writes all queued jobs as one batch, and syncs once if any of them has a callback.
    pub fn run_batch(&mut self) {
        let jobs = mem::take(&mut self.queue.state().jobs);
        // The queue capacity that the jobs occupy. It is released after the batch.
        let mut units = 0;
        let mut operations = Vec::new();
        let mut callbacks = Vec::new();
        for Job { operation, done, units: job_units } in jobs {
            units += job_units as usize;
            operations.push(operation);
            callbacks.extend(done);
        }
        let needs_sync = !callbacks.is_empty();
        let outcome = self.guarded(|writer| {
            operations.into_iter().try_for_each(|operation| writer.execute(operation))?;
            if needs_sync { writer.sync() } else { Ok(()) }
        });
        self.queue.capacity.add_permits(units);
        for done in callbacks {
            // Each callback gets its own copy of the outcome, because `io::Error` is not `Clone`.
            done(outcome.as_ref().map(drop).map_err(clone_error));
        }
    }

    /// Writes and syncs all queued jobs, then runs the engine's housekeeping. Call this when the log is idle.
    pub fn flush_idle(&mut self) {
        self.run_batch();
        // An error is stored and returned to the next caller.
        drop(self.guarded(Writer::sync));
        self.run_housekeeping();
    }

    /// Runs batches as jobs arrive, and flushes when the log becomes idle. Returns once the log is closed.
    async fn serve(mut self) {
        let mut last_housekeeping = Instant::now();
        // Whether no batch has run since the last `flush_idle`.
        let mut is_flushed = true;
        let mut linger = Duration::ZERO;
        loop {
            let timed_out = tokio::time::timeout(IDLE_TIMEOUT, self.queue.wakeup.notified()).await.is_err();
            let (closed, has_jobs) = {
                let state = self.queue.state();
                (state.closed, !state.jobs.is_empty())
            };

            if timed_out || closed {
                if has_jobs || !is_flushed {
                    self.flush_idle();
                }
                is_flushed = true;
            } else {
                if linger >= *LINGER_RANGE.start() && has_jobs {
                    tokio::time::sleep(linger.min(*LINGER_RANGE.end())).await;
                }
                let started = Instant::now();
                self.run_batch();
                // Only a batch that ended with a sync shows how slow the disk is.
                if has_jobs && !self.unsynced {
                    linger = started.elapsed() / LINGER_DIVISOR;
                }
                is_flushed = false;
                if last_housekeeping.elapsed() >= HOUSEKEEPING_INTERVAL {
                    self.run_housekeeping();
                    last_housekeeping = Instant::now();
                }
            }
            if closed {
                // With nothing left to write, the engine's `sync` completes its housekeeping and waits for it.
                drop(self.guarded(|writer| writer.engine.sync()));
                return;
            }
        }
    }

    fn execute(&mut self, operation: Operation) -> io::Result<()> {
        let is_write = !matches!(operation, Operation::Read { .. } | Operation::Sync);
        if is_write {
            self.unsynced = true;
        }

        match operation {
            Operation::Append(entries) => self.engine.append(&entries),
            Operation::TruncateAfter(last) => self.engine.truncate_after(last),
            Operation::Purge(last) => self.engine.purge(last),
            Operation::Put(meta_key, value) => self.engine.put(meta_key, &value),
            // This job only carries a callback, which makes `run_batch` sync.
            Operation::Sync => Ok(()),
            Operation::Read { first, end, reply } => {
                let entries = self.engine.entries(first, end);
                // A failed read also fails the writer, so keep a copy of the error.
                let outcome = entries.as_ref().map(drop).map_err(clone_error);
                // The reader may have been cancelled.
                drop(reply.send(entries));
                outcome
            }
        }
    }

    fn sync(&mut self) -> io::Result<()> {
        if self.unsynced {
            self.engine.sync()?;
            self.unsynced = false;
        }
        Ok(())
    }

    /// Starts the engine's housekeeping if all writes are durable. `guarded` stores an error for the next caller.
    fn run_housekeeping(&mut self) {
        if !self.unsynced {
            drop(self.guarded(|writer| writer.engine.start_housekeeping()));
        }
    }

    /// Runs `work` unless the engine has already failed. A panic counts as a failure.
    fn guarded(&mut self, work: impl FnOnce(&mut Self) -> io::Result<()>) -> io::Result<()> {
        self.queue.state().check_failure()?;
        let outcome = catch_unwind(AssertUnwindSafe(|| work(self)))
            .unwrap_or_else(|_| Err(io::Error::other("the log engine panicked")));
        if let Err(error) = &outcome {
            self.queue.state().fail(error);
            // Wake the callers that wait for queue capacity.
            self.queue.capacity.close();
        }
        outcome
    }
}

/// Closes the queue, and fails the jobs that are still in it.
impl Drop for Writer {
    fn drop(&mut self) {
        let jobs = {
            let mut state = self.queue.state();
            state.closed = true;
            mem::take(&mut state.jobs)
        };
        self.queue.capacity.close();
        for done in jobs.into_iter().filter_map(|job| job.done) {
            done(Err(closed_error()));
        }
    }
}

impl Drop for WriterThread {
    fn drop(&mut self) {
        self.queue.state().closed = true;
        self.queue.wakeup.notify_one();
        let Some(thread) = self.thread.take() else { return };
        if thread.join().is_err() {
            tracing::error!("the log writer thread panicked");
        }
    }
}
