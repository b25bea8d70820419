//! Scans the buckets of the current windows for metrics, forecasts and warnings.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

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

/// The forfeited amount that a bucket still lacks. A rolling bucket has none, because it refills.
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

    /// Whom the bucket is for, as views show it.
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

    /// Forecasts from the history `burn` if that covers the last hour. A shorter history normally means that the bucket
    /// is new, because sampling starts soon after its first request. That is certain only with `samples_all`, which
    /// says that no bucket is left out of the sampling.
    fn forecast_at(&self, now: Timestamp, burn: &SpendHistory, samples_all: bool) -> Option<Forecast> {
        let project = |history: &SpendHistory| history.forecast(self.window, (now, self.spent), self.allowed);
        if self.is_rate_limit() {
            return None;
        }
        let sampled = project(burn)?;
        let hour_ago = Timestamp(now.0.saturating_sub(HOUR_MS)).max(self.window.start);
        if burn.points().first().is_some_and(|(at, _)| *at <= hour_ago) {
            return Some(sampled);
        }
        // The history is shorter than an hour. Forecast again as if everything had been spent in the last hour.
        let mut last_hour = SpendHistory::default();
        last_hour.add(hour_ago, 0);
        let recent = project(&last_hour)?;
        if samples_all {
            return Some(recent);
        }
        // The bucket may be older than its history, so forecast only if both assumptions agree on whether it runs out.
        (recent.runs_out.is_some() == sampled.runs_out.is_some()).then_some(sampled)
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
    let mut next = Some(0);
    while let Some(offset) = next {
        let (views, budgets) = cluster.with_state(|state| {
            let (mut views, next_offset) =
                state.quota().buckets_at(now, offset..offset.saturating_add(CHUNK_BUCKETS));
            next = next_offset;
            views.retain(|view| view.window.start <= now && now < view.window.end);
            let mut budgets = BTreeMap::new();
            for id in views.iter().map(|view| view.name.budget) {
                budgets.entry(id).or_insert_with(|| state.quota().active_budget(id).cloned().map(Arc::new));
            }
            (views, budgets)
        });
        for view in &views {
            if let Some(budget) = &budgets[&view.name.budget] {
                visit(BucketUsage::from_view(budget, view));
            }
        }
    }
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
        let kept = budgets.entry(name.budget).or_default();
        kept.insert(
            kept.partition_point(|bucket| bucket.spent_millionths() >= usage.spent_millionths()),
            usage,
        );
        kept.truncate(max);
    });
    let mut all: Vec<_> = budgets.into_values().flat_map(|kept| kept.into_iter().enumerate()).collect();
    all.sort_by_key(|(rank, bucket)| (*rank, Reverse(bucket.spent_millionths())));
    // `quotas` are the buckets that are not rate limits.
    let (rates, quotas): (Vec<_>, Vec<_>) =
        all.into_iter().map(|(_, bucket)| bucket).partition(BucketUsage::is_rate_limit);
    quotas.into_iter().take(MAX_SAMPLED_BUCKETS).chain(rates.into_iter().take(MAX_RATE_LIMITS)).collect()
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
