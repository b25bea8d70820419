//! Firewall rules, which drop one direction, one port or one protocol instead of a whole link.

use std::fmt;

use super::{FaultTarget, Plan};
use crate::real::regions;
use crate::world::rng::Rng;

/// A rule on the machines of some nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Firewall {
    /// The nodes that have the rule. `None` means all.
    pub target: Option<FaultTarget>,
    /// What the rule drops.
    pub blocks: Blocked,
}

/// The packets that a rule drops, by their destination port. Replies to other packets still pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blocked {
    /// Those for a cluster port.
    ClusterPort(Direction, Protocols),
    /// Those for the provider's port.
    ProviderPort,
}

/// A direction, as seen from the node that has the rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// To the node.
    Inbound,
    /// From the node.
    Outbound,
    /// To and from the node.
    Both,
}

/// The protocols of a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocols {
    /// Calls.
    Tcp,
    /// Gossip.
    Udp,
    /// Calls and gossip.
    Both,
}

impl Firewall {
    /// Draws a rule. Inbound TCP is the most likely, because it is the one that Raft itself does not notice.
    pub(super) fn draw(rng: &mut Rng, plan: &Plan) -> Self {
        let mut targets = vec![FaultTarget::Leader, FaultTarget::Leader, FaultTarget::Follower];
        if plan.nodes > 3 {
            targets.push(FaultTarget::Learner);
        }
        if regions::group_count(plan.nodes, plan.distance_ms) > 0 {
            // Node 3 is in the first region, which is the first to have a group.
            targets.extend([FaultTarget::GroupLeader, FaultTarget::GroupLeader, FaultTarget::Node(3)]);
        }
        let target = Some(rng.pick(&targets));
        let direction =
            rng.pick(&[Direction::Inbound, Direction::Inbound, Direction::Outbound, Direction::Both]);
        let protocols = rng.pick(&[Protocols::Tcp, Protocols::Tcp, Protocols::Udp, Protocols::Both]);
        match rng.below(8) {
            0 => Self { target: None, blocks: Blocked::ClusterPort(Direction::Inbound, Protocols::Udp) },
            1 => Self { target, blocks: Blocked::ProviderPort },
            _ => Self { target, blocks: Blocked::ClusterPort(direction, protocols) },
        }
    }
}

impl Direction {
    /// Whether a rule on the nodes `targets` drops the packets from one node to another.
    pub(in crate::real) fn drops(self, targets: &[usize], from: usize, to: usize) -> bool {
        match self {
            Self::Inbound => targets.contains(&to),
            Self::Outbound => targets.contains(&from),
            Self::Both => targets.contains(&to) || targets.contains(&from),
        }
    }
}

impl Protocols {
    /// The names of the protocols, as `ip rule` takes them.
    pub(in crate::real) const fn names(self) -> &'static [&'static str] {
        match self {
            Self::Tcp => &["tcp"],
            Self::Udp => &["udp"],
            Self::Both => &["tcp", "udp"],
        }
    }
}

impl fmt::Display for Firewall {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.blocks {
            Blocked::ProviderPort => write!(formatter, "provider's port blocked")?,
            Blocked::ClusterPort(direction, protocols) => {
                let direction = match direction {
                    Direction::Inbound => "inbound",
                    Direction::Outbound => "outbound",
                    Direction::Both => "all",
                };
                write!(formatter, "{direction} {} blocked", protocols.names().join("+").to_uppercase())?;
            }
        }
        match self.target {
            Some(FaultTarget::Leader) => write!(formatter, " at the leader"),
            Some(FaultTarget::Follower) => write!(formatter, " at a follower"),
            Some(FaultTarget::Learner) => write!(formatter, " at a learner"),
            Some(FaultTarget::GroupLeader) => write!(formatter, " at a group's leader"),
            Some(FaultTarget::Node(_)) | None => Ok(()),
        }
    }
}
