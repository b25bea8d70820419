//! After a fault is repaired, every node serves again within 15 s without intervention, and keeps serving. The check
//! uses the ample budget, which is never exhausted. It is skipped if another fault starts within the 15 s.

use crate::real::history::{Budget, FaultRecord, History, Request, RequestOutcome};

const RECOVERY_MS: u64 = 15_000;

/// Lists the nodes that did not recover from a fault.
pub fn check(history: &History) -> Vec<String> {
    let mut violations = Vec::new();
    for repaired in &history.faults {
        let next_fault_ms = next_fault_ms(history, repaired);
        if next_fault_ms <= repaired.until_ms + RECOVERY_MS {
            continue;
        }
        for node in 0..history.nodes {
            violations.extend(check_node(history, node, repaired.until_ms, next_fault_ms));
        }
    }
    violations
}

/// The earliest start of a fault that outlasts `repaired`, or the end of the run if there is none. If the two faults
/// overlap, this is before the repair.
fn next_fault_ms(history: &History, repaired: &FaultRecord) -> u64 {
    let later = history.faults.iter().filter(|other| other.until_ms > repaired.until_ms);
    later.map(|other| other.from_ms).min().unwrap_or(history.lasted_ms)
}

/// Checks one node's requests between a repair and the next fault. Returns the first violation.
fn check_node(history: &History, node: usize, repaired_ms: u64, next_fault_ms: u64) -> Option<String> {
    let is_relevant = |request: &&Request| {
        let is_fault_free = repaired_ms <= request.from_ms && request.until_ms <= next_fault_ms;
        // The guest's key is revoked from time to time, and a client that disconnects gets no response.
        let expects_response = !request.by_guest && request.end != RequestOutcome::Left;
        request.node == node && request.budget == Budget::Ample && is_fault_free && expects_response
    };
    let requests: Vec<&Request> = history.requests.iter().filter(is_relevant).collect();
    let is_served = |request: &Request| matches!(request.end, RequestOutcome::Served(_));
    let deadline_ms = repaired_ms + RECOVERY_MS;

    let has_recovered = requests.iter().any(|request| request.until_ms <= deadline_ms && is_served(request));
    if !has_recovered {
        return Some(format!("node-{node} did not serve within 15 s of the repair at {repaired_ms} ms"));
    }
    let failed = requests.iter().find(|request| request.from_ms > deadline_ms && !is_served(request))?;
    Some(format!("node-{node} did not serve at {} ms: {:?}", failed.from_ms, failed.end))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::real::properties::examples::request;

    #[test]
    fn a_node_must_recover_within_fifteen_seconds() {
        let struck = FaultRecord { until_ms: 10_000, nodes: vec![0], ..FaultRecord::default() };
        let good = RequestOutcome::Served(20);
        let bad = RequestOutcome::Failed(503);
        for (ends, found) in [
            (vec![(11_000, bad), (24_000, good), (26_000, good)], 0),
            (vec![(9_000, good), (11_000, bad), (26_000, good)], 1), // Too late.
            (vec![(11_000, good), (26_000, bad)], 1),                // Failed again.
            (vec![], 1),
        ] {
            let requests = ends.iter().map(|(at_ms, end)| request(*at_ms, Budget::Ample, *end)).collect();
            let faults = vec![struck.clone()];
            let history = History { nodes: 1, lasted_ms: 30_000, faults, requests, ..History::default() };
            assert_eq!(check(&history).len(), found, "{ends:?}");
        }
    }
}
