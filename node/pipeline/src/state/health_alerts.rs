//! Tells the webhook when a backend becomes degraded or down, and when it is healthy again.
//!
//! Health is tracked per region, so each region sends its own alerts. Of the nodes that see a problem, the one with the
//! lowest ID reports it, and also reports its end.

use std::sync::Arc;
use std::time::Duration;

use hashbrown::HashMap;
use serde_json::{Value, json};
use tollgate_crds::ResourceName;
use tollgate_ledger::webhook::Webhook;
use tollgate_routing::health::{Finding, Reason, State, Summary};
use tollgate_runtime::clock;
use tollgate_runtime::threads::{SpawnError, spawn_periodic};
use tollgate_upstream::Upstream;

use super::gateway::Gateway;
use super::shared_health::Region;

const INTERVAL: Duration = Duration::from_secs(1);
/// A state is reported once it has been seen this many times in a row.
const STEADY_CHECKS: u32 = 5;

/// What is known about one backend.
#[derive(Default)]
struct Watch {
    state: State,
    /// When `state` was first seen.
    since_ms: u64,
    /// How many times in a row `state` has been seen.
    checks: u32,
    /// The problem that was last reported, by this node or another.
    reported: Option<State>,
    /// Whether this node reports the current problem.
    is_reporter: bool,
}

/// Starts the alert thread, if the node has a webhook.
pub fn start(gateway: Arc<Gateway>) -> Result<(), SpawnError> {
    let Some(webhook) = gateway.history.webhook.clone() else { return Ok(()) };
    let mut watches: HashMap<ResourceName, Watch> = HashMap::new();
    spawn_periodic("health alerts", INTERVAL, move || {
        let config = gateway.config.latest();
        watches.retain(|name, _| config.upstreams.contains_key(name));
        for (name, upstream) in &*config.upstreams {
            let summary = upstream.summary(None, gateway.elapsed_ms());
            let watch = watches.entry(name.clone()).or_default();
            let should_report = watch.observe(&summary, clock::unix_ms());
            if !should_report {
                continue;
            }
            if watch.reported.is_none() {
                watch.is_reporter = !is_reported_by_another(&gateway, upstream);
            }
            if watch.is_reporter {
                webhook.deliver(&body(&gateway, name, &summary, watch.since_ms))?;
            }
            watch.reported = (summary.state > State::Healthy).then_some(summary.state);
        }
        Ok(())
    })
}

impl Watch {
    /// Notes the current state, and returns whether it should be reported.
    fn observe(&mut self, summary: &Summary, now_ms: u64) -> bool {
        // Single failures, rate limits and the steps of a recovery do not cause alerts.
        let is_minor =
            matches!(summary.reason, Some(Reason::NoSuccess | Reason::Paused | Reason::Recovering));
        if is_minor || summary.state == State::Unknown {
            return false;
        }
        if summary.state != self.state {
            self.state = summary.state;
            self.since_ms = now_ms;
            self.checks = 0;
        }
        self.checks = self.checks.saturating_add(1);
        // A backend that moves between down and degraded is reported again only if it gets worse.
        let is_new = match self.reported {
            Some(reported) => self.state == State::Healthy || self.state > reported,
            None => self.state > State::Healthy,
        };
        is_new && self.checks >= STEADY_CHECKS
    }
}

/// Whether a node of this region with a lower ID avoids the backend too.
fn is_reported_by_another(gateway: &Gateway, upstream: &Upstream) -> bool {
    let node = &gateway.member.node;
    let region = Region::of(&node.gossip().peers().borrow(), node.id());
    let mut findings =
        upstream.endpoints().iter().flat_map(|endpoint| region.findings(endpoint.monitor.id()));
    findings.any(|peer| peer.node < node.id() && matches!(peer.finding, Finding::Avoided { .. }))
}

fn body(gateway: &Gateway, backend: &ResourceName, summary: &Summary, since_ms: u64) -> Value {
    let node = &gateway.member.node;
    let region = &node.member().region;
    let state = summary.state.name();
    let reason = summary.reason.map(Reason::text);
    let place = if region.is_empty() { String::new() } else { format!(" in region {region}") };
    let cause = reason.map_or_default(|reason| format!(": {reason}"));
    let backend_hash = tollgate_routing::stable_hash(backend.to_string().bytes());
    json!({
        "id": format!("health-{}-{backend_hash:08x}-{since_ms}", node.id()),
        "type": "backend_health",
        "text": Webhook::plain_text(&format!("Backend {backend} is {state}{place}{cause}")),
        "at_ms": since_ms,
        "backend": backend.to_string(),
        "region": region,
        "node": node.member().name,
        "state": state,
        "reason": reason,
        "error_rate": summary.error_rate(),
        "latency_ms": summary.latency_ms,
    })
}
