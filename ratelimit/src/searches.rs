//! Counts and prices of the searches that a provider runs for a response and bills separately from tokens.

use serde::{Deserialize, Serialize};

use crate::price::MAX_PRICE;

/// Nano-dollars per thousand searches.
pub type PerThousand = u64;

/// Converts a price per thousand to millionths of a nano-dollar, the unit of sums.
const MILLIONTHS: u128 = 1_000;

/// Search counts by kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Searches {
    /// Web searches.
    pub web: u64,
    /// Searches in files stored at the provider.
    pub files: u64,
}

/// Search prices by kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SearchPrices {
    /// For web searches.
    pub web: PerThousand,
    /// For searches in files stored at the provider.
    pub files: PerThousand,
}

impl SearchPrices {
    /// The cost of `searches` in millionths of a nano-dollar.
    pub(crate) fn millionths(&self, searches: Searches) -> u128 {
        let cost = |count: u64, price: PerThousand| u128::from(count) * u128::from(price);
        cost(searches.web, self.web)
            .saturating_add(cost(searches.files, self.files))
            .saturating_mul(MILLIONTHS)
    }

    /// The field name and value of the first price above `MAX_PRICE`.
    pub(crate) fn find_excessive(&self) -> Option<(&'static str, PerThousand)> {
        [("webSearch", self.web), ("fileSearch", self.files)]
            .into_iter()
            .find(|(_, price)| *price > MAX_PRICE)
    }
}
