//! A node's balance on one meter, in milliseconds of the provider's rate, and the draws on its leases that repay it.
//!
//! A meter is something that the provider limits per minute, such as tokens. A request is charged the time in which
//! that limit refills what it uses: at 60,000 tokens per minute, 500 tokens cost 500 ms. Charges make the balance
//! negative, which is a debt. A *draw* spends from the node's leases to repay it, and a *step* is the max size of one
//! draw.

use super::{MINUTE_MS, Meter, UNITS_PER_MS, real, whole};
use crate::time::NodeTime;
use crate::unit::Amount;
use crate::wallet::{RefusalReason, Refused};

/// The smallest draw. Each draw costs a log entry, so it should pay for several requests.
const MIN_STEP_MS: f64 = 100.0;
/// The pause after a denial. The wallet caches denials, so a retry rarely reaches the leader.
const RETRY_MS: u64 = 20;
/// The largest draw that only empties the budget's bucket after a 429 (see `discard_burst`). Its denial shows that less
/// than this is left.
const MAX_DISCARD_STEP_MS: f64 = 3_000.0;
/// How often the size of a draw may double.
const MAX_DOUBLINGS: u8 = 6;
/// The credit that an idle node keeps. It offsets the requests that use more than they were charged.
const IDLE_CREDIT_MS: f64 = 2_000.0;

/// An amount to take from the node's leases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Draw {
    /// The meter to repay.
    pub meter: Meter,
    /// The amount, in the unit of the meter's budget.
    pub amount: Amount,
}

/// How a draw ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DrawResult {
    /// The amount is spent.
    Granted,
    /// The bucket lacks the amount for now.
    Denied,
    /// The leader gave no decision. The node then paces itself by the whole limit.
    Unreachable,
}

impl Draw {
    /// How long a draw waits for the leader, which is long enough for an election.
    pub const fn timeout_ms(latency_ms: u64) -> u64 {
        1_000 + 3 * latency_ms
    }
}

impl DrawResult {
    /// The result for a wallet's response.
    pub const fn of<T>(result: &Result<T, Refused>) -> Self {
        use RefusalReason::{
            Contended, Draining, Exhausted, NeedsLease, NoBucket, QueueFull, TooLarge, Unreachable,
        };
        match result {
            Ok(_) => Self::Granted,
            Err(Refused {
                reason: NeedsLease | Contended { .. } | Exhausted { .. } | QueueFull { .. },
                ..
            }) => Self::Denied,
            Err(Refused { reason: Unreachable | NoBucket { .. } | TooLarge { .. } | Draining, .. }) => {
                Self::Unreachable
            }
        }
    }
}

/// What a node owes, or has paid in advance, on one meter.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Balance {
    /// The balance. It is negative for a debt, and positive after a request has used less than it was charged.
    pub(super) ms: f64,
    /// The step doubles with each grant, and shrinks with each denial.
    doublings: u8,
    /// Whether a draw is in flight.
    is_drawing: bool,
    /// How much more may be drawn only to empty the bucket.
    discard_ms: f64,
    /// No draw starts before this time, because the last one failed.
    retry_at: NodeTime,
    /// What is left of the debt for a large request. A higher priority does not wait for it.
    pub(super) large_ms: f64,
    /// Whether the last draw got no decision from the leader.
    pub(super) is_unreachable: bool,
}

impl Balance {
    /// Adds a payment, or a charge if `ms` is negative. A payment repays the debt for large requests first.
    pub(super) fn add(&mut self, ms: f64) {
        self.ms = (self.ms + ms).clamp(-real(MINUTE_MS), real(MINUTE_MS));

        let repaid_ms = ms.max(0.0);
        let debt_ms = -self.ms;
        self.large_ms = (self.large_ms - repaid_ms).min(debt_ms).max(0.0);
    }

    /// Lets time pass. While the leader is unreachable, time repays the debt, at the fraction `usable` of the
    /// provider's rate. A large credit expires while no request is waiting.
    pub(super) fn advance(&mut self, elapsed_ms: f64, usable: f64, waiting: usize) {
        if self.is_unreachable && self.ms < 0.0 {
            self.add((elapsed_ms * usable).min(-self.ms));
        } else if waiting == 0 && self.ms > IDLE_CREDIT_MS {
            self.ms = (self.ms - elapsed_ms).max(IDLE_CREDIT_MS);
        }
    }

    /// Gives up the next burst, because the provider's own bucket is empty. The following draws empty the budget's
    /// bucket too, and repay nothing.
    pub(super) const fn discard_burst(&mut self, burst_ms: u64) {
        self.ms = self.ms.min(0.0);
        self.discard_ms = real(burst_ms);
    }

    pub(super) fn needs_draw(&self) -> bool {
        self.ms < 0.0 || self.discard_ms > 0.0
    }

    /// Starts a draw for the debt and for `waiting_ms`, the cost of the requests that wait. Returns its amount, or
    /// `None` if no draw is due.
    pub(super) fn start_draw(
        &mut self,
        waiting_ms: f64,
        latency_ms: u64,
        burst_ms: u64,
        now: NodeTime,
    ) -> Option<Amount> {
        if self.is_drawing || now < self.retry_at || !self.needs_draw() {
            return None;
        }
        self.is_drawing = true;

        // A step must last while the next lease is on its way.
        let first_step_ms = MIN_STEP_MS.max(2.0 * real(latency_ms));
        let step_ms = first_step_ms * f64::from(1_u32 << self.doublings);
        let wanted_ms = if self.discard_ms > 0.0 {
            self.discard_ms.min(MAX_DISCARD_STEP_MS)
        } else {
            waiting_ms - self.ms
        };
        // The bucket holds at most one burst, so a draw stays well below that.
        let ms = wanted_ms.clamp(MIN_STEP_MS, step_ms).min(real(burst_ms) / 2.0);
        Some(whole(ms * real(UNITS_PER_MS)))
    }

    /// Records the result of a draw. Only the fraction `usable` of it repays the debt. The rest is left to other users
    /// of the account.
    pub(super) fn end_draw(&mut self, amount: Amount, result: DrawResult, usable: f64, now: NodeTime) {
        self.is_drawing = false;
        self.is_unreachable = result == DrawResult::Unreachable;
        if result == DrawResult::Granted {
            let ms = real(amount) / real(UNITS_PER_MS);
            let kept_ms = (ms - self.discard_ms).max(0.0);
            self.add(kept_ms * usable);
            self.discard_ms = (self.discard_ms - ms).max(0.0);
            self.doublings = (self.doublings + 1).min(MAX_DOUBLINGS);
        } else {
            self.discard_ms = 0.0;
            self.doublings = self.doublings.saturating_sub(2);
            self.retry_at = now.plus(RETRY_MS);
        }
    }
}
