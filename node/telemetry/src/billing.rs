//! Reports where the ledger or a budget may differ from the provider's bill.

use tollgate_crds::ResourceName;
use tollgate_ratelimit::unit::Amount;

use super::metrics::{OVERRUN, UNKNOWN_USAGE, UNPRICED};
use super::seen_names::{Seen, SeenNames};

/// Records usage of a model that has no price.
pub fn record_unpriced(backend: &ResourceName, model: &str) {
    static LOGGED: SeenNames = SeenNames::new();
    ::metrics::counter!(UNPRICED).increment(1);
    if LOGGED.insert(backend, model) == Seen::FirstTime {
        tracing::warn!(%backend, model, "no price is known for this model: the ledger records its tokens but no cost; add it to a PriceList");
    }
}

/// Records a usage field or a service tier that the gateway cannot price.
pub fn record_unknown_usage(backend: &ResourceName, field: &str) {
    static LOGGED: SeenNames = SeenNames::new();
    let seen = LOGGED.insert(backend, field);
    let label = if seen == Seen::OverLimit { "_other" } else { field };
    ::metrics::counter!(UNKNOWN_USAGE, "backend" => backend.to_string(), "field" => label.to_owned())
        .increment(1);
    if seen == Seen::FirstTime {
        tracing::warn!(%backend, field, "the backend reported a usage field or service tier that has no known price: the provider's bill may be higher than the ledger");
    }
}

/// Records that a request was charged `excess` more than it had reserved.
pub fn record_overrun(budget: &str, excess: Amount) {
    ::metrics::counter!(OVERRUN, "budget" => budget.to_owned()).increment(excess);
}
