//! The reasons for which a wallet refuses a reservation. A refusal is a normal result, not a failure.

use std::fmt;

use crate::budget::BudgetId;
use crate::unit::Amount;

/// A refused reservation. Nothing remains reserved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Refused {
    /// The index of the part that was refused.
    pub part: usize,
    /// The reason.
    pub reason: RefusalReason,
}

/// The reason that a reservation was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusalReason {
    /// There is no lease, or its balance is too low. Enqueue the request and wait.
    NeedsLease,
    /// Other requests hold the remainder, and some of it returns as they end. Also returned when a wait for it times
    /// out.
    Contended {
        /// The budget.
        budget: BudgetId,
    },
    /// The bucket is exhausted.
    Exhausted {
        /// The budget.
        budget: BudgetId,
        /// Nothing becomes available for this many milliseconds.
        until_ms: u64,
    },
    /// The request exceeds the bucket's capacity.
    TooLarge {
        /// The bucket's capacity.
        limit: Amount,
    },
    /// The ledger has no such bucket: the budget is unknown, or its calendar has run out.
    NoBucket {
        /// The budget.
        budget: BudgetId,
    },
    /// The ledger did not respond before the request's deadline, or for so long that the leases have expired. This says
    /// nothing about the budget's balance.
    Unreachable,
    /// This node is shutting down.
    Draining,
    /// Too many requests are waiting for this bucket.
    QueueFull {
        /// The queue limit.
        max: usize,
    },
}

impl RefusalReason {
    /// Whether asking the ledger may help.
    pub const fn needs_lease(self) -> bool {
        matches!(self, Self::NeedsLease)
    }
}

impl fmt::Display for RefusalReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NeedsLease => write!(f, "no lease with enough balance"),
            Self::Contended { budget } => write!(f, "the rest of budget {} is reserved", budget.0),
            Self::Exhausted { budget, until_ms } => {
                write!(f, "budget {} is exhausted for at least {until_ms} ms", budget.0)
            }
            Self::TooLarge { limit } => write!(f, "the request exceeds the bucket's capacity of {limit}"),
            Self::NoBucket { budget } => write!(f, "the ledger has no bucket for budget {}", budget.0),
            Self::Unreachable => write!(f, "the ledger did not respond in time"),
            Self::Draining => write!(f, "this node is shutting down"),
            Self::QueueFull { max } => write!(f, "{max} requests are already waiting for this bucket"),
        }
    }
}
