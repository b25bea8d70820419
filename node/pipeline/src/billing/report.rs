//! Tells the client what its budgets have left, in response headers.

use std::sync::Arc;

use http::HeaderMap;
use tollgate_api::endpoint::Dialect;
use tollgate_cluster::member::Member;
use tollgate_ratelimit::budget::Budget;
use tollgate_ratelimit::unit::Unit;
use tollgate_ratelimit::window::Refill;
use tollgate_runtime::clock;

use crate::quota::{self, RequestBuckets};
use crate::refusal::budget_state::{self, Limit, Reader};

/// The budgets that a request is charged to.
pub(crate) struct BudgetReport {
    pub(crate) buckets: Arc<RequestBuckets>,
    pub(crate) member: Arc<Member>,
}

/// Whether the budgets have been charged for the request yet.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Charged {
    Yes,
    No,
}

impl BudgetReport {
    /// Writes two sets of headers. The dialect's rate limit headers show, for each unit, the budget that is closest to
    /// exhaustion. Tollgate's own headers show the closest of all budgets.
    pub(crate) fn write(&self, dialect: Dialect, charged: Charged, headers: &mut HeaderMap) {
        let member = &*self.member;
        let now_ms = clock::unix_ms();
        let mut closest = None;
        // The budget that is closest to exhaustion comes last.
        for (index, mut budget_status) in quota::reported_budgets(member, &self.buckets) {
            let budget = &self.buckets[index].budget.budget;
            let Budget { unit, limit, .. } = budget;
            // A request that is still running will certainly cost a request limit 1, so show that now. A bucket that
            // refills within seconds needs no correction, because its status already deducts the reservation.
            let is_uncounted_request = charged == Charged::No && *unit == Unit::Requests;
            if is_uncounted_request && Refill::of(budget).fast_fill_ms().is_none() {
                budget_status.spent += 1;
            }
            budget_state::write_headers(
                Limit { unit, limit: *limit },
                budget_status.remaining(),
                Reader { dialect, now_ms },
                headers,
            );
            closest = Some((&self.buckets[index], budget_status));
        }
        if let Some((bucket, budget_status)) = closest {
            bucket.write_headers(budget_status, headers);
        }
    }
}
