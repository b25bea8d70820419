//! Spreads one worker's requests over several HTTP clients (shards). Upstreams limit concurrent HTTP/2 streams per
//! connection, and a request over that limit would wait for a response to end. Such a request uses another shard
//! instead, which has its own connection.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use hyper_util::client::legacy::Builder;

use super::HttpClient;
use super::connect::{Connector, TransportConfig};

/// Concurrent streams that every upstream should allow on one connection (RFC 9113, section 6.5.2).
const MAX_STREAMS: usize = 100;
/// The max number of shards. When all are full, the least busy one is used.
const MAX_SHARDS: usize = 16;

/// A set of HTTP clients. HTTP/1.1 needs only one, because it uses a connection per request.
pub(crate) struct ShardedClient {
    shards: Vec<Shard>,
    /// Opens a connection for each request.
    pub(crate) unpooled: HttpClient,
    pub(crate) connector: Connector,
    /// Whether the connections use HTTP/2. `None` if the server decides.
    pub(crate) is_http_2: Option<bool>,
}

/// One HTTP client and its number of in-flight requests.
struct Shard {
    client: HttpClient,
    in_flight: Arc<AtomicUsize>,
}

/// Counts a request against a connection's stream limit. Hold it until the response body ends.
pub struct StreamPermit {
    in_flight: Arc<AtomicUsize>,
}

impl ShardedClient {
    /// Creates several shards if HTTP/2 is possible, and otherwise one.
    pub(super) fn new(transport: &TransportConfig, connector: &Connector, builder: &Builder) -> Self {
        let count = if transport.may_h2() { MAX_SHARDS } else { 1 };
        let shard = || Shard { client: builder.build(connector.clone()), in_flight: Arc::default() };
        let is_http_2 = if transport.may_h2() && !transport.h2 { None } else { Some(transport.h2) };
        let unpooled = builder.clone().pool_max_idle_per_host(0).build(connector.clone());
        Self {
            shards: (0..count).map(|_| shard()).collect(),
            unpooled,
            connector: connector.clone(),
            is_http_2,
        }
    }

    /// Returns the first shard with capacity, or else the least busy one.
    pub(crate) fn acquire(&self) -> (&HttpClient, StreamPermit) {
        let in_flight = |shard: &&Shard| shard.in_flight.load(Ordering::Relaxed);
        let free = self.shards.iter().find(|shard| in_flight(shard) < MAX_STREAMS);
        let shard =
            free.or_else(|| self.shards.iter().min_by_key(in_flight)).expect("there is at least one shard");
        shard.in_flight.fetch_add(1, Ordering::Relaxed);
        (&shard.client, StreamPermit { in_flight: Arc::clone(&shard.in_flight) })
    }
}

impl Drop for StreamPermit {
    fn drop(&mut self) {
        self.in_flight.fetch_sub(1, Ordering::Relaxed);
    }
}
