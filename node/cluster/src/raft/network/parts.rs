//! The wire format of a snapshot transfer: a header with the metadata and length, chunks with a checksum each, and a
//! trailer with the overall length and checksum.
//!
//! TLS prevents tampering. The checksums detect memory and disk corruption, and a sender that stops early.

use bytes::{BufMut, Bytes, BytesMut};
use openraft::alias::VoteOf;
use serde::{Deserialize, Serialize};

use crate::raft::types::{SnapshotHead, Types};
use crate::transport::Refusal;
use crate::transport::envelope::{pack, unpack};

/// Maximum payload of one chunk.
pub(super) const PART_BYTES: u64 = 1 << 20;

/// The first message of a transfer.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Head {
    pub(super) vote: VoteOf<Types>,
    pub(super) meta: SnapshotHead,
    pub(super) bytes: u64,
}

/// A decoded message of a transfer.
#[derive(Debug)]
pub(super) enum Message {
    Head(Box<Head>),
    Part(Bytes),
    End { bytes: u64, checksum: u32 },
}

const HEAD: u8 = b'H';
const PART: u8 = b'P';
const END: u8 = b'E';

pub(super) fn head(head: &Head) -> Bytes {
    let body = pack(head);
    let mut message = BytesMut::with_capacity(1 + body.len());
    message.put_u8(HEAD);
    message.put(body);
    message.freeze()
}

pub(super) fn part(bytes: &[u8]) -> Bytes {
    let mut message = BytesMut::with_capacity(5 + bytes.len());
    message.put_u8(PART);
    message.put_u32(crc32fast::hash(bytes));
    message.put_slice(bytes);
    message.freeze()
}

pub(super) fn end(bytes: u64, checksum: u32) -> Bytes {
    let mut message = BytesMut::with_capacity(13);
    message.put_u8(END);
    message.put_u64(bytes);
    message.put_u32(checksum);
    message.freeze()
}

pub(super) fn read(message: &Bytes) -> Result<Message, Refusal> {
    let malformed = |what: &str| {
        Err(Refusal::malformed(format!("cannot decode a snapshot {what} of {} bytes", message.len())))
    };
    match message.first() {
        Some(&HEAD) => Ok(Message::Head(Box::new(unpack(&message[1..])?))),
        Some(&PART) => {
            let Some((checksum, bytes)) = message[1..].split_first_chunk() else { return malformed("chunk") };
            let (said, found) = (u32::from_be_bytes(*checksum), crc32fast::hash(bytes));
            if said != found {
                let text = format!("a snapshot chunk has checksum {found:08x}, expected {said:08x}");
                return Err(Refusal::malformed(text));
            }
            Ok(Message::Part(message.slice(5..)))
        }
        Some(&END) => match message[1..].split_first_chunk() {
            Some((bytes, checksum)) => match checksum.try_into() {
                Ok(checksum) => {
                    let (bytes, checksum) = (u64::from_be_bytes(*bytes), u32::from_be_bytes(checksum));
                    Ok(Message::End { bytes, checksum })
                }
                Err(_other_length) => malformed("trailer"),
            },
            None => malformed("trailer"),
        },
        Some(_) | None => malformed("message"),
    }
}

/// Tracks the length and checksum of the chunks received so far.
#[derive(Debug)]
pub(super) struct Tally {
    expected: u64,
    bytes: u64,
    checksum: crc32fast::Hasher,
}

impl Tally {
    pub(super) fn new(expected: u64) -> Self {
        Self { expected, bytes: 0, checksum: crc32fast::Hasher::new() }
    }

    /// Adds a chunk. Fails if the total exceeds the length in the header.
    pub(super) fn add(&mut self, part: &[u8]) -> Result<(), Refusal> {
        self.bytes += part.len() as u64;
        if self.bytes > self.expected {
            let text = format!("expected a snapshot of {} bytes, already got {}", self.expected, self.bytes);
            return Err(Refusal::malformed(text));
        }
        self.checksum.update(part);
        Ok(())
    }

    /// Verifies the received chunks against the header's length and the trailer's length and checksum.
    pub(super) fn close(self, bytes: u64, checksum: u32) -> Result<(), Refusal> {
        let found = self.checksum.finalize();
        if (self.bytes, self.bytes, found) == (self.expected, bytes, checksum) {
            return Ok(());
        }
        Err(Refusal::malformed(format!(
            "expected a snapshot of {} bytes with checksum {checksum:08x}, got {} with {found:08x}",
            self.expected, self.bytes
        )))
    }
}
