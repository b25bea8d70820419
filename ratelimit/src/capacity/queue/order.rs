//! Decides which waiting request is next on this node, and whether it may be admitted now.
//!
//! Requests wait in *lines*, one for each flow (a class and an owner), priority and limit. A line's [`Rank`] orders it:
//!
//! 1. a *starved* class, which has received less than its minimum share, goes first;
//! 2. then the higher priority;
//! 3. then the flow with the least *service*, which is the tokens that it has recently received.
//!
//! The first request of the best line is the [`Candidate`]. It is admitted unless there is an [`Obstacle`].
//!
//! To keep about the same order across the cluster, each node reports the ranks of its first and last waiting request.
//! A node holds back for another node's first request, and lets its own candidate pass another node's last one.

use std::cmp::Reverse;

use super::super::lines::{Line, LineKey, Waiter};
use super::super::peers::FirstWaiter;
use super::super::service::Rank;
use super::super::{MINUTE_MS, Meter, Ticket, real};
use super::{Queue, Supply};
use crate::time::NodeTime;

/// A request that has waited longer is part of a backlog, and earns no extra overdraft by passing others.
/// Larger: a backlog runs on overdraft. Smaller: urgent requests lose theirs.
const BACKLOG_MS: u64 = 500;
/// How long a request that could not be admitted holds back other nodes.
/// Larger: capacity idles for a request that has left. Smaller: other nodes take what it waits for.
const HOLD_BACK_MS: u64 = 150;
/// How long a request that could not be admitted still counts as waiting, so that others can outrank it.
/// Larger: overdrafts are earned against requests that have left. Smaller: urgent requests earn none.
pub(super) const OUTRANK_MS: u64 = 2_000;
/// A request yields to one in an overloaded line on another node if it costs more than this many times as much.
/// Larger: large requests crowd out many small ones. Smaller: they starve.
const YIELD_COST_RATIO: f64 = 2.0;
/// The part of a minute's tokens that running requests may have reserved at the provider.
/// Larger: together with the burst, they cause 429s. Smaller: long responses leave the rate unused.
const MAX_RESERVED: f64 = 0.4;
/// The same for a request with an extra overdraft.
/// Larger: urgent requests cause 429s. Smaller: they wait behind running ones.
const MAX_RESERVED_WITH_OVERDRAFT: f64 = 1.5 * MAX_RESERVED;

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
    /// The request that was next.
    pub(super) first: FirstWaiter,
    /// The cost of that request, if its line is overloaded.
    pub(super) overloaded_cost_ms: Option<f64>,
    /// The rank of the request that was last in this node's order.
    last: Rank,
    at: NodeTime,
    /// Whether a request of the same flow as `first` has been admitted since.
    is_served: bool,
}

/// The request that is next on this node.
#[derive(Clone, Copy)]
pub(super) struct Candidate {
    pub(super) rank: Rank,
    /// The rank of the request that is last on this node.
    pub(super) last: Rank,
    /// Whether the request has waited for longer than [`BACKLOG_MS`].
    pub(super) is_backlog: bool,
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
        now.since(self.at) > OUTRANK_MS
    }
}

impl Queue {
    /// The request that is next, unless it has to wait. In that case, records what it waits for.
    pub(super) fn next_admissible(&mut self, supply: Supply) -> Option<Ticket> {
        let (rank, ticket) = self.first_in_order()?;
        let last = self.last_rank()?;
        let waiter = self.lines.waiter(ticket)?;
        let flow = &waiter.request.flow;
        let candidate = Candidate { rank, last, is_backlog: self.is_backlog(waiter) };

        if let Some(obstacle) = self.obstacle(waiter, candidate, supply) {
            let overloaded_cost_ms =
                self.lines.is_overloaded(&waiter.request, self.now).then_some(waiter.cost_ms);
            let first = FirstWaiter { rank, flow: flow.clone() };
            self.blocked =
                Some(Blocked { obstacle, first, overloaded_cost_ms, last, at: self.now, is_served: false });
            return None;
        }

        // The flow that was blocked is being served now, so other nodes no longer need to hold back for it.
        if let Some(blocked) = &mut self.blocked
            && blocked.first.flow == *flow
        {
            blocked.is_served = true;
        }
        self.record_overdraft_use(candidate);
        Some(ticket)
    }

    /// The request with the best rank on this node. Among equal ranks, the oldest request goes first.
    fn first_in_order(&self) -> Option<(Rank, Ticket)> {
        let heads = self.ranks().filter_map(|(rank, line)| Some((rank, *line.tickets.first()?)));
        heads.min_by(|(rank, ticket), (other_rank, other_ticket)| {
            rank.order(other_rank).then(ticket.cmp(other_ticket))
        })
    }

    /// The rank with the lowest priority on this node, and among those the one with the most service.
    fn last_rank(&self) -> Option<Rank> {
        self.ranks().map(|(rank, _)| rank).max_by(|one, other| {
            let lower_priority = other.priority.cmp(&one.priority);
            lower_priority.then(one.service.total_cmp(&other.service))
        })
    }

    /// The request to evict from a full queue. It is the newest one of the line that ranks last: starved classes are
    /// spared, then the lowest priority is chosen, and then the line with the most bytes.
    pub(super) fn first_to_evict(&self) -> Option<Ticket> {
        // A single request may wait even if it is larger than the queue.
        if self.lines.len() <= 1 {
            return None;
        }
        let (newest, waiter) = self.lines.newest()?;
        // Evicting others cannot make room for a request that is larger than the whole queue.
        if waiter.request.bytes > self.settings.max_bytes {
            return Some(newest);
        }

        let (_, line) = self.lines.iter().min_by_key(|(key, line)| {
            let is_starved = self.service.rank(&key.flow, key.priority, &self.settings).is_starved;
            (is_starved, key.priority, Reverse(line.bytes))
        })?;
        line.tickets.last().copied()
    }

    /// The least service of the flows with this priority that wait on any node.
    pub(super) fn lowest_service(&self, priority: i32) -> Option<f64> {
        let own = self.ranks().map(|(rank, _)| rank);
        let all = own.chain(self.peer_first_ranks()).chain(self.recent_last_ranks());
        least_service(all, priority)
    }

    /// Raises the service of flows that have just begun to wait to nearly that of the flows waiting on other nodes, so
    /// that being idle earns no credit. This runs after each report, because those flows may not have been known yet
    /// when the request arrived.
    pub(super) fn lift_new_lines(&mut self) {
        let others: Vec<Rank> = self.peer_first_ranks().chain(self.peer_last_ranks()).collect();
        for (LineKey { priority, flow, .. }, line) in self.lines.iter() {
            let oldest = line.tickets.first().and_then(|ticket| self.lines.waiter(*ticket));
            let is_new = oldest.is_some_and(|waiter| !self.is_backlog(waiter));
            if is_new && let Some(lowest) = least_service(others.iter().copied(), *priority) {
                self.service.lift(flow, lowest, &self.settings);
            }
        }
    }

    /// The last failure to admit this node's first request, while other nodes should hold back for it. That ends when
    /// its flow is served, or after `HOLD_BACK_MS`.
    pub(super) fn first_blocked(&self) -> Option<&Blocked> {
        let blocked = self.blocked.as_ref()?;
        if blocked.is_served || self.now.since(blocked.at) > HOLD_BACK_MS {
            return None;
        }
        Some(blocked)
    }

    fn is_backlog(&self, waiter: &Waiter) -> bool {
        self.now.since(waiter.since) > BACKLOG_MS
    }

    /// What the request has to wait for, if anything.
    fn obstacle(&self, waiter: &Waiter, candidate: Candidate, supply: Supply) -> Option<Obstacle> {
        let overdraft = self.overdraft(candidate, supply.latency_ms);
        if let Some(meter) = self.overdrawn_meter(overdraft) {
            return Some(Obstacle::Rate(meter));
        }

        // Some providers set tokens aside for running requests, and those count against the limit too.
        let has_extra_overdraft = self.extra_overdraft_ms(Meter::Tokens, overdraft) > 0.0;
        let max_reserved = if has_extra_overdraft { MAX_RESERVED_WITH_OVERDRAFT } else { MAX_RESERVED };
        if self.reserved_ms() > max_reserved * real(MINUTE_MS) {
            return Some(Obstacle::Rate(Meter::Tokens));
        }
        if supply.headroom == Some(0) {
            return Some(Obstacle::Saturation);
        }
        let must_let_peer_repay = !has_extra_overdraft && self.is_peer_overdrawn(overdraft);
        if self.is_behind_peer(candidate) || self.has_cheaper_peer(waiter) || must_let_peer_repay {
            return Some(Obstacle::OtherNodes);
        }
        if !self.has_slot(supply) || self.fills_lowered_limit() {
            return Some(Obstacle::Concurrency);
        }
        None
    }

    /// The cost of the tokens that the provider has set aside for the running requests of all nodes.
    fn reserved_ms(&self) -> f64 {
        let elsewhere: f64 = self.peers.reports().map(|report| report.reserved_tokens).sum();
        self.cost_ms(Meter::Tokens, elsewhere + self.reserved_tokens)
    }

    /// Whether the candidate must yield to a request on another node. It yields to one that is clearly ahead. If it is
    /// part of a backlog, it also yields to a starved class. A candidate whose own class is starved never yields.
    fn is_behind_peer(&self, Candidate { rank, is_backlog, .. }: Candidate) -> bool {
        if rank.is_starved {
            return false;
        }
        self.peer_first_ranks().any(|other| other.leads(&rank) || (other.is_starved && is_backlog))
    }

    /// Whether a much cheaper request of the same flow and priority waits in an overloaded line on another node.
    /// That line refuses its costliest requests, so serving a costlier one here would displace several responses.
    fn has_cheaper_peer(&self, waiter: &Waiter) -> bool {
        let request = &waiter.request;
        self.peers.reports().any(|report| {
            let Some(first) = &report.first else { return false };
            let is_much_cheaper =
                report.overloaded_cost_ms.is_some_and(|ms| ms * YIELD_COST_RATIO < waiter.cost_ms);
            is_much_cheaper && first.flow == request.flow && first.rank.priority == request.priority
        })
    }

    /// The lines on this node whose limit is not paused.
    pub(super) fn open_lines(&self) -> impl Iterator<Item = (&LineKey, &Line)> {
        self.lines.iter().filter(|(key, _)| self.pause_ms(key.limit) == 0)
    }

    /// Each open line on this node, with its rank.
    fn ranks(&self) -> impl Iterator<Item = (Rank, &Line)> {
        self.open_lines()
            .map(|(key, line)| (self.service.rank(&key.flow, key.priority, &self.settings), line))
    }

    /// The rank of the request that is next on each other node.
    fn peer_first_ranks(&self) -> impl Iterator<Item = Rank> {
        self.peers.reports().filter_map(|report| report.first.as_ref()).map(|first| first.rank)
    }

    /// The rank of the request that is last on each other node.
    fn peer_last_ranks(&self) -> impl Iterator<Item = Rank> {
        self.peers.reports().filter_map(|report| report.last)
    }

    /// The ranks of the requests that were recently last in the order of any node.
    pub(super) fn recent_last_ranks(&self) -> impl Iterator<Item = Rank> {
        self.peer_last_ranks().chain(self.own_last_ranks())
    }

    /// The ranks of the requests that were recently last on this node. A large request that was admitted
    /// is included until its debt is repaid, so that higher priorities still outrank it.
    pub(super) fn own_last_ranks(&self) -> impl Iterator<Item = Rank> {
        let last_waiting = self.blocked.as_ref().map(|blocked| blocked.last);
        last_waiting.into_iter().chain(self.large_debtor)
    }
}

/// The least service among the ranks with this priority.
fn least_service(ranks: impl Iterator<Item = Rank>, priority: i32) -> Option<f64> {
    ranks.filter(|rank| rank.priority == priority).map(|rank| rank.service).reduce(f64::min)
}
