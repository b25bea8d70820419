//! The capacity that is left to nodes which have stopped reporting.
//!
//! Such a node may be down or only partitioned. If it is down, its clients move, and their flows grow on the other
//! nodes. Until they do, each side of a partition leaves the other its last share.

use std::collections::BTreeMap;

use super::service::{Counters, Served, Service};
use super::{Request, Settings};
use crate::time::NodeTime;

/// A share is kept for this long, because the flow's clients may be gone too.
const TTL_MS: u64 = 120_000;
/// A flow competes here if the reachable nodes have served this fraction of what the unreachable one had.
const PRESENT: f64 = 0.05;
const MAX_RESERVED: f64 = 0.9;

/// By node, its last flows and the time that it was lost.
#[derive(Debug, Default)]
pub(super) struct Unreachable(BTreeMap<u64, (Vec<LostFlow>, NodeTime)>);

#[derive(Debug)]
struct LostFlow {
    served: Served,
    /// The flow's counter on the reachable nodes at that time.
    reachable_tokens: f64,
}

impl Unreachable {
    pub(super) fn insert(&mut self, node: u64, counters: &Counters, service: &Service, now: NodeTime) {
        let flows = counters
            .served()
            .map(|served| LostFlow { reachable_tokens: service.tokens(&served.flow), served });
        self.0.insert(node, (flows.collect(), now));
    }

    pub(super) fn remove(&mut self, node: u64) {
        self.0.remove(&node);
    }

    pub(super) fn expire(&mut self, now: NodeTime) {
        self.0.retain(|_, (_, at)| now.since(*at) < TTL_MS);
    }

    /// The fraction of the limit that `request` leaves to higher priorities, and by weight to its own.
    pub(super) fn reserved(&self, request: &Request, service: &Service, settings: &Settings) -> f64 {
        let mut higher = 0.0;
        let mut equal = 0.0;
        let mut weight = 0.0;
        let flows = self.0.values().flat_map(|(flows, _)| flows);
        for LostFlow { served, reachable_tokens } in flows.filter(|lost| lost.served.flow != request.flow) {
            let class = settings.class(&served.flow);
            let tokens = service.tokens(&served.flow);
            if class.priority > request.priority {
                let moved = (tokens - reachable_tokens) / served.tokens;
                higher += served.share * (1.0 - moved).clamp(0.0, 1.0);
            } else if class.priority == request.priority && tokens < served.tokens * PRESENT {
                equal += served.share;
                weight += f64::from(class.weight);
            }
        }
        let by_weight = weight / (weight + f64::from(settings.class(&request.flow).weight));
        f64::min(higher + equal.min((1.0 - higher).max(0.0) * by_weight), MAX_RESERVED)
    }
}
