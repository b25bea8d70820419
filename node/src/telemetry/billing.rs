//! Reports where the ledger or a budget may differ from the provider's bill.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use tollgate_crds::ResourceName;
use tollgate_ratelimit::unit::Amount;

use super::metrics::{OVERRUN, UNKNOWN_USAGE, UNPRICED};

/// The max number of model and usage field names to log. Clients and backends choose these names, so a limit is needed.
const MAX_NAMES: usize = 1_000;

/// The names that were logged so far.
struct Logged(Mutex<BTreeSet<String>>);

impl Logged {
    /// Returns whether the name is new, or `None` if there is no room for it.
    fn insert(&self, backend: &ResourceName, name: &str) -> Option<bool> {
        let (key, mut names) =
            (format!("{backend} {name}"), self.0.lock().unwrap_or_else(PoisonError::into_inner));
        (names.len() < MAX_NAMES || names.contains(&key)).then(|| names.insert(key))
    }
}

/// Records usage of a model that has no price.
pub(crate) fn record_unpriced(backend: &ResourceName, model: &str) {
    static LOGGED: Logged = Logged(Mutex::new(BTreeSet::new()));
    ::metrics::counter!(UNPRICED).increment(1);
    if LOGGED.insert(backend, model) == Some(true) {
        tracing::warn!(%backend, model, "no price is known for this model: the ledger records its tokens but no cost; add it to a PriceList");
    }
}

/// Records a usage field or a service tier that the gateway cannot price.
pub(crate) fn record_unknown_usage(backend: &ResourceName, field: &str) {
    static LOGGED: Logged = Logged(Mutex::new(BTreeSet::new()));
    let is_new = LOGGED.insert(backend, field);
    let label = if is_new.is_some() { field } else { "_other" };
    ::metrics::counter!(UNKNOWN_USAGE, "backend" => backend.to_string(), "field" => label.to_owned())
        .increment(1);
    if is_new == Some(true) {
        tracing::warn!(%backend, field, "the backend reported a usage field or service tier that has no known price: the provider's bill may be higher than the ledger");
    }
}

/// Records that a request was charged `excess` more than it had reserved.
pub(crate) fn record_overrun(budget: &str, excess: Amount) {
    ::metrics::counter!(OVERRUN, "budget" => budget.to_owned()).increment(excess);
}
