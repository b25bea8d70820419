//! One node's queue of requests that wait for a provider's capacity. It does no I/O and reads no clock.
//!
//! ```text
//! enqueue ─▶ poll ─┬─ Event::Admit ───▶ the caller sends the request ───────▶ finish
//!                  ├─ Event::Dismiss ─▶ the caller refuses it
//!                  └─ Event::Draw ────▶ the caller spends from its leases ──▶ end_draw
//! ```
//!
//! An admitted request is charged to the node's balance on each *meter*, a per-minute limit such as tokens. That causes
//! a debt, which *draws* on the node's leases repay. Requests wait while the debt is too large.
//!
//! Capacity is shared fairly between *flows* (a class and an owner), by their *service*: the tokens that each has
//! recently received. Nodes exchange *reports*, so that this holds across the cluster.

mod charges;
mod order;
mod overdraft;
mod responses;
mod slots;
mod status;

use std::collections::BTreeMap;
use std::sync::Arc;

pub use order::Obstacle;
pub use status::Status;

use super::balance::{Balance, Draw, DrawResult, DrawSizing};
use super::callers::Callers;
use super::counting::{Amounts, Counting, Meter, Typical};
use super::lines::{Lines, Waiter};
use super::peers::{Peers, Report};
use super::provider::Provider;
use super::service::{Rank, Service};
use super::throttles::Throttles;
use super::unreachable::Unreachable;
use super::volume::Volume;
use super::{Flow, Request, Settings, Ticket, real, whole};
use crate::time::NodeTime;
use order::Blocked;
use overdraft::Outranking;
use slots::SlotState;

/// The interval at which service counters decay.
/// Larger: nodes compare counters of different ages. Smaller: all flows are visited more often.
const DECAY_INTERVAL_MS: u64 = 100;
/// A queue is in use for this long after a request. Nodes do not report on idle queues.
/// Larger: idle nodes count as unreachable. Smaller: unreachable ones count as idle.
const IN_USE_MS: u64 = 10_000;
/// If a concurrency slot is unused and only has to be leased, a request waits this long despite its deadline.
/// Larger: it overstays its deadline further. Smaller: it is refused while a slot is free.
const SLOT_GRACE_MS: u64 = 1_000;

/// The facts about the available capacity that the caller passes to each [`Queue::poll`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Supply {
    /// The slots that the caller has leased and not handed out. Each admission takes one, if concurrency is limited.
    pub slots: u64,
    /// How many more requests a pool of model servers can take, if it reports that.
    pub headroom: Option<u64>,
    /// How long a lease takes to arrive.
    pub latency_ms: u64,
}

/// What the caller has to do.
#[derive(Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "most events are admissions, and a box would cost an allocation"
)]
pub enum Event {
    /// Send the request, and pass the admission to [`Queue::finish`] when it ends.
    Admit(Ticket, Admission),
    /// Refuse the request.
    Dismiss(Ticket, Dismissal),
    /// Spend the amount from the node's leases, and pass the result to [`Queue::end_draw`].
    Draw(Draw),
}

/// Why a request has to leave the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dismissal {
    /// The queue is full.
    Full,
    /// It has waited as long as it may.
    TimedOut,
    /// It would not be served in time.
    Hopeless,
}

/// A request that was admitted, and what it was charged.
#[derive(Debug)]
pub struct Admission {
    request: Request,
    /// When the request was admitted.
    at: NodeTime,
    /// Whether it was not admitted at once.
    has_waited: bool,
    /// Whether it is the first request after a pause, and so tests whether the provider's limit has recovered.
    is_probe: bool,
    /// What the request was predicted to count on each meter.
    charged: Amounts,
    /// What the charge took from each balance.
    charged_ms: Amounts,
    /// The factor by which the charge was raised, to leave a part of the limit to unreachable nodes. Normally 1.
    markup: f64,
    /// The tokens that the provider has set aside for the request, beyond the charge.
    reserved_tokens: f64,
}

/// The state of a queue on one node.
#[derive(Debug)]
pub struct Queue {
    settings: Arc<Settings>,
    lines: Lines,
    balances: [Balance; Meter::ALL.len()],
    /// The tokens that each flow has recently received.
    service: Service,
    /// The traffic that this node has admitted within the last minute.
    volume: Volume,
    /// What is known about the provider's limits.
    provider: Provider,
    /// The recent 429s of each limit.
    throttles: Throttles,
    /// Until this time, shortly before the pause after a 429 ends, whatever the budgets refill is discarded.
    drained_until: NodeTime,
    /// How long each flow's callers can wait.
    callers: Callers,
    /// The latest reports of the other nodes.
    peers: Peers,
    /// The nodes that have stopped reporting.
    unreachable: Unreachable,
    /// The average usage of recent requests, from which charges are predicted.
    typical: Typical,
    /// The last failure to admit a request. It is kept after the request has left, because a request that goes to
    /// another backend instead of waiting is demand too.
    blocked: Option<Blocked>,
    /// The last time that a request was allowed extra debt because it passed a lower priority.
    outranking: Option<Outranking>,
    /// The rank of the large requests whose debt is being repaid. Higher priorities do not wait for that debt.
    large_debtor: Option<Rank>,
    running: u64,
    /// How many of the running requests were admitted at each time.
    started: BTreeMap<NodeTime, u64>,
    slots: SlotState,
    /// The sum of `reserved_tokens` over the running requests.
    reserved_tokens: f64,
    /// How long requests run on average, or 0 until one has ended.
    duration_ms: f64,
    now: NodeTime,
    /// When the service counters last decayed.
    decayed_at: NodeTime,
    /// When the last request arrived.
    enqueued_at: NodeTime,
}

impl Admission {
    /// How the request's backend counts tokens.
    pub const fn counting(&self) -> Counting {
        self.request.counting
    }

    /// Records the output cap that was sent, if it is not the client's.
    pub const fn set_max_output(&mut self, tokens: u64) {
        self.request.size.max_output = Some(tokens);
    }
}

impl Queue {
    /// An empty queue.
    pub fn new(settings: Arc<Settings>, now: NodeTime) -> Self {
        Self {
            settings,
            lines: Lines::default(),
            balances: Default::default(),
            service: Service::default(),
            volume: Volume::default(),
            provider: Provider::default(),
            throttles: Throttles::default(),
            drained_until: now,
            callers: Callers::default(),
            peers: Peers::default(),
            unreachable: Unreachable::default(),
            typical: Typical::default(),
            blocked: None,
            outranking: None,
            large_debtor: None,
            running: 0,
            started: BTreeMap::new(),
            slots: SlotState::new(now),
            reserved_tokens: 0.0,
            duration_ms: 0.0,
            now,
            decayed_at: now,
            enqueued_at: now,
        }
    }

    /// Applies new settings. Waiting requests keep their places, and debts keep their amounts.
    pub fn configure(&mut self, settings: Arc<Settings>) {
        let old_unit_costs_ms = Meter::ALL.map(|meter| self.cost_ms(meter, 1.0));
        if settings.concurrency < self.settings.concurrency {
            self.slots.record_lowered_limit(self.now);
        }
        self.settings = settings;

        // Balances are times, so they scale with the limits: at half the limit, the same tokens take twice as long. A
        // cost of 0 means that the meter had no limit.
        for (meter, old_ms) in Meter::ALL.into_iter().zip(old_unit_costs_ms) {
            if old_ms > 0.0 {
                let factor = self.cost_ms(meter, 1.0) / old_ms;
                let balance = &mut self.balances[meter as usize];
                // This multiplies the balance by `factor`, within the bounds that `add` enforces.
                balance.add(balance.ms * (factor - 1.0));
            }
        }

        // The lines are moved out, because the closure borrows all of `self`.
        let mut lines = std::mem::take(&mut self.lines);
        lines.set_costs(|request| self.predict_ms(request), self.now);
        self.lines = lines;
    }

    /// Adds a request. Call [`Queue::poll`] next.
    pub fn enqueue(&mut self, request: Request, now: NodeTime) -> Ticket {
        self.advance(now);
        self.enqueued_at = now;
        // A flow that starts to wait has its service raised to nearly that of the waiting flows. Otherwise a flow that
        // was idle would hold back all others until it had caught up.
        if !self.lines.has_line(&request)
            && let Some(lowest) = self.lowest_service(request.priority)
        {
            self.service.lift(&request.flow, lowest, &self.settings);
        }

        // If the provider's pause is longer than the request may wait, the request times out at once.
        let allowed_ms = self.callers.allowed_wait_ms(&request.flow, request.timing, now);
        let pause_ms = self.pause_ms(request.limit).max(request.timing.delay_ms);
        let deadline = if pause_ms > allowed_ms { now } else { now.plus(allowed_ms) };
        let cost_ms = self.predict_ms(&request);
        self.lines.push(Waiter { request, since: now, deadline, cost_ms })
    }

    /// Records that the caller of a request that had waited for `waited_ms` has left without a response.
    pub fn record_departure(&mut self, flow: &Flow, waited_ms: u64, now: NodeTime) {
        self.callers.record_departure(flow, waited_ms, now);
    }

    /// Removes a request that no longer wants to wait.
    pub fn cancel(&mut self, ticket: Ticket) {
        self.lines.remove(ticket);
    }

    /// Admits what can be admitted, dismisses what cannot be served, and starts the draws that are due. Call it
    /// after every change, and every few milliseconds while the queue is busy.
    pub fn poll(&mut self, mut supply: Supply, now: NodeTime) -> Vec<Event> {
        self.advance(now);
        self.lines.join_due(now);
        let mut events = Vec::new();
        while let Some(ticket) = self.next_admissible(supply)
            && let Some(waiter) = self.lines.serve(ticket, now)
        {
            supply.slots = supply.slots.saturating_sub(1);
            // This cannot underflow, because no request is admissible with a headroom of 0.
            supply.headroom = supply.headroom.map(|headroom| headroom - 1);
            events.push(Event::Admit(ticket, self.admit(waiter)));
        }

        self.dismiss(&mut events);

        if now < self.drained_until {
            self.discard_bursts();
        }
        self.start_draws(supply.latency_ms, &mut events, now);
        events
    }

    /// Records the result of an [`Event::Draw`].
    pub fn end_draw(&mut self, Draw { meter, amount }: Draw, result: DrawResult, now: NodeTime) {
        self.advance(now);
        self.balances[meter as usize].end_draw(amount, result, self.provider.usable(meter), now);
    }

    /// The number of admitted requests that have not ended.
    pub const fn running(&self) -> u64 {
        self.running
    }

    /// This node's report for the others.
    pub fn report(&mut self, now: NodeTime) -> Report {
        self.advance(now);
        let sent = self.volume.last_minute(now);
        Report {
            at: now,
            first: self.first_blocked().map(|blocked| blocked.first.clone()),
            overloaded_cost_ms: self.first_blocked().and_then(|blocked| blocked.overloaded_cost_ms),
            last: self.own_last_ranks().min_by_key(|rank| rank.priority),
            backlog: self.backlog(),
            debt_ms: self.debt_ms(),
            running: self.running,
            duration_ms: self.duration_ms,
            oldest_ms: self.oldest_ms(),
            reserved_tokens: self.reserved_tokens,
            volume: sent.tokens,
            requests: whole(sent.requests),
            counters: self.service.counters(),
            provider: self.provider.clone(),
            pauses: self.throttles.pauses(now),
        }
    }

    /// Applies the report of another node, which took at most `delay_ms` to arrive.
    pub fn receive(&mut self, node: u64, report: Report, delay_ms: u64, now: NodeTime) {
        self.advance(now);
        self.provider.merge(&report.provider, delay_ms);
        self.throttles.merge(&report.pauses, delay_ms, now);
        if self.peers.insert(node, report, now) {
            self.unreachable.remove(node);
            self.service.set_others(self.peers.reports().map(|report| &report.counters));
            self.lift_new_lines();
        }
    }

    /// Whether time alone can change something, so that the queue must be polled.
    pub fn is_busy(&self) -> bool {
        self.lines.len() > 0 || self.now < self.drained_until || self.balances.iter().any(Balance::needs_draw)
    }

    /// Starts a draw for each meter that has a debt to repay.
    fn start_draws(&mut self, latency_ms: u64, events: &mut Vec<Event>, now: NodeTime) {
        let obstacle = self.first_blocked().map(|blocked| blocked.obstacle);
        let backlog_ms = self.open_lines().map(|(_, line)| line.cost_ms).sum();
        let one_request_ms = self.cost_ms(Meter::Requests, 1.0) / self.provider.usable(Meter::Requests);
        for (meter, balance) in Meter::ALL.into_iter().zip(&mut self.balances) {
            let sizing = DrawSizing {
                // The meter that blocks the queue also draws for the requests that wait.
                waiting_ms: if obstacle == Some(Obstacle::Rate(meter)) { backlog_ms } else { 0.0 },
                request_ms: if meter == Meter::Requests { one_request_ms } else { 0.0 },
                latency_ms,
                burst_ms: self.settings.burst_ms(meter),
            };
            if let Some(amount) = balance.start_draw(sizing, now) {
                events.push(Event::Draw(Draw { meter, amount }));
            }
        }
    }

    /// Removes the requests that have waited too long, would not be served in time, or do not fit into the queue.
    fn dismiss(&mut self, events: &mut Vec<Event>) {
        let now = self.now;
        let expects_slot = self.lacks_slot() && self.has_unused_slot();
        let may_stay = |waiter: &Waiter| expects_slot && now.since(waiter.since) < SLOT_GRACE_MS;
        let overdue = self.lines.overdue(now).filter(|(_, waiter)| !may_stay(waiter));
        let overdue: Vec<Ticket> = overdue.map(|(ticket, _)| ticket).collect();
        for ticket in overdue {
            self.lines.time_out(ticket, now);
            events.push(Event::Dismiss(ticket, Dismissal::TimedOut));
        }

        while let Some(ticket) = self.lines.hopeless(now) {
            self.lines.remove(ticket);
            events.push(Event::Dismiss(ticket, Dismissal::Hopeless));
        }
        while self.lines.bytes() > self.settings.max_bytes
            && let Some(ticket) = self.first_to_evict()
        {
            self.lines.remove(ticket);
            events.push(Event::Dismiss(ticket, Dismissal::Full));
        }
    }

    /// How long the oldest running request has run.
    fn oldest_ms(&self) -> u64 {
        self.started.keys().next().map_or(0, |at| self.now.since(*at))
    }

    /// The largest debt on any meter.
    fn debt_ms(&self) -> f64 {
        self.balances.iter().map(|balance| -balance.ms).fold(0.0, f64::max)
    }

    /// Applies the time that has passed since the last call.
    fn advance(&mut self, now: NodeTime) {
        let elapsed_ms = now.since(self.now);
        self.extend_lowered_limit(now);
        self.now = self.now.max(now);
        self.provider.advance(elapsed_ms);
        for (meter, balance) in Meter::ALL.into_iter().zip(&mut self.balances) {
            balance.advance(real(elapsed_ms), self.provider.usable(meter), self.lines.len());
        }
        if self.balances.iter().all(|balance| balance.large_ms <= 0.0) {
            self.large_debtor = None;
        }

        let since_decay_ms = now.since(self.decayed_at);
        if since_decay_ms >= DECAY_INTERVAL_MS {
            self.decayed_at = now;
            self.service.decay(since_decay_ms);
            self.expire(now);
        }
    }

    /// Drops outdated state. A node whose report expires while the queue is in use counts as unreachable.
    fn expire(&mut self, now: NodeTime) {
        if self.blocked.as_ref().is_some_and(|blocked| blocked.has_expired(now)) {
            self.blocked = None;
        }

        let expired = self.peers.expire(now);
        if !expired.is_empty() {
            self.service.set_others(self.peers.reports().map(|report| &report.counters));
        }
        let is_in_use = self.lines.len() > 0 || now.since(self.enqueued_at) < IN_USE_MS;
        if is_in_use {
            for (node, report) in &expired {
                self.unreachable.insert(*node, &report.counters, &self.service, now);
            }
        }
        self.unreachable.expire(now);
    }
}
