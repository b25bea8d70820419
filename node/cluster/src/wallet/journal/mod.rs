//! Stores the records of `tollgate_ratelimit::journal` in files in this node's data directory.
//!
//! ```text
//!  append ─▶ Queues ─▶ Log (memory) ── write ──▶ <data>/journal/<number> ── flush ──▶ disk
//!                       └─────── checkpoint ─▶ <data>/journal/<number + 1>.new, then renamed
//! ```
//!
//! A record is *appended* once it is in memory, *written* once it is in the file, and *flushed* once it is on the disk.
//! A written record survives a process crash, and a flushed record survives a power loss. Records are written in the
//! order of their appends, so a crash loses only the newest, and nothing that depends on them has happened.
//!
//! A request locks only its own worker's queue. Whoever writes moves the records from there to the [`Log`]. While the
//! disk fails, the node admits no requests. The log still takes the records of running requests, and the next
//! checkpoint stores them.
//!
//! A *checkpoint* replaces the file with a new one that starts from a copy of the current state. This keeps the file
//! small, and repairs a *broken* journal, which is one that has had an error. *Workers* are the threads that serve
//! requests.

mod checkpoint;
mod file;
mod page_cache;
mod pending_write;
mod previous;
mod queues;
mod write;

use std::fs::File;
use std::io;
use std::mem;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use metrics::histogram;
use parking_lot::{Mutex, MutexGuard, RwLock};
use tokio::runtime::Handle;
use tollgate_ratelimit::journal::{JournalState, Opened, Record, Writer};
use tollgate_runtime::workers;

use self::file::{Draft, JournalFile};
pub use self::pending_write::{JournalFailed, PendingWrite};
pub(super) use self::previous::PreviousJournals;
use self::queues::{Numbered, Queues};
use self::write::Backlog;
use super::metric_names;

/// A disk on which a flush takes longer than this is slow.
/// Larger: a disk that delays leases is not treated as slow. Smaller: a healthy one is.
const SLOW_FLUSH: Duration = Duration::from_millis(50);

/// The journal of the current session. Its locks are taken in the order of the fields.
#[derive(Debug)]
pub(super) struct Journal {
    directory: PathBuf,
    /// Runs the background writes, for records that no worker can write.
    runtime: Handle,
    /// Flushes take this lock for reading, and a checkpoint for writing. Otherwise a flush could make records durable
    /// in the old file just as a checkpoint replaces it with a file in which they are not durable yet.
    flushing: RwLock<()>,
    /// `None` from the end of one session until the file of the next is complete.
    file: Mutex<Option<JournalFile>>,
    log: Mutex<Log>,
    queues: Queues,
    /// Whether a background write is waiting to start.
    is_background_write_scheduled: AtomicBool,
    /// When each kind of flush started, if it is running. The index is `Flush as usize`.
    flush_started: Mutex<[Option<Instant>; 2]>,
    /// Whether the last flush took longer than [`SLOW_FLUSH`].
    was_slow: AtomicBool,
    /// Set by `check_for_stall` while records wait to be written.
    backlog: Mutex<Option<Backlog>>,
    /// How long writes had made no progress at the last `check_for_stall`, or 0 if they were not stalled.
    stalled_ms: AtomicU64,
    /// The number of the newest file.
    number: AtomicU64,
    /// How many of the appended records are written.
    written: AtomicU64,
    /// How many of the appended records are flushed.
    flushed: AtomicU64,
    /// The size of the file, readable without its lock.
    bytes: AtomicU64,
    /// Set after an error, until a checkpoint succeeds.
    is_broken: AtomicBool,
    /// Set if written records could not be flushed. They may then be lost without the next run noticing.
    pub(super) may_have_lost_records: AtomicBool,
    /// The message of the error that broke the journal.
    failure: Mutex<Option<String>>,
    /// The number of successful flushes.
    pub(super) flushes: AtomicU64,
}

/// The part of the journal that is in memory.
#[derive(Debug)]
struct Log {
    /// Encodes records into frames.
    writer: Writer,
    /// The result of applying all appended records. A checkpoint starts from a copy of it.
    state: JournalState,
    /// The number of records that were taken from the queues.
    appended: u64,
    /// Scratch space for `current_log`, kept to reuse its allocation. Empty between calls.
    taken: Vec<Numbered>,
    /// The frames that are not written yet. A frame is one encoded record.
    unwritten: Vec<u8>,
    /// While a checkpoint is being written, the frames since its state was copied.
    since_checkpoint: Option<Vec<u8>>,
}

/// Why the file is flushed. One flush of each kind may run at the same time, so that a batch waits only for its own.
#[derive(Clone, Copy, Debug)]
pub(super) enum Flush {
    /// The regular flush in the background.
    Periodic,
    /// The flush before the wallet sends a batch of usage and lease requests to the leader.
    BeforeBatch,
}

impl Journal {
    /// Creates the journal of a new session. Blocks.
    pub(super) fn create(directory: &Path, number: u64, opened: Opened, runtime: Handle) -> io::Result<Self> {
        let opened = Opened { boot: page_cache::id(opened.boot, directory), ..opened };
        let mut state = JournalState::default();
        let mut bytes = Vec::new();
        let mut writer = Writer::begin(number, &mut bytes);
        writer.append(&Record::Opened(opened), &mut bytes).map_err(io::Error::other)?;
        state.apply(Record::Opened(opened)).map_err(order_error)?;
        // `Draft::create` writes the file under a temporary name. `publish` appends further frames, here none, and
        // renames it.
        let file = Draft::create(directory, number, &bytes)?.publish(&[])?;
        file::sync_directory(directory)?;

        let log = Log {
            writer,
            state,
            appended: 0,
            unwritten: Vec::new(),
            since_checkpoint: None,
            taken: Vec::new(),
        };
        Ok(Self {
            directory: directory.to_owned(),
            runtime,
            flushing: RwLock::new(()),
            bytes: AtomicU64::new(file.bytes),
            file: Mutex::new(Some(file)),
            log: Mutex::new(log),
            queues: Queues::new(workers::cores()),
            is_background_write_scheduled: AtomicBool::new(false),
            flush_started: Mutex::default(),
            was_slow: AtomicBool::new(false),
            backlog: Mutex::default(),
            stalled_ms: AtomicU64::new(0),
            number: AtomicU64::new(number),
            written: AtomicU64::new(0),
            flushed: AtomicU64::new(0),
            is_broken: AtomicBool::new(false),
            may_have_lost_records: AtomicBool::new(false),
            failure: Mutex::default(),
            flushes: AtomicU64::new(0),
        })
    }

    /// Locks the log, and moves the queued records into it.
    fn current_log(&self) -> MutexGuard<'_, Log> {
        let mut log = self.log.lock();
        let mut taken = mem::take(&mut log.taken);
        log.appended = self.queues.take_records(&mut taken);
        for Numbered { record, .. } in taken.drain(..) {
            if let Err(error) = log.append(record) {
                // The frames no longer match the state, so only a checkpoint that starts later can repair the journal.
                // Dropping the collected frames invalidates a checkpoint that is already running.
                log.since_checkpoint = None;
                self.set_failure(&error);
            }
        }
        log.taken = taken;
        log
    }

    /// Whether all appended records are durable.
    pub(super) fn is_flushed(&self) -> bool {
        self.flushed.load(Ordering::Acquire) >= self.records()
    }

    /// Makes all appended records durable. Blocks.
    pub(super) fn flush(&self, kind: Flush) -> Result<(), JournalFailed> {
        let _shared = self.flushing.read();
        self.write();

        let (records, was_broken, descriptor) = {
            let file = self.file.lock();
            let file = file.as_ref().ok_or(JournalFailed)?;
            (self.written.load(Ordering::Acquire), self.is_broken(), file.descriptor(kind))
        };
        // A broken journal is flushed too, because requests have relied on the records before the error.
        if self.flushed.load(Ordering::Acquire) < records {
            self.flush_written(records, kind, &descriptor)?;
        }
        if was_broken { Err(JournalFailed) } else { Ok(()) }
    }

    /// Makes the first `records` records durable, which are written. Blocks.
    fn flush_written(&self, records: u64, kind: Flush, descriptor: &File) -> Result<(), JournalFailed> {
        let started = Instant::now();
        if let Err(error) = self.while_flushing(kind, || descriptor.sync_data()) {
            // That includes "no space left": NFS and thin volumes report it only now, and drop the data (fsync(2)).
            self.may_have_lost_records.store(true, Ordering::Relaxed);
            self.set_failure(&error);
            return Err(JournalFailed);
        }

        histogram!(metric_names::FLUSH).record(started.elapsed());
        self.flushes.fetch_add(1, Ordering::Relaxed);
        self.flushed.fetch_max(records, Ordering::Release);
        Ok(())
    }

    /// Runs `work`, which flushes, and records when it started and whether it was slow.
    fn while_flushing<T>(&self, kind: Flush, work: impl FnOnce() -> T) -> T {
        let started = Instant::now();
        self.flush_started.lock()[kind as usize] = Some(started);
        let result = work();
        self.flush_started.lock()[kind as usize] = None;
        self.was_slow.store(started.elapsed() > SLOW_FLUSH, Ordering::Relaxed);
        result
    }

    /// How long the oldest running flush or a stalled write has taken so far.
    pub(super) fn flushing_for(&self) -> Duration {
        let oldest = self.flush_started.lock().iter().flatten().min().map(Instant::elapsed);
        oldest.unwrap_or_default().max(self.stalled_for())
    }

    /// Removes the file after the session was closed.
    pub(super) fn remove(&self) {
        file::remove_or_warn(&file::path(&self.directory, self.number.load(Ordering::Relaxed)));
    }

    /// Returns the file size in bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Returns the number of appended records.
    pub(super) fn records(&self) -> u64 {
        self.queues.appended()
    }

    /// Whether an error has stopped all writes until the next checkpoint. Costs one atomic load.
    pub(super) fn is_broken(&self) -> bool {
        self.is_broken.load(Ordering::Acquire)
    }

    /// Returns the disk error, if the journal is broken.
    pub(super) fn failure(&self) -> Option<String> {
        self.failure.lock().clone()
    }

    /// Marks the journal as broken.
    fn set_failure(&self, error: &io::Error) {
        if !self.is_broken.swap(true, Ordering::AcqRel) {
            tracing::error!("the journal in {} failed: {error}; refusing requests", self.directory.display());
        }
        *self.failure.lock() = Some(error.to_string());
    }

    /// Marks the journal as usable again. The `checkpoint` module calls this after it has replaced the file.
    fn clear_failure(&self) {
        if self.is_broken.swap(false, Ordering::AcqRel) {
            tracing::info!("the journal in {} is writable again", self.directory.display());
        }
        *self.failure.lock() = None;
    }
}

impl Log {
    /// Encodes a record and applies it to the state. The state gets the record even if encoding fails, so that a
    /// checkpoint can still store it.
    fn append(&mut self, record: Record<'_>) -> io::Result<()> {
        let start = self.unwritten.len();
        let encoded = self.writer.append(&record, &mut self.unwritten);
        if let Some(frames) = &mut self.since_checkpoint {
            frames.extend_from_slice(&self.unwritten[start..]);
        }
        self.state.apply(record).map_err(order_error)?;
        encoded.map_err(io::Error::other)
    }
}

fn order_error(error: tollgate_ratelimit::journal::RecordOrderError) -> io::Error {
    io::Error::other(format!("internal error: a journal record is out of order: {error:?}"))
}

#[cfg(test)]
#[path = "journal_test.rs"]
mod tests;
