//! The regions of a run. `distance_ms` is the one-way latency between regions. If it is 0, all nodes are in one region.
//! Otherwise, the nodes are assigned to three regions round-robin.

/// The regions' names.
pub(super) const NAMES: [&str; 3] = ["eu", "us", "ap"];

/// The number of regions that have three nodes, and therefore a regional group. These are the first of `NAMES`.
pub(super) fn group_count(nodes: usize, distance_ms: u64) -> usize {
    if distance_ms == 0 {
        return 0;
    }
    // The first six nodes give each region two. Each further node is the third of one more region.
    nodes.saturating_sub(2 * NAMES.len()).min(NAMES.len())
}

/// The nodes whose region has a regional group.
pub(super) fn group_members(nodes: usize, distance_ms: u64) -> impl Iterator<Item = usize> {
    (0..nodes).filter(move |node| node % NAMES.len() < group_count(nodes, distance_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_region_with_three_nodes_has_a_group() {
        let members = |nodes, distance_ms| group_members(nodes, distance_ms).collect::<Vec<_>>();
        assert_eq!(members(7, 40), [0, 3, 6]);
        assert_eq!(members(8, 40), [0, 1, 3, 4, 6, 7]);
        assert_eq!([members(6, 40).len(), members(9, 0).len(), members(12, 40).len()], [0, 0, 12]);
    }
}
