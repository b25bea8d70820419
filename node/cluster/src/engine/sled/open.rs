//! Creating and reopening a log. The whole log is read and verified before it is used.
//!
//! Two small files beside sled's directory reveal lost data. The *marker* has the *progress* that the log has certainly
//! reached: its last index and its number of saved votes. The *tip* has only the last synced index, but is updated more
//! often.
//!
//! Each entry has a checksum, its *chain*, that also covers the chain of the previous entry. The first entry links to
//! the *anchor*, which is the index and chain of the last purged entry.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use ::sled::Db;

use super::super::{LogEngine, MetaKey};
use super::frame;
use super::scan::{corruption_error, from_sled_error, scan};
use super::tip::Tip;
use super::{LogProgress, OpenError, Owner, SledEngine, StoreSummary, marker};

/// sled's directory, and its data file in that directory.
const STORE: &str = "sled";
const STORE_FILE: &str = "db";
const MARKER: &str = "marker";
const TIP: &str = "tip";
/// Size of sled's page cache. The writer caches the newest entries, which are read most often.
const CACHE_BYTES: u64 = 16 << 20;
/// A store that this process just closed stays locked until its last thread exits.
const LOCK_TIMEOUT: Duration = Duration::from_secs(5);
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(5);

impl SledEngine {
    /// Creates the log of a new node. Reuses an empty log left by an interrupted call.
    pub fn create(directory: &Path, owner: Owner) -> Result<Self, OpenError> {
        let io_error = |source| OpenError::Io { path: directory.to_owned(), source };
        // The log contains key hashes and spending data, so only the owner may access it.
        DirBuilder::new().recursive(true).mode(0o700).create(directory).map_err(io_error)?;
        let exists = OpenError::Exists { path: directory.to_owned() };
        // The log counts as empty only if neither the marker nor the store shows any progress.
        let marked = marker::load(&directory.join(MARKER), owner)?;
        if marked.is_some_and(|marked| marked != LogProgress::default()) {
            return Err(exists);
        }
        let mut engine = open_engine(directory, owner)?;
        if engine.summary.progress() != LogProgress::default() {
            return Err(exists);
        }
        engine.sync_new_store(directory).map_err(io_error)?;
        Ok(engine)
    }

    /// Opens an existing log and reads all of it. Fails if it is corrupt, belongs to another node or has lost data.
    pub fn open(directory: &Path, owner: Owner) -> Result<Self, OpenError> {
        let expected = marker::load(&directory.join(MARKER), owner)?;
        // `found` is `None` if the marker or the data file is missing.
        let lost = |found| OpenError::Lost { path: directory.to_owned(), expected, found };
        let Some(marked) = expected else { return Err(lost(None)) };
        // Check that the file exists, because sled would create a new one.
        if !directory.join(STORE).join(STORE_FILE).exists() {
            return Err(lost(None));
        }

        let mut engine = open_engine(directory, owner)?;
        let found = engine.summary.progress();
        if !found.covers(marked) {
            return Err(lost(Some(found)));
        }
        engine.marked = marked;
        // After a process crash, the data may be only in the page cache. Sync it, because it counts as durable from now
        // on.
        engine.sync().map_err(|source| OpenError::Io { path: directory.to_owned(), source })?;
        Ok(engine)
    }

    /// Like `open`, but accepts a log that has all its votes and lacks only its newest entries, which other nodes have.
    /// [`lost_up_to`](Self::lost_up_to) reports the loss until they are replicated again.
    pub fn open_for_repair(directory: &Path, owner: Owner) -> Result<Self, OpenError> {
        match Self::open(directory, owner) {
            Err(OpenError::Lost { expected: Some(expected), found: Some(found), path })
                if found.index.is_some() && found.votes >= expected.votes =>
            {
                record_loss(directory, owner, expected, found)
                    .map_err(|source| OpenError::Io { path, source })?;
                // The lowered marker now matches the log.
                Self::open(directory, owner)
            }
            opened => opened,
        }
    }

    /// Syncs the files that sled does not sync, then writes the marker, which records that the log exists.
    fn sync_new_store(&mut self, directory: &Path) -> io::Result<()> {
        // A relative path may have no parent component.
        let directory = directory.canonicalize()?;
        let store = directory.join(STORE);
        self.db.flush().map_err(from_sled_error)?;
        for file in fs::read_dir(&store)? {
            File::open(file?.path())?.sync_all()?;
        }
        File::open(&store)?.sync_all()?;
        File::open(&directory)?.sync_all()?;
        if let Some(parent) = directory.parent() {
            File::open(parent)?.sync_all()?;
        }

        marker::store(&self.marker, self.owner, LogProgress::default())?;
        self.unsynced = false;
        Ok(())
    }
}

/// Saves the expected index in the tip, then lowers the marker to what was found, so that the log can be opened.
fn record_loss(directory: &Path, owner: Owner, expected: LogProgress, found: LogProgress) -> io::Result<()> {
    let mut tip = Tip::open(&directory.join(TIP))?;
    let lost_up_to = tip.index().max(expected.index.unwrap_or(0));
    tip.set_durably(lost_up_to)?;
    marker::store(&directory.join(MARKER), owner, found)
}

/// Reads a meta key, which holds a single value such as Raft's vote. Returns the number of votes that had been saved
/// when the meta key was written, and the value.
pub(super) fn read_meta_key(db: &Db, meta_key: MetaKey) -> io::Result<Option<(u64, Vec<u8>)>> {
    let bytes = db.get(frame::meta_key_key(meta_key)).map_err(from_sled_error)?;
    bytes.map(|bytes| frame::parse_meta_key(meta_key, &bytes).map_err(corruption_error)).transpose()
}

/// Opens or creates the store, and verifies its checksums. The caller compares the result with the marker.
fn open_engine(directory: &Path, owner: Owner) -> Result<SledEngine, OpenError> {
    let store = directory.join(STORE);
    // sled panics on some corruption instead of returning an error.
    let opened = catch_unwind(AssertUnwindSafe(|| {
        let db = open_store(&store)?;
        let summary = verify(&db)?;
        let file = OpenOptions::new().read(true).write(true).open(store.join(STORE_FILE))?;
        Ok((db, summary, file))
    }));
    let opened =
        opened.unwrap_or_else(|_| Err(corruption_error("sled panicked while opening the file".to_owned())));
    let (db, summary, file) = opened.map_err(|source| open_error(store.join(STORE_FILE), source))?;
    let marker = directory.join(MARKER);
    let tip = Tip::open(&directory.join(TIP))
        .map_err(|source| OpenError::Io { path: directory.join(TIP), source })?;
    Ok(SledEngine {
        tip,
        db,
        file,
        marker,
        owner,
        summary,
        marked: LogProgress::default(),
        marking: None,
        // An earlier process may have written data without syncing it.
        unsynced: true,
        failure: None,
    })
}

fn open_error(path: PathBuf, source: io::Error) -> OpenError {
    if source.kind() == io::ErrorKind::InvalidData {
        OpenError::Corrupt { path, detail: source.to_string() }
    } else {
        OpenError::Io { path, source }
    }
}

/// Removes sled's unfinished internal snapshots, which sled would mistake for its newest snapshot. sled can read the
/// whole store without them.
fn remove_unfinished(store: &Path) -> io::Result<()> {
    let files = match fs::read_dir(store) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        files => files?,
    };
    for file in files {
        let path = file?.path();
        if path.extension().is_some_and(|extension| extension == "generating") {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

/// Opens sled. Retries while the store is locked, which sled reports only in the text of its error.
fn open_store(store: &Path) -> io::Result<Db> {
    remove_unfinished(store)?;
    let config = ::sled::Config::new().path(store).cache_capacity(CACHE_BYTES);
    let started = Instant::now();
    loop {
        match config.open() {
            Err(::sled::Error::Io(error))
                if error.to_string().contains("lock") && started.elapsed() < LOCK_TIMEOUT =>
            {
                thread::sleep(LOCK_RETRY_INTERVAL);
            }
            other => return other.map_err(from_sled_error),
        }
    }
}

/// Reads and verifies the whole store.
fn verify(db: &Db) -> io::Result<StoreSummary> {
    // A key that cannot be parsed means corruption. The parsed keys themselves are not needed.
    for key in db.iter().keys() {
        frame::Key::parse(&key.map_err(from_sled_error)?).map_err(corruption_error)?;
    }
    let anchor = db.get(frame::ANCHOR).map_err(from_sled_error)?;
    let anchor = anchor.map(|bytes| frame::parse_anchor(&bytes).map_err(corruption_error)).transpose()?;
    let mut summary = StoreSummary { anchor, ..StoreSummary::default() };
    // Reading a meta key verifies its checksum, so all are read. Only the vote meta key has the current number of
    // votes.
    for meta_key in MetaKey::ALL {
        let votes = read_meta_key(db, meta_key)?.map_or(0, |(votes, _)| votes);
        if meta_key == MetaKey::Vote {
            summary.votes = votes;
        }
    }
    // Set `summary.chain` to the chain of the anchor, which the first entry must link to.
    summary.set_empty();
    for entry in scan(db, 0..=u64::MAX) {
        let entry = entry?;
        let index = entry.record.index;
        // The chain covers the index, so a missing entry also breaks it.
        if entry.previous_chain != summary.chain {
            let previous =
                summary.progress().index.map_or("the start".to_owned(), |last| format!("entry {last}"));
            let expected = summary.chain;
            let actual = entry.previous_chain;
            return Err(corruption_error(format!(
                "broken checksum chain after {previous}: expected {expected:08x}, entry {index} links to {actual:08x}"
            )));
        }
        summary.push(index, entry.chain);
    }
    Ok(summary)
}
