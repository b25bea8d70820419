//! The streaming snapshot format: a header, chunks of items, and a trailer with the item counts. Each chunk's checksum
//! continues from the previous one, so a changed, missing, reordered or foreign chunk is detected. The data is only
//! verified once [`Reader::chunk`] has returned `None`.
//!
//! An *item* is any serializable value, encoded with postcard. A *section* is a number that the caller chooses for each
//! type of item. The sizes below are in bytes, and numbers are little-endian.
//!
//! ```text
//! header  magic (8) · version (2) · cluster (16) · checksum (4)
//! chunk   section (1) · item count (4) · length of the items (4) · checksum (4) · items
//! trailer a chunk of section 255 with the item count of each section
//! ```

use std::collections::BTreeMap;
use std::io::{ErrorKind, Read, Write};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::bytes::{self, DecodeError, checksum};

/// Max total size of a chunk's items, and therefore of a single item.
pub const MAX_CHUNK_BYTES: usize = 1 << 20;

const MAGIC: [u8; 8] = *b"tollsnap";
const VERSION: u16 = 1;
const HEADER_BYTES: usize = 8 + 2 + 16 + 4;
const CHUNK_HEADER_BYTES: usize = 1 + 4 + 4 + 4;
/// The section number of the trailer.
const TRAILER_SECTION: u8 = u8::MAX;

/// Item counts by section.
type Totals = BTreeMap<u8, u64>;

/// Writes a snapshot.
#[derive(Debug)]
pub struct Writer<W> {
    output: W,
    /// The chunk being filled, starting with space for its header.
    chunk: Vec<u8>,
    /// The section of the chunk being filled.
    section: u8,
    /// The number of items in the chunk being filled.
    item_count: u32,
    /// The checksum of the last chunk, from which the next checksum continues.
    last_checksum: u32,
    totals: Totals,
    /// The number of bytes written.
    at_byte: u64,
}

impl<W: Write> Writer<W> {
    /// Writes the header of a snapshot for `cluster`.
    pub fn begin(cluster: [u8; 16], output: W) -> Result<Self, SnapshotError> {
        let mut writer = Self {
            output,
            chunk: vec![0; CHUNK_HEADER_BYTES],
            section: 0,
            item_count: 0,
            last_checksum: 0,
            totals: Totals::new(),
            at_byte: 0,
        };
        let mut header = Vec::with_capacity(HEADER_BYTES);
        header.extend_from_slice(&MAGIC);
        header.extend_from_slice(&VERSION.to_le_bytes());
        header.extend_from_slice(&cluster);
        writer.last_checksum = checksum(0, &[&header]);
        header.extend_from_slice(&writer.last_checksum.to_le_bytes());
        writer.put(&header)?;
        Ok(writer)
    }

    /// Adds an item to a section. Sections may appear in any order and more than once. Section 255 is reserved.
    pub fn item<T: Serialize + ?Sized>(&mut self, section: u8, item: &T) -> Result<(), SnapshotError> {
        if section == TRAILER_SECTION {
            return Err(self.error(SnapshotErrorKind::Section { got: section }));
        }
        if section != self.section {
            self.flush()?;
            self.section = section;
        }

        let start = self.chunk.len();
        bytes::append(item, &mut self.chunk);
        let length = self.chunk.len() - start;
        if length > MAX_CHUNK_BYTES {
            self.chunk.truncate(start);
            return Err(self.error(SnapshotErrorKind::TooLong { bytes: length as u64 }));
        }
        if self.chunk.len() - CHUNK_HEADER_BYTES > MAX_CHUNK_BYTES {
            // The item does not fit, so it starts the next chunk.
            let item = self.chunk.split_off(start);
            self.flush()?;
            self.chunk.extend_from_slice(&item);
        }
        self.item_count += 1;
        *self.totals.entry(section).or_default() += 1;
        Ok(())
    }

    /// Writes the trailer and returns the output. Readers reject a snapshot without a trailer.
    pub fn finish(mut self) -> Result<W, SnapshotError> {
        self.flush()?;
        self.section = TRAILER_SECTION;
        bytes::append(&self.totals, &mut self.chunk);
        self.item_count = 1; // The trailer's only item is the map of counts.
        self.flush()?;
        self.output.flush().map_err(|error| self.error(SnapshotErrorKind::Io(error.kind())))?;
        Ok(self.output)
    }

    /// Writes the chunk being filled, unless it is empty.
    fn flush(&mut self) -> Result<(), SnapshotError> {
        if self.item_count == 0 {
            return Ok(());
        }
        let length = u32::try_from(self.chunk.len() - CHUNK_HEADER_BYTES).expect("the chunk size is bounded");
        let (head, body) = self.chunk.split_at_mut(CHUNK_HEADER_BYTES);
        // The module documentation has the layout. The checksum covers the nine bytes before it, and the body.
        head[0] = self.section;
        head[1..5].copy_from_slice(&self.item_count.to_le_bytes());
        head[5..9].copy_from_slice(&length.to_le_bytes());
        self.last_checksum = checksum(self.last_checksum, &[&head[..9], body]);
        head[9..].copy_from_slice(&self.last_checksum.to_le_bytes());

        // `put` borrows all of `self`, so the buffer is moved out for the call, and then reused.
        let mut chunk = std::mem::take(&mut self.chunk);
        self.put(&chunk)?;
        chunk.truncate(CHUNK_HEADER_BYTES);
        self.chunk = chunk;
        self.item_count = 0;
        Ok(())
    }

    fn put(&mut self, bytes: &[u8]) -> Result<(), SnapshotError> {
        self.output.write_all(bytes).map_err(|error| self.error(SnapshotErrorKind::Io(error.kind())))?;
        self.at_byte += bytes.len() as u64;
        Ok(())
    }

    const fn error(&self, kind: SnapshotErrorKind) -> SnapshotError {
        SnapshotError { at_byte: self.at_byte, kind }
    }
}

/// Reads a snapshot.
#[derive(Debug)]
pub struct Reader<R> {
    input: R,
    cluster: [u8; 16],
    /// The checksum of the last chunk, from which the next checksum continues.
    last_checksum: u32,
    totals: Totals,
    /// The offset of the next chunk.
    at_byte: u64,
    /// Whether the trailer has been read and verified.
    ended: bool,
}

/// Consecutive items of one section, in write order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chunk {
    /// The section number.
    pub section: u8,
    item_count: u32,
    body: Vec<u8>,
    at_byte: u64,
}

impl<R: Read> Reader<R> {
    /// Reads the header.
    pub fn begin(input: R) -> Result<Self, SnapshotError> {
        let mut reader = Self {
            input,
            cluster: [0; 16],
            last_checksum: 0,
            totals: Totals::new(),
            at_byte: 0,
            ended: false,
        };
        let mut header = [0; HEADER_BYTES];
        reader.fill(&mut header)?;
        // The magic is in bytes 0..8, the version in 8..10, the cluster in 10..26, and the checksum in the rest.
        if header[..8] != MAGIC {
            return Err(reader.error(SnapshotErrorKind::Magic { got: header[..8].to_vec() }));
        }
        let version = u16::from_le_bytes([header[8], header[9]]);
        if version != VERSION {
            return Err(reader.error(SnapshotErrorKind::Version { known: VERSION, got: version }));
        }
        reader.last_checksum = checksum(0, &[&header[..HEADER_BYTES - 4]]);
        if reader.last_checksum.to_le_bytes() != header[HEADER_BYTES - 4..] {
            return Err(reader.error(SnapshotErrorKind::Checksum));
        }
        reader.cluster.copy_from_slice(&header[10..26]);
        reader.at_byte = HEADER_BYTES as u64;
        Ok(reader)
    }

    /// The ID of the cluster that wrote the snapshot.
    pub const fn cluster(&self) -> [u8; 16] {
        self.cluster
    }

    /// Reads the next chunk. Returns `None` after the trailer has been read and verified.
    pub fn chunk(&mut self) -> Result<Option<Chunk>, SnapshotError> {
        if self.ended {
            return Ok(None);
        }

        let mut head = [0; CHUNK_HEADER_BYTES];
        self.fill(&mut head)?;
        // The section is in byte 0, the item count in 1..5, the length in 5..9, and the checksum in the rest.
        let u32_at = |at: usize| u32::from_le_bytes([head[at], head[at + 1], head[at + 2], head[at + 3]]);
        let section = head[0];
        let item_count = u32_at(1);
        let length = u32_at(5);
        let stored_checksum = u32_at(9);
        if length as usize > MAX_CHUNK_BYTES {
            return Err(self.error(SnapshotErrorKind::TooLong { bytes: u64::from(length) }));
        }

        let mut body = vec![0; length as usize];
        self.fill(&mut body)?;
        let computed_checksum = checksum(self.last_checksum, &[&head[..9], &body]);
        if computed_checksum != stored_checksum {
            return Err(self.error(SnapshotErrorKind::Checksum));
        }

        let chunk = Chunk { section, item_count, body, at_byte: self.at_byte };
        self.last_checksum = computed_checksum;
        self.at_byte += (CHUNK_HEADER_BYTES + chunk.body.len()) as u64;
        if section == TRAILER_SECTION {
            self.verify_trailer(&chunk)?;
            return Ok(None);
        }
        *self.totals.entry(section).or_default() += u64::from(item_count);
        Ok(Some(chunk))
    }

    /// Checks that the trailer's item counts match what was read, and that nothing follows it.
    fn verify_trailer(&mut self, chunk: &Chunk) -> Result<(), SnapshotError> {
        let expected: Totals =
            bytes::read(&chunk.body).map_err(|error| self.error(SnapshotErrorKind::Items(error)))?;
        if expected != self.totals {
            return Err(self.error(SnapshotErrorKind::Totals { expected, got: self.totals.clone() }));
        }
        // Try to read one more byte. There must be none.
        match self.input.read(&mut [0]) {
            Ok(0) => {
                self.ended = true;
                Ok(())
            }
            Ok(_) => Err(self.error(SnapshotErrorKind::Trailing)),
            Err(error) => Err(self.error(SnapshotErrorKind::Io(error.kind()))),
        }
    }

    /// Reads exactly enough bytes to fill `into`.
    fn fill(&mut self, into: &mut [u8]) -> Result<(), SnapshotError> {
        self.input.read_exact(into).map_err(|error| {
            if error.kind() == ErrorKind::UnexpectedEof {
                self.error(SnapshotErrorKind::Truncated)
            } else {
                self.error(SnapshotErrorKind::Io(error.kind()))
            }
        })
    }

    const fn error(&self, kind: SnapshotErrorKind) -> SnapshotError {
        SnapshotError { at_byte: self.at_byte, kind }
    }
}

impl Chunk {
    /// Decodes all items. Trailing bytes are an error.
    pub fn items<T: DeserializeOwned>(&self) -> Result<Vec<T>, SnapshotError> {
        let failed = |error| SnapshotError { at_byte: self.at_byte, kind: SnapshotErrorKind::Items(error) };
        let mut items = Vec::new();
        let mut rest = self.body.as_slice();
        for _ in 0..self.item_count {
            let (item, after) = bytes::take(rest).map_err(failed)?;
            items.push(item);
            rest = after;
        }
        if !rest.is_empty() {
            return Err(failed(DecodeError::Trailing { bytes: rest.len() }));
        }
        Ok(items)
    }

    /// The error to return if the caller does not know this chunk's section.
    pub const fn unknown(&self) -> SnapshotError {
        SnapshotError { at_byte: self.at_byte, kind: SnapshotErrorKind::Section { got: self.section } }
    }
}

/// A snapshot cannot be written or is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("snapshot, byte {at_byte}: {kind}")]
pub struct SnapshotError {
    /// The offset of the affected header or chunk.
    pub at_byte: u64,
    /// The cause.
    pub kind: SnapshotErrorKind,
}

/// The cause of a [`SnapshotError`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotErrorKind {
    /// The underlying stream failed.
    #[error("{0}")]
    Io(ErrorKind),
    /// The stream does not start with the snapshot's magic bytes.
    #[error("expected magic bytes {MAGIC:02x?}, got {got:02x?}")]
    Magic {
        /// The first bytes of the stream.
        got: Vec<u8>,
    },
    /// The format version is not supported.
    #[error("unsupported version {got}, expected {known}")]
    Version {
        /// The supported version.
        known: u16,
        /// The snapshot's version.
        got: u16,
    },
    /// The stream ends before the trailer.
    #[error("unexpected end of file")]
    Truncated,
    /// The stream continues after the trailer.
    #[error("unexpected data after the end")]
    Trailing,
    /// A checksum does not match.
    #[error("checksum mismatch")]
    Checksum,
    /// An item or chunk is larger than `MAX_CHUNK_BYTES`.
    #[error("{bytes} bytes exceed the chunk limit of {MAX_CHUNK_BYTES} bytes")]
    TooLong {
        /// The size.
        bytes: u64,
    },
    /// The section number is reserved or unknown.
    #[error("unknown section {got}")]
    Section {
        /// The section number.
        got: u8,
    },
    /// The chunk is intact, but its items do not decode.
    #[error("{0}")]
    Items(DecodeError),
    /// The item counts differ from those in the trailer.
    #[error("expected item counts {expected:?} by section, got {got:?}")]
    Totals {
        /// The counts in the trailer, by section.
        expected: BTreeMap<u8, u64>,
        /// The counts read.
        got: BTreeMap<u8, u64>,
    },
}

#[cfg(test)]
#[path = "snapshot_test.rs"]
mod tests;
