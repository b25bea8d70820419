//! The property "what is ended ends": a revoked key or lowered limit takes effect on every node within 30 s of its
//! acknowledgement, even across a partition, because leases expire after 30 s. In-flight requests may finish.

use crate::real::history::{Budget, End, History, Request, Switch, Switched};

/// The lease validity of 30 s, plus the time that a request may wait for admission.
const WITHIN_MS: u64 = 32_000;

/// Lists the requests that were served after the deadline.
pub fn check(history: &History) -> Vec<String> {
    [Switched::Key, Switched::Limit].into_iter().flat_map(|what| of(history, what)).collect()
}

fn of(history: &History, what: Switched) -> Vec<String> {
    let mut switches: Vec<&Switch> = history.switches.iter().filter(|switch| switch.what == what).collect();
    switches.sort_by_key(|switch| switch.from_ms);
    let pays = |request: &&Request| match what {
        Switched::Key => request.by_guest,
        Switched::Limit => request.budget == Budget::Swing,
    };
    let served = history.requests.iter().filter(pays).filter(|one| matches!(one.end, End::Served(_)));
    // An unacknowledged change that was sent to a paused node may take effect when the node resumes.
    let may_be_undone = |off: &Switch| {
        let mut open =
            switches.iter().filter(|on| on.on && on.acknowledged_ms.is_none() && on.from_ms < off.from_ms);
        open.any(|on| {
            history
                .faults
                .iter()
                .any(|fault| fault.stops && fault.from_ms <= on.from_ms && off.from_ms <= fault.until_ms)
        })
    };
    let is_ended = |one: &&Request| {
        // The last change that was sent before the request ended.
        let last = switches.iter().take_while(|switch| switch.from_ms <= one.until_ms).last();
        let ended_ms = last
            .filter(|switch| !switch.on && !may_be_undone(switch))
            .and_then(|switch| switch.acknowledged_ms);
        ended_ms.is_some_and(|ended_ms| one.from_ms > ended_ms + WITHIN_MS)
    };
    let wrong = served.filter(is_ended);
    wrong.map(|one| format!("{what:?}: node-{} served at {} ms", one.node, one.from_ms)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::real::promises::examples::request;

    #[test]
    fn a_revocation_must_apply_within_thirty_seconds() {
        let switch =
            |from_ms, acknowledged_ms, on| Switch { from_ms, acknowledged_ms, what: Switched::Limit, on };
        let off = switch(10_000, Some(11_000), false);
        for (switches, at_ms, found) in [
            (vec![off.clone()], 5_000, 0),
            (vec![off.clone()], 40_000, 0),
            (vec![off.clone()], 50_000, 1),
            (vec![off.clone(), switch(49_000, Some(50_000), true)], 50_000, 0),
            (vec![off.clone(), switch(49_000, None, true)], 50_000, 0), // May have been applied.
            (vec![switch(10_000, None, false)], 50_000, 0),
        ] {
            let requests = vec![request(at_ms, Budget::Swing, End::Served(20))];
            let history = History { nodes: 1, switches, requests, ..History::default() };
            assert_eq!(check(&history).len(), found, "{at_ms}: {:?}", history.switches);
        }
    }
}
