//! The calls that a Guardrail or a ContentLog applies to.

use tollgate_ratelimit::selector::BudgetSelector;

use crate::snapshot::{BudgetRequest, Condition, Quota};

/// A compiled `match`.
#[derive(Debug)]
pub struct Coverage {
    pub(crate) selector: BudgetSelector,
    /// The same for a call that names no model.
    pub(crate) any_model: BudgetSelector,
    /// Limits a tenant's resource to its Consumers and routes.
    pub(crate) tenant: Option<Condition>,
}

impl Coverage {
    /// Whether it covers a request. An empty model matches any.
    pub fn includes(&self, quota: &Quota, request: &BudgetRequest<'_>) -> bool {
        let selector = if request.model.is_empty() { &self.any_model } else { &self.selector };
        quota.budgets.with_attributes(request, |attributes| {
            self.tenant.as_ref().is_none_or(|tenant| tenant.matches(request, attributes))
                && selector.matches(attributes)
        })
    }
}
