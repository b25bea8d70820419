//! The node's one estimator of demand, for leases and shares. It uses only integers, so simulations replay exactly.
//!
//! The amount to request is `want = r*T + z*sigma*sqrt(T) + backlog - avail`. `r` and `sigma` are moving averages of
//! the spend rate and its standard deviation, `T` is how long the lease should last (its horizon), and `z` is
//! `DEVIATIONS`. See `Sizing` for the other terms.

use crate::time::NodeTime;
use crate::unit::{Amount, MAX_AMOUNT};

/// Half-life of the moving averages that size leases.
/// Larger: leases follow a change in traffic late. Smaller: a pause between two requests shrinks them to nothing.
pub(super) const LEASE_HALF_LIFE_MS: u64 = 2_000;
/// Half-life of the moving averages that size shares, which lose refills whenever they move.
/// Larger: shares follow a change in traffic late. Smaller: noise moves them between nodes.
pub(super) const SHARE_HALF_LIFE_MS: u64 = 4_000;
/// The time that a share's averages describe.
/// Larger: a small excess of demand counts as overload. Smaller: a large one does not.
pub(super) const MEMORY_MS: u64 = 2 * SHARE_HALF_LIFE_MS;
/// A lease covers two standard deviations above the mean, so about 1 lease in 40 runs out early.
/// Larger: more sits unused. Smaller: more requests wait.
const DEVIATIONS: u128 = 2;
/// Min time that a lease is sized for.
/// Larger: busy nodes hold more. Smaller: a short election makes their requests wait.
const MIN_HORIZON_MS: u64 = 250;
/// Max time that a lease is sized for.
/// Larger: more is recalled, or lost with a machine. Smaller: an election delays requests.
pub(super) const MAX_HORIZON_MS: u64 = 10_000;
/// A response arrives within this many round trips.
/// Larger: leases grow, and a lost batch is resent late. Smaller: leases run out, and slow batches are sent twice.
pub(super) const ROUND_TRIPS: u64 = 4;
/// Cost model: one request to the leader for a lease costs as much as holding a typical request's amount for this long.
/// Larger: more sits unused. Smaller: the log grows faster.
const ITEM_COST_MS: u64 = 500;
/// Fixed-point scale of rates, because many local buckets spend less than one unit per second.
const RATE_SCALE: u128 = 1 << 16;
/// Fixed-point scale of the weights in a moving average: this value stands for 1.
const FULL_WEIGHT: u64 = 1 << 16;
/// A shorter interval is merged into the next sample.
/// Larger: a burst is noticed late. Smaller: noise inflates leases.
const MIN_SAMPLE_MS: u64 = 20;

/// A local bucket's moving averages.
#[derive(Clone, Copy, Debug)]
pub(super) struct Demand {
    half_life_ms: u64,
    /// Units per second, multiplied by `RATE_SCALE`.
    rate: u128,
    /// Variance of the amount taken per second, in squared units.
    variance: u128,
    /// The weight that samples have in the averages, which start at 0. It rises towards `FULL_WEIGHT`.
    sampled_weight: u128,
    sampled_at: Option<NodeTime>,
    /// The total taken at the last sample.
    taken: Amount,
}

/// The inputs to lease sizing other than the averages.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sizing {
    /// The round-trip time to the leader.
    pub(super) round_trip_ms: u64,
    /// The typical request size.
    pub(super) typical: Amount,
    /// The amount that requests are waiting for.
    pub(super) backlog: Amount,
    /// The available balance.
    pub(super) avail: Amount,
}

impl Demand {
    pub(super) const fn new(half_life_ms: u64) -> Self {
        Self { half_life_ms, rate: 0, variance: 0, sampled_weight: 0, sampled_at: None, taken: 0 }
    }

    /// Records the total taken from a lease so far.
    pub(super) fn sample(&mut self, taken: Amount, now: NodeTime) {
        let Some(before) = self.sampled_at else {
            self.sampled_at = Some(now);
            self.taken = taken;
            return;
        };
        let passed_ms = now.since(before);
        if passed_ms < MIN_SAMPLE_MS {
            return;
        }

        // `observed` is the rate since the last sample, in the unit of `self.rate`.
        let more = u128::from(taken.saturating_sub(self.taken));
        let observed = more * RATE_SCALE * 1_000 / u128::from(passed_ms);
        let weight = decay_weight(passed_ms, self.half_life_ms);
        let deviation = observed.abs_diff(self.rate) / RATE_SCALE;
        // A rate measured over `passed_ms` has 1000 / `passed_ms` times the variance of a one-second rate. The cap of
        // 2^60 keeps the square from overflowing.
        let variance = deviation.min(1 << 60).pow(2) / 1_000 * u128::from(passed_ms.min(1_000));

        self.rate = blend(self.rate, observed, weight);
        self.variance = blend(self.variance, variance, weight);
        self.sampled_weight = blend(self.sampled_weight, u128::from(FULL_WEIGHT), weight);
        self.sampled_at = Some(now);
        self.taken = taken;
    }

    /// Switches to another lease, whose total starts at `taken`. The averages are kept.
    pub(super) fn restart(&mut self, taken: Amount) {
        self.taken = taken;
    }

    /// The average amount taken in `ms` milliseconds.
    pub(super) fn expected_in_ms(&self, ms: u64) -> Amount {
        clamp_amount(self.rate * u128::from(ms) / 1_000 / RATE_SCALE)
    }

    /// Like `expected_in_ms`, but the time before the first sample does not count as idle.
    pub(super) fn observed_in_ms(&self, ms: u64) -> Amount {
        let rate = (self.rate * u128::from(FULL_WEIGHT)).checked_div(self.sampled_weight).unwrap_or(0);
        clamp_amount(rate.saturating_mul(u128::from(ms)) / 1_000 / RATE_SCALE)
    }

    /// How long a lease should last.
    pub(super) fn horizon_ms(&self, sizing: Sizing) -> u64 {
        let grant_delay_ms = ROUND_TRIPS.saturating_mul(sizing.round_trip_ms);
        // Without any spend, the longest horizon applies.
        let cheapest_ms = self.cheapest_horizon_ms(sizing.typical).unwrap_or(MAX_HORIZON_MS);
        cheapest_ms.max(grant_delay_ms).clamp(MIN_HORIZON_MS, MAX_HORIZON_MS)
    }

    /// The horizon that balances the cost of asking for a lease against the cost of holding an unused amount. This is
    /// the economic order quantity of inventory theory: `T = sqrt(2 * ITEM_COST_MS * ms between requests)`. For
    /// example, one request per second gives 1,000 ms. `None` if the rate is 0.
    fn cheapest_horizon_ms(&self, typical_request: Amount) -> Option<u64> {
        let typical = u128::from(typical_request.max(1));
        // The time between requests is `1_000 * typical * RATE_SCALE / self.rate`.
        let squared = (2 * u128::from(ITEM_COST_MS) * 1_000 * typical * RATE_SCALE).checked_div(self.rate)?;
        u64::try_from(squared.isqrt()).ok()
    }

    /// The amount to add to the lease.
    pub(super) fn want(&self, sizing: Sizing) -> Amount {
        let horizon_ms = self.horizon_ms(sizing);
        let spread = DEVIATIONS * (self.variance * u128::from(horizon_ms) / 1_000).isqrt();
        let level = u128::from(self.expected_in_ms(horizon_ms)) + spread + u128::from(sizing.backlog);
        clamp_amount(level).saturating_sub(sizing.avail)
    }
}

/// The weight of the old average after `passed_ms`: 2^(-passed/half-life) scaled by `FULL_WEIGHT`, interpolated
/// linearly between halvings.
fn decay_weight(passed_ms: u64, half_life_ms: u64) -> u128 {
    let Ok(halvings) = u32::try_from(passed_ms / half_life_ms) else { return 0 };
    let Some(halved) = FULL_WEIGHT.checked_shr(halvings) else { return 0 };
    // Over the next half-life, the weight falls by half of its value.
    let rest_ms = passed_ms % half_life_ms;
    u128::from(halved - halved * rest_ms / (2 * half_life_ms))
}

/// The weighted average of two values. `weight` is that of `old`, scaled by `FULL_WEIGHT`.
fn blend(old: u128, new: u128, weight: u128) -> u128 {
    // The cap keeps the weighted sum from overflowing.
    let max = u128::MAX >> 18;
    let full_weight = u128::from(FULL_WEIGHT);
    (old.min(max) * weight + new.min(max) * (full_weight - weight)) / full_weight
}

fn clamp_amount(amount: u128) -> Amount {
    Amount::try_from(amount).unwrap_or(MAX_AMOUNT).min(MAX_AMOUNT)
}
