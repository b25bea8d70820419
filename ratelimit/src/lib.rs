//! Budgets, leases and usage accounting. This crate is pure: it has no clock, I/O, async code or randomness.
//!
//! ```text
//!            a node                                    the cluster
//!  request ──reserve──▶ Wallet ──Batch──▶ (Raft) ──▶ QuotaState::apply ──▶ BatchResponse ──▶ Wallet
//!     │                   │ leases                     │ buckets, leases, sessions
//!     └──settle / drop──▶ │ rows ─────────────────────▶│ rows: usage totals
//!                         ▼
//!                      journal: state for crash recovery
//! ```
//!
//! Start with `PROTOCOL.md`, which has the terms, the messages and the invariants. Then read [`budget`] and [`window`]
//! (definitions), [`quota_state`] (the replicated state machine), [`wallet`] (a node's leases), [`capacity`] (who goes
//! first at a provider's limit), `response` (how much to reserve), [`journal`] (a node's write-ahead log) and [`wire`]
//! (versioned encodings).

pub mod budget;
pub mod capacity;
pub mod clock_check;
pub mod fault;
pub mod home;
pub mod invalid;
pub mod journal;
pub mod key;
pub mod modalities;
pub mod money;
pub mod overrides;
pub mod price;
pub mod quota_state;
pub mod response;
pub mod searches;
pub mod selector;
pub mod spend_history;
mod stock;
#[cfg(test)]
mod test_rng;
pub mod time;
pub mod unit;
pub mod usage;
pub mod wallet;
pub mod window;
pub mod wire;

pub use quota_state::rows::{Row, RowKey, Rows, Savings};
pub use quota_state::{QuotaState, command::Command, outcome::Outcome};
pub use usage::{Certainty, Usage};
