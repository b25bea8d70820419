//! Compiles consumers, budgets and prices. Every kind of limit becomes a `tollgate_ratelimit` budget.
//!
//! ```text
//! Consumer ─────────────▶ consumers ──▶ ConsumerTable
//! SecurityPolicy ───────▶ (security) ─▶ IssuerTable
//! PriceList, built in ──▶ prices ─────▶ PriceTable ┐
//! Budget ───────────────▶ budgets ─────────────────┤
//! BackendTrafficPolicy ─▶ traffic ─────────────────┼─▶ BudgetTable
//! QuotaPolicy ──────────▶ quotas ──────────────────┘
//! ```

mod amount;
mod budgets;
mod built_in;
mod consumers;
mod covers;
mod measures;
mod overrides;
mod prices;
mod quota_policies;
mod reach;
mod selectors;
mod targets;
mod traffic;

use std::sync::Arc;

use super::index::Index;
use crate::problem::Problem;
use crate::snapshot::{Backend, BudgetBuilder, Issuer, IssuerTable, Listener, Quota, Rule, TenantTable};

pub use amount::read as read_amount;
pub(super) use reach::{exact_models, matches_any_model};
pub(super) use traffic::target_refs;

/// All compiled rules, with their backends and listeners.
#[derive(Clone, Copy)]
pub(super) struct Routing<'r> {
    pub(super) rules: &'r [Arc<Rule>],
    pub(super) backends: &'r [Arc<Backend>],
    pub(super) listeners: &'r [Listener],
    pub(super) tenants: &'r TenantTable,
}

/// Compiles the consumer, issuer, price and budget tables.
pub(super) fn compile(
    index: &Index<'_>,
    routing: Routing<'_>,
    issuers: Vec<Arc<Issuer>>,
    problems: &mut Vec<Problem>,
) -> Quota {
    let issuers = IssuerTable::new(issuers);
    let consumers = consumers::compile(index, &issuers, problems);
    let prices = prices::compile(index, problems);
    let mut budgets = BudgetBuilder::default();
    let context = budgets::Context { index, routing, consumers: &consumers, prices: &prices };
    budgets::compile(&context, &mut budgets, problems);
    consumers::concurrency_limits(&context, &mut budgets, problems);
    traffic::compile(&context, &mut budgets, problems);
    quota_policies::compile(&context, &mut budgets, problems);
    let budgets = budgets.build(
        routing.rules.iter().map(|rule| &rule.route),
        routing.backends.iter().map(|backend| &backend.name),
    );
    Quota { consumers, issuers, budgets, prices }
}
