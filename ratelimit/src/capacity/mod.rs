//! Provider capacity: the order in which requests get what a provider account or a pool of model servers can take.
//!
//! ```text
//!  request ─▶ Queue ─ by priority, then least service ─▶ Admission ─▶ provider ─ usage, headers, 429 ─▶ Queue
//!              │  ▲ Report: who waits, who was served          │ charges
//!              ▼  │                                            ▼
//!          other nodes                                      Balance ◀─ Draw ─ leases on a rolling budget
//! ```
//!
//! The limit is an ordinary rolling budget in the quota state, and nodes lease from it. Its unit is a microsecond of
//! the provider's rate, so a limit that nodes learn needs no change of the budget. A request is charged to its node's
//! balance when it is admitted, and the node then repays the balance from its leases. A request therefore waits for a
//! lease only if the node's debt is too large, and one that ranks ahead of others may cause a larger debt.
//!
//! Reports decide only who gets the capacity. If they are lost, the limit still holds.
//!
//! # Terms
//!
//! | term | meaning |
//! | --- | --- |
//! | meter | something that a provider limits per minute, such as requests or input tokens |
//! | cost | the time in which the provider's limit refills what a request counts, in milliseconds |
//! | debt | the cost that a node has admitted, but not yet paid from its leases |
//! | overdraft | the debt up to which a request is still admitted |
//! | draw | a payment from the node's leases that repays its debt |
//! | slot | the right to run one request, where concurrency is limited |
//! | flow | the requests of one class and owner |
//! | service | the tokens that a flow has recently received |

mod balance;
mod counting;
mod lines;
mod peers;
mod provider;
mod queue;
mod service;
mod unreachable;
mod volume;

use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub use balance::{Draw, DrawResult};
pub use counting::{Counting, Ending, Meter, Size};
pub use peers::Report;
pub use provider::RateLimitStatus;
pub use queue::{Admission, Event, Obstacle, Queue, Status, Supply};

use crate::budget::{Budget, Enforcement, OnExhausted};
use crate::selector::{BudgetSelector, Dimension};
use crate::unit::{Amount, Unit};
use crate::window::{Rolling, Window};

const MINUTE_MS: u64 = 60_000;
/// Providers check requests over intervals as short as a second, so they are paced more evenly than tokens.
const REQUEST_BURST_MS: u64 = 2_000;
/// The unit of the rate budgets is a microsecond of the provider's rate.
const UNITS_PER_MS: Amount = 1_000;

/// How one queue is limited and shared.
#[derive(Clone, Debug, PartialEq)]
pub struct Settings {
    /// The declared limit of each [`Meter`] per minute.
    pub per_minute: [Option<u64>; Meter::ALL.len()],
    /// The max requests in flight.
    pub concurrency: Option<u64>,
    /// The burst size: the tokens that the provider's limit refills in this time may be sent at once.
    pub burst_ms: u64,
    /// The max size of the requests that wait on one node.
    pub max_bytes: usize,
    /// The classes, which flows refer to by index. There is at least one.
    pub classes: Vec<Class>,
}

/// How the requests of a class are treated.
#[derive(Clone, Debug, PartialEq)]
pub struct Class {
    /// The name in logs and metrics.
    pub name: Arc<str>,
    /// Requests with a higher priority go first.
    pub priority: i32,
    /// The weight of each of its flows.
    pub weight: u32,
    /// The fraction of all service that the class gets whatever its priority.
    pub min_share: f64,
}

/// The requests that share one service counter.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Flow {
    /// The index of the class.
    pub class: usize,
    /// The team, or whoever else the capacity is shared by.
    pub owner: Arc<str>,
}

/// A request that asks for capacity.
#[derive(Clone, Debug)]
pub struct Request {
    /// The flow that the request belongs to.
    pub flow: Flow,
    /// The request's priority, which is at most the priority of its class.
    pub priority: i32,
    /// How the request's backend counts tokens.
    pub counting: Counting,
    /// What is known about the request's tokens.
    pub size: Size,
    /// The memory that the request takes while it waits.
    pub bytes: usize,
}

/// Identifies a waiting request. Later requests have higher tickets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket(u64);

/// The budgets in the quota state that enforce a capacity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// Has one bucket per queue.
    Requests,
    /// Has one bucket per queue and token meter.
    Tokens,
    /// Has one bucket per queue. A request holds one unit until it ends.
    Slots,
}

impl Source {
    /// All sources.
    pub const ALL: [Self; 3] = [Self::Requests, Self::Tokens, Self::Slots];

    /// The name of the budget for the capacity with this name.
    pub fn budget_name(self, capacity: &str) -> String {
        let suffix = match self {
            Self::Requests => "requests",
            Self::Tokens => "tokens",
            Self::Slots => "slots",
        };
        format!("Capacity/{capacity}/{suffix}")
    }

    /// The budget. `None` if the capacity has no such limit.
    pub fn budget(self, capacity: &str, settings: &Settings) -> Option<Budget> {
        let (limit, burst) = match self {
            Self::Requests => (MINUTE_MS * UNITS_PER_MS, REQUEST_BURST_MS * UNITS_PER_MS),
            Self::Tokens => (MINUTE_MS * UNITS_PER_MS, settings.burst_ms * UNITS_PER_MS),
            // The refill only recovers the slots of a crashed node.
            Self::Slots => (settings.concurrency?, settings.concurrency?),
        };
        Some(Budget {
            name: self.budget_name(capacity),
            covers: BudgetSelector::default(),
            per: vec![Dimension::Capacity],
            unit: if self == Self::Slots { Unit::Requests } else { Unit::TotalTokens },
            limit,
            window: Window::Rolling(Rolling { period_ms: MINUTE_MS, burst }),
            enforcement: Enforcement::Strict,
            on_exhausted: OnExhausted::Refuse,
        })
    }
}

impl Settings {
    /// The class of a flow. A flow from another version of the configuration gets the last class.
    pub fn class(&self, flow: &Flow) -> &Class {
        &self.classes[flow.class.min(self.classes.len() - 1)]
    }

    fn burst_ms(&self, meter: Meter) -> u64 {
        if meter == Meter::Requests { REQUEST_BURST_MS } else { self.burst_ms }
    }

    /// Whether the limits are learned from the provider.
    pub fn is_learned(&self) -> bool {
        self.concurrency.is_none() && self.per_minute.iter().all(Option::is_none)
    }
}

/// Converts a count to a float.
#[expect(clippy::cast_precision_loss, reason = "the result is an estimate")]
const fn real(number: u64) -> f64 {
    number as f64
}

/// Rounds a float up to a count.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the cast saturates")]
const fn whole(number: f64) -> u64 {
    number.ceil() as u64
}

#[cfg(test)]
mod queue_test;
