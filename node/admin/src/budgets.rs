//! Budget status: the amounts spent, leased and remaining, and the reset time. Any node can serve this endpoint.

use std::collections::BTreeMap;

use tollgate_admin_types::budgets::{BucketStatus, BudgetList, BudgetStatus};
use tollgate_cluster::member::Member;
use tollgate_cluster::wallet::clock;
use tollgate_config::budgets::wait_until_reconciled;
use tollgate_ledger::erased_names::ErasedNames;
use tollgate_ledger::survey::{self, forfeited};
use tollgate_ratelimit::budget::{BucketName, Budget, BudgetId};
use tollgate_ratelimit::overrides::BucketLimit;
use tollgate_ratelimit::quota_state::BucketView;
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::window::Window;

use super::admin_request::AdminRequest;
use super::listing::{Listing, Page};
use super::missing_regions;
use super::reply::{Json, JsonResult};
use super::selection::Selection;

/// The maximum number of buckets listed per budget.
const MAX_BUCKETS: usize = 1_000;

/// Buckets visited per read of the replicated state. A read blocks writes, and this limit keeps each read under a
/// millisecond.
const BUCKETS_PER_READ: u32 = 2_000;

/// A budget in the response, with its buckets of the current window that the caller has selected.
struct ListedBudget<'a> {
    id: BudgetId,
    budget: &'a Budget,
    buckets: Vec<BucketView>,
    /// What an unused bucket holds. It is reported as the balance if `buckets` is empty.
    capacity: u64,
}

/// Handles `/v1/budgets`.
pub(super) async fn list(AdminRequest { admin, principal, uri, .. }: AdminRequest) -> JsonResult<BudgetList> {
    // Without a `limit`, all budgets are on one page.
    let listing = Listing::parse(uri.query(), usize::MAX)?;
    // Let the quota state catch up with the configuration, so that a budget that was just applied is listed.
    wait_until_reconciled(&admin.gateway.config, &admin.gateway.member).await;

    let replica = admin.gateway.member.node.replica();
    let mut budgets = survey::active_budgets(&admin.gateway.history.cluster);
    budgets.retain(|(_, budget)| listing.matches_search(|| budget.name.clone()));
    let now = replica.with_state(|state| clock::stamp().max(state.quota().now()));
    let mut buckets_by_budget = current_buckets(&admin.gateway.member, now);

    // A team admin or member has a scope, and sees only the buckets in it.
    let is_filtered = principal.scope().is_some() || !listing.filters.is_empty();
    let selection = is_filtered.then(|| Selection::new(&admin, &principal, listing.filters.clone()));
    let mut listed = Vec::new();
    for (id, budget) in &budgets {
        let mut buckets = buckets_by_budget.remove(id).unwrap_or_default();
        let mut capacity = BucketLimit::of(budget).capacity;
        if let Some(selection) = &selection {
            buckets.retain(|bucket| selection.has_bucket(budget, &bucket.name.key));
            if buckets.is_empty() {
                // Without usage, a budget is listed only if the selection would have a bucket in it.
                let Some(smallest) = smallest_capacity(&admin.gateway.member, selection, *id, budget) else {
                    continue;
                };
                capacity = smallest;
            }
        }
        listed.push(ListedBudget { id: *id, budget, buckets, capacity });
    }

    let erased = ErasedNames::read(&admin.gateway.history.cluster);
    let Page { entries, next } = listing.page(&listed, |entry| entry.id)?;
    let page = entries.iter().map(|entry| {
        let reserved =
            replica.with_state(|state| state.quota().reserved(entry.id).cloned().unwrap_or_default());
        budget_status(entry, &erased, reserved, now)
    });
    let missing_regions = missing_regions::in_replica(&admin.gateway.member);
    Ok(Json(BudgetList { budgets: page.collect(), total: listed.len(), next, missing_regions }))
}

/// The smallest capacity of the buckets that the selected callers would use in a budget, or `None` if they would use
/// none.
fn smallest_capacity(member: &Member, selection: &Selection, id: BudgetId, budget: &Budget) -> Option<u64> {
    let names = selection.expected_keys(budget).into_iter().map(|key| BucketName { budget: id, key });
    member
        .node
        .replica()
        .with_state(|state| names.filter_map(|name| Some(state.quota().bucket_limit(&name)?.capacity)).min())
}

/// Reads the buckets of the current window, by budget.
pub(super) fn current_buckets(member: &Member, now: Timestamp) -> BTreeMap<BudgetId, Vec<BucketView>> {
    let mut buckets: BTreeMap<BudgetId, Vec<BucketView>> = BTreeMap::new();
    let mut next = Some(0_u32);
    while let Some(index) = next {
        let range = index..index.saturating_add(BUCKETS_PER_READ);
        let (page, next_index) =
            member.node.replica().with_state(|state| state.quota().buckets_at(now, range));
        for bucket in page {
            // Nodes lease from the next window in advance, and return the leases of the last one after it has ended.
            if bucket.window.start <= now && now < bucket.window.end {
                buckets.entry(bucket.name.budget).or_default().push(bucket);
            }
        }
        next = next_index;
    }
    buckets
}

/// Summarizes a budget. `remaining` and `left_for` describe the bucket with the lowest balance. `reserved` has each
/// region's reserve.
fn budget_status(
    listed: &ListedBudget<'_>,
    erased: &ErasedNames,
    reserved: BTreeMap<String, u64>,
    now: Timestamp,
) -> BudgetStatus {
    let ListedBudget { budget, capacity, .. } = *listed;
    let buckets = &listed.buckets;
    let lowest = buckets.iter().min_by_key(|bucket| remaining(bucket));
    let least_free = buckets.iter().map(|bucket| bucket.free).min();
    let is_rolling = matches!(budget.window, Window::Rolling(_));
    // When the emptiest bucket is full again. An unused rolling budget is full already.
    let full_at = match (lowest, &budget.window) {
        (Some(bucket), _) => Some(bucket.full_at),
        (None, Window::Rolling(_)) => Some(now),
        (None, window) => window.span_at(now).map(|span| span.end),
    };
    let per: Vec<String> = budget.per.iter().map(ToString::to_string).collect();
    // A rolling bucket refills, so only the amount that has not been refilled yet counts as spent.
    let spent = buckets.iter().map(|bucket| if is_rolling { bucket.missing } else { bucket.spent });
    let held = buckets.iter().map(|bucket| bucket.outstanding).fold(0, u64::saturating_add);

    // In the API, `held` is leased to nodes, `left` is free to be leased, and `remaining` is free plus leased.
    // `whole_ms` is when the bucket is full again.
    BudgetStatus {
        reserved,
        name: budget.name.clone(),
        unit: budget.unit.clone().into(),
        limit: budget.limit,
        enforcement: budget.enforcement.into(),
        on_exhausted: budget.on_exhausted.into(),
        counts: budget.unit.name().to_owned(),
        spent: Some(spent.fold(0, u64::saturating_add)),
        forfeited: Some(buckets.iter().map(|bucket| forfeited(budget, bucket)).fold(0, u64::saturating_add)),
        held: Some(held),
        left: Some(i64::try_from(least_free.unwrap_or(capacity.into())).unwrap_or(i64::MAX)),
        remaining: Some(lowest.map_or(i64::try_from(capacity).unwrap_or(i64::MAX), remaining)),
        adjusted: buckets.iter().map(|bucket| bucket.adjusted).fold(0, i64::saturating_add),
        left_for: lowest
            .filter(|_| !per.is_empty())
            .map(|bucket| bucket_status(budget, bucket, erased).r#for),
        divided_by: per,
        whole_ms: full_at.and_then(finite_ms),
        buckets: shown(buckets).into_iter().map(|bucket| bucket_status(budget, bucket, erased)).collect(),
        omitted_buckets: buckets.len().saturating_sub(MAX_BUCKETS),
    }
}

/// All buckets, or those with the lowest balances if there are too many.
fn shown(buckets: &[BucketView]) -> Vec<&BucketView> {
    let mut shown: Vec<&BucketView> = buckets.iter().collect();
    if shown.len() > MAX_BUCKETS {
        shown.select_nth_unstable_by_key(MAX_BUCKETS, |bucket| remaining(bucket));
        shown.truncate(MAX_BUCKETS);
        shown.sort_by_key(|bucket| remaining(bucket));
    }
    shown
}

fn bucket_status(budget: &Budget, bucket: &BucketView, erased: &ErasedNames) -> BucketStatus {
    let key = erased.shown_key(&budget.per, &bucket.name.key, bucket.window);
    BucketStatus {
        key: key.0.to_string(),
        r#for: key.describe(&budget.per),
        from_ms: bucket.window.start.0,
        until_ms: bucket.window.end.0,
        whole_ms: finite_ms(bucket.full_at),
        limit: Some(bucket.limit.limit),
        allowed: i64::try_from(bucket.allowed).unwrap_or(i64::MAX),
        spent: bucket.spent,
        leased: bucket.outstanding,
        left: i64::try_from(bucket.free).unwrap_or(i64::MAX),
        remaining: Some(remaining(bucket)),
        forfeited: bucket.forfeited,
        adjusted: bucket.adjusted,
    }
}

/// The amount that is not spent yet, whether it is free or leased to nodes. The API's `left` is only the free part.
fn remaining(bucket: &BucketView) -> i64 {
    i64::try_from(bucket.free + i128::from(bucket.outstanding)).unwrap_or(i64::MAX)
}

/// Returns `None` for `Timestamp::NEVER`.
fn finite_ms(at: Timestamp) -> Option<u64> {
    (at < Timestamp::NEVER).then_some(at.0)
}
