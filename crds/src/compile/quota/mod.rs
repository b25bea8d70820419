//! Compiles budgets, capacities and prices. Every kind of limit becomes a `tollgate_ratelimit` budget.
//!
//! ```text
//! PriceList, built in ──▶ prices ─▶ PriceTable ─┐
//! Budget ───────────────▶ budgets ──────────────┤
//! Capacity ─────────────▶ capacities ───────────┤
//! BackendTrafficPolicy ─▶ traffic ──────────────┼─▶ BudgetTable
//! QuotaPolicy ──────────▶ quota_policies ───────┘
//! ```

mod amount;
mod budget_set;
pub(super) mod budgets;
mod built_in;
mod capacities;
pub(super) mod covers;
mod measures;
mod overrides;
mod prices;
mod quota_policies;
mod reach;
mod rules;
mod selectors;
mod targets;
mod traffic;

use std::sync::Arc;

use super::consumers::ConsumerCheck;
use super::context::Context;
use crate::problem::Problem;
use crate::snapshot::{BudgetBuilder, Capacity, CompiledBudget, Tier};

pub(crate) use amount::is_money;
pub use amount::read as read_amount;
pub(super) use budget_set::{BudgetSet, Dependencies};
pub(super) use budgets::BudgetContext;
pub(super) use capacities::{check_rule_names, objectives, on_full, read_duration};
pub(super) use prices::{compile as compile_prices, nano_usd};
pub(super) use reach::{Reach, exact_models, matches_any_model};
pub(super) use traffic::target_refs;

/// The limits that do not come from Budgets and Consumers.
pub(super) struct Policies {
    pub(super) budgets: Box<[Arc<CompiledBudget>]>,
    pub(super) capacities: Arc<[Arc<Capacity>]>,
}

/// Compiles the limits of BackendTrafficPolicies, QuotaPolicies and Capacities. They are added to `budgets`, which
/// already holds the budgets of Teams.
pub(super) fn compile_policies(
    context: &Context<'_, '_>,
    mut budgets: BudgetBuilder,
    checks: &mut Vec<ConsumerCheck>,
    problems: &mut Vec<Problem>,
) -> Policies {
    traffic::compile(context, &mut budgets, problems);
    quota_policies::compile(context, &mut budgets, problems);
    let capacities = capacities::compile(context, &mut budgets, checks, problems);
    Policies { budgets: budgets.build(&Tier::Policy), capacities }
}
