//! The log engine on sled 0.34, with added durability and corruption detection.
//!
//! Limitations of sled, and the workarounds:
//!
//! | sled 0.34.7 | Workaround |
//! | --- | --- |
//! | `flush` writes pages but does not sync them | [`sync`](LogEngine::sync) also calls `fdatasync` on a separate descriptor |
//! | Configuration and directories are never synced | They are synced once, when the log is created |
//! | An unreadable file may open as an empty store | A marker file, and a checksum chain over all entries |
//! | Large pages go to files that are never synced | Bodies are split into small chunks |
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
//! Throughput was 0.7 to 8 times that of the plain file. The plain file grows with every batch, so each of its syncs
//! waits for the file system's journal. Leases keep the load at a few hundred entries per second, or a few percent of a
//! core.
//!
//! Errors are permanent: the state of the disk is unknown after an error, so all later operations fail.
//!
//! Terms:
//! - An entry's *chain* is a checksum that also covers the chain of the previous entry.
//! - The *anchor* is the index and chain of the last purged entry. The first remaining entry links to it.
//! - A *meta key* holds a single value besides the entries, such as Raft's vote.
//! - The log's *progress* is its last index and the number of votes that it has saved.
//! - The *marker* is a file with the progress that the log has certainly reached. A log with less has lost data.
//!   Updating it is the engine's *housekeeping*, and happens about once per second.
//! - The *tip* is a file with the last synced index. It is written after every sync, but is not synced itself.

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
use std::thread::{self, JoinHandle};

use ::sled::{Batch, Db};

pub use self::error::{LogProgress, OpenError, Owner};
use self::frame::{Anchor, EntryAssembler};
use self::scan::{corruption_error, from_sled_error, scan};
use super::{LogEngine, MetaKey, Record, check_follows};

/// Maximum entries removed per batch. sled keeps a batch in memory and blocks readers while it applies the batch.
const REMOVE_BATCH_SIZE: u64 = 256;

/// A log stored in a dedicated directory.
pub struct SledEngine {
    db: Db,
    /// A second descriptor for the file that `db` writes. The kernel reports a disk error once per descriptor, so this
    /// one also sees errors from sled's background syncs.
    file: File,
    /// The marker file, which records the minimum that the log must contain.
    marker: PathBuf,
    /// A file with the index of the last synced entry. It reveals losses that are too recent for the marker.
    tip: tip::Tip,
    owner: Owner,
    summary: StoreSummary,
    /// The progress recorded in the marker.
    marked: LogProgress,
    /// The background thread that is writing a higher progress to the marker. It returns that progress.
    marking: Option<JoinHandle<io::Result<LogProgress>>>,
    /// Whether anything was written since the last sync.
    unsynced: bool,
    /// The first error, which all later operations return.
    failure: Option<(io::ErrorKind, String)>,
}

/// A summary of the store's contents, including unsynced changes.
#[derive(Clone, Copy, Debug, Default)]
struct StoreSummary {
    /// The first and last index of the stored entries.
    range: Option<(u64, u64)>,
    /// The chain of the last entry, or of the anchor. The next entry links to it.
    chain: u32,
    anchor: Option<Anchor>,
    /// The number of votes saved so far.
    votes: u64,
}

impl StoreSummary {
    fn progress(&self) -> LogProgress {
        let purged = self.anchor.map(|anchor| anchor.index);
        LogProgress { index: self.range.map(|(_, last)| last).max(purged), votes: self.votes }
    }

    /// Records a new last entry and its chain.
    fn push(&mut self, index: u64, chain: u32) {
        let first = self.range.map_or(index, |(first, _)| first);
        self.range = Some((first, index));
        self.chain = chain;
    }

    /// Marks the log as empty, so that the next entry links to the anchor.
    fn set_empty(&mut self) {
        self.range = None;
        self.chain = self.anchor.map_or(0, |anchor| anchor.chain);
    }
}

impl LogEngine for SledEngine {
    fn append(&mut self, entries: &[Record]) -> io::Result<()> {
        self.guarded(|engine| engine.insert(entries))
    }

    fn truncate_after(&mut self, last: Option<u64>) -> io::Result<()> {
        self.guarded(|engine| engine.remove_suffix(last))
    }

    fn purge(&mut self, last: u64) -> io::Result<()> {
        self.guarded(|engine| engine.remove_prefix(last))
    }

    fn put(&mut self, meta_key: MetaKey, value: &[u8]) -> io::Result<()> {
        self.guarded(|engine| {
            // Each meta key is stored with the number of votes saved so far. On open, that number is read from the vote
            // meta key.
            let mut votes = engine.summary.votes;
            if meta_key == MetaKey::Vote {
                votes += 1;
            }
            let bytes = frame::encode_meta_key(votes, value);
            engine.db.insert(frame::meta_key_key(meta_key), bytes).map_err(from_sled_error)?;
            engine.summary.votes = votes;
            engine.unsynced = true;
            Ok(())
        })
    }

    fn read(&self, meta_key: MetaKey) -> io::Result<Option<Vec<u8>>> {
        self.check_failure()?;
        // Return the value without the vote count that `put` has stored with it.
        Ok(open::read_meta_key(&self.db, meta_key)?.map(|(_, value)| value))
    }

    fn entries(&self, first: u64, end: u64) -> io::Result<Vec<Record>> {
        self.check_failure()?;
        let Some((lowest, highest)) = self.summary.range else { return Ok(Vec::new()) };
        let first = first.max(lowest);
        let end = end.min(highest.saturating_add(1));
        if first >= end {
            return Ok(Vec::new());
        }
        let mut found = Vec::new();
        for (index, entry) in (first..end).zip(scan(&self.db, first..=end - 1)) {
            let record = entry?.record;
            if record.index != index {
                return Err(corruption_error(format!("expected entry {index}, got entry {}", record.index)));
            }
            found.push(record);
        }
        if found.len() as u64 != end - first {
            let missing = first + found.len() as u64;
            return Err(corruption_error(format!("entry {missing} is missing")));
        }
        Ok(found)
    }

    fn range(&self) -> io::Result<Option<(u64, u64)>> {
        self.check_failure()?;
        Ok(self.summary.range)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.guarded(|engine| {
            let is_idle = !engine.unsynced;
            if engine.unsynced {
                engine.db.flush().map_err(from_sled_error)?;
                engine.file.sync_data()?;
                engine.tip.raise(engine.summary.progress().index.unwrap_or(0))?;
                engine.unsynced = false;
            }
            // A new vote is recorded in the marker at once, because a lost vote would allow a second one. New entries
            // are recorded later: by `start_housekeeping`, or by a sync that has nothing to write.
            if is_idle || engine.summary.votes != engine.marked.votes {
                engine.update_marker(engine.summary.progress())?;
            }
            Ok(())
        })
    }

    fn start_housekeeping(&mut self) -> io::Result<()> {
        self.guarded(|engine| {
            let is_marking = engine.marking.as_ref().is_some_and(|marking| !marking.is_finished());
            if engine.unsynced || is_marking {
                return Ok(());
            }
            engine.finish_marking()?;
            let path = engine.marker.clone();
            let owner = engine.owner;
            let progress = engine.summary.progress();
            if progress != engine.marked {
                let store = move || marker::store(&path, owner, progress).map(|()| progress);
                engine.marking = Some(thread::Builder::new().name("raft-marker".to_owned()).spawn(store)?);
            }
            Ok(())
        })
    }
}

impl Drop for SledEngine {
    /// Waits for the background write of the marker, so that it cannot race with the next engine for this directory.
    fn drop(&mut self) {
        // An outdated marker loses no data, so an error is ignored.
        let _ignored = self.finish_marking();
    }
}

impl SledEngine {
    /// If the log has lost its newest entries, returns the last index that it had.
    pub fn lost_up_to(&self) -> Option<u64> {
        let tip = self.tip.index();
        let stored = self.summary.progress().index.unwrap_or(0);
        if tip > stored { Some(tip) } else { None }
    }

    /// Stores the entries in one atomic batch. Each entry is split into chunks, which have their own keys.
    fn insert(&mut self, entries: &[Record]) -> io::Result<()> {
        let mut batch = Batch::default();
        let mut summary = self.summary;
        for record in entries {
            check_follows(summary.progress().index, record)?;
            let (values, chain) = frame::encode_entry(record, summary.chain).map_err(corruption_error)?;
            for (chunk, value) in (0..).zip(values) {
                batch.insert(&frame::entry_key(record.index, chunk), value);
            }
            summary.push(record.index, chain);
        }
        self.db.apply_batch(batch).map_err(from_sled_error)?;
        self.summary = summary;
        self.unsynced = true;
        Ok(())
    }

    /// Removes all entries after `last`, or all entries if it is `None`.
    fn remove_suffix(&mut self, last: Option<u64>) -> io::Result<()> {
        // Here and in `remove_prefix`, `end` is inclusive: it is the index of the last stored entry.
        let Some((first, mut end)) = self.summary.range else { return Ok(()) };
        if last.is_some_and(|last| last >= end) {
            return Ok(());
        }

        // The last entry that stays, if any does.
        let last_kept = last.filter(|last| *last >= first);
        let purged = self.summary.anchor.map(|anchor| anchor.index);
        // The last index after the removal, stored or purged. `None` is less than any index.
        let new_last = last_kept.max(purged);

        // Lower the marker first. Otherwise a crash between the two steps would look like data loss.
        self.finish_marking()?;
        if self.marked.index > new_last {
            self.update_marker(LogProgress { index: new_last, ..self.marked })?;
        }
        // Lower the tip too, unless it records a loss that has not been repaired yet.
        if self.lost_up_to().is_none() {
            let new_tip = self.tip.index().min(new_last.unwrap_or(0));
            self.tip.set_durably(new_tip)?;
        }

        let first_removed = last_kept.map_or(first, |index| index + 1);
        // Remove from the end, so that a crash between two batches leaves no gap.
        loop {
            let from = first_removed.max((end + 1).saturating_sub(REMOVE_BATCH_SIZE));
            self.remove(from..=end, None)?;
            if from == first_removed {
                break;
            }
            end = from - 1;
        }
        match last_kept {
            Some(index) => {
                self.summary.chain = self.chain_of(index)?;
                self.summary.range = Some((first, index));
            }
            None => self.summary.set_empty(),
        }
        Ok(())
    }

    /// Removes all entries up to and including `last`. Each batch moves the anchor to the last entry that it removes.
    fn remove_prefix(&mut self, last: u64) -> io::Result<()> {
        let Some((mut first, end)) = self.summary.range else {
            // The log has no entries, so at most the anchor moves.
            let is_already_purged = self.summary.progress().index.is_some_and(|purged| purged >= last);
            return if is_already_purged { Ok(()) } else { self.anchor_at(last) };
        };

        while first <= last.min(end) {
            let batch_last = last.min(end).min(first + (REMOVE_BATCH_SIZE - 1));
            let anchor = Anchor { index: batch_last, chain: self.chain_of(batch_last)? };
            self.remove(first..=batch_last, Some(anchor))?;
            self.summary.anchor = Some(anchor);
            if batch_last == end {
                self.summary.set_empty();
                // The log is empty now. If the purge reaches beyond its end, move the anchor there.
                return if last > end { self.anchor_at(last) } else { Ok(()) };
            }
            first = batch_last + 1;
            self.summary.range = Some((first, end));
        }
        Ok(())
    }

    /// Continues the log after an index that was never stored here because it came with a snapshot.
    fn anchor_at(&mut self, index: u64) -> io::Result<()> {
        let anchor = Anchor { index, chain: 0 };
        self.db.insert(frame::ANCHOR, frame::encode_anchor(anchor)).map_err(from_sled_error)?;
        self.summary.anchor = Some(anchor);
        self.summary.set_empty();
        self.unsynced = true;
        Ok(())
    }

    /// Removes a range of entries, and stores `anchor` in the same atomic batch.
    fn remove(&mut self, range: RangeInclusive<u64>, anchor: Option<Anchor>) -> io::Result<()> {
        let mut batch = Batch::default();
        let keys = frame::entry_key(*range.start(), 0)..=frame::entry_key(*range.end(), u16::MAX);
        for key in self.db.range(keys).keys() {
            batch.remove(key.map_err(from_sled_error)?);
        }
        if let Some(anchor) = anchor {
            batch.insert(&frame::ANCHOR, frame::encode_anchor(anchor));
        }
        self.db.apply_batch(batch).map_err(from_sled_error)?;
        self.unsynced = true;
        Ok(())
    }

    /// Reads the chain from an entry's header.
    fn chain_of(&self, index: u64) -> io::Result<u32> {
        let header = self.db.get(frame::entry_key(index, 0)).map_err(from_sled_error)?;
        let header = header.ok_or_else(|| corruption_error(format!("entry {index} is missing")))?;
        EntryAssembler::begin(index, &header).map(|chunks| chunks.chain()).map_err(corruption_error)
    }

    /// Waits for the background write of the marker, if one was started.
    fn finish_marking(&mut self) -> io::Result<()> {
        if let Some(marking) = self.marking.take() {
            self.marked = marking.join().map_err(|_| io::Error::other("writing the marker panicked"))??;
        }
        Ok(())
    }

    /// Writes `progress` to the marker on this thread, after any background write has finished.
    fn update_marker(&mut self, progress: LogProgress) -> io::Result<()> {
        self.finish_marking()?;
        if progress != self.marked {
            marker::store(&self.marker, self.owner, progress)?;
            self.marked = progress;
        }
        Ok(())
    }

    /// Runs `work`. If it fails, the engine fails permanently.
    fn guarded<T>(&mut self, work: impl FnOnce(&mut Self) -> io::Result<T>) -> io::Result<T> {
        self.check_failure()?;
        let result = work(self);
        if let Err(error) = &result {
            self.failure = Some((error.kind(), error.to_string()));
        }
        result
    }

    fn check_failure(&self) -> io::Result<()> {
        match &self.failure {
            None => Ok(()),
            Some((kind, message)) => Err(io::Error::new(*kind, format!("the log failed earlier: {message}"))),
        }
    }
}
