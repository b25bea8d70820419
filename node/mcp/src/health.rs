//! What a node remembers about servers that were slow or have failed. [`crate::gather`] waits less for a slow
//! server, and *probes* a failed one: it repeats the request in the background until the server responds. A
//! *principal* is a client's identity at one server.

use std::time::Duration;

use hashbrown::HashSet;
use parking_lot::Mutex;
use tokio::sync::broadcast;

use super::cache::Cache;

/// How long a skipped server is probed, and remembered as slow.
pub(crate) const PROBE_PERIOD: Duration = Duration::from_mins(10);
/// The max number of probes on one node.
pub(crate) const MAX_PROBES: usize = 1_000;

pub(crate) struct Health {
    /// The servers whose last query timed out, by `Link::health_key`.
    pub(super) slow: Cache<String, ()>,
    /// The principals whose server is being probed. A principal is specific to one server.
    pub(super) probed: Mutex<HashSet<String>>,
    /// Announces each principal whose probe has succeeded, so that its listeners can tell their clients.
    pub(super) recovered: broadcast::Sender<String>,
}

impl Health {
    pub(super) fn new() -> Self {
        Self {
            slow: Cache::new(PROBE_PERIOD),
            probed: Mutex::default(),
            recovered: broadcast::Sender::new(MAX_PROBES),
        }
    }
}
