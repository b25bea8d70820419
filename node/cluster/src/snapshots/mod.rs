//! Stores Raft snapshots on disk. A snapshot is written under a temporary name, synced and renamed, and then the
//! directory is synced, so a file with a final name is always complete. The newest two are kept. Unfinished files are
//! removed at startup.
//!
//! ```text
//! begin ─▶ SnapshotWriter ─finish (sync)─▶ SnapshotFile ─commit (rename, sync, prune)─▶ stored ─snapshot─▶ SnapshotFile
//! ```

pub mod directory;

use std::fmt;
use std::io::{self, BufReader, Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use self::directory::{Directory, File};

/// The previous snapshot is kept as a fallback in case the newest becomes unreadable.
const RETAINED_SNAPSHOTS: usize = 2;
const UNFINISHED_SUFFIX: &str = ".part";
const DAMAGED_SUFFIX: &str = ".damaged";
const PREFIX: &str = "snapshot-";

/// The stored snapshots of one node.
#[derive(Clone)]
pub struct SnapshotStore {
    directory: Arc<dyn Directory>,
    /// Numbers the temporary files.
    next_number: Arc<AtomicU64>,
}

/// The log position of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SnapshotPosition {
    /// The index of the last entry that the snapshot includes.
    pub index: u64,
    /// The term of that entry.
    pub term: u64,
}

/// A snapshot that is being written or received. Dropping it deletes the file.
pub struct SnapshotWriter {
    /// `None` once finished.
    file: Option<Box<dyn File>>,
    store: SnapshotStore,
    name: String,
}

/// A snapshot that can be read once, from the start. Dropping it deletes the file unless it was committed.
pub struct SnapshotFile {
    input: BufReader<Box<dyn Read + Send>>,
    bytes: u64,
    name: String,
    store: SnapshotStore,
    is_committed: bool,
}

impl SnapshotStore {
    /// Opens the store in `directory`, and removes unfinished files.
    pub fn open(directory: Arc<dyn Directory>) -> io::Result<Self> {
        for name in directory.names()?.iter().filter(|name| name.ends_with(UNFINISHED_SUFFIX)) {
            directory.remove(name)?;
        }
        Ok(Self { directory, next_number: Arc::default() })
    }

    /// Starts writing a snapshot.
    pub fn begin(&self) -> io::Result<SnapshotWriter> {
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        let name = format!("{number}{UNFINISHED_SUFFIX}");
        let file = self.directory.create(&name)?;
        Ok(SnapshotWriter { file: Some(file), store: self.clone(), name })
    }

    /// Commits a finished snapshot and removes old ones. It is durable when this returns.
    pub fn commit(&self, mut snapshot: SnapshotFile, position: SnapshotPosition) -> io::Result<()> {
        if snapshot.is_committed {
            return Ok(()); // It is already in the store.
        }
        self.directory.rename(&snapshot.name, &position.to_string())?;
        snapshot.is_committed = true;
        self.directory.sync()?;
        for older in self.list()?.into_iter().skip(RETAINED_SNAPSHOTS) {
            self.directory.remove(&older.to_string())?;
        }
        Ok(())
    }

    /// Returns the snapshot as a file of this store, copying it if it belongs to another store.
    pub(crate) fn adopt(&self, mut snapshot: SnapshotFile) -> io::Result<SnapshotFile> {
        if Arc::ptr_eq(&self.directory, &snapshot.store.directory) {
            return Ok(snapshot);
        }
        let mut writer = self.begin()?;
        io::copy(&mut snapshot, &mut writer)?;
        writer.finish()
    }

    /// Lists the stored snapshots, newest first.
    pub fn list(&self) -> io::Result<Vec<SnapshotPosition>> {
        let mut positions: Vec<_> = self
            .directory
            .names()?
            .iter()
            .filter_map(|name| SnapshotPosition::from_file_name(name))
            .collect();
        positions.sort_unstable_by(|one, other| other.cmp(one));
        Ok(positions)
    }

    /// Opens a stored snapshot.
    pub fn snapshot(&self, position: SnapshotPosition) -> io::Result<SnapshotFile> {
        let name = position.to_string();
        let (input, bytes) = self.directory.open(&name)?;
        let input = BufReader::new(input);
        Ok(SnapshotFile { input, bytes, name, store: self.clone(), is_committed: true })
    }

    /// Renames an unreadable snapshot, so that it is no longer used but can still be inspected.
    pub fn quarantine(&self, position: SnapshotPosition) -> io::Result<()> {
        let name = position.to_string();
        self.directory.rename(&name, &format!("{name}{DAMAGED_SUFFIX}"))?;
        self.directory.sync()
    }
}

impl SnapshotWriter {
    /// Syncs the file and opens it for reading. It survives a power loss only after it is committed.
    pub fn finish(mut self) -> io::Result<SnapshotFile> {
        if let Some(mut file) = self.file.take() {
            file.flush()?;
            file.sync()?;
        }
        let (input, bytes) = self.store.directory.open(&self.name)?;
        // From here on, the `SnapshotFile` is responsible for deleting the file.
        let name = std::mem::take(&mut self.name);
        let input = BufReader::new(input);
        Ok(SnapshotFile { input, bytes, name, store: self.store.clone(), is_committed: false })
    }
}

impl Write for SnapshotWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.as_mut().map_or(Ok(0), |file| file.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.as_mut().map_or(Ok(()), Write::flush)
    }
}

impl Drop for SnapshotWriter {
    fn drop(&mut self) {
        // The name is empty after `finish`, which hands the file to a `SnapshotFile`.
        if !self.name.is_empty() {
            _ = self.store.directory.remove(&self.name); // On failure, the next startup removes it.
        }
    }
}

impl SnapshotFile {
    /// The length in bytes.
    pub const fn length(&self) -> u64 {
        self.bytes
    }
}

impl Read for SnapshotFile {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.input.read(into)
    }
}

impl Drop for SnapshotFile {
    fn drop(&mut self) {
        if !self.is_committed {
            _ = self.store.directory.remove(&self.name); // On failure, the next startup removes it.
        }
    }
}

impl fmt::Debug for SnapshotFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({} bytes)", self.name, self.bytes)
    }
}

impl SnapshotPosition {
    fn from_file_name(name: &str) -> Option<Self> {
        let (index, term) = name.strip_prefix(PREFIX)?.split_once('-')?;
        Some(Self { index: index.parse().ok()?, term: term.parse().ok()? })
    }
}

impl fmt::Display for SnapshotPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}-{}", self.index, self.term)
    }
}

#[cfg(test)]
mod snapshots_test;
