//! What nodes tell each other about a queue.
//!
//! Requests wait in a queue on each node for one provider limit. Nodes exchange reports so that they admit these
//! requests in about the same order. The reports use these terms:
//!
//! - A *meter* is something that the provider limits per minute, such as requests or input tokens.
//! - The *cost* of a request is the time in which the provider's limit refills what the request uses.
//! - A node's *debt* on a meter is the cost that it has admitted, but not yet paid from its leases.
//! - A *flow* is the requests of one class and one owner, such as a team.
//! - A flow's *service* is the tokens that it has recently received.
//! - A request's *rank* is its place in the order: by priority, and then by the least service.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::provider::Provider;
use super::service::{Counters, Rank};
use super::{Flow, LimitId, MINUTE_MS};
use crate::time::NodeTime;

/// The demand of a node that has not reported for this long is ignored.
/// Larger: nodes hold back for a dead one. Smaller: a late report upsets the order.
const REPORT_TTL_MS: u64 = 2_000;

/// One node's view of a queue. Nodes of different releases exchange it as JSON, so no field in it may be renamed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Report {
    /// When the report was made, on the sender's clock. It orders reports that arrive out of order.
    pub(super) at: NodeTime,
    /// The request that is next on the sender, if it has to wait.
    pub(super) first: Option<FirstWaiter>,
    /// The cost of that request, if its line is overloaded. Much costlier requests of its flow then yield to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) overloaded_cost_ms: Option<f64>,
    /// The rank of the request that was recently last in the sender's order. A request elsewhere that ranks ahead of it
    /// may run up a larger debt, and so passes it.
    pub(super) last: Option<Rank>,
    /// The sender's waiting requests, by priority.
    pub(super) backlog: Vec<Backlog>,
    /// The sender's largest debt on any meter.
    pub(super) debt_ms: f64,
    /// The number of requests that run on the sender.
    pub(super) running: u64,
    /// How long the sender's requests run on average.
    pub(super) duration_ms: f64,
    /// How long the sender's oldest running request has run.
    pub(super) oldest_ms: u64,
    /// The tokens that the provider has set aside for the sender's running requests. Some providers hold a request's
    /// max output against the limit until it ends.
    pub(super) reserved_tokens: f64,
    /// The tokens that the sender has admitted within the last minute.
    pub(super) volume: f64,
    /// The requests that the sender has admitted within the last minute.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(super) requests: u64,
    /// The service that each flow has received on the sender.
    pub(super) counters: Counters,
    /// What the sender knows about the provider's limits.
    pub(super) provider: Provider,
    /// The limits that are paused, with the remaining time in milliseconds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) pauses: Vec<(LimitId, u64)>,
}

/// The request that is next on a node. It is encoded as a tuple.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(from = "(Rank, Flow)", into = "(Rank, Flow)")]
pub(super) struct FirstWaiter {
    pub(super) rank: Rank,
    pub(super) flow: Flow,
}

/// The requests of one priority that wait on a node. It is encoded as a tuple.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(from = "(i32, usize, f64)", into = "(i32, usize, f64)")]
pub(super) struct Backlog {
    pub(super) priority: i32,
    pub(super) requests: usize,
    /// The total cost of these requests.
    pub(super) cost_ms: f64,
}

/// The latest report of each other node.
#[derive(Debug, Default)]
pub(super) struct Peers {
    /// The reports by node ID.
    reports: BTreeMap<u64, Received>,
    /// When a node's report last expired.
    lost_at: Option<NodeTime>,
}

/// A report, and when it arrived on this node's clock.
#[derive(Debug)]
struct Received {
    report: Report,
    at: NodeTime,
}

impl Peers {
    /// Stores a node's report. Returns false if a newer one is already known.
    pub(super) fn insert(&mut self, node: u64, report: Report, now: NodeTime) -> bool {
        let is_outdated = self.reports.get(&node).is_some_and(|known| known.report.at > report.at);
        if is_outdated {
            return false;
        }
        self.reports.insert(node, Received { report, at: now });
        true
    }

    /// Removes the reports that have expired, and returns them with their nodes.
    pub(super) fn expire(&mut self, now: NodeTime) -> Vec<(u64, Report)> {
        let expired: Vec<_> = self
            .reports
            .extract_if(.., |_, received| now.since(received.at) >= REPORT_TTL_MS)
            .map(|(node, received)| (node, received.report))
            .collect();
        if !expired.is_empty() {
            self.lost_at = Some(now);
        }
        expired
    }

    /// Whether a node has stopped reporting within the last minute.
    pub(super) fn has_lost_one(&self, now: NodeTime) -> bool {
        self.lost_at.is_some_and(|at| now.since(at) < MINUTE_MS)
    }

    pub(super) fn reports(&self) -> impl Iterator<Item = &Report> {
        self.reports.values().map(|received| &received.report)
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
const fn is_zero(count: &u64) -> bool {
    *count == 0
}

impl From<(Rank, Flow)> for FirstWaiter {
    fn from((rank, flow): (Rank, Flow)) -> Self {
        Self { rank, flow }
    }
}

impl From<FirstWaiter> for (Rank, Flow) {
    fn from(waiter: FirstWaiter) -> Self {
        (waiter.rank, waiter.flow)
    }
}

impl From<(i32, usize, f64)> for Backlog {
    fn from((priority, requests, cost_ms): (i32, usize, f64)) -> Self {
        Self { priority, requests, cost_ms }
    }
}

impl From<Backlog> for (i32, usize, f64) {
    fn from(backlog: Backlog) -> Self {
        (backlog.priority, backlog.requests, backlog.cost_ms)
    }
}
