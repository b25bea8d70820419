//! Compiles consumers, budgets and prices. Every kind of limit becomes a `tollgate_ratelimit` budget.
//!
//! ```text
//! Consumer ─────────────▶ consumers ──▶ ConsumerTable
//! SecurityPolicy ───────▶ (security) ─▶ IssuerTable
//! PriceList, built in ──▶ prices ─────▶ PriceTable ┐
//! Budget ───────────────▶ budgets ─────────────────┤
//! Capacity ─────────────▶ capacities ──────────────┤
//! BackendTrafficPolicy ─▶ traffic ─────────────────┼─▶ BudgetTable
//! QuotaPolicy ──────────▶ quotas ──────────────────┘
//! ```

mod amount;
mod billing_accounts;
mod budget_set;
mod budgets;
mod built_in;
mod capacities;
mod consumer_checks;
mod consumer_set;
mod consumers;
mod content_logs;
mod coverage;
mod covers;
mod guardrail_services;
mod guardrails;
mod measures;
mod overrides;
mod prices;
mod quota_policies;
mod reach;
mod selectors;
mod stages;
mod targets;
mod traffic;

use std::collections::BTreeMap;
use std::sync::Arc;

use super::index::Index;
use crate::load::Loaded;
use crate::problem::Problem;
use crate::snapshot::{
    Backend, BudgetBuilder, Capacity, CompiledBudget, ContentLog, Guardrail, Rule, Snapshot, Tier,
};

pub(crate) use amount::is_money;
pub use amount::read as read_amount;
pub(super) use billing_accounts::compile as billing_accounts;
pub(super) use budget_set::BudgetSet;
pub(super) use budgets::BudgetContext;
pub(super) use capacities::{check_rule_names, objectives, on_full};
pub(super) use consumer_checks::ConsumerCheck;
pub(super) use consumer_set::ConsumerSet;
pub(super) use prices::compile as compile_prices;
pub(super) use reach::{Reach, exact_models, matches_any_model};
pub use stages::stages;
pub(super) use traffic::target_refs;

/// The resources of one kind that must be compiled, by `namespace/name`. `None` removes one.
pub(super) type Changes = BTreeMap<Arc<str>, Option<Arc<Loaded>>>;

/// The inputs for compiling the budgets of policies.
struct Context<'a, 'i> {
    index: &'i Index<'a>,
    rules: &'i [Arc<Rule>],
    backends: &'i [Arc<Backend>],
}

/// The limits that do not come from Budgets and Consumers.
pub(super) struct Policies {
    pub(super) budgets: Box<[Arc<CompiledBudget>]>,
    pub(super) capacities: Arc<[Arc<Capacity>]>,
    pub(super) guardrails: Arc<[Arc<Guardrail>]>,
    pub(super) content_logs: Arc<[Arc<ContentLog>]>,
    pub(super) checks: Vec<ConsumerCheck>,
}

/// Compiles the limits of BackendTrafficPolicies, QuotaPolicies and Capacities, the Guardrails and the ContentLogs.
pub(super) fn compile_policies(
    index: &Index<'_>,
    routing: &Snapshot,
    problems: &mut Vec<Problem>,
) -> Policies {
    let context = Context { index, rules: routing.routes.rules(), backends: &routing.backends };
    let mut budgets = BudgetBuilder::default();
    let mut checks = Vec::new();
    traffic::compile(&context, &mut budgets, problems);
    quota_policies::compile(&context, &mut budgets, problems);
    let capacities = capacities::compile(&context, (&mut budgets, &mut checks), problems);
    let guardrails = guardrails::compile(&context, &mut checks, problems);
    let content_logs = content_logs::compile(&context, &mut checks, problems);
    Policies { budgets: budgets.build(&Tier::Policy), capacities, guardrails, content_logs, checks }
}
