//! Describes a queue for refusals, logs and operators.

use std::collections::BTreeMap;

use super::super::{Flow, Meter, real, whole};
use super::{Obstacle, Queue};

/// A queue's state, as this node sees it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Status {
    /// The declared or learned limit of each meter.
    pub per_minute: [Option<u64>; Meter::ALL.len()],
    /// The requests with at least the given priority that wait on any node.
    pub ahead: usize,
    /// The time in which they and the nodes' debts are served, if no more requests come.
    pub clears_in_ms: u64,
    /// What the first request on this node waits for.
    pub obstacle: Option<Obstacle>,
    /// The flow that goes first, or else the one that has used the most.
    pub behind: Option<Flow>,
}

impl Queue {
    /// What a new request with this priority would find. No request waits longer than `max_wait_ms`.
    pub fn status(&self, priority: i32, max_wait_ms: u64) -> Status {
        let own = self.backlog();
        let reports = || self.peers.reports();
        let all = own.iter().chain(reports().flat_map(|report| &report.backlog));
        let (ahead, backlog_ms) = all
            .filter(|(other, ..)| *other >= priority)
            .fold((0, 0.0), |(count, ms), (_, more, more_ms)| (count + more, ms + more_ms));
        let debt_ms = self.debt_ms() + reports().map(|report| report.debt_ms).sum::<f64>();
        let usable = Meter::ALL.map(|meter| self.provider.usable(meter)).into_iter().fold(1.0, f64::min);
        let paused = (self.provider.pause_ms > 0).then_some(Obstacle::Throttled);
        let obstacle = self.first_blocked().map(|blocked| blocked.obstacle).or(paused);
        // Until a request has ended, the longest run and wait are all that is known about durations.
        let known_ms = reports().map(|report| report.duration_ms).fold(self.duration_ms, f64::max);
        let oldest_ms = real(reports().map(|report| report.oldest_ms).fold(self.oldest_ms(), u64::max));
        let waited_ms = real(self.lines.oldest().map_or(0, |oldest| self.now.since(oldest.since)));
        let duration_ms = if known_ms > 0.0 { known_ms } else { waited_ms.max(2.0 * oldest_ms) };
        let of_slots_ms =
            self.settings.concurrency.map_or(0.0, |slots| real(ahead as u64) * duration_ms / real(slots));
        let is_full = self.settings.concurrency.is_some() && !self.has_unused_slot()
            || obstacle == Some(Obstacle::Concurrency);
        let running_ms = if is_full { (duration_ms - oldest_ms).max(0.0) } else { 0.0 };
        // Debts are repaid during a pause.
        let idle_ms = (debt_ms / usable).max(real(self.provider.pause_ms));
        let wait_ms = (backlog_ms / usable).max(of_slots_ms).min(real(max_wait_ms)) + idle_ms + running_ms;
        let firsts = reports().filter_map(|report| report.first.as_ref().map(|(rank, flow)| (rank, flow)));
        let firsts = firsts.chain(self.first_blocked().map(|blocked| (&blocked.first, &blocked.flow)));
        let first =
            firsts.filter(|(rank, _)| rank.priority > priority).min_by(|one, other| one.0.order(other.0));
        Status {
            per_minute: Meter::ALL.map(|meter| self.provider.limit(meter, &self.settings).map(whole)),
            ahead,
            clears_in_ms: whole(wait_ms),
            obstacle,
            behind: first.map(|(_, flow)| flow).or_else(|| self.service.heaviest()).cloned(),
        }
    }

    /// The time for which the provider has asked for a pause.
    pub const fn pause_ms(&self) -> u64 {
        self.provider.pause_ms
    }

    /// Whether a limit is known that would have to be learned again without this queue.
    pub fn has_learned(&self) -> bool {
        let is_learned = |meter: Meter| {
            self.provider.limit(meter, &self.settings).map(whole) != self.settings.per_minute[meter as usize]
        };
        Meter::ALL.into_iter().any(is_learned)
    }

    pub(super) fn backlog(&self) -> Vec<(i32, usize, f64)> {
        let mut by_priority: BTreeMap<i32, (usize, f64)> = BTreeMap::new();
        for (priority, _, line) in self.lines.iter() {
            let (count, cost_ms) = by_priority.entry(priority).or_default();
            *count += line.tickets.len();
            *cost_ms += line.cost_ms;
        }
        by_priority.into_iter().map(|(priority, (count, cost_ms))| (priority, count, cost_ms)).collect()
    }
}
