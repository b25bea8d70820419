//! Reads entries from sled, reassembling their parts and reporting the location of any corruption.

use std::io;
use std::ops::RangeInclusive;

use ::sled::{Db, IVec};

use super::frame::{Corruption, EntryAssembler, Key, VerifiedEntry, entry_key};

/// Iterates over complete entries in order. Verifies their checksums, but not the links between them.
pub(super) struct Scan<I> {
    values: I,
    parts: Option<EntryAssembler>,
}

/// Scans the entries in an index range.
pub(super) fn scan(
    db: &Db,
    range: RangeInclusive<u64>,
) -> Scan<impl Iterator<Item = ::sled::Result<(IVec, IVec)>> + use<>> {
    Scan { values: db.range(entry_key(*range.start(), 0)..=entry_key(*range.end(), u16::MAX)), parts: None }
}

impl<I: Iterator<Item = ::sled::Result<(IVec, IVec)>>> Scan<I> {
    fn add_part(&mut self, key: &[u8], value: &[u8]) -> Result<(), Corruption> {
        let (index, part) = match Key::parse(key)? {
            Key::Entry { index, part } => (index, part),
            Key::Slot(_) | Key::Anchor => return Err(format!("expected an entry key, got {key:02x?}")),
        };
        match &mut self.parts {
            Some(parts) => parts.add(index, part, value),
            None if part == 0 => {
                self.parts = Some(EntryAssembler::begin(index, value)?);
                Ok(())
            }
            None => Err(format!("expected part 0 of entry {index}, got part {part}")),
        }
    }
}

impl<I: Iterator<Item = ::sled::Result<(IVec, IVec)>>> Iterator for Scan<I> {
    type Item = io::Result<VerifiedEntry>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(parts) = self.parts.take_if(|parts| parts.is_complete()) {
                return Some(parts.finish().map_err(corruption_error));
            }
            match self.values.next() {
                Some(Ok((key, value))) => {
                    if let Err(detail) = self.add_part(&key, &value) {
                        return Some(Err(corruption_error(detail)));
                    }
                }
                Some(Err(error)) => return Some(Err(from_sled_error(error))),
                // Any remaining entry is incomplete, which `finish` reports.
                None => return self.parts.take().map(|parts| parts.finish().map_err(corruption_error)),
            }
        }
    }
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
