//! Simulates the changed budgets of one configuration for [`super::replay`].
//!
//! Logged requests are charged to in-memory balances, as if the same traffic were sent again from now on. The real
//! buckets are only read.

use std::collections::HashMap;

use tollgate_crds::{BudgetRequest, CompiledBudget, Snapshot};
use tollgate_logs::requests::Request;
use tollgate_pipeline::refusal::Refusal;
use tollgate_pipeline::refusal::budget::BudgetRefusal;
use tollgate_ratelimit::budget::{Enforcement, Key, OnExhausted};
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::unit::Unit;
use tollgate_ratelimit::window::{Period, Window};

use super::budgets::{Changed, capacity};

/// Why a request would be refused.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Verdict {
    pub(super) status: u16,
    pub(super) reason: String,
}

/// The balances of the buckets that requests have used so far.
pub(super) struct Spending<'a> {
    snapshot: &'a Snapshot,
    changed: &'a Changed,
    /// By the budget's name and the bucket's key.
    balances: HashMap<(String, Key), Balance>,
}

#[derive(Clone, Copy)]
struct Balance {
    left: u64,
    /// The time up to which the bucket has been refilled.
    at_ms: u64,
}

impl<'a> Spending<'a> {
    pub(super) fn new(snapshot: &'a Snapshot, changed: &'a Changed) -> Self {
        Self { snapshot, changed, balances: HashMap::new() }
    }

    /// Charges a request, unless a budget refuses it. Requests must come in the order of their times.
    pub(super) fn charge(&mut self, facts: &BudgetRequest<'_>, request: &Request<'_>) -> Result<(), Verdict> {
        let quota = &self.snapshot.quota;
        if let Some(resource) = quota.budgets.find_invalid(facts) {
            return Err(Verdict { status: 500, reason: format!("{resource} is invalid") });
        }
        let mut buckets = Vec::new();
        quota.budgets.for_request(facts, &mut String::new(), |budget, key| {
            if let Ok(key) = key
                && budget.budget.enforcement != Enforcement::Shadow
            {
                buckets.push((std::sync::Arc::clone(budget), Key(key.into())));
            }
        });
        if let Some((budget, _)) = buckets.iter().find(|(budget, _)| budget.budget.unit == Unit::Cost) {
            self.check_price(budget, facts, request)?;
        }

        // A budget with `NextPriority` moves requests to another backend, and does not refuse them.
        buckets.retain(|(budget, _)| {
            self.changed.contains(budget) && budget.budget.on_exhausted == OnExhausted::Refuse
        });
        // The new balances are stored only if every budget can pay.
        let mut charged = Vec::new();
        for (budget, key) in buckets {
            let amount = amount(&budget.budget.unit, request);
            let mut balance = self.balance(&budget, &key, request.time_ms);
            if balance.left == 0 && amount > 0 {
                let reason = format!("the budget {} would be exhausted", budget.budget.name);
                return Err(Verdict { status: budget.refusal_status.as_u16(), reason });
            }
            balance.left = balance.left.saturating_sub(amount);
            charged.push(((budget.budget.name.clone(), key), balance));
        }
        self.balances.extend(charged);
        Ok(())
    }

    /// A budget for costs refuses a model without a price.
    fn check_price(
        &self,
        budget: &CompiledBudget,
        facts: &BudgetRequest<'_>,
        request: &Request<'_>,
    ) -> Result<(), Verdict> {
        let model = facts.upstream_model();
        let backend = &facts.candidate.backend;
        if self.snapshot.quota.prices.find(backend, &model, Timestamp(request.time_ms).day()).is_some() {
            return Ok(());
        }
        let budget = budget.budget.name.clone();
        let reason = format!("the budget {budget} counts costs, and the model {model} has no price");
        let refusal =
            BudgetRefusal::NoPrice { budget, model: model.into_owned(), backend: backend.name.to_string() };
        Err(Verdict { status: Refusal::from(refusal).status().as_u16(), reason })
    }

    /// A bucket's balance at a time. A window of up to an hour starts full and refills. A longer one starts with what
    /// it has left now.
    fn balance(&self, budget: &CompiledBudget, key: &Key, at_ms: u64) -> Balance {
        let full = capacity(budget, key);
        let earlier = self.balances.get(&(budget.budget.name.clone(), key.clone())).copied();
        let reset_period_ms = short_period_ms(&budget.budget.window);
        let Some(earlier) = earlier else {
            let left = if reset_period_ms.is_some() { full } else { self.changed.left(budget, key) };
            return Balance { left, at_ms };
        };

        if let Window::Rolling(rolling) = &budget.budget.window {
            let limit = budget.overrides.get(key).map_or(budget.budget.limit, |own| own.limit);
            let elapsed_ms = u128::from(at_ms.saturating_sub(earlier.at_ms));
            let refill = elapsed_ms * u128::from(limit) / u128::from(rolling.period_ms.max(1));
            // The balance keeps its old time until there is something to refill. Otherwise frequent requests would
            // round every refill down to nothing.
            return match u64::try_from(refill).unwrap_or(u64::MAX) {
                0 => earlier,
                refill => Balance { left: earlier.left.saturating_add(refill).min(full), at_ms },
            };
        }

        let is_new_window =
            reset_period_ms.is_some_and(|period_ms| at_ms / period_ms != earlier.at_ms / period_ms);
        if is_new_window { Balance { left: full, at_ms } } else { earlier }
    }
}

/// The period of a window that is not longer than an hour.
fn short_period_ms(window: &Window) -> Option<u64> {
    const HOUR_MS: u64 = 3_600_000;
    match window {
        Window::Rolling(rolling) => (rolling.period_ms <= HOUR_MS).then_some(rolling.period_ms),
        Window::Fixed(fixed) => match fixed.every {
            Period::Second => Some(1_000),
            Period::Minute => Some(60_000),
            Period::Hour => Some(HOUR_MS),
            Period::Day | Period::Week | Period::Month | Period::Year => None,
        },
        Window::Lifetime => None,
    }
}

/// What a request has used, in a budget's unit. The log cannot tell an expression's value, so that counts as 1.
fn amount(unit: &Unit, request: &Request<'_>) -> u64 {
    let tokens = request.usage.unwrap_or_default();
    match unit {
        Unit::Requests | Unit::Expression(_) => 1,
        Unit::InputTokens => tokens.input,
        Unit::OutputTokens => tokens.output,
        Unit::TotalTokens => tokens.input + tokens.output,
        Unit::CachedInputTokens => tokens.cached_input,
        Unit::ReasoningTokens => tokens.reasoning,
        Unit::Cost => request.cost_nano_usd.unwrap_or(0),
    }
}
