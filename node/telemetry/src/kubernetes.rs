//! Metrics of the Kubernetes controller. A hung API server causes no errors, so the age of its last event is the signal
//! to watch.

use std::collections::BTreeMap;

use metrics::{Counter, Gauge};

/// The controller's metrics. They change only on the node that watches the API server.
pub struct KubernetesMetrics {
    pub kinds: BTreeMap<&'static str, KindMetrics>,
    /// 1 while this node watches the API server.
    pub watching: Gauge,
    /// Batches of changes that were written to the cluster store.
    pub proposals_written: Counter,
    pub proposals_failed: Counter,
    pub status_written: Counter,
    pub status_failed: Counter,
}

/// The metrics of one resource kind.
pub struct KindMetrics {
    /// Seconds since the API server last sent an event, a bookmark or response headers for this kind.
    pub event_age_s: Gauge,
    /// Full list requests that were started.
    pub lists: Counter,
    /// Watches whose resource version had expired.
    pub expired: Counter,
    pub errors: Counter,
}
