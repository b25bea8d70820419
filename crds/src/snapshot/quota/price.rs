//! The price of a model, for each service tier and location.
//!
//! A *billing term* is a value that a provider reports with a response and that can change the price: the service tier,
//! or the location where the request was processed.

use std::borrow::Cow;
use std::ops::Range;

use tollgate_api_types::terms::{BillingTerms, TermValue};
use tollgate_ratelimit::price::{Factor, Prices};
use tollgate_ratelimit::unit::{Amount, MAX_AMOUNT};

/// A model's prices and their version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Price {
    /// Identifies the source entry: the list, the entry, and a prefix of the SHA-256 hash of its content. The version
    /// changes only when the entry does.
    pub version: String,
    /// Where the price comes from.
    pub origin: PriceOrigin,
    /// The standard prices.
    pub prices: Prices,
    /// The price of a minute of audio in nano-dollars, charged in addition to `prices`.
    pub per_audio_minute: Option<Amount>,
    pub(crate) off_peak: Vec<OffPeak>,
    /// Overrides for responses that report one of these billing terms. Other terms use the standard prices.
    pub(crate) overrides: Vec<(TermValue, PriceOverride)>,
}

/// Where a price comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PriceOrigin {
    /// The operator has set all of it, or a part.
    #[default]
    Own,
    /// The catalog's price, less the operator's discount.
    Discount,
    /// The built-in catalog, or imported prices.
    Catalog,
    /// A fallback list, so it is only the operator's guess.
    Fallback,
}

/// The hours in which token prices are multiplied by `factor`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OffPeak {
    /// The days of the week, with Monday as 1. Empty for all days.
    pub(crate) weekdays: Vec<u8>,
    pub(crate) hours: Range<u8>,
    pub(crate) factor: Factor,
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
    /// Whether the price is only the operator's guess.
    pub fn is_provisional(&self) -> bool {
        self.origin == PriceOrigin::Fallback
    }

    /// The factor for token prices if `hour`, counted from 1970-01-01, is in an off-peak period.
    pub fn off_peak_factor(&self, hour: u32) -> Option<Factor> {
        // Day 0 was a Thursday, which is 3 days after a Monday. Monday is 1.
        let weekday = u8::try_from((hour / 24 + 3) % 7 + 1).ok()?;
        let hour = u8::try_from(hour % 24).ok()?;
        let contains = |period: &&OffPeak| {
            period.hours.contains(&hour) && (period.weekdays.is_empty() || period.weekdays.contains(&weekday))
        };
        self.off_peak.iter().find(contains).map(|period| period.factor)
    }

    /// The cost of `ms` of audio, in nano-dollars.
    pub fn audio_cost(&self, ms: u64) -> Amount {
        let cost =
            self.per_audio_minute.map_or(0, |price| (u128::from(price) * u128::from(ms)).div_ceil(60_000));
        Amount::try_from(cost).unwrap_or(MAX_AMOUNT).min(MAX_AMOUNT)
    }

    /// Whether the price of this service tier or location is known. The empty term stands for the standard prices.
    pub fn has_term(&self, term: TermValue) -> bool {
        term.is_empty() || self.overrides.iter().any(|(known, _)| *known == term)
    }

    /// Returns the service tiers and locations that have their own price, followed by the default (empty) term.
    pub fn terms(&self) -> impl Iterator<Item = TermValue> + Clone {
        self.overrides.iter().map(|(term, _)| *term).chain([TermValue::default()])
    }

    /// Returns the prices for a request that is billed under `terms`. The override for its service tier applies first,
    /// and then the one for its location (`geo`).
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
    fn off_peak_periods_go_by_weekday_and_hour() {
        let off_peak = vec![
            OffPeak { weekdays: vec![6, 7], hours: 0..24, factor: 1 },
            OffPeak { weekdays: Vec::new(), hours: 4..6, factor: 2 },
        ];
        let price = Price { off_peak, ..Price::default() };
        let friday = 20_819 * 24; // 2027-01-01
        let factors =
            [3, 4, 5, 6, 23, 24, 28, 71, 72].map(|hour| price.off_peak_factor(friday + hour).unwrap_or(0));
        assert_eq!(factors, [0, 2, 2, 0, 0, 1, 1, 1, 0]);
    }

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
