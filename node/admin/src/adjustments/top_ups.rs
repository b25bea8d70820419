//! Tells top-ups apart from resets in the quota state's log of adjustments, and takes them back.
//!
//! A bucket has only the sum of its adjustments. So the entry of a top-up, and of taking one back, gets an ID with a
//! suffix that the API does not show. An entry without it counts as a reset.

use std::collections::BTreeMap;

use serde_json::Value;
use tollgate_admin_types::error::ApiError;
use tollgate_ratelimit::budget::Key;
use tollgate_ratelimit::money::format_usd;
use tollgate_ratelimit::quota_state::command::BucketAdjustment;
use tollgate_ratelimit::quota_state::limits::MAX_NAME_BYTES;
use tollgate_ratelimit::unit::Unit;

use super::{BudgetContext, read_amount, select_buckets, selector_error};

/// The data format from which every node recognizes a retried top-up by its ID with the suffix.
pub(super) const SINCE_FORMAT: u32 = 9;
const SUFFIX: &str = "/top-up";

/// The ID under which the top-up with the ID `id` is stored.
pub(super) fn stored_id(id: &str) -> String {
    if id.len() + SUFFIX.len() > MAX_NAME_BYTES { id.to_owned() } else { format!("{id}{SUFFIX}") }
}

/// The ID that the operator has given an entry.
pub(super) fn given_id(stored: &str) -> &str {
    stored.strip_suffix(SUFFIX).unwrap_or(stored)
}

/// The top-ups of each bucket in the current window, minus those that were taken back. If `by` is set, only that
/// operator's entries count.
pub(super) fn sums<'l>(context: BudgetContext<'l>, by: Option<&str>) -> BTreeMap<&'l Key, i64> {
    let window = context.budget.window.span_at(context.now).map(|span| span.start);
    let mut sums = BTreeMap::<_, i64>::new();
    for recorded in context.quota_state.adjustments().filter(|recorded| recorded.entry.id.ends_with(SUFFIX)) {
        let is_own = by.is_none_or(|by| by == recorded.entry.by);
        for change in &recorded.entry.buckets {
            if is_own && change.bucket.budget == context.budget_id && change.window == window {
                let sum = sums.entry(&change.bucket.key).or_default();
                *sum = sum.saturating_add(change.amount);
            }
        }
    }
    sums
}

/// Builds the adjustment that takes back the top-ups of one bucket, or `amount` of them. What the bucket has already
/// spent of them stays, because a debt would reach into the next window.
pub(super) fn take_back(
    context: BudgetContext<'_>,
    selector: Option<&str>,
    amount: Option<&Value>,
    by: Option<&str>,
) -> Result<BucketAdjustment, ApiError> {
    let budget = context.budget;
    let all = sums(context, None);
    // A team admin can undo only their own top-ups, as far as nobody else has.
    let mut sums = sums(context, if context.operator.principal.scope().is_some() { by } else { None });
    for (key, sum) in &mut sums {
        *sum = all[key].min(*sum);
    }
    let mut buckets = select_buckets(context, selector)?;
    buckets.retain(|bucket| sums.get(&bucket.name.key).is_some_and(|sum| *sum > 0));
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
    let max = sums[&bucket.name.key].min(unspent);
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
