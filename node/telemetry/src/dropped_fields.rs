//! Counts the request fields that are dropped when a request is translated into a dialect that has no equivalent.

use tollgate_api::dropped::Dropped;
use tollgate_crds::ResourceName;

use super::metrics::DROPPED_FIELDS;
use super::seen_names::{Seen, SeenNames};

/// Records the fields that `backend` did not get in a request that it served.
pub fn record(backend: &ResourceName, dropped: &Dropped) {
    static SEEN: SeenNames = SeenNames::new();
    for field in dropped.names() {
        let label = if SEEN.insert(backend, field) == Seen::OverLimit { "_other" } else { field };
        ::metrics::counter!(DROPPED_FIELDS, "backend" => backend.to_string(), "field" => label.to_owned())
            .increment(1);
    }
}
