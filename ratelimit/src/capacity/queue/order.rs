//! Decides which request is next, and whether it may go now.

use super::super::lines::Waiter;
use super::super::service::Rank;
use super::super::{DrawResult, Flow, MINUTE_MS, Meter, Ticket, real};
use super::{Queue, Supply};
use crate::time::NodeTime;

/// Any request may be admitted up to this debt, plus the time that two leases take to arrive.
const OVERDRAFT_MS: f64 = 200.0;
/// A request that outranks waiting ones may be admitted up to this debt in tokens, or half the burst if that is more.
/// In requests, it gets one burst.
const PRIORITY_OVERDRAFT_MS: f64 = 5_000.0;
/// A priority that goes on to build up a backlog repays its overdraft with this part of the rate, and keeps the rest.
const REPAYMENT: f64 = 0.25;
/// A node whose debt exceeds the ordinary overdraft by this much is repaid before others admit their backlog.
const OVERDRAWN_MS: f64 = 500.0;
/// A request that has waited longer is part of a backlog, and gets only the ordinary overdraft.
const BACKLOG_MS: u64 = 500;
/// How long a request that could not be admitted holds back other nodes, and how long others can outrank it.
const BLOCKED_TTL_MS: (u64, u64) = (150, 2_000);
/// Slots that are denied for this long, although no node uses them, are held by a node that is gone. The leader
/// recovers them within the second time.
const STRANDED_MS: (u64, u64) = (3_000, 90_000);
/// The part of a minute's tokens that running requests may have reserved at the provider. The rest is for the burst.
const MAX_RESERVED: f64 = 0.4;

/// What a request waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// A rate limit.
    Rate(Meter),
    /// All slots are taken.
    Concurrency,
    /// The pool's servers have queues of their own.
    Saturation,
    /// The provider has responded with 429.
    Throttled,
    /// Requests on other nodes go first.
    OtherNodes,
}

/// The last time that a request could not be admitted.
#[derive(Debug)]
pub(super) struct Blocked {
    pub(super) obstacle: Obstacle,
    /// The first waiting request and its flow.
    pub(super) first: Rank,
    pub(super) flow: Flow,
    pub(super) last: Rank,
    at: NodeTime,
    is_served: bool,
}

impl Obstacle {
    /// The name in logs and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Rate(meter) => meter.name(),
            Self::Concurrency => "concurrency",
            Self::Saturation => "saturation",
            Self::Throttled => "provider429",
            Self::OtherNodes => "otherNodes",
        }
    }
}

impl Blocked {
    pub(super) const fn has_expired(&self, now: NodeTime) -> bool {
        now.since(self.at) > BLOCKED_TTL_MS.1
    }
}

impl Queue {
    /// Whether the next request lacks only a slot.
    pub fn lacks_slot(&self) -> bool {
        self.lines.len() > 0
            && self.blocked.as_ref().is_some_and(|last| last.obstacle == Obstacle::Concurrency)
    }

    /// Whether to draw a slot, if only to find out whether the leader is back.
    pub fn wants_slot(&self) -> bool {
        self.lacks_slot() || self.is_unreachable && self.running > 0 && self.settings.concurrency.is_some()
    }

    /// Ends the draw of a slot. Slots need no lease while the leader is unreachable, or after it has kept denying slots
    /// that no node uses. The nodes' reports then keep them near the limit.
    pub fn end_slot_draw(&mut self, result: DrawResult, now: NodeTime) {
        let is_unused = result == DrawResult::Denied && self.has_unused_slot();
        self.unused_since = is_unused.then(|| self.unused_since.unwrap_or(now));
        if self.unused_since.is_some_and(|since| now.since(since) > STRANDED_MS.0) {
            self.stranded_until = now.plus(STRANDED_MS.1);
        }
        self.is_unreachable = result == DrawResult::Unreachable;
    }

    /// Whether the reports show a slot that no request has.
    pub fn has_unused_slot(&self) -> bool {
        let running = self.running + self.peers.reports().map(|report| report.running).sum::<u64>();
        self.settings.concurrency.is_some_and(|slots| running < slots)
    }

    /// The first request, unless it has to wait.
    pub(super) fn next_admissible(&mut self, supply: Supply) -> Option<Ticket> {
        let heads = self.ranks().filter_map(|(rank, tickets)| Some((rank, *tickets.first()?)));
        let (first, ticket) = heads.min_by(|one, other| one.0.order(&other.0).then(one.1.cmp(&other.1)))?;
        let lowest = |one: &Rank, other: &Rank| {
            other.priority.cmp(&one.priority).then(one.service.total_cmp(&other.service))
        };
        let last = self.ranks().map(|(rank, _)| rank).max_by(lowest)?;
        let waiter = self.lines.waiter(ticket)?;
        let Some(obstacle) = self.obstacle(waiter, (first, last), supply) else {
            if self.outranks(waiter, (first, last)) {
                let earlier = self.outranked.filter(|(_, at)| self.now.since(*at) <= BLOCKED_TTL_MS.1);
                self.outranked = Some((
                    earlier.map_or(first.priority, |(priority, _)| priority.min(first.priority)),
                    self.now,
                ));
            }
            // A request that has left must not hold back other nodes.
            self.blocked
                .iter_mut()
                .for_each(|blocked| blocked.is_served |= blocked.flow == waiter.request.flow);
            return Some(ticket);
        };

        self.blocked = Some(Blocked {
            obstacle,
            first,
            flow: waiter.request.flow.clone(),
            last,
            at: self.now,
            is_served: false,
        });
        None
    }

    /// The newest request of the largest line among those that rank last. One that is larger than the queue evicts no
    /// other, but may wait alone.
    pub(super) fn first_to_evict(&self) -> Option<Ticket> {
        let (newest, waiter) = self.lines.newest().filter(|_| self.lines.len() > 1)?;
        if waiter.request.bytes > self.settings.max_bytes {
            return Some(newest);
        }
        let tier = |priority, flow| (self.service.rank(flow, priority, &self.settings).is_starved, priority);
        let lines = self.lines.iter();
        let (_, _, line) =
            lines.min_by_key(|(priority, flow, line)| (tier(*priority, flow), usize::MAX - line.bytes))?;
        line.tickets.last().copied()
    }

    /// The least service of the flows with this priority that wait on any node.
    pub(super) fn lowest_service(&self, priority: i32) -> Option<f64> {
        let firsts = self.peers.reports().filter_map(|report| Some(report.first.as_ref()?.0));
        let all = self.ranks().map(|(rank, _)| rank).chain(firsts).chain(self.lasts());
        all.filter(|rank| rank.priority == priority).map(|rank| rank.service).reduce(f64::min)
    }

    /// Lifts the flows that have just begun to wait, which could not know about the flows of other nodes.
    pub(super) fn lift_new_lines(&mut self) {
        let firsts = self.peers.reports().filter_map(|report| Some(report.first.as_ref()?.0));
        let others: Vec<Rank> = firsts.chain(self.peers.reports().filter_map(|report| report.last)).collect();
        for (priority, flow, line) in self.lines.iter() {
            let first = line.tickets.first().and_then(|ticket| self.lines.waiter(*ticket));
            let lowest = others
                .iter()
                .filter(|rank| rank.priority == priority)
                .map(|rank| rank.service)
                .reduce(f64::min);
            if let Some(lowest) =
                lowest.filter(|_| first.is_some_and(|first| self.now.since(first.since) <= BACKLOG_MS))
            {
                self.service.lift(flow, lowest, &self.settings);
            }
        }
    }

    pub(super) fn first_blocked(&self) -> Option<&Blocked> {
        self.blocked
            .as_ref()
            .filter(|blocked| !blocked.is_served && self.now.since(blocked.at) <= BLOCKED_TTL_MS.0)
    }

    /// Whether a new request passes a lower priority that waits on any node.
    fn outranks(&self, waiter: &Waiter, (rank, last): (Rank, Rank)) -> bool {
        self.now.since(waiter.since) <= BACKLOG_MS
            && self.lasts().chain([last]).any(|other| other.priority < rank.priority)
    }

    fn obstacle(&self, waiter: &Waiter, (rank, last): (Rank, Rank), supply: Supply) -> Option<Obstacle> {
        let is_backlog = self.now.since(waiter.since) > BACKLOG_MS;
        let ordinary_ms = OVERDRAFT_MS + 2.0 * real(supply.latency_ms);
        let full_ms = |meter| match self.settings.burst_ms(meter) {
            burst_ms if meter == Meter::Requests => real(burst_ms),
            burst_ms => PRIORITY_OVERDRAFT_MS.max(real(burst_ms) / 2.0),
        };
        let behind = || self.lasts().chain([last]).filter(|other| !is_backlog && rank.leads(other));
        let part = if self.outranks(waiter, (rank, last)) {
            1.0
        } else if rank.is_starved || behind().next().is_some() {
            0.5
        } else {
            0.0
        };
        let borrowed = self.outranked.filter(|(priority, _)| rank.priority >= *priority || rank.is_starved);
        let extra_ms = |meter| {
            let unpaid_ms =
                borrowed.map_or(0.0, |(_, at)| full_ms(meter) - REPAYMENT * real(self.now.since(at)));
            unpaid_ms.max(part * full_ms(meter))
        };
        let has_extra = extra_ms(Meter::Tokens) > 0.0;
        let goes_first = |other: &Rank| other.leads(&rank) || other.is_starved && is_backlog;
        let is_overdrawn = |debt_ms: f64| debt_ms > self.debt_ms().max(ordinary_ms + OVERDRAWN_MS);
        let yields = self.peers.reports().any(|report| {
            !rank.is_starved && report.first.as_ref().is_some_and(|(first, _)| goes_first(first))
                || !has_extra && is_overdrawn(report.debt_ms)
        });
        let is_above_debtor = self.debtor.is_some_and(|debtor| debtor.priority < rank.priority);
        let is_short = |meter: &Meter| {
            let balance = &self.balances[*meter as usize];
            balance.ms + if is_above_debtor { balance.large_ms } else { 0.0 }
                < -(ordinary_ms + extra_ms(*meter))
        };
        let reserved =
            self.peers.reports().map(|report| report.reserved_tokens).sum::<f64>() + self.reserved_tokens;
        let may_reserve = if has_extra { 1.5 * MAX_RESERVED } else { MAX_RESERVED };
        if self.provider.pause_ms > 0 {
            Some(Obstacle::Throttled)
        } else if let Some(meter) = Meter::ALL.into_iter().find(is_short) {
            Some(Obstacle::Rate(meter))
        } else if self.cost_ms(Meter::Tokens, reserved) > may_reserve * real(MINUTE_MS) {
            Some(Obstacle::Rate(Meter::Tokens))
        } else if supply.headroom == Some(0) {
            Some(Obstacle::Saturation)
        } else if yields {
            Some(Obstacle::OtherNodes)
        } else {
            let has_slot = if self.is_unreachable || self.now < self.stranded_until {
                self.has_unused_slot()
            } else {
                supply.slots > 0 && self.settings.concurrency > Some(self.running)
            };
            (self.settings.concurrency.is_some() && !has_slot).then_some(Obstacle::Concurrency)
        }
    }

    fn ranks(&self) -> impl Iterator<Item = (Rank, &std::collections::BTreeSet<Ticket>)> {
        let lines = self.lines.iter();
        lines.map(|(priority, flow, line)| (self.service.rank(flow, priority, &self.settings), &line.tickets))
    }

    /// The last request that has recently waited on each node.
    fn lasts(&self) -> impl Iterator<Item = Rank> {
        self.peers.reports().filter_map(|report| report.last).chain(self.own_lasts())
    }

    /// A large request counts as waiting until it is repaid.
    pub(super) fn own_lasts(&self) -> impl Iterator<Item = Rank> {
        self.blocked.as_ref().map(|blocked| blocked.last).into_iter().chain(self.debtor)
    }
}
