//! Results of quota state commands. A denial is a normal result, not a failure of the quota state.
//!
//! An item reports the lease's totals, and may state a *need*: the amount that a request is waiting for. A *data
//! format* is the version of the replicated data.

use serde::{Deserialize, Serialize};

use super::command::{LeaseId, SessionId};
use crate::budget::BudgetId;
use crate::time::{Span, Timestamp};
use crate::unit::Amount;

/// The result of a command, and the notifications that it causes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Applied {
    /// The result for the sender.
    pub outcome: Outcome,
    /// Hints for other sessions. A lost notification causes a delay but never an incorrect result.
    pub notifications: Vec<LeaseNotification>,
}

/// The result of a command.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The command succeeded.
    #[default]
    Done,
    /// A budget was created or updated.
    BudgetSet {
        /// The budget's ID.
        budget: BudgetId,
    },
    /// A session is open.
    SessionOpened {
        /// The session's ID.
        session: SessionId,
        /// The node's earlier sessions that were never closed. Their journals should be replayed.
        earlier: Vec<UnfinishedSession>,
    },
    /// One response per batch, in order.
    Answers(Vec<BatchResponse>),
    /// The command was rejected and changed nothing.
    Rejected(Rejected),
}

/// An earlier session that was not closed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnfinishedSession {
    /// The session.
    pub session: SessionId,
    /// The incarnation of the process that owned the session: a number that increases with each start of the node.
    pub incarnation: u64,
    /// The sequence number of the last applied batch.
    pub last_sequence: u64,
    /// The session's leases, as the quota state knows them.
    pub leases: Vec<LeaseRecord>,
}

/// The quota state's totals for a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseRecord {
    /// The lease.
    pub lease: LeaseId,
    /// Total granted.
    pub granted: Amount,
    /// Total reported as spent.
    pub settled: Amount,
    /// Total reported as spent beyond the lease.
    pub overrun: Amount,
    /// Total returned.
    pub returned: Amount,
}

/// The response to a batch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchResponse {
    /// The session that sent the batch.
    pub session: SessionId,
    /// The batch's sequence number.
    pub sequence: u64,
    /// When the batch was applied. Nodes learn cluster time from this.
    pub at: Timestamp,
    /// The result for the batch as a whole.
    pub verdict: BatchVerdict,
    /// One response per item, in order. Empty unless the batch was applied.
    pub items: Vec<ItemResponse>,
}

/// The result for a batch as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BatchVerdict {
    /// The batch was applied, now or earlier.
    Applied,
    /// The session never existed or is permanently closed because its node was declared gone. Open a new one.
    NoSession,
    /// The sequence number skips ahead, or is older than the last batch.
    OutOfSequence {
        /// The expected sequence number.
        expected: u64,
    },
    /// The batch has too many items or rows. Nothing was applied, but the sequence number is consumed.
    TooLarge,
}

/// The response to one item.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ItemResponse {
    /// The lease's current state.
    Lease(LeaseState),
    /// The lease has ended.
    Closed,
    /// The item was rejected and changed nothing.
    Rejected(Rejected),
}

/// The state of a lease, as reported to its holder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseState {
    /// The lease.
    pub lease: LeaseId,
    /// The lease's window.
    pub window: Span,
    /// Total granted.
    pub granted: Amount,
    /// The part of the reported overrun that the bucket was able to pay for. A bounded budget lets each node overspend
    /// by a fixed allowance, and this much of the allowance is available again.
    pub covered: Amount,
    /// The result of the grant request.
    pub verdict: Verdict,
    /// Other sessions are waiting, so the holder should return what it does not need now.
    pub recalled: bool,
    /// Less than a tenth of the bucket is unspent, so the holder should report spend promptly.
    pub scarce: bool,
}

/// The result of a grant request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// At least the need was granted, or nothing was needed.
    Granted,
    /// Other sessions hold the rest of the bucket. It is being recalled, so the request should wait.
    Wait,
    /// Running requests have reserved the rest of the bucket, so a recall would not help. Some of it returns as they
    /// end.
    Held,
    /// The bucket is exhausted, and nothing is available before `until`.
    Exhausted {
        /// The end of the window, or when enough has been refilled. Earlier if an unresponsive node holds enough and
        /// may return it.
        until: Timestamp,
    },
    /// The request exceeds the bucket's capacity.
    TooLarge {
        /// The bucket's capacity.
        limit: Amount,
    },
    /// The budget was deleted. Existing leases still settle, but nothing more is granted.
    NotKept,
    /// A regional quota state has nothing left and cannot reach the global quota state.
    Unreachable,
    /// The lease is a share. Since data format 4.
    Share {
        /// The most that the holder may keep. It may have been granted less so far.
        size: Amount,
    },
    /// The need of an exact lease was granted, and counts as spent. Since data format 9.
    Counted {
        /// When the grant may be used, because the bucket has refilled it by then.
        from: Timestamp,
    },
}

/// A hint from the quota state to a session about one of its leases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseNotification {
    /// The session to notify.
    pub session: SessionId,
    /// The lease.
    pub lease: LeaseId,
    /// What happened.
    pub reason: NotificationReason,
}

/// The reason for a lease notification.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NotificationReason {
    /// Other sessions are waiting, so the holder should return what it does not need now.
    Recalled,
    /// More is available, so the holder should discard its cached denial.
    Changed,
}

/// The reason that a command or item was rejected.
///
/// An item's rejection is stored in replicated state with the session's last response, so its text must not change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Rejected {
    /// No budget has this name or ID.
    #[error("the budget does not exist")]
    UnknownBudget,
    /// The lease does not exist or has ended.
    #[error("the lease does not exist or has ended")]
    UnknownLease,
    /// The session does not exist or is closed.
    #[error("the session does not exist or is closed")]
    UnknownSession,
    /// The node does not exist.
    #[error("the node does not exist")]
    UnknownNode,
    /// The lease belongs to another session.
    #[error("the lease belongs to another session")]
    NotYours,
    /// A total decreased or exceeds what was granted.
    #[error("the lease's {field:?} total is {got}, which violates its bound of {bound}")]
    Impossible {
        /// The offending total.
        field: Field,
        /// The bound that it violates.
        bound: Amount,
        /// The reported value.
        got: Amount,
    },
    /// A field is invalid.
    #[error("{field}: expected {expected}")]
    Invalid {
        /// The field name.
        field: String,
        /// The expected value.
        expected: String,
    },
    /// A collection is full.
    #[error("the limit of {max} {what} is reached")]
    Full {
        /// The collection's name.
        what: String,
        /// Its size limit.
        max: u64,
    },
    /// The budget's list of window boundaries does not cover this time.
    #[error("the budget has no window for this time")]
    NoWindow,
    /// The incarnation is not newer than the latest known one.
    #[error("the node has already started with incarnation {newest}")]
    OldIncarnation {
        /// The latest known incarnation.
        newest: u64,
    },
    /// A bucket cannot pay for a job. Since data format 6.
    #[error("a budget cannot pay for the job")]
    Unfunded {
        /// Which of the job's buckets cannot pay, as an index into the job's parts.
        portion: u32,
        /// Leases hold the missing amount. They have been recalled, so a retry may succeed.
        is_leased: bool,
    },
}

/// Names one of an item's totals.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Field {
    /// `settled`.
    Settled,
    /// `overrun`.
    Overrun,
    /// `returned`.
    Returned,
    /// The sum of `settled` and `returned`.
    SettledAndReturned,
}

impl Rejected {
    pub(crate) fn full(what: &str, max: usize) -> Self {
        Self::Full { what: what.to_owned(), max: max as u64 }
    }

    pub(crate) fn invalid(field: &str, expected: impl Into<String>) -> Self {
        Self::Invalid { field: field.to_owned(), expected: expected.into() }
    }
}
