//! Limits the top-ups that a team admin may give. A top-up raises a bucket's limit for the current window. A team admin
//! may give one only to somebody else in the team, and only up to what the team's own budget has left.

use tollgate_admin_types::error::ApiError;
use tollgate_identity::person;
use tollgate_ratelimit::budget::{BucketName, Budget, Enforcement, Key};
use tollgate_ratelimit::money::format_usd;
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
    let own_name = principal.grant.user.as_deref().map(person::full_consumer_name);
    let consumer_user =
        consumer.as_deref().and_then(|name| snapshot.consumers.by_name(name)?.user.as_deref());
    if principal.is_user(user.as_deref())
        || principal.is_user(consumer_user)
        || (consumer.is_some() && consumer == own_name)
    {
        return Err(ApiError::forbidden("you cannot raise your own limit; ask an admin"));
    }

    let Some(remaining) = team_remaining(context) else {
        let unit = budget.unit.name();
        return Err(ApiError::forbidden(format!(
            "your team has no enforced budget of {unit} to give from; ask an admin"
        )));
    };
    let name = BucketName { budget: context.budget_id, key: key.clone() };
    let bucket =
        budget.window.span_at(context.now).and_then(|window| context.quota_state.bucket(&name, window.start));
    // Earlier top-ups that the bucket has not spent yet still count against the team's balance. They are the net
    // adjustments, but at most the bucket's own balance (free plus leased).
    let promised = bucket
        .map_or(0, |bucket| i128::from(bucket.adjusted).min(bucket.free + i128::from(bucket.outstanding)));
    let remaining = remaining.saturating_sub(Amount::try_from(promised).unwrap_or(0));
    if amount > remaining {
        let remaining = if budget.unit == Unit::Cost { format_usd(remaining) } else { remaining.to_string() };
        return Err(ApiError::forbidden(format!(
            "you cannot give more than your team has left: {remaining}"
        )));
    }
    Ok(())
}

/// The lowest balance of the team's budgets that count every request of `context.budget`.
fn team_remaining(
    BudgetContext { quota_state, operator, budget: target, now, .. }: BudgetContext<'_>,
) -> Option<Amount> {
    // A budget qualifies if it is enforced, is divided at most by team and organization, has no other condition that
    // the target lacks, and has the target's unit and kind of window.
    let is_rolling = |budget: &Budget| matches!(budget.window, Window::Rolling(_));
    let budgets = quota_state.budgets().filter(|(_, budget)| {
        let covers_target = budget.covers.matchers.iter().all(|matcher| {
            matches!(matcher.dimension, Dimension::Team | Dimension::Organization)
                || target.covers.matchers.contains(matcher)
        });
        let is_enforced = budget.is_listed() && budget.enforcement != Enforcement::Shadow;
        let is_of_team =
            budget.per.iter().all(|one| matches!(one, Dimension::Team | Dimension::Organization));
        is_enforced
            && is_of_team
            && covers_target
            && budget.unit == target.unit
            && is_rolling(budget) == is_rolling(target)
    });

    let balances = budgets.flat_map(|(id, budget)| {
        let keys = operator.selection.expected_keys(budget).into_iter();
        keys.filter(|key| Owner::of(budget, key).team.is_some()).filter_map(move |key| {
            // A bucket's balance is what is free plus what is leased. A bucket without usage has its full capacity.
            let name = BucketName { budget: id, key };
            Some(match quota_state.bucket_at(&name, budget.window.span_at(now)?.start, now) {
                Some(bucket) => bucket.free + i128::from(bucket.outstanding),
                None => quota_state.bucket_limit(&name)?.capacity.into(),
            })
        })
    });
    balances.min().map(|balance| Amount::try_from(balance.max(0)).unwrap_or(Amount::MAX))
}
