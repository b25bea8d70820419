//! Commands of the replicated quota state. Each comes from an operator, a node or the clock.
//!
//! A *calendar* is the list of a budget's upcoming window boundaries, such as the first of each month. A *data format*
//! is the version of the replicated data, and a command may be used only once the cluster has the format that
//! introduced it.

use serde::{Deserialize, Serialize};

use super::jobs::JobCommand;
use super::regions::RegionCommand;
use super::rows::{Change, Row, RowKey};
use crate::budget::{BucketName, Budget, BudgetId};
use crate::overrides::Definition;
use crate::time::Timestamp;
use crate::unit::Amount;
use crate::window::Fixed;

/// A node's ID in the cluster. IDs are never reused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeId(pub u64);

/// Identifies one run of a node's process. The quota state assigns it, and every lease belongs to a session.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SessionId(pub u32);

impl SessionId {
    /// Stands for the session of a node that has not reached a leader since it started. It is never assigned.
    pub const PENDING: Self = Self(0);
}

/// Identifies a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LeaseId {
    /// The lease's index in the quota state's table. Indexes are reused.
    pub index: u32,
    /// Distinguishes the lease from earlier leases with the same index.
    pub generation: u32,
}

/// One entry of the replicated log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Creates a budget, or updates the one with the same name. Its unit, `per` and kind of window cannot change. It
    /// keeps its overrides, which are the limits of single buckets.
    SetBudget(Box<Budget>),
    /// Deletes a budget. Its leases end as they are returned, and its history is kept.
    DeleteBudget {
        /// The budget's name.
        name: String,
    },
    /// Appends window boundaries to a calendar that is running out.
    ExtendCalendar {
        /// The budget's name.
        name: String,
        /// Ascending, and later than the known boundaries.
        boundaries: Vec<Timestamp>,
    },
    /// Opens a session for a node process that has started. Repeating the command returns the same session. The node's
    /// earlier sessions can still settle but get no more grants.
    OpenSession {
        /// The node.
        node: NodeId,
        /// Identifies the process. Must be greater than all earlier incarnations of the node.
        incarnation: u64,
    },
    /// Batches from any number of nodes.
    Batches(Vec<Batch>),
    /// Closes a session. The balance of its leases is forfeited, which counts it as spent.
    CloseSession {
        /// The session.
        session: SessionId,
    },
    /// Forfeits the leases of a node that is gone for good. If the node does return, its next process is told about the
    /// closed sessions, so that it can still report the rows in their journals.
    ForgetNode {
        /// The node.
        node: NodeId,
    },
    /// Applies an operator's credits to buckets and corrections to rows. Recorded usage is not overwritten.
    Adjust(Box<Adjustment>),
    /// Advances time: closes windows, stops waiting for unresponsive sessions and rolls up old rows.
    Tick,
    /// A command for regional groups and reserves. Since data format 3.
    Region(Box<RegionCommand>),
    /// A command for a job. Since data format 6.
    Job(Box<JobCommand>),
    /// Like `SetBudget`, but also replaces the budget's overrides. Since data format 7.
    Define(Box<Definition>),
    /// Forfeits the leases of a node that has been absent for long. Unlike `ForgetNode`, this is undone if the node
    /// returns. Since data format 9.
    WriteOff {
        /// The node.
        node: NodeId,
    },
    /// Stops counting forfeited amounts as spent, at an operator's request. Since data format 9.
    ReturnForfeits {
        /// The budget, or `None` for all budgets.
        budget: Option<BudgetId>,
    },
    /// Sets cluster time back to this command's stamp, at an operator's request. Since data format 9.
    Rewind {
        /// The window boundaries at that time, for each period and time zone that budgets use.
        calendars: Vec<Fixed>,
    },
    /// Returns the concurrency slots of a node that seems to be dead. Since data format 9.
    ReleaseSlots {
        /// The node.
        node: NodeId,
    },
}

/// One report from a session. A batch is applied once; repeating its sequence number returns the same response.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    /// The sender.
    pub session: SessionId,
    /// Starts at 1 and increases by one with each batch.
    pub sequence: u64,
    /// Lease updates and requests.
    pub items: Vec<Item>,
    /// Usage of the requests that finished since the last batch, summed by row.
    pub rows: Vec<(RowKey, Row)>,
}

/// A node's update for one lease. `settled`, `overrun` and `returned` are totals since the lease began, so repeating
/// them has no effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Item {
    /// The lease.
    pub target: Target,
    /// The additional amount that the node would like.
    pub want: Amount,
    /// The smallest grant that unblocks a waiting request, or 0 if none is waiting. For a share, its smallest useful
    /// size.
    pub need: Amount,
    /// Spent from the lease.
    pub settled: Amount,
    /// Spent beyond the lease. Shadow budgets, which only count, and bounded budgets, which allow some overspend, do
    /// this by design. It also happens if a response costs more than could be reserved.
    pub overrun: Amount,
    /// Returned unspent.
    pub returned: Amount,
    /// The part of the lease that is now neither spent nor reserved. `idle + need` is the size of the waiting request,
    /// which tells a request that can never fit into the bucket from one that only has to wait.
    pub idle: Amount,
    /// Whether the lease stays open.
    pub keep: Keep,
}

/// The lease that an item refers to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Target {
    /// A new lease on this bucket in the current window. With [`Keep::Close`], the item only records spend without a
    /// lease; the new lease ends immediately and the session's other leases are not affected.
    Current(BucketName),
    /// A new lease in the next window, so that the start of that window costs no round trip.
    Next(BucketName),
    /// An existing lease.
    Lease(LeaseId),
    /// An existing lease that is a share, becomes one, or stops being one. Since data format 4.
    Share {
        /// The lease.
        lease: LeaseId,
        /// The size that the holder needs. 0 ends the share, and the item then works as for an ordinary lease.
        wanted: Amount,
        /// What the holder has refilled by itself since its last item. It is added to the lease.
        refilled: Amount,
    },
    /// A new share in a specific window, which has begun or begins within a few seconds. One-second windows are too
    /// short for a round trip, so nodes ask for them ahead of time. Since data format 4.
    Ahead {
        /// The bucket.
        bucket: BucketName,
        /// The start of the window.
        start: Timestamp,
        /// The size that the holder needs.
        wanted: Amount,
    },
}

impl Target {
    /// The lease, unless the item asks for a new one.
    pub const fn lease(&self) -> Option<LeaseId> {
        match self {
            Self::Lease(lease) | Self::Share { lease, .. } => Some(*lease),
            Self::Current(_) | Self::Next(_) | Self::Ahead { .. } => None,
        }
    }

    /// The size of the share that the item asks for, or 0 for an ordinary lease.
    pub const fn wanted(&self) -> Amount {
        match self {
            Self::Share { wanted, .. } | Self::Ahead { wanted, .. } => *wanted,
            Self::Current(_) | Self::Next(_) | Self::Lease(_) => 0,
        }
    }

    /// What the holder has refilled by itself since its last item.
    pub const fn refilled(&self) -> Amount {
        if let Self::Share { refilled, .. } = self { *refilled } else { 0 }
    }
}

/// Whether a node keeps a lease open.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Keep {
    /// The lease stays open.
    #[default]
    Open,
    /// The totals are final. The remainder is returned and nothing is granted.
    Close,
    /// The lease stays open, and the item asks only for what requests are waiting for. The node returns unasked what
    /// they do not use, so the grant can count as spent at once. Since data format 9.
    Exact {
        /// How long the requests would wait for a rolling bucket to refill.
        patience_ms: u64,
    },
}

/// An operator's adjustment to buckets and rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Adjustment {
    /// An idempotency key chosen by the client. Each ID is applied once.
    pub id: String,
    /// The operator's name.
    pub by: String,
    /// The reason for the adjustment.
    pub reason: String,
    /// Changes to bucket balances.
    pub buckets: Vec<BucketAdjustment>,
    /// Corrections to usage rows.
    pub rows: Vec<(RowKey, Change)>,
}

/// A change to one bucket's balance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketAdjustment {
    /// The bucket.
    pub bucket: BucketName,
    /// The start of the window. `None` means the current window.
    pub window: Option<Timestamp>,
    /// Positive for a credit, negative for a debit.
    pub amount: i64,
}
