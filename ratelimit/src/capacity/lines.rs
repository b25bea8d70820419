//! The requests that wait for provider capacity on one node, in FIFO *lines*.
//!
//! There is one line for each priority, flow (a class and an owner, such as a team) and provider limit. A paused limit
//! therefore holds up no other. The queue decides which line is served next.
//!
//! Lines also shed load. A line is *overloaded* once a request has used up most of its allowed wait there. Each line
//! measures its *pace*, the cost that it serves per unit of time. Requests that an overloaded line cannot serve in
//! time are *hopeless*, and are refused early instead of timing out.

use std::collections::{BTreeMap, BTreeSet};

use super::{Flow, LimitId, Request, Ticket, real, whole};
use crate::time::NodeTime;

/// A line counts as overloaded for this long after a request has waited late in it. Early refusals do not extend that.
/// Larger: they go on after the overload. Smaller: the line keeps filling up again.
const OVERLOAD_MS: u64 = 60_000;
/// A request has waited late if it has used this fraction of its allowed wait.
/// Larger: overload shows only in timeouts. Smaller: a burst counts as overload.
const LATE_WAIT_SHARE: f64 = 0.75;
/// Callers can choose their flows, so the number of empty lines that are kept is bounded.
const MAX_DORMANT: usize = 1_024;
/// A line's pace is an average over up to this time.
/// Larger: early refusals rest on an old pace. Smaller: they rest on noise.
const PACE_MS: u64 = 20_000;
/// An overloaded line is cut to what it serves within this fraction of a request's allowed wait.
/// Larger: queued requests time out. Smaller: those that could be served are refused.
const SAFE_WAIT_SHARE: f64 = 0.6;

/// A request that waits for capacity.
#[derive(Debug)]
pub(super) struct Waiter {
    pub(super) request: Request,
    /// When the request began to wait.
    pub(super) since: NodeTime,
    /// The request is refused if it has not been admitted by this time.
    pub(super) deadline: NodeTime,
    /// The predicted cost: the time in which the provider's limit refills what this request counts.
    pub(super) cost_ms: f64,
}

/// What the requests of a line have in common.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LineKey {
    pub(super) priority: i32,
    pub(super) flow: Flow,
    pub(super) limit: LimitId,
}

/// The waiting requests of one line, with their total size and cost.
#[derive(Debug, Default)]
pub(super) struct Line {
    pub(super) tickets: BTreeSet<Ticket>,
    pub(super) bytes: usize,
    pub(super) cost_ms: f64,
    /// The requests by their work, which is their cost in microseconds, and at least 1.
    by_work: BTreeSet<(u64, Ticket)>,
    /// The work of the waiting requests.
    waiting_work: u64,
    /// The work that was admitted since `measured_from`. Together they give the line's pace.
    served_work: u64,
    measured_from: NodeTime,
    /// Until this time, the line is known to get more requests than it can serve.
    overloaded_until: NodeTime,
}

/// All waiting requests of a node.
#[derive(Debug, Default)]
pub(super) struct Lines {
    waiters: BTreeMap<Ticket, Waiter>,
    /// An empty line is removed.
    active: BTreeMap<LineKey, Line>,
    /// The overloaded lines that have become empty. They keep what is known about them for their next request.
    dormant: BTreeMap<LineKey, Line>,
    /// The requests that join their line only at a later time, because the provider has just refused them.
    delayed: BTreeSet<(NodeTime, Ticket)>,
    deadlines: BTreeSet<(NodeTime, Ticket)>,
    bytes: usize,
    /// The number of the last ticket.
    issued: u64,
}

impl Waiter {
    const fn joins_at(&self) -> NodeTime {
        self.since.plus(self.request.timing.delay_ms)
    }

    fn allowed_ms(&self) -> f64 {
        real(self.deadline.since(self.since))
    }

    /// The cost in whole microseconds, which can be sorted and summed exactly.
    fn work(&self) -> u64 {
        whole(self.cost_ms * 1_000.0).clamp(1, u32::MAX.into())
    }
}

impl LineKey {
    fn of(request: &Request) -> Self {
        Self { priority: request.priority, flow: request.flow.clone(), limit: request.limit }
    }
}

impl Line {
    fn new(now: NodeTime) -> Self {
        Self { measured_from: now, ..Self::default() }
    }

    fn add(&mut self, ticket: Ticket, waiter: &Waiter) {
        self.tickets.insert(ticket);
        self.by_work.insert((waiter.work(), ticket));
        self.bytes += waiter.request.bytes;
        self.cost_ms += waiter.cost_ms;
        self.waiting_work += waiter.work();
    }

    fn record_served(&mut self, work: u64, now: NodeTime) {
        self.served_work += work;
        let measured_ms = now.since(self.measured_from);
        // Halving both the work and the time keeps the pace, and makes older requests count less.
        if measured_ms > PACE_MS {
            self.served_work /= 2;
            self.measured_from = self.measured_from.plus(measured_ms / 2);
        }
    }

    /// Records a wait that has ended. A request that was not allowed to wait at all is no sign of overload.
    fn record_wait(&mut self, waiter: &Waiter, now: NodeTime) {
        let allowed_ms = waiter.allowed_ms();
        if allowed_ms > 0.0 && real(now.since(waiter.since)) > allowed_ms * LATE_WAIT_SHARE {
            self.overloaded_until = now.plus(OVERLOAD_MS);
        }
    }

    /// The time in which the line serves its requests at its recent pace. `None` if it has served nothing, because it
    /// is then held up by others and may still be served all at once.
    fn clears_in_ms(&self, now: NodeTime) -> Option<f64> {
        let measured_ms = real(now.since(self.measured_from));
        (self.served_work > 0).then(|| measured_ms * real(self.waiting_work) / real(self.served_work))
    }

    fn remove(&mut self, ticket: Ticket, waiter: &Waiter) {
        if self.tickets.remove(&ticket) {
            self.by_work.remove(&(waiter.work(), ticket));
            self.bytes -= waiter.request.bytes;
            self.cost_ms -= waiter.cost_ms;
            self.waiting_work -= waiter.work();
        }
    }
}

impl Lines {
    /// Adds a request. It joins its line with a later call of `join_due`, unless it has no delay.
    pub(super) fn push(&mut self, waiter: Waiter) -> Ticket {
        self.issued += 1;
        let ticket = Ticket { arrived_at: waiter.request.timing.arrived_at, number: self.issued };
        let now = waiter.since;
        self.bytes += waiter.request.bytes;
        self.delayed.insert((waiter.joins_at(), ticket));
        self.deadlines.insert((waiter.deadline, ticket));
        self.waiters.insert(ticket, waiter);
        self.join_due(now);
        ticket
    }

    /// Puts the requests whose delay has passed into their lines.
    pub(super) fn join_due(&mut self, now: NodeTime) {
        while let Some(&(at, ticket)) = self.delayed.first()
            && at <= now
        {
            self.delayed.pop_first();
            let Some(waiter) = self.waiters.get(&ticket) else { continue };
            let line = self.active.entry(LineKey::of(&waiter.request)).or_insert_with_key(|key| {
                let dormant = self.dormant.remove(key).filter(|line| now < line.overloaded_until);
                dormant.unwrap_or_else(|| Line::new(now))
            });
            line.add(ticket, waiter);
        }
    }

    /// Removes a request that is admitted.
    pub(super) fn serve(&mut self, ticket: Ticket, now: NodeTime) -> Option<Waiter> {
        self.remove_with(ticket, |line, waiter| {
            line.record_served(waiter.work(), now);
            line.record_wait(waiter, now);
        })
    }

    /// Removes a request that has waited as long as it may.
    pub(super) fn time_out(&mut self, ticket: Ticket, now: NodeTime) {
        self.remove_with(ticket, |line, waiter| line.record_wait(waiter, now));
    }

    pub(super) fn remove(&mut self, ticket: Ticket) {
        self.remove_with(ticket, |_, _| {});
    }

    /// Removes a request. `record` can update its line's statistics before an empty line is retired.
    fn remove_with(&mut self, ticket: Ticket, record: impl FnOnce(&mut Line, &Waiter)) -> Option<Waiter> {
        let waiter = self.waiters.remove(&ticket)?;
        self.bytes -= waiter.request.bytes;
        self.delayed.remove(&(waiter.joins_at(), ticket));
        self.deadlines.remove(&(waiter.deadline, ticket));

        let key = LineKey::of(&waiter.request);
        if let Some(line) = self.active.get_mut(&key) {
            line.remove(ticket, &waiter);
            record(line, &waiter);
            if line.tickets.is_empty() {
                self.retire(key, waiter.since);
            }
        }
        Some(waiter)
    }

    /// Removes an empty line. It becomes dormant if it was still overloaded at the time `at`.
    fn retire(&mut self, key: LineKey, at: NodeTime) {
        let Some(line) = self.active.remove(&key).filter(|line| at < line.overloaded_until) else { return };
        if self.dormant.len() >= MAX_DORMANT {
            self.dormant.pop_first();
        }
        self.dormant.insert(key, line);
    }

    /// The requests whose deadline has come.
    pub(super) fn overdue(&self, now: NodeTime) -> impl Iterator<Item = (Ticket, &Waiter)> {
        let due = self.deadlines.iter().take_while(move |(deadline, _)| *deadline <= now);
        due.filter_map(|(_, ticket)| Some((*ticket, self.waiters.get(ticket)?)))
    }

    /// A request to refuse now, because its line is overloaded and would not serve all its requests in time.
    pub(super) fn hopeless(&self, now: NodeTime) -> Option<Ticket> {
        let mut overloaded = self.active.values().filter(|line| now < line.overloaded_until);
        overloaded.find_map(|line| self.hopeless_in(line, now))
    }

    /// The line's costliest request, if the line is too long. Refusing it makes room for the most others. Among equally
    /// costly requests, it is the newest.
    fn hopeless_in(&self, line: &Line, now: NodeTime) -> Option<Ticket> {
        let &(_, costliest) = line.by_work.last()?;
        let safe_wait_ms = self.waiters.get(&costliest)?.allowed_ms() * SAFE_WAIT_SHARE;
        (line.clears_in_ms(now)? > safe_wait_ms).then_some(costliest)
    }

    /// Whether the line that a request waits in is overloaded.
    pub(super) fn is_overloaded(&self, request: &Request, now: NodeTime) -> bool {
        self.active.get(&LineKey::of(request)).is_some_and(|line| now < line.overloaded_until)
    }

    pub(super) fn waiter(&self, ticket: Ticket) -> Option<&Waiter> {
        self.waiters.get(&ticket)
    }

    pub(super) fn newest(&self) -> Option<(Ticket, &Waiter)> {
        self.waiters.last_key_value().map(|(ticket, waiter)| (*ticket, waiter))
    }

    pub(super) fn oldest(&self) -> Option<&Waiter> {
        self.waiters.values().next()
    }

    /// Recomputes the cost of every request, after the limits have changed. What was measured of each line's pace no
    /// longer holds.
    pub(super) fn set_costs(&mut self, cost_ms: impl Fn(&Request) -> f64, now: NodeTime) {
        self.dormant.clear();
        for line in self.active.values_mut() {
            let old_line = std::mem::replace(line, Line::new(now));
            for ticket in old_line.tickets {
                let Some(waiter) = self.waiters.get_mut(&ticket) else { continue };
                waiter.cost_ms = cost_ms(&waiter.request);
                line.add(ticket, waiter);
            }
        }
    }

    /// Whether another request waits in the same line.
    pub(super) fn has_line(&self, request: &Request) -> bool {
        self.active.contains_key(&LineKey::of(request))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&LineKey, &Line)> {
        self.active.iter()
    }

    pub(super) fn len(&self) -> usize {
        self.waiters.len()
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }
}
