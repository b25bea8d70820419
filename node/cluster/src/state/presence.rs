//! Tracks which nodes are absent, and which were removed for their absence. Since data format 9.
//!
//! A node that is absent for too long *expires*: it stops being a member, and its leases are written off. Unlike a node
//! that an operator removed, it may come back with its data directory, and is then a member again under its old ID.
//!
//! A node's *absence* is the total time for which leaders have seen it to be gone. The totals are replicated, because
//! the leader of an autoscaled cluster may change several times before a node has been absent long enough to expire.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::nodes::{MAX_NODES, Nodes};
use super::refused::Refused;

/// The number of expired nodes that can return. Older ones must join as new nodes.
pub const MAX_EXPIRED: usize = 10_000;
/// Three days, so that a machine that is down over a weekend is not removed.
const DEFAULT_REMOVE_AFTER_MS: u64 = 72 * 3_600_000;

/// How long a node may be absent before it expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RemoveAfter {
    /// Only an operator removes nodes.
    Never,
    /// This many milliseconds, as a leader has observed them.
    Millis(u64),
}

/// One run of a node's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// The node ID.
    pub node: u64,
    /// The number of the run, which the node recorded when it started. Each start has a higher one.
    pub incarnation: u64,
}

/// A change to the presence of nodes. A change that names a run has no effect once the node has started again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PresenceChange {
    /// A node has reported all its usage, and is about to exit.
    Stopped(Run),
    /// Replaces the time for which each node has been absent, in milliseconds.
    Absences(BTreeMap<u64, u64>),
    /// Removes a node that has been absent for too long.
    Expire(Run),
    /// Makes an expired node a member again.
    Return {
        /// The node ID.
        node: u64,
    },
    /// Sets how long a node may be absent.
    RemoveAfter(RemoveAfter),
}

/// What is known about members that are away.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Presence {
    /// The members that have stopped cleanly, and have not started since.
    stopped: BTreeSet<u64>,
    /// For how long leaders have seen each member to be absent.
    absent_ms: BTreeMap<u64, u64>,
    remove_after: RemoveAfter,
}

impl Default for RemoveAfter {
    fn default() -> Self {
        Self::Millis(DEFAULT_REMOVE_AFTER_MS)
    }
}

impl Presence {
    /// Forgets that a node was away.
    pub(super) fn clear(&mut self, node: u64) {
        self.stopped.remove(&node);
        self.absent_ms.remove(&node);
    }
}

impl Nodes {
    /// Whether a member has stopped cleanly, and has not started since.
    pub fn is_stopped(&self, id: u64) -> bool {
        self.presence.stopped.contains(&id)
    }

    /// Whether a node was removed for its absence, and may return.
    pub fn is_expired(&self, id: u64) -> bool {
        self.expired.contains_key(&id)
    }

    /// Whether a node has expired or was forgotten.
    pub fn is_removed(&self, id: u64) -> bool {
        self.is_expired(id) || self.is_forgotten(id)
    }

    /// For how long leaders have seen each absent member to be absent, in milliseconds.
    pub const fn absences_ms(&self) -> &BTreeMap<u64, u64> {
        &self.presence.absent_ms
    }

    /// How long a node may be absent.
    pub const fn remove_after(&self) -> RemoveAfter {
        self.presence.remove_after
    }

    pub(super) fn change_presence(&mut self, change: &PresenceChange) -> Result<(), Refused> {
        match change {
            PresenceChange::Stopped(run) => {
                if self.is_latest(*run) {
                    self.presence.stopped.insert(run.node);
                }
            }
            PresenceChange::Absences(absent_ms) => {
                self.presence.absent_ms.clone_from(absent_ms);
                self.presence.absent_ms.retain(|node, _| self.known.contains_key(node));
            }
            PresenceChange::Expire(run) => self.expire(*run),
            PresenceChange::Return { node } => self.readmit(*node)?,
            PresenceChange::RemoveAfter(remove_after) => self.presence.remove_after = *remove_after,
        }
        Ok(())
    }

    /// Makes a node a member again if it has expired.
    pub(super) fn readmit(&mut self, id: u64) -> Result<(), Refused> {
        if self.is_expired(id) && self.known.len() >= MAX_NODES {
            return Err(Refused::full("nodes", MAX_NODES));
        }
        if let Some(node) = self.expired.remove(&id) {
            self.known.insert(id, node);
        }
        Ok(())
    }

    fn expire(&mut self, run: Run) {
        if !self.is_latest(run) {
            return;
        }
        self.expired.extend(self.known.remove_entry(&run.node));
        self.presence.clear(run.node);
        if self.expired.len() > MAX_EXPIRED {
            self.expired.pop_first();
        }
    }

    /// Whether this is the latest run of a member.
    fn is_latest(&self, run: Run) -> bool {
        self.known.get(&run.node).is_some_and(|node| node.incarnation == run.incarnation)
    }
}

#[cfg(test)]
#[path = "presence_test.rs"]
mod tests;
