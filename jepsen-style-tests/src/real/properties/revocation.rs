//! The property "what is ended ends": a revoked key or a lowered limit takes effect on every node within 30 s after the
//! change is acknowledged. This holds even across a partition, because leases expire after 30 s. In-flight requests may
//! finish.
//!
//! The exception is a region with a regional group, which keeps serving during a partition without learning of changes.

use crate::real::history::{Budget, History, Request, RequestOutcome, Switch, SwitchTarget};
use crate::real::regions;

/// The lease validity of 30 s, plus the time that a request may wait for admission.
const DEADLINE_MS: u64 = 32_000;
/// The time that a region may need to catch up after a partition.
const CATCH_UP_MS: u64 = 15_000;

/// Lists the requests that were served after the deadline.
pub fn check(history: &History) -> Vec<String> {
    [SwitchTarget::Key, SwitchTarget::Limit]
        .into_iter()
        .flat_map(|target| check_target(history, target))
        .collect()
}

fn check_target(history: &History, target: SwitchTarget) -> Vec<String> {
    let mut switches: Vec<&Switch> = history.switches.iter().filter(|switch| switch.what == target).collect();
    switches.sort_by_key(|switch| switch.from_ms);
    let is_affected = |request: &&Request| match target {
        SwitchTarget::Key => request.by_guest,
        SwitchTarget::Limit => request.budget == Budget::Swing,
    };
    let served = history
        .requests
        .iter()
        .filter(is_affected)
        .filter(|request| matches!(request.end, RequestOutcome::Served(_)));
    // An unacknowledged change that was sent to a paused node may take effect when the node resumes.
    let may_be_undone = |off: &Switch| {
        let mut unacknowledged =
            switches.iter().filter(|on| on.on && on.acknowledged_ms.is_none() && on.from_ms < off.from_ms);
        unacknowledged.any(|on| {
            history
                .faults
                .iter()
                .any(|fault| fault.stops && fault.from_ms <= on.from_ms && off.from_ms <= fault.until_ms)
        })
    };
    let is_revoked = |request: &&Request| {
        // The last change that was sent before the request ended.
        let last = switches.iter().take_while(|switch| switch.from_ms <= request.until_ms).last();
        let revoked_ms = last
            .filter(|switch| !switch.on && !may_be_undone(switch))
            .and_then(|switch| switch.acknowledged_ms);
        revoked_ms.is_some_and(|revoked_ms| {
            request.from_ms > revoked_ms + DEADLINE_MS && !may_be_cut_off(history, request, revoked_ms)
        })
    };
    let violations = served.filter(is_revoked);
    let describe = |request: &Request| {
        let node = request.node;
        let from_ms = request.from_ms;
        format!("{target:?} was disabled, but node-{node} served a request that was sent at {from_ms} ms")
    };
    violations.map(describe).collect()
}

/// Whether the request's node has a regional group, and a partition may have kept a change from reaching it.
fn may_be_cut_off(history: &History, request: &Request, changed_ms: u64) -> bool {
    regions::group_members(history.nodes, history.distance_ms).any(|node| node == request.node)
        && history.faults.iter().filter(|fault| fault.partitions).any(|fault| {
            fault.from_ms <= changed_ms + DEADLINE_MS && request.from_ms <= fault.until_ms + CATCH_UP_MS
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::real::history::FaultRecord;
    use crate::real::properties::examples::request;

    #[test]
    fn a_revocation_must_apply_within_thirty_seconds() {
        let switch =
            |from_ms, acknowledged_ms, on| Switch { from_ms, acknowledged_ms, what: SwitchTarget::Limit, on };
        let off = switch(10_000, Some(11_000), false);
        for (switches, at_ms, found) in [
            (vec![off.clone()], 5_000, 0),
            (vec![off.clone()], 40_000, 0),
            (vec![off.clone()], 50_000, 1),
            (vec![off.clone(), switch(49_000, Some(50_000), true)], 50_000, 0),
            (vec![off.clone(), switch(49_000, None, true)], 50_000, 0), // May have been applied.
            (vec![switch(10_000, None, false)], 50_000, 0),
        ] {
            let requests = vec![request(at_ms, Budget::Swing, RequestOutcome::Served(20))];
            let history = History { nodes: 1, switches, requests, ..History::default() };
            assert_eq!(check(&history).len(), found, "{at_ms}: {:?}", history.switches);
        }
    }

    #[test]
    fn only_a_partitioned_region_with_a_group_may_miss_a_revocation() {
        let off =
            Switch { from_ms: 10_000, acknowledged_ms: Some(11_000), what: SwitchTarget::Limit, on: false };
        for (nodes, until_ms, found) in [(7, 55_000, 0), (5, 55_000, 1), (7, 20_000, 1)] {
            let history = History {
                nodes,
                distance_ms: 40,
                faults: vec![FaultRecord { until_ms, partitions: true, ..FaultRecord::default() }],
                switches: vec![off.clone()],
                requests: vec![request(50_000, Budget::Swing, RequestOutcome::Served(20))],
                ..History::default()
            };
            assert_eq!(check(&history).len(), found, "{nodes} nodes, partitioned until {until_ms} ms");
        }
    }
}
