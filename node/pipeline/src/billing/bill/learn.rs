//! Learns from responses that cost more than admission assumed, so that later reservations are large enough.
//!
//! Admission uses the requested model's price. A response can cost more: a dearer model may serve it, the provider may
//! state a higher charge, or Azure may *spill it over* from a prepaid deployment to one that is billed by tokens. The
//! account remembers the higher prices in `learned`, which `Bill::max_cost` reads.
//!
//! Every array of two values in this file is `[input, output]`.

use std::sync::Arc;

use tollgate_api::terms::{BillingTerms, TermValue};
use tollgate_crds::Price;
use tollgate_ratelimit::Usage;
use tollgate_ratelimit::price::{PerMillion, UsageBounds};
use tollgate_ratelimit::unit::Amount;

use super::{Bill, SPILLOVER};

impl Bill<'_> {
    /// Records the token prices of a response if they exceed those that its reservation was based on, so that later
    /// reservations cover them. Otherwise records 0, which lets earlier, higher prices decay.
    ///
    /// `self` has the response's price and tier. `stated` is the cost that the provider has reported, if any.
    pub(super) fn learn(&self, usage: &Usage, stated: Option<Amount>) {
        let requested = self.account.price.as_ref();
        let learned = &self.account.learned;
        // Whether the response was billed at the price that admission assumed.
        let is_expected = self.price.map(Arc::as_ptr) == requested.map(Arc::as_ptr)
            && stated.is_none()
            && self.terms.tier.as_str() != SPILLOVER;
        if usage.total == 0 || self.is_batch || (is_expected && learned.is_empty()) {
            return;
        }

        // The counts are at least 1, because `token_prices` divides by them.
        let tokens = [usage.input.max(1), usage.output.max(1)];
        let mut prices = token_prices(self.price, self.terms, tokens);
        if let Some(stated) = stated {
            prices = raise_to_cover(prices, tokens, usage.total, stated);
        }

        // Admission cannot know that a request will spill over, so it has assumed the default tier.
        let tier = if self.terms.tier.as_str() == SPILLOVER { TermValue::default() } else { self.terms.tier };
        let expected = token_prices(requested, BillingTerms { tier, ..self.terms }, tokens);
        let exceeds_expected = prices.iter().zip(expected).any(|(price, expected)| *price > expected);
        learned.record(if exceeds_expected { prices } else { [0; 2] });
    }
}

/// Scales the prices of input and of output up until `tokens` cost the `stated` charge. For example, if they cost 2
/// cents and the provider has stated 3, both prices are multiplied by 1.5.
fn raise_to_cover(
    prices: [PerMillion; 2],
    tokens: [u64; 2],
    total_tokens: u64,
    stated: Amount,
) -> [PerMillion; 2] {
    // Prices are per million tokens, so both sides of the comparison are a million times the cost.
    let charged = u128::from(stated) * 1_000_000;
    let covered: u128 =
        prices.iter().zip(tokens).map(|(price, count)| u128::from(*price) * u128::from(count)).sum();
    if charged <= covered {
        return prices;
    }
    prices.map(|price| {
        // Prices of 0 cannot be scaled, so the charge is then spread evenly over all tokens.
        let raised = if covered == 0 {
            charged.div_ceil(u128::from(total_tokens))
        } else {
            charged.saturating_mul(u128::from(price)).div_ceil(covered)
        };
        PerMillion::try_from(raised).unwrap_or(PerMillion::MAX)
    })
}

/// The highest prices of input and of output in a request with so many tokens.
fn token_prices(
    price: Option<&Arc<Price>>,
    terms: BillingTerms,
    [input, output]: [u64; 2],
) -> [PerMillion; 2] {
    let Some(prices) = price.map(|price| price.for_terms(terms)) else { return [0; 2] };
    let max_cost = |output| prices.max_cost(&UsageBounds { input, output, ..UsageBounds::default() });
    let per_million = |cost: Amount, count| cost.saturating_mul(1_000_000).div_ceil(count);
    let input_cost = max_cost(0);
    let output_cost = max_cost(output) - input_cost;
    [per_million(input_cost, input), per_million(output_cost, output)]
}
