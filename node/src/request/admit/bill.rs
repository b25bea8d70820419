//! Computes what a request costs in each budget's unit: the maximum before it is sent, and the actual amount after it
//! ends.

use std::sync::Arc;

use tollgate_api::bound::Bound;
use tollgate_api::terms::BillingTerms;
use tollgate_crds::{Candidate, CompiledBudget, Cost, CostInputs, Price, ReservationMode, Rule};
use tollgate_ratelimit::budget::Enforcement;
use tollgate_ratelimit::price::{Prices, UsageBounds};
use tollgate_ratelimit::searches::Searches;
use tollgate_ratelimit::unit::{Amount, Measured, Unit};
use tollgate_ratelimit::{Certainty, Row, Usage};

use crate::request::meter::{self, MeteredUsage};
use crate::telemetry::unpriced;

/// The inputs for pricing a request at one candidate.
#[derive(Clone, Copy)]
pub(crate) struct Bill<'a> {
    /// The model that the client requested.
    pub(crate) model: &'a str,
    pub(crate) rule: &'a Rule,
    pub(crate) candidate: &'a Candidate,
    /// The price in effect at admission. None if the model has no known price.
    pub(crate) price: Option<&'a Arc<Price>>,
    /// Other options that affect the price, such as the service tier.
    terms: BillingTerms,
    /// The number of provider searches to reserve for.
    searches: Searches,
    /// Whether the input may contain audio or images.
    has_media: bool,
}

/// Why an amount cannot be computed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AmountError {
    /// The budget limits cost, but the model has no price.
    NoPrice,
    /// The budget's cost expression failed.
    ExpressionFailed(String),
}

/// The max usage of a request: its input bound, `output` tokens, and any output that a cap does not apply to.
pub(crate) fn max_usage(bound: Bound, output: u64) -> Usage {
    let (input, output) = (bound.input, output.saturating_add(bound.uncapped_output));
    Usage { input, output, total: input.saturating_add(output), ..Usage::default() }
}

impl<'a> Bill<'a> {
    /// Creates a bill for a candidate of `rule`, with that candidate's price.
    pub(crate) fn new(
        rule: &'a Rule,
        model: &'a str,
        (candidate, price): (usize, Option<&'a Arc<Price>>),
    ) -> Self {
        Self {
            model,
            rule,
            candidate: &rule.candidates[candidate],
            price,
            terms: BillingTerms::default(),
            searches: Searches::default(),
            has_media: false,
        }
    }

    /// Sets the billing terms: those that the client requested, until the response reports different ones.
    pub(crate) fn with_terms(self, terms: BillingTerms) -> Self {
        let geo = terms.geo.or(self.candidate.backend.pricing_location());
        Self { terms: BillingTerms { geo, ..terms }, ..self }
    }

    /// Sets the number of provider searches and whether the input may contain media.
    pub(crate) fn with_extras(self, searches: Searches, has_media: bool) -> Self {
        Self { searches, has_media, ..self }
    }

    /// The max cost of the request, in nano-dollars. None if no price is known.
    pub(crate) fn max_cost(&self, bounds: &Usage) -> Option<Amount> {
        let Self { searches, has_media, .. } = *self;
        let bounds = UsageBounds { input: bounds.input, output: bounds.output, searches, has_media };
        let bound = |prices: &Prices| prices.max_cost(&bounds);
        // A request for a cheaper tier may still be served, and billed, at the default tier.
        self.price.map(|price| bound(&price.for_terms(self.terms)).max(bound(&price.prices)))
    }

    /// The max amount that `budget` can be charged for a request with at most `max_usage`.
    pub(crate) fn max_charge(
        &self,
        budget: &CompiledBudget,
        max_usage: &Usage,
    ) -> Result<Amount, AmountError> {
        if budget.reservation_mode != ReservationMode::MaxCost {
            return Ok(1);
        }
        let amount = match &budget.budget.unit {
            Unit::Requests => 1,
            Unit::InputTokens | Unit::CachedInputTokens => max_usage.input,
            Unit::OutputTokens | Unit::ReasoningTokens => max_usage.output,
            Unit::TotalTokens => max_usage.total,
            Unit::Cost => match self.max_cost(max_usage) {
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
                let values = [max_usage, &cached, &created].map(|usage| self.evaluate(budget, usage));
                values.into_iter().try_fold(0, |highest: Amount, value| Ok(highest.max(value?)))?
            }
        };
        Ok(amount)
    }

    /// The amount to charge `budget`. None if it cannot be computed, in which case the reserved amount is charged.
    pub(crate) fn actual_charge(&self, budget: &CompiledBudget, counted: &MeteredUsage) -> Option<Amount> {
        if budget.reservation_mode == ReservationMode::Concurrency {
            return Some(0);
        }
        let usage = &counted.usage;
        match &budget.budget.unit {
            Unit::Expression(_) => self.evaluate(budget, usage).ok(),
            unit @ (Unit::Requests
            | Unit::InputTokens
            | Unit::OutputTokens
            | Unit::TotalTokens
            | Unit::CachedInputTokens
            | Unit::ReasoningTokens
            | Unit::Cost) => {
                unit.of(&Measured { usage: *usage, cost_nano_usd: self.cost(counted), expressions: &[] })
            }
        }
    }

    /// The cost in nano-dollars, or 0 if no price is known.
    fn cost(&self, counted: &MeteredUsage) -> Amount {
        self.price.map_or(0, |price| price.for_terms(self.terms).cost(&counted.usage, &counted.extra))
    }

    /// Builds the request's ledger row.
    pub(crate) fn row(&self, counted: &MeteredUsage) -> Row {
        let MeteredUsage { usage, certainty, .. } = *counted;
        if self.price.is_none() && usage.total > 0 {
            unpriced::record(&self.candidate.backend.name, &self.candidate.model(self.model));
        }
        let row = Row {
            requests: 1,
            usage,
            cost_nano_usd: self.cost(counted),
            prices: self.price_version_hash(),
            ..Row::default()
        };
        match certainty {
            Certainty::Reported => row,
            Certainty::Estimated => Row { estimated_requests: 1, estimated_usage: usage, ..row },
            Certainty::Unknown => Row { unknown_requests: 1, unknown_usage: usage, ..row },
        }
    }

    /// A hash of the price version, or 0 if there is no price.
    pub(crate) fn price_version_hash(&self) -> u32 {
        // FNV-1a: the ledger stores a number, which must be the same on every node.
        let hash = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
        self.price.map_or(0, |price| price.version.bytes().fold(0x811c_9dc5, hash) | 1)
    }

    fn evaluate(&self, budget: &CompiledBudget, usage: &Usage) -> Result<Amount, AmountError> {
        let expression: &Cost = budget
            .expression
            .as_ref()
            .ok_or_else(|| AmountError::ExpressionFailed("the expression is missing".to_owned()))?;
        let backend = &self.candidate.backend.name;
        let facts = CostInputs {
            model: self.model,
            backend: &format!("{}.{}", backend.name, backend.namespace),
            route_name: &self.rule.route.name,
            usage: meter::to_api_usage(*usage),
        };
        expression.evaluate(&facts).map_err(AmountError::ExpressionFailed)
    }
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

/// Whether a longer response needs a larger reservation.
pub(crate) fn counts_output(budget: &CompiledBudget) -> bool {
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
