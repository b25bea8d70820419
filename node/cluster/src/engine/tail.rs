//! An in-memory cache of the newest entries, so that followers and the state machine can read them without waiting for
//! a disk sync.

use std::collections::VecDeque;

use super::Record;

/// Cache size. It exceeds the writer's queue capacity, so all unsynced entries are cached.
const MAX_BYTES: usize = 64 << 20;
/// Memory overhead per entry, in addition to its body.
const ENTRY_OVERHEAD_BYTES: usize = 64;

/// Consecutive entries up to the end of the log.
#[derive(Debug, Default)]
pub(super) struct Tail {
    entries: VecDeque<Record>,
    bytes: usize,
}

impl Tail {
    /// Adds entries, evicting the oldest if the cache is full.
    pub(super) fn append(&mut self, entries: &[Record]) {
        for record in entries {
            self.bytes += ENTRY_OVERHEAD_BYTES + record.body.len();
            self.entries.push_back(record.clone());
        }
        while self.bytes > MAX_BYTES {
            self.evict_oldest();
        }
    }

    /// Removes all entries after `last`.
    pub(super) fn truncate_after(&mut self, last: Option<u64>) {
        while let Some(record) =
            self.entries.pop_back_if(|record| last.is_none_or(|last| record.index > last))
        {
            self.bytes -= ENTRY_OVERHEAD_BYTES + record.body.len();
        }
    }

    /// Removes all entries up to and including `last`.
    pub(super) fn purge(&mut self, last: u64) {
        while self.entries.front().is_some_and(|record| record.index <= last) {
            self.evict_oldest();
        }
    }

    /// Returns the cached entries in `first..end`. The cache reaches the end of the log, so only older entries can be
    /// missing.
    pub(super) fn entries(&self, first: u64, end: u64) -> Vec<Record> {
        let begin = self.entries.partition_point(|record| record.index < first);
        let stop = self.entries.partition_point(|record| record.index < end);
        self.entries.range(begin..stop.max(begin)).cloned().collect()
    }

    /// The first cached index.
    pub(super) fn first(&self) -> Option<u64> {
        self.entries.front().map(|record| record.index)
    }

    fn evict_oldest(&mut self) {
        if let Some(record) = self.entries.pop_front() {
            self.bytes -= ENTRY_OVERHEAD_BYTES + record.body.len();
        }
    }
}
