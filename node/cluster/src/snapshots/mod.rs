//! Stores Raft snapshots on disk. A snapshot is written under a temporary name, synced and renamed, and then the folder
//! is synced, so a file with a final name is always complete. The newest two are kept. Unfinished files are removed at
//! startup.
//!
//! ```text
//! begin ─▶ SnapshotWriter ─finish (sync)─▶ SnapshotFile ─commit (rename, sync, prune)─▶ stored ─snapshot─▶ SnapshotFile
//! ```

pub mod folder;

use std::fmt;
use std::io::{self, BufReader, Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use self::folder::{File, Folder};

/// The previous snapshot is kept as a fallback in case the newest becomes unreadable.
const KEPT: usize = 2;
const UNFINISHED: &str = ".part";
const DAMAGED: &str = ".damaged";
const PREFIX: &str = "snapshot-";

/// The stored snapshots of one node.
#[derive(Clone)]
pub struct Shelf {
    folder: Arc<dyn Folder>,
    begun: Arc<AtomicU64>,
}

/// The log position of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The index of the last entry that the snapshot includes.
    pub index: u64,
    /// The term of that entry.
    pub term: u64,
}

/// A snapshot that is being written or received. Dropping it deletes the file.
pub struct Part {
    /// `None` once finished.
    file: Option<Box<dyn File>>,
    shelf: Shelf,
    name: String,
}

/// A snapshot that can be read once, from the start. Dropping it deletes the file unless it was committed.
pub struct SnapshotFile {
    input: BufReader<Box<dyn Read + Send>>,
    bytes: u64,
    name: String,
    shelf: Shelf,
    kept: bool,
}

impl Shelf {
    /// Opens the store in `folder`, and removes unfinished files.
    pub fn open(folder: Arc<dyn Folder>) -> io::Result<Self> {
        for name in folder.names()?.iter().filter(|name| name.ends_with(UNFINISHED)) {
            folder.remove(name)?;
        }
        Ok(Self { folder, begun: Arc::default() })
    }

    /// Starts writing a snapshot.
    pub fn begin(&self) -> io::Result<Part> {
        let number = self.begun.fetch_add(1, Ordering::Relaxed);
        let name = format!("{number}{UNFINISHED}");
        let file = self.folder.create(&name)?;
        Ok(Part { file: Some(file), shelf: self.clone(), name })
    }

    /// Commits a finished snapshot and removes old ones. It is durable when this returns.
    pub fn keep(&self, mut snapshot: SnapshotFile, place: Place) -> io::Result<()> {
        if snapshot.kept {
            return Ok(()); // It is already in the store.
        }
        self.folder.rename(&snapshot.name, &place.to_string())?;
        snapshot.kept = true;
        self.folder.sync()?;
        for older in self.places()?.into_iter().skip(KEPT) {
            self.folder.remove(&older.to_string())?;
        }
        Ok(())
    }

    /// Returns the snapshot as a file of this store, copying it if it belongs to another store.
    pub(crate) fn adopt(&self, mut snapshot: SnapshotFile) -> io::Result<SnapshotFile> {
        if Arc::ptr_eq(&self.folder, &snapshot.shelf.folder) {
            return Ok(snapshot);
        }
        let mut part = self.begin()?;
        io::copy(&mut snapshot, &mut part)?;
        part.finish()
    }

    /// Lists the stored snapshots, newest first.
    pub fn places(&self) -> io::Result<Vec<Place>> {
        let mut places: Vec<_> = self.folder.names()?.iter().filter_map(|name| Place::named(name)).collect();
        places.sort_unstable_by(|one, other| other.cmp(one));
        Ok(places)
    }

    /// Opens a stored snapshot.
    pub fn snapshot(&self, place: Place) -> io::Result<SnapshotFile> {
        let name = place.to_string();
        let (input, bytes) = self.folder.open(&name)?;
        Ok(SnapshotFile { input: BufReader::new(input), bytes, name, shelf: self.clone(), kept: true })
    }

    /// Renames an unreadable snapshot, so that it is no longer used but can still be inspected.
    pub fn set_aside(&self, place: Place) -> io::Result<()> {
        let name = place.to_string();
        self.folder.rename(&name, &format!("{name}{DAMAGED}"))?;
        self.folder.sync()
    }
}

impl Part {
    /// Syncs the file and opens it for reading. It survives a power loss only after it is committed.
    pub fn finish(mut self) -> io::Result<SnapshotFile> {
        if let Some(mut file) = self.file.take() {
            file.flush()?;
            file.sync()?;
        }
        let (input, bytes) = self.shelf.folder.open(&self.name)?;
        // From here on, the `SnapshotFile` is responsible for deleting the file.
        let name = std::mem::take(&mut self.name);
        let input = BufReader::new(input);
        Ok(SnapshotFile { input, bytes, name, shelf: self.shelf.clone(), kept: false })
    }
}

impl Write for Part {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.as_mut().map_or(Ok(0), |file| file.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.as_mut().map_or(Ok(()), Write::flush)
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        if !self.name.is_empty() {
            _ = self.shelf.folder.remove(&self.name); // On failure, the next startup removes it.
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
        if !self.kept {
            _ = self.shelf.folder.remove(&self.name); // On failure, the next startup removes it.
        }
    }
}

impl fmt::Debug for SnapshotFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({} bytes)", self.name, self.bytes)
    }
}

impl Place {
    fn named(name: &str) -> Option<Self> {
        let (index, term) = name.strip_prefix(PREFIX)?.split_once('-')?;
        Some(Self { index: index.parse().ok()?, term: term.parse().ok()? })
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}-{}", self.index, self.term)
    }
}

#[cfg(test)]
mod snapshots_test;
