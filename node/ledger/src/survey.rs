//! Scans the buckets of the current windows for metrics, forecasts and warnings.
//!
//! Reading the quota state delays Raft, so scans read it in chunks. Forecasts use a bucket's *spending history*: the
//! samples that the leader takes of the fullest buckets once a minute (see [`crate::warn`]).

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tollgate_cluster::state::State;
use tollgate_cluster::state::warnings::{BucketWindow, MAX_SAMPLED_BUCKETS};
use tollgate_cluster::wallet::clock;
use tollgate_ratelimit::budget::{BucketName, Budget, BudgetId, Key};
use tollgate_ratelimit::overrides::BucketLimit;
use tollgate_ratelimit::quota_state::BucketView;
use tollgate_ratelimit::spend_history::{Forecast, SpendHistory};
use tollgate_ratelimit::time::{HOUR_MS, Span, Timestamp};
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::window::Window;

use crate::cluster::Cluster;
use crate::erased_names::ErasedNames;

/// The number of buckets read each time the state lock is taken.
const CHUNK_BUCKETS: u32 = 2_000;
/// The maximum number of rate limit buckets per budget that `most_used` returns.
const MAX_RATE_LIMITS_PER_BUDGET: usize = 10;
/// The maximum total number of rate limit buckets that `most_used` returns.
const MAX_RATE_LIMITS: usize = 200;
/// The maximum number of budgets that `unused` returns.
const MAX_UNUSED: usize = 500;

/// The status of one bucket.
#[derive(Clone, Debug)]
pub struct BucketUsage {
    /// The bucket's budget.
    pub budget: Arc<Budget>,
    /// The end of the bucket's window, and the bucket's name.
    pub bucket: BucketWindow,
    /// The bucket's window.
    pub window: Span,
    /// The amount spent. For a rolling window, the amount not yet refilled.
    pub spent: Amount,
    /// The part of `spent` that lost nodes forfeited. It is 0 for a rolling window, which refills that part too.
    pub forfeited: Amount,
    /// The limit. For a rolling window, the burst size.
    pub allowed: Amount,
}

/// The amount that a bucket has lost to forfeits. It is 0 for a rolling bucket, which refills that amount.
pub fn forfeited(budget: &Budget, view: &BucketView) -> Amount {
    match budget.window {
        Window::Rolling(_) => 0,
        Window::Fixed(_) | Window::Lifetime => view.forfeited,
    }
}

impl BucketUsage {
    /// Builds the status from the quota state's view of a bucket.
    pub fn from_view(budget: &Arc<Budget>, view: &BucketView) -> Self {
        let forfeited = forfeited(budget, view);
        let (spent, allowed) = match &budget.window {
            // A rolling bucket refills. `missing` is what it lacks to be full.
            Window::Rolling(_) => (view.missing, view.limit.capacity),
            Window::Fixed(_) | Window::Lifetime => {
                (view.spent, Amount::try_from(view.allowed.max(0)).unwrap_or(Amount::MAX))
            }
        };
        Self {
            budget: Arc::clone(budget),
            bucket: (view.window.end, view.name.clone()),
            window: view.window,
            spent,
            forfeited,
            allowed,
        }
    }

    /// The bucket's key as text for display, with erased names replaced by their pseudonyms.
    pub fn describe(&self, erased: &ErasedNames) -> String {
        let (_, name) = &self.bucket;
        erased.shown_key(&self.budget.per, &name.key, self.window).describe(&self.budget.per)
    }

    /// The spent fraction of the limit, in millionths. A limit of 0 counts as fully spent.
    pub fn spent_millionths(&self) -> u128 {
        (u128::from(self.spent) * 1_000_000).checked_div(self.allowed.into()).unwrap_or(1_000_000)
    }

    /// Whether the bucket is a rate limit. Rate limits are expected to be reached, so they trigger no warnings. A rate
    /// limit has a rolling window, or one that is shorter than an hour.
    pub fn is_rate_limit(&self) -> bool {
        matches!(self.budget.window, Window::Rolling(_)) || self.window.end.since(self.window.start) < HOUR_MS
    }

    /// Whether the bucket gets warnings and a spending history. A session's bucket gets neither, because they would
    /// outlast the session.
    pub(crate) fn is_watched(&self) -> bool {
        // Only a budget per session has an idle timeout.
        !self.is_rate_limit() && self.budget.idle_ms().is_none()
    }

    /// The bucket's spending history: the samples of `spent` that the leader records. It is empty if there are none.
    pub fn burn(&self, cluster: &Cluster) -> SpendHistory {
        cluster
            .with_state(|state| state.history().warnings.spending.get(&self.bucket).cloned())
            .unwrap_or_default()
    }

    /// Forecasts spending from the history that `burn` returned. Returns `None` for a rate limit, and if the history
    /// does not show whether the bucket will last.
    pub fn forecast(&self, cluster: &Cluster, burn: &SpendHistory) -> Option<Forecast> {
        // Below the limit on sampled buckets, no bucket has been left out.
        let samples_all =
            cluster.with_state(|state| state.history().warnings.spending.len() < MAX_SAMPLED_BUCKETS);
        self.forecast_at(clock::stamp(), burn, samples_all)
    }

    /// Forecasts from `history`. If that covers less than an hour, there are two explanations: the bucket is new, or it
    /// was left out of the sampling until recently. `samples_all` rules out the second one.
    fn forecast_at(&self, now: Timestamp, history: &SpendHistory, samples_all: bool) -> Option<Forecast> {
        if self.is_rate_limit() {
            return None;
        }
        let project = |history: &SpendHistory| history.forecast(self.window, (now, self.spent), self.allowed);
        let from_samples = project(history)?;
        let hour_ago = Timestamp(now.0.saturating_sub(HOUR_MS)).max(self.window.start);
        let covers_last_hour = history.points().first().is_some_and(|(at, _)| *at <= hour_ago);
        if covers_last_hour {
            return Some(from_samples);
        }

        // A new bucket has spent everything within the last hour.
        let mut new_history = SpendHistory::default();
        new_history.add(hour_ago, 0);
        let as_new_bucket = project(&new_history)?;
        if samples_all {
            return Some(as_new_bucket);
        }
        // The bucket may be older than its history, so forecast only if both explanations agree on whether it runs out.
        (as_new_bucket.runs_out.is_some() == from_samples.runs_out.is_some()).then_some(from_samples)
    }
}

/// The budgets that are configured, oldest first. They are read in chunks, because a read delays Raft.
pub fn active_budgets(cluster: &Cluster) -> Vec<(BudgetId, Budget)> {
    let mut all: Vec<(BudgetId, Budget)> = Vec::new();
    loop {
        let last = all.last().map_or(BudgetId(0), |(id, _)| *id);
        let count = all.len();
        cluster.with_state(|state| {
            let chunk = state.quota().active_budgets_after(last).take(CHUNK_BUCKETS as usize);
            all.extend(chunk.map(|(id, budget)| (id, budget.clone())));
        });
        if all.len() == count {
            return all;
        }
    }
}

/// An untouched bucket, with an empty key, for each of the newest budgets that are not among the `used` ones.
pub fn unused(cluster: &Cluster, used: &BTreeSet<BudgetId>) -> Vec<BucketUsage> {
    let now = clock::stamp();
    let untouched = |(id, budget): (BudgetId, &Budget)| {
        let window = budget.window.span_at(now)?;
        Some(BucketUsage {
            budget: Arc::new(budget.clone()),
            bucket: (window.end, BucketName { budget: id, key: Key::default() }),
            window,
            spent: 0,
            forfeited: 0,
            allowed: BucketLimit::of(budget).capacity,
        })
    };
    cluster.with_state(|state| {
        let newest_first = state.quota().active_budgets_after(BudgetId(0)).rev();
        newest_first.filter(|(id, _)| !used.contains(id)).filter_map(untouched).take(MAX_UNUSED).collect()
    })
}

/// Visits the buckets of all current windows.
pub fn for_each(cluster: &Cluster, mut visit: impl FnMut(BucketUsage)) {
    // This node's clock may be behind the quota state's.
    let now = cluster.with_state(|state| clock::stamp().max(state.quota().now()));
    let mut next_offset = Some(0);
    while let Some(offset) = next_offset {
        let chunk = cluster.with_state(|state| read_chunk(state, now, offset));
        for view in &chunk.views {
            if let Some(budget) = &chunk.budgets[&view.name.budget] {
                visit(BucketUsage::from_view(budget, view));
            }
        }
        next_offset = chunk.next_offset;
    }
}

/// The buckets that are read while the state is locked once.
struct Chunk {
    views: Vec<BucketView>,
    /// The budget of each bucket in `views`, or `None` if it is no longer configured.
    budgets: BTreeMap<BudgetId, Option<Arc<Budget>>>,
    /// Where the next chunk starts, or `None` after the last one.
    next_offset: Option<u32>,
}

fn read_chunk(state: &State, now: Timestamp, offset: u32) -> Chunk {
    let (mut views, next_offset) =
        state.quota().buckets_at(now, offset..offset.saturating_add(CHUNK_BUCKETS));
    views.retain(|view| view.window.start <= now && now < view.window.end);
    let mut budgets = BTreeMap::new();
    for id in views.iter().map(|view| view.name.budget) {
        budgets.entry(id).or_insert_with(|| state.quota().active_budget(id).cloned().map(Arc::new));
    }
    Chunk { views, budgets, next_offset }
}

/// Visits every bucket and returns those closest to their limit: first the fullest of each budget, then the second
/// fullest, and so on. Rate limits come last, and do not take the place of other buckets.
pub fn most_used(cluster: &Cluster, mut visit: impl FnMut(&BucketUsage)) -> Vec<BucketUsage> {
    let mut budgets: BTreeMap<BudgetId, Vec<BucketUsage>> = BTreeMap::new();
    for_each(cluster, |usage| {
        visit(&usage);
        // Keep each budget's fullest buckets, in descending order.
        let max = if usage.is_rate_limit() { MAX_RATE_LIMITS_PER_BUDGET } else { MAX_SAMPLED_BUCKETS };
        let (_, name) = &usage.bucket;
        let fullest = budgets.entry(name.budget).or_default();
        let rank = fullest.partition_point(|bucket| bucket.spent_millionths() >= usage.spent_millionths());
        fullest.insert(rank, usage);
        fullest.truncate(max);
    });

    // Interleave the budgets by each bucket's rank within its own budget.
    let mut ranked: Vec<_> =
        budgets.into_values().flat_map(|fullest| fullest.into_iter().enumerate()).collect();
    ranked.sort_by_key(|(rank, bucket)| (*rank, Reverse(bucket.spent_millionths())));
    let (rate_limits, others): (Vec<_>, Vec<_>) =
        ranked.into_iter().map(|(_, bucket)| bucket).partition(BucketUsage::is_rate_limit);
    others
        .into_iter()
        .take(MAX_SAMPLED_BUCKETS)
        .chain(rate_limits.into_iter().take(MAX_RATE_LIMITS))
        .collect()
}

#[cfg(test)]
mod tests {
    use tollgate_ratelimit::budget::{BucketName, Enforcement, Key, OnExhausted};
    use tollgate_ratelimit::selector::BudgetSelector;
    use tollgate_ratelimit::time::DAY_MS;
    use tollgate_ratelimit::unit::Unit;

    use super::*;

    #[test]
    fn a_new_bucket_is_forecast_from_its_first_hour() {
        let budget = Arc::new(Budget {
            name: "a/monthly".to_owned(),
            covers: BudgetSelector::default(),
            per: Vec::new(),
            unit: Unit::Requests,
            limit: 1_000,
            window: Window::Lifetime,
            enforcement: Enforcement::Strict,
            on_exhausted: OnExhausted::Refuse,
        });
        let window = Span { start: Timestamp(0), end: Timestamp(30 * DAY_MS) };
        let now = 26 * DAY_MS;
        #[rustfmt::skip]
        let rows = [
            // first sample's age, spent, all buckets are sampled, runs out
            (None,             590, true,  Some(true),  "59 % before the first sample"),
            (Some(30_000),     590, true,  Some(true),  "59 % in 30 s"),
            (Some(30_000),     5,   true,  Some(false), "0.5 % an hour lasts four days"),
            (Some(2 * DAY_MS), 590, true,  Some(false), "nothing since a burst long ago"),
            (None,             590, false, None,        "it may have taken a minute or 26 days"),
            (None,             5,   false, Some(false), "it lasts either way"),
        ];
        for (age_ms, spent, samples_all, want, why) in rows {
            let bucket = (window.end, BucketName { budget: BudgetId(1), key: Key::default() });
            let usage = BucketUsage {
                budget: Arc::clone(&budget),
                bucket,
                window,
                spent,
                forfeited: 0,
                allowed: 1_000,
            };
            let mut burn = SpendHistory::default();
            if let Some(age_ms) = age_ms {
                burn.add(Timestamp(now - age_ms), spent);
            }
            let forecast = usage.forecast_at(Timestamp(now), &burn, samples_all);
            assert_eq!(forecast.map(|forecast| forecast.runs_out.is_some()), want, "{why}");
        }
    }
}
