//! What nodes tell each other about a queue.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::provider::Provider;
use super::service::{Counters, Rank};
use super::{Flow, MINUTE_MS};
use crate::time::NodeTime;

/// The demand of a node that has not reported for this long is ignored.
const REPORT_TTL_MS: u64 = 2_000;

/// One node's view of a queue.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Report {
    /// On the sender's clock. Reports can overtake each other.
    pub(super) at: NodeTime,
    /// The first of its waiting requests, and the last.
    pub(super) first: Option<(Rank, Flow)>,
    pub(super) last: Option<Rank>,
    /// By priority, the requests that wait and the capacity that they need.
    pub(super) backlog: Vec<(i32, usize, f64)>,
    /// Its largest debt.
    pub(super) debt_ms: f64,
    pub(super) running: u64,
    /// How long its requests run on average.
    pub(super) duration_ms: f64,
    /// How long its oldest request has run.
    pub(super) oldest_ms: u64,
    /// What the provider has set aside for its running requests.
    pub(super) reserved_tokens: f64,
    /// The tokens that it has sent within the last minute.
    pub(super) volume: f64,
    pub(super) counters: Counters,
    pub(super) provider: Provider,
}

/// The latest report of each other node, and when it arrived.
#[derive(Debug, Default)]
pub(super) struct Peers {
    reports: BTreeMap<u64, (Report, NodeTime)>,
    lost_at: Option<NodeTime>,
}

impl Peers {
    /// Returns false for an outdated report.
    pub(super) fn insert(&mut self, node: u64, report: Report, now: NodeTime) -> bool {
        let is_new = self.reports.get(&node).is_none_or(|(known, _)| known.at <= report.at);
        self.reports.extend(is_new.then_some((node, (report, now))));
        is_new
    }

    /// Returns the reports that have expired, by node.
    pub(super) fn expire(&mut self, now: NodeTime) -> Vec<(u64, Report)> {
        let expired = self.reports.extract_if(.., |_, (_, at)| now.since(*at) >= REPORT_TTL_MS);
        let expired: Vec<_> = expired.map(|(node, (report, _))| (node, report)).collect();
        self.lost_at = (!expired.is_empty()).then_some(now).or(self.lost_at);
        expired
    }

    /// Whether a node has stopped reporting within the last minute.
    pub(super) fn has_lost_one(&self, now: NodeTime) -> bool {
        self.lost_at.is_some_and(|at| now.since(at) < MINUTE_MS)
    }

    pub(super) fn reports(&self) -> impl Iterator<Item = &Report> {
        self.reports.values().map(|(report, _)| report)
    }
}
