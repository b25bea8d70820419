//! Decides how much debt a node may have and still admit a request.
//!
//! A node admits requests before it has paid for them from its leases. The unpaid cost is its *debt*, measured as the
//! time in which the provider's limit refills it. A request's *overdraft* is the debt up to which it is still admitted.
//!
//! Priorities work through this. Suppose that low-priority requests wait because the debt has reached their overdraft
//! of 200 ms. A high-priority request with an overdraft of 5 s is then admitted at once, on any node.
//!
//! Every request gets the *ordinary* overdraft. One that has just arrived can get an extra amount:
//!
//! - the *full* overdraft, if it *outranks* a waiting request by having a higher priority;
//! - half of that, if it *leads* one, because its flow has recently received clearly fewer tokens.
//!
//! A *starved* class, which has less than its minimum share, always gets at least the half.

use super::super::service::Rank;
use super::super::{Meter, real};
use super::Queue;
use super::order::{Candidate, OUTRANK_MS};
use crate::time::NodeTime;

/// The ordinary overdraft is this, plus twice the time that a lease takes to arrive.
/// Larger: nodes together overshoot the rate. Smaller: requests wait for each draw.
const OVERDRAFT_MS: f64 = 200.0;
/// The full overdraft on a token meter is this or half the burst, whichever is more.
/// Larger: urgent bursts cause 429s. Smaller: they wait behind the backlog.
const PRIORITY_OVERDRAFT_MS: f64 = 5_000.0;
/// The full overdraft is withdrawn by this many milliseconds per millisecond.
/// Larger: the priority that used it is blocked until its debt is repaid. Smaller: the debt lingers.
const WITHDRAWAL_RATE: f64 = 0.25;
/// If a node's debt exceeds the ordinary overdraft by this much, other nodes hold back so that it can repay.
/// Larger: its requests wait longer. Smaller: small debts stall the others.
const OVERDRAWN_MS: f64 = 500.0;

/// What determines one request's overdraft on each meter.
#[derive(Clone, Copy)]
pub(super) struct Overdraft {
    rank: Rank,
    ordinary_ms: f64,
    /// The fraction of the full overdraft that the request has earned: 0, a half or 1.
    fraction: f64,
}

/// The last time that a request got the full overdraft, because it outranked waiting ones.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outranking {
    /// The lowest priority that has recently got the full overdraft.
    priority: i32,
    at: NodeTime,
}

impl Queue {
    /// The candidate's overdraft. `latency_ms` is how long a lease takes to arrive.
    pub(super) fn overdraft(&self, candidate: Candidate, latency_ms: u64) -> Overdraft {
        Overdraft {
            rank: candidate.rank,
            ordinary_ms: OVERDRAFT_MS + 2.0 * real(latency_ms),
            fraction: self.overdraft_fraction(candidate),
        }
    }

    /// The first meter on which this node's debt exceeds the overdraft.
    pub(super) fn overdrawn_meter(&self, overdraft: Overdraft) -> Option<Meter> {
        Meter::ALL.into_iter().find(|&meter| {
            let max_debt_ms = overdraft.ordinary_ms + self.extra_overdraft_ms(meter, overdraft);
            self.balance_ms(meter, overdraft.rank) < -max_debt_ms
        })
    }

    /// Whether another node has a larger debt than this one, and far more than the ordinary overdraft.
    pub(super) fn is_peer_overdrawn(&self, overdraft: Overdraft) -> bool {
        let threshold_ms = self.debt_ms().max(overdraft.ordinary_ms + OVERDRAWN_MS);
        self.peers.reports().any(|report| report.debt_ms > threshold_ms)
    }

    /// Remembers if an admitted request got the full overdraft, so that it can be withdrawn gradually.
    pub(super) fn record_overdraft_use(&mut self, candidate: Candidate) {
        if !self.outranks(candidate) {
            return;
        }
        let mut priority = candidate.rank.priority;
        if let Some(earlier) = self.outranking
            && self.now.since(earlier.at) <= OUTRANK_MS
        {
            priority = priority.min(earlier.priority);
        }
        self.outranking = Some(Outranking { priority, at: self.now });
    }

    /// The fraction of the full overdraft that the request's rank earns it: all of it for passing a lower priority, and
    /// half for a starved class or for a clear lead in service.
    fn overdraft_fraction(&self, candidate: Candidate) -> f64 {
        if self.outranks(candidate) {
            1.0
        } else if candidate.rank.is_starved || self.leads_another(candidate) {
            0.5
        } else {
            0.0
        }
    }

    /// The overdraft that a request gets on top of the ordinary one. It is its fraction of the full overdraft, or
    /// what is left of a full overdraft that is being withdrawn, whichever is more.
    pub(super) fn extra_overdraft_ms(
        &self,
        meter: Meter,
        Overdraft { rank, fraction, .. }: Overdraft,
    ) -> f64 {
        let burst_ms = real(self.settings.burst_ms(meter));
        let full_ms =
            if meter == Meter::Requests { burst_ms } else { PRIORITY_OVERDRAFT_MS.max(burst_ms / 2.0) };
        let leftover_ms = match self.outranking {
            // The leftover applies to the priority that used the full overdraft, and to all that rank ahead of it.
            Some(earlier) if rank.priority >= earlier.priority || rank.is_starved => {
                full_ms - WITHDRAWAL_RATE * real(self.now.since(earlier.at))
            }
            Some(_) | None => 0.0,
        };
        leftover_ms.max(fraction * full_ms)
    }

    /// A meter's balance as a request with this rank sees it. It is negative for a debt. The debt that large requests
    /// of a lower priority have caused (`large_ms`) is left out, so that the request does not wait for it.
    fn balance_ms(&self, meter: Meter, rank: Rank) -> f64 {
        let balance = &self.balances[meter as usize];
        let is_above_debtor = self.large_debtor.is_some_and(|debtor| debtor.priority < rank.priority);
        if is_above_debtor { balance.ms + balance.large_ms } else { balance.ms }
    }

    /// Whether a new request passes a lower priority that waits on any node.
    fn outranks(&self, Candidate { rank, last, is_backlog }: Candidate) -> bool {
        !is_backlog && self.recent_last_ranks().chain([last]).any(|other| other.priority < rank.priority)
    }

    /// Whether a new request is clearly ahead of one that waits on any node.
    fn leads_another(&self, Candidate { rank, last, is_backlog }: Candidate) -> bool {
        !is_backlog && self.recent_last_ranks().chain([last]).any(|other| rank.leads(&other))
    }
}
