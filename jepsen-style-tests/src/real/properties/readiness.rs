//! The property "ready means served": a node's health endpoints agree with what its clients see.
//!
//! - A node that answers no requests must stop returning 200 from `/readyz` within 5 s plus five round trips. A refusal
//!   for an exhausted budget counts as an answer. Readiness says nothing about providers, so a node that is cut off
//!   from the provider is exempt.
//! - A node that is serving must not fail `/healthz`, which would get it restarted.
//!
//! Only requests under the scarce budget count. It is the test's strict budget whose limit is below demand.

use crate::real::history::{Budget, History, Probe, Request, RequestOutcome};

/// A node may be ready without answering for this time, plus `MAX_UNANSWERED_ROUND_TRIPS` between regions.
const MAX_UNANSWERED_MS: u64 = 5_000;
const MAX_UNANSWERED_ROUND_TRIPS: u64 = 5;
/// A failed `/healthz` probe is wrong if the node serves a request that is sent within this time after the probe.
const HEALTH_WINDOW_MS: u64 = 1_000;
/// `/healthz` is not checked for this long after a fault that paused or stopped the node.
const RECOVERY_MS: u64 = 15_000;

/// Lists each period in which a node's probes were wrong.
pub fn check(history: &History) -> Vec<String> {
    let mut violations = Vec::new();
    for node in 0..history.nodes {
        violations.extend(check_readiness(history, node));
    }
    for probe in &history.probes {
        if probe.sick && was_serving_after(history, probe) {
            violations
                .push(format!("node-{} failed /healthz at {} ms but was serving", probe.node, probe.at_ms));
        }
    }
    violations
}

/// Lists the periods in which a node was ready for too long without answering a request.
fn check_readiness(history: &History, node: usize) -> Vec<String> {
    let is_relevant = |request: &&Request| request.node == node && request.budget == Budget::Scarce;
    let requests: Vec<&Request> = history.requests.iter().filter(is_relevant).collect();
    let round_trip_ms = 2 * history.distance_ms;
    let allowed_ms = MAX_UNANSWERED_MS + MAX_UNANSWERED_ROUND_TRIPS * round_trip_ms;

    let mut violations = Vec::new();
    // The current period in which the node is ready and has answered nothing. `None` while the node is not ready.
    let mut current: Option<UnansweredPeriod> = None;
    for probe in history.probes.iter().filter(|probe| probe.node == node) {
        if !probe.ready || history.lacks_provider(node, (probe.at_ms, probe.at_ms)) {
            current = None;
            continue;
        }
        let until_ms = probe.at_ms;
        let period = current.get_or_insert(UnansweredPeriod::starting_at(until_ms));
        let from_ms = period.from_ms;

        if any_answered(&requests, from_ms, until_ms) {
            *period = UnansweredPeriod::starting_at(until_ms);
        } else if until_ms - from_ms > allowed_ms && any_ended(&requests, from_ms, until_ms) {
            // The period has grown since it was last reported, so the new report replaces the old one.
            if period.is_reported {
                violations.pop();
            }
            violations
                .push(format!("node-{node} was ready from {from_ms} to {until_ms} ms but answered nothing"));
            period.is_reported = true;
        }
    }
    violations
}

/// A period in which every `/readyz` probe of a node succeeded, and the node answered no request.
struct UnansweredPeriod {
    from_ms: u64,
    /// Whether the period is already in the list of violations.
    is_reported: bool,
}

impl UnansweredPeriod {
    const fn starting_at(from_ms: u64) -> Self {
        Self { from_ms, is_reported: false }
    }
}

/// Whether a request that was in flight during the interval got an answer, even if the answer came later.
fn any_answered(requests: &[&Request], from_ms: u64, until_ms: u64) -> bool {
    requests
        .iter()
        .any(|request| request.is_answered() && request.from_ms <= until_ms && from_ms <= request.until_ms)
}

/// Whether a request ended during the interval. If none did, there is no evidence that the node was failing.
fn any_ended(requests: &[&Request], from_ms: u64, until_ms: u64) -> bool {
    requests.iter().any(|request| (from_ms..=until_ms).contains(&request.until_ms))
}

/// Whether the probed node served a request that was sent right after the probe. It is false around a fault that
/// stopped the node, because the node may have been restarted in between.
fn was_serving_after(history: &History, probe: &Probe) -> bool {
    let window = probe.at_ms..probe.at_ms + HEALTH_WINDOW_MS;
    if history.is_stopped(probe.node, (window.start, window.end), RECOVERY_MS) {
        return false;
    }
    history.requests.iter().any(|request| {
        request.node == probe.node
            && request.budget == Budget::Scarce
            && matches!(request.end, RequestOutcome::Served(_))
            && window.contains(&request.from_ms)
    })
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
