//! Storage for the Raft log: the engine interface and its implementations.

use std::io;

pub mod log;
pub mod memory;
mod queue;
pub mod sled;
mod tail;
pub mod writer;

/// Log storage, owned by a single thread. Calls are sequential, and each may cover a batch of queued operations.
///
/// Nothing is durable until [`sync`](Self::sync) returns. A `sync` error is permanent: the state of the disk is
/// unknown, and a retry would not reveal it.
pub trait LogEngine: Send + 'static {
    /// Appends entries. The first index must follow the last stored or purged index. A log that has never had entries
    /// accepts any index.
    fn append(&mut self, entries: &[Record]) -> io::Result<()>;

    /// Removes all entries after `last`, or all entries if it is `None`.
    fn truncate_after(&mut self, last: Option<u64>) -> io::Result<()>;

    /// Removes all entries up to and including `last`. They may stay on disk for a while, but are never read again.
    fn purge(&mut self, last: u64) -> io::Result<()>;

    /// Stores a small metadata value: the vote, or the last committed or purged entry.
    fn put(&mut self, meta_key: MetaKey, value: &[u8]) -> io::Result<()>;

    /// Returns the value stored in a meta key.
    fn read(&self, meta_key: MetaKey) -> io::Result<Option<Vec<u8>>>;

    /// Returns the entries in `first..end`, in order and without gaps. Returns fewer only if the log ends first.
    fn entries(&self, first: u64, end: u64) -> io::Result<Vec<Record>>;

    /// The first and last index in the log.
    fn range(&self) -> io::Result<Option<(u64, u64)>>;

    /// Makes all changes durable. If nothing has changed since the last call, the engine does its periodic housekeeping
    /// instead.
    fn sync(&mut self) -> io::Result<()>;

    /// Like `sync` without changes, but the housekeeping may continue in the background, so that appends do not wait
    /// for it. A later call returns its error.
    fn start_housekeeping(&mut self) -> io::Result<()> {
        self.sync()
    }
}

/// A serialized log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The log index.
    pub index: u64,
    /// The payload. The engine adds a checksum and a link to the previous entry.
    pub body: Vec<u8>,
}

/// Keys of the metadata stored with the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MetaKey {
    /// The candidate that this node voted for, and the term.
    Vote,
    /// The last entry that is known to be committed.
    Committed,
    /// The last entry that was purged.
    Purged,
}

impl MetaKey {
    /// Every meta key.
    pub const ALL: [Self; 3] = [Self::Vote, Self::Committed, Self::Purged];
}

/// Fails unless `record` follows `last`, the last stored or purged index.
fn check_follows(last: Option<u64>, record: &Record) -> io::Result<()> {
    let Some(last) = last else { return Ok(()) };
    if last.checked_add(1) == Some(record.index) {
        return Ok(());
    }
    let message = format!("expected the entry after {last}, got entry {}", record.index);
    Err(io::Error::new(io::ErrorKind::InvalidInput, message))
}
