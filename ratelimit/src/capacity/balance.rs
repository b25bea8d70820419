//! A node's balance on one *meter*, which is something that a provider limits per minute, such as tokens.
//!
//! A request is charged the time in which that limit refills what it uses: at 60,000 tokens per minute, 500 tokens cost
//! 500 ms. Charges make the balance negative, which is a debt. A *draw* repays it by spending from the node's leases.
//! The leases come from a budget whose bucket holds at most one *burst*, the amount that may be sent at once.
//!
//! Only one draw is in flight at a time. Its max size, the *step*, doubles after each grant and shrinks after a
//! failure. A busy node thus needs few draws, and nodes take small turns when the bucket is nearly empty.

use super::{MINUTE_MS, Meter, UNITS_PER_MS, real, whole};
use crate::time::NodeTime;
use crate::unit::Amount;
use crate::wallet::MIN_RETRY_MS;
use crate::wallet::{RefusalReason, Refused};

/// The smallest draw.
/// Larger: one node's credit starves the others. Smaller: each request costs a log entry.
const MIN_STEP_MS: f64 = 100.0;
/// The largest draw while a burst is being discarded. Larger: more of the burst survives, because discarding stops at
/// the first denial. Smaller: discarding takes more round trips.
const MAX_DISCARD_STEP_MS: f64 = 3_000.0;
/// How many times the step may double.
/// Larger: one node can take the whole burst. Smaller: a distant node cannot draw at the full rate.
const MAX_DOUBLINGS: u8 = 6;
/// How many times a failed draw halves the step.
/// Larger: a busy node falls behind. Smaller: draws keep failing on a low bucket.
const DOUBLINGS_LOST_ON_FAILURE: u8 = 2;
/// The part of a draw's timeout that allows for a leader election.
/// Larger: a lost draw stalls the queue longer. Smaller: an election fails draws.
const ELECTION_MS: u64 = 1_000;
/// The credit that an idle node keeps.
/// Larger: idle nodes add up to a burst at the provider. Smaller: underestimated requests leave it in debt.
const IDLE_CREDIT_MS: f64 = 2_000.0;

/// An amount to take from the node's leases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Draw {
    /// The meter to repay.
    pub meter: Meter,
    /// The amount, in the unit of the meter's budget.
    pub amount: Amount,
}

/// What determines the size of a draw, besides the debt.
#[derive(Clone, Copy)]
#[expect(clippy::struct_field_names, reason = "the suffix is the unit")]
pub(super) struct DrawSizing {
    /// The cost of the requests that wait for this meter. The draw pays for them in advance.
    pub(super) waiting_ms: f64,
    /// The cost of one request, which is the least that is drawn. Smaller draws would go to all nodes in turn, so that
    /// all would send their next request at the same moment.
    pub(super) request_ms: f64,
    /// How long a lease takes to arrive.
    pub(super) latency_ms: u64,
    /// The most that the budget's bucket holds.
    pub(super) burst_ms: u64,
}

/// How a draw ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DrawResult {
    /// The amount is spent.
    Granted,
    /// The bucket lacks the amount for now.
    Denied,
    /// The leader gave no decision. The node then repays its debt as time passes, as if it had the provider's limit to
    /// itself.
    Unreachable,
}

impl Draw {
    /// How long a draw waits for the leader: long enough for an election and three round trips. `latency_ms` is how
    /// long a lease normally takes to arrive.
    pub const fn timeout_ms(latency_ms: u64) -> u64 {
        ELECTION_MS + 3 * latency_ms
    }
}

impl DrawResult {
    /// Classifies the wallet's response to a draw. A refusal that waiting for a refill cannot cure, such as a missing
    /// bucket, is treated like an unreachable leader.
    pub const fn of<T>(result: &Result<T, Refused>) -> Self {
        use RefusalReason::{
            Backlog, Contended, Draining, Exhausted, NeedsLease, NoBucket, QueueFull, TooLarge, Unreachable,
        };
        match result {
            Ok(_) => Self::Granted,
            Err(Refused {
                reason: NeedsLease | Contended { .. } | Exhausted { .. } | QueueFull { .. },
                ..
            }) => Self::Denied,
            Err(Refused {
                reason: Unreachable | NoBucket { .. } | TooLarge { .. } | Draining | Backlog,
                ..
            }) => Self::Unreachable,
        }
    }
}

/// What a node owes, or has paid in advance, on one meter.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Balance {
    /// The balance. It is negative for a debt, and positive after a request has used less than it was charged.
    pub(super) ms: f64,
    /// How many times the step has doubled. It grows with each grant, and shrinks with each failed draw.
    doublings: u8,
    /// Whether a draw is in flight.
    is_drawing: bool,
    /// How much is still to be drawn and thrown away. See [`Balance::discard_burst`].
    discard_ms: f64,
    /// No draw starts before this time, because the last one failed.
    retry_at: NodeTime,
    /// The part of the debt that large requests have caused. Requests with a higher priority ignore this part.
    pub(super) large_ms: f64,
    /// Whether the last draw got no decision from the leader.
    pub(super) is_unreachable: bool,
}

impl Balance {
    /// Adds a payment, or a charge if `ms` is negative. A payment repays the debt for large requests first.
    pub(super) fn add(&mut self, ms: f64) {
        // The provider's limits are per minute, so neither a debt nor a credit counts for more than that.
        self.ms = (self.ms + ms).clamp(-real(MINUTE_MS), real(MINUTE_MS));

        let repaid_ms = ms.max(0.0);
        let debt_ms = -self.ms;
        // `large_ms` is a part of the debt, so it stays between 0 and the whole debt.
        self.large_ms = (self.large_ms - repaid_ms).min(debt_ms).max(0.0);
    }

    /// Lets time pass. While the leader is unreachable, time repays the debt, at the fraction `usable` of the
    /// provider's rate. While no request is waiting, a credit above `IDLE_CREDIT_MS` runs down.
    pub(super) fn advance(&mut self, elapsed_ms: f64, usable: f64, waiting_requests: usize) {
        if self.is_unreachable && self.ms < 0.0 {
            self.add((elapsed_ms * usable).min(-self.ms));
        } else if waiting_requests == 0 && self.ms > IDLE_CREDIT_MS {
            self.ms = (self.ms - elapsed_ms).max(IDLE_CREDIT_MS);
        }
    }

    /// Reacts to a 429, which shows that the provider has no burst left, whatever the budget's bucket holds. The node
    /// drops its credit, and throws away the next `burst_ms` that it draws, so that the bucket is empty too.
    pub(super) const fn discard_burst(&mut self, burst_ms: u64) {
        self.ms = self.ms.min(0.0);
        self.discard_ms = real(burst_ms);
    }

    pub(super) fn needs_draw(&self) -> bool {
        self.ms < 0.0 || self.discard_ms > 0.0
    }

    /// Starts a draw and returns its amount, or `None` if no draw is due.
    pub(super) fn start_draw(&mut self, sizing: DrawSizing, now: NodeTime) -> Option<Amount> {
        let DrawSizing { waiting_ms, request_ms, latency_ms, burst_ms } = sizing;
        if self.is_drawing || now < self.retry_at || !self.needs_draw() {
            return None;
        }
        self.is_drawing = true;

        // One draw must pay for the requests that are admitted until the next lease arrives. The first step therefore
        // covers the latency twice over.
        let first_step_ms = MIN_STEP_MS.max(2.0 * real(latency_ms));
        let step_ms = first_step_ms * f64::from(1_u32 << self.doublings);
        let wanted_ms = if self.discard_ms > 0.0 {
            self.discard_ms.min(MAX_DISCARD_STEP_MS)
        } else {
            // The balance is negative here, so this is the waiting cost plus the debt.
            waiting_ms - self.ms
        };
        // The bucket holds at most one burst, so a draw takes at most half of that.
        let draw_ms = wanted_ms.clamp(MIN_STEP_MS, step_ms).max(request_ms).min(real(burst_ms) / 2.0);
        // Convert from milliseconds to the unit of the meter's budget.
        Some(whole(draw_ms * real(UNITS_PER_MS)))
    }

    /// Records the result of a draw. Only the fraction `usable` of it repays the debt. The rest is left to other users
    /// of the account.
    pub(super) fn end_draw(&mut self, amount: Amount, result: DrawResult, usable: f64, now: NodeTime) {
        self.is_drawing = false;
        self.is_unreachable = result == DrawResult::Unreachable;
        if result == DrawResult::Granted {
            let drawn_ms = real(amount) / real(UNITS_PER_MS);
            let undiscarded_ms = (drawn_ms - self.discard_ms).max(0.0);
            self.add(undiscarded_ms * usable);
            self.discard_ms = (self.discard_ms - drawn_ms).max(0.0);
            self.doublings = (self.doublings + 1).min(MAX_DOUBLINGS);
        } else {
            // The bucket is empty or out of reach, so there is nothing more to discard.
            self.discard_ms = 0.0;
            self.doublings = self.doublings.saturating_sub(DOUBLINGS_LOST_ON_FAILURE);
            self.retry_at = now.plus(MIN_RETRY_MS);
        }
    }
}
