//! What a request comes to in each unit that budgets count: at most, before it is sent, and in fact, when it has ended.

use std::sync::Arc;

use tollgate_api::bound::Bound;
use tollgate_api::terms::Terms;
use tollgate_crds::{Candidate, Cost, CostFacts, Holding, KeptBudget, Price, Rule};
use tollgate_ratelimit::budget::Enforcement;
use tollgate_ratelimit::price::{Most, Prices};
use tollgate_ratelimit::searches::Searches;
use tollgate_ratelimit::unit::{Amount, Measured, Unit};
use tollgate_ratelimit::{Certainty, Row, Usage};

use crate::request::meter::{self, Counted};
use crate::telemetry::unpriced;

/// What a request is counted by.
#[derive(Clone, Copy)]
pub(crate) struct Bill<'a> {
    /// The model that the client asked for.
    pub(crate) model: &'a str,
    pub(crate) rule: &'a Rule,
    pub(crate) candidate: &'a Candidate,
    /// In force when the request was admitted; none where nobody knows one.
    pub(crate) price: Option<&'a Arc<Price>>,
    /// What else the provider bills by.
    terms: Terms,
    /// The most that the provider is held for searching.
    searches: Searches,
    /// Whether any of the input may be sound or images.
    has_media: bool,
}

/// Why an amount can't be told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NoAmount {
    /// A budget of cost, and a model without a price.
    NoPrice,
    /// A budget's expression fails.
    Fails(String),
}

/// A request that takes this much input, and up to `output` tokens beside those that no cap counts for.
pub(crate) fn at_most(bound: Bound, output: u64) -> Usage {
    let (input, output) = (bound.input, output.saturating_add(bound.made));
    Usage { input, output, total: input.saturating_add(output), ..Usage::default() }
}

impl<'a> Bill<'a> {
    /// For a candidate, by a price that was found for it.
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
            terms: Terms::default(),
            searches: Searches::default(),
            has_media: false,
        }
    }

    /// The same for a request that is served under these terms: those that its client asks for, until the answer says others.
    pub(crate) fn under(self, terms: Terms) -> Self {
        let geo = terms.geo.or(self.candidate.backend.place());
        Self { terms: Terms { geo, ..terms }, ..self }
    }

    /// The same for a request whose provider searches so often, and that may have more than text.
    pub(crate) fn holding(self, searches: Searches, has_media: bool) -> Self {
        Self { searches, has_media, ..self }
    }

    /// The most that the request may cost in nano-dollars. None: no price is known.
    pub(crate) fn most_cost(&self, most: &Usage) -> Option<Amount> {
        let Self { searches, has_media, .. } = *self;
        let most = Most { input: most.input, output: most.output, searches, has_media };
        let bound = |prices: &Prices| prices.bound(&most);
        // Who asks for a cheaper tier may be served as usual.
        self.price.map(|price| bound(&price.under(self.terms)).max(bound(&price.prices)))
    }

    /// The most that a budget may be charged for a request of at most `most`.
    pub(crate) fn bound(&self, budget: &KeptBudget, most: &Usage) -> Result<Amount, NoAmount> {
        if budget.holding != Holding::Most {
            return Ok(1);
        }
        let amount = match &budget.budget.unit {
            Unit::Requests => 1,
            Unit::InputTokens | Unit::CachedInputTokens => most.input,
            Unit::OutputTokens | Unit::ReasoningTokens => most.output,
            Unit::TotalTokens => most.total,
            Unit::Cost => match self.most_cost(most) {
                Some(cost) => cost,
                // Nothing costs nothing, whatever the price.
                None if is_enforced(budget) && most.total > 0 => return Err(NoAmount::NoPrice),
                None => 0,
            },
            Unit::Expression(_) => {
                // An expression may weigh kinds of tokens apart, and which of them it will be is not known.
                let cached = Usage { cached_input: most.input, reasoning: most.output, ..*most };
                let created = Usage { cache_creation_input: most.input, ..*most };
                let values = [most, &cached, &created].map(|usage| self.evaluate(budget, usage));
                values.into_iter().try_fold(0, |highest: Amount, value| Ok(highest.max(value?)))?
            }
        };
        Ok(amount)
    }

    /// What a budget is charged. None: nobody can tell, and what was held counts.
    pub(crate) fn actual(&self, budget: &KeptBudget, counted: &Counted) -> Option<Amount> {
        if budget.holding == Holding::Returned {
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

    /// Nano-dollars; nothing where no price is known.
    fn cost(&self, counted: &Counted) -> Amount {
        self.price.map_or(0, |price| price.under(self.terms).cost(&counted.usage, &counted.aside))
    }

    /// The request as a row of the ledger.
    pub(crate) fn row(&self, counted: &Counted) -> Row {
        let Counted { usage, certainty, .. } = *counted;
        if self.price.is_none() && usage.total > 0 {
            unpriced::booked(&self.candidate.backend.name, &self.candidate.model(self.model));
        }
        let row = Row {
            requests: 1,
            usage,
            cost_nano_usd: self.cost(counted),
            prices: self.prices(),
            ..Row::default()
        };
        match certainty {
            Certainty::Reported => row,
            Certainty::Estimated => Row { estimated_requests: 1, estimated_usage: usage, ..row },
            Certainty::Unknown => Row { unknown_requests: 1, unknown_usage: usage, ..row },
        }
    }

    /// Names the text that the price was read from; 0 for none.
    pub(crate) fn prices(&self) -> u32 {
        // FNV-1a: the ledger keeps a number, and the same text has the same one on every node.
        let hash = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
        self.price.map_or(0, |price| price.version.bytes().fold(0x811c_9dc5, hash) | 1)
    }

    fn evaluate(&self, budget: &KeptBudget, usage: &Usage) -> Result<Amount, NoAmount> {
        let expression: &Cost =
            budget.expression.as_ref().ok_or_else(|| NoAmount::Fails("it is not there".to_owned()))?;
        let backend = &self.candidate.backend.name;
        let facts = CostFacts {
            model: self.model,
            backend: &format!("{}.{}", backend.name, backend.namespace),
            route_name: &self.rule.route.name,
            usage: meter::reported(*usage),
        };
        expression.evaluate(&facts).map_err(NoAmount::Fails)
    }
}

/// Whether the budget ever says no.
pub(crate) fn is_enforced(budget: &KeptBudget) -> bool {
    match budget.budget.enforcement {
        Enforcement::Strict | Enforcement::Bounded { .. } => true,
        Enforcement::Shadow => false,
    }
}

/// Whether more than one unit is held of it, by what a request may take.
pub(crate) fn is_weighed(budget: &KeptBudget) -> bool {
    budget.holding == Holding::Most && budget.budget.unit != Unit::Requests
}

/// Whether more is held for a longer answer.
pub(crate) fn counts_output(budget: &KeptBudget) -> bool {
    if !is_weighed(budget) {
        return false;
    }
    match budget.budget.unit {
        Unit::OutputTokens | Unit::TotalTokens | Unit::ReasoningTokens | Unit::Cost | Unit::Expression(_) => {
            true
        }
        Unit::Requests | Unit::InputTokens | Unit::CachedInputTokens => false,
    }
}
