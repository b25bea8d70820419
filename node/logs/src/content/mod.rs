//! The prompts and responses that ContentLogs select, encrypted, in bounded local files.
//!
//! ```text
//! worker ─ push ─▶ queue ─ writer ─▶ log files ─┬─ read ─▶ any node, which decrypts them for an audited reader
//!                                               └─ export ─▶ a directory, or S3
//! ```
//!
//! An entry that cannot be written is dropped, unless its ContentLog has `onFull: Refuse`. Such an entry is *required*:
//! it may exceed the size limit or wait in the queue for a working disk, and its ContentLog refuses requests meanwhile.
//!
//! A ContentLog is a resource, called `policy` in the code. An *entry* is an encrypted header and body, such as one
//! prompt. Each log file belongs to one ContentLog, and has an index with a `Locator` for each entry.

mod entry;
mod export;
mod handover;
mod log_file;
mod queue;
mod writer;

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tollgate_crds::ContentLog;
use tollgate_runtime::{clock, threads};

pub use self::entry::{Cipher, Direction, Extent, Header, split};
pub use self::export::ContentExport;
use self::log_file::{Locator, LogFile};
pub use self::queue::{Allowance, Share};
use self::writer::Writer;
use crate::clock::LogClock;
use crate::disk;
use crate::pseudonym::Pseudonymizer;

const QUEUE_BYTES: usize = 128 << 20;
/// What an entry takes in the queue besides its body.
const ENTRY_BYTES: usize = 512;
const WRITE_INTERVAL: Duration = Duration::from_millis(100);
/// More than any encrypted header.
const MAX_HEADER_BYTES: usize = 8 << 10;

/// Where the content is stored, and what the store needs to know about the cluster.
pub struct Setup {
    /// The directory of the log files.
    pub directory: PathBuf,
    /// The size limit for all entries together.
    pub max_bytes: u64,
    /// Returns the secret for a version of the cluster key, or `None` if that version does not exist yet. Version 0
    /// always does.
    pub secret: Box<dyn Fn(u32) -> Option<[u8; 32]> + Send + Sync>,
    /// The current ContentLogs.
    pub policies: Box<dyn Fn() -> Arc<[Arc<ContentLog>]> + Send + Sync>,
    /// Where exported content goes.
    pub export: Option<ContentExport>,
    /// Decides when expired files are deleted.
    pub clock: LogClock,
}

/// The prompts and responses that this node has stored.
pub struct ContentStore {
    /// The memory limit that the queue shares with the responses that are still being collected.
    pub memory: Allowance,
    setup: Setup,
    cipher: Mutex<Arc<Cipher>>,
    queue: Mutex<VecDeque<Queued>>,
    writer: Mutex<Writer>,
    /// Whether required entries exceed the size limit or wait for a working disk, so that requests must be refused.
    is_stalled: AtomicBool,
    dropped: AtomicU64,
    /// Locked during an export, so that two never upload the same entries.
    exporting: Mutex<()>,
    is_export_stopped: AtomicBool,
    uploads: AtomicU64,
}

/// An entry that waits for the writer.
struct Queued {
    policy: Arc<ContentLog>,
    header: Header,
    body: Bytes,
    /// The entry's part of [`ContentStore::memory`], which is released when the entry is dropped.
    _memory: Share,
}

impl Setup {
    fn policy_of(&self, log_file: &LogFile) -> Option<Arc<ContentLog>> {
        (self.policies)().iter().find(|policy| *policy.name == log_file.policy).cloned()
    }

    /// The retention that the file was written with, or the current retention of its ContentLog if that is shorter.
    fn retention_ms(&self, log_file: &LogFile) -> u64 {
        let current = self.policy_of(log_file).and_then(|policy| policy.retention);
        current.map_or(u64::MAX, log_file::millis).min(log_file.retention_ms)
    }

    /// Whether all entries of the log file have expired at this time.
    fn is_hidden(&self, log_file: &LogFile, now_ms: u64) -> bool {
        log_file.end_ms().saturating_add(self.retention_ms(log_file)) <= now_ms
    }

    /// Whether the log file was written with `onFull: Refuse`, and its ContentLog has not been changed to `Drop`.
    fn is_required(&self, log_file: &LogFile) -> bool {
        log_file.is_required && self.policy_of(log_file).is_none_or(|policy| policy.is_required)
    }
}

impl ContentStore {
    /// Creates the store without accessing the disk.
    pub fn new(setup: Setup) -> Self {
        Self {
            memory: Allowance::new(QUEUE_BYTES),
            setup,
            cipher: Mutex::default(),
            queue: Mutex::default(),
            writer: Mutex::default(),
            is_stalled: AtomicBool::new(false),
            dropped: AtomicU64::new(0),
            exporting: Mutex::default(),
            is_export_stopped: AtomicBool::new(false),
            uploads: AtomicU64::new(0),
        }
    }

    /// Starts the thread that writes. The caller decides when to [export](Self::export).
    pub fn start(self) -> Result<Arc<Self>, threads::SpawnError> {
        let store = Arc::new(self);
        let writing = Arc::clone(&store);
        threads::spawn_periodic("content log", WRITE_INTERVAL, move || {
            writing.write(clock::unix_ms()).map_err(|error| error.to_string())
        })?;
        Ok(store)
    }

    /// Whether a new request with a body of this size can be stored.
    pub fn has_room(&self, policy: &ContentLog, bytes: usize) -> bool {
        // Only an invalid ContentLog has no retention, and it stores nothing.
        policy.retention.is_some()
            && self.memory.has_room(ENTRY_BYTES + bytes.min(policy.max_bytes))
            && !(policy.is_required && self.is_stalled.load(Ordering::Relaxed))
    }

    /// Queues an entry. Returns false if it is dropped, which never happens with `onFull: Refuse`.
    pub fn push(&self, policy: &Arc<ContentLog>, mut header: Header, mut body: Bytes) -> bool {
        if !policy.is_required && !self.has_room(policy, body.len()) {
            self.dropped.fetch_add(1, Ordering::Relaxed);
            return false;
        }

        if body.len() > policy.max_bytes {
            header.extent = Extent::Truncated;
            body = Bytes::copy_from_slice(&body[..policy.max_bytes]);
        }
        let memory = self.memory.take(ENTRY_BYTES + body.len());
        self.queue.lock().push_back(Queued { policy: Arc::clone(policy), header, body, _memory: memory });
        true
    }

    /// Counts an entry that the caller has not stored.
    pub fn count_dropped(&self) {
        self.dropped.fetch_add(1, Ordering::Relaxed);
    }

    /// The number of entries that could not be stored.
    pub fn dropped(&self) -> u64 {
        self.dropped.load(Ordering::Relaxed)
    }

    /// The cipher for entries, with all versions of the cluster key so far. All nodes use the same keys.
    pub fn cipher(&self) -> Arc<Cipher> {
        let mut cipher = self.cipher.lock();
        while let Some(secret) = (self.setup.secret)(cipher.next_version()) {
            Arc::make_mut(&mut cipher).add(&secret);
        }
        Arc::clone(&cipher)
    }

    /// Encrypts and writes the queued entries, applies the retention and size limits, and updates `is_stalled`.
    pub fn write(&self, now_ms: u64) -> io::Result<()> {
        let mut writer = self.writer.lock();
        let entries = std::mem::take(&mut *self.queue.lock());
        // The retention and size limits are applied before writing, to make room, and again afterwards.
        let maintained_before = writer.maintain(&self.setup, now_ms);

        // After the first failure, required entries wait for the next call, and the others are dropped.
        let mut failure = None;
        let mut waiting = VecDeque::new();
        for queued in entries {
            if failure.is_none() {
                let entry = self.cipher().seal(&queued.header, &queued.body);
                failure = entry.and_then(|entry| writer.append(&self.setup, &queued, &entry)).err();
            }
            if failure.is_none() {
                continue;
            }
            if queued.policy.is_required {
                waiting.push_back(queued);
            } else {
                self.dropped.fetch_add(1, Ordering::Relaxed);
            }
        }
        let is_waiting = !waiting.is_empty();
        self.requeue(waiting);

        let maintained_after = writer.maintain(&self.setup, now_ms);
        self.is_stalled.store(is_waiting || writer.is_full, Ordering::Relaxed);
        match failure {
            Some(error) => Err(error),
            None if writer.is_full => Err(writer::full()),
            None => maintained_before.and(maintained_after),
        }
    }

    /// Puts entries back at the front of the queue.
    fn requeue(&self, mut entries: VecDeque<Queued>) {
        let mut queue = self.queue.lock();
        entries.append(&mut queue);
        *queue = entries;
    }

    /// Uploads what has not been exported yet.
    pub fn export(&self) -> io::Result<()> {
        let _only_export = self.exporting.lock();
        for log_file in self.unexported() {
            let Some(export) = &self.setup.export else {
                let policy = &log_file.policy;
                let message =
                    format!("ContentLog {policy} has `export`, but this node has no --content-export");
                return Err(io::Error::other(message));
            };
            disk::unless_deleted(export.copy(&log_file, self))?;
        }
        Ok(())
    }

    /// Whether [`Self::export`] has anything to do.
    pub fn has_unexported(&self) -> bool {
        !self.unexported().is_empty()
    }

    /// The number of files that were uploaded since the start.
    pub fn uploads(&self) -> u64 {
        self.uploads.load(Ordering::Relaxed)
    }

    /// Starts no more uploads, so that another node can continue the export where this one ends.
    pub fn stop_export(&self) {
        self.is_export_stopped.store(true, Ordering::SeqCst);
    }

    /// The log files that await an export and have not expired, oldest first.
    fn unexported(&self) -> Vec<LogFile> {
        let now_ms = clock::unix_ms();
        let all = LogFile::list(&self.setup.directory).into_iter().map(|(log_file, _)| log_file);
        all.filter(|log_file| log_file.awaits_export() && !self.setup.is_hidden(log_file, now_ms)).collect()
    }

    /// Reads up to `max_bytes` of a request's encrypted entries, starting at `offset`. If several ContentLogs have
    /// stored the request, only the one with the longest retention is read.
    pub fn read(
        &self,
        request_id: &str,
        (mut offset, max_bytes): (usize, usize),
        now_ms: u64,
    ) -> io::Result<Vec<u8>> {
        // Write the queue first, so that the newest entries are found.
        let _reported_by_the_writer = self.write(now_ms);
        let hash = Locator::hash_of(request_id);
        let mut log_files = LogFile::list(&self.setup.directory);
        log_files.sort_by_cached_key(|(log_file, _)| std::cmp::Reverse(self.setup.retention_ms(log_file)));

        let mut first_policy = None;
        let mut found = Vec::new();
        for (log_file, _) in &log_files {
            for locator in log_file.locators(0)?.filter(|locator| locator.hash == hash) {
                // The first file that has the request decides which ContentLog is read.
                let policy = *first_policy.get_or_insert(&log_file.policy);
                if found.len() == max_bytes || *policy != log_file.policy {
                    break;
                }

                // An entry that is erased or has expired counts as empty.
                let file = log_file.open()?;
                let is_readable = self.read_header(&file, locator)?.is_some_and(|header| {
                    header.time_ms.saturating_add(self.setup.retention_ms(log_file)) > now_ms
                });
                let length = if is_readable { locator.length } else { 0 };

                // `offset` counts across all entries of the request, so skip the part of it that falls in this one.
                let skipped = offset.min(length);
                offset -= skipped;
                let rest =
                    Locator { offset: locator.offset + skipped as u64, length: length - skipped, ..locator };
                found.extend(rest.read(&file, max_bytes - found.len())?);
            }
        }
        Ok(found)
    }

    /// Returns `None` if the entry is damaged or erased.
    fn read_header(&self, file: &File, locator: Locator) -> io::Result<Option<Header>> {
        Ok(self.cipher().header(&locator.read(file, MAX_HEADER_BYTES)?))
    }

    /// Overwrites the entries of the person whom `names` identifies with zeros, and drops those in the queue. Returns
    /// their number.
    pub fn erase(&self, names: &Pseudonymizer) -> io::Result<u64> {
        let is_named = |Header { time_ms, consumer, key, user, end_user, .. }: &Header| {
            names.erases(*time_ms, [consumer, key, user, end_user])
        };
        let mut count = {
            // The writer's lock ensures that no entry is between the queue and a file.
            let _write_guard = self.writer.lock();
            let mut queue = self.queue.lock();
            let before = queue.len();
            queue.retain(|queued| !is_named(&queued.header));
            (before - queue.len()) as u64
        };

        for (log_file, _) in LogFile::list(&self.setup.directory) {
            let Some(file) = disk::unless_deleted(log_file.open().map(Some))? else { continue };
            for locator in log_file.locators(0)? {
                if self.read_header(&file, locator)?.is_some_and(|header| is_named(&header)) {
                    file.write_all_at(&vec![0; locator.length], locator.offset)?;
                    count += 1;
                }
            }
            file.sync_data()?;
        }
        Ok(count)
    }
}
