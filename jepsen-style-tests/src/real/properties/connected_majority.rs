//! The property "a connected majority serves": if a majority of the voters can call each other, those of them that
//! reach the provider serve and are ready within 15 s. So does every other node that can call them all, and be called.
//!
//! It is checked in the periods in which only firewall rules are active, and uses the ample budget, which is never
//! exhausted. The 15 s start again whenever any fault begins or ends.

use std::collections::BTreeSet;

use crate::real::history::{Budget, FirewallRecord, History, Request, RequestOutcome};

const RECOVERY_MS: u64 = 15_000;

/// Lists the connected nodes that did not serve, or were not ready.
pub fn check(history: &History) -> Vec<String> {
    let changes: BTreeSet<u64> =
        history.faults.iter().flat_map(|fault| [fault.from_ms, fault.until_ms]).collect();
    let mut violations = Vec::new();
    for (&from_ms, &until_ms) in changes.iter().zip(changes.iter().skip(1)) {
        let active =
            history.faults.iter().filter(|fault| fault.from_ms <= from_ms && until_ms <= fault.until_ms);
        let Some(rules) = active.map(|fault| fault.firewall.as_ref()).collect::<Option<Vec<_>>>() else {
            continue;
        };
        for node in connected_nodes(history.nodes, &rules) {
            violations.extend(check_node(history, node, from_ms + RECOVERY_MS, until_ms));
        }
    }
    violations
}

/// The nodes that must serve under these rules, of which the last is the newest.
fn connected_nodes(nodes: usize, rules: &[&FirewallRecord]) -> Vec<usize> {
    let Some(FirewallRecord { voters, .. }) = rules.last() else { return Vec::new() };
    let is_blocked = |from, to| rules.iter().any(|rule| rule.blocked_calls.contains(&(from, to)));
    let is_connected_to_all = |node: usize, others: &[usize]| {
        others.iter().all(|other| !is_blocked(node, *other) && !is_blocked(*other, node))
    };

    // Each number stands for the subset of the voters whose bits it has.
    let subsets = (0..1_usize << voters.len()).map(|bits| {
        let chosen = voters.iter().enumerate().filter(|(position, _)| bits & (1 << position) != 0);
        chosen.map(|(_, voter)| *voter).collect::<Vec<usize>>()
    });
    let majorities: Vec<Vec<usize>> = subsets
        .filter(|subset| 2 * subset.len() > voters.len())
        .filter(|subset| subset.iter().all(|voter| is_connected_to_all(*voter, subset)))
        .collect();

    let has_provider = |node: &usize| rules.iter().all(|rule| !rule.without_provider.contains(node));
    let is_connected = |node: &usize| majorities.iter().any(|majority| is_connected_to_all(*node, majority));
    (0..nodes).filter(has_provider).filter(is_connected).collect()
}

/// Returns the node's first failed request or probe in a period.
fn check_node(history: &History, node: usize, from_ms: u64, until_ms: u64) -> Option<String> {
    let failed = history.requests.iter().find(|request: &&Request| {
        // The guest's key is revoked from time to time, and a client that disconnects gets no response.
        let is_relevant = request.node == node && request.budget == Budget::Ample && !request.by_guest;
        let has_failed = !matches!(request.end, RequestOutcome::Served(_) | RequestOutcome::Left);
        is_relevant && has_failed && from_ms <= request.from_ms && request.until_ms <= until_ms
    });
    if let Some(request) = failed {
        return Some(format!("node-{node} did not serve at {} ms: {:?}", request.from_ms, request.end));
    }
    let mut probes = history.probes.iter().filter(|probe| (from_ms..until_ms).contains(&probe.at_ms));
    let failed = probes.find(|probe| probe.node == node && !probe.ready)?;
    Some(format!("node-{node} was not ready at {} ms", failed.at_ms))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::real::history::{FaultRecord, Probe};
    use crate::real::properties::examples::request;

    /// Nodes 0 to 2 vote. Nobody can call the nodes in `uncallable`.
    fn rule(uncallable: &[usize], without_provider: &[usize]) -> FirewallRecord {
        let callers = |to: &usize| (0..4).map(|from| (from, *to)).collect::<Vec<_>>();
        let blocked_calls = uncallable.iter().flat_map(callers).filter(|(from, to)| from != to).collect();
        FirewallRecord { voters: vec![0, 1, 2], blocked_calls, without_provider: without_provider.to_vec() }
    }

    #[test]
    fn only_the_nodes_of_a_connected_majority_must_serve() {
        for (rules, expected) in [
            (vec![rule(&[], &[])], vec![0, 1, 2, 3]),
            (vec![rule(&[0], &[])], vec![1, 2, 3]),
            (vec![rule(&[0], &[]), rule(&[3], &[2])], vec![1]),
            (vec![rule(&[0], &[]), rule(&[1], &[])], vec![]),
            (vec![], vec![]),
        ] {
            assert_eq!(connected_nodes(4, &rules.iter().collect::<Vec<_>>()), expected, "{rules:?}");
        }
    }

    #[test]
    fn a_connected_node_must_serve_and_be_ready_after_fifteen_seconds() {
        let firewall =
            FaultRecord { until_ms: 40_000, firewall: Some(rule(&[1], &[])), ..FaultRecord::default() };
        let other = FaultRecord { from_ms: 5_000, until_ms: 10_000, ..FaultRecord::default() };
        for (faults, at_ms, found) in [
            (vec![firewall.clone()], 14_000, 0),
            (vec![firewall.clone()], 16_000, 1),
            (vec![firewall.clone()], 41_000, 0),
            (vec![firewall.clone(), other.clone()], 16_000, 0),
            (vec![firewall, other], 26_000, 1),
        ] {
            let requests = vec![request(at_ms, Budget::Ample, RequestOutcome::Failed(503))];
            let refusing = History { nodes: 4, faults: faults.clone(), requests, ..History::default() };
            let probes = vec![Probe { at_ms, node: 0, ready: false, sick: false }];
            let unready = History { nodes: 4, faults, probes, ..History::default() };
            assert_eq!([check(&refusing).len(), check(&unready).len()], [found; 2], "{at_ms}");
        }
    }
}
