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
//! Start with `PROTOCOL.md`, which has the messages and the invariants. Then read [`budget`] and [`window`]
//! (definitions), [`quota_state`] (the replicated state machine), [`wallet`] (a node's leases), [`capacity`] (who goes
//! first at a provider's limit), `response` (how much to reserve), [`journal`] (a node's write-ahead log) and [`wire`]
//! (versioned encodings).
//!
//! # Terms
//!
//! | term | meaning |
//! | --- | --- |
//! | budget | a limit on one unit per window, with a selector and the dimensions that divide it into buckets |
//! | bucket | a budget's counter for one key in one window |
//! | lease | the part of a bucket that one session may spend; its totals (granted, settled, overrun, returned) only grow |
//! | quota state | the replicated state machine of budgets, buckets and leases: [`QuotaState`] |
//! | leader | the Raft leader, which applies a wallet's batches to the quota state and responds to them |
//! | session | one run of a node's process, which owns its leases; unrelated to a client's or an operator's session |
//! | wallet | all leases of a node |
//! | local bucket | a node's leases for one bucket |
//! | reservation | the amount held for a running request; it may grow with the response, and is settled, released or forfeited |
//! | allowance | what a node may spend without a lease: nothing for a strict budget, `per_node` for a bounded one |
//! | overrun | spend without a lease: by bounded and shadow budgets, or by a response that exceeds its reservation |
//! | job | the reservation for a provider's batch or background response; the quota state keeps it, so any node can settle it |
//! | recall | the leader's request that a node return the part of a lease that it does not need |
//! | settlement | a request's actual usage, which replaces its reservation |
//! | row | the sum of settlements for one consumer, model, backend and hour |
//! | ledger | the usage history: all rows |
//! | forfeit | the balance of a closed session's leases, which counts as spent |

pub mod budget;
pub mod capacity;
pub mod clock_check;
pub mod fault;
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
#[cfg(test)]
mod test_rng;
pub mod time;
pub mod unit;
pub mod usage;
pub mod wallet;
pub mod window;
pub mod wire;

pub use quota_state::rows::{Row, RowKey, Rows};
pub use quota_state::{QuotaState, command::Command, outcome::Outcome};
pub use usage::{Certainty, Usage};
