//! A running node responds to every request, even if the response is an error. No connection breaks, and no client
//! waits longer than 15 s, unless its node is cut off from the provider and waits for that.

use crate::real::history::{History, RequestOutcome};

/// The time that a node may need to serve again after it was killed, or after it restarted itself on a full disk.
const RESTART_GRACE_MS: u64 = 15_000;

/// Lists the requests that got no response.
pub fn check(history: &History) -> Vec<String> {
    let lost = history.requests.iter().filter(|request| {
        request.end == RequestOutcome::Lost
            && !history.is_stopped(request.node, (request.from_ms, request.until_ms), RESTART_GRACE_MS)
            && !history.lacks_provider(request.node, (request.from_ms, request.until_ms))
    });
    lost.map(|request| {
        let node = request.node;
        let model = &request.model;
        let from_ms = request.from_ms;
        format!("node-{node} did not respond to a request for {model} that was sent at {from_ms} ms")
    })
    .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::real::history::{Budget, FaultRecord};
    use crate::real::properties::examples::request;

    #[test]
    fn only_a_stopped_node_may_fail_to_respond() {
        let struck = |stops| FaultRecord {
            from_ms: 1_000,
            until_ms: 2_000,
            nodes: vec![0],
            stops,
            ..FaultRecord::default()
        };
        for (at_ms, end, stops, found) in [
            (1_500, RequestOutcome::Lost, true, 0),
            (950, RequestOutcome::Lost, true, 0), // In flight when the node stopped.
            (1_500, RequestOutcome::Lost, false, 1),
            (500, RequestOutcome::Lost, true, 1),
            (30_000, RequestOutcome::Lost, true, 1),
            (1_500, RequestOutcome::Failed(503), false, 0),
            (1_500, RequestOutcome::Left, false, 0),
        ] {
            let requests = vec![request(at_ms, Budget::Ample, end)];
            let history = History { nodes: 1, faults: vec![struck(stops)], requests, ..History::default() };
            assert_eq!(check(&history).len(), found, "{at_ms} {end:?}");
        }
    }
}
