//! PriceList entries that change another entry's price instead of setting one.
//!
//! A `Discount` scales a catalog price. A `Patch`, written with `inherit`, replaces some prices and keeps the rest.
//! `PriceTable` applies them when it looks up a price.

use tollgate_ratelimit::modalities::{ModalityRates, TokenRates};
use tollgate_ratelimit::price::{Factor, NANO_USD, PerMillion, Prices, Rates};
use tollgate_ratelimit::searches::SearchPrices;
use tollgate_ratelimit::unit::Amount;

use super::price::{Price, PriceOrigin, PriceOverride};

/// How an entry changes the price that would apply without it.
#[derive(Debug)]
pub(crate) enum PriceChange {
    Discount(Discount),
    Patch(Box<Patch>),
}

/// An entry with `discountPercent`.
#[derive(Debug)]
pub(crate) struct Discount {
    pub(crate) version: String,
    /// The fraction of the list price that is paid, in billionths: 800,000,000 for a discount of 20 percent.
    pub(crate) factor: Factor,
}

/// An entry with `inherit`, which replaces only the prices that it sets.
#[derive(Debug)]
pub(crate) struct Patch {
    /// The entry as a `Price`. For the five prices below, a `Price` cannot tell 0 from omitted, so they are repeated
    /// as options.
    pub(crate) price: Price,
    pub(crate) input: Option<PerMillion>,
    pub(crate) output: Option<PerMillion>,
    pub(crate) request: Option<Amount>,
    pub(crate) web_search: Option<Amount>,
    pub(crate) file_search: Option<Amount>,
}

impl Discount {
    /// Returns the list price with every amount discounted.
    pub(crate) fn apply(&self, list: &Price) -> Price {
        // `NANO_USD` is one billion, which is also the scale of the factor.
        let scale = |amount: Amount| {
            let scaled = (u128::from(amount) * u128::from(self.factor)).div_ceil(u128::from(NANO_USD));
            Amount::try_from(scaled).unwrap_or(amount)
        };
        // `times` scales only the token prices, so the fees are scaled here.
        let lowered = |prices: &Prices| Prices {
            request: scale(prices.request),
            searches: SearchPrices { web: scale(prices.searches.web), files: scale(prices.searches.files) },
            ..prices.times(self.factor)
        };

        let mut price = Price {
            version: format!("{} with {}", list.version, self.version),
            origin: PriceOrigin::Discount,
            prices: lowered(&list.prices),
            per_audio_minute: list.per_audio_minute.map(scale),
            ..list.clone()
        };
        tier_prices(&mut price.overrides).for_each(|prices| *prices = lowered(prices));
        price
    }
}

impl Patch {
    /// Returns `base` with the prices that this entry sets replaced.
    pub(crate) fn apply(&self, base: &Price) -> Price {
        let Price { version, origin: _, prices: own, per_audio_minute, off_peak, overrides } = &self.price;
        let SearchPrices { web, files } = base.prices.searches;
        let prices = Prices {
            rates: self.rates(&base.prices.rates),
            request: self.request.unwrap_or(base.prices.request),
            searches: SearchPrices {
                web: self.web_search.unwrap_or(web),
                files: self.file_search.unwrap_or(files),
            },
            // `tiers` holds the prices for long prompts. Service tiers are in `overrides`.
            tiers: if own.tiers.is_empty() { base.prices.tiers.clone() } else { own.tiers.clone() },
        };

        // An override is the price of a service tier or location. Any that this entry lacks is taken from `base`.
        let inherited = base.overrides.iter().filter(|(term, _)| !self.price.has_term(*term));
        let mut overrides: Vec<_> = overrides.iter().chain(inherited).cloned().collect();
        // All service tiers get the resulting fees for requests and searches.
        for tier in tier_prices(&mut overrides) {
            tier.request = prices.request;
            tier.searches = prices.searches;
        }
        Price {
            version: format!("{} with {version}", base.version),
            // A patched fallback price is still only a guess. Any other counts as the operator's own.
            origin: if base.is_provisional() { base.origin } else { PriceOrigin::Own },
            prices,
            per_audio_minute: per_audio_minute.or(base.per_audio_minute),
            off_peak: if off_peak.is_empty() { base.off_peak.clone() } else { off_peak.clone() },
            overrides,
        }
    }

    fn rates(&self, base: &Rates) -> Rates {
        let own = &self.price.prices.rates;
        let merge = |own: TokenRates, base: TokenRates| TokenRates {
            input: own.input.or(base.input),
            cached_input: own.cached_input.or(base.cached_input),
            output: own.output.or(base.output),
        };
        Rates {
            input: self.input.unwrap_or(base.input),
            output: self.output.unwrap_or(base.output),
            cached_input: own.cached_input.or(base.cached_input),
            cache_creation_input: own.cache_creation_input.or(base.cache_creation_input),
            hour_cache_input: own.hour_cache_input.or(base.hour_cache_input),
            reasoning: own.reasoning.or(base.reasoning),
            modalities: ModalityRates {
                audio: merge(own.modalities.audio, base.modalities.audio),
                images: merge(own.modalities.images, base.modalities.images),
            },
        }
    }
}

/// The prices of the overrides that replace the standard prices. Overrides that only multiply them are skipped.
fn tier_prices<T>(overrides: &mut [(T, PriceOverride)]) -> impl Iterator<Item = &mut Prices> {
    overrides.iter_mut().filter_map(|(_, tier)| match tier {
        PriceOverride::Prices(prices) => Some(&mut **prices),
        PriceOverride::Times(_) => None,
    })
}
