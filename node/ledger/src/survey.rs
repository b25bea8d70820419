//! Scans the buckets of the current windows for metrics, forecasts and warnings.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use tollgate_cluster::state::warnings::Watched;
use tollgate_cluster::wallet::clock;
use tollgate_ratelimit::budget::{Budget, BudgetId};
use tollgate_ratelimit::burn::{Burn, Forecast};
use tollgate_ratelimit::ledger::BucketView;
use tollgate_ratelimit::time::{HOUR_MS, Span, Timestamp};
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::window::Window;

use crate::cluster::Cluster;

/// The number of buckets read per hold of the state lock.
const PIECE: u32 = 2_000;
/// The maximum number of buckets per budget that `most_used` returns.
const MOST_OF_ONE: usize = 10;
/// The maximum total number of buckets that `most_used` returns.
const MOST: usize = 200;

/// The status of one bucket.
#[derive(Clone, Debug)]
pub struct Standing {
    /// The bucket's budget.
    pub budget: Arc<Budget>,
    /// The end of the bucket's window, and the bucket's name.
    pub bucket: Watched,
    /// The bucket's window.
    pub window: Span,
    /// The amount spent. For a rolling window, the amount not yet refilled.
    pub spent: Amount,
    /// The limit. For a rolling window, the burst size.
    pub allowed: Amount,
}

impl Standing {
    /// Builds the status from the ledger's view of a bucket.
    pub fn of(budget: &Arc<Budget>, view: &BucketView) -> Self {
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
    pub fn millionths(&self) -> u128 {
        (u128::from(self.spent) * 1_000_000).checked_div(self.allowed.into()).unwrap_or(1_000_000)
    }

    /// Whether the bucket is a rate limit. Rate limits are expected to be reached, so they trigger no warnings.
    pub fn is_rate(&self) -> bool {
        matches!(self.budget.window, Window::Rolling(_)) || self.window.end.since(self.window.start) < HOUR_MS
    }

    /// The sampled spending history.
    pub fn burn(&self, cluster: &Cluster) -> Burn {
        cluster.look(|state| state.history().warnings.burns.get(&self.bucket).cloned()).unwrap_or_default()
    }

    /// Forecasts spending from `burn`. Returns `None` for a rate limit.
    pub fn forecast(&self, burn: &Burn) -> Option<Forecast> {
        burn.forecast(self.window, (clock::stamp(), self.spent), self.allowed).filter(|_| !self.is_rate())
    }
}

/// Visits every bucket and returns those closest to their limit: first the fullest of each budget, then the second
/// fullest, and so on.
pub fn scarcest(cluster: &Cluster, mut visit: impl FnMut(&Standing)) -> Vec<Standing> {
    let (now, mut budgets): (Timestamp, BTreeMap<BudgetId, _>) = cluster.look(|state| {
        let wanted = state.quota().budgets().filter(|(_, budget)| !budget.is_away());
        (
            clock::stamp().max(state.quota().now()),
            wanted.map(|(id, budget)| (id, (Arc::new(budget.clone()), Vec::<Standing>::new()))).collect(),
        )
    });
    let mut next = Some(0);
    while let Some(place) = next {
        let (views, then) =
            cluster.look(|state| state.quota().buckets_at(now, place..place.saturating_add(PIECE)));
        next = then;
        for view in views.iter().filter(|view| view.window.start <= now && now < view.window.end) {
            let Some((budget, kept)) = budgets.get_mut(&view.name.budget) else { continue };
            let standing = Standing::of(budget, view);
            visit(&standing);
            kept.insert(kept.partition_point(|one| one.millionths() >= standing.millionths()), standing);
            kept.truncate(MOST_OF_ONE);
        }
    }
    let mut all: Vec<_> = budgets.into_values().flat_map(|(_, kept)| kept.into_iter().enumerate()).collect();
    all.sort_by_key(|(rank, one)| (*rank, Reverse(one.millionths())));
    all.into_iter().take(MOST).map(|(_, one)| one).collect()
}
