//! Network faults: partitions and degraded links.

use super::{Did, Until};
use crate::real::fleet::Fleet;
use crate::real::schedule::{Cut, Line};

/// Partitions the network until the deadline.
pub(super) async fn cut(
    fleet: &Fleet,
    cut: &Cut,
    whom: &[usize],
    until: Until,
) -> Result<Option<Did>, String> {
    let (network, ways) = (&fleet.site.network, ways(fleet.site.nodes, cut, whom));
    ways.iter().try_for_each(|(from, to)| network.cut(*from, *to))?;
    until.over().await;
    ways.iter().try_for_each(|(from, to)| network.mend(*from, *to))?;
    Ok(Some(Did::default()))
}

/// Adds latency, jitter and loss to the targets' links until the deadline.
pub(super) async fn lengthen(
    fleet: &Fleet,
    line: Line,
    whom: &[usize],
    until: Until,
) -> Result<Option<Did>, String> {
    for place in whom {
        fleet.line(*place, line).await?;
        fleet.site.network.by_relay(*place)?;
    }
    until.over().await;
    for place in whom {
        fleet.usual_line(*place).await?;
    }
    Ok(Some(Did::default()))
}

/// The directions that a partition blocks, as `(from, to)`.
fn ways(nodes: usize, cut: &Cut, whom: &[usize]) -> Vec<(usize, usize)> {
    let pairs = (0..nodes).flat_map(|from| (0..nodes).map(move |to| (from, to)));
    let is_cut = |from: usize, to: usize| {
        let (is_from, is_to) = (whom.contains(&from), whom.contains(&to));
        match cut {
            Cut::Mute(_) => is_from && !is_to,
            Cut::Deaf(_) => !is_from && is_to,
            Cut::Bridge(_) => !is_from && !is_to && half(nodes, from, whom) != half(nodes, to, whom),
            Cut::Ring => ![1, nodes - 1].contains(&from.abs_diff(to)),
            Cut::Halves(_) | Cut::Alone(_) => is_from != is_to,
        }
    };
    pairs.filter(|(from, to)| from != to && is_cut(*from, *to)).collect()
}

/// Whether a node is in the first of the two halves that a bridge node connects.
fn half(nodes: usize, place: usize, bridge: &[usize]) -> bool {
    let before = (0..place).filter(|other| !bridge.contains(other)).count();
    before < (nodes - bridge.len()).div_ceil(2)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::real::schedule::Whom;

    #[test]
    fn a_partition_blocks_the_expected_directions() {
        let whom = Whom::Node(0);
        for (nodes, cut, places, found) in [
            (3, Cut::Mute(whom), vec![0], vec![(0, 1), (0, 2)]),
            (3, Cut::Deaf(whom), vec![0], vec![(1, 0), (2, 0)]),
            (3, Cut::Alone(whom), vec![0], vec![(0, 1), (0, 2), (1, 0), (2, 0)]),
            (3, Cut::Halves(vec![1]), vec![1], vec![(0, 1), (1, 0), (1, 2), (2, 1)]),
            (3, Cut::Bridge(whom), vec![0], vec![(1, 2), (2, 1)]),
            (4, Cut::Ring, vec![0, 1, 2, 3], vec![(0, 2), (1, 3), (2, 0), (3, 1)]),
        ] {
            assert_eq!(ways(nodes, &cut, &places), found, "{cut:?}");
        }
    }

    #[test]
    fn a_bridge_among_five_nodes_has_two_on_each_side() {
        let cut = ways(5, &Cut::Bridge(Whom::Node(2)), &[2]);
        assert_eq!(cut, [(0, 3), (0, 4), (1, 3), (1, 4), (3, 0), (3, 1), (4, 0), (4, 1)]);
    }
}
