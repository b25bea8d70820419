//! Limits the top-ups that a team admin may give. A top-up raises a bucket's limit for the current window. A team admin
//! may give one only to somebody else in the team, and only up to what the team's own budget has left.
//!
//! The *operator* is the caller of the admin API. A team admin has a *scope*, which restricts them to their team.

use tollgate_admin_types::error::ApiError;
use tollgate_identity::person;
use tollgate_ratelimit::budget::{BucketName, Budget, Enforcement, Key};
use tollgate_ratelimit::money::format_usd;
use tollgate_ratelimit::quota_state::BucketView;
use tollgate_ratelimit::selector::{Dimension, matches};
use tollgate_ratelimit::unit::{Amount, Unit};
use tollgate_ratelimit::window::Window;

use super::{BudgetContext, Operator};
use crate::selection::Owner;

/// Whether a budget can have a bucket in the operator's scope.
pub(super) fn may_apply(budget: &Budget, Operator { principal, selection, .. }: Operator<'_>) -> bool {
    if budget.per.is_empty() {
        return selection.has_bucket(budget, &Key::default());
    }
    let team = principal.grant.team.as_deref().unwrap_or_default();
    let mut matchers = budget.covers.matchers.iter().filter(|matcher| matcher.dimension == Dimension::Team);
    matchers.all(|matcher| matcher.patterns.iter().any(|pattern| matches(pattern, team)))
}

/// Checks a top-up of a bucket in the operator's scope. Admins may give anything.
pub(super) fn check(context: BudgetContext<'_>, key: &Key, amount: Amount) -> Result<(), ApiError> {
    let BudgetContext { operator: Operator { principal, snapshot, .. }, budget, .. } = context;
    // A caller without a scope is not limited to a team, so this is an admin.
    if principal.scope().is_none() {
        return Ok(());
    }

    let Owner { user, consumer, .. } = Owner::of(budget, key);
    // A bucket that belongs to no user or consumer is the whole team's.
    if user.is_none() && consumer.is_none() {
        return Err(ApiError::forbidden("you cannot raise your own team's limit; ask an admin"));
    }
    // The bucket is the caller's own if it names their user, a Consumer of that user, or their personal Consumer.
    let personal_consumer = principal.grant.user.as_deref().map(person::full_consumer_name);
    let consumer_user =
        consumer.as_deref().and_then(|name| snapshot.consumers.by_name(name)?.user.as_deref());
    let is_own_bucket = principal.is_user(user.as_deref())
        || principal.is_user(consumer_user)
        || (consumer.is_some() && consumer == personal_consumer);
    if is_own_bucket {
        return Err(ApiError::forbidden("you cannot raise your own limit; ask an admin"));
    }

    let Some(remaining) = team_remaining(context) else {
        let unit = budget.unit.name();
        return Err(ApiError::forbidden(format!(
            "your team has no enforced budget of {unit} to give from; ask an admin"
        )));
    };
    // Earlier top-ups that the bucket has not spent yet still count against the team's balance.
    let remaining = remaining.saturating_sub(unspent_top_ups(context, key));
    if amount > remaining {
        let remaining = if budget.unit == Unit::Cost { format_usd(remaining) } else { remaining.to_string() };
        return Err(ApiError::forbidden(format!(
            "you cannot give more than your team has left: {remaining}"
        )));
    }
    Ok(())
}

/// The net adjustments of a bucket in the current window, but at most the bucket's balance.
fn unspent_top_ups(context: BudgetContext<'_>, key: &Key) -> Amount {
    let name = BucketName { budget: context.budget_id, key: key.clone() };
    let Some(window) = context.budget.window.span_at(context.now) else { return 0 };
    let Some(bucket) = context.quota_state.bucket(&name, window.start) else { return 0 };
    let unspent = i128::from(bucket.adjusted).min(balance(&bucket));
    Amount::try_from(unspent).unwrap_or(0)
}

/// The lowest balance of the team's buckets in the budgets that can fund a top-up of `context.budget`. `None` if the
/// team has no such bucket.
fn team_remaining(
    BudgetContext { quota_state, operator, budget: target, now, .. }: BudgetContext<'_>,
) -> Option<Amount> {
    let mut lowest: Option<i128> = None;
    for (id, budget) in quota_state.budgets().filter(|(_, budget)| can_fund(budget, target)) {
        for key in operator.selection.expected_keys(budget) {
            if Owner::of(budget, &key).team.is_none() {
                continue;
            }
            let Some(window) = budget.window.span_at(now) else { continue };
            let name = BucketName { budget: id, key };
            let remaining = match quota_state.bucket_at(&name, window.start, now) {
                Some(bucket) => Some(balance(&bucket)),
                // A bucket without usage has its full capacity.
                None => quota_state.bucket_limit(&name).map(|limit| i128::from(limit.capacity)),
            };
            let Some(remaining) = remaining else { continue };
            lowest = Some(lowest.map_or(remaining, |lowest| lowest.min(remaining)));
        }
    }
    lowest.map(|lowest| Amount::try_from(lowest.max(0)).unwrap_or(Amount::MAX))
}

/// Whether `budget` is an enforced team budget that counts every request of `target`, in the same unit and with the
/// same kind of window.
fn can_fund(budget: &Budget, target: &Budget) -> bool {
    let is_team_level =
        |dimension: &Dimension| matches!(dimension, Dimension::Team | Dimension::Organization);
    let is_rolling = |budget: &Budget| matches!(budget.window, Window::Rolling(_));

    let is_enforced = budget.is_listed() && budget.enforcement != Enforcement::Shadow;
    let is_of_team = budget.per.iter().all(is_team_level);
    // Apart from team and organization, the budget has no condition that the target lacks.
    let covers_target = budget
        .covers
        .matchers
        .iter()
        .all(|matcher| is_team_level(&matcher.dimension) || target.covers.matchers.contains(matcher));
    let is_comparable = budget.unit == target.unit && is_rolling(budget) == is_rolling(target);
    is_enforced && is_of_team && covers_target && is_comparable
}

/// What a bucket has not spent: the free amount plus the amount that is leased to nodes.
fn balance(bucket: &BucketView) -> i128 {
    bucket.free + i128::from(bucket.outstanding)
}
