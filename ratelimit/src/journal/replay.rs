//! Rebuilds the journal state from a file. Replay stops at the first damaged frame and reports where and why.
//!
//! ```text
//! header  magic (8 bytes) · version (2) · file number (8) · checksum (4)
//! frame   length (4) · checksum (4) · one record
//! ```
//!
//! Frames follow the header, and zeros fill the rest of the file. Each checksum continues from the previous one, which
//! forms a *chain*. A file starts with an `Opened` record or with a *checkpoint*, a copy of the state so far.

use super::frame::{FRAME_HEADER_BYTES, HEADER_BYTES, MAGIC, MAX_FRAME_BYTES, VERSION};
use super::record::{BootId, Opened, Record};
use super::record::{FundingSource, Spent};
use super::state::{JournalState, Phase, RecordOrderError};
use crate::fault;
use crate::quota_state::command::SessionId;
use crate::wire::bytes::{self, DecodeError, checksum};

/// The result of replaying a journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replayed {
    /// The accumulated state.
    pub state: JournalState,
    /// The file's number. Later files have higher numbers.
    pub file: u64,
    /// Whether no record can be missing from the end: the journal was closed cleanly, or it is undamaged and the
    /// machine has not rebooted.
    pub complete: bool,
    /// Where replay stopped, if before the end of the file.
    pub truncation: Option<Truncation>,
}

/// The point at which a damaged journal was cut off.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Truncation {
    /// The offset of the damaged frame.
    pub at_byte: usize,
    /// What is wrong with the frame.
    pub reason: FrameError,
}

/// A defect in a frame.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The frame is incomplete.
    #[error("a record has only {got} of {expected} bytes")]
    Torn {
        /// The expected size in bytes.
        expected: usize,
        /// The available bytes.
        got: usize,
    },
    /// The frame exceeds the size limit.
    #[error("a record of {bytes} bytes exceeds the size limit")]
    TooLong {
        /// The declared size.
        bytes: usize,
    },
    /// The checksum does not match.
    #[error("a checksum does not match")]
    Checksum,
    /// The space after the last frame is not zero-filled.
    #[error("there is unexpected data after the last record")]
    NotEmpty,
    /// The frame is intact but does not decode as a record.
    #[error("a record cannot be decoded: {0}")]
    Unreadable(DecodeError),
    /// The record is inconsistent with earlier records.
    #[error("a record contradicts earlier records ({0:?})")]
    OutOfOrder(RecordOrderError),
}

/// A journal file that is entirely unusable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JournalError {
    /// The header is incomplete, because the file was still being created.
    #[error("truncated journal header: expected {HEADER_BYTES} bytes, got {bytes}")]
    TooShort {
        /// The file size.
        bytes: usize,
    },
    /// The file does not start with the journal's magic bytes.
    #[error("not a journal: expected magic bytes {MAGIC:02x?}, got {got:02x?}")]
    Magic {
        /// The first bytes of the file.
        got: Vec<u8>,
    },
    /// The format version is not supported.
    #[error("unsupported journal version {got}, expected {known}")]
    Version {
        /// The supported version.
        known: u16,
        /// The file's version.
        got: u16,
    },
    /// The header checksum does not match.
    #[error("journal header checksum mismatch")]
    Header,
    /// The file has neither an `Opened` record nor a complete checkpoint, so the previous file is still valid.
    #[error("expected an opening record or a checkpoint, got {}", describe_end(.cut.as_ref()))]
    NotStarted {
        /// The damaged frame found instead, if any.
        cut: Option<Truncation>,
    },
}

/// Replays the journal of an earlier session. `boot` is the current boot ID. If the journal was written during another
/// boot, unflushed records may be missing without any sign of damage.
pub fn replay(input: &[u8], boot: BootId) -> Result<Replayed, JournalError> {
    let Header { file, mut chain } = decode_header(input)?;
    let mut state = JournalState::default();
    let mut at_byte = HEADER_BYTES;
    let truncation = loop {
        match decode_frame(&input[at_byte..], chain) {
            Ok(None) => break None,
            Ok(Some(frame)) => {
                if let Err(error) = state.apply(frame.record) {
                    break Some(Truncation { at_byte, reason: FrameError::OutOfOrder(error) });
                }
                chain = frame.chain;
                at_byte += frame.bytes;
            }
            Err(error) => break Some(Truncation { at_byte, reason: error }),
        }
    };

    // A deliberate bug, which only the simulator switches on to prove that it detects lost reservations.
    if fault::planted(fault::PlantedFault::JournalForgotten) {
        state.open.clear();
        state.unleased.clear();
    }

    let complete = match state.phase {
        // The file ends before its first record, or in the middle of its checkpoint.
        Phase::Empty | Phase::Restoring(_) => return Err(JournalError::NotStarted { cut: truncation }),
        Phase::Clean => true,
        Phase::Open => truncation.is_none() && state.opened.boot == boot,
    };
    Ok(Replayed { state, file, complete, truncation })
}

impl Replayed {
    /// The session that owns the journal.
    pub const fn opened(&self) -> Opened {
        self.state.opened
    }

    /// Assigns the journal of a run that never reached a leader to the session that was opened for it later.
    pub const fn assign_session(&mut self, session: SessionId) {
        self.state.opened.session = session;
    }

    /// Every amount that the session has spent or still had reserved, reported or not. A source can occur repeatedly.
    pub fn spend(&self) -> impl Iterator<Item = (&FundingSource, Spent)> {
        let settled = self.state.spent.iter().map(|(source, spent)| (source, *spent));
        let open_portions = self.state.open.values().flat_map(|open| &open.portions);
        settled.chain(open_portions.map(|portion| (&portion.source, portion.spent)))
    }

    /// The number of open reservations. They count as fully spent.
    pub fn open_reservations(&self) -> usize {
        self.state.open.len()
    }
}

/// An intact file header.
struct Header {
    /// The file number.
    file: u64,
    /// The header's checksum, from which that of the first frame continues.
    chain: u32,
}

/// Decodes the header at the start of `input`.
fn decode_header(input: &[u8]) -> Result<Header, JournalError> {
    let Some(header) = input.first_chunk::<HEADER_BYTES>() else {
        return Err(JournalError::TooShort { bytes: input.len() });
    };
    // The magic is in bytes 0..8, the version in 8..10, the file number in 10..18, and the checksum in the rest.
    if header[..8] != MAGIC {
        return Err(JournalError::Magic { got: header[..8].to_vec() });
    }
    let version = u16::from_le_bytes([header[8], header[9]]);
    if version != VERSION {
        return Err(JournalError::Version { known: VERSION, got: version });
    }
    let chain = checksum(0, &[&header[..18]]);
    if chain.to_le_bytes() != header[18..] {
        return Err(JournalError::Header);
    }
    let file = header[10..18].try_into().map(u64::from_le_bytes).expect("the slice has eight bytes");
    Ok(Header { file, chain })
}

/// An intact frame.
struct Frame {
    record: Record<'static>,
    /// The frame's checksum, from which the next one continues.
    chain: u32,
    /// The frame's size, including its header.
    bytes: usize,
}

/// Decodes the frame at the start of `input`. `None` at the end of the journal.
fn decode_frame(input: &[u8], previous_chain: u32) -> Result<Option<Frame>, FrameError> {
    // A frame header of zeros marks the end. The rest is preallocated space, and must be zero too.
    if input.iter().take(FRAME_HEADER_BYTES).all(|byte| *byte == 0) {
        return if input.iter().all(|byte| *byte == 0) { Ok(None) } else { Err(FrameError::NotEmpty) };
    }

    let torn = |expected| FrameError::Torn { expected, got: input.len() };
    let Some((frame_header, rest)) = input.split_first_chunk::<FRAME_HEADER_BYTES>() else {
        return Err(torn(FRAME_HEADER_BYTES));
    };
    let length =
        u32::from_le_bytes([frame_header[0], frame_header[1], frame_header[2], frame_header[3]]) as usize;
    if length > MAX_FRAME_BYTES {
        return Err(FrameError::TooLong { bytes: length });
    }

    let bytes = FRAME_HEADER_BYTES + length;
    let body = rest.get(..length).ok_or_else(|| torn(bytes))?;
    // The checksum covers the length and the body.
    let chain = checksum(previous_chain, &[&frame_header[..4], body]);
    if chain.to_le_bytes() != frame_header[4..] {
        return Err(FrameError::Checksum);
    }
    let record = bytes::read(body).map_err(FrameError::Unreadable)?;
    Ok(Some(Frame { record, chain, bytes }))
}

/// Describes where replay stopped, for an error message.
fn describe_end(cut: Option<&Truncation>) -> String {
    cut.map_or_else(|| "end of file".to_owned(), |cut| format!("{:?} at byte {}", cut.reason, cut.at_byte))
}

#[cfg(test)]
#[path = "replay_test.rs"]
mod tests;
