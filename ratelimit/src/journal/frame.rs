//! Encodes the journal's file format: a header, and then one *frame* per record. `replay` decodes it.
//!
//! Each frame's checksum continues from the previous frame's, and the first from the header's, which covers the file
//! number. So neither a leftover block of an older file nor a misplaced frame is accepted as valid. Sizes are in bytes:
//!
//! ```text
//! header  magic (8) · version (2) · file (8) · checksum (4)
//! frame   length (4) · checksum (4) · record in postcard
//! ```
//!
//! A length of 0 marks the end, because preallocated space is zero-filled.
//!
//! An upgraded node reads its own old journals. A change to a record therefore needs a new version, and the old version
//! must stay readable, as described in `wire`.

use super::record::Record;
use super::state::JournalState;
use crate::quota_state::limits::MAX_BATCH_ROWS;
use crate::wire::bytes::{self, checksum};

/// The first bytes of a journal file.
pub const MAGIC: [u8; 8] = *b"tolljrnl";
/// The version that is written, and the only one that is read.
pub const VERSION: u16 = 1;
/// Max size of a record other than a batch or checkpoint. Names are bounded, and a reservation has few portions.
pub const MAX_RECORD_BYTES: usize = 16 << 10;
/// Max size of a frame: a batch with the max number of rows, each at most slightly larger than the largest record.
pub const MAX_FRAME_BYTES: usize = MAX_BATCH_ROWS * 2 * MAX_RECORD_BYTES;

/// Max checkpoint entries per record.
const ENTRIES_PER_CHUNK: usize = 256;
pub(super) const HEADER_BYTES: usize = 8 + 2 + 8 + 4;
pub(super) const FRAME_HEADER_BYTES: usize = 4 + 4;

/// Encodes the records of one file.
#[derive(Clone, Debug)]
pub struct Writer {
    /// The checksum of the last frame, from which the next checksum continues.
    chain: u32,
}

/// A record exceeds the size limit. Nothing was written, so the action that it describes must not happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("journal record of {bytes} bytes exceeds the limit of {max} bytes")]
pub struct TooLong {
    /// The record's size.
    pub bytes: usize,
    /// The size limit.
    pub max: usize,
}

impl Writer {
    /// Writes the file header. `file` must be greater than the number of every file of this or an earlier session.
    pub fn begin(file: u64, out: &mut Vec<u8>) -> Self {
        let start = out.len();
        out.extend_from_slice(&MAGIC);
        out.extend_from_slice(&VERSION.to_le_bytes());
        out.extend_from_slice(&file.to_le_bytes());
        let chain = checksum(0, &[&out[start..]]);
        out.extend_from_slice(&chain.to_le_bytes());
        Self { chain }
    }

    /// Appends a record.
    pub fn append(&mut self, record: &Record<'_>, out: &mut Vec<u8>) -> Result<(), TooLong> {
        let has_rows = matches!(record, Record::Sent { .. } | Record::Checkpoint { .. });
        let max = if has_rows { MAX_FRAME_BYTES } else { MAX_RECORD_BYTES };

        // The header is filled in once the length of the body is known.
        let start = out.len();
        out.extend_from_slice(&[0; FRAME_HEADER_BYTES]);
        bytes::append(record, out);
        let (header, body) = out[start..].split_at_mut(FRAME_HEADER_BYTES);
        let bytes = body.len();
        let length = match u32::try_from(bytes) {
            Ok(length) if bytes <= max => length.to_le_bytes(),
            _ => {
                out.truncate(start);
                return Err(TooLong { bytes, max });
            }
        };

        self.chain = checksum(self.chain, &[&length, body]);
        header[..4].copy_from_slice(&length);
        header[4..].copy_from_slice(&self.chain.to_le_bytes());
        Ok(())
    }

    /// Appends the records of `frames`, which another writer has encoded.
    pub fn append_frames(&mut self, mut frames: &[u8], out: &mut Vec<u8>) {
        while let Some((header, rest)) = frames.split_first_chunk::<FRAME_HEADER_BYTES>() {
            // Only the length is reused. The checksum is computed again, to continue this file's chain.
            let length = [header[0], header[1], header[2], header[3]];
            let (body, later_frames) = rest.split_at(u32::from_le_bytes(length) as usize);
            frames = later_frames;

            self.chain = checksum(self.chain, &[&length, body]);
            out.extend_from_slice(&length);
            out.extend_from_slice(&self.chain.to_le_bytes());
            out.extend_from_slice(body);
        }
    }

    /// Appends the checkpoint that starts a new file. After an error, the old file stays in use.
    pub fn checkpoint(&mut self, state: &JournalState, out: &mut Vec<u8>) -> Result<(), TooLong> {
        let entries = state.entries();
        let chunks = entries.chunks(ENTRIES_PER_CHUNK);
        // Each record says how many more follow, so that a reader can tell whether the checkpoint is complete.
        let mut chunks_left = u32::try_from(chunks.len()).unwrap_or(u32::MAX);
        for chunk in chunks {
            chunks_left -= 1;
            self.append(&Record::Checkpoint { chunks_left, entries: chunk.to_vec() }, out)?;
        }
        Ok(())
    }
}
