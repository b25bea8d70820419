//! Counts a request under a small limit, by spending one request from this node's global wallet.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tollgate_ratelimit::budget::{BucketName, Budget};
use tollgate_ratelimit::journal::Intent;
use tollgate_ratelimit::wallet::{RefusalReason, Terms};
use tollgate_ratelimit::{RowKey, Usage};

use super::MAX_HOME_WAIT;
use crate::clock;
use crate::raft::replica::Replica;
use crate::run::Wallets;
use crate::transport::{Handlers, Method, Refusal};
use crate::wallet::{NodeWallet, metric_names};

/// What a node sends to a home.
#[derive(Serialize, Deserialize)]
pub(super) struct CountRequest {
    pub(super) bucket: BucketName,
    /// The journal needs a row for each reservation. The caller records the request, so nothing is added to it here.
    pub(super) row: RowKey,
    pub(super) max_wait: Duration,
}

/// What a home has decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CountResponse {
    /// The request may start.
    Counted,
    /// The limit is used up.
    Exhausted {
        /// The time until it has refilled a request.
        until_ms: u64,
    },
    /// Others hold the rest of the limit, and have not returned it in time.
    Contended,
}

/// The server side of [`Method::Count`].
#[derive(Clone)]
pub(crate) struct CountService {
    replica: Replica,
    /// Empty while the node is starting.
    wallets: Arc<OnceLock<Weak<Wallets>>>,
}

impl CountService {
    pub(crate) fn serve(replica: Replica, handlers: &mut Handlers) -> Self {
        let service = Self { replica, wallets: Arc::default() };
        handlers.unary_with(Method::Count, service.clone(), |service, _caller, message| async move {
            let request = postcard::from_bytes(&message).map_err(Refusal::failed)?;
            let response = service.count(request).await?;
            metrics::counter!(metric_names::COUNTED).increment(u64::from(response == CountResponse::Counted));
            postcard::to_vec(&response).map(Bytes::from).map_err(Refusal::failed)
        });
        service
    }

    pub(crate) fn set_wallets(&self, wallets: &Arc<Wallets>) {
        _ = self.wallets.set(Arc::downgrade(wallets));
    }

    pub(super) async fn count(
        &self,
        CountRequest { bucket, row, max_wait }: CountRequest,
    ) -> Result<CountResponse, Refusal> {
        let wallets = self.wallets.get().and_then(Weak::upgrade);
        let wallets = wallets.filter(|wallets| !wallets.is_failing_open());
        let wallets = wallets.ok_or_else(|| Refusal::busy("this node does not count requests now"))?;
        let wallet = wallets.global().ok_or_else(|| Refusal::busy("this node has not reached the leader"))?;
        let budget = self.budget_of(&bucket).ok_or_else(|| Refusal::failed("the budget is unknown"))?;
        let local_bucket = wallet.local_bucket(&bucket, &Terms::of(&budget));
        let local_bucket = local_bucket.map_err(|_full| Refusal::busy("this node has too many buckets"))?;
        wallets.homes().host(&local_bucket);

        let intent = Intent { key: Arc::new(row), usage: Usage::default(), cost_nano_usd: 0, prices: 0 };
        match wallet.spend_one(local_bucket, intent, max_wait.min(MAX_HOME_WAIT)).await {
            Ok(()) => Ok(CountResponse::Counted),
            Err(RefusalReason::Exhausted { until_ms, .. }) => Ok(CountResponse::Exhausted { until_ms }),
            Err(RefusalReason::Contended { .. } | RefusalReason::NeedsLease) => Ok(CountResponse::Contended),
            // The wait has ended between two batches.
            Err(RefusalReason::Unreachable) if is_healthy(wallet) => Ok(CountResponse::Contended),
            Err(
                reason @ (RefusalReason::TooLarge { .. }
                | RefusalReason::NoBucket { .. }
                | RefusalReason::Unreachable
                | RefusalReason::Draining
                | RefusalReason::QueueFull { .. }
                | RefusalReason::Backlog),
            ) => Err(Refusal::failed(reason)),
        }
    }

    /// A bucket's budget, with the bucket's own limit.
    fn budget_of(&self, bucket: &BucketName) -> Option<Budget> {
        self.replica.with_state(|state| {
            let mut budget = state.quota().budget_by_id(bucket.budget)?.clone();
            state.quota().bucket_limit(bucket)?.apply_to(&mut budget);
            Some(budget)
        })
    }
}

fn is_healthy(wallet: &NodeWallet) -> bool {
    wallet.failure().is_none()
        && wallet.leases().is_valid(clock::now())
        && wallet.pending_for() < MAX_HOME_WAIT
}
