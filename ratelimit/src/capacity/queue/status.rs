//! Describes a capacity queue for refusals, logs and operators: who is ahead, and how long the wait will be.
//!
//! Costs and debts are times: how long the provider's limit takes to refill what waiting requests will use, and what
//! admitted requests have not paid for yet. A slot is the right to run one request. A flow is the requests of one class
//! and owner.

use std::collections::BTreeMap;

use super::super::lines::LineKey;
use super::super::peers::Backlog;
use super::super::{Flow, LimitId, Meter, real, whole};
use super::{Obstacle, Queue};

/// A queue's state, as this node sees it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Status {
    /// The declared or learned limit of each meter, which is a quantity that the provider limits, such as requests.
    pub per_minute: [Option<u64>; Meter::ALL.len()],
    /// The requests with at least the given priority that wait on any node.
    pub ahead: usize,
    /// The time in which those requests and the nodes' debts are served, if no more requests come.
    pub clears_in_ms: u64,
    /// What the first request on this node waits for.
    pub obstacle: Option<Obstacle>,
    /// The flow that a new request would wait behind: the first one with a higher priority, or else the one that has
    /// used the most.
    pub behind: Option<Flow>,
}

impl Queue {
    /// What a new request with this priority and limit would find. No request waits longer than `max_wait_ms`.
    pub fn status(&self, priority: i32, limit: LimitId, max_wait_ms: u64) -> Status {
        let pause_ms = self.pause_ms(limit);
        let Backlog { requests: ahead, cost_ms: backlog_ms, .. } = self.backlog_from(priority);
        let obstacle = if pause_ms > 0 {
            Some(Obstacle::Throttled)
        } else {
            self.first_blocked().map(|blocked| blocked.obstacle)
        };

        // The fraction of the limit that may be used now, on the most restricted meter.
        let usable = Meter::ALL.into_iter().map(|meter| self.provider.usable(meter)).fold(1.0, f64::min);
        let duration_ms = self.expected_duration_ms();

        // The time to clear has three parts. First, nothing is admitted while the nodes repay their debts, or while the
        // provider's pause lasts. The two overlap, so the longer one counts.
        let debt_ms = self.debt_ms() + self.peers.reports().map(|report| report.debt_ms).sum::<f64>();
        let idle_ms = (debt_ms / usable).max(real(pause_ms));

        // Second, if all slots are taken, the oldest running request has to end.
        let has_no_slot = self.settings.concurrency.is_some() && !self.has_unused_slot();
        let running_ms = if has_no_slot || obstacle == Some(Obstacle::Concurrency) {
            (duration_ms - self.oldest_in_cluster_ms()).max(0.0)
        } else {
            0.0
        };

        // Third, the requests ahead are served. They need both rate and slots, so the scarcer of the two decides.
        let for_rate_ms = backlog_ms / usable;
        let for_slots_ms = match self.settings.concurrency {
            Some(slots) => real(ahead as u64) * duration_ms / real(slots),
            None => 0.0,
        };
        let queued_ms = for_rate_ms.max(for_slots_ms).min(real(max_wait_ms));

        Status {
            per_minute: Meter::ALL.map(|meter| self.provider.limit(meter, &self.settings).map(whole)),
            ahead,
            clears_in_ms: whole(queued_ms + idle_ms + running_ms),
            obstacle,
            behind: self.first_flow_above(priority).or_else(|| self.service.heaviest()).cloned(),
        }
    }

    /// The total of the requests that wait on any node with this priority or a higher one.
    fn backlog_from(&self, priority: i32) -> Backlog {
        let mut total = Backlog { priority, requests: 0, cost_ms: 0.0 };
        let own = self.backlog();
        let others = self.peers.reports().flat_map(|report| &report.backlog);
        for backlog in own.iter().chain(others).filter(|backlog| backlog.priority >= priority) {
            total.requests += backlog.requests;
            total.cost_ms += backlog.cost_ms;
        }
        total
    }

    /// How long a request is expected to run.
    fn expected_duration_ms(&self) -> f64 {
        let measured_ms =
            self.peers.reports().map(|report| report.duration_ms).fold(self.duration_ms, f64::max);
        if measured_ms > 0.0 {
            return measured_ms;
        }

        // Until a request has ended, the longest run and wait are all that is known about durations. The oldest running
        // request is taken to be half done.
        let waited_ms = self.lines.oldest().map_or(0, |oldest| self.now.since(oldest.since));
        real(waited_ms).max(2.0 * self.oldest_in_cluster_ms())
    }

    /// How long the oldest running request of any node has run.
    fn oldest_in_cluster_ms(&self) -> f64 {
        real(self.peers.reports().map(|report| report.oldest_ms).fold(self.oldest_ms(), u64::max))
    }

    /// The flow that is next in the cluster, among those that wait with a higher priority than `priority`.
    fn first_flow_above(&self, priority: i32) -> Option<&Flow> {
        let others = self.peers.reports().filter_map(|report| report.first.as_ref());
        let own = self.first_blocked().map(|blocked| &blocked.first);
        let first = others
            .chain(own)
            .filter(|waiter| waiter.rank.priority > priority)
            .min_by(|one, other| one.rank.order(&other.rank))?;
        Some(&first.flow)
    }

    /// The time for which the provider has asked for a pause of this limit.
    pub(super) fn pause_ms(&self, limit: LimitId) -> u64 {
        self.throttles.pause_ms(limit, self.now).max(self.provider.pause_ms)
    }

    /// The limit whose pause lasts longest, or any limit if none is paused.
    pub fn most_paused(&self) -> LimitId {
        let longest = self.throttles.pauses(self.now).into_iter().max_by_key(|(_, pause_ms)| *pause_ms);
        longest.map_or_default(|(limit, _)| limit)
    }

    /// Whether the queue has learned a limit from the provider's responses. Dropping the queue would lose it.
    pub fn has_learned(&self) -> bool {
        let is_learned = |meter: Meter| {
            self.provider.limit(meter, &self.settings).map(whole) != self.settings.per_minute[meter as usize]
        };
        Meter::ALL.into_iter().any(is_learned)
    }

    /// The requests that wait on this node, in ascending order of priority.
    pub(super) fn backlog(&self) -> Vec<Backlog> {
        let mut by_priority = BTreeMap::new();
        for (&LineKey { priority, .. }, line) in self.open_lines() {
            let backlog =
                by_priority.entry(priority).or_insert(Backlog { priority, requests: 0, cost_ms: 0.0 });
            backlog.requests += line.tickets.len();
            backlog.cost_ms += line.cost_ms;
        }
        by_priority.into_values().collect()
    }
}
