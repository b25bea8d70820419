//! The log engine on sled 0.34, with added durability and corruption detection.
//!
//! Limitations of sled, and the workarounds:
//!
//! | sled 0.34.7 | Workaround |
//! | --- | --- |
//! | `flush` writes pages but does not sync them | [`sync`](LogEngine::sync) also calls `fdatasync` on a separate descriptor |
//! | Configuration and folders are never synced | They are synced once, when the log is created |
//! | An unreadable file may open as an empty store | A marker file, and a checksum chain over all entries |
//! | Large pages go to files that are never synced | Bodies are split into small parts |
//! | Some corruption causes a panic | Caught on open, and afterwards by the writer |
//!
//! Cost, from `cargo bench -p tollgate-cluster --bench log` with 512-byte entries on two busy cores. CPU time is
//! reliable, and the other figures are ranges over several runs. The baseline appends to a plain file and syncs it.
//!
//! | Entries per batch | CPU µs per entry: plain file, engine, through the writer | p50 ms per batch: engine, through the writer |
//! | ---: | --- | --- |
//! | 1 | 90–180, 250–350, 290–460 | 0.3–0.4, 0.3–0.4 |
//! | 16 | 9–16, 24–35, 29–42 | 0.5–3.0, 0.5–3.7 |
//! | 128 | 3, 10–14, 11–20 | 2–8, 2–14 |
//!
//! Throughput was 0.7 to 8 times that of the plain file, which grows with every batch and so waits for the file
//! system's journal each time. Leases keep the load at a few hundred entries per second, or a few percent of a core.
//!
//! Errors are permanent: the state of the disk is unknown after an error, so all later operations fail.

mod error;
mod frame;
mod marker;
mod open;
mod scan;
mod tip;

use std::fs::File;
use std::io;
use std::ops::RangeInclusive;
use std::path::PathBuf;

use ::sled::{Batch, Db};

pub use self::error::{OpenError, Owner, Reached};
use self::frame::{Anchor, Parts};
use self::scan::{damage, disk, scan};
use super::{LogEngine, Record, Slot};

/// Maximum entries removed per batch. sled keeps a batch in memory and blocks readers while it applies the batch.
const REMOVED_AT_ONCE: u64 = 256;

/// A log stored in a dedicated folder.
pub struct SledEngine {
    db: Db,
    /// A second descriptor for the file that `db` writes. The kernel reports a disk error once per descriptor, so this
    /// one also sees errors from sled's background syncs.
    file: File,
    marker: PathBuf,
    tip: tip::Tip,
    owner: Owner,
    held: Held,
    /// The progress recorded in the marker.
    marked: Reached,
    unsynced: bool,
    failure: Option<(io::ErrorKind, String)>,
}

/// A summary of the store's contents, including unsynced changes.
#[derive(Clone, Copy, Debug, Default)]
struct Held {
    range: Option<(u64, u64)>,
    /// The chain of the last entry, or of the anchor. The next entry links to it.
    chain: u32,
    anchor: Option<Anchor>,
    votes: u64,
}

impl Held {
    fn reached(&self) -> Reached {
        let purged = self.anchor.map(|anchor| anchor.index);
        Reached { index: self.range.map(|(_, last)| last).max(purged), votes: self.votes }
    }

    /// Marks the log as empty, so that the next entry links to the anchor.
    fn emptied(&mut self) {
        self.range = None;
        self.chain = self.anchor.map_or(0, |anchor| anchor.chain);
    }
}

impl LogEngine for SledEngine {
    fn append(&mut self, entries: &[Record]) -> io::Result<()> {
        self.finally(|engine| engine.insert(entries))
    }

    fn truncate_after(&mut self, last: Option<u64>) -> io::Result<()> {
        self.finally(|engine| engine.cut_tail(last))
    }

    fn purge(&mut self, last: u64) -> io::Result<()> {
        self.finally(|engine| engine.cut_head(last))
    }

    fn put(&mut self, slot: Slot, value: &[u8]) -> io::Result<()> {
        self.finally(|engine| {
            let votes = engine.held.votes + u64::from(slot == Slot::Vote);
            let bytes = frame::slot_value(votes, value);
            engine.db.insert(frame::slot_key(slot), bytes).map_err(disk)?;
            engine.held.votes = votes;
            engine.unsynced = true;
            Ok(())
        })
    }

    fn read(&self, slot: Slot) -> io::Result<Option<Vec<u8>>> {
        self.alive()?;
        Ok(open::slot(&self.db, slot)?.map(|(_, value)| value))
    }

    fn entries(&self, first: u64, end: u64) -> io::Result<Vec<Record>> {
        self.alive()?;
        let Some((lowest, highest)) = self.held.range else { return Ok(Vec::new()) };
        let (first, end) = (first.max(lowest), end.min(highest.saturating_add(1)));
        if first >= end {
            return Ok(Vec::new());
        }
        let mut found = Vec::new();
        for (index, whole) in (first..end).zip(scan(&self.db, first..=end - 1)) {
            let record = whole?.record;
            if record.index != index {
                return Err(damage(format!("expected entry {index}, got entry {}", record.index)));
            }
            found.push(record);
        }
        if found.len() as u64 != end - first {
            let missing = first + found.len() as u64;
            return Err(damage(format!("entry {missing} is missing")));
        }
        Ok(found)
    }

    fn range(&self) -> io::Result<Option<(u64, u64)>> {
        self.alive()?;
        Ok(self.held.range)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.finally(|engine| {
            let rests = !engine.unsynced;
            if engine.unsynced {
                engine.db.flush().map_err(disk)?;
                engine.file.sync_data()?;
                engine.tip.raise(engine.held.reached().index.unwrap_or(0))?;
                engine.unsynced = false;
            }
            if rests || engine.held.votes != engine.marked.votes {
                engine.mark(engine.held.reached())?;
            }
            Ok(())
        })
    }
}

impl SledEngine {
    /// If the log has lost its newest entries, returns the last index that it had.
    pub fn lost_up_to(&self) -> Option<u64> {
        Some(self.tip.index()).filter(|tip| *tip > self.held.reached().index.unwrap_or(0))
    }

    fn insert(&mut self, entries: &[Record]) -> io::Result<()> {
        let mut batch = Batch::default();
        let mut held = self.held;
        for record in entries {
            if let Some(last) = held.reached().index.filter(|last| last.checked_add(1) != Some(record.index))
            {
                let what = format!("expected the entry after {last}, got entry {}", record.index);
                return Err(io::Error::new(io::ErrorKind::InvalidInput, what));
            }
            let (values, chain) = frame::entry_values(record, held.chain).map_err(damage)?;
            for (part, value) in (0..).zip(values) {
                batch.insert(&frame::entry_key(record.index, part), value);
            }
            held.range = Some((held.range.map_or(record.index, |(first, _)| first), record.index));
            held.chain = chain;
        }
        self.db.apply_batch(batch).map_err(disk)?;
        self.held = held;
        self.unsynced = true;
        Ok(())
    }

    fn cut_tail(&mut self, last: Option<u64>) -> io::Result<()> {
        let Some((first, mut end)) = self.held.range.filter(|(_, end)| last < Some(*end)) else {
            return Ok(());
        };
        let kept = last.filter(|last| *last >= first);
        let anchored = self.held.anchor.map(|anchor| anchor.index);
        // Lower the marker first. Otherwise a crash between the two steps would look like data loss.
        if self.marked.index > kept.max(anchored) {
            self.mark(Reached { index: kept.max(anchored), ..self.marked })?;
        }
        if self.lost_up_to().is_none() {
            self.tip.fix(self.tip.index().min(kept.max(anchored).unwrap_or(0)))?;
        }
        let lowest = kept.map_or(first, |kept| kept + 1);
        // Remove from the end, so that a crash between two batches leaves no gap.
        loop {
            let from = lowest.max((end + 1).saturating_sub(REMOVED_AT_ONCE));
            self.remove(from..=end, None)?;
            if from == lowest {
                break;
            }
            end = from - 1;
        }
        match kept {
            Some(kept) => {
                self.held.chain = self.chain_of(kept)?;
                self.held.range = Some((first, kept));
            }
            None => self.held.emptied(),
        }
        Ok(())
    }

    fn cut_head(&mut self, last: u64) -> io::Result<()> {
        let Some((mut first, end)) = self.held.range else {
            return if self.held.reached().index < Some(last) { self.stand_on(last) } else { Ok(()) };
        };
        while first <= last.min(end) {
            let upto = last.min(end).min(first + (REMOVED_AT_ONCE - 1));
            let anchor = Anchor { index: upto, chain: self.chain_of(upto)? };
            self.remove(first..=upto, Some(anchor))?;
            self.held.anchor = Some(anchor);
            if upto == end {
                self.held.emptied();
                return if last > end { self.stand_on(last) } else { Ok(()) };
            }
            first = upto + 1;
            self.held.range = Some((first, end));
        }
        Ok(())
    }

    /// Continues the log after an index that was never stored here because it came with a snapshot.
    fn stand_on(&mut self, index: u64) -> io::Result<()> {
        let anchor = Anchor { index, chain: 0 };
        self.db.insert(frame::ANCHOR, frame::anchor_value(anchor)).map_err(disk)?;
        self.held.anchor = Some(anchor);
        self.held.emptied();
        self.unsynced = true;
        Ok(())
    }

    fn remove(&mut self, range: RangeInclusive<u64>, anchor: Option<Anchor>) -> io::Result<()> {
        let mut batch = Batch::default();
        let keys = frame::entry_key(*range.start(), 0)..=frame::entry_key(*range.end(), u16::MAX);
        for key in self.db.range(keys).keys() {
            batch.remove(key.map_err(disk)?);
        }
        if let Some(anchor) = anchor {
            batch.insert(&frame::ANCHOR, frame::anchor_value(anchor));
        }
        self.db.apply_batch(batch).map_err(disk)?;
        self.unsynced = true;
        Ok(())
    }

    /// Reads the chain from an entry's header.
    fn chain_of(&self, index: u64) -> io::Result<u32> {
        let head = self.db.get(frame::entry_key(index, 0)).map_err(disk)?;
        let head = head.ok_or_else(|| damage(format!("entry {index} is missing")))?;
        Parts::begin(index, &head).map(|parts| parts.chain()).map_err(damage)
    }

    fn mark(&mut self, reached: Reached) -> io::Result<()> {
        if reached != self.marked {
            marker::store(&self.marker, self.owner, reached)?;
            self.marked = reached;
        }
        Ok(())
    }

    /// Runs `work`. If it fails, the engine fails permanently.
    fn finally<T>(&mut self, work: impl FnOnce(&mut Self) -> io::Result<T>) -> io::Result<T> {
        self.alive()?;
        let result = work(self);
        if let Err(error) = &result {
            self.failure = Some((error.kind(), error.to_string()));
        }
        result
    }

    fn alive(&self) -> io::Result<()> {
        match &self.failure {
            None => Ok(()),
            Some((kind, what)) => Err(io::Error::new(*kind, format!("the log failed earlier: {what}"))),
        }
    }
}
