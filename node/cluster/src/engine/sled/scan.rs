//! Reads entries from sled, reassembling their parts and reporting the location of any corruption.

use std::io;
use std::ops::RangeInclusive;

use ::sled::{Db, IVec};

use super::frame::{Damage, Key, Parts, Whole, entry_key};

/// Iterates over complete entries in order. Verifies their checksums, but not the links between them.
pub(super) struct Scan<I> {
    values: I,
    parts: Option<Parts>,
}

/// Scans the entries in an index range.
pub(super) fn scan(
    db: &Db,
    range: RangeInclusive<u64>,
) -> Scan<impl Iterator<Item = ::sled::Result<(IVec, IVec)>> + use<>> {
    Scan { values: db.range(entry_key(*range.start(), 0)..=entry_key(*range.end(), u16::MAX)), parts: None }
}

impl<I: Iterator<Item = ::sled::Result<(IVec, IVec)>>> Scan<I> {
    fn take(&mut self, key: &[u8], value: &[u8]) -> Result<(), Damage> {
        let (index, part) = match Key::parse(key)? {
            Key::Entry { index, part } => (index, part),
            Key::Slot(_) | Key::Anchor => return Err(format!("expected an entry key, got {key:02x?}")),
        };
        match &mut self.parts {
            Some(parts) => parts.add(index, part, value),
            None if part == 0 => {
                self.parts = Some(Parts::begin(index, value)?);
                Ok(())
            }
            None => Err(format!("expected part 0 of entry {index}, got part {part}")),
        }
    }
}

impl<I: Iterator<Item = ::sled::Result<(IVec, IVec)>>> Iterator for Scan<I> {
    type Item = io::Result<Whole>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(parts) = self.parts.take_if(|parts| parts.is_whole()) {
                return Some(parts.finish().map_err(damage));
            }
            match self.values.next() {
                Some(Ok((key, value))) => {
                    if let Err(what) = self.take(&key, &value) {
                        return Some(Err(damage(what)));
                    }
                }
                Some(Err(error)) => return Some(Err(disk(error))),
                // Any remaining entry is incomplete, which `finish` reports.
                None => return self.parts.take().map(|parts| parts.finish().map_err(damage)),
            }
        }
    }
}

pub(super) fn damage(what: Damage) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

/// Converts a sled error. I/O errors pass through, and all others become `InvalidData`.
pub(super) fn disk(error: ::sled::Error) -> io::Error {
    match error {
        ::sled::Error::Io(error) => error,
        ::sled::Error::Corruption { at, .. } => {
            let place = at.map_or("an unknown offset".to_owned(), |at| format!("{at:?}"));
            damage(format!("sled cannot read its file at {place}"))
        }
        other @ (::sled::Error::CollectionNotFound(_)
        | ::sled::Error::Unsupported(_)
        | ::sled::Error::ReportableBug(_)) => damage(other.to_string()),
    }
}
