//! Backends that other nodes report as unhealthy. Reports are hints that expire: they open a circuit breaker earlier,
//! and the breaker closes as usual.

use std::collections::{BTreeMap, BTreeSet};

use super::view::{NodeId, View};

/// The maximum lifetime of a report, so that a node with a fast clock cannot disable a backend for long.
pub const MAX_REPORT_AGE_MS: u64 = 60_000;

/// The combined reports of other nodes about one backend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HealthReport {
    /// The latest expiry of any report, in Unix milliseconds.
    pub until_ms: u64,
    /// The reporting nodes.
    pub reporters: BTreeSet<NodeId>,
}

/// Reports by backend name.
pub type HealthReports = BTreeMap<String, HealthReport>;

/// Tracks when each report was first received.
#[derive(Debug, Default)]
pub(super) struct ReportTracker {
    /// The current reports, by node and backend.
    first_seen: BTreeMap<(NodeId, String), FirstSeen>,
}

#[derive(Debug)]
struct FirstSeen {
    /// The expiry that the node reported.
    until_ms: u64,
    received_at_ms: u64,
}

impl ReportTracker {
    /// Returns the reports of all nodes except `own` that are valid at `now_ms`. A report is valid until its expiry,
    /// but for at most `MAX_REPORT_AGE_MS` after it was first received.
    pub(super) fn reports(&mut self, view: &View, own: NodeId, now_ms: u64) -> HealthReports {
        let mut first_seen = BTreeMap::new();
        let mut reports = HealthReports::new();
        for (&node, peer) in view.iter().filter(|(node, _)| **node != own) {
            for (backend, &reported_until_ms) in &peer.status.unhealthy {
                let key = (node, backend.clone());
                let received_at_ms = match self.first_seen.get(&key) {
                    Some(seen) if seen.until_ms == reported_until_ms => seen.received_at_ms,
                    Some(_) | None => now_ms,
                };
                first_seen.insert(key, FirstSeen { until_ms: reported_until_ms, received_at_ms });

                let until_ms = reported_until_ms.min(received_at_ms.saturating_add(MAX_REPORT_AGE_MS));
                if until_ms > now_ms {
                    let report = reports
                        .entry(backend.clone())
                        .or_insert_with(|| HealthReport { until_ms, reporters: BTreeSet::new() });
                    report.until_ms = report.until_ms.max(until_ms);
                    report.reporters.insert(node);
                }
            }
        }
        self.first_seen = first_seen;
        reports
    }
}

#[cfg(test)]
mod tests {
    use super::super::view::{NodeInfo, NodeStatus, Peer, ServingState};
    use super::*;

    fn view(announced: &[(NodeId, u64)]) -> View {
        let peer = |until_ms| Peer {
            info: NodeInfo::default(),
            status: NodeStatus {
                serving_state: ServingState::Serving,
                unhealthy: [("b".to_owned(), until_ms)].into(),
                ..NodeStatus::default()
            },
            applied: 0,
            generation: 1,
            gossip: ([127, 0, 0, 1], 1).into(),
        };
        announced.iter().map(|(node, until_ms)| (*node, peer(*until_ms))).collect()
    }

    #[test]
    #[rustfmt::skip]
    fn health_reports_expire() {
        /// The current time, the announced reports (node, expiry), and the expected expiry and reporters.
        type Step = (u64, &'static [(NodeId, u64)], Option<(u64, &'static [NodeId])>);
        const FAR: u64 = u64::MAX;
        let mut tracker = ReportTracker::default();
        let steps: [Step; 9] = [
            // now   reporter, until         expected until, reporters       why
            (  1_000, &[],                   None),                          // no reports
            (  1_000, &[(1, 9_000)],         None),                          // its own report is ignored
            (  1_000, &[(2, 9_000)],         Some((9_000, &[2]))),
            (  8_999, &[(2, 9_000)],         Some((9_000, &[2]))),           // to the last moment
            (  9_000, &[(2, 9_000)],         None),                          // expired, though still announced
            ( 10_000, &[(2, FAR), (3, 11_000)], Some((70_000, &[2, 3]))),    // two reporters; the expiry is capped
            ( 12_000, &[(2, FAR), (3, 11_000)], Some((70_000, &[2]))),       // counted from when it was first received
            ( 70_000, &[(2, FAR)],           None),
            ( 70_000, &[(2, 80_000)],        Some((80_000, &[2]))),          // announced again
        ];
        for (step, (now_ms, announced, expected)) in steps.into_iter().enumerate() {
            let reports = tracker.reports(&view(announced), 1, now_ms);
            let expected = expected.map(|(until_ms, by)| HealthReport { until_ms, reporters: by.iter().copied().collect() });
            assert_eq!(reports.get("b"), expected.as_ref(), "step {step}");
        }
        assert!(tracker.reports(&view(&[]), 1, 70_000).is_empty(), "a dead node has no reports");
        assert!(tracker.first_seen.is_empty(), "and is forgotten");
    }
}
