//! Spreads one worker's requests over several HTTP clients (shards). Upstreams limit concurrent HTTP/2 streams per
//! connection, and an extra request would wait for a response to end. It uses another shard instead, which has its own
//! connection.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::HttpClient;

/// Concurrent streams that every upstream should allow on one connection (RFC 9113, section 6.5.2).
const MOST_STREAMS: usize = 100;
/// When all shards are full, the least busy one is used.
const MOST_LANES: usize = 16;

/// A set of HTTP clients. HTTP/1.1 needs only one, because it uses a connection per request.
pub(crate) struct Lanes {
    lanes: Vec<Lane>,
}

/// One HTTP client and its number of in-flight requests.
struct Lane {
    client: HttpClient,
    running: Arc<AtomicUsize>,
}

/// Counts a request against a connection's stream limit. Hold it until the response body ends.
pub struct Place {
    running: Arc<AtomicUsize>,
}

impl Lanes {
    /// Creates several shards if HTTP/2 is possible, and otherwise one.
    pub(super) fn new(h2: MayH2, build: impl Fn() -> HttpClient) -> Self {
        let count = match h2 {
            MayH2::Yes => MOST_LANES,
            MayH2::No => 1,
        };
        let lane = || Lane { client: build(), running: Arc::default() };
        Self { lanes: (0..count).map(|_| lane()).collect() }
    }

    /// Returns the first shard with capacity, or else the least busy one.
    pub(crate) fn take(&self) -> (&HttpClient, Place) {
        let running = |lane: &&Lane| lane.running.load(Ordering::Relaxed);
        let free = self.lanes.iter().find(|lane| running(lane) < MOST_STREAMS);
        let lane =
            free.or_else(|| self.lanes.iter().min_by_key(running)).expect("there is at least one shard");
        lane.running.fetch_add(1, Ordering::Relaxed);
        (&lane.client, Place { running: Arc::clone(&lane.running) })
    }
}

/// Whether an upstream may use HTTP/2.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MayH2 {
    Yes,
    No,
}

impl Drop for Place {
    fn drop(&mut self) {
        self.running.fetch_sub(1, Ordering::Relaxed);
    }
}
