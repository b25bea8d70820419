//! The property "ready means served": if a node answers no request for the scarce budget, its `/readyz` stops returning
//! 200 within 5 s plus five round trips. A refusal for an exhausted budget counts as an answer. A failed probe of a
//! paused or stopped node resets the timer.
//!
//! Also, `/healthz` does not request a restart of a node that is serving.

use crate::real::history::{Budget, History, Probe, Request, RequestOutcome};

const MAX_UNSERVED_MS: u64 = 5_000;
/// A failed `/healthz` probe is wrong if the node serves a request that is sent within this time after the probe.
const HEALTH_WINDOW_MS: u64 = 1_000;

/// Lists each period in which a node's probes were wrong.
pub fn check(history: &History) -> Vec<String> {
    (0..history.nodes)
        .flat_map(|node| check_readiness(history, node))
        .chain(check_liveness(history))
        .collect()
}

/// Lists the probes that requested a restart although the node served a request right afterwards, without restarting.
fn check_liveness(history: &History) -> impl Iterator<Item = String> {
    let served_soon = |probe: &&Probe| {
        history.requests.iter().any(|request| {
            let is_served =
                matches!(request.end, RequestOutcome::Served(_)) && request.budget == Budget::Scarce;
            request.node == probe.node
                && is_served
                && (probe.at_ms..probe.at_ms + HEALTH_WINDOW_MS).contains(&request.from_ms)
        })
    };
    let kept_running = |probe: &&Probe| {
        !history.is_stopped(probe.node, (probe.at_ms, probe.at_ms + HEALTH_WINDOW_MS), 15_000)
    };
    let violations =
        history.probes.iter().filter(|probe| probe.sick).filter(kept_running).filter(served_soon);
    violations
        .map(|probe| format!("node-{} failed /healthz at {} ms but was serving", probe.node, probe.at_ms))
}

fn check_readiness(history: &History, node: usize) -> Vec<String> {
    let strict = |request: &&Request| request.node == node && request.budget == Budget::Scarce;
    let sent: Vec<&Request> = history.requests.iter().filter(strict).collect();
    let mut violations = Vec::new();
    let mut since_ms = None;
    let mut is_reported = false;
    for probe in history.probes.iter().filter(|probe| probe.node == node) {
        let Some(from_ms) = since_ms.filter(|_| probe.ready) else {
            since_ms = probe.ready.then_some(probe.at_ms);
            is_reported = false;
            continue;
        };
        // A request that was still waiting at the probe counts if it was answered later.
        let is_answered = |request: &Request| {
            request.is_answered() && request.from_ms <= probe.at_ms && from_ms <= request.until_ms
        };
        let has_ended = |request: &Request| (from_ms..=probe.at_ms).contains(&request.until_ms);
        if sent.iter().any(|request| is_answered(request)) {
            since_ms = Some(probe.at_ms);
            is_reported = false;
        } else if probe.at_ms - from_ms > MAX_UNSERVED_MS + 10 * history.distance_ms
            && sent.iter().any(|request| has_ended(request))
        {
            if is_reported {
                violations.pop(); // Replace the earlier report of the same period.
            }
            let until_ms = probe.at_ms;
            violations
                .push(format!("node-{node} was ready from {from_ms} to {until_ms} ms but answered nothing"));
            is_reported = true;
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::real::properties::examples::request;

    /// Counts the violations in 8 s of requests, one every 500 ms, with probes between them.
    fn found(end: impl Fn(u64) -> RequestOutcome, ready: impl Fn(u64) -> bool) -> usize {
        let times = || (0..16).map(|number| number * 500);
        let requests = times().map(|at_ms| request(at_ms, Budget::Scarce, end(at_ms))).collect();
        let probes = times()
            .map(|at_ms| Probe { at_ms: at_ms + 200, node: 0, ready: ready(at_ms), sick: false })
            .collect();
        check(&History { nodes: 1, requests, probes, ..History::default() }).len()
    }

    #[test]
    fn a_failing_node_must_report_unready_within_five_seconds() {
        assert_eq!(found(|_| RequestOutcome::Failed(503), |_| true), 1);
        assert_eq!(found(|_| RequestOutcome::Failed(503), |at_ms| at_ms < 4_000), 0, "unready in time");
        assert_eq!(found(|_| RequestOutcome::Failed(503), |at_ms| at_ms != 4_000), 0, "the timer was reset");
        assert_eq!(found(|_| RequestOutcome::Refused, |_| true), 0, "a refusal is an answer");
        assert_eq!(
            found(
                |at_ms| if at_ms == 4_000 { RequestOutcome::Served(1) } else { RequestOutcome::Lost },
                |_| true
            ),
            0
        );
    }

    #[test]
    fn answers_under_another_budget_do_not_count_in_a_region_with_a_group() {
        let times = || (0..16).map(|number| number * 500);
        let ends =
            [(Budget::Scarce, RequestOutcome::Failed(503)), (Budget::Ample, RequestOutcome::Served(20))];
        let requests =
            times().flat_map(|at_ms| ends.map(|(budget, end)| request(at_ms, budget, end))).collect();
        let probes = times().map(|at_ms| Probe { at_ms, node: 0, ready: true, sick: false }).collect();
        assert_eq!(
            check(&History { nodes: 9, distance_ms: 40, requests, probes, ..History::default() }).len(),
            1
        );
    }
}
