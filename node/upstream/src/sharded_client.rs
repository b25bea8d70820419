//! Spreads one worker's requests over several HTTP clients (shards). Upstreams limit concurrent HTTP/2 streams per
//! connection, and a request over that limit would wait for a response to end. Such a request uses another shard
//! instead, which has its own connection.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use hyper_util::client::legacy::{Builder, Client};
use hyper_util::rt::{TokioExecutor, TokioTimer};

use super::body::BodyReader;
use super::connect::{Connector, TransportConfig};

/// Concurrent streams that every upstream should allow on one connection (RFC 9113, section 6.5.2).
const MAX_STREAMS: usize = 100;
/// The max number of shards. When all are full, the least busy one is used.
const MAX_SHARDS: usize = 16;

/// How long an idle connection is kept for the next request; below what common load balancers allow (60 s).
const IDLE_TIMEOUT: Duration = Duration::from_secs(50);
/// Max idle connections per address. Others are closed when their response ends.
const MAX_IDLE_PER_HOST: usize = 1_024;

/// An active HTTP/2 connection is pinged after this much inactivity, and closed if the ping times out.
const PING_INTERVAL: Duration = Duration::from_secs(30);
const PING_TIMEOUT: Duration = Duration::from_secs(20);
/// The HTTP/2 flow control window of one response, which bounds the memory that a slow client can occupy.
const STREAM_WINDOW_BYTES: u32 = 1024 * 1024;
/// The HTTP/2 flow control window of a connection. It is large for two reasons:
///
/// - It exceeds all stream windows together, so that slow clients cannot stall the others.
/// - Token streams consist of small DATA frames. The `h2` crate counts each unread one as up to 256 bytes, and closes
///   the connection when they exceed half of this window (`DataFrameBudget`).
const CONNECTION_WINDOW_BYTES: u32 = 256 * 1024 * 1024;

/// One client per worker, so that a connection stays on the thread of the requests that use it.
pub(crate) type WorkerClients = Arc<[ShardedClient]>;

/// A hyper client, which keeps a pool of connections.
type HttpClient = Client<Connector, BodyReader>;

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

/// Builds a client with these connection settings for each worker.
pub(crate) fn build_clients(config: &TransportConfig, workers: usize) -> Result<WorkerClients, String> {
    let connector = Connector::new(config)?;
    let mut builder = Client::builder(TokioExecutor::new());
    builder.pool_timer(TokioTimer::new());
    builder.timer(TokioTimer::new());
    builder.pool_idle_timeout(IDLE_TIMEOUT);
    builder.pool_max_idle_per_host(MAX_IDLE_PER_HOST);
    builder.http2_only(config.h2);
    builder.http2_initial_stream_window_size(STREAM_WINDOW_BYTES);
    builder.http2_initial_connection_window_size(CONNECTION_WINDOW_BYTES);
    builder.http2_keep_alive_interval(PING_INTERVAL);
    builder.http2_keep_alive_timeout(PING_TIMEOUT);
    Ok((0..workers.max(1)).map(|_| ShardedClient::new(config, &connector, &builder)).collect())
}

impl ShardedClient {
    /// Creates several shards if HTTP/2 is possible, and otherwise one.
    fn new(transport: &TransportConfig, connector: &Connector, builder: &Builder) -> Self {
        let count = if transport.may_h2() { MAX_SHARDS } else { 1 };
        let shard = || Shard { client: builder.build(connector.clone()), in_flight: Arc::default() };
        let is_http_2 = if transport.negotiates_protocol() { None } else { Some(transport.h2) };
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
