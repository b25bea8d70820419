//! Shares circuit breaker state through gossip. When a breaker opens, other nodes mark the upstream as suspect within
//! two gossip rounds. The report is withdrawn when the breaker closes.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tollgate_cluster::gossip::health::HealthReports;
use tollgate_runtime::clock;
use tollgate_runtime::ticks::next_tick;
use tollgate_upstream::Breakers;

use crate::state::gateway::Gateway;

/// Interval between polls of the breakers.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Separates an address from a model in a gossiped name.
const MODEL_SEPARATOR: &str = " model ";

/// Publishes this node's open breakers and applies the reports of other nodes. Never returns.
pub async fn run(gateway: Arc<Gateway>, breakers: Breakers) {
    let gossip = gateway.member.node.gossip();
    let mut reports = gossip.unhealthy();
    let mut reported = ReportedHealth::default();
    loop {
        next_tick(POLL_INTERVAL).await;
        let now_ms = gateway.elapsed_ms();
        for update in reported.updates(&breakers, now_ms) {
            match update {
                HealthUpdate::Unhealthy { name, for_ms } => {
                    tracing::info!(upstream = %name, "circuit breaker opened, notifying other nodes");
                    gossip.announce_unhealthy(&name, clock::system_time() + Duration::from_millis(for_ms));
                }
                HealthUpdate::Healthy { name } => gossip.announce_healthy(&name),
            }
        }
        apply_peer_reports(&mut reports, &breakers, now_ms);
    }
}

/// The open breakers that this node has reported to its peers.
#[derive(Debug, Default)]
struct ReportedHealth {
    until_ms: BTreeMap<String, u64>,
}

/// A change in an upstream's health, to be gossiped.
#[derive(Debug, PartialEq, Eq)]
enum HealthUpdate {
    Unhealthy { name: String, for_ms: u64 },
    Healthy { name: String },
}

impl ReportedHealth {
    /// Returns the changes since the previous call.
    fn updates(&mut self, breakers: &Breakers, now_ms: u64) -> Vec<HealthUpdate> {
        let breakers = open_breakers(breakers);
        let mut updates = Vec::new();
        self.until_ms.retain(|name, _| {
            let is_open = breakers.contains_key(name);
            if !is_open {
                updates.push(HealthUpdate::Healthy { name: name.clone() });
            }
            is_open
        });
        for (name, &until_ms) in &breakers {
            if until_ms > now_ms && self.until_ms.get(name) != Some(&until_ms) {
                self.until_ms.insert(name.clone(), until_ms);
                updates.push(HealthUpdate::Unhealthy { name: name.clone(), for_ms: until_ms - now_ms });
            }
        }
        updates
    }
}

/// Returns the expiry of each open breaker, keyed by its gossiped name.
fn open_breakers(breakers: &Breakers) -> BTreeMap<String, u64> {
    let mut open = BTreeMap::new();
    for (name, breaker) in &*breakers.lock().unwrap_or_else(PoisonError::into_inner) {
        if let Some(until_ms) = breaker.open_until() {
            open.insert(name.clone(), until_ms);
        }
        for (model, breaker) in breaker.models.all() {
            if let Some(until_ms) = breaker.open_until() {
                open.insert(format!("{name}{MODEL_SEPARATOR}{model}"), until_ms);
            }
        }
    }
    open
}

/// Applies peers' reports only when they change, so that a later local success overrides them.
fn apply_peer_reports(reports: &mut watch::Receiver<HealthReports>, breakers: &Breakers, now_ms: u64) {
    if !reports.has_changed().unwrap_or(false) {
        return;
    }
    let unix_ms = clock::unix_ms();
    let breakers = breakers.lock().unwrap_or_else(PoisonError::into_inner);
    for (name, report) in &*reports.borrow_and_update() {
        // A report expires at a Unix time, but breakers count milliseconds since this node started.
        let until_ms = now_ms + report.until_ms.saturating_sub(unix_ms);
        if let Some(breaker) = breakers.get(name) {
            breaker.mark_suspect(until_ms);
        } else if let Some((address, model)) = name.split_once(MODEL_SEPARATOR)
            && let Some(breaker) = breakers.get(address)
        {
            breaker.models.entry(model, now_ms).mark_suspect(until_ms);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tollgate_cluster::gossip::health::HealthReport;
    use tollgate_upstream::breaker::{Breaker, Health};

    fn setup() -> (Breakers, Arc<Breaker>) {
        let breakers = Breakers::default();
        let breaker = Arc::new(Breaker::default());
        breakers.lock().unwrap().insert("b".to_owned(), Arc::clone(&breaker));
        (breakers, breaker)
    }

    #[test]
    fn an_open_breaker_is_reported_once_and_then_cleared() {
        let (breakers, breaker) = setup();
        let mut reported = ReportedHealth::default();
        let name = || "b".to_owned();
        assert_eq!(reported.updates(&breakers, 10), [], "all is well");
        (0..5).for_each(|_| breaker.record_failure(10));
        assert_eq!(
            reported.updates(&breakers, 110),
            [HealthUpdate::Unhealthy { name: name(), for_ms: 1_900 }]
        );
        assert_eq!(reported.updates(&breakers, 210), [], "already reported");
        assert!(breaker.probe(2_010));
        breaker.record_failure(2_020);
        assert_eq!(
            reported.updates(&breakers, 2_020),
            [HealthUpdate::Unhealthy { name: name(), for_ms: 4_000 }],
            "longer"
        );
        breaker.record_success();
        assert_eq!(reported.updates(&breakers, 2_100), [HealthUpdate::Healthy { name: name() }]);
        (0..5).for_each(|_| breaker.record_failure(3_000));
        assert_eq!(reported.updates(&breakers, 3_000).len(), 1);
        breakers.lock().unwrap().clear();
        assert_eq!(
            reported.updates(&breakers, 3_100),
            [HealthUpdate::Healthy { name: name() }],
            "the backend was removed"
        );
    }

    #[test]
    fn a_peer_report_is_applied_once() {
        let (breakers, breaker) = setup();
        let (others, mut receiver) = watch::channel(HealthReports::default());
        let until_ms = clock::unix_ms() + 60_000;
        let verdict = HealthReport { until_ms, reporters: [2].into() };
        others.send_replace([("b".to_owned(), verdict.clone()), ("other".to_owned(), verdict)].into());
        apply_peer_reports(&mut receiver, &breakers, 10);
        assert_eq!(breaker.check(20), Health::Suspect);
        breaker.record_success();
        apply_peer_reports(&mut receiver, &breakers, 30);
        assert_eq!(breaker.check(40), Health::Closed, "a local success overrides the report");
    }
}
