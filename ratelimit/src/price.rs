//! Computes request costs. Prices are integer nano-dollars per million tokens, which represents every published price
//! exactly: $0.0375 per million is 37,500,000. A request's cost is summed first and rounded once.
//!
//! Each token is billed once. Cache reads and writes are part of the input, reasoning is part of the output, and audio
//! and images may be part of either. The remaining tokens use the base price.
//!
//! Tokens times a price per million gives *millionths* of a nano-dollar, the unit of all intermediate sums.

use serde::{Deserialize, Serialize};

use crate::invalid::InvalidField;
use crate::modalities::{Modalities, ModalityRates, UnpricedTokens};
use crate::searches::{SearchPrices, Searches};
use crate::unit::{Amount, MAX_AMOUNT};
use crate::usage::Usage;

/// Nano-dollars in one dollar.
pub const NANO_USD: Amount = 1_000_000_000;
/// Nano-dollars per million tokens.
pub type PerMillion = u64;

/// A price multiplier in billionths: 1.1 is 1,100,000,000.
pub type Factor = u64;

const MILLION: u128 = 1_000_000;
/// The factor 1.0.
const FACTOR_ONE: u128 = 1_000_000_000;
/// The highest valid price: a million dollars per million tokens, or per thousand searches. This keeps sums far from
/// overflow.
pub(crate) const MAX_PRICE: PerMillion = 1_000_000 * NANO_USD;
/// Max tiers per model.
const MAX_TIERS: usize = 16;

/// Token prices by kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rates {
    /// The base input price.
    pub input: PerMillion,
    /// The base output price.
    pub output: PerMillion,
    /// For input read from the provider's cache. Defaults to `input`.
    pub cached_input: Option<PerMillion>,
    /// For input written to the provider's cache. Defaults to `input`.
    pub cache_creation_input: Option<PerMillion>,
    /// For input cached for an hour instead of a few minutes. Defaults to `cache_creation_input`.
    pub hour_cache_input: Option<PerMillion>,
    /// For reasoning output. Defaults to `output`.
    pub reasoning: Option<PerMillion>,
    /// Audio and image prices.
    #[serde(default)]
    pub modalities: ModalityRates,
}

/// The prices of one model.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prices {
    /// The rates used when no tier applies.
    pub rates: Rates,
    /// A fixed fee per request, in nano-dollars.
    pub request: Amount,
    /// Prices of the provider's searches. Tiers and factors do not affect them.
    pub searches: SearchPrices,
    /// Rates for long requests, in ascending order of length.
    pub tiers: Vec<Tier>,
}

/// Rates that apply to all tokens of a request with a long input.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tier {
    /// The tier applies to requests with more input tokens than this.
    pub over_input_tokens: u64,
    /// These replace all other rates.
    pub rates: Rates,
}

/// Usage that is priced separately but not recorded separately in the ledger.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ExtraUsage {
    /// The part of the cache writes that is kept for an hour instead of a few minutes.
    pub hour_cache_input: u64,
    /// Searches that the provider ran.
    pub searches: Searches,
    /// The audio and image parts of input and output.
    pub modalities: Modalities,
}

/// Upper bounds of a request's usage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UsageBounds {
    /// Input tokens.
    pub input: u64,
    /// Output tokens.
    pub output: u64,
    /// Searches that the provider may run.
    pub searches: Searches,
    /// Whether the input may contain audio or images.
    pub has_media: bool,
}

impl Prices {
    /// The cost of a finished request in nano-dollars, rounded half to even.
    pub fn cost(&self, usage: &Usage, extra: &ExtraUsage) -> Amount {
        let tokens = self.rates_for(usage.input).millionths(usage, extra);
        let millionths = tokens.saturating_add(self.searches.millionths(extra.searches));

        let nano_usd = millionths / MILLION;
        let remainder = millionths % MILLION;
        let half = MILLION / 2;
        let rounds_up = remainder > half || (remainder == half && nano_usd % 2 == 1);
        self.plus_request_fee(if rounds_up { nano_usd + 1 } else { nano_usd })
    }

    /// The amount to reserve before sending a request. It is at least the `cost` of any usage within `bounds`, for any
    /// mix of token kinds.
    pub fn max_cost(&self, bounds: &UsageBounds) -> Amount {
        // The input may turn out shorter than its bound, so any tier up to that length may apply.
        let mut tokens = self.rates.max_millionths(bounds);
        for tier in &self.tiers {
            if tier.over_input_tokens < bounds.input {
                tokens = tokens.max(tier.rates.max_millionths(bounds));
            }
        }
        let millionths = tokens.saturating_add(self.searches.millionths(bounds.searches));
        self.plus_request_fee(millionths.div_ceil(MILLION))
    }

    /// Multiplies all token prices by `factor`. Request and search prices do not change.
    #[must_use]
    pub fn times(&self, factor: Factor) -> Self {
        let tiers = self.tiers.iter().map(|tier| Tier { rates: tier.rates.times(factor), ..*tier });
        Self { rates: self.rates.times(factor), tiers: tiers.collect(), ..*self }
    }

    /// Validates the prices.
    pub fn check(&self) -> Result<(), InvalidField> {
        if self.request > MAX_PRICE {
            return Err(InvalidField::new(
                "request",
                format!("at most {MAX_PRICE} nano-dollars, not {}", self.request),
            ));
        }
        if let Some((field, price)) = self.searches.find_excessive() {
            return Err(InvalidField::new(
                field,
                format!("at most {MAX_PRICE} nano-dollars per thousand, not {price}"),
            ));
        }
        if self.tiers.len() > MAX_TIERS {
            return Err(InvalidField::new("tiers", format!("at most {MAX_TIERS}, not {}", self.tiers.len())));
        }
        if let Some(pair) =
            self.tiers.windows(2).find(|pair| pair[0].over_input_tokens >= pair[1].over_input_tokens)
        {
            let first = pair[0].over_input_tokens;
            let second = pair[1].over_input_tokens;
            return Err(InvalidField::new(
                "tiers",
                format!("strictly ascending thresholds, not {second} after {first}"),
            ));
        }
        std::iter::once(&self.rates)
            .chain(self.tiers.iter().map(|tier| &tier.rates))
            .try_for_each(Rates::check)
    }

    /// The rates for a request with this many input tokens.
    fn rates_for(&self, input_tokens: u64) -> &Rates {
        let tier = self.tiers.iter().rev().find(|tier| tier.over_input_tokens < input_tokens);
        tier.map_or(&self.rates, |tier| &tier.rates)
    }

    /// Adds the fee per request, and caps the sum at `MAX_AMOUNT`.
    fn plus_request_fee(&self, tokens_nano_usd: u128) -> Amount {
        let cost = tokens_nano_usd.saturating_add(u128::from(self.request));
        Amount::try_from(cost).unwrap_or(MAX_AMOUNT).min(MAX_AMOUNT)
    }
}

impl Rates {
    fn times(&self, factor: Factor) -> Self {
        // Round up, so that too little is never reserved.
        let times = |price: PerMillion| {
            let product = (u128::from(price) * u128::from(factor)).div_ceil(FACTOR_ONE);
            PerMillion::try_from(product).unwrap_or(MAX_PRICE).min(MAX_PRICE)
        };
        Self {
            input: times(self.input),
            output: times(self.output),
            cached_input: self.cached_input.map(times),
            cache_creation_input: self.cache_creation_input.map(times),
            hour_cache_input: self.hour_cache_input.map(times),
            reasoning: self.reasoning.map(times),
            modalities: self.modalities.map(times),
        }
    }

    /// The cost in millionths of a nano-dollar. Each token is counted once, so validated prices cannot overflow.
    fn millionths(&self, usage: &Usage, extra: &ExtraUsage) -> u128 {
        // If a provider reports a part that exceeds its total, the part is capped at the total.
        let cache_reads = usage.cached_input.min(usage.input);
        let cache_writes = usage.cache_creation_input.min(usage.input - cache_reads);
        let hour_cache_writes = extra.hour_cache_input.min(cache_writes);
        let reasoning = usage.reasoning.min(usage.output);
        let mut text = UnpricedTokens {
            input: usage.input - cache_reads - cache_writes,
            cached_input: cache_reads,
            output: usage.output - reasoning,
        };
        // This prices the audio and image tokens and subtracts them from `text`, which leaves the tokens at text
        // prices.
        let media = self.modalities.millionths(&extra.modalities, &mut text);
        let parts = [
            (text.input, self.input),
            (text.cached_input, self.cached_input.unwrap_or(self.input)),
            (cache_writes - hour_cache_writes, self.minutes_cache_input()),
            (hour_cache_writes, self.hour_cache_input.unwrap_or(self.minutes_cache_input())),
            (text.output, self.output),
            (reasoning, self.reasoning.unwrap_or(self.output)),
        ];
        let mut sum = media;
        for (tokens, price) in parts {
            sum = sum.saturating_add(u128::from(tokens) * u128::from(price));
        }
        sum
    }

    /// The highest cost of the tokens within `bounds`, in millionths of a nano-dollar.
    fn max_millionths(&self, bounds: &UsageBounds) -> u128 {
        let output = u128::from(bounds.output) * u128::from(self.max_output_price());
        let input = u128::from(bounds.input) * u128::from(self.max_input_price(bounds.has_media));
        output.saturating_add(input)
    }

    /// The price of input that is cached for a few minutes.
    fn minutes_cache_input(&self) -> PerMillion {
        self.cache_creation_input.unwrap_or(self.input)
    }

    /// The highest price that an input token can have.
    fn max_input_price(&self, has_media: bool) -> PerMillion {
        let others = [self.cached_input, self.cache_creation_input, self.hour_cache_input];
        let media = if has_media { self.modalities.max_input_price() } else { 0 };
        others.into_iter().flatten().fold(self.input.max(media), PerMillion::max)
    }

    /// The highest price that an output token can have.
    fn max_output_price(&self) -> PerMillion {
        self.output.max(self.reasoning.unwrap_or(0)).max(self.modalities.max_output_price())
    }

    fn check(&self) -> Result<(), InvalidField> {
        let fields = [
            ("input", Some(self.input)),
            ("output", Some(self.output)),
            ("cachedInput", self.cached_input),
            ("cacheCreationInput", self.cache_creation_input),
            ("hourCacheInput", self.hour_cache_input),
            ("reasoning", self.reasoning),
        ];
        for (field, price) in fields.into_iter().chain(self.modalities.named()) {
            if let Some(price) = price
                && price > MAX_PRICE
            {
                let expected = format!("at most {MAX_PRICE} nano-dollars per million, not {price}");
                return Err(InvalidField::new(field, expected));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
#[path = "price_test.rs"]
mod tests;
