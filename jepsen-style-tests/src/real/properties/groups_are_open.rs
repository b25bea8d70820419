//! After the last fault, every region with three nodes has an open regional group, and its nodes lease from that group.

use crate::real::history::History;

/// Lists the nodes that lack their group.
pub fn check(history: &History) -> Vec<String> {
    let describe = |node: &usize| format!("node-{node} does not lease from an open regional group");
    history.without_group.iter().map(describe).collect()
}
