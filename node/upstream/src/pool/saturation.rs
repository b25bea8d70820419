//! Estimates a pool's *headroom*: how many more requests its model servers can take before they are saturated. The
//! thresholds are the defaults of llm-d, an inference scheduler for Kubernetes.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::server_metrics::ServerMetrics;
use super::{EndpointLoad, Pool, Scrape};

/// A server is saturated at this queue depth, or at this use of its KV cache.
const MAX_WAITING: f64 = 5.0;
const MAX_CACHE_USED: f64 = 0.8;
/// Metrics that are older than this are ignored.
const MAX_AGE: Duration = Duration::from_secs(5);

/// Reads the load of a pool's current endpoints.
#[derive(Clone)]
pub struct PoolGauge(pub(super) Arc<Pool>);

impl PoolGauge {
    /// How many more requests the pool can take. `None` if no endpoint has recent metrics. Calling this keeps the
    /// scraper running.
    ///
    /// `admitted` is the number of requests that the caller has let through, and that have not ended. Those that are not
    /// at an endpoint yet already take room.
    pub fn headroom(&self, admitted: u64) -> Option<u64> {
        let Self(pool) = self;
        pool.requests.fetch_add(1, Ordering::Relaxed);
        let loads = pool.loads.lock();
        let in_flight: u64 =
            loads.values().map(|load| u64::from(load.in_flight.load(Ordering::Relaxed))).sum();
        let unsent = admitted.saturating_sub(in_flight);
        let room = loads.values().filter_map(|load| load.headroom()).reduce(u64::saturating_add)?;
        Some(room.saturating_sub(unsent))
    }
}

impl EndpointLoad {
    fn headroom(&self) -> Option<u64> {
        let Scrape { metrics, in_flight, at } = *self.last_scrape.lock();
        let sent_since = f64::from(self.in_flight.load(Ordering::Relaxed)) - f64::from(in_flight);
        (at?.elapsed() < MAX_AGE).then(|| headroom(metrics, sent_since))
    }
}

/// How many more requests one server can take. `sent_since` is the change in requests in flight since the scrape.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the cast saturates")]
fn headroom(ServerMetrics { waiting, running, cache_used }: ServerMetrics, sent_since: f64) -> u64 {
    let room = if cache_used >= MAX_CACHE_USED && running > 0.0 {
        0.0
    } else if waiting > 0.0 {
        MAX_WAITING - waiting
    } else {
        // A server without a queue may have many free slots, so let its load double before the next scrape.
        MAX_WAITING.max(running)
    };
    (room - sent_since) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_or_a_full_cache_leaves_no_headroom() {
        #[rustfmt::skip]
        let rows = [
            // waiting running cache sent  room why
            (0.0,      0.0,    0.0,  0.0,  5,   "idle"),
            (0.0,      40.0,   0.5,  10.0, 30,  "no queue yet"),
            (3.0,      4.0,    0.5,  1.0,  1,   "a short queue"),
            (7.0,      4.0,    0.5,  0.0,  0,   "a long one"),
            (7.0,      4.0,    0.5,  -4.0, 2,   "requests have ended since"),
            (0.0,      4.0,    0.8,  0.0,  0,   "a full cache"),
            (0.0,      0.0,    0.9,  0.0,  5,   "a cache that only holds old prompts"),
        ];
        for (waiting, running, cache_used, sent, room, why) in rows {
            assert_eq!(headroom(ServerMetrics { waiting, running, cache_used }, sent), room, "{why}");
        }
    }
}
