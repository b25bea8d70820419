//! What the logs share: their directories, and the room that they leave on the disk.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

pub(crate) const REQUESTS: &str = "requests";
pub(crate) const INCIDENTS: &str = "incidents";
pub(crate) const CONTENT: &str = "content";
/// The directories of the logs, within a node's data directory.
pub(crate) const LOGS: [&str; 3] = [REQUESTS, INCIDENTS, CONTENT];

/// A log never takes the last of the disk, which the Raft log and the journal need.
const RESERVED_BYTES: u64 = 256 << 20;

/// The size that a log of `used` bytes may have: its limit, or less if the disk is nearly full.
pub(crate) fn allowance(directory: &Path, used: u64, limit: u64) -> u64 {
    let disk = directory.ancestors().find_map(|directory| rustix::fs::statvfs(directory).ok());
    let Some(disk) = disk else { return limit };

    let total = disk.f_blocks.saturating_mul(disk.f_frsize);
    let free = disk.f_bavail.saturating_mul(disk.f_frsize);
    let reserved = RESERVED_BYTES.min(total / 4);
    (used + free).saturating_sub(reserved).min(limit)
}

/// Creates a directory that only its owner can read.
pub(crate) fn create_directory(directory: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(directory)
}

/// The names and sizes of a directory's entries. A missing directory has none.
pub(crate) fn entries(directory: &Path) -> impl Iterator<Item = (String, u64)> + use<> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|entry| Some((entry.file_name().into_string().ok()?, entry.metadata().ok()?.len())))
}

/// Treats a missing file as an empty one, because the oldest files are deleted while they are read.
pub(crate) fn unless_deleted<T: Default>(result: io::Result<T>) -> io::Result<T> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(T::default()),
        result => result,
    }
}
