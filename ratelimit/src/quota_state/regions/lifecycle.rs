//! Decides when regional groups are created, closed and abandoned. These functions change nothing: they return the
//! commands that a leader should propose.

use std::collections::{BTreeMap, BTreeSet};

use super::{MAX_REGIONS, Phase, RegionCommand};
use crate::quota_state::QuotaState;
use crate::quota_state::command::NodeId;
use crate::time::Timestamp;

/// The number of voters in a group whose region has enough nodes.
pub const VOTERS: usize = 3;
/// The number of voters in a pair, which is the smallest group.
pub const PAIR_VOTERS: usize = 2;
/// A single-region cluster gets a group at this many nodes, so that not every node has to apply every lease. The group
/// closes when the cluster has fewer than half this many nodes.
/// Larger: each node applies more leases. Smaller: small clusters run a second log for nothing.
const SINGLE_REGION_MIN_NODES: usize = 32;
/// A group is replaced if its time is this far ahead of its leader's clock.
/// Larger: the group's buckets go without a refill for that long. Smaller: small clock errors replace groups.
const MAX_AHEAD_MS: u64 = 10_000;

/// What the global leader knows about a registered node.
#[derive(Clone, Copy, Debug)]
pub struct NodeFacts<'a> {
    /// The node's ID.
    pub id: NodeId,
    /// The node's region.
    pub region: &'a str,
    /// Whether the node can vote in a group.
    pub state: NodeState,
    /// Whether the node disables the group of its region.
    pub wants_no_group: bool,
}

/// A node's ability to vote in a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeState {
    /// The node can vote now.
    Ready,
    /// The node is stopped, stopping or unreachable, and may return.
    Away,
    /// The node is leaving, or never votes.
    Ineligible,
}

impl QuotaState {
    /// The commands that give each region the group that it should have. `nodes` are all registered nodes, oldest
    /// first.
    pub fn plan_groups(&self, nodes: &[NodeFacts<'_>]) -> Vec<RegionCommand> {
        let mut regions: BTreeMap<&str, Vec<&NodeFacts<'_>>> = BTreeMap::new();
        for node in nodes {
            regions.entry(node.region).or_default().push(node);
        }
        let is_multi_region = regions.len() > 1;
        let min_voters = if is_multi_region && self.lends_stock() { PAIR_VOTERS } else { VOTERS };
        let mut commands = Vec::new();

        // End the groups that have lost their quorum or are no longer wanted.
        for (&id, group) in self.groups().iter().filter(|(_, group)| group.phase != Phase::Lost) {
            // Removing the region leaves only those without a group for the second loop.
            let members = regions.remove(&*group.region).unwrap_or_default();
            let eligible = members.iter().filter(|node| node.state != NodeState::Ineligible).count();
            let is_large_enough = is_multi_region || members.len() >= SINGLE_REGION_MIN_NODES / 2;
            // A stopping member of a pair can leave the other as the only voter, which must hold no advance.
            let is_down_to_one = self.lends_stock() && group.phase == Phase::Open && group.voters.len() == 1;
            let is_wanted =
                eligible >= min_voters && !is_down_to_one && is_large_enough && all_allow_group(&members);

            let remaining_voters = nodes.iter().filter(|node| group.voters.contains(&node.id)).count();
            // A group has no quorum while it is forming, or once half of its voters have left the cluster.
            let has_no_quorum = group.phase == Phase::Forming || 2 * remaining_voters <= group.voters.len();
            // A group that still reports to the leader is active, and is not given up.
            if has_no_quorum && !self.is_active(id) {
                commands.push(RegionCommand::GiveUp { group: id });
            } else if !is_wanted && group.phase != Phase::Closing {
                commands.push(RegionCommand::Close { group: id });
            }
        }

        // Create groups in the regions that are left.
        if self.groups().len() >= MAX_REGIONS {
            return commands;
        }
        for (region, members) in regions {
            let ready: Vec<_> = members.iter().filter(|node| node.state == NodeState::Ready).collect();
            let is_large_enough = is_multi_region || members.len() >= SINGLE_REGION_MIN_NODES;
            if ready.len() >= min_voters && is_large_enough && all_allow_group(&members) {
                commands
                    .push(RegionCommand::CreateGroup { region: region.to_owned(), first_voter: ready[0].id });
            }
        }
        commands
    }

    /// In a regional quota state, the nodes whose sessions should be given up: those that the cluster has forgotten
    /// and, so that a closing group can end, those that no longer respond. They report their rows when they return.
    pub fn nodes_to_forget(&self, is_forgotten: impl Fn(NodeId) -> bool) -> BTreeSet<NodeId> {
        let is_closing =
            !self.follows_format_3() && self.borrower().is_some_and(|borrower| borrower.is_closing);
        let nodes = self.sessions().map(|(_, node, ..)| node);
        nodes.filter(|node| is_forgotten(*node) || (is_closing && !self.has_active_session(*node))).collect()
    }

    /// In a regional quota state, whether a majority of `voters` is reachable and has not begun to stop.
    ///
    /// A stopping voter first closes its session and then calls this. If several stop together, at least one of them
    /// therefore sees that the quorum is about to be lost and the group must close.
    pub fn keeps_quorum(&self, voters: &[NodeId], is_reachable: impl Fn(NodeId) -> bool) -> bool {
        let staying = voters.iter().filter(|voter| is_reachable(**voter) && self.has_active_session(**voter));
        2 * staying.count() > voters.len()
    }

    /// Whether a wrong clock has moved this quota state's time so far past `now` that its group must be replaced.
    pub const fn is_ahead_of(&self, now: Timestamp) -> bool {
        self.now.since(now) > MAX_AHEAD_MS
    }

    fn has_active_session(&self, node: NodeId) -> bool {
        self.sessions().any(|(_, owner, .., is_inactive)| owner == node && !is_inactive)
    }
}

/// Whether none of a region's nodes disables its group.
fn all_allow_group(members: &[&NodeFacts<'_>]) -> bool {
    members.iter().all(|node| !node.wants_no_group)
}
