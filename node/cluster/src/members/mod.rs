//! The membership controller, which selects the voters. It turns the leader's observations into at most one membership
//! change.
//!
//! ```text
//!  gossip ───────┐
//!  membership ───┼─▶ History::observe ──▶ statuses ──▶ plan ──▶ Change ──▶ raft::membership
//!  replication ──┘     (uses time)                   (no time)  (one step, compare-and-set)
//! ```
//!
//! The code is pure: no clock, I/O or randomness. It runs only on the leader. Proposals from a deposed leader fail,
//! because each change names the membership revision that it is based on.
//!
//! 1. A node becomes a voter only after it has been caught up for a while.
//! 2. A step requires a responsive quorum in the old voter sets and in the new one.
//! 3. A step starts only after the previous one is committed.
//! 4. The leader is in every voter set that it proposes. To leave, it first transfers leadership.
//! 5. There are 3 or 5 voters, and an odd number whenever possible: a second or fourth voter enlarges the quorum but
//!    tolerates no more failures. Of two nodes, one votes. The number is even only if a voter leaves without a
//!    replacement.
//! 6. If node locations allow it, a quorum survives the loss of any one region, and secondly of any one zone.
//! 7. A lost or stopping voter is replaced if possible. Otherwise it stays, because fewer voters would not be safer.
//!    A voter that is merely unresponsive is replaced only together with another change.
//! 8. A node is removed only if it was told to leave, an operator forgot it or it has [expired](absence), and only after
//!    it has stopped voting.

pub mod absence;
pub mod history;
mod placement;
pub mod plan;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

pub use crate::gossip::view::NodeId;

/// The log position of a membership entry, which identifies the membership.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Revision {
    /// The term of the leader that wrote the entry.
    pub term: u64,
    /// The entry's index.
    pub index: u64,
}

/// The cluster membership as the leader sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// The revision of this membership.
    pub revision: Revision,
    /// Whether this membership is committed.
    pub phase: Phase,
    /// The voter sets: one, or two during joint consensus.
    pub voters: Vec<BTreeSet<NodeId>>,
    /// All voters and learners, with their locations.
    pub nodes: BTreeMap<NodeId, Location>,
}

/// Whether the last membership change is committed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// The change may still be rolled back.
    #[default]
    Proposed,
    /// The change is final.
    Committed,
}

/// A node's failure domains.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Location {
    /// The region.
    pub region: String,
    /// The zone within the region.
    pub zone: String,
}

/// The replication progress of all followers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Replication {
    /// The leader's ID.
    pub leader: NodeId,
    /// The index of the leader's last log entry.
    pub last: u64,
    /// The progress of each other node.
    pub followers: BTreeMap<NodeId, Follower>,
}

/// The replication progress of one follower.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Follower {
    /// The index of the last entry that the follower is known to have.
    pub matched: u64,
    /// The time since its last response, or `None` if it has not responded to this leader.
    pub last_response: Option<Duration>,
}

/// The controller's assessment of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// The node's region and zone.
    pub location: Location,
    /// The node's health.
    pub health: Health,
    /// The role that the node or an operator requests.
    pub intent: Intent,
}

/// A node's health, ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    /// Responsive, and caught up for a while.
    Ready,
    /// Responsive, but lagging or only recently caught up.
    Behind,
    /// Unresponsive, possibly only temporarily.
    Unresponsive,
    /// Unresponsive, and absent from gossip or unreachable, for so long that it should be replaced.
    Lost,
}

/// Whether a node should vote and remain a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Intent {
    /// The node stays and may vote.
    Stay,
    /// The node is stopping, perhaps only to restart. It gives up its vote if another node can take it.
    Stop,
    /// The node has been draining for a while and should not vote.
    Drain,
    /// The node was started as a permanent learner.
    LearnerOnly,
    /// The node was told to leave permanently, or was forgotten.
    Leave,
}

/// A conditional membership change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The revision that the change is based on. The change fails if this is not the latest revision.
    pub based_on: Revision,
    /// The action to take.
    pub step: Step,
}

/// A membership action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Makes these nodes the voters. Former voters become learners.
    SetVoters(BTreeSet<NodeId>),
    /// Transfers leadership to this voter.
    TransferLeader(NodeId),
    /// Removes this learner from the cluster.
    Remove(NodeId),
}

impl Health {
    /// Whether the node currently counts towards a quorum.
    pub fn is_responsive(self) -> bool {
        matches!(self, Self::Ready | Self::Behind)
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SetVoters(voters) => {
                let ids: Vec<_> = voters.iter().map(ToString::to_string).collect();
                write!(f, "set the voters to {}", ids.join(", "))
            }
            Self::TransferLeader(node) => write!(f, "transfer leadership to node {node}"),
            Self::Remove(node) => write!(f, "remove node {node}"),
        }
    }
}
