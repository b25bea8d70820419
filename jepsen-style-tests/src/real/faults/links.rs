//! Network faults: partitions and degraded links. Nodes are identified by their index, and `targets` lists the nodes
//! that a fault affects. A fault that was injected and repaired returns `DONE`.

use super::{DONE, Deadline, FaultResult};
use crate::real::fleet::Fleet;
use crate::real::schedule::{LinkQuality, PartitionKind};

/// Partitions the network until the deadline.
pub(super) async fn partition(
    fleet: &Fleet,
    kind: &PartitionKind,
    targets: &[usize],
    deadline: Deadline,
) -> FaultResult {
    let network = &fleet.testbed.network;
    let pairs = blocked_pairs(fleet.testbed.nodes, kind, targets);
    pairs.iter().try_for_each(|(from, to)| network.block(*from, *to))?;
    deadline.wait().await;
    pairs.iter().try_for_each(|(from, to)| network.unblock(*from, *to))?;
    DONE
}

/// Adds latency, jitter and loss to the targets' links until the deadline.
pub(super) async fn degrade(
    fleet: &Fleet,
    quality: LinkQuality,
    targets: &[usize],
    deadline: Deadline,
) -> FaultResult {
    for index in targets {
        fleet.set_link(*index, quality).await?;
        // The relay is the process that delays and drops packets.
        fleet.testbed.network.route_via_relay(*index)?;
    }
    deadline.wait().await;
    for index in targets {
        fleet.reset_link(*index).await?;
    }
    DONE
}

/// The directions that a partition blocks, as `(from, to)`.
fn blocked_pairs(nodes: usize, kind: &PartitionKind, targets: &[usize]) -> Vec<(usize, usize)> {
    let pairs = (0..nodes).flat_map(|from| (0..nodes).map(move |to| (from, to)));
    let is_blocked = |from: usize, to: usize| {
        let sender_is_target = targets.contains(&from);
        let receiver_is_target = targets.contains(&to);
        match kind {
            PartitionKind::DropOutbound(_) => sender_is_target && !receiver_is_target,
            PartitionKind::DropInbound(_) => !sender_is_target && receiver_is_target,
            // The target is the bridge, which reaches everyone. The other nodes form two halves that are cut apart.
            PartitionKind::Bridge(_) => {
                let involves_bridge = sender_is_target || receiver_is_target;
                !involves_bridge
                    && is_in_first_half(nodes, from, targets) != is_in_first_half(nodes, to, targets)
            }
            // Each node reaches only its neighbors. The first and the last node are neighbors too.
            PartitionKind::Ring => {
                let distance = from.abs_diff(to);
                distance != 1 && distance != nodes - 1
            }
            // The targets and the other nodes cannot reach each other.
            PartitionKind::Halves(_) | PartitionKind::Region(_) | PartitionKind::Isolated(_) => {
                sender_is_target != receiver_is_target
            }
        }
    };
    pairs.filter(|(from, to)| from != to && is_blocked(*from, *to)).collect()
}

/// Whether a node is in the first of the two halves that a bridge node connects. With five nodes and node 2 as the
/// bridge, the halves are nodes 0 and 1, and nodes 3 and 4.
fn is_in_first_half(nodes: usize, index: usize, bridge: &[usize]) -> bool {
    let position_without_bridge = (0..index).filter(|other| !bridge.contains(other)).count();
    position_without_bridge < (nodes - bridge.len()).div_ceil(2)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::real::schedule::FaultTarget;

    #[test]
    fn a_partition_blocks_the_expected_directions() {
        let whom = FaultTarget::Node(0);
        for (nodes, cut, places, found) in [
            (3, PartitionKind::DropOutbound(whom), vec![0], vec![(0, 1), (0, 2)]),
            (3, PartitionKind::DropInbound(whom), vec![0], vec![(1, 0), (2, 0)]),
            (3, PartitionKind::Isolated(whom), vec![0], vec![(0, 1), (0, 2), (1, 0), (2, 0)]),
            (3, PartitionKind::Halves(vec![1]), vec![1], vec![(0, 1), (1, 0), (1, 2), (2, 1)]),
            (3, PartitionKind::Bridge(whom), vec![0], vec![(1, 2), (2, 1)]),
            (4, PartitionKind::Ring, vec![0, 1, 2, 3], vec![(0, 2), (1, 3), (2, 0), (3, 1)]),
        ] {
            assert_eq!(blocked_pairs(nodes, &cut, &places), found, "{cut:?}");
        }
    }

    #[test]
    fn a_bridge_among_five_nodes_has_two_on_each_side() {
        let cut = blocked_pairs(5, &PartitionKind::Bridge(FaultTarget::Node(2)), &[2]);
        assert_eq!(cut, [(0, 3), (0, 4), (1, 3), (1, 4), (3, 0), (3, 1), (4, 0), (4, 1)]);
    }
}
