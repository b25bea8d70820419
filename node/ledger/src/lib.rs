//! The ledger beyond the replicated state: its files, the queries over them, and what is told to others.
//!
//! ```text
//!  state ─▶ archiver ─▶ volume ─▶ folder ─┬▶ other nodes
//!    │                                    ├▶ export      a folder, or S3
//!    ├────────────────────────────────────┴▶ query       who spent what
//!    └────▶ survey ─▶ warn                               forecasts, webhooks
//!  requests ─▶ incidents                                 refused, cut, failed over
//! ```
//!
//! Everything here blocks, on threads of its own. No request waits for any of it.

pub mod archiver;
pub mod cluster;
pub mod export;
pub mod figures;
pub mod folder;
pub mod incidents;
pub mod outbound;
pub mod query;
mod rollup;
pub mod survey;
pub mod threads;
pub mod volume;
pub mod warn;
