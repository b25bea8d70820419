//! A running node responds to every request, if only with an error. No connection breaks, and no client waits over 15
//! s.

use crate::real::history::{End, History};

/// The time that a node may need to serve again after it was killed, or restarted itself because of a full disk.
const BACK_MS: u64 = 15_000;

/// Lists the requests that got no response.
pub fn check(history: &History) -> Vec<String> {
    let lost = history.requests.iter().filter(|one| {
        one.end == End::Lost && !history.is_stopped(one.node, (one.from_ms, one.until_ms), BACK_MS)
    });
    lost.map(|one| format!("node-{} did not answer {} at {} ms", one.node, one.model, one.from_ms)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::real::history::{Budget, Struck};
    use crate::real::promises::examples::request;

    #[test]
    fn only_a_stopped_node_may_fail_to_respond() {
        let struck =
            |stops| Struck { from_ms: 1_000, until_ms: 2_000, nodes: vec![0], stops, ..Struck::default() };
        for (at_ms, end, stops, found) in [
            (1_500, End::Lost, true, 0),
            (950, End::Lost, true, 0), // In flight when the node stopped.
            (1_500, End::Lost, false, 1),
            (500, End::Lost, true, 1),
            (30_000, End::Lost, true, 1),
            (1_500, End::Failed(503), false, 0),
            (1_500, End::Left, false, 0),
        ] {
            let requests = vec![request(at_ms, Budget::Ample, end)];
            let history = History { nodes: 1, faults: vec![struck(stops)], requests, ..History::default() };
            assert_eq!(check(&history).len(), found, "{at_ms} {end:?}");
        }
    }
}
