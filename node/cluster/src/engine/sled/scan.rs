//! Reads entries from sled, reassembling their chunks and reporting the location of any corruption.

use std::io;
use std::ops::RangeInclusive;

use ::sled::{Db, IVec, Iter};

use super::frame::{Corruption, EntryAssembler, Key, VerifiedEntry, entry_key};

/// Iterates over the entries in an index range, in order. Verifies their checksums, but not the links between them.
pub(super) fn scan(
    db: &Db,
    range: RangeInclusive<u64>,
) -> impl Iterator<Item = io::Result<VerifiedEntry>> + use<> {
    let mut values = db.range(entry_key(*range.start(), 0)..=entry_key(*range.end(), u16::MAX));
    std::iter::from_fn(move || next_entry(&mut values).transpose())
}

fn next_entry(values: &mut Iter) -> io::Result<Option<VerifiedEntry>> {
    let Some(StoredChunk { index, chunk, value }) = next_chunk(values)? else { return Ok(None) };
    if chunk != 0 {
        return Err(corruption_error(format!("expected part 0 of entry {index}, got part {chunk}")));
    }
    let mut entry = EntryAssembler::begin(index, &value).map_err(corruption_error)?;
    while !entry.is_complete() {
        // If the values end first, `finish` reports that the entry is incomplete.
        let Some(StoredChunk { index, chunk, value }) = next_chunk(values)? else { break };
        entry.add(index, chunk, &value).map_err(corruption_error)?;
    }
    entry.finish().map(Some).map_err(corruption_error)
}

/// One part of an entry, as sled stores it.
struct StoredChunk {
    /// The entry's log index.
    index: u64,
    /// The chunk's number within the entry, starting at 0.
    chunk: u16,
    value: IVec,
}

fn next_chunk(values: &mut Iter) -> io::Result<Option<StoredChunk>> {
    let Some((key, value)) = values.next().transpose().map_err(from_sled_error)? else { return Ok(None) };
    let Key::Entry { index, chunk } = Key::parse(&key).map_err(corruption_error)? else {
        return Err(corruption_error(format!("expected an entry key, got {:02x?}", key.to_vec())));
    };
    Ok(Some(StoredChunk { index, chunk, value }))
}

pub(super) fn corruption_error(detail: Corruption) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, detail)
}

/// Converts a sled error. I/O errors pass through, and all others become `InvalidData`.
pub(super) fn from_sled_error(error: ::sled::Error) -> io::Error {
    match error {
        ::sled::Error::Io(error) => error,
        ::sled::Error::Corruption { at, .. } => {
            let location = at.map_or("an unknown offset".to_owned(), |at| format!("{at:?}"));
            corruption_error(format!("sled cannot read its file at {location}"))
        }
        other @ (::sled::Error::CollectionNotFound(_)
        | ::sled::Error::Unsupported(_)
        | ::sled::Error::ReportableBug(_)) => corruption_error(other.to_string()),
    }
}
