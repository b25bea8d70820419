//! A node's write-ahead log of reservations and settlements. After a restart, it lets the node report exactly what it
//! spent. This module only encodes and decodes; the caller owns the files and flushes them.
//!
//! ```text
//! wallet ─ records ─▶ Writer ─ bytes ─▶ file …crash… file ─▶ replay ─▶ settle_previous_session ─▶ batches
//! ```
//!
//! # What is recorded
//!
//! | event | [`Record`] |
//! | --- | --- |
//! | A request reserves an amount, and more if its response grows | `Reserved`, `Extended` |
//! | The request ends. Its usage is a row for the ledger | `Settled` |
//! | A bucket gets its first lease | `Leased` |
//! | The node reports rows to the quota state, in a numbered message called a *batch* | `Sent` |
//! | A new file begins with a copy of the state so far | `Checkpoint` |
//!
//! After a restart, the rows that are still to report are the settled rows minus the sent rows.
//!
//! # Rules for the caller
//!
//! A *write* survives a killed process, and a *flush* also survives a power loss. Records may be buffered, in order.
//! Threads may write in any order that follows these rules:
//!
//! 1. **Record before acting.**
//!    - Write `Reserved` and `Extended` before the request's bytes go upstream.
//!    - Give `Settled` its position in the journal before `PendingSettlement::record` hands the row to the wallet.
//!    - Look up which lease or bucket a record charges only when writing the record. A bucket's first lease can arrive
//!      while a request settles, and after `Leased` the amount must name the lease.
//! 2. **Flush `Sent`, with all rows of its batch, before the batch leaves the node.** The quota state then never
//!    receives anything that a restart forgets.
//! 3. **One file belongs to one node session.** A new file has a greater number than the previous one, starts with a
//!    checkpoint, and takes over once that is flushed. The same holds for the first file of a session that replaces a
//!    lost one (see `JournalState::resumed`).
//! 4. **After a restart, flush the old file before sending the batches from [`settle_previous_session`].** A second
//!    restart then reads the same contents.
//! 5. **Write no other record between `WalletReservation::spend` and its `Settled`.** `spend` frees the unused part of
//!    the reservation. If another request or a batch took that part first, a restart would charge it twice.

pub mod frame;
pub mod record;
pub mod replay;
pub mod settle;
pub mod state;
mod sums;

pub use frame::{TooLong, Writer};
pub use record::{
    BootId, CheckpointEntry, FundingSource, Intent, OpenReservation, Opened, Portion, Record, Spent,
};
pub use replay::{JournalError, Replayed, Truncation, replay};
pub use settle::{PendingClose, WrongSession, settle_previous_session, unreported_rows};
pub use state::{JournalState, LastBatch, RecordOrderError};
