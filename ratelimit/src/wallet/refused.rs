//! The reasons for which a wallet refuses a reservation. A refusal is a normal result, not a failure.

use crate::budget::BudgetId;
use crate::unit::Amount;

/// A refused reservation. Nothing remains reserved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Refused {
    /// The index of the portion that was refused.
    pub portion: usize,
    /// The reason.
    pub reason: RefusalReason,
}

/// The reason that a reservation was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RefusalReason {
    /// There is no lease, or its balance is too low. Enqueue the request and wait.
    #[error("no lease with enough balance")]
    NeedsLease,
    /// Other requests have reserved the rest of the budget. Some of it becomes available as they end. This is also the
    /// reason if a request times out while waiting for that.
    #[error("the rest of budget {} is reserved", .budget.0)]
    Contended {
        /// The budget.
        budget: BudgetId,
    },
    /// The bucket is exhausted.
    #[error("budget {} is exhausted for at least {until_ms} ms", .budget.0)]
    Exhausted {
        /// The budget.
        budget: BudgetId,
        /// Nothing becomes available for this many milliseconds.
        until_ms: u64,
    },
    /// The request exceeds the bucket's capacity.
    #[error("the request exceeds the bucket's capacity of {limit}")]
    TooLarge {
        /// The bucket's capacity.
        limit: Amount,
    },
    /// The quota state has no such bucket: the budget is unknown, or its calendar has run out.
    #[error("the ledger has no bucket for budget {}", .budget.0)]
    NoBucket {
        /// The budget.
        budget: BudgetId,
    },
    /// The leader did not respond before the request's deadline, or for so long that the leases have expired. This says
    /// nothing about the budget's balance.
    #[error("the ledger did not respond in time")]
    Unreachable,
    /// This node is shutting down.
    #[error("this node is shutting down")]
    Draining,
    /// Too many requests are waiting for this bucket.
    #[error("{max} requests are already waiting for this bucket")]
    QueueFull {
        /// The queue limit.
        max: usize,
    },
    /// The wallet has too many unreported rows. See [`Wallet::has_room_for`](super::Wallet::has_room_for).
    #[error("too much usage is waiting to be reported")]
    Backlog,
}

impl RefusalReason {
    /// Whether asking the leader may help.
    pub const fn needs_lease(self) -> bool {
        matches!(self, Self::NeedsLease)
    }
}
