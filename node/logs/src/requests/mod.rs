//! The request log: one record for each request that this node has served, in bounded local files.
//!
//! ```text
//! worker ─ record ─▶ buffer ─ 4 times a second ─▶ open file ─ large or old ─▶ sealed file ─ over a limit ─▶ deleted
//! ```
//!
//! A request never waits for the disk. If the buffers are full, its record is dropped and counted.
//!
//! The *open* file is the one that records are appended to. To *seal* it is to rewrite it sorted, compressed and
//! indexed.

mod files;
mod handover;
mod pseudonymize;
mod record;
mod sealed;
mod search;

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tollgate_runtime::workers::PerWorker;
use tollgate_runtime::{clock, threads};

use self::files::Files;
pub use self::record::{COLUMNS, FailedAttempt, GuardrailResult, Request, Tokens};
use self::sealed::{Name, SealedFile};
pub use self::search::{Found, MAX_RESULTS, Position, Search};
use self::search::{Page, Source};
use crate::clock::LogClock;
use crate::disk;
use crate::pseudonym::Pseudonymizer;

/// The limit of one buffer, about 20,000 records.
const MAX_SHARD_BYTES: usize = 4 << 20;
/// The capacity that a buffer keeps after it was written.
const MAX_SPARE_BYTES: usize = 512 << 10;
const WRITE_INTERVAL: Duration = Duration::from_millis(250);
/// The time limit of a search. It is shorter than the timeout of a peer that waits for the result.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(4);

/// The bounds of one node's log.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Older records are not found. Inherited records keep the retention of the node that served them.
    pub retention_ms: u64,
    /// The size limit for all files together.
    pub max_bytes: u64,
}

/// This node's request log.
pub struct RequestLog {
    /// If false, nothing is recorded. Earlier records can still be found and pseudonymized, and expire.
    pub is_on: bool,
    /// Decides when expired files are deleted.
    pub clock: LogClock,
    directory: PathBuf,
    limits: Limits,
    /// The buffered rows. Each worker has its own shard.
    shards: PerWorker<Mutex<Vec<u8>>>,
    writer: Mutex<Writer>,
    dropped: AtomicU64,
}

/// The state for writing, sealing and deleting files. Its lock allows only one of these at a time.
struct Writer {
    files: Files,
    /// An empty buffer, which is swapped with a shard's full one.
    spare: Vec<u8>,
}

impl RequestLog {
    /// Opens the log in a node's data directory.
    pub fn new(data: &Path, limits: Limits) -> Self {
        let directory = data.join(disk::REQUESTS);
        let writer = Mutex::new(Writer { files: Files::new(directory.clone(), limits), spare: Vec::new() });
        Self {
            is_on: true,
            clock: LogClock::default(),
            directory,
            limits,
            shards: PerWorker::default(),
            writer,
            dropped: AtomicU64::new(0),
        }
    }

    /// Starts its writer thread.
    pub fn start(self) -> Result<Arc<Self>, threads::SpawnError> {
        let log = Arc::new(self);
        let shared = Arc::clone(&log);
        let write = move || shared.write(clock::unix_ms()).map_err(|error| error.to_string());
        threads::spawn_periodic("request log", WRITE_INTERVAL, write)?;
        Ok(log)
    }

    /// Buffers a record.
    pub fn record(&self, request: &Request<'_>) {
        let mut shard = self.shards.local().lock();
        if shard.len() < MAX_SHARD_BYTES {
            request.write(&mut shard);
        } else {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// The number of records that could not be stored.
    pub fn dropped(&self) -> u64 {
        self.dropped.load(Ordering::Relaxed)
    }

    /// Writes the buffered records, and applies the limits.
    pub fn write(&self, now_ms: u64) -> io::Result<()> {
        let Writer { files, spare } = &mut *self.writer.lock();
        let mut result = Ok(());
        for shard in self.shards.all() {
            std::mem::swap(&mut *shard.lock(), spare);
            if !spare.is_empty()
                && let Err(error) = files.append(spare, now_ms)
            {
                self.dropped.fetch_add(record::split(spare).count() as u64, Ordering::Relaxed);
                result = Err(error);
            }
            spare.clear();
            spare.shrink_to(MAX_SPARE_BYTES);
        }
        result.and(files.maintain(now_ms, self.clock.expiry(now_ms)))
    }

    /// Puts all records into sealed files. Those on disk are sealed even if the buffered ones cannot be written.
    pub(crate) fn seal(&self) -> io::Result<()> {
        let written = self.write(clock::unix_ms());
        let sealed = self.writer.lock().files.seal();
        written.and(sealed)
    }

    /// Finds the newest matches, including requests that have just ended.
    pub fn search(&self, search: &Search, now_ms: u64) -> Found {
        let search = Search { limit: search.limit.min(MAX_RESULTS), ..search.clone() };
        let mut page = Page::new(&search);
        let started = Instant::now();
        let mut incomplete = self.write(now_ms).err().map(|error| format!("cannot write the log: {error}"));

        // List both kinds of file under the lock, so that no row is missed while its file is being sealed.
        let (open, sealed_files): (Vec<_>, _) = {
            let _nothing_is_sealed = self.writer.lock();
            let open = files::open_files(&self.directory).into_iter().map(|(_, path)| File::open(path));
            (open.collect(), files::sealed_files(&self.directory))
        };

        // An unreadable file makes the result incomplete. A file that was deleted meanwhile does not.
        let mut note = |result: io::Result<()>| {
            if let Err(error) = disk::unless_deleted(result) {
                incomplete = Some(format!("cannot read a file of the log: {error}"));
            }
        };
        page.source.kept_since_ms = now_ms.saturating_sub(self.limits.retention_ms);
        for file in open {
            note(file.and_then(|file| search_open(file, &mut page)));
        }
        for (name, _) in sealed_files {
            if started.elapsed() > SEARCH_TIMEOUT {
                return page.finish(Some("the search timed out: use a shorter time range".to_owned()));
            }
            page.source = Source {
                kept_since_ms: now_ms.saturating_sub(name.retention_ms(self.limits.retention_ms)),
                origin: name.inherited.as_ref().map(|inherited| inherited.origin.clone()),
            };
            if page.wants(name.first_ms, name.last_ms) {
                let file = SealedFile::open(&name.within(&self.directory));
                note(file.and_then(|file| file.search(&mut page)));
            }
        }

        if incomplete.is_none() && !self.is_on {
            incomplete = Some("it runs with --request-log off".to_owned());
        }
        page.finish(incomplete)
    }

    /// Replaces a person's names. Returns the number of records that named them.
    pub fn pseudonymize(&self, names: &Pseudonymizer) -> io::Result<u64> {
        // Only sealed files can be rewritten, so seal everything first.
        self.seal()?;
        let mut changed = 0;
        for (name, _) in files::sealed_files(&self.directory) {
            let _nothing_is_deleted = self.writer.lock();
            match self.rewrite(&name, names) {
                // A damaged file is deleted, because it is unknown whom it names.
                Err(error)
                    if matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof) =>
                {
                    std::fs::remove_file(name.within(&self.directory))?;
                }
                result => changed += disk::unless_deleted(result)?,
            }
        }
        Ok(changed)
    }

    /// Rewrites a sealed file if it may name the person. Returns the number of changed records.
    fn rewrite(&self, name: &Name, names: &Pseudonymizer) -> io::Result<u64> {
        let sealed_file = SealedFile::open(&name.within(&self.directory))?;
        let mut is_named = false;
        for column in ["consumer", "key", "user", "end_user"] {
            is_named = is_named || sealed_file.has(column, |value| names.may_be_named_by(value))?;
        }
        if !is_named {
            return Ok(0);
        }

        let mut rows = Vec::new();
        let mut changed = 0;
        for row in record::split(&sealed_file.rows()?) {
            let mut request = Request::read(row)?;
            changed += u64::from(names.request(&mut request));
            request.write(&mut rows);
        }
        sealed::write(&self.directory, name.number, name.inherited.clone(), record::split(&rows))?;
        Ok(changed)
    }
}

/// Offers all rows of an unsealed file to `page`, which keeps those that match. The newest come first.
fn search_open(mut file: File, page: &mut Page<'_>) -> io::Result<()> {
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    let rows: Vec<_> = files::rows(&bytes).collect();
    rows.into_iter().rev().try_for_each(|row| page.offer(row))
}

#[cfg(test)]
mod requests_test;
