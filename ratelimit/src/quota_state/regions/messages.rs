//! Messages between the global quota state and regional quota states. Since data format 3, the logs of both quota
//! states store them. See `regions` for the terms.
//!
//! A group sends *reports* and receives *notices*. It *claims* an advance by reporting that it took it.
//!
//! A group is identified by a session ID. A *data format* is the version of the replicated data, and a message may be
//! used only once the cluster has the format that introduced it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Rules;
use crate::budget::{BucketName, Budget, BudgetId, Key};
use crate::overrides::Definition;
use crate::quota_state::command::{Command, NodeId, SessionId};
use crate::quota_state::forfeits::Forfeit;
use crate::quota_state::rows::{Row, RowKey};
use crate::quota_state::shares::{Share, ShareDemand};
use crate::time::{Span, Timestamp};
use crate::unit::Amount;

/// By region name, the amount of each of a budget's buckets that only that region may spend.
pub type RegionReserves = BTreeMap<String, Amount>;

/// A command for regional groups and reserves. All of them are idempotent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RegionCommand {
    /// Replaces a budget's reserves.
    Reserve {
        /// The budget's name.
        name: String,
        /// The complete set of reserves.
        reserved: RegionReserves,
    },
    /// Creates a group for a region, unless it has one.
    CreateGroup {
        /// The region's name.
        region: String,
        /// The node that bootstraps the group's log.
        first_voter: NodeId,
    },
    /// Tells a group to return its balance and shut down.
    Close {
        /// The group.
        group: SessionId,
    },
    /// Abandons a group that will never report again. Its leases count as spent, and its advances stay withheld for the
    /// windows that its grant permit covers.
    GiveUp {
        /// The group.
        group: SessionId,
    },
    /// Frees the advances of an abandoned group, at an operator's request.
    Release {
        /// The group.
        group: SessionId,
    },
    /// Applies a group's report.
    Report {
        /// The group.
        group: SessionId,
        /// The group's current voters.
        voters: Vec<NodeId>,
        /// The report.
        report: Report,
    },
    /// Applies notices to a regional quota state, and drafts the next report if one is due. The first such command
    /// makes an empty quota state regional.
    ApplyNotices(Notices),
    /// Sets the cluster's regional settings. The first such command also switches on the behavior that data format 4
    /// introduced. Since data format 4.
    Configure(Rules),
    /// Records which node batches an abandoned group had applied, so that the usage in later batches can be recovered
    /// from the nodes' journals. If several voters send a list, the first one counts. Since data format 4.
    ListSessions {
        /// The group.
        group: SessionId,
        /// The voter whose log this is.
        by: NodeId,
        /// The sequence number of each open session's last batch. Empty if the voter's log is out of date.
        sessions: BTreeMap<SessionId, u64>,
    },
    /// Adds rows that an ended group never reported. Since data format 4.
    RecoverRows {
        /// The group.
        group: SessionId,
        /// The session whose journal has the rows, or `None` for the group's log.
        source: Option<SessionId>,
        /// The rows of a source are sent in chunks, numbered from 0. Each chunk is applied once.
        chunk: u32,
        /// The rows.
        rows: Vec<(RowKey, Row)>,
    },
    /// Undoes forfeits that a group has reported, because their node has returned. Since data format 9.
    RestoreForfeits {
        /// The group.
        group: SessionId,
        /// The sequence number of the report that follows in the same log entry. The command has an effect only if that
        /// report is the next one.
        report: u64,
        /// The forfeits.
        forfeits: Vec<RestoredForfeit>,
    },
    /// Like `Report`, for one that is sent before the previous one is confirmed. It is rejected if it arrives first.
    /// Since data format 10.
    FollowUp {
        /// The group.
        group: SessionId,
        /// The group's current voters.
        voters: Vec<NodeId>,
        /// The report.
        report: Report,
    },
    /// Closes a pair that has lost a member, and lets the other finish from its own log. Only the first member that
    /// asks may do so. Since data format 10.
    Seal {
        /// The group.
        group: SessionId,
        /// The member that is left.
        by: NodeId,
    },
}

/// A forfeit in one bucket that a group has undone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoredForfeit {
    pub(super) bucket: BucketName,
    /// The start of the bucket's window.
    pub(super) start: Timestamp,
    pub(super) forfeit: Forfeit,
}

/// A group's changes since its last report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// Increases by one with each report.
    pub sequence: u64,
    /// The number of notices that the group has applied.
    pub(super) notices_applied: u64,
    pub(super) deltas: Vec<BucketDelta>,
    pub(super) rows: Vec<(RowKey, Row)>,
    /// No bucket delta was deferred to the next report.
    pub(super) is_complete: bool,
    /// The final report: the group holds nothing and will grant nothing more.
    pub(super) is_last: bool,
}

/// The changes to one bucket since the last report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct BucketDelta {
    pub(super) bucket: BucketName,
    pub(super) window: Span,
    /// The advance that was taken. Only set in a bucket's first delta.
    pub(super) claim: Option<Amount>,
    /// The amount of a rolling bucket that the group or its nodes refilled on their own.
    pub(super) refilled: Amount,
    /// Spend within the group's lease.
    pub(super) settled: Amount,
    /// The part of `settled` that is the balance of lost nodes' leases, which counts as spent.
    pub(super) forfeited: Amount,
    /// Spend beyond the group's lease.
    pub(super) overrun: Amount,
    /// The amount that the group gives back unspent.
    pub(super) returned: Amount,
    /// The amount that the group holds and has not leased to a node.
    pub(super) idle: Amount,
    /// Whether nodes requested a grant recently. If so, a recall takes only part of the balance.
    pub(super) is_in_use: bool,
    pub(super) request: BucketRequest,
}

/// A group's request concerning one bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum BucketRequest {
    /// The group only reports its changes.
    Nothing,
    /// Asks for more. `want` is what the group would like to have in stock. `need` is what all its waiting requests
    /// lack, and `min_need` is the least that lets one of them start.
    More { want: Amount, need: Amount, min_need: Amount },
    /// What an unused bucket lacks of a full advance, which it needs before the group can close it. It is granted in
    /// full or not at all.
    TopUp(Amount),
    /// The group has closed the bucket, so its lease ends.
    Close,
    /// Asks for a share. `demand` is the sum of what the group's nodes want as shares, and `need` is what their other
    /// requests are waiting for. Since data format 4.
    Share { demand: ShareDemand, need: Amount },
    /// Like `More`, for a bucket that the group keeps a stock of. Since data format 10.
    Stock { want: Amount, need: Amount, min_need: Amount, stock: StockRequest },
}

/// The state of a group's stock of one bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StockRequest {
    /// What the stock lacks.
    pub(super) missing: Amount,
    /// The largest reservation that the region's requests have needed.
    pub(super) reservation: Amount,
    /// The part of a rolling bucket's lease that the group gives up if it loses contact.
    pub(super) expiring: Amount,
}

/// A consecutive range of notices.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notices {
    /// The number of notices before this range.
    pub(super) after: u64,
    /// The notices, in order.
    pub notices: Vec<Notice>,
    /// Whether the global quota state had no further notices.
    pub(super) is_complete: bool,
}

/// A message from the global quota state to a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notice(pub(super) NoticeKind);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum NoticeKind {
    /// The pending report was applied. The notices that it caused follow.
    ReportApplied { at: Timestamp },
    /// A budget was created or updated, or deleted if `budget` is `None`.
    Terms { id: BudgetId, budget: Option<Box<Budget>>, advance: Advance },
    /// Renews the group's grant permit: advances apply to windows that begin before `until`.
    GrantPermit { until: Timestamp },
    /// Grants more of a bucket and updates its availability. `covered` is reported overrun that the bucket has now paid
    /// for.
    Lent { bucket: BucketName, window: Span, granted: Amount, covered: Amount, availability: Availability },
    /// Asks the group to return its balance, except for `keep`, the remainder of the region's reserve.
    Recall { bucket: BucketName, window: Span, urgency: Urgency, keep: Amount },
    /// Tells the group to return its balance and shut down.
    Close,
    /// The cluster's regional settings. Since data format 4.
    Rules(Rules),
    /// The group's share of a bucket. Since data format 4.
    Share { bucket: BucketName, window: Span, share: Share },
    /// Like `Terms`, for a budget that has overrides. Since data format 7.
    Defined { id: BudgetId, definition: Box<Definition>, advance: Advance },
    /// The group keeps a stock from now on, and may have several reports in flight. Since data format 10.
    KeepStock,
    /// By key, the most that the group may take from each bucket with a lower override. It precedes the budget's
    /// terms. Since data format 10.
    OverrideAdvances { id: BudgetId, amounts: BTreeMap<Key, Amount> },
}

/// The amount that a group may spend from any bucket of a budget without asking the global quota state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Advance {
    pub(super) amount: Amount,
    /// The part of a rolling budget's limit at which the group refills while it is disconnected.
    pub(super) rate: Amount,
}

/// How much more of a bucket a group could get. This lets the group deny a request without asking.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Availability {
    /// Available on request or through a recall.
    pub(super) soon: Amount,
    /// Available if all other holders returned everything.
    pub(super) at_best: Amount,
    /// Held by sessions that have stopped responding.
    pub(super) silent: Amount,
    /// The bucket's capacity.
    pub(super) capacity: Amount,
    /// The total that the group had returned when this availability was computed. The group adds what it has returned
    /// since then to `at_best`.
    pub(super) returned: Amount,
}

/// The reason for a recall from a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::quota_state) enum Urgency {
    /// Nothing has to be returned. The group only has to open the bucket and claim its current advance, before a larger
    /// advance arrives for which the bucket has no room.
    None,
    /// Another region is running low. `even` is each region's part if the unleased amount were divided equally.
    Wanted { even: Amount },
    /// Requests are waiting elsewhere.
    Needed,
    /// Leases and advances exceed the bucket's balance.
    Owed,
}

impl BucketRequest {
    /// The part of the lease that the group gives up if it loses contact.
    pub(super) const fn expiring(self) -> Amount {
        if let Self::Stock { stock, .. } = self { stock.expiring } else { 0 }
    }
}

impl Notices {
    /// An empty range for a regional quota state that has applied `applied` notices.
    pub const fn none(applied: u64) -> Self {
        Self { after: applied, notices: Vec::new(), is_complete: true }
    }
}

impl From<RegionCommand> for Command {
    fn from(command: RegionCommand) -> Self {
        Self::Region(Box::new(command))
    }
}
