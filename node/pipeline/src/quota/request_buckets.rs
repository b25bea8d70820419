//! The budgets that cover a request. A `RequestBucket` pairs one of them with the local bucket that pays for the
//! request.

use std::ops::Deref;
use std::sync::Arc;

use http::HeaderMap;
use parking_lot::Mutex;
use tollgate_cluster::member::Member;
use tollgate_cluster::wallet::NodeWallet;
use tollgate_crds::CompiledBudget;
use tollgate_ratelimit::time::NodeTime;
use tollgate_ratelimit::unit::{Amount, Unit};
use tollgate_ratelimit::wallet::LocalBucket;

use super::budget_headers::BudgetHeaders;
use super::budget_status::{BudgetStatus, CachedBudgetStatus, budget_status};
use super::remaining::Remaining;
use super::reporting::Scarcest;

/// A budget that covers a request, and the local bucket of the request's bucket.
#[derive(Clone)]
pub struct RequestBucket {
    /// If the bucket has an override, this is a copy with its limit.
    pub budget: Arc<CompiledBudget>,
    pub(crate) local_bucket: Arc<LocalBucket>,
    pub(super) cache: Arc<BucketCache>,
    /// Set if the bucket covers only these models that are named inside the request. It then pays only for their work.
    pub(crate) other_models: Option<Arc<Vec<String>>>,
}

/// The latest reads of a bucket.
#[derive(Default)]
pub(super) struct BucketCache {
    pub(super) balance: Mutex<Option<CachedBalance>>,
    pub(super) budget_status: Mutex<Option<CachedBudgetStatus>>,
    headers: Mutex<BudgetHeaders>,
}

/// A cached read of a bucket's unleased amount. It is stale once this node's lease differs from `leased`.
pub(super) struct CachedBalance {
    pub(super) at: NodeTime,
    pub(super) leased: Amount,
    pub(super) unleased: Remaining,
}

/// The buckets of all budgets that cover a request. Requests with the same account share one instance.
#[derive(Default)]
pub(crate) struct RequestBuckets {
    all: Box<[RequestBucket]>,
    /// The local buckets of `all`, in the form that reservations hold.
    local_buckets: Arc<[Arc<LocalBucket>]>,
    /// The wallet that owns the local buckets and records the request. `None` only in tests.
    wallet: Option<NodeWallet>,
    /// Caches which of these budgets are closest to exhaustion.
    pub(super) scarcest: Mutex<Option<Scarcest>>,
}

impl RequestBucket {
    /// Writes Tollgate's own budget headers.
    pub(crate) fn write_headers(&self, budget_status: BudgetStatus, headers: &mut HeaderMap) {
        let budget = &self.budget.budget;
        let mut cached = self.cache.headers.lock();
        cached.write(&budget.name, &budget.unit, budget_status, headers);
    }
}

impl RequestBuckets {
    pub(crate) const fn wallet(&self) -> &NodeWallet {
        self.wallet.as_ref().expect("buckets have a wallet outside tests")
    }

    pub(crate) fn local_buckets(&self) -> &Arc<[Arc<LocalBucket>]> {
        &self.local_buckets
    }

    /// The limit and spend of one of these buckets.
    pub(crate) fn budget_status(&self, member: &Member, bucket: &RequestBucket) -> BudgetStatus {
        budget_status(member, bucket, || member.wallet.is_global(self.wallet()))
    }

    /// Returns the buckets without those of cost budgets.
    pub(super) fn without_cost(self: Arc<Self>) -> Arc<Self> {
        let counts_cost = |bucket: &RequestBucket| bucket.budget.budget.unit == Unit::Cost;
        if !self.all.iter().any(counts_cost) {
            return self;
        }
        Arc::new(Self::new(
            self.all.iter().filter(|bucket| !counts_cost(bucket)).cloned(),
            self.wallet.clone(),
        ))
    }

    /// Returns the buckets without the one at `index`.
    pub(crate) fn without(&self, index: usize) -> Self {
        self.only((0..self.len()).filter(|other| *other != index))
    }

    /// Returns the buckets at these indexes.
    pub(crate) fn only(&self, indexes: impl Iterator<Item = usize>) -> Self {
        Self::new(indexes.map(|index| self.all[index].clone()), self.wallet.clone())
    }

    pub(super) fn new(buckets: impl IntoIterator<Item = RequestBucket>, wallet: Option<NodeWallet>) -> Self {
        let all: Box<[RequestBucket]> = buckets.into_iter().collect();
        let local_buckets = all.iter().map(|bucket| Arc::clone(&bucket.local_bucket)).collect();
        Self { all, local_buckets, wallet, scarcest: Mutex::default() }
    }
}

/// Adds the buckets that were `found` for a model inside the request. One that covers the request's own model already
/// pays for all of the request.
pub(super) fn add_for_other_model(buckets: &mut Vec<RequestBucket>, found: Vec<RequestBucket>, model: &str) {
    for bucket in found {
        match buckets.iter_mut().find(|known| known.local_bucket.name() == bucket.local_bucket.name()) {
            Some(RequestBucket { other_models: Some(models), .. }) => {
                Arc::make_mut(models).push(model.to_owned());
            }
            Some(_) => {}
            None => {
                buckets
                    .push(RequestBucket { other_models: Some(Arc::new(vec![model.to_owned()])), ..bucket });
            }
        }
    }
}

impl Deref for RequestBuckets {
    type Target = [RequestBucket];

    fn deref(&self) -> &[RequestBucket] {
        &self.all
    }
}
