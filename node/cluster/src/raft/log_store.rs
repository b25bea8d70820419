//! Implements openraft's log storage on top of the log engine. This layer only serializes entries and ids.
//!
//! `append` returns once the entries are readable, and its callback reports when they are durable. A vote is durable
//! before `save_vote` returns. The committed id is written with the next group commit: after a crash it may be stale
//! but is never ahead of the log, and the next leader commits the remaining entries again.

use std::fmt::Debug;
use std::io;
use std::marker::PhantomData;
use std::ops::{Bound, RangeBounds};

use openraft::alias::{EntryOf, LogIdOf, VoteOf};
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use openraft::{OptionalSend, RaftTypeConfig};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::engine::log::Log;
use crate::engine::{MetaKey, Record};

/// Maximum size of the entries in one message to a follower. Below gRPC's default message limit of 4 MiB.
const MAX_BATCH_BYTES: usize = 2 << 20;

/// The log storage for openraft. Generic so that the simulator can use its own runtime. Clones share the log.
pub struct LogStore<C> {
    log: Log,
    types: PhantomData<fn() -> C>,
}

impl<C> Clone for LogStore<C> {
    fn clone(&self) -> Self {
        Self { log: self.log.clone(), types: PhantomData }
    }
}

impl<C: RaftTypeConfig> LogStore<C> {
    /// Wraps a newly opened log and completes a purge that a crash interrupted. Fails if committed entries are missing.
    pub async fn open(log: Log) -> io::Result<Self> {
        let store = Self { log, types: PhantomData };
        if let Some(purged) = store.read_meta_key::<LogIdOf<C>>(MetaKey::Purged)? {
            // The purged id is written before the entries are deleted, so they may still exist after a crash.
            store.log.purge(purged.index()).await?;
        }
        let last = store.state().await?.last_log_id;
        if let Some(committed) = store.read_meta_key::<LogIdOf<C>>(MetaKey::Committed)?
            && last.as_ref().is_none_or(|last| last.index() < committed.index())
        {
            let found = last.map_or("none".to_owned(), |last| last.to_string());
            return Err(corruption(format!(
                "expected entries up to the committed entry {committed}, but the last entry is {found}"
            )));
        }
        Ok(store)
    }

    /// The IDs of the last purged entry and of the last entry. If the log is empty, both are the last purged one.
    async fn state(&self) -> io::Result<LogState<C>> {
        let last_purged_log_id = self.read_meta_key::<LogIdOf<C>>(MetaKey::Purged)?;
        let last = match self.log.range()? {
            Some((_, last)) => self.log.entries(last, last.saturating_add(1)).await?.pop(),
            None => None,
        };
        let last_log_id = match last {
            Some(record) => Some(decode_entry::<C>(&record)?.log_id()),
            None => last_purged_log_id.clone(),
        };
        Ok(LogState { last_purged_log_id, last_log_id })
    }

    /// Reads and decodes a meta key: one of the metadata values that are stored beside the entries.
    fn read_meta_key<T: DeserializeOwned>(&self, meta_key: MetaKey) -> io::Result<Option<T>> {
        let bytes = self.log.read(meta_key)?;
        let parsed = bytes.map(|bytes| postcard::from_bytes(&bytes)).transpose();
        parsed.map_err(|error| corruption(format!("{meta_key:?}: {error}")))
    }
}

impl<C: RaftTypeConfig> RaftLogReader<C> for LogStore<C> {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<C::Entry>, io::Error> {
        let first = match range.start_bound() {
            Bound::Included(first) => *first,
            Bound::Excluded(before) => before.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(last) => last.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        self.log.entries(first, end).await?.iter().map(decode_entry::<C>).collect()
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<C::Entry>, io::Error> {
        let records = self.log.entries(start, end).await?;
        let mut remaining = MAX_BATCH_BYTES;
        let mut entries = Vec::new();
        for record in &records {
            // The first entry is always returned, even if it exceeds the limit.
            if !entries.is_empty() && record.body.len() > remaining {
                break;
            }
            remaining = remaining.saturating_sub(record.body.len());
            entries.push(decode_entry::<C>(record)?);
        }
        Ok(entries)
    }

    async fn read_vote(&mut self) -> Result<Option<VoteOf<C>>, io::Error> {
        self.read_meta_key(MetaKey::Vote)
    }
}

impl<C: RaftTypeConfig> RaftLogStorage<C> for LogStore<C> {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<C>, io::Error> {
        self.state().await
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<C>) -> Result<(), io::Error> {
        self.log.save(MetaKey::Vote, encode(vote)?).await
    }

    async fn save_committed(&mut self, committed: Option<LogIdOf<C>>) -> Result<(), io::Error> {
        match committed {
            Some(committed) => self.log.save_unsynced(MetaKey::Committed, encode(&committed)?).await,
            None => Ok(()),
        }
    }

    async fn read_committed(&mut self) -> Result<Option<LogIdOf<C>>, io::Error> {
        self.read_meta_key(MetaKey::Committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<C>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = C::Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let records =
            entries.into_iter().map(|entry| Ok(Record { index: entry.index(), body: encode(&entry)? }));
        let records = records.collect::<io::Result<Vec<_>>>()?;
        self.log.append(records, Box::new(move |outcome| callback.io_completed(outcome))).await
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogIdOf<C>>) -> Result<(), io::Error> {
        self.log.truncate_after(last_log_id.map(|last| last.index())).await
    }

    async fn purge(&mut self, log_id: LogIdOf<C>) -> Result<(), io::Error> {
        self.log.save_unsynced(MetaKey::Purged, encode(&log_id)?).await?;
        self.log.purge(log_id.index()).await
    }
}

fn encode<T: Serialize>(value: &T) -> io::Result<Vec<u8>> {
    postcard::to_vec(value).map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error.to_string()))
}

fn decode_entry<C: RaftTypeConfig>(record: &Record) -> io::Result<EntryOf<C>> {
    let entry: EntryOf<C> = postcard::from_bytes(&record.body)
        .map_err(|error| corruption(format!("entry {}: {error}", record.index)))?;
    if entry.index() == record.index {
        Ok(entry)
    } else {
        Err(corruption(format!("expected entry {}, found entry {}", record.index, entry.index())))
    }
}

fn corruption(message: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}
