//! `/readyz` does not go on saying 200 for over 5 s and five round trips while the node answers no request of the strict budget. That the budget is
//! spent is an answer. A node that stands still or is gone says nothing, so its time begins anew.
//!
//! And `/healthz` does not ask for a new start of a node that serves.

use crate::real::history::{Budget, End, History, Probe, Request};

const WITHIN_MS: u64 = 5_000;
const SICK_MS: u64 = 1_000;

/// Every node that did, once for each time that it began.
pub fn check(history: &History) -> Vec<String> {
    (0..history.nodes).flat_map(|node| of_node(history, node)).chain(sick(history)).collect()
}

/// Every time that a node asked for a new start, and had just served without one.
fn sick(history: &History) -> impl Iterator<Item = String> {
    let served_soon = |probe: &&Probe| {
        history.requests.iter().any(|one| {
            let is_served = matches!(one.end, End::Served(_)) && one.budget == Budget::Scarce;
            one.node == probe.node && is_served && (probe.at_ms..probe.at_ms + SICK_MS).contains(&one.from_ms)
        })
    };
    let stays =
        |probe: &&Probe| !history.is_stopped(probe.node, (probe.at_ms, probe.at_ms + SICK_MS), 15_000);
    let wrong = history.probes.iter().filter(|probe| probe.sick).filter(stays).filter(served_soon);
    wrong.map(|probe| format!("node-{} asked for a new start at {} ms and served", probe.node, probe.at_ms))
}

fn of_node(history: &History, node: usize) -> Vec<String> {
    // A region with a quota of its own stays ready when it is cut off, also once its part of one budget is used up.
    let has_group = history.distance_ms > 0 && (node % 3..history.nodes).step_by(3).count() >= 3;
    let strict = |one: &&Request| {
        one.node == node && (one.budget == Budget::Scarce || has_group && one.budget == Budget::Ample)
    };
    let asked: Vec<&Request> = history.requests.iter().filter(strict).collect();
    let (mut wrong, mut since_ms, mut is_told) = (Vec::new(), None, false);
    for probe in history.probes.iter().filter(|probe| probe.node == node) {
        let Some(from_ms) = since_ms.filter(|_| probe.ready) else {
            (since_ms, is_told) = (probe.ready.then_some(probe.at_ms), false);
            continue;
        };
        // One that waits and is answered in the end is not forgotten.
        let is_answered =
            |one: &Request| one.is_answered() && one.from_ms <= probe.at_ms && from_ms <= one.until_ms;
        let has_ended = |one: &Request| (from_ms..=probe.at_ms).contains(&one.until_ms);
        if asked.iter().any(|one| is_answered(one)) {
            (since_ms, is_told) = (Some(probe.at_ms), false);
        } else if probe.at_ms - from_ms > WITHIN_MS + 10 * history.distance_ms
            && asked.iter().any(|one| has_ended(one))
        {
            if is_told {
                wrong.pop(); // It went on for longer.
            }
            let until_ms = probe.at_ms;
            wrong.push(format!("node-{node} was ready from {from_ms} to {until_ms} ms and answered nothing"));
            is_told = true;
        }
    }
    wrong
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::real::promises::examples::request;

    /// Requests each 500 ms for 8 s that end so, and probes between them.
    fn found(end: impl Fn(u64) -> End, ready: impl Fn(u64) -> bool) -> usize {
        let times = || (0..16).map(|number| number * 500);
        let requests = times().map(|at_ms| request(at_ms, Budget::Scarce, end(at_ms))).collect();
        let probes = times()
            .map(|at_ms| Probe { at_ms: at_ms + 200, node: 0, ready: ready(at_ms), sick: false })
            .collect();
        check(&History { nodes: 1, requests, probes, ..History::default() }).len()
    }

    #[test]
    fn five_seconds_are_enough_to_notice() {
        assert_eq!(found(|_| End::Failed(503), |_| true), 1);
        assert_eq!(found(|_| End::Failed(503), |at_ms| at_ms < 4_000), 0, "it noticed");
        assert_eq!(found(|_| End::Failed(503), |at_ms| at_ms != 4_000), 0, "it was not ready in between");
        assert_eq!(found(|_| End::Refused, |_| true), 0, "spent is an answer");
        assert_eq!(found(|at_ms| if at_ms == 4_000 { End::Served(1) } else { End::Lost }, |_| true), 0);
    }
}
