//! Counts requests to models without a price, and logs each such model once. The ledger records their cost as 0 USD.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use tollgate_crds::ResourceName;

use super::metrics::UNPRICED;

/// The max number of models to log, because clients can send any model name.
const MAX_LOGGED_MODELS: usize = 1_000;

static LOGGED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// Records a request that was settled without a price.
pub(crate) fn record(backend: &ResourceName, model: &str) {
    ::metrics::counter!(UNPRICED).increment(1);
    let mut logged = LOGGED.lock().unwrap_or_else(PoisonError::into_inner);
    if logged.len() < MAX_LOGGED_MODELS && logged.insert(format!("{backend} {model}")) {
        drop(logged);
        tracing::warn!(%backend, model, "no price is known for this model: the ledger records its tokens but no cost; add it to a PriceList");
    }
}
