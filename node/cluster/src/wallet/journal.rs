//! Stores the records of `tollgate_ratelimit::journal` in files in this node's data folder.
//!
//! ```text
//!  <data>/journal/<number>        a session's records: written immediately, flushed in groups and before a batch
//!                                is sent
//!  <data>/journal/<number>.new    a checkpoint that is not active yet
//! ```
//!
//! A written record survives a process crash, and a flushed record survives a power loss. While the disk fails, the
//! node admits no requests. Requests that end during that time are recorded when the disk recovers.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

use metrics::histogram;
use tollgate_ratelimit::journal::{
    BootId, JournalState, LastBatch, Opened, Record, Replayed, Writer, replay,
};
use tollgate_ratelimit::ledger::command::SessionId;

use super::metric_names;
use crate::sync::lock;

/// A file is replaced by a checkpoint once it exceeds both this size and twice its initial size.
const CHECKPOINT_THRESHOLD_BYTES: u64 = 16 << 20;

/// The journal of the current session.
#[derive(Debug)]
pub(super) struct Journal {
    folder: PathBuf,
    file: Mutex<JournalFile>,
    is_broken: AtomicBool,
    /// Set if a flush failed for a reason other than a full disk. Written records may then be lost without the next run
    /// noticing.
    pub(super) may_have_lost_records: AtomicBool,
    failure: Mutex<Option<String>>,
    pub(super) flushes: AtomicU64,
    pub(super) records: AtomicU64,
}

/// The active journal file and its state, protected by the journal's lock.
#[derive(Debug)]
pub(super) struct JournalFile {
    file: Arc<File>,
    number: u64,
    writer: Writer,
    state: JournalState,
    buffer: Vec<u8>,
    bytes: u64,
    /// How many of the `bytes` in the file are durable.
    flushed: u64,
    initial_bytes: u64,
}

/// The journals that earlier runs left behind.
#[derive(Debug, Default)]
pub(super) struct PreviousJournals {
    sessions: BTreeMap<SessionId, PreviousJournal>,
    next_number: u64,
}

/// The journal of one earlier session.
#[derive(Debug)]
struct PreviousJournal {
    replayed: Replayed,
    paths: Vec<PathBuf>,
}

impl Journal {
    /// Creates the journal of a new session.
    pub(super) fn create(folder: &Path, number: u64, opened: Opened) -> io::Result<Self> {
        let mut state = JournalState::default();
        let mut bytes = Vec::new();
        let mut writer = Writer::begin(number, &mut bytes);
        writer.append(&Record::Opened(opened), &mut bytes).map_err(io::Error::other)?;
        state.apply(Record::Opened(opened)).map_err(|error| order_error(&error))?;
        let active = JournalFile::create(folder, number, (writer, state, bytes))?;
        Ok(Self {
            folder: folder.to_owned(),
            file: Mutex::new(active),
            is_broken: AtomicBool::new(false),
            may_have_lost_records: AtomicBool::new(false),
            failure: Mutex::default(),
            flushes: AtomicU64::new(0),
            records: AtomicU64::new(0),
        })
    }

    /// Locks the journal file. Hold the lock only briefly.
    pub(super) fn lock(&self) -> MutexGuard<'_, JournalFile> {
        lock(&self.file)
    }

    /// Appends a record. On return it is written, but not yet flushed.
    pub(super) fn append(&self, active: &mut JournalFile, record: Record<'_>) -> io::Result<()> {
        if self.is_broken() {
            return Err(io::Error::other("the journal is not writable after a disk error"));
        }
        active.append(record).inspect_err(|error| self.set_failure(error))?;
        self.records.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    /// Whether all written records are durable.
    pub(super) fn is_flushed(&self) -> bool {
        let active = self.lock();
        active.flushed == active.bytes
    }

    /// Makes all written records durable. Blocks.
    pub(super) fn flush(&self) -> io::Result<()> {
        let (file, bytes, number) = {
            let active = self.lock();
            if active.flushed == active.bytes {
                return Ok(());
            }
            (Arc::clone(&active.file), active.bytes, active.number)
        };
        let started = Instant::now();
        file.sync_data().inspect_err(|error| {
            self.may_have_lost_records
                .fetch_or(error.kind() != io::ErrorKind::StorageFull, Ordering::Relaxed);
            self.set_failure(error);
        })?;
        histogram!(metric_names::FLUSH).record(started.elapsed());
        self.flushes.fetch_add(1, Ordering::Relaxed);
        let mut active = self.lock();
        if active.number == number {
            active.flushed = active.flushed.max(bytes);
        }
        Ok(())
    }

    /// Replaces the file with a checkpoint if it is too large or had a disk error. Blocks.
    pub(super) fn checkpoint_if_needed(&self) -> io::Result<()> {
        let mut active = self.lock();
        let is_long = active.bytes > CHECKPOINT_THRESHOLD_BYTES.max(2 * active.initial_bytes);
        if !is_long && !self.is_broken() {
            return Ok(());
        }
        let state = active.state.clone();
        self.checkpoint(&mut active, state)
    }

    /// Continues under a new session; see `JournalState::resumed`. Blocks.
    pub(super) fn resume(&self, opened: Opened, last: LastBatch) -> io::Result<()> {
        let mut active = self.lock();
        let state = active.state.resumed(opened, last);
        self.checkpoint(&mut active, state)
    }

    fn checkpoint(&self, active: &mut JournalFile, state: JournalState) -> io::Result<()> {
        let number = active.number + 1;
        let mut bytes = Vec::new();
        let mut writer = Writer::begin(number, &mut bytes);
        writer.checkpoint(&state, &mut bytes).map_err(io::Error::other)?;
        let new = JournalFile::create(&self.folder, number, (writer, state, bytes))
            .inspect_err(|error| self.set_failure(error))?;
        let old = path(&self.folder, active.number);
        *active = new;
        self.clear_failure();
        // The checkpoint supersedes the old file. If the removal fails, replay uses the file with the higher number.
        remove_or_warn(&old);
        Ok(())
    }

    /// Removes the file after the session was closed.
    pub(super) fn remove(&self) {
        let old = path(&self.folder, self.lock().number);
        remove_or_warn(&old);
    }

    /// Returns the file size in bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.lock().bytes
    }

    /// Whether appends are refused after a disk error. Costs one atomic load.
    pub(super) fn is_broken(&self) -> bool {
        self.is_broken.load(Ordering::Relaxed)
    }

    /// Returns the disk error, if the journal is broken.
    pub(super) fn failure(&self) -> Option<String> {
        lock(&self.failure).clone()
    }

    fn set_failure(&self, error: &io::Error) {
        if !self.is_broken.swap(true, Ordering::Relaxed) {
            tracing::error!("the journal in {} failed: {error}; refusing requests", self.folder.display());
        }
        *lock(&self.failure) = Some(error.to_string());
    }

    fn clear_failure(&self) {
        if self.is_broken.swap(false, Ordering::Relaxed) {
            tracing::info!("the journal in {} is writable again", self.folder.display());
        }
        *lock(&self.failure) = None;
    }
}

impl JournalFile {
    /// Creates the file atomically and durably, with `bytes` as its content.
    fn create(
        folder: &Path,
        number: u64,
        (writer, state, bytes): (Writer, JournalState, Vec<u8>),
    ) -> io::Result<Self> {
        let (draft, path) = (folder.join(format!("{number:016}.new")), path(folder, number));
        let mut options = OpenOptions::new();
        let mut file = options.write(true).create(true).truncate(true).mode(0o600).open(&draft)?;
        file.write_all(&bytes)?;
        file.sync_all()?;
        fs::rename(&draft, &path)?;
        File::open(folder)?.sync_all()?;
        let file = Arc::new(OpenOptions::new().append(true).open(&path)?);
        let (buffer, bytes) = (Vec::new(), bytes.len() as u64);
        Ok(Self { file, number, writer, state, buffer, bytes, flushed: bytes, initial_bytes: bytes })
    }

    fn append(&mut self, record: Record<'_>) -> io::Result<()> {
        let previous = self.writer.clone();
        self.buffer.clear();
        self.writer.append(&record, &mut self.buffer).map_err(io::Error::other)?;
        if let Err(error) = (&*self.file).write_all(&self.buffer) {
            // Remove a partially written record. If that fails too, nothing more is written until a checkpoint replaces
            // the file.
            self.writer = previous;
            let _best_effort = self.file.set_len(self.bytes);
            return Err(error);
        }
        self.bytes += self.buffer.len() as u64;
        self.state.apply(record).map_err(|error| order_error(&error))
    }
}

impl PreviousJournals {
    /// Reads all journal files, and creates the folder if it is missing. An unreadable file is set aside, and its
    /// leases are forfeited.
    pub(super) fn read(folder: &Path, boot: BootId) -> io::Result<Self> {
        DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
        let mut found = Self { sessions: BTreeMap::new(), next_number: 1 };
        let mut numbered = BTreeMap::new();
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if let Ok(number) = name.parse::<u64>() {
                numbered.insert(number, entry.path());
            } else if entry.path().extension().is_some_and(|extension| extension == "new") {
                fs::remove_file(entry.path())?; // An incomplete checkpoint.
            }
        }
        for (number, path) in numbered {
            found.next_number = number + 1;
            // Flush before reporting anything from the file, so that the next run would read the same content.
            File::open(&path)?.sync_all()?;
            match replay(&fs::read(&path)?, boot) {
                Ok(replayed) => found.add(replayed, path),
                Err(error) => {
                    let aside = path.with_extension("damaged");
                    tracing::error!(
                        "cannot read the journal {} (kept as {}): {error}; its leases count as spent",
                        path.display(),
                        aside.display()
                    );
                    fs::rename(&path, &aside)?;
                }
            }
        }
        Ok(found)
    }

    fn add(&mut self, replayed: Replayed, path: PathBuf) {
        if let Some(truncation) = &replayed.truncation {
            let (path, at_byte) = (path.display(), truncation.at_byte);
            tracing::warn!("ignoring the journal {path} from byte {at_byte} on: {}", truncation.reason);
        }
        let session = replayed.opened().session;
        match self.sessions.get_mut(&session) {
            Some(known) => {
                known.replayed = replayed; // Files are read in ascending order, and the later one wins.
                known.paths.push(path);
            }
            None => _ = self.sessions.insert(session, PreviousJournal { replayed, paths: vec![path] }),
        }
    }

    /// Returns a file number that is higher than all existing ones.
    pub(super) const fn next_number(&self) -> u64 {
        self.next_number
    }

    /// Returns the replayed journal of a session.
    pub(super) fn replayed(&self, session: SessionId) -> Option<&Replayed> {
        self.sessions.get(&session).map(|journal| &journal.replayed)
    }

    /// Removes a session's files once the ledger has all its records.
    pub(super) fn remove(&mut self, session: SessionId) {
        for path in self.sessions.remove(&session).into_iter().flat_map(|journal| journal.paths) {
            remove_or_warn(&path);
        }
    }

    /// Returns the sessions that still have files.
    pub(super) fn sessions(&self) -> Vec<SessionId> {
        self.sessions.keys().copied().collect()
    }
}

fn path(folder: &Path, number: u64) -> PathBuf {
    folder.join(format!("{number:016}"))
}

fn remove_or_warn(path: &Path) {
    if let Err(error) = fs::remove_file(path) {
        tracing::warn!("{}: {error}", path.display());
    }
}

fn order_error(error: &tollgate_ratelimit::journal::RecordOrderError) -> io::Error {
    io::Error::other(format!("internal error: a journal record is out of order: {error:?}"))
}
