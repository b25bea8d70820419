//! A node's write-ahead log of reservations and settlements. After a restart, it lets the node report exactly what it
//! spent. This module only encodes and decodes; the caller owns the files and flushes them.
//!
//! ```text
//! wallet ─ records ─▶ Writer ─ bytes ─▶ file …crash… file ─▶ replay ─▶ settle_previous_session ─▶ batches
//! ```
//!
//! Replay is only correct if the writer follows these rules:
//! 1. Write `Reserved` and `Extended` before bytes go upstream, and give `Settled` its position before
//!    `PendingSettlement::record`. Records may be buffered, in order. A write survives a killed process; a flush
//!    survives a power loss. Resolve a record's sources when writing it: the first lease may arrive between
//!    `WalletReservation::spend` and `Settled`, and an amount recorded under the bucket's name after `Leased` is
//!    misattributed.
//! 2. Flush `Sent` n, with all rows of batch n, before the batch leaves the node, so that the quota state never
//!    receives anything that a restart forgets. Unreported rows are the settled rows minus the sent rows, so threads
//!    may write in any order that follows rules 1 and 2.
//! 3. One file belongs to one session. A new file has a greater number than the previous one, starts with a
//!    checkpoint, and takes over once that is flushed. The same holds for the first file of a session that replaces
//!    a lost one (see `JournalState::resumed`).
//! 4. After a restart, flush the old file before sending the batches from `settle_previous_session`, so that a second
//!    restart reads the same contents.
//! 5. Write no other record between `WalletReservation::spend` and its `Settled`. Spending frees the unused amount, and
//!    a restart would charge it twice if another request or a batch had taken it.

pub mod frame;
pub mod record;
pub mod replay;
pub mod settle;
pub mod state;
mod sums;

pub use frame::{TooLong, Writer};
pub use record::{
    BootId, CheckpointEntry, FundingSource, Intent, OpenReservation, Opened, Part, Record, Spent,
};
pub use replay::{JournalError, Replayed, Truncation, replay};
pub use settle::{PendingClose, WrongSession, settle_previous_session, unreported_rows};
pub use state::{JournalState, LastBatch, RecordOrderError};
