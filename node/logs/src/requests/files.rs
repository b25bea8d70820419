//! The directory of the request log. Batches of rows are appended to one open file. When that file is large or old,
//! it is sealed: rewritten with compression and indexes.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use tollgate_ratelimit::time::HOUR_MS;

use super::Limits;
use super::record::{self, FORMAT};
use super::sealed::{self, Name};
use crate::clock::Expiry;
use crate::disk;

const OPEN_EXTENSION: &str = ".open";
/// The open file is sealed at this size. Sealing holds all of it in memory, and so does a search.
const MAX_OPEN_BYTES: u64 = 4 << 20;
/// The oldest rows are deleted in steps of at most this fraction of a limit.
const STEPS: u64 = 8;
const PRUNE_INTERVAL_MS: u64 = 10_000;

/// The only writer of the directory.
pub(super) struct Files {
    directory: PathBuf,
    limits: Limits,
    open: Option<OpenFile>,
    pruned_ms: u64,
    /// False while the disk is nearly full, and no sealed file is left to delete.
    has_room: bool,
}

/// The file that batches are appended to.
struct OpenFile {
    file: File,
    started_ms: u64,
    bytes: u64,
}

impl Files {
    pub(super) const fn new(directory: PathBuf, limits: Limits) -> Self {
        Self { directory, limits, open: None, pruned_ms: 0, has_room: true }
    }

    /// Appends rows as one batch: its length, the format, a checksum and the rows.
    pub(super) fn append(&mut self, rows: &[u8], now_ms: u64) -> io::Result<()> {
        if !self.has_room {
            return Err(io::Error::other("the disk is nearly full"));
        }
        // After an error, the file may end within a batch, so the next one goes to a new file.
        let mut open = match self.open.take() {
            Some(open) => open,
            None => self.create(now_ms)?,
        };

        // The length covers the format byte, the checksum and the rows.
        let length = u32::try_from(1 + size_of::<u32>() + rows.len()).map_err(io::Error::other)?;
        let checksum = crc32fast::hash(rows);
        let header = [&length.to_le_bytes()[..], &[FORMAT], &checksum.to_le_bytes()].concat();
        open.file.write_all(&header)?;
        open.file.write_all(rows)?;
        open.bytes += u64::from(length);
        self.open = Some(open);
        Ok(())
    }

    /// Seals the open file if it is large or old enough, and deletes what is beyond the limits.
    pub(super) fn maintain(&mut self, now_ms: u64, expiry: Expiry) -> io::Result<()> {
        let Limits { retention_ms, max_bytes } = self.limits;
        let max_open_bytes = MAX_OPEN_BYTES.min(max_bytes / STEPS);
        let max_open_ms = HOUR_MS.min(retention_ms / STEPS);
        let should_seal = self.open.as_ref().is_some_and(|open| {
            open.bytes >= max_open_bytes || now_ms.abs_diff(open.started_ms) >= max_open_ms
        });
        if !should_seal && now_ms.abs_diff(self.pruned_ms) < PRUNE_INTERVAL_MS {
            return Ok(());
        }
        self.pruned_ms = now_ms;

        // Old files are deleted even if sealing fails, because the cause may be a full disk. While no file is open,
        // sealing picks up those that a crash or an error has left.
        let sealed = if should_seal || self.open.is_none() { self.seal() } else { Ok(()) };

        // Leave room for the open file to grow.
        self.prune(max_bytes - max_open_bytes, expiry)?;
        sealed
    }

    /// Deletes the expired sealed files, and the oldest ones while the directory exceeds `max_bytes`.
    fn prune(&mut self, max_bytes: u64, expiry: Expiry) -> io::Result<()> {
        let mut used: u64 = disk::entries(&self.directory).map(|(_, bytes)| bytes).sum();
        let allowed = disk::allowance(&self.directory, used, max_bytes);
        for (name, bytes) in sealed_files(&self.directory).into_iter().rev() {
            if used > allowed || expiry.is_due(name.end_ms(), name.retention_ms(self.limits.retention_ms)) {
                disk::unless_deleted(fs::remove_file(name.within(&self.directory)))?;
                used -= bytes.min(used);
            }
        }
        self.has_room = used <= allowed && allowed > 0;
        Ok(())
    }

    /// Turns the open file, and those that a crash or an error has left, into sealed files.
    pub(super) fn seal(&mut self) -> io::Result<()> {
        self.open = None;
        for (number, path) in open_files(&self.directory) {
            sealed::write(&self.directory, number, None, rows(&fs::read(&path)?))?;
            fs::remove_file(path)?;
        }
        Ok(())
    }

    fn create(&self, now_ms: u64) -> io::Result<OpenFile> {
        disk::create_directory(&self.directory)?;
        // The random number only keeps file names unique. The sealed file inherits it.
        let name = format!("{}{OPEN_EXTENSION}", rand::random::<u64>());
        let file = File::create_new(self.directory.join(name))?;
        Ok(OpenFile { file, started_ms: now_ms, bytes: 0 })
    }
}

/// The sealed files and their sizes, newest first.
pub(super) fn sealed_files(directory: &Path) -> Vec<(Name, u64)> {
    let mut all: Vec<_> =
        disk::entries(directory).filter_map(|(file, bytes)| Some((Name::parse(&file)?, bytes))).collect();
    all.sort_unstable_by(|one, other| other.cmp(one));
    all
}

/// The number and path of each file that is not sealed.
pub(super) fn open_files(directory: &Path) -> Vec<(u64, PathBuf)> {
    let numbered = |(file, _): (String, u64)| {
        let number = file.strip_suffix(OPEN_EXTENSION)?.parse().ok()?;
        Some((number, directory.join(file)))
    };
    disk::entries(directory).filter_map(numbered).collect()
}

/// The rows of an open file's intact batches.
pub(super) fn rows(file: &[u8]) -> impl Iterator<Item = &[u8]> {
    let intact = record::split(file).filter_map(|batch| {
        let (checksum, rows) = batch.strip_prefix(&[FORMAT])?.split_first_chunk()?;
        (crc32fast::hash(rows).to_le_bytes() == *checksum).then_some(rows)
    });
    intact.flat_map(record::split)
}
