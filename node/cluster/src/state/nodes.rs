//! The registry of nodes. A node's ID is the index of the log entry that registered it, so an ID is never reused.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use tollgate_ratelimit::time::Timestamp;

use super::Applied;
use super::presence::Presence;
use super::refused::{Refused, check_size};

/// The ID of the bootstrap node. No registration has this index, because the first entries are Raft's own.
pub const FIRST_NODE: u64 = 1;
/// The maximum number of registered nodes.
pub const MAX_NODES: usize = 1_000;
/// The number of forgotten (permanently removed) nodes that are remembered by name. Older ones are still rejected, as
/// unknown nodes.
pub const MAX_FORGOTTEN: usize = 10_000;
/// The maximum length of a name, address, region or zone: enough for a host name and a port.
pub const MAX_TEXT_BYTES: usize = 260;

/// A node's entry in the membership. The cluster assigns its ID separately.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// A human-readable label.
    pub name: String,
    /// The address for peer connections (mutual TLS), as `host:port`.
    pub address: String,
    /// The region. It is used to spread the voters, and to grant leases nearby so that requests do not wait for a
    /// distant leader.
    pub region: String,
    /// The failure domain within the region.
    pub zone: String,
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}", self.name, self.address)
    }
}

/// A node's request to join the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Registration {
    /// A random request ID chosen by the node. Repeating it returns the same node ID.
    pub request: [u8; 16],
    /// The node's description of itself.
    pub member: Member,
}

/// Announces that a node's process has started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStart {
    /// The node ID.
    pub node: u64,
    /// The number of this run, greater than all earlier ones. Repeating an announcement has no effect.
    pub incarnation: u64,
    /// The node's current description of itself.
    pub member: Member,
}

/// Permanently removes a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRemoval {
    /// The node ID.
    pub node: u64,
    /// The leader's time. If it went backwards, the previous time is used.
    pub at: Timestamp,
}

/// The registered nodes, and those that were removed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Nodes {
    pub(super) known: BTreeMap<u64, Node>,
    pub(super) forgotten: BTreeMap<u64, Forgotten>,
    /// The nodes that were removed for their absence. See `presence`.
    pub(super) expired: BTreeMap<u64, Node>,
    pub(super) presence: Presence,
}

/// A registered node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// The request ID of its registration.
    pub request: [u8; 16],
    /// Its latest description of itself.
    pub member: Member,
    /// Its latest incarnation, or 0 before its first run.
    pub incarnation: u64,
}

/// A node that was permanently removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forgotten {
    /// The request ID of its registration.
    pub request: [u8; 16],
    /// Its name.
    pub name: String,
    /// When it was forgotten.
    pub at: Timestamp,
}

impl Nodes {
    /// Looks up a registered node.
    pub fn node(&self, id: u64) -> Option<&Node> {
        self.known.get(&id)
    }

    /// All registered nodes, ordered by ID.
    pub fn all(&self) -> impl Iterator<Item = (u64, &Node)> {
        self.known.iter().map(|(id, node)| (*id, node))
    }

    /// The forgotten nodes, ordered by ID.
    pub fn forgotten(&self) -> impl Iterator<Item = (u64, &Forgotten)> {
        self.forgotten.iter().map(|(id, node)| (*id, node))
    }

    /// Whether no second node has ever joined.
    pub fn has_only_first_node(&self) -> bool {
        self.known.len() + self.expired.len() + self.forgotten.len() <= 1
    }

    /// Whether the node was forgotten.
    pub fn is_forgotten(&self, id: u64) -> bool {
        self.forgotten.contains_key(&id)
    }

    /// Registers a node under `id`. A repeated request returns the ID that it got the first time.
    pub(super) fn register(&mut self, id: u64, registration: &Registration) -> Result<Applied, Refused> {
        check(&registration.member)?;
        // A node that was registered, but never got the response, may have expired before it asks again.
        if let Some((id, _)) = self.expired.iter().find(|(_, node)| node.request == registration.request) {
            self.readmit(*id)?;
        }
        if let Some((id, _)) = self.known.iter().find(|(_, node)| node.request == registration.request) {
            return Ok(Applied::Registered { node: *id });
        }
        if let Some((id, removed)) =
            self.forgotten.iter().find(|(_, node)| node.request == registration.request)
        {
            return Err(Refused::ForgottenNode { node: *id, name: removed.name.clone() });
        }
        if self.known.len() >= MAX_NODES {
            return Err(Refused::full("nodes", MAX_NODES));
        }
        let Registration { request, member } = registration.clone();
        self.known.insert(id, Node { request, member, incarnation: 0 });
        Ok(Applied::Registered { node: id })
    }

    /// Records a node's new incarnation (run number) and description, and readmits the node if it has expired. Refuses
    /// a number that is not higher than the known one, unless the announcement is an exact repeat.
    pub(super) fn record_start(&mut self, start: &NodeStart) -> Result<Applied, Refused> {
        let NodeStart { node: id, incarnation, member } = start;
        check(member)?;
        if let Some(node) = self.known.get(id).or_else(|| self.expired.get(id)) {
            let is_repeat = *incarnation == node.incarnation && *member == node.member;
            if *incarnation <= node.incarnation && !is_repeat {
                return Err(Refused::OldIncarnation {
                    node: *id,
                    newest: node.incarnation,
                    got: *incarnation,
                });
            }
        }
        self.readmit(*id)?;
        self.check_registered(*id)?;

        let node = self.known.get_mut(id).ok_or(Refused::UnknownNode { node: *id })?;
        node.incarnation = *incarnation;
        node.member.clone_from(member);
        self.presence.clear(*id);
        Ok(Applied::StartRecorded)
    }

    /// Removes a registered or expired node permanently. Idempotent.
    pub(super) fn forget(&mut self, removal: NodeRemoval) -> Result<Applied, Refused> {
        let NodeRemoval { node: id, at } = removal;
        if self.forgotten.contains_key(&id) {
            return Ok(Applied::Forgotten);
        }
        let removed = self.known.remove(&id).or_else(|| self.expired.remove(&id));
        let Node { request, member, .. } = removed.ok_or(Refused::UnknownNode { node: id })?;
        self.presence.clear(id);
        self.forgotten.insert(id, Forgotten { request, name: member.name, at });
        if self.forgotten.len() > MAX_FORGOTTEN {
            self.forgotten.pop_first();
        }
        Ok(Applied::Forgotten)
    }

    /// Fails if the ID is unknown or its node was forgotten.
    pub fn check_registered(&self, id: u64) -> Result<(), Refused> {
        if self.known.contains_key(&id) {
            return Ok(());
        }
        Err(match self.forgotten.get(&id) {
            Some(removed) => Refused::ForgottenNode { node: id, name: removed.name.clone() },
            None => Refused::UnknownNode { node: id },
        })
    }
}

fn check(member: &Member) -> Result<(), Refused> {
    let Member { name, address, region, zone } = member;
    for (field, text) in [("name", name), ("address", address), ("region", region), ("zone", zone)] {
        check_size(field, text.len(), MAX_TEXT_BYTES)?;
    }
    for (field, text) in [("name", name), ("address", address)] {
        if text.is_empty() {
            return Err(Refused::invalid(field, "a value", "an empty string"));
        }
    }
    Ok(())
}
