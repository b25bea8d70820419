//! The price of a model, for each service tier and location.

use std::borrow::Cow;

use tollgate_api::terms::{BillingTerms, TermValue};
use tollgate_ratelimit::price::{Factor, Prices};

/// A model's prices and their version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Price {
    /// Identifies the source entry: the list, the entry, and a prefix of the SHA-256 hash of its content. The version
    /// changes only when the entry does.
    pub version: String,
    /// The price comes from a fallback list, so it is only the operator's guess.
    pub is_provisional: bool,
    /// The standard prices.
    pub prices: Prices,
    /// Overrides for responses that report one of these billing terms. Other terms use the standard prices.
    pub(crate) overrides: Vec<(TermValue, PriceOverride)>,
}

/// How a provider's billing term, such as a service tier, changes a price.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PriceOverride {
    /// Replaces the prices.
    Prices(Box<Prices>),
    /// Multiplies the prices.
    Times(Factor),
}

impl Price {
    /// Whether the price of this service tier or location is known.
    pub fn has_term(&self, term: TermValue) -> bool {
        term.is_empty() || self.overrides.iter().any(|(known, _)| *known == term)
    }

    /// Returns the service tiers and locations that have their own price, followed by the default (empty) term.
    pub fn terms(&self) -> impl Iterator<Item = TermValue> + Clone {
        self.overrides.iter().map(|(term, _)| *term).chain([TermValue::default()])
    }

    /// Returns the prices for a request that is billed under `terms`.
    pub fn for_terms(&self, terms: BillingTerms) -> Cow<'_, Prices> {
        let mut prices = Cow::Borrowed(&self.prices);
        for billed in [terms.tier, terms.geo].into_iter().filter(|billed| !billed.is_empty()) {
            match self.overrides.iter().find(|(term, _)| *term == billed) {
                Some((_, PriceOverride::Prices(replacement))) => prices = Cow::Borrowed(&**replacement),
                Some((_, PriceOverride::Times(factor))) => prices = Cow::Owned(prices.times(*factor)),
                None => {}
            }
        }
        prices
    }
}

#[cfg(test)]
mod tests {
    use tollgate_ratelimit::price::{NANO_USD, Rates};

    use super::*;

    #[test]
    fn tier_and_geo_overrides_combine() {
        let costs = |dollars: u64| Prices {
            rates: Rates { input: dollars * NANO_USD, ..Rates::default() },
            ..Prices::default()
        };
        let others = vec![
            (TermValue::new("fast"), PriceOverride::Prices(Box::new(costs(30)))),
            (TermValue::new("batch"), PriceOverride::Times(500_000_000)),
            (TermValue::new("us"), PriceOverride::Times(1_100_000_000)),
        ];
        let price = Price { prices: costs(10), overrides: others, ..Price::default() };
        #[rustfmt::skip]
        let rows = [
            ("default",  "",       10, "as usual"),
            ("fast",     "global", 30, "a price of its own"),
            ("batch",    "",        5, "half of the usual one"),
            ("",         "us",     11, "a tenth more"),
            ("fast",     "us",     33, "a tenth more of what is fast"),
            ("priority", "eu",     10, "nothing is known of these"),
        ];
        for (tier, geo, dollars, why) in rows {
            let terms = BillingTerms { tier: TermValue::new(tier), geo: TermValue::new(geo) };
            assert_eq!(*price.for_terms(terms), costs(dollars), "{why}");
        }
    }
}
