//! The wire format of a snapshot transfer: a header with the metadata and length, chunks with a checksum each, and a
//! trailer with the overall length and checksum.
//!
//! TLS prevents tampering. The checksums detect memory and disk corruption, and a sender that stops early.

use bytes::{Buf as _, Bytes};
use openraft::alias::VoteOf;
use serde::{Deserialize, Serialize};

use crate::raft::types::{SnapshotMetadata, Types};
use crate::transport::Refusal;
use crate::transport::envelope::{pack, unpack};

/// Maximum payload of one chunk.
pub(super) const CHUNK_BYTES: u64 = 1 << 20;

/// The first message of a transfer.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct TransferHeader {
    pub(super) vote: VoteOf<Types>,
    pub(super) meta: SnapshotMetadata,
    pub(super) bytes: u64,
}

/// A decoded message of a transfer.
#[derive(Debug)]
pub(super) enum Message {
    Header(Box<TransferHeader>),
    Chunk(Bytes),
    End { bytes: u64, checksum: u32 },
}

const HEADER_TAG: u8 = b'H';
const CHUNK_TAG: u8 = b'P';
const END_TAG: u8 = b'E';
/// The length of what precedes a chunk's payload: tag and checksum.
const CHUNK_PREFIX_BYTES: usize = 1 + 4;
/// The length of the trailer: tag, snapshot length and checksum.
const END_BYTES: usize = 1 + 8 + 4;

pub(super) fn encode_header(header: &TransferHeader) -> Bytes {
    [&[HEADER_TAG][..], &pack(header)].concat().into()
}

pub(super) fn encode_chunk(bytes: &[u8]) -> Bytes {
    [&[CHUNK_TAG][..], &crc32fast::hash(bytes).to_be_bytes(), bytes].concat().into()
}

pub(super) fn encode_end(bytes: u64, checksum: u32) -> Bytes {
    [&[END_TAG][..], &bytes.to_be_bytes(), &checksum.to_be_bytes()].concat().into()
}

pub(super) fn decode(message: &Bytes) -> Result<Message, Refusal> {
    let malformed = |what: &str| {
        Err(Refusal::malformed(format!("cannot decode a snapshot {what} of {} bytes", message.len())))
    };
    match message.first() {
        Some(&HEADER_TAG) => Ok(Message::Header(Box::new(unpack(&message[1..])?))),
        Some(&CHUNK_TAG) => {
            let Some((checksum, bytes)) = message[1..].split_first_chunk() else { return malformed("chunk") };
            let expected = u32::from_be_bytes(*checksum);
            let found = crc32fast::hash(bytes);
            if expected != found {
                let text = format!("a snapshot chunk has checksum {found:08x}, expected {expected:08x}");
                return Err(Refusal::malformed(text));
            }
            Ok(Message::Chunk(message.slice(CHUNK_PREFIX_BYTES..)))
        }
        Some(&END_TAG) if message.len() == END_BYTES => {
            let mut fields = &message[1..];
            Ok(Message::End { bytes: fields.get_u64(), checksum: fields.get_u32() })
        }
        Some(&END_TAG) => malformed("trailer"),
        Some(_) | None => malformed("message"),
    }
}

/// Tracks the length and checksum of the chunks received so far.
#[derive(Debug)]
pub(super) struct ChunkVerifier {
    expected: u64,
    bytes: u64,
    checksum: crc32fast::Hasher,
}

impl ChunkVerifier {
    pub(super) fn new(expected: u64) -> Self {
        Self { expected, bytes: 0, checksum: crc32fast::Hasher::new() }
    }

    /// Adds a chunk. Fails if the total exceeds the length in the header.
    pub(super) fn add(&mut self, chunk: &[u8]) -> Result<(), Refusal> {
        self.bytes += chunk.len() as u64;
        if self.bytes > self.expected {
            let text = format!("expected a snapshot of {} bytes, already got {}", self.expected, self.bytes);
            return Err(Refusal::malformed(text));
        }
        self.checksum.update(chunk);
        Ok(())
    }

    /// Verifies the received chunks against the header's length and the trailer's length and checksum.
    pub(super) fn finish(self, bytes: u64, checksum: u32) -> Result<(), Refusal> {
        let found = self.checksum.finalize();
        if self.bytes == self.expected && self.bytes == bytes && found == checksum {
            return Ok(());
        }
        Err(Refusal::malformed(format!(
            "expected a snapshot of {} bytes with checksum {checksum:08x}, got {} with {found:08x}",
            self.expected, self.bytes
        )))
    }
}
