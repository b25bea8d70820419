//! After a fault is repaired, every node serves again within 15 s without intervention, and keeps serving. The check
//! uses the ample budget, which is never exhausted. It is skipped if another fault starts within the 15 s.

use crate::real::history::{Budget, FaultRecord, History, RequestOutcome};

const RECOVERY_MS: u64 = 15_000;

/// Lists the nodes that did not recover from a fault.
pub fn check(history: &History) -> Vec<String> {
    let mut violations = Vec::new();
    for healed in &history.faults {
        let Some(next_ms) = next_fault_ms(history, healed) else { continue };
        let deadline_ms = healed.until_ms + RECOVERY_MS;
        if next_ms <= deadline_ms {
            continue;
        }
        for node in 0..history.nodes {
            let of_node = history.requests.iter().filter(|request| {
                let is_ample = request.budget == Budget::Ample && !request.by_guest;
                request.node == node && is_ample && request.from_ms >= healed.until_ms
            });
            let mut fault_free =
                of_node.filter(|request| request.until_ms <= next_ms && request.end != RequestOutcome::Left);
            let is_served = |end| matches!(end, RequestOutcome::Served(_));
            if !fault_free.clone().any(|request| request.until_ms <= deadline_ms && is_served(request.end)) {
                violations.push(format!(
                    "node-{node} did not serve within 15 s of the repair at {} ms",
                    healed.until_ms
                ));
            } else if let Some(late) =
                fault_free.find(|request| request.from_ms > deadline_ms && !is_served(request.end))
            {
                violations.push(format!("node-{node} did not serve at {} ms: {:?}", late.from_ms, late.end));
            }
        }
    }
    violations
}

/// The end of the fault-free period after a fault, or `None` if another fault was still active.
fn next_fault_ms(history: &History, healed: &FaultRecord) -> Option<u64> {
    let mut later = history.faults.iter().filter(|other| other.until_ms > healed.until_ms);
    let next_ms = later.clone().map(|other| other.from_ms).min().unwrap_or(history.lasted_ms);
    later.all(|other| other.from_ms > healed.until_ms).then_some(next_ms)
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
