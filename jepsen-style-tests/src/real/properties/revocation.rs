//! The property "what is ended ends": a revoked key or a lowered limit takes effect on every node within 30 s after the
//! change is acknowledged. This holds even across a partition, because leases expire after 30 s. In-flight requests may
//! finish.
//!
//! The test's operator turns two things off and on, and records each attempt as a `Switch`: the guest's API key, and
//! the `swing` budget, whose limit it lowers to almost zero.
//!
//! The exception to the rule is a region with a regional group, which keeps serving during a partition without
//! learning of changes.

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

    let mut violations = Vec::new();
    for request in &history.requests {
        let uses_target = match target {
            SwitchTarget::Key => request.by_guest,
            SwitchTarget::Limit => request.budget == Budget::Swing,
        };
        let is_served = matches!(request.end, RequestOutcome::Served(_));
        if uses_target && is_served && must_be_refused(history, &switches, request) {
            let Request { node, from_ms, .. } = request;
            violations.push(format!(
                "{target:?} was disabled, but node-{node} served a request that was sent at {from_ms} ms"
            ));
        }
    }
    violations
}

/// Whether the request's node must have known that the target was disabled. `switches` is sorted by time.
fn must_be_refused(history: &History, switches: &[&Switch], request: &Request) -> bool {
    // Only the last switch that was sent before the request ended matters.
    let Some(last) = switches.iter().rfind(|switch| switch.from_ms <= request.until_ms) else { return false };
    if last.on || may_be_undone(history, switches, last) {
        return false;
    }
    // A switch that was not acknowledged may never have taken effect.
    let Some(disabled_ms) = last.acknowledged_ms else { return false };
    request.from_ms > disabled_ms + DEADLINE_MS && !may_be_cut_off(history, request, disabled_ms)
}

/// Whether an earlier attempt to enable the target may have taken effect after `disable`. That happens if the attempt
/// was sent to a paused node, which resumes only after `disable` was sent.
fn may_be_undone(history: &History, switches: &[&Switch], disable: &Switch) -> bool {
    let mut pending_enables = switches
        .iter()
        .filter(|switch| switch.on && switch.acknowledged_ms.is_none() && switch.from_ms < disable.from_ms);
    pending_enables.any(|enable| {
        let mut stops = history.faults.iter().filter(|fault| fault.stops);
        stops.any(|fault| fault.from_ms <= enable.from_ms && disable.from_ms <= fault.until_ms)
    })
}

/// Whether the request's node has a regional group, and a partition may have kept a change from reaching it.
fn may_be_cut_off(history: &History, request: &Request, changed_ms: u64) -> bool {
    let has_group =
        regions::group_members(history.nodes, history.distance_ms).any(|node| node == request.node);
    let mut partitions = history.faults.iter().filter(|fault| fault.partitions);
    has_group
        && partitions.any(|partition| {
            let began_before_deadline = partition.from_ms <= changed_ms + DEADLINE_MS;
            let may_still_lag = request.from_ms <= partition.until_ms + CATCH_UP_MS;
            began_before_deadline && may_still_lag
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
