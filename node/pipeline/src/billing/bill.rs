//! Computes what a request costs in each budget's unit: the maximum before it is sent, and the actual amount after it
//! ends.
//!
//! A *candidate* is one of the backends that a route's rule may send the request to. An `Account` holds what requests
//! of one consumer for one model at one candidate have in common: buckets, price and ledger key. The *terms* are the
//! options that change a price: the service tier and the location.

mod charge;
mod learn;
mod response_price;

use std::borrow::Cow;
use std::sync::Arc;

use tollgate_api::bound::DEFAULT_FALLBACK;
use tollgate_api::terms::{BillingTerms, TermValue};
use tollgate_crds::{
    Candidate, CompiledBudget, Cost, CostInputs, Price, PriceOrigin, PriceTable, ReservationMode, Rule,
};
use tollgate_ratelimit::budget::Enforcement;
use tollgate_ratelimit::price::{Factor, NANO_USD, UsageBounds};
use tollgate_ratelimit::unit::{Amount, MAX_AMOUNT, Measured, Unit};
use tollgate_ratelimit::{Row, Usage};
use tollgate_routing::stable_hash;

pub(crate) use self::charge::{Charge, Outcome};
use super::meter;
use super::usage_bound::{OtherModels, UsageBound};
use crate::quota::{Account, RequestBucket};

/// Service tiers that a PriceList can define. Providers do not report them as tiers, so the gateway selects them.
const PROVISIONED: &str = "provisioned";
const SPILLOVER: &str = "spillover";

/// The inputs for pricing a request at one candidate.
#[derive(Clone, Copy)]
pub(crate) struct Bill<'a> {
    rule: &'a Rule,
    pub(crate) candidate: &'a Candidate,
    account: &'a Account,
    /// The price that was in effect at admission, until the response names another model.
    price: Option<&'a Arc<Price>>,
    prices: &'a PriceTable,
    /// The options that affect the price: those that the client requested, until the response reports different ones.
    terms: BillingTerms,
    is_batch: bool,
    /// Whether the provider charges half for this batch.
    is_half_price: bool,
}

/// Why an amount cannot be computed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AmountError {
    /// The budget limits cost, but the model has no price.
    NoPrice,
    /// The budget's cost expression failed.
    ExpressionFailed(String),
}

/// One backend of a rule.
#[derive(Clone, Copy)]
pub(crate) struct RuleCandidate<'a> {
    pub(crate) rule: &'a Rule,
    pub(crate) candidate: usize,
}

/// The most that a request can use, priced once for all of its budgets.
pub(crate) struct WorstCase<'a> {
    bound: &'a UsageBound,
    output: u64,
    /// `None` if the price is unknown.
    pub(crate) cost: Option<Amount>,
}

impl<'a> Bill<'a> {
    /// Creates a bill for a candidate of `rule`.
    pub(crate) fn new(
        RuleCandidate { rule, candidate }: RuleCandidate<'a>,
        account: &'a Account,
        prices: &'a PriceTable,
        terms: BillingTerms,
    ) -> Self {
        let candidate = &rule.candidates[candidate];
        let terms = BillingTerms { geo: terms.geo.or(candidate.backend.pricing_location()), ..terms };
        Self {
            rule,
            candidate,
            account,
            price: account.price.as_ref(),
            prices,
            terms,
            is_batch: false,
            is_half_price: false,
        }
    }

    /// Switches to the batch prices. Only Anthropic's guide says that its discount includes cached input.
    pub(crate) fn for_batch(self) -> Self {
        let is_half_price = self.account.facts.has_half_price_batches();
        Self {
            terms: BillingTerms { tier: TermValue::new("batch"), ..self.terms },
            is_batch: true,
            is_half_price,
            ..self
        }
    }

    /// Whether the batch discount must be applied on top of `price`: the provider gives it, and the price has no batch
    /// tier that already includes it.
    fn lacks_discount(&self, price: &Price) -> bool {
        self.is_half_price && !price.has_term(self.terms.tier)
    }

    /// The price multiplier for one of OpenAI's discounted completion windows, which are service tiers that trade speed
    /// for price. They are unrelated to a budget's window.
    ///
    /// The multiplier is in billionths, so 50 percent is 500,000,000. It is `None` for any other tier or provider, and
    /// if the price has its own rates for this tier.
    fn window_factor(&self, price: &Price) -> Option<Factor> {
        let percent = self.terms.tier.window_percent()?;
        if price.has_term(self.terms.tier) {
            return None;
        }
        let is_discounted = self.account.facts.has_discounted_windows();
        // `NANO_USD` is one billion.
        is_discounted.then_some(percent * (NANO_USD / 100))
    }

    /// What a search with OpenAI's preview tool costs, as a percentage of the catalog's fee for a web search. The
    /// operator's own fee applies to both tools.
    pub(crate) fn preview_search_percent(&self) -> Option<u64> {
        let is_listed = self.price.is_some_and(|price| price.origin != PriceOrigin::Own);
        self.account.facts.preview_search_percent().filter(|_| is_listed)
    }

    /// The price of another `model` at the same backend. For `None`, or if the provider chooses the fallback model,
    /// returns the main model's price.
    pub(crate) fn price(&self, model: Option<&str>) -> Option<Cow<'a, Arc<Price>>> {
        match model.filter(|model| *model != DEFAULT_FALLBACK) {
            Some(model) => self.prices.find(&self.candidate.backend, model, self.day()).map(Cow::Owned),
            None => self.price.map(Cow::Borrowed),
        }
    }

    /// The day of the request, in days since 1970. Prices can change from one day to the next.
    fn day(&self) -> u32 {
        self.account.key.hour / 24
    }

    /// The max cost in nano-dollars of a request within `bound` that writes `output` tokens, over all its choices.
    /// `None` if no price is known.
    pub(crate) fn max_cost(&self, bound: &UsageBound, output: u64) -> Option<Amount> {
        let Usage { input, output, .. } = bound.main_usage(output);
        let searches = meter::to_priced_searches(bound.searches);
        let bounds = UsageBounds { input, output, searches, has_media: bound.has_media };
        let price = self.price?;
        // For some models that both transcribe and chat, the built-in catalog has only the price per audio minute. A
        // request without audio then has no known price.
        if price.per_audio_minute.is_some() && price.origin != PriceOrigin::Own && bound.audio_ms == 0 {
            return None;
        }
        // `learned` has the higher prices that earlier responses turned out to cost, if there were any.
        let tokens = self.highest_cost(price, &bounds).max(self.account.learned.cost([input, output]));
        let audio = price.audio_cost(bound.audio_ms);
        Some(tokens.saturating_add(audio).saturating_add(bound.other_cost).min(MAX_AMOUNT))
    }

    /// The highest cost among the service tiers that may apply. Normally these are the requested tier and the default
    /// one, because a provider may fall back to the default.
    ///
    /// Settings in the provider's account can also select any other tier. That is considered only if a budget requires
    /// the worst case to be reserved.
    fn highest_cost(&self, price: &Price, bounds: &UsageBounds) -> Amount {
        let cost = |terms| price.for_terms(terms).max_cost(bounds);
        if self.is_batch {
            return cost(self.terms);
        }
        let default_tier = BillingTerms { geo: self.terms.geo, ..BillingTerms::default() };
        let expected = cost(self.terms).max(cost(default_tier));
        if !self.account.buckets.iter().any(|bucket| reserves_in_full(&bucket.budget)) {
            return expected;
        }
        price.terms().map(|tier| cost(BillingTerms { tier, ..self.terms })).fold(expected, Amount::max)
    }

    /// Prices a request within `bound` that writes `output` tokens, over all its choices.
    pub(crate) fn worst_case<'b>(&self, bound: &'b UsageBound, output: u64) -> WorstCase<'b> {
        WorstCase { bound, output, cost: self.max_cost(bound, output) }
    }

    /// The amount to reserve from a bucket.
    pub(crate) fn max_charge(
        &self,
        RequestBucket { budget, other_models, .. }: &RequestBucket,
        &WorstCase { bound, output, cost }: &WorstCase<'_>,
    ) -> Result<Amount, AmountError> {
        // A batch charges each of its buckets for whole lines.
        let is_for_other_models = other_models.is_some() && !self.is_batch;
        let max_usage = &if is_for_other_models { bound.other_usage } else { bound.total_usage(output) };
        // Concurrency limits and budgets in one-unit mode reserve 1. A batch always reserves its max cost.
        if budget.reservation_mode != ReservationMode::MaxCost && !self.is_batch {
            return Ok(1);
        }
        let amount = match &budget.budget.unit {
            Unit::Requests => 1,
            Unit::InputTokens | Unit::CachedInputTokens => max_usage.input,
            Unit::OutputTokens | Unit::ReasoningTokens => max_usage.output,
            Unit::TotalTokens => max_usage.total,
            Unit::Cost if is_for_other_models => bound.other_cost,
            Unit::Cost => match cost {
                Some(cost) => cost,
                // A request without tokens is free, so it needs no price.
                None if is_enforced(budget) && max_usage.total > 0 => return Err(AmountError::NoPrice),
                None => 0,
            },
            Unit::Expression(_) => {
                // An expression may weight token types differently. The mix is not known yet, so take the worst case.
                let cached =
                    Usage { cached_input: max_usage.input, reasoning: max_usage.output, ..*max_usage };
                let created = Usage { cache_creation_input: max_usage.input, ..*max_usage };
                let mut highest = 0;
                for usage in [max_usage, &cached, &created] {
                    highest = self.evaluate(budget, usage)?.max(highest);
                }
                highest
            }
        };
        Ok(amount.min(MAX_AMOUNT))
    }

    /// The amount to charge `budget`. None if it cannot be computed, in which case the reserved amount is charged.
    pub(crate) fn actual_charge(&self, budget: &CompiledBudget, row: &Row) -> Option<Amount> {
        // A concurrency limit gets its unit back when the request ends.
        if budget.reservation_mode == ReservationMode::Concurrency {
            return Some(0);
        }
        let usage = &row.usage;
        match &budget.budget.unit {
            Unit::Expression(_) => self.evaluate(budget, usage).ok(),
            unit @ (Unit::Requests
            | Unit::InputTokens
            | Unit::OutputTokens
            | Unit::TotalTokens
            | Unit::CachedInputTokens
            | Unit::ReasoningTokens
            | Unit::Cost) => {
                unit.of(&Measured { usage: *usage, cost_nano_usd: row.cost_nano_usd, expressions: &[] })
            }
        }
    }

    /// A hash of the price version, or 0 if there is no price.
    pub(crate) fn price_version_hash(&self) -> u32 {
        // The lowest bit is set, so that a hash is never 0.
        self.price.map_or(0, |price| stable_hash(price.version.bytes()) | 1)
    }

    /// Evaluates the budget's cost expression for this usage.
    fn evaluate(&self, budget: &CompiledBudget, usage: &Usage) -> Result<Amount, AmountError> {
        let expression: &Cost = budget
            .expression
            .as_ref()
            .ok_or_else(|| AmountError::ExpressionFailed("the expression is missing".to_owned()))?;
        let backend = &self.candidate.backend.name;
        let facts = CostInputs {
            model: &self.account.key.model,
            backend: &format!("{}.{}", backend.name, backend.namespace),
            route_name: &self.rule.route.name,
            usage: meter::to_api_usage(*usage),
        };
        expression.evaluate(&facts).map_err(|error| AmountError::ExpressionFailed(error.to_string()))
    }
}

impl OtherModels for Bill<'_> {
    fn max_output(&self, model: Option<&str>) -> u64 {
        let facts = |model| self.prices.facts(&self.candidate.backend, model, self.day());
        model.map_or(self.account.facts, facts).max_output()
    }

    fn max_cost(&self, model: Option<&str>, Usage { input, output, .. }: Usage) -> Amount {
        let bounds = UsageBounds { input, output, ..UsageBounds::default() };
        self.price(model).map_or(0, |price| self.highest_cost(&price, &bounds))
    }
}

/// Whether the budget requires the worst case to be reserved.
pub(crate) fn reserves_in_full(budget: &CompiledBudget) -> bool {
    budget.reserves_in_full && is_enforced(budget) && counts_usage(budget)
}

/// Whether the budget can refuse requests. A shadow budget cannot.
pub(crate) fn is_enforced(budget: &CompiledBudget) -> bool {
    match budget.budget.enforcement {
        Enforcement::Strict | Enforcement::Bounded { .. } => true,
        Enforcement::Shadow => false,
    }
}

/// Whether the reservation depends on the request's usage, instead of being one unit.
pub(crate) fn counts_usage(budget: &CompiledBudget) -> bool {
    budget.reservation_mode == ReservationMode::MaxCost && budget.budget.unit != Unit::Requests
}

/// Whether the bucket limits the length of the main model's response.
pub(crate) fn limits_output(RequestBucket { budget, other_models, .. }: &RequestBucket) -> bool {
    other_models.is_none() && is_enforced(budget) && counts_output(budget)
}

/// Whether a longer response needs a larger reservation.
fn counts_output(budget: &CompiledBudget) -> bool {
    if !counts_usage(budget) {
        return false;
    }
    match budget.budget.unit {
        Unit::OutputTokens | Unit::TotalTokens | Unit::ReasoningTokens | Unit::Cost | Unit::Expression(_) => {
            true
        }
        Unit::Requests | Unit::InputTokens | Unit::CachedInputTokens => false,
    }
}
