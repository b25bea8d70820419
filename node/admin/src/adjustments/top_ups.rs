//! Tracks top-ups, so that they can be taken back. A *top-up* adds an amount to a bucket for its current window.
//!
//! A bucket stores only the sum of its adjustments, which also includes resets. The top-ups are therefore summed from
//! the quota state's log of adjustments. To mark them there, a top-up or its withdrawal with the ID `abc` is stored as
//! `abc/top-up`. The API does not show the suffix, and an entry without it counts as a reset.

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

/// The ID under which the top-up with the ID `id` is stored. An ID that is too long for the suffix stays unmarked.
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

/// By bucket, the top-ups that the caller `by` may take back.
fn withdrawable<'l>(context: BudgetContext<'l>, by: Option<&str>) -> BTreeMap<&'l Key, i64> {
    let of_everybody = sums(context, None);
    let is_team_admin = context.operator.principal.scope().is_some();
    if !is_team_admin {
        return of_everybody;
    }

    // A team admin may take back only their own top-ups. Somebody else may have taken those back already, so the
    // bucket's total is an upper bound.
    let mut own = sums(context, by);
    for (key, sum) in &mut own {
        *sum = of_everybody[key].min(*sum);
    }
    own
}
