//! The price of a model at a backend, learned from responses that cost more than the requested model's price.
//!
//! A higher price applies at once, and decays slowly with each cheaper response.

use std::sync::atomic::{AtomicU64, Ordering};

use tollgate_ratelimit::price::PerMillion;
use tollgate_ratelimit::unit::{Amount, MAX_AMOUNT};

/// Each cheaper response lowers a price by this fraction of the difference.
const DECAY_DIVISOR: u64 = 64;

/// The prices of input and output tokens. Both are 0 until something is learned, and never decay back to 0.
#[derive(Debug, Default)]
pub(crate) struct LearnedPrice([AtomicU64; 2]);

impl LearnedPrice {
    /// Whether no response has cost more than expected.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.iter().all(|price| price.load(Ordering::Relaxed) == 0)
    }

    /// Records the input and output prices of a response. A higher one applies at once.
    pub(crate) fn record(&self, prices: [PerMillion; 2]) {
        for (known, seen) in self.0.iter().zip(prices) {
            let next = |old: u64| {
                let decayed = old - old.saturating_sub(seen) / DECAY_DIVISOR;
                Some(seen.max(decayed))
            };
            let _always_ok = known.try_update(Ordering::Relaxed, Ordering::Relaxed, next);
        }
    }

    /// The cost of this many input and output tokens, in nano-dollars.
    pub(crate) fn cost(&self, tokens: [u64; 2]) -> Amount {
        let parts = self
            .0
            .iter()
            .zip(tokens)
            .map(|(price, count)| u128::from(price.load(Ordering::Relaxed)) * u128::from(count));
        let cost = parts.fold(0, u128::saturating_add).div_ceil(1_000_000);
        Amount::try_from(cost).unwrap_or(MAX_AMOUNT).min(MAX_AMOUNT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_price_rises_at_once_and_falls_slowly() {
        let price = LearnedPrice::default();
        price.record([1_000_000, 4_000_000]);
        assert_eq!(price.cost([100, 10]), 140);
        price.record([0, 0]);
        assert_eq!(price.cost([100, 10]), 138);
        (0..2_000).for_each(|_| price.record([0, 0]));
        assert_eq!((price.cost([100, 10]), price.is_empty()), (1, false));
    }
}
