//! Decides when groups are created, closed and abandoned. These functions change nothing: they return the commands that
//! a leader should propose.

use std::collections::{BTreeMap, BTreeSet};

use super::{MAX_REGIONS, Phase, RegionCommand};
use crate::quota_state::QuotaState;
use crate::quota_state::command::NodeId;
use crate::time::Timestamp;

/// The number of voters in a group, and the min number of nodes that a region needs for one.
pub const VOTERS: usize = 3;
/// A single-region cluster gets a group at this many nodes, so that not every node has to apply every lease. The group
/// closes when the cluster has fewer than half this many nodes.
const SINGLE_REGION_MIN_NODES: usize = 32;
/// A group is replaced if its time is this far ahead of its leader's clock. Time never runs backwards, so nothing would
/// refill until the clock has caught up.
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
        let mut commands = Vec::new();
        // `own` are the nodes of one region. `min_nodes` only matters in a single-region cluster.
        let allows_group = |own: &[&NodeFacts<'_>], min_nodes: usize| {
            own.iter().all(|node| !node.wants_no_group) && (is_multi_region || own.len() >= min_nodes)
        };

        // End the groups that have lost their quorum or are no longer wanted.
        for (&group, known) in self.groups().iter().filter(|(_, group)| group.phase != Phase::Lost) {
            // Removing the region leaves only those without a group for the second loop.
            let own = regions.remove(&*known.region).unwrap_or_default();
            let eligible = own.iter().filter(|node| node.state != NodeState::Ineligible).count();
            let is_wanted = eligible >= VOTERS && allows_group(&own, SINGLE_REGION_MIN_NODES / 2);
            let remaining = nodes.iter().filter(|node| known.voters.contains(&node.id)).count();
            // A group has no quorum while it is forming, or once half of its voters have left the cluster.
            let has_no_quorum = known.phase == Phase::Forming || 2 * remaining <= known.voters.len();
            // A group that still reports to the leader is active, and is not given up.
            if has_no_quorum && !self.is_active(group) {
                commands.push(RegionCommand::GiveUp { group });
            } else if !is_wanted && known.phase != Phase::Closing {
                commands.push(RegionCommand::Close { group });
            }
        }

        // Create groups in the regions that are left.
        if self.groups().len() >= MAX_REGIONS {
            return commands;
        }
        for (region, own) in regions {
            let ready: Vec<_> = own.iter().filter(|node| node.state == NodeState::Ready).collect();
            if ready.len() >= VOTERS && allows_group(&own, SINGLE_REGION_MIN_NODES) {
                commands
                    .push(RegionCommand::CreateGroup { region: region.to_owned(), first_voter: ready[0].id });
            }
        }
        commands
    }

    /// In a regional quota state, the nodes whose sessions should be given up: those that the cluster has forgotten
    /// and, so that a closing group can end, those that no longer respond. They report their rows when they return.
    pub fn nodes_to_forget(&self, is_forgotten: impl Fn(NodeId) -> bool) -> BTreeSet<NodeId> {
        // Closing groups give up nodes only since data format 4, which sets `rules`.
        let is_closing =
            self.rules.is_some() && self.group_state().is_some_and(|group_state| group_state.is_closing);
        let nodes = self.sessions().map(|(_, node, ..)| node);
        nodes.filter(|node| is_forgotten(*node) || (is_closing && !self.has_active_session(*node))).collect()
    }

    /// In a regional quota state, whether a majority of `voters` is reachable and has not begun to stop. A voter that
    /// stops closes its session and then asks this, so one of several that stop together sees that the group must
    /// close.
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
