//! The capacity that is left to nodes which have stopped reporting.
//!
//! Such a node may be down or only partitioned. If it is down, its clients move, and their flows grow on the other
//! nodes. Until they do, each side of a partition leaves the other its last share.
//!
//! A flow is the requests of one class and owner. Here, its *share* is the fraction of the provider's rate that it
//! took.

use std::collections::BTreeMap;

use super::service::{Counters, Served, Service};
use super::{Request, Settings};
use crate::time::NodeTime;

/// A lost node's part of the service is kept for this long.
/// Larger: it idles although the flow's clients are gone too. Smaller: both sides of a partition spend it.
const TTL_MS: u64 = 120_000;
/// A flow counts as present on the reachable nodes once they have served this fraction of what the lost node had.
/// Larger: a part stays reserved for clients that have moved. Smaller: a few requests free it.
const PRESENT: f64 = 0.05;
/// The largest fraction of the limit that is left to lost nodes.
/// Larger: the reachable nodes starve. Smaller: both sides together exceed the limit.
const MAX_RESERVED: f64 = 0.9;

/// The nodes that have stopped reporting, by ID.
#[derive(Debug, Default)]
pub(super) struct Unreachable {
    nodes: BTreeMap<u64, LostNode>,
}

#[derive(Debug)]
struct LostNode {
    /// The flows in the node's last report.
    flows: Vec<LostFlow>,
    lost_at: NodeTime,
}

#[derive(Debug)]
struct LostFlow {
    /// What the flow had received on the lost node.
    served: Served,
    /// The flow's counter on the reachable nodes when the node was lost.
    reachable_tokens: f64,
}

impl Unreachable {
    /// Records that `node` has stopped reporting. `counters` are from its last report. `service` counts the tokens that
    /// each flow has received on the reachable nodes.
    pub(super) fn insert(&mut self, node: u64, counters: &Counters, service: &Service, now: NodeTime) {
        let flows = counters
            .served()
            .map(|served| LostFlow { reachable_tokens: service.tokens(&served.flow), served })
            .collect();
        self.nodes.insert(node, LostNode { flows, lost_at: now });
    }

    /// Records that `node` reports again.
    pub(super) fn remove(&mut self, node: u64) {
        self.nodes.remove(&node);
    }

    pub(super) fn expire(&mut self, now: NodeTime) {
        self.nodes.retain(|_, node| now.since(node.lost_at) < TTL_MS);
    }

    /// The fraction of the limit that `request` must leave to other flows on lost nodes.
    ///
    /// A flow with a higher priority keeps its share, less what has moved to the reachable nodes. Flows with the same
    /// priority divide the rest with the request's flow by weight, unless they are present here and compete directly.
    pub(super) fn reserved(&self, request: &Request, service: &Service, settings: &Settings) -> f64 {
        let mut higher_share = 0.0;
        let mut equal_share = 0.0;
        let mut equal_weight = 0.0;
        for LostFlow { served, reachable_tokens } in self.nodes.values().flat_map(|node| &node.flows) {
            if served.flow == request.flow {
                continue;
            }
            let class = settings.class(&served.flow);
            let tokens = service.tokens(&served.flow);
            if class.priority > request.priority {
                // The flow's growth here since the loss, as a fraction of what it had received on the lost node.
                let moved = (tokens - reachable_tokens) / served.tokens;
                higher_share += served.share * (1.0 - moved).clamp(0.0, 1.0);
            } else if class.priority == request.priority && tokens < served.tokens * PRESENT {
                equal_share += served.share;
                equal_weight += f64::from(class.weight);
            }
        }

        let own_weight = f64::from(settings.class(&request.flow).weight);
        let rest = f64::max(1.0 - higher_share, 0.0);
        let fair_share = rest * (equal_weight / (equal_weight + own_weight));
        // Flows of equal priority keep what they had, but no more than their weight entitles them to.
        f64::min(higher_share + f64::min(equal_share, fair_share), MAX_RESERVED)
    }
}
