//! The calls that a Guardrail, a ContentLog or a ResponseCache applies to.

use tollgate_ratelimit::selector::{BudgetSelector, Dimension};

use crate::snapshot::quota::is_model;
use crate::snapshot::{BudgetRequest, Condition, Quota};

/// A compiled `match`.
#[derive(Debug)]
pub struct Coverage {
    /// All conditions of the `match`.
    pub(crate) selector: BudgetSelector,
    /// `selector` without its condition on the model, for a call that names no model.
    pub(crate) any_model: BudgetSelector,
    /// Limits a tenant's resource to its Consumers and routes.
    pub(crate) tenant: Option<Condition>,
}

impl Coverage {
    /// Whether the request is covered. A request without a model meets every condition on the model.
    pub fn includes(&self, quota: &Quota, request: &BudgetRequest<'_>) -> bool {
        let selector = if request.model.is_empty() { &self.any_model } else { &self.selector };
        quota.budgets.with_attributes(request, |attributes| {
            self.tenant.as_ref().is_none_or(|tenant| tenant.matches(request, attributes))
                && selector.matches(attributes)
        })
    }

    pub(in crate::snapshot) fn uses_model(&self) -> bool {
        self.selector.matchers.iter().any(|matcher| is_model(&matcher.dimension))
    }

    /// Whether the coverage depends on a request's end user.
    pub(in crate::snapshot) fn uses_end_user(&self) -> bool {
        self.selector.matchers.iter().any(|matcher| matcher.dimension == Dimension::EndUser)
    }
}
