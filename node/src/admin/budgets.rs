//! Budgets as they stand: what was spent, what nodes hold, what is left and when it is whole again. Any node answers.

use std::collections::BTreeMap;

use http::StatusCode;
use serde_json::{Value, json};
use tollgate_cluster::wallet::clock;
use tollgate_ratelimit::budget::Budget;
use tollgate_ratelimit::ledger::BucketView;
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::window::Window;

use super::Answer;
use super::answers::value;
use crate::member::Member;

/// So many buckets of a budget are listed.
const MOST_BUCKETS: usize = 1_000;

/// So many buckets are looked at while nothing is written: less than a millisecond.
const MOST_AT_ONCE: u32 = 2_000;

/// Answers `/v1/budgets`.
pub(super) fn answer(member: &Member) -> Answer {
    let replica = member.node.replica();
    // What nobody wants any more is remembered, and nothing that an operator has.
    let (now, budgets) = replica.look(|state| {
        let ledger = state.quota();
        let wanted = ledger.budgets().filter(|(_, budget)| !budget.is_away());
        let wanted: Vec<_> = wanted.map(|(id, budget)| (id, budget.clone())).collect();
        (clock::stamp().max(ledger.now()), wanted)
    });
    let mut buckets: BTreeMap<_, Vec<BucketView>> = BTreeMap::new();
    let mut next = Some(0_u32);
    while let Some(place) = next {
        let places = place..place.saturating_add(MOST_AT_ONCE);
        let (seen, then) = replica.look(|state| state.quota().buckets_at(now, places));
        for bucket in seen {
            buckets.entry(bucket.name.budget).or_default().push(bucket);
        }
        next = then;
    }
    let all = budgets.iter().map(|(id, budget)| {
        let mut shown = one(budget, &buckets.remove(id).unwrap_or_default(), now);
        shown["reserved"] =
            json!(replica.look(|state| state.quota().reserved(*id).cloned().unwrap_or_default()));
        shown
    });
    value(StatusCode::OK, &json!({"budgets": all.collect::<Vec<_>>()}))
}

/// What is `left` is that of the bucket that has least, `left_for` says which.
fn one(budget: &Budget, buckets: &[BucketView], now: Timestamp) -> Value {
    let current = || buckets.iter().filter(|bucket| bucket.window.start <= now && now < bucket.window.end);
    let scarcest = current().min_by_key(|bucket| bucket.free);
    let (most, is_rolling) = match &budget.window {
        Window::Rolling(rolling) => (rolling.burst, true),
        Window::Fixed(_) | Window::Lifetime => (budget.limit, false),
    };
    let whole = match (scarcest, &budget.window) {
        (Some(bucket), _) => Some(bucket.whole),
        (None, Window::Rolling(_)) => Some(now),
        (None, window) => window.span_at(now).map(|span| span.end),
    };
    let per: Vec<String> = budget.per.iter().map(ToString::to_string).collect();
    let spent = current().map(|bucket| if is_rolling { bucket.missing } else { bucket.spent });
    json!({
        "name": budget.name,
        "unit": budget.unit,
        "limit": budget.limit,
        "enforcement": budget.enforcement,
        "on_exhausted": budget.on_exhausted,
        "counts": budget.unit.name(),
        "divided_by": per,
        "spent": spent.fold(0, u64::saturating_add),
        "held": current().map(|bucket| bucket.outstanding).fold(0, u64::saturating_add),
        "left": i64::try_from(scarcest.map_or(i128::from(most), |bucket| bucket.free)).unwrap_or(i64::MAX),
        "adjusted": current().map(|bucket| bucket.adjusted).fold(0, i64::saturating_add),
        "left_for": scarcest.filter(|_| !per.is_empty()).map(|bucket| bucket.name.key.describe(&budget.per)),
        "whole_ms": whole.and_then(known),
        "buckets": buckets.iter().take(MOST_BUCKETS).map(|bucket| listed(budget, bucket)).collect::<Vec<_>>(),
    })
}

fn listed(budget: &Budget, bucket: &BucketView) -> Value {
    json!({
        "key": bucket.name.key.0,
        "for": bucket.name.key.describe(&budget.per),
        "from_ms": bucket.window.start.0,
        "until_ms": bucket.window.end.0,
        "whole_ms": known(bucket.whole),
        "allowed": i64::try_from(bucket.allowed).unwrap_or(i64::MAX),
        "spent": bucket.spent,
        "leased": bucket.outstanding,
        "left": i64::try_from(bucket.free).unwrap_or(i64::MAX),
        "forfeited": bucket.forfeited,
        "adjusted": bucket.adjusted,
    })
}

/// None for never.
fn known(at: Timestamp) -> Option<u64> {
    (at < Timestamp::NEVER).then_some(at.0)
}
