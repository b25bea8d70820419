//! Provider capacity: the order in which requests get what a provider account or a pool of model servers can take.
//!
//! ```text
//!  request ─▶ Queue ─ by priority, then least service ─▶ Admission ─▶ provider ─ usage, headers, 429 ─▶ Queue
//!              │  ▲ Report: who waits, who was served          │ charges
//!              ▼  │                                            ▼
//!          other nodes                                      Balance ◀─ Draw ─ leases on a rolling budget
//! ```
//!
//! A provider's limit is enforced by an ordinary rolling budget in the quota state, from which nodes lease. The budget
//! counts time instead of tokens: it refills one minute per minute, and a request costs the time in which the provider
//! refills its tokens. At 60,000 tokens per minute, 500 tokens cost 500 ms. If nodes learn a new limit from the
//! provider's responses, only the costs change, and the budget stays the same.
//!
//! A node admits a request first, and pays for it from its leases afterwards. A request waits for a lease only if
//! the node's unpaid cost is too large. One that ranks ahead of others is allowed a larger one, and so passes them.
//!
//! Nodes send each other reports about their queues. These decide only who gets the capacity. If they are lost, the
//! limit still holds.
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
//! | class | a configured group of requests with a priority, a weight and a minimum share |
//! | limit | one of the provider's rate limits: that of one backend, model and service tier |
//! | flow | the requests of one class and owner |
//! | service | the tokens that a flow has recently received |

mod balance;
mod callers;
mod counting;
mod lines;
mod peers;
mod provider;
mod queue;
mod service;
mod throttles;
mod unreachable;
mod volume;

use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub use balance::{Draw, DrawResult};
pub use counting::{Counting, Ending, Meter, Size};
pub use peers::Report;
pub use provider::RateLimitStatus;
pub use queue::{Admission, Dismissal, Event, Obstacle, Queue, Status, Supply};
pub use throttles::{LimitId, Throttle};

use crate::budget::{Budget, Enforcement, OnExhausted};
use crate::selector::{BudgetSelector, Dimension};
use crate::time::NodeTime;
use crate::unit::{Amount, Unit};
use crate::window::{Rolling, Window};

const MINUTE_MS: u64 = 60_000;
/// The weight of the newest response in the averages of its duration.
/// Larger: one outlier changes the waits. Smaller: they follow a change late.
const DURATION_SMOOTHING: f64 = 0.1;
/// Callers can choose their owner, such as an end user, so the number of flows is bounded.
const MAX_FLOWS: usize = 4_096;
/// The burst of the request limit.
/// Larger: providers, which check rates over as little as a second, answer 429. Smaller: nodes lose some of the rate.
const REQUEST_BURST_MS: u64 = 2_000;
/// The request and token budgets count in microseconds.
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
    /// The weight of each of its flows. Among equal priorities, flows get tokens in proportion to their weights.
    pub weight: u32,
    /// The fraction of all service that the class gets whatever its priority.
    pub min_share: f64,
}

/// The requests of one class and owner. Capacity is shared fairly between flows.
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
    /// The provider's limit that the request counts toward.
    pub limit: LimitId,
    /// When the request may be sent.
    pub timing: Timing,
}

/// When a request may be sent. The durations count from when it enters the queue.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// When the request reached the gateway. A request that enters a queue again keeps its place.
    pub arrived_at: NodeTime,
    /// It is not sent before this time has passed, because the provider has just refused it.
    pub delay_ms: u64,
    /// How long it may wait.
    pub max_wait_ms: u64,
    /// When its caller gives up, if that is known.
    pub timeout_ms: Option<u64>,
    /// Whether the response is streamed, so that it only has to begin before the timeout.
    pub is_streamed: bool,
}

/// Identifies a waiting request. Requests that reached the gateway later have higher tickets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket {
    arrived_at: NodeTime,
    number: u64,
}

/// The budgets in the quota state that enforce a capacity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The budget for the request rate. It has one bucket per queue.
    Requests,
    /// The budget for the token rates. It has one bucket per queue and token meter.
    Tokens,
    /// The budget for concurrency. It has one bucket per queue, and a request holds one unit until it ends.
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

    /// The budget's definition. `None` for [`Source::Slots`] if concurrency is not limited. The rate budgets always
    /// exist, because their limits may be learned later.
    pub fn budget(self, capacity: &str, settings: &Settings) -> Option<Budget> {
        let (limit, burst) = match self {
            Self::Requests => (MINUTE_MS * UNITS_PER_MS, REQUEST_BURST_MS * UNITS_PER_MS),
            Self::Tokens => (MINUTE_MS * UNITS_PER_MS, settings.burst_ms * UNITS_PER_MS),
            // A slot is normally given back, not spent. The slots of a crashed node count as spent, and the rolling
            // window's refill recovers them.
            Self::Slots => (settings.concurrency?, settings.concurrency?),
        };
        Some(Budget {
            name: self.budget_name(capacity),
            covers: BudgetSelector::default(),
            per: vec![Dimension::Capacity],
            // There is no unit for time, so the rate budgets are labeled as tokens. Users never see these budgets.
            unit: if self == Self::Slots { Unit::Requests } else { Unit::TotalTokens },
            limit,
            window: Window::Rolling(Rolling { period_ms: MINUTE_MS, burst }),
            enforcement: Enforcement::Strict,
            on_exhausted: OnExhausted::Refuse,
        })
    }
}

impl Settings {
    /// The class of a flow. A node with another version of the configuration may report an index that is out of range.
    /// Such a flow gets the last class.
    pub fn class(&self, flow: &Flow) -> &Class {
        &self.classes[flow.class.min(self.classes.len() - 1)]
    }

    fn burst_ms(&self, meter: Meter) -> u64 {
        if meter == Meter::Requests { REQUEST_BURST_MS } else { self.burst_ms }
    }

    /// Whether the limits are learned from the provider's responses, which is the case if none is configured.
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
#[cfg(test)]
mod throttles_test;
#[cfg(test)]
mod waits_test;
