//! What the world's ledger and a group's tell each other. Both logs keep these: since data format 3.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::budget::{BucketName, Budget, BudgetId};
use crate::ledger::command::{Command, NodeId, SessionId};
use crate::ledger::rows::{Row, RowKey};
use crate::time::{Span, Timestamp};
use crate::unit::Amount;

/// How much of each bucket of a budget is for one region alone, by the region's name.
pub type Reserved = BTreeMap<String, Amount>;

/// A command about regions. None does more when it is applied twice.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RegionCommand {
    /// Replaces a budget's reserves.
    Reserve {
        /// The budget's name.
        name: String,
        /// All of them.
        reserved: Reserved,
    },
    /// Gives a region a group, unless it has one.
    Found {
        /// Its name.
        region: String,
        /// The node that starts the group's log.
        founder: NodeId,
    },
    /// A group is to give everything back, and end.
    Close {
        /// Which one.
        group: SessionId,
    },
    /// A group will never report again: its leases count as spent, and its advances stay withheld as far as its mandate goes.
    GiveUp {
        /// Which one.
        group: SessionId,
    },
    /// An operator frees the advances of a group that was given up.
    Release {
        /// Which one.
        group: SessionId,
    },
    /// A group reports.
    Report {
        /// Which one.
        group: SessionId,
        /// The nodes that keep its log.
        voters: Vec<NodeId>,
        /// What it says.
        report: Report,
    },
    /// For a group's ledger: applies notices, and drafts the next report if one is due. The first one makes it a group's.
    Hear(Notices),
}

/// What changed in a group since its last report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// One more than the last one's.
    pub sequence: u64,
    /// How many notices the group has applied.
    pub(super) heard: u64,
    pub(super) news: Vec<News>,
    pub(super) rows: Vec<(RowKey, Row)>,
    /// No bucket's news were left for the next one.
    pub(super) is_whole: bool,
    /// The group has nothing any more, and lends nothing again.
    pub(super) is_last: bool,
}

/// What changed in one bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct News {
    pub(super) bucket: BucketName,
    pub(super) window: Span,
    /// The advance that was taken, in the first news of a bucket.
    pub(super) claim: Option<Amount>,
    pub(super) refilled: Amount,
    pub(super) settled: Amount,
    /// The part of `settled` that lost nodes may have spent.
    pub(super) forfeited: Amount,
    pub(super) overrun: Amount,
    pub(super) returned: Amount,
    /// What the group has and has not lent on.
    pub(super) idle: Amount,
    /// Whether its nodes asked for some lately: then a recall gets a part at most.
    pub(super) is_in_use: bool,
    pub(super) wish: Wish,
}

/// What a group asks of a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Wish {
    Nothing,
    /// Stock, and what waiting requests lack: all of them, and the one that lacks least.
    More {
        want: Amount,
        need: Amount,
        least: Amount,
    },
    /// What is missing of a whole advance, or nothing.
    TopUp(Amount),
    Close,
}

/// A run of notices.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notices {
    /// How many came before these.
    pub(super) after: u64,
    /// In their order.
    pub notices: Vec<Notice>,
    /// Whether the world had no more.
    pub(super) is_all: bool,
}

/// What the world tells a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notice(pub(super) Told);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Told {
    /// The report on its way was applied. What it led to follows.
    Taken {
        at: Timestamp,
    },
    /// A budget is new or changed; None: deleted.
    Terms {
        id: BudgetId,
        budget: Option<Box<Budget>>,
        advance: Advance,
    },
    Mandate {
        until: Timestamp,
    },
    Lent {
        bucket: BucketName,
        window: Span,
        granted: Amount,
        covered: Amount,
        outlook: Outlook,
    },
    /// Give back, but for what is left of the region's reserve.
    Recall {
        bucket: BucketName,
        window: Span,
        urgency: Urgency,
        keep: Amount,
    },
    Close,
}

/// See the module's words.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Advance {
    pub(super) amount: Amount,
    /// The group's part of a rolling budget's limit.
    pub(super) rate: Amount,
}

/// What else a group could get of a bucket, so that it can refuse without asking.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Outlook {
    /// By asking, or by a recall.
    pub(super) soon: Amount,
    /// If all came back that others hold.
    pub(super) at_best: Amount,
    /// What those hold who are silent.
    pub(super) silent: Amount,
    /// The most that the bucket ever has.
    pub(super) most: Amount,
    /// How much the group had given back by then, in all.
    pub(super) returned: Amount,
}

/// Why something is recalled from a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::ledger) enum Urgency {
    /// It only has to claim the bucket.
    None,
    /// Another region runs low. Each would have so much if what is unlent were divided evenly.
    Wanted { even: Amount },
    /// Requests wait elsewhere.
    Needed,
    /// More is out than the bucket has.
    Owed,
}

impl Notices {
    /// The world has nothing new for a ledger that has `heard` so many.
    pub const fn none(heard: u64) -> Self {
        Self { after: heard, notices: Vec::new(), is_all: true }
    }
}

impl From<RegionCommand> for Command {
    fn from(command: RegionCommand) -> Self {
        Self::Region(Box::new(command))
    }
}
