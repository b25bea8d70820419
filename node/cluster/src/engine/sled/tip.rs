//! The tip: a 12-byte file beside the Raft log, with the index of the last synced entry. A log that ends before this
//! index has lost entries.
//!
//! The marker file (see `marker`) serves the same purpose, but is updated only about once per second. The tip covers
//! that last second. It is overwritten after each sync but not synced itself, so it costs about a microsecond. After a
//! power loss it may be too low, but never too high.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

/// The open tip file and the index in it. The file holds the index and its CRC-32, both big-endian.
pub(super) struct Tip {
    file: File,
    index: u64,
}

impl Tip {
    /// Opens the file. A missing or torn file is read as index 0.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let file = File::options().read(true).write(true).create(true).truncate(false).open(path)?;
        let mut index = [0; 8];
        let mut sum = [0; 4];
        let is_read = file.read_exact_at(&mut index, 0).and(file.read_exact_at(&mut sum, 8)).is_ok();
        let is_valid = is_read && crc32fast::hash(&index).to_be_bytes() == sum;
        Ok(Self { file, index: if is_valid { u64::from_be_bytes(index) } else { 0 } })
    }

    pub(super) const fn index(&self) -> u64 {
        self.index
    }

    /// Records that the log is durable up to `index`.
    pub(super) fn raise(&mut self, index: u64) -> io::Result<()> {
        if index > self.index { self.write(index) } else { Ok(()) }
    }

    /// Sets the index, even to a lower value, and syncs the file.
    pub(super) fn set_durably(&mut self, index: u64) -> io::Result<()> {
        self.write(index)?;
        self.file.sync_all()
    }

    fn write(&mut self, index: u64) -> io::Result<()> {
        self.index = index;
        let bytes = index.to_be_bytes();
        let sum = crc32fast::hash(&bytes).to_be_bytes();
        let content = [&bytes[..], &sum].concat();
        self.file.write_all_at(&content, 0)
    }
}
