//! Metrics of the Kubernetes controller. A hung API server causes no errors, so the age of its last event is the signal
//! to watch.

use std::collections::BTreeMap;

use metrics::{Counter, Gauge};

/// The controller's metrics. They change only on a watcher.
pub(crate) struct KubernetesMetrics {
    pub(crate) kinds: BTreeMap<&'static str, KindMetrics>,
    /// 1 while this node watches the API server.
    pub(crate) watching: Gauge,
    /// Batches of changes that were written to the cluster store.
    pub(crate) proposals_written: Counter,
    pub(crate) proposals_failed: Counter,
    pub(crate) status_written: Counter,
    pub(crate) status_failed: Counter,
}

/// The metrics of one resource kind.
pub(crate) struct KindMetrics {
    /// Seconds since the API server last sent an event, a bookmark or response headers for this kind.
    pub(crate) event_age_s: Gauge,
    /// Full list requests that were started.
    pub(crate) lists: Counter,
    /// Watches whose resource version had expired.
    pub(crate) expired: Counter,
    pub(crate) errors: Counter,
}
