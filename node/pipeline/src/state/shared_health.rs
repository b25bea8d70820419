//! Shares the health of upstreams among the nodes of a region, so that they all learn of a fault that one detects.
//!
//! Each upstream address has a *monitor*, which tracks its health per model. On every tick, this task gives each
//! monitor the *findings* that the other nodes have gossiped, such as "this model is avoided here". It then gossips the
//! monitors' own findings.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD_NO_PAD as BASE64;
use hashbrown::HashMap;
use serde::{Deserialize, Serialize};
use tollgate_cluster::gossip::view::{MAX_FINDINGS_BYTES, NodeId, ServingState, View};
use tollgate_routing::health::{Finding, ModelId, PeerFinding, Reason, TICK_MS};
use tollgate_runtime::ticks::next_tick;
use tollgate_upstream::Monitors;

use crate::state::gateway::Gateway;

/// A finding in the form that is gossiped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Report {
    /// The ID of the address's monitor.
    address: u32,
    model: ModelId,
    finding: Finding,
}

/// The findings of the other nodes in this node's region.
#[derive(Default)]
pub(super) struct Region {
    /// The number of serving nodes, including this one.
    size: usize,
    by_address: HashMap<u32, Vec<PeerFinding>>,
}

/// Ticks all monitors and gossips their findings. Never returns.
pub async fn run(gateway: Arc<Gateway>, monitors: Monitors) {
    let node = &gateway.member.node;
    let peers = node.gossip().peers();
    // The models and addresses that were avoided at the last tick.
    let mut avoided = BTreeSet::new();
    loop {
        next_tick(Duration::from_millis(TICK_MS)).await;
        let region = Region::of(&peers.borrow(), node.id());
        let was_avoided = std::mem::take(&mut avoided);
        let mut reports = Vec::new();
        for (name, monitor) in &*monitors.lock() {
            let address = monitor.id();
            let first_new = reports.len();
            monitor.with(|health, now_ms| {
                health.tick(region.findings(address), region.size, now_ms);
                reports.extend(health.findings(now_ms).map(|(model, finding)| Report {
                    address,
                    model,
                    finding,
                }));
            });
            for Report { model, finding, .. } in &reports[first_new..] {
                let Finding::Avoided { fault, .. } = finding else { continue };
                let key = (address, *model);
                let is_first_in_tick = avoided.insert(key);
                if is_first_in_tick && !was_avoided.contains(&key) {
                    let reason = Reason::Fault(*fault).text();
                    tracing::info!(upstream = %name, reason, "circuit breaker opened, notifying other nodes");
                }
            }
        }
        node.gossip().announce_findings(&encode(reports));
    }
}

impl Region {
    /// Reads the gossip of the nodes in the same region as `own`.
    pub(super) fn of(view: &View, own: NodeId) -> Self {
        let mut region = Self { size: 1, ..Self::default() };
        let Some(this) = view.get(&own) else { return region };
        for (&node, peer) in view {
            let is_neighbor = node != own && peer.info.member.region == this.info.member.region;
            if !is_neighbor || peer.status.serving_state != ServingState::Serving {
                continue;
            }
            region.size += 1;
            for Report { address, model, finding } in decode(&peer.status.findings) {
                region.by_address.entry(address).or_default().push(PeerFinding { node, model, finding });
            }
        }
        region
    }

    /// The findings about the address with this monitor ID.
    pub(super) fn findings(&self, address: u32) -> &[PeerFinding] {
        self.by_address.get(&address).map_or(&[], Vec::as_slice)
    }
}

/// Encodes as many reports as fit, the most urgent first. Other nodes detect the remaining faults themselves.
fn encode(mut reports: Vec<Report>) -> String {
    reports.sort_by_key(|report| (Reverse(report.finding.urgency()), report.address, report.model));
    let mut bytes = Vec::new();
    for encoded in reports.iter().filter_map(|report| postcard::to_vec(report).ok()) {
        // Base64 takes four characters for three bytes.
        if bytes.len() + encoded.len() > MAX_FINDINGS_BYTES / 4 * 3 {
            break;
        }
        bytes.extend(encoded);
    }
    BASE64.encode(bytes)
}

/// Decodes the reports up to the first that cannot be read.
fn decode(text: &str) -> Vec<Report> {
    let bytes = BASE64.decode(text).unwrap_or_default();
    let mut rest = &bytes[..];
    let mut reports = Vec::new();
    while let Ok((report, after)) = postcard::take_from_bytes(rest) {
        reports.push(report);
        rest = after;
    }
    reports
}

#[cfg(test)]
mod tests {
    use rand::rngs::SmallRng;
    use rand::{RngExt as _, SeedableRng as _};
    use tollgate_routing::health::{CallerId, Fault};

    use super::*;

    #[test]
    fn the_most_urgent_reports_fit_and_damaged_ones_are_dropped() {
        let mut random = SmallRng::seed_from_u64(1);
        let model = ModelId::of("m");
        let mut report = |finding| Report { address: random.random(), model, finding };
        let mut reports: Vec<Report> =
            (0..100).map(|_| report(Finding::Recovered { caller: CallerId::of("ann") })).collect();
        let avoided = Finding::Avoided {
            fault: Fault::Slow,
            caller: CallerId::ANY,
            cooldowns: 1,
            is_down: false,
            holds_probes: true,
        };
        reports.push(report(avoided));

        let text = encode(reports.clone());
        assert!(text.len() <= MAX_FINDINGS_BYTES);
        let decoded = decode(&text);
        assert!(decoded.len() > 15 && decoded[0] == reports[100], "{decoded:?}");
        for length in 0..text.len() {
            assert!(decoded.starts_with(&decode(&text[..length])));
        }
    }
}
