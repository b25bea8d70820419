//! Takes top-ups back. A *top-up* adds an amount to a bucket for its current window.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value;
use tollgate_admin_types::adjustments::AdjustmentRequest;
use tollgate_admin_types::error::ApiError;
use tollgate_ratelimit::QuotaState;
use tollgate_ratelimit::budget::Key;
use tollgate_ratelimit::money::format_usd;
use tollgate_ratelimit::quota_state::TopUps;
use tollgate_ratelimit::quota_state::command::{Adjustment, BucketAdjustment};
use tollgate_ratelimit::unit::Unit;

use super::{BudgetContext, matches_selector, new_bucket, read_amount, select_buckets, selector_error};

/// How long usage normally takes to reach the quota state: a second from the node, and one from its regional group.
pub(super) const REPORT_DELAY: Duration = Duration::from_secs(2);

/// Whether `entries` debit a bucket of which nodes hold leases. They may have spent more than they have reported.
pub(super) fn debits_leased_bucket(quota_state: &QuotaState, entries: &[Adjustment]) -> bool {
    let debits = entries.iter().flat_map(|entry| &entry.buckets).filter(|change| change.amount < 0);
    let mut buckets = debits.filter_map(|change| quota_state.bucket(&change.bucket, change.window?));
    buckets.any(|bucket| bucket.outstanding > 0)
}

/// The top-ups of each bucket in the current window.
pub(super) fn in_current_window(context: BudgetContext<'_>) -> BTreeMap<&Key, TopUps> {
    let window = context.budget.window.span_at(context.now);
    window.map_or_default(|window| context.quota_state.top_ups(context.budget_id, window.start))
}

/// Builds the adjustment that takes back `amount` of one bucket's top-ups, or without an amount as much as possible. It
/// never takes more than the bucket has left, because the debt would carry over into the next window. `by` is the
/// caller's name.
pub(super) fn take_back(
    context: BudgetContext<'_>,
    selector: Option<&str>,
    amount: Option<&Value>,
    by: Option<&str>,
) -> Result<BucketAdjustment, ApiError> {
    let budget = context.budget;
    let withdrawable = withdrawable(context, by);
    let mut buckets = select_buckets(context, selector)?;
    buckets.retain(|bucket| withdrawable.get(&bucket.name.key).is_some_and(|sum| *sum > 0));
    let bucket = match buckets.as_slice() {
        [] => {
            return Err(ApiError::conflict(format!(
                "{} has no top-up to take back in this window",
                budget.name
            )));
        }
        [one] => one,
        several => return Err(selector_error(budget, selector, several)),
    };

    let unspent = i64::try_from(bucket.free + i128::from(bucket.outstanding)).unwrap_or(i64::MAX);
    let max = withdrawable[&bucket.name.key].min(unspent);
    if max <= 0 {
        return Err(ApiError::conflict(format!("the top-up of {} is already spent", budget.name)));
    }
    let amount = match amount {
        Some(amount) => read_amount(budget, amount)?,
        None => max,
    };
    if amount > max {
        let max = if budget.unit == Unit::Cost { format_usd(max.unsigned_abs()) } else { max.to_string() };
        return Err(ApiError::conflict(format!(
            "amount: expected at most {max}, which is left of the top-ups"
        )));
    }
    Ok(BucketAdjustment { bucket: bucket.name.clone(), window: Some(bucket.window.start), amount: -amount })
}

/// Fails unless `request` repeats the take-back `recorded`, which has its ID. A second refund of one payment must not
/// pass for a retry.
pub(super) fn check_repeat(
    context: BudgetContext<'_>,
    request: &AdjustmentRequest,
    recorded: &Adjustment,
) -> Result<(), ApiError> {
    let amount = request.amount.as_ref().map(|amount| read_amount(context.budget, amount)).transpose()?;
    let is_selected = |key: &Key| {
        request.whom.as_deref().is_none_or(|selector| {
            matches_selector(context.budget, key, selector)
                || new_bucket::key(context, selector).as_ref() == Some(key)
        })
    };
    let is_repeat = recorded.buckets.iter().all(|change| {
        let has_same_amount = amount.is_none_or(|amount| change.amount == -amount);
        change.bucket.budget == context.budget_id && has_same_amount && is_selected(&change.bucket.key)
    });
    if is_repeat {
        return Ok(());
    }
    Err(ApiError::conflict("id: a debit with another budget, bucket or amount has this ID; use a new one"))
}

/// By bucket, the top-ups that the caller `by` may take back. A team admin may take back only their own.
fn withdrawable<'l>(context: BudgetContext<'l>, by: Option<&str>) -> BTreeMap<&'l Key, i64> {
    let is_team_admin = context.operator.principal.scope().is_some();
    let amount = |top_ups: &TopUps| {
        if is_team_admin { top_ups.given_by(by.unwrap_or_default()) } else { top_ups.total() }
    };
    in_current_window(context).into_iter().map(|(key, top_ups)| (key, amount(&top_ups))).collect()
}
