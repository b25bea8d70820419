//! Computes the size of the share that would serve a local bucket's demand: its clients' requests, whether they were
//! served, are waiting, or were refused for overload. A share of size `n` serves `n` units in the time that the bucket
//! needs to fill.

use crate::quota_state::MARGIN_DIVISOR;
use crate::time::NodeTime;
use crate::unit::{Amount, MAX_AMOUNT};
use crate::wallet::demand::{Demand, MEMORY_MS, SHARE_HALF_LIFE_MS};

/// The interval between two samples of the demand.
/// Larger: shares follow traffic late. Smaller: timers run more often.
pub(super) const SAMPLE_MS: u64 = 250;
/// Demand is averaged over at least this time.
/// Larger: a new share grows slowly. Smaller: the first few requests look like a high rate.
const MIN_AVERAGING_MS: u64 = 1_000;
/// A share is sized to serve its waiting requests within this time, on top of new ones.
/// Larger: queues last longer. Smaller: each burst takes shares from other nodes.
const CATCH_UP_MS: u64 = 2_000;
/// A size is rounded up only from this many hundredths on: 1.14 becomes 1, and 1.15 becomes 2. Larger: small shares
/// fall short of their traffic. Smaller: one request per fill time, which is 1.10 with the margin, takes two.
const ROUND_UP_FROM_HUNDREDTHS: u128 = 15;
/// The wanted size shrinks only after demand has been clearly lower for this long.
/// Larger: other nodes wait for it. Smaller: units keep moving between nodes, and lose refills.
const SHRINK_AFTER_MS: u64 = 1_500;
/// Demand is clearly lower if it is below the wanted size by that size divided by this.
/// Larger: noise resizes shares. Smaller: they stay too large.
const SHRINK_DIVISOR: u64 = 8;

/// The demand since a local bucket began to use shares.
#[derive(Debug)]
pub(super) struct ShareSizer {
    /// The demand that the current lease does not show: what earlier leases served, and what was refused.
    past_demand: Amount,
    /// The highest total so far. The total falls when a reservation is released, which must not count as new demand
    /// when it rises again.
    total: Amount,
    average: Demand,
    started_at: NodeTime,
    /// The share size to ask the leader for.
    wanted_size: Amount,
    /// When the demand was last not clearly lower than `wanted_size`. The delay before shrinking counts from here.
    justified_at: NodeTime,
}

/// The demand of the last `elapsed_ms`.
#[derive(Clone, Copy)]
pub(super) struct RecentDemand {
    pub(super) hundredths: Amount,
    pub(super) elapsed_ms: u64,
}

impl RecentDemand {
    /// The demand in whole units.
    pub(super) const fn amount(self) -> Amount {
        self.hundredths.saturating_add(50) / 100
    }

    /// The share size that serves this demand with a margin, and also the waiting requests (`backlog`).
    ///
    /// For example, take a fill time of 1 s, a demand of 80 in 8 s and a backlog of 6. The demand is 10 per fill time,
    /// or 11 with the margin. Serving the backlog within 2 s takes another 3, so the size is 14.
    pub(super) fn share_size(self, backlog: Amount, fill_ms: u64) -> Amount {
        let averaging_ms = u128::from(self.elapsed_ms.max(MIN_AVERAGING_MS));
        let hundredths_per_fill = u128::from(self.hundredths) * u128::from(fill_ms) / averaging_ms;
        let for_rate = hundredths_per_fill + hundredths_per_fill / u128::from(MARGIN_DIVISOR - 1);
        let for_backlog = 100 * u128::from(backlog) * u128::from(fill_ms) / u128::from(CATCH_UP_MS);

        let rounding = 100 - ROUND_UP_FROM_HUNDREDTHS;
        Amount::try_from((for_rate + for_backlog + rounding) / 100).unwrap_or(MAX_AMOUNT)
    }
}

impl ShareSizer {
    /// `current_demand` is as in [`Self::sample`].
    pub(super) fn new(current_demand: Amount, wanted_size: Amount, now: NodeTime) -> Self {
        let mut average = Demand::new(SHARE_HALF_LIFE_MS);
        average.sample(current_demand, now);
        Self {
            past_demand: 0,
            total: current_demand,
            average,
            started_at: now,
            wanted_size,
            justified_at: now,
        }
    }

    /// Counts demand that the current lease will not show: that of a retired lease, or of a refused request.
    pub(super) fn add_past_demand(&mut self, amount: Amount) {
        self.past_demand = self.past_demand.saturating_add(amount);
    }

    /// Takes a sample, and returns the recent demand. `current_demand` is the total that requests have taken from the
    /// current lease, plus what they are waiting for.
    pub(super) fn sample(&mut self, current_demand: Amount, now: NodeTime) -> RecentDemand {
        self.total = self.total.max(self.past_demand.saturating_add(current_demand));
        self.average.sample(self.total, now);
        let elapsed_ms = now.since(self.started_at).min(MEMORY_MS);
        RecentDemand { hundredths: self.average.observed_in_ms(100 * elapsed_ms), elapsed_ms }
    }

    /// The share size to ask the leader for.
    pub(super) const fn wanted_size(&self) -> Amount {
        self.wanted_size
    }

    /// Moves the wanted size to `size`, which is what the demand calls for now. It rises at once, but falls only after
    /// demand has been clearly lower for `SHRINK_AFTER_MS`.
    pub(super) fn update_wanted_size(&mut self, size: Amount, now: NodeTime) {
        let shrink_threshold = self.wanted_size - self.wanted_size.div_ceil(SHRINK_DIVISOR);
        if size > self.wanted_size || now.since(self.justified_at) >= SHRINK_AFTER_MS {
            self.wanted_size = size;
            self.justified_at = now;
        } else if size > shrink_threshold {
            self.justified_at = now;
        }
    }
}
