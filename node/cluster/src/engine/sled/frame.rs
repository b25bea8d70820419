//! The storage format in sled: each entry is split into chunks, with a checksum that chains it to the previous entry.
//!
//! ```text
//!  e <index> <chunk 0>  →  previous chain · chain · length · first bytes of the body
//!  e <index> <chunk 1>  →  more bytes
//!  s <meta key>            →  checksum · vote count · value
//!  a                   →  checksum · index · chain     the anchor: the last purged entry
//! ```
//!
//! `chain` is a checksum of the index, the body and the previous chain, so an entry that is missing, moved or from
//! another history is detected. Bodies are split because sled moves any page (about 20 values) over 128 KiB to a
//! separate file, in a directory that is never synced.
//!
//! A *meta key* holds one of the single values that Raft stores besides its entries: the vote, the committed position
//! or the purged position. The *vote count* is the number of votes saved so far, which reveals a lost vote. Raft
//! *purges* the oldest entries once a snapshot covers them.

use bytes::Buf as _;

use super::super::{MetaKey, Record};

/// Maximum size of a value. Twenty values stay well below sled's page size limit.
const CHUNK_BYTES: usize = 4096;
/// Size of the header before a body: previous chain, chain and length.
const HEADER_BYTES: usize = 12;
/// Limited by the 16-bit chunk number in the key.
const MAX_BODY_BYTES: usize = CHUNK_BYTES * 65_535;

/// The first byte of an entry's key.
const ENTRY: u8 = b'e';
/// The first byte of a meta key's key.
const META_KEY: u8 = b's';
/// The key of the anchor.
pub(super) const ANCHOR: [u8; 1] = *b"a";

/// Describes a corrupt value. The caller adds the path.
pub(super) type Corruption = String;

/// The last purged entry, which the first remaining entry is chained to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Anchor {
    /// The last purged index.
    pub(super) index: u64,
    /// The chain of that entry, or 0 if it was never stored on this node.
    pub(super) chain: u32,
}

/// A parsed sled key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Key {
    Entry { index: u64, chunk: u16 },
    MetaKey(MetaKey),
    Anchor,
}

impl Key {
    pub(super) fn parse(bytes: &[u8]) -> Result<Self, Corruption> {
        let parsed = match bytes {
            // An 8-byte index and a 2-byte chunk number must follow.
            [ENTRY, rest @ ..] => rest.split_first_chunk().and_then(|(index, chunk)| {
                let chunk = u16::from_be_bytes(chunk.try_into().ok()?);
                Some(Self::Entry { index: u64::from_be_bytes(*index), chunk })
            }),
            [META_KEY, tag] => {
                MetaKey::ALL.into_iter().find(|meta_key| meta_key_tag(*meta_key) == *tag).map(Self::MetaKey)
            }
            _ if bytes == ANCHOR => Some(Self::Anchor),
            _ => None,
        };
        parsed.ok_or_else(|| format!("unrecognized log key {bytes:02x?}"))
    }
}

/// The key of one chunk of an entry: the byte `ENTRY`, 8 bytes of index and 2 bytes of chunk number. The numbers are
/// big-endian, so that keys sort by index, then by chunk.
pub(super) fn entry_key(index: u64, chunk: u16) -> [u8; 11] {
    let mut key = [0; 11];
    key[0] = ENTRY;
    key[1..9].copy_from_slice(&index.to_be_bytes());
    key[9..].copy_from_slice(&chunk.to_be_bytes());
    key
}

pub(super) fn meta_key_key(meta_key: MetaKey) -> [u8; 2] {
    [META_KEY, meta_key_tag(meta_key)]
}

fn meta_key_tag(meta_key: MetaKey) -> u8 {
    match meta_key {
        MetaKey::Vote => b'v',
        MetaKey::Committed => b'c',
        MetaKey::Purged => b'p',
    }
}

/// Encodes an entry. Returns its chunks in order, and its chain. Fails if the body exceeds `MAX_BODY_BYTES`.
pub(super) fn encode_entry(record: &Record, previous_chain: u32) -> Result<(Vec<Vec<u8>>, u32), Corruption> {
    let actual = record.body.len();
    let length = match u32::try_from(actual) {
        Ok(length) if actual <= MAX_BODY_BYTES => length,
        _ => {
            let index = record.index;
            return Err(format!("entry {index}: expected at most {MAX_BODY_BYTES} bytes, got {actual}"));
        }
    };

    let chain = chain(record, previous_chain);
    let (in_first_chunk, rest) = record.body.split_at(record.body.len().min(CHUNK_BYTES - HEADER_BYTES));
    let header = [previous_chain.to_le_bytes(), chain.to_le_bytes(), length.to_le_bytes()];
    let mut values = vec![[header.as_flattened(), in_first_chunk].concat()];
    values.extend(rest.chunks(CHUNK_BYTES).map(<[u8]>::to_vec));
    Ok((values, chain))
}

/// Computes the chain of an entry that follows an entry with `previous_chain`.
fn chain(record: &Record, previous_chain: u32) -> u32 {
    let mut sum = crc32fast::Hasher::new();
    sum.update(&previous_chain.to_le_bytes());
    sum.update(&record.index.to_le_bytes());
    sum.update(&record.body);
    sum.finalize()
}

/// Reassembles an entry from its chunks.
pub(super) struct EntryAssembler {
    index: u64,
    previous_chain: u32,
    chain: u32,
    /// The length of the whole body, according to the header.
    length: usize,
    next_chunk: u16,
    body: Vec<u8>,
}

/// A complete entry with a verified checksum.
pub(super) struct VerifiedEntry {
    pub(super) record: Record,
    /// The chain of the previous entry.
    pub(super) previous_chain: u32,
    pub(super) chain: u32,
}

impl EntryAssembler {
    /// Starts with an entry's first chunk.
    pub(super) fn begin(index: u64, mut value: &[u8]) -> Result<Self, Corruption> {
        let actual = value.len();
        if actual < HEADER_BYTES {
            return Err(format!("entry {index}: expected a header of {HEADER_BYTES} bytes, got {actual}"));
        }
        // Each read advances `value`, so only the first bytes of the body remain afterwards.
        let previous_chain = value.get_u32_le();
        let chain = value.get_u32_le();
        let length = value.get_u32_le();
        Ok(Self {
            index,
            previous_chain,
            chain,
            length: length as usize,
            next_chunk: 1,
            body: value.to_vec(),
        })
    }

    /// Adds the next chunk.
    pub(super) fn add(&mut self, index: u64, chunk: u16, value: &[u8]) -> Result<(), Corruption> {
        if index != self.index || chunk != self.next_chunk {
            let expected = self.index;
            let next = self.next_chunk;
            return Err(format!("expected part {next} of entry {expected}, got part {chunk} of {index}"));
        }
        self.next_chunk = self.next_chunk.wrapping_add(1);
        self.body.extend_from_slice(value);
        Ok(())
    }

    /// The chain recorded in the header.
    pub(super) fn chain(&self) -> u32 {
        self.chain
    }

    pub(super) fn is_complete(&self) -> bool {
        self.body.len() >= self.length
    }

    /// Verifies the length and the checksum, and returns the entry.
    pub(super) fn finish(self) -> Result<VerifiedEntry, Corruption> {
        let index = self.index;
        let length = self.length;
        let actual = self.body.len();
        if actual != length {
            return Err(format!("entry {index}: expected {length} bytes, got {actual}"));
        }
        let record = Record { index, body: self.body };
        let sum = chain(&record, self.previous_chain);
        if sum != self.chain {
            let expected = self.chain;
            return Err(format!("entry {index}: expected checksum {expected:08x}, got {sum:08x}"));
        }
        Ok(VerifiedEntry { record, previous_chain: self.previous_chain, chain: sum })
    }
}

/// Encodes a meta key's value, with the number of votes saved so far.
pub(super) fn encode_meta_key(count: u64, value: &[u8]) -> Vec<u8> {
    with_checksum(&[&count.to_le_bytes(), value].concat())
}

/// Decodes a meta key into its vote count and its value.
pub(super) fn parse_meta_key(meta_key: MetaKey, bytes: &[u8]) -> Result<(u64, Vec<u8>), Corruption> {
    let rest = verify_checksum(bytes).map_err(|detail| format!("{meta_key:?}: {detail}"))?;
    let Some((count, value)) = rest.split_first_chunk() else {
        return Err(format!("{meta_key:?}: expected at least 8 bytes, got {}", rest.len()));
    };
    Ok((u64::from_le_bytes(*count), value.to_vec()))
}

pub(super) fn encode_anchor(anchor: Anchor) -> Vec<u8> {
    with_checksum(&[anchor.index.to_le_bytes().as_slice(), &anchor.chain.to_le_bytes()].concat())
}

pub(super) fn parse_anchor(bytes: &[u8]) -> Result<Anchor, Corruption> {
    let rest = verify_checksum(bytes).map_err(|detail| format!("anchor: {detail}"))?;
    let parsed = rest.split_first_chunk().and_then(|(index, chain)| {
        Some(Anchor { index: u64::from_le_bytes(*index), chain: u32::from_le_bytes(chain.try_into().ok()?) })
    });
    parsed.ok_or_else(|| format!("anchor: expected 12 bytes, got {}", rest.len()))
}

fn with_checksum(bytes: &[u8]) -> Vec<u8> {
    [crc32fast::hash(bytes).to_le_bytes().as_slice(), bytes].concat()
}

/// The inverse of `with_checksum`: checks the leading checksum, and returns the bytes after it.
fn verify_checksum(bytes: &[u8]) -> Result<&[u8], Corruption> {
    let Some((expected, rest)) = bytes.split_first_chunk() else {
        return Err(format!("expected a 4-byte checksum, got {} bytes", bytes.len()));
    };
    let expected = u32::from_le_bytes(*expected);
    let sum = crc32fast::hash(rest);
    if expected == sum { Ok(rest) } else { Err(format!("expected checksum {expected:08x}, got {sum:08x}")) }
}
