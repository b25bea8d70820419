//! Scans the buckets of the current windows for metrics, forecasts and warnings.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use tollgate_cluster::state::warnings::BucketWindow;
use tollgate_cluster::wallet::clock;
use tollgate_ratelimit::budget::{Budget, BudgetId};
use tollgate_ratelimit::ledger::BucketView;
use tollgate_ratelimit::spend_history::{Forecast, SpendHistory};
use tollgate_ratelimit::time::{HOUR_MS, Span, Timestamp};
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::window::Window;

use crate::cluster::Cluster;

/// The number of buckets read each time the state lock is taken.
const CHUNK_BUCKETS: u32 = 2_000;
/// The maximum number of buckets per budget that `most_used` returns.
const MAX_PER_BUDGET: usize = 10;
/// The maximum total number of buckets that `most_used` returns.
const MAX_BUCKETS: usize = 200;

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
    /// The limit. For a rolling window, the burst size.
    pub allowed: Amount,
}

impl BucketUsage {
    /// Builds the status from the ledger's view of a bucket.
    pub fn from_view(budget: &Arc<Budget>, view: &BucketView) -> Self {
        let (spent, allowed) = match &budget.window {
            Window::Rolling(rolling) => (view.missing, rolling.burst),
            Window::Fixed(_) | Window::Lifetime => {
                (view.spent, Amount::try_from(view.allowed.max(0)).unwrap_or(Amount::MAX))
            }
        };
        Self {
            budget: Arc::clone(budget),
            bucket: (view.window.end, view.name.clone()),
            window: view.window,
            spent,
            allowed,
        }
    }

    /// The spent share of the limit, in millionths.
    pub fn spent_millionths(&self) -> u128 {
        (u128::from(self.spent) * 1_000_000).checked_div(self.allowed.into()).unwrap_or(1_000_000)
    }

    /// Whether the bucket is a rate limit. Rate limits are expected to be reached, so they trigger no warnings.
    pub fn is_rate_limit(&self) -> bool {
        matches!(self.budget.window, Window::Rolling(_)) || self.window.end.since(self.window.start) < HOUR_MS
    }

    /// The sampled spending history.
    pub fn burn(&self, cluster: &Cluster) -> SpendHistory {
        cluster
            .with_state(|state| state.history().warnings.spending.get(&self.bucket).cloned())
            .unwrap_or_default()
    }

    /// Forecasts spending from the history that `burn` returned. Returns `None` for a rate limit.
    pub fn forecast(&self, burn: &SpendHistory) -> Option<Forecast> {
        burn.forecast(self.window, (clock::stamp(), self.spent), self.allowed)
            .filter(|_| !self.is_rate_limit())
    }
}

/// Visits every bucket and returns those closest to their limit: first the fullest of each budget, then the second
/// fullest, and so on.
pub fn most_used(cluster: &Cluster, mut visit: impl FnMut(&BucketUsage)) -> Vec<BucketUsage> {
    let (now, mut budgets): (Timestamp, BTreeMap<BudgetId, _>) = cluster.with_state(|state| {
        let active = state.quota().budgets().filter(|(_, budget)| !budget.is_retired());
        (
            clock::stamp().max(state.quota().now()),
            active.map(|(id, budget)| (id, (Arc::new(budget.clone()), Vec::<BucketUsage>::new()))).collect(),
        )
    });
    let mut next = Some(0);
    while let Some(offset) = next {
        let (views, next_offset) = cluster
            .with_state(|state| state.quota().buckets_at(now, offset..offset.saturating_add(CHUNK_BUCKETS)));
        next = next_offset;
        for view in views.iter().filter(|view| view.window.start <= now && now < view.window.end) {
            let Some((budget, kept)) = budgets.get_mut(&view.name.budget) else { continue };
            let usage = BucketUsage::from_view(budget, view);
            visit(&usage);
            kept.insert(
                kept.partition_point(|bucket| bucket.spent_millionths() >= usage.spent_millionths()),
                usage,
            );
            kept.truncate(MAX_PER_BUDGET);
        }
    }
    let mut all: Vec<_> = budgets.into_values().flat_map(|(_, kept)| kept.into_iter().enumerate()).collect();
    all.sort_by_key(|(rank, bucket)| (*rank, Reverse(bucket.spent_millionths())));
    all.into_iter().take(MAX_BUCKETS).map(|(_, bucket)| bucket).collect()
}
