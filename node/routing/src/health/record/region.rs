//! Shares a target's health with the other nodes of the region.
//!
//! Each node gossips its `Finding`s: the faults that it has seen, and its *avoidances*, which keep the requests of one
//! consumer or of all (`CallerId::ANY`) away from the target. A `Record` adds the other nodes' faults to its own, and
//! keeps its cooldowns and recoveries in step with theirs.

use std::collections::BTreeMap;

use super::Record;
use crate::health::avoidance::Avoidance;
use crate::health::detector::{Evidence, Trip, limit_at};
use crate::health::{CallerId, Ejection, Fault, Finding, PeerFinding, peers};

impl Record {
    /// What the other nodes should know about this target.
    pub(in crate::health) fn findings(&self, now_ms: u64) -> impl Iterator<Item = Finding> {
        let avoidances = self.avoidances.iter().filter_map(move |(&caller, avoidance)| {
            let Avoidance { fault, cooldowns, is_down, .. } = *avoidance;
            let holds_probes = avoidance.holds_probes(now_ms);
            if holds_probes || (avoidance.is_cooling() && avoidance.is_recent(now_ms)) {
                Some(Finding::Avoided { fault, caller, cooldowns, is_down, holds_probes })
            } else if avoidance.has_proven_recovery() && avoidance.is_recent(now_ms) {
                Some(Finding::Recovered { caller })
            } else {
                None
            }
        });
        self.detector.recent_evidence(now_ms).map(Finding::of).into_iter().chain(avoidances)
    }

    /// Applies the other nodes' findings about this target. `region_size` includes this node.
    pub(super) fn weigh_findings<'a>(
        &mut self,
        findings: &(impl Iterator<Item = &'a PeerFinding> + Clone),
        region_size: usize,
        ejection: Ejection,
        now_ms: u64,
    ) {
        let is_avoided_by_peer = findings.clone().any(|peer| {
            matches!(peer.finding, Finding::Avoided { caller: CallerId::ANY, holds_probes: true, .. })
        });
        self.doubted_since_ms =
            if is_avoided_by_peer { self.doubted_since_ms.or(Some(now_ms)) } else { None };
        if findings.clone().next().is_none() {
            return;
        }

        // Each use below replaces the fault with the one that was reported.
        let base = self.trip(Fault::Error, ejection, now_ms);
        if let Some(evidence) = self.region_evidence(findings.clone(), region_size, now_ms) {
            let is_down_at_peer =
                findings.clone().any(|peer| matches!(peer.finding, Finding::Avoided { is_down: true, .. }));
            let is_down = is_down_at_peer || evidence.fault == Fault::Unreachable;
            let nodes = f32::from(u16::try_from(region_size).unwrap_or(u16::MAX));
            // Each further node is another chance of a false alarm, so the limit grows with the region.
            let limit = limit_at(self.tally.rate(now_ms) * nodes) + nodes.ln();
            self.act_on(evidence, Trip { fault: evidence.fault, is_down, limit, ..base });
        }

        // While another node cools down or probes, this node's probes wait.
        for peer in findings.clone() {
            if let Finding::Avoided { fault, caller, cooldowns, is_down, holds_probes: true } = peer.finding
                && let Some(avoidance) = self.avoidances.get_mut(&caller)
            {
                avoidance.is_held = true;
                avoidance.follow_cooldown(cooldowns, Trip { fault, is_down, ..base });
            }
        }
        // Recoveries are applied last, so that they override the other nodes' cooldowns.
        for peer in findings.clone() {
            if let Finding::Recovered { caller } = peer.finding
                && let Some(avoidance) = self.avoidances.get_mut(&caller)
            {
                avoidance.follow_recovery(now_ms);
            }
        }
    }

    /// Adds up the evidence of this node and the others, with one entry per node.
    fn region_evidence<'a>(
        &self,
        findings: impl Iterator<Item = &'a PeerFinding>,
        region_size: usize,
        now_ms: u64,
    ) -> Option<Evidence> {
        let own = self.detector.recent_evidence(now_ms);
        // This node has no faults, and has had a success since another node began to avoid the target.
        let has_newer_success = own.is_none() && self.doubted_since_ms.is_some() && !self.is_doubted();
        let mut by_node: BTreeMap<u64, Evidence> = BTreeMap::new();
        for peer in findings {
            let is_ignored = match peer.finding {
                Finding::Avoided { caller: CallerId::ANY, .. } => has_newer_success,
                // A consumer that keeps failing must not make it easier to move everybody else's requests.
                Finding::Avoided { caller, cooldowns, .. } => {
                    cooldowns > 1 && self.avoidances.contains_key(&caller)
                }
                Finding::Faults { .. } | Finding::Recovered { .. } => false,
            };
            if is_ignored {
                continue;
            }
            let Some(evidence) = peer.finding.evidence() else { continue };
            // If a node reports both faults and an avoidance, its faults are used.
            if matches!(peer.finding, Finding::Faults { .. }) {
                by_node.insert(peer.node, evidence);
            } else {
                by_node.entry(peer.node).or_insert(evidence);
            }
        }
        let nodes: Vec<Evidence> = by_node.into_values().chain(own).collect();
        peers::add_up(&nodes, region_size)
    }
}
