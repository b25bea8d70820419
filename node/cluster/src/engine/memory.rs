//! An in-memory log on a simulated disk that tracks what was synced. The simulator uses it to test power loss.
//!
//! ```text
//!  MemoryEngine ──append, put, …──▶ unsynced changes ──sync──▶ durable
//!                                        │
//!                                      crash(kept): the first `kept` changes survive, the rest are lost
//! ```
//!
//! Deterministic: it uses no clock and no threads. An engine that was opened before a crash fails every later
//! operation.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use super::{LogEngine, MetaKey, Record, check_follows};

/// A simulated disk that outlives its engines. Clones share the same disk.
#[derive(Clone, Debug, Default)]
pub struct MemoryDisk {
    state: Arc<Mutex<DiskState>>,
}

#[derive(Debug, Default)]
struct DiskState {
    durable: Contents,
    unsynced: Vec<Change>,
    /// The number of simulated power losses.
    crashes: u64,
    /// Whether every sync fails.
    failing: bool,
    /// With the planted fault of `acknowledge_before_durable`, the number of changes that the last sync acknowledged
    /// without making them durable. `None` without that fault.
    acknowledged_early: Option<usize>,
}

/// The contents of the disk as a reader sees them.
#[derive(Clone, Debug, Default)]
struct Contents {
    entries: BTreeMap<u64, Vec<u8>>,
    /// The last purged index.
    purged: Option<u64>,
    meta_keys: BTreeMap<MetaKey, Vec<u8>>,
}

/// The unit that is written atomically.
#[derive(Clone, Debug)]
enum Change {
    Append(Record),
    TruncateAfter(Option<u64>),
    Purge(u64),
    Put(MetaKey, Vec<u8>),
}

impl MemoryDisk {
    /// Opens an engine on the disk's contents. Using two engines at the same time mixes their logs.
    pub fn open(&self) -> MemoryEngine {
        let state = self.state.lock();
        let mut current = state.durable.clone();
        state.unsynced.iter().for_each(|change| current.apply(change));
        MemoryEngine { current, crashes_at_open: state.crashes, disk: self.clone(), failed: false }
    }

    /// The number of changes that a crash could lose. Each entry is one change.
    pub fn unsynced(&self) -> usize {
        self.state.lock().unsynced.len()
    }

    /// Simulates a power loss. Only the first `kept` unsynced changes survive.
    pub fn crash(&self, kept: usize) {
        let mut state = self.state.lock();
        state.make_durable(kept);
        state.unsynced.clear();
        state.crashes += 1;
        if state.acknowledged_early.is_some() {
            state.acknowledged_early = Some(0);
        }
    }

    /// Makes every later sync fail, as on a full or broken disk. Unsynced changes stay unsynced.
    pub fn fail(&self) {
        self.state.lock().failing = true;
    }

    /// Plants a fault: a sync returns before its changes are durable. They become durable with the next sync. Has no
    /// effect unless the build has the feature `planted-faults`.
    pub fn acknowledge_before_durable(&self) {
        self.state.lock().acknowledged_early = crate::planted::COMPILED_IN.then_some(0);
    }
}

impl DiskState {
    fn make_durable(&mut self, count: usize) {
        for change in self.unsynced.drain(..count.min(self.unsynced.len())) {
            self.durable.apply(&change);
        }
    }

    /// Makes all changes durable. With the planted fault, it does so only for those that the previous sync
    /// acknowledged.
    fn sync(&mut self) {
        let count = self.acknowledged_early.unwrap_or(usize::MAX);
        self.make_durable(count);
        if self.acknowledged_early.is_some() {
            self.acknowledged_early = Some(self.unsynced.len());
        }
    }
}

impl Contents {
    fn apply(&mut self, change: &Change) {
        match change {
            Change::Append(record) => {
                self.entries.insert(record.index, record.body.clone());
            }
            Change::TruncateAfter(None) => self.entries.clear(),
            Change::TruncateAfter(Some(last)) => {
                self.entries.split_off(&last.saturating_add(1));
            }
            Change::Purge(last) => {
                self.entries = self.entries.split_off(&last.saturating_add(1));
                self.purged = self.purged.max(Some(*last));
            }
            Change::Put(meta_key, value) => {
                self.meta_keys.insert(*meta_key, value.clone());
            }
        }
    }

    /// The last index, stored or purged.
    fn last(&self) -> Option<u64> {
        self.entries.last_key_value().map(|(index, _)| *index).max(self.purged)
    }
}

/// A log on a [`MemoryDisk`].
#[derive(Debug)]
pub struct MemoryEngine {
    disk: MemoryDisk,
    /// Durable and unsynced changes combined, as readers of this engine see them.
    current: Contents,
    /// The disk's crash count when this engine was opened.
    crashes_at_open: u64,
    failed: bool,
}

impl MemoryEngine {
    fn record_change(&mut self, change: &Change) -> io::Result<()> {
        self.lock_if_usable()?.unsynced.push(change.clone());
        self.current.apply(change);
        Ok(())
    }

    /// Locks the disk. Fails if it has crashed since this engine was opened, or if this engine has had an error. Reads
    /// call it only for that check, and drop the guard.
    fn lock_if_usable(&self) -> io::Result<MutexGuard<'_, DiskState>> {
        let state = self.disk.state.lock();
        if state.crashes != self.crashes_at_open {
            return Err(io::Error::new(io::ErrorKind::BrokenPipe, "the simulated machine has crashed"));
        }
        if self.failed {
            return Err(io::Error::other("the log failed earlier"));
        }
        Ok(state)
    }
}

impl LogEngine for MemoryEngine {
    fn append(&mut self, entries: &[Record]) -> io::Result<()> {
        for record in entries {
            if let Err(error) = check_follows(self.current.last(), record) {
                self.failed = true;
                return Err(error);
            }
            self.record_change(&Change::Append(record.clone()))?;
        }
        Ok(())
    }

    fn truncate_after(&mut self, last: Option<u64>) -> io::Result<()> {
        self.record_change(&Change::TruncateAfter(last))
    }

    fn purge(&mut self, last: u64) -> io::Result<()> {
        self.record_change(&Change::Purge(last))
    }

    fn put(&mut self, meta_key: MetaKey, value: &[u8]) -> io::Result<()> {
        self.record_change(&Change::Put(meta_key, value.to_vec()))
    }

    fn read(&self, meta_key: MetaKey) -> io::Result<Option<Vec<u8>>> {
        drop(self.lock_if_usable()?);
        Ok(self.current.meta_keys.get(&meta_key).cloned())
    }

    fn entries(&self, first: u64, end: u64) -> io::Result<Vec<Record>> {
        drop(self.lock_if_usable()?);
        if first >= end {
            return Ok(Vec::new());
        }
        let found = self.current.entries.range(first..end);
        Ok(found.map(|(index, body)| Record { index: *index, body: body.clone() }).collect())
    }

    fn range(&self) -> io::Result<Option<(u64, u64)>> {
        drop(self.lock_if_usable()?);
        let first = self.current.entries.keys().next().copied();
        let last = self.current.entries.keys().next_back().copied();
        Ok(first.zip(last))
    }

    fn sync(&mut self) -> io::Result<()> {
        let mut state = self.lock_if_usable()?;
        if state.failing {
            drop(state);
            self.failed = true;
            return Err(io::Error::new(io::ErrorKind::StorageFull, "the disk is full"));
        }
        state.sync();
        Ok(())
    }
}
