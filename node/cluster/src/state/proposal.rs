//! The contents of log entries, and their outcomes. Variants are serialized by position, so add new ones at the end,
//! and propose them only if the cluster's data format has them.

use std::fmt;

use serde::{Deserialize, Serialize};
use tollgate_ratelimit::quota_state::command::Command;
use tollgate_ratelimit::quota_state::outcome::Outcome;
use tollgate_ratelimit::time::Timestamp;

use super::cluster::{Bootstrap, Change};
use super::file_versions::FilesLoaded;
use super::history::{AuditEntry, Record};
use super::keys::KeyChange;
use super::mcp_grants::{GrantChange, GrantKey};
use super::nodes::{NodeRemoval, NodeStart, Registration};
use super::presence::PresenceChange;
use super::refused::Refused;
use super::resources::Edit;
use super::revisions::RecordedEdit;

/// The payload of a log entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Proposal {
    /// All quota commands that reached the leader in one tick.
    Quota {
        /// The leader's time. If it went backwards, the previous time is used.
        at: Timestamp,
        /// The commands, applied in order.
        commands: Vec<Command>,
    },
    /// Bootstraps the cluster. This must be the first proposal.
    Bootstrap(Box<Bootstrap>),
    /// Changes a cluster setting.
    Change(Box<Change>),
    /// Assigns an ID to a node.
    Register(Box<Registration>),
    /// Records that a node's process has started.
    RecordStart(Box<NodeStart>),
    /// Permanently removes a node.
    Forget(NodeRemoval),
    /// Changes resources atomically.
    Edit(Vec<Edit>),
    /// Like `Edit`, but also adds audit log entries. Since format 2.
    AuditedEdit(Vec<Edit>, Vec<AuditEntry>),
    /// Updates the history. Since format 2.
    Record(Record),
    /// Records that a node has stopped, is absent, has expired or has returned. Since format 9.
    Presence(PresenceChange),
    /// Like `AuditedEdit`, but also adds a revision that can be undone. Since format 9.
    RecordedEdit(Box<RecordedEdit>),
    /// Records which configuration files a node has. Since format 9.
    FilesLoaded(FilesLoaded),
    /// Records a node's keys, or rotates the cluster's. Since format 9.
    Keys(Box<KeyChange>),
    /// Changes a user's grant for an MCP server. Since format 10.
    McpGrant(GrantKey, Box<GrantChange>),
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Quota { at, commands } => write!(f, "{} quota commands at {}", commands.len(), at.0),
            Self::Bootstrap(bootstrap) => write!(f, "cluster bootstrap by {}", bootstrap.first),
            Self::Change(change) => write!(f, "a change to revision {} of the cluster", change.expects),
            Self::Register(registration) => write!(f, "registration of {}", registration.member),
            Self::RecordStart(start) => {
                write!(f, "incarnation {} of node {}", start.incarnation, start.node)
            }
            Self::Forget(removal) => write!(f, "removal of node {}", removal.node),
            Self::Presence(_) => f.write_str("a change to the presence of nodes"),
            Self::Keys(_) => f.write_str("a change to the cluster's keys"),
            Self::McpGrant(..) => f.write_str("a change to an MCP grant"),
            Self::Record(_) => f.write_str("a history record"),
            Self::Edit(edits) | Self::AuditedEdit(edits, _) => write!(f, "{} resource edits", edits.len()),
            Self::RecordedEdit(edit) => write!(f, "{} resource edits", edit.edits.len()),
            Self::FilesLoaded(loaded) => write!(f, "the files of node {}", loaded.node),
        }
    }
}

/// The outcome of applying an entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Applied {
    /// There is no result: the entry was internal to Raft, a history record, or about presence, files, keys or grants.
    Nothing,
    /// One outcome per command.
    Quota(Vec<Outcome>),
    /// The proposal was rejected and changed nothing.
    Refused(Refused),
    /// The cluster was bootstrapped, by this entry or by an earlier copy of it.
    Bootstrapped,
    /// A cluster setting was changed.
    ClusterChanged {
        /// The new revision.
        revision: u64,
    },
    /// The node was registered, by this entry or by an earlier copy of it.
    Registered {
        /// The node ID.
        node: u64,
    },
    /// The node's start was recorded.
    StartRecorded,
    /// The node was removed.
    Forgotten,
    /// The edits were applied.
    ResourcesEdited {
        /// The current revision of the resource store.
        revision: u64,
    },
}
