//! The parts of the ledger outside the replicated state: files, queries, exports, backups and notifications.
//!
//! ```text
//!  state ─▶ archiver ─▶ segment ─▶ directory ─┬▶ other nodes
//!    │                                        ├▶ export      a directory, or S3
//!    ├────────────────────────────────────────┼▶ backup      a directory, or S3
//!    ├────────────────────────────────────────┴▶ query       usage and cost
//!    └────▶ survey ─▶ warn                                   forecasts, webhooks
//! ```
//!
//! This crate uses blocking calls on dedicated threads. Client requests never wait for it.

pub mod archiver;
pub mod backup;
pub mod cluster;
pub mod counters;
pub mod directory;
pub mod erased_names;
mod executor;
pub mod exhausted;
pub mod export;
mod low_priority;
pub mod query;
mod rollup;
pub mod segment;
pub mod spikes;
pub mod spreadsheet;
pub mod survey;
mod verify;
pub mod warn;
pub mod webhook;
