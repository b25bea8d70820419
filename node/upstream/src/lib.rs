//! Runtime state of the configured backends: connection pools, health and credentials. This state survives
//! configuration changes, so a reload does not drop connections.
//!
//! ```text
//! snapshot.backends ── resolve ──▶ Upstream { endpoints: [ Endpoint { base, client, monitor } ] }
//! ```
//!
//! An *endpoint* is one address of a backend. A backend is a *pool* if its endpoints are model servers that are chosen
//! by their load, either by this node or by an external *endpoint picker*. That is unrelated to connection pools, which
//! the code calls `transports` or `clients`.
//!
//! Each endpoint has a *monitor*, which holds its health. The rules for that are in `tollgate_routing`.

mod auth;
pub mod aws;
mod backend_health;
pub mod body;
mod capabilities;
mod checks;
pub mod connect;
pub mod credentials;
mod exchange;
pub mod ext_auth;
mod fetch;
pub mod keys;
pub mod monitor;
mod oidc;
pub mod outbound;
pub mod pauses;
mod pool;
pub mod redact;
pub mod rejected_hints;
mod renewal;
pub mod response;
pub mod retry;
pub mod selection;
pub mod send;
mod sharded_client;
pub mod store;
mod tls;
pub mod token_limits;
pub mod tokens;

use std::borrow::Cow;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use hashbrown::HashMap;
use http::uri::{Authority, PathAndQuery, Scheme};
use http::{HeaderValue, Uri};
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tollgate_api::exchange::ApiSupport;
use tollgate_crds::{self as crds, Backend, Distance, LoadBalancing, Locality, ResourceName, Snapshot};
use tollgate_runtime::workers;

use auth::{AuthCache, BackendAuth};
use body::BodyReader;
use capabilities::Capabilities;
use connect::{Connector, TransportConfig};
use monitor::Monitor;
use pool::{PoolHandle, Pools};
use send::Learned;
use sharded_client::ShardedClient;

pub use capabilities::StreamingSupport;
pub use exchange::exchange_token;
pub use fetch::{SendOnceError, download, send_once, send_once_over};
pub use pool::PoolGauge;
pub use sharded_client::StreamPermit;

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

/// How long a backend is treated as chat-only. The full OpenAI API is then tried again, in case the server was
/// upgraded.
const CHAT_ONLY_MS: u64 = 10 * 60 * 1_000;

/// A pool of connections to one address.
type HttpClient = Client<Connector, BodyReader>;

/// One client per worker, so that a connection stays on the thread of the requests that use it.
type PerWorker = Arc<[ShardedClient]>;

/// The connection pools, health and credentials of all backends on this node.
pub struct Upstreams {
    workers: usize,
    transports: Mutex<HashMap<TransportConfig, PerWorker>>,
    monitors: Monitors,
    auth_cache: Mutex<AuthCache>,
    capabilities: Mutex<HashMap<ResourceName, Arc<Capabilities>>>,
    pools: Pools,
    /// The tasks of the active health checks.
    probers: Mutex<JoinSet<()>>,
    locality: Locality,
    /// Runs background credential refreshes.
    runtime: Handle,
}

/// Returns the number of serving nodes.
pub type NodeCounter = Arc<dyn Fn() -> u64 + Send + Sync>;

/// Monitors, keyed by backend name and address. The keys are the same on all nodes.
pub type Monitors = Arc<Mutex<HashMap<String, Arc<Monitor>>>>;

/// The runtime state of one backend.
pub struct Upstream {
    name: Arc<str>,
    endpoints: Vec<Endpoint>,
    /// Set if endpoints are selected by their servers' metrics or by an endpoint picker.
    pool: Option<PoolHandle>,
    /// Counts the choices, so that equal endpoints take turns.
    turn: AtomicU64,
    /// The transport for addresses that the endpoint picker returns but this node does not know.
    picker_transport: Option<(Scheme, PerWorker)>,
    /// The credentials for this backend.
    pub auth: BackendAuth,
    /// The capabilities learned from its responses.
    pub capabilities: Arc<Capabilities>,
    /// Until this time, the backend is assumed to support only the chat completions part of the OpenAI API.
    chat_only_until_ms: AtomicU64,
}

/// One address of a backend.
#[derive(Clone)]
pub struct Endpoint {
    /// The name of the backend, for logs.
    backend: Arc<str>,
    scheme: Scheme,
    authority: Authority,
    /// The value of `Host`, which hyper would otherwise format for every request.
    host: HeaderValue,
    clients: PerWorker,
    /// Clients that use only HTTP/1.1. They are set if the server may choose HTTP/2 for `clients`.
    http1_clients: Option<PerWorker>,
    /// Whether the backend must see the client's `Host` header.
    needs_client_host: bool,
    /// Whether the endpoint is in this node's zone, in its region, or elsewhere.
    distance: Distance,
    /// The endpoint's health.
    pub monitor: Arc<Monitor>,
    learned: Arc<Learned>,
}

/// A configured backend that cannot be used.
#[derive(Debug)]
pub struct UnusableBackend {
    /// The backend's name.
    pub backend: ResourceName,
    /// The cause, for operators.
    pub reason: String,
}

impl Upstreams {
    /// Creates an empty set for a node at `locality`. Background tasks run on `runtime`.
    pub fn new(workers: usize, runtime: Handle, locality: Locality, node_count: NodeCounter) -> Self {
        Self {
            workers,
            transports: Mutex::default(),
            monitors: Monitors::default(),
            auth_cache: Mutex::default(),
            capabilities: Mutex::default(),
            pools: Pools::new(runtime.clone(), node_count),
            probers: Mutex::default(),
            locality,
            runtime,
        }
    }

    /// Returns a shared handle to all current and future monitors.
    pub fn monitors(&self) -> Monitors {
        Arc::clone(&self.monitors)
    }

    /// Resolves every backend of a snapshot. Unused state is dropped, and requests in flight continue.
    pub fn resolve(
        &self,
        snapshot: &Snapshot,
    ) -> (HashMap<ResourceName, Arc<Upstream>>, Vec<UnusableBackend>) {
        let mut transports = self.transports.lock().unwrap_or_else(PoisonError::into_inner);
        let mut monitors = self.monitors.lock().unwrap_or_else(PoisonError::into_inner);
        let mut auth_cache = self.auth_cache.lock().unwrap_or_else(PoisonError::into_inner);
        // The caches are emptied, and refilled with only the entries that the new configuration uses.
        let previous_auth = std::mem::take(&mut *auth_cache);
        let mut capabilities = self.capabilities.lock().unwrap_or_else(PoisonError::into_inner);
        let previous_capabilities = std::mem::take(&mut *capabilities);

        let mut retained =
            Retained { workers: self.workers, transports: HashMap::new(), monitors: HashMap::new() };
        let mut resolved = HashMap::new();
        let mut unusable = Vec::new();
        for backend in &*snapshot.backends {
            let upstream =
                build_upstream(backend, &transports, &monitors, &mut retained).and_then(|mut upstream| {
                    for (endpoint, locality) in upstream.endpoints.iter_mut().zip(&backend.localities) {
                        endpoint.distance = self.locality.distance(locality);
                    }
                    let auth = auth_cache.for_backend(backend, &previous_auth, &self.runtime)?;
                    let addresses: Vec<String> =
                        upstream.endpoints.iter().map(|endpoint| endpoint.authority.to_string()).collect();
                    let pool = self.pools.for_backend(backend, &addresses)?;
                    let capabilities = previous_capabilities.get(&backend.name).cloned().unwrap_or_default();
                    Ok(Upstream { pool, auth, capabilities, ..upstream })
                });
            match upstream {
                Ok(upstream) => {
                    capabilities.insert(backend.name.clone(), Arc::clone(&upstream.capabilities));
                    resolved.insert(backend.name.clone(), Arc::new(upstream));
                }
                Err(reason) => unusable.push(UnusableBackend { backend: backend.name.clone(), reason }),
            }
        }

        self.pools.retain(&snapshot.backends);
        let probers = checks::start(snapshot, &resolved, &self.runtime);
        *self.probers.lock().unwrap_or_else(PoisonError::into_inner) = probers;
        *transports = retained.transports;
        *monitors = retained.monitors;
        (resolved, unusable)
    }
}

/// The connection pools and monitors that the new configuration uses. All others are dropped.
struct Retained {
    workers: usize,
    transports: HashMap<TransportConfig, PerWorker>,
    monitors: HashMap<String, Arc<Monitor>>,
}

/// Builds a backend's endpoints. It reuses the existing `transports` and `monitors`, and adds those that it uses to
/// `retained`. The caller fills in the pool, the credentials and the capabilities.
fn build_upstream(
    backend: &Backend,
    transports: &HashMap<TransportConfig, PerWorker>,
    monitors: &HashMap<String, Arc<Monitor>>,
    retained: &mut Retained,
) -> Result<Upstream, String> {
    let mut endpoints = Vec::with_capacity(backend.endpoints.len());
    let backend_name: Arc<str> = backend.name.to_string().into();
    let scheme = if backend.tls.is_some() { Scheme::HTTPS } else { Scheme::HTTP };
    // Returns the HTTP clients for these settings, which are built only if none exist yet.
    let mut clients_for = |config: TransportConfig| {
        let clients = match retained.transports.get(&config).or_else(|| transports.get(&config)) {
            Some(clients) => Arc::clone(clients),
            None => build_clients(&config, retained.workers)?,
        };
        retained.transports.insert(config, Arc::clone(&clients));
        Ok::<_, String>(clients)
    };
    let picker_transport = match &backend.load_balancing {
        LoadBalancing::External(_) => {
            Some((scheme.clone(), clients_for(TransportConfig::for_any_host(backend))?))
        }
        LoadBalancing::RoundRobin | LoadBalancing::ByLoad => None,
    };
    // Other clients omit the port 443 from the `Host` header. A pool keeps it, because its addresses are compared with
    // those from an endpoint picker, which always have a port.
    let omits_default_port = backend.load_balancing == LoadBalancing::RoundRobin && backend.tls.is_some();
    for endpoint in &backend.endpoints {
        let config = TransportConfig::for_endpoint(backend, endpoint);
        let server_chooses = !config.h2 && config.may_h2();
        let http1_clients = server_chooses.then(|| clients_for(config.clone().http1_only())).transpose()?;
        let clients = clients_for(config)?;
        let name = format!("{} {endpoint}", backend.name);
        let authority = authority(endpoint, omits_default_port.then_some(443))?;
        let known = retained.monitors.get(&name).or_else(|| monitors.get(&name)).cloned();
        let monitor = known.unwrap_or_else(|| Monitor::new(&name));
        retained.monitors.insert(name, Arc::clone(&monitor));
        let endpoint = Endpoint::new(&backend_name, scheme.clone(), authority, clients);
        let needs_client_host = backend.needs_client_host;
        endpoints.push(Endpoint { http1_clients, needs_client_host, monitor, ..endpoint });
    }
    Ok(Upstream {
        name: backend_name,
        endpoints,
        pool: None,
        turn: AtomicU64::new(0),
        picker_transport,
        auth: BackendAuth::default(),
        capabilities: Arc::default(),
        chat_only_until_ms: AtomicU64::new(0),
    })
}

fn build_clients(config: &TransportConfig, count: usize) -> Result<PerWorker, String> {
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
    Ok((0..count.max(1)).map(|_| ShardedClient::new(config, &connector, &builder)).collect())
}

/// The value of `Host` and `:authority`. Omits `default_port`, as other clients do.
fn authority(endpoint: &crds::Endpoint, default_port: Option<u16>) -> Result<Authority, String> {
    let text = match endpoint {
        crds::Endpoint::Host { host, port } => {
            let host = if host.contains(':') { format!("[{host}]") } else { host.clone() };
            if Some(*port) == default_port { host } else { format!("{host}:{port}") }
        }
        crds::Endpoint::Unix { .. } => "localhost".to_owned(),
    };
    Authority::try_from(text.as_str()).map_err(|error| format!("invalid address {text}: {error}"))
}

impl Upstream {
    /// Whether the backend is a pool of model servers, whose endpoint selection depends on the request body.
    pub fn is_pool(&self) -> bool {
        self.pool.is_some()
    }

    /// The load of the backend, if it is a pool.
    pub fn pool_gauge(&self) -> Option<PoolGauge> {
        self.pool.as_ref().map(pool::PoolHandle::gauge)
    }

    /// Returns the endpoint at an address from the endpoint picker, which may know of a new pod before this node does.
    /// `selection` calls this for each address that the picker returns.
    fn endpoint_at(&self, address: &str) -> Option<Cow<'_, Endpoint>> {
        if let Some(known) = self.endpoints.iter().find(|known| known.authority == address) {
            return Some(Cow::Borrowed(known));
        }
        let (scheme, clients) = self.picker_transport.clone()?;
        let authority = Authority::try_from(address).ok().filter(|address| address.port().is_some())?;
        Some(Cow::Owned(Endpoint::new(&self.name, scheme, authority, clients)))
    }

    /// The distance to the nearest endpoint.
    pub fn distance(&self) -> Distance {
        self.endpoints.iter().map(|endpoint| endpoint.distance).min().unwrap_or_default()
    }

    /// How much of the OpenAI API the backend is known to support.
    pub fn api_support(&self, now_ms: u64) -> ApiSupport {
        let chat_only = self.chat_only_until_ms.load(Ordering::Relaxed) > now_ms;
        if chat_only { ApiSupport::ChatOnly } else { ApiSupport::Responses }
    }

    /// Records that the backend rejected a request but accepted it as a chat completion.
    pub fn mark_chat_only(&self, now_ms: u64) {
        self.chat_only_until_ms.store(now_ms + CHAT_ONLY_MS, Ordering::Relaxed);
    }
}

impl Endpoint {
    fn new(backend: &Arc<str>, scheme: Scheme, authority: Authority, clients: PerWorker) -> Self {
        let default_port = if scheme == Scheme::HTTPS { 443 } else { 80 };
        let host =
            if authority.port_u16() == Some(default_port) { authority.host() } else { authority.as_str() };
        Self {
            monitor: Monitor::new(authority.as_str()),
            backend: Arc::clone(backend),
            host: HeaderValue::from_str(host).expect("an authority is a valid header value"),
            scheme,
            authority,
            clients,
            http1_clients: None,
            needs_client_host: false,
            distance: Distance::Far,
            learned: Arc::default(),
        }
    }

    /// The host and port, as sent in requests.
    pub fn address(&self) -> &str {
        self.authority.as_str()
    }

    /// The name of the endpoint's backend.
    pub const fn backend(&self) -> &Arc<str> {
        &self.backend
    }

    /// Returns this worker's HTTP client for a request with these headers.
    fn client(&self, headers: &http::HeaderMap) -> &ShardedClient {
        let is_grpc = || {
            let content_type = headers.get(http::header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
            content_type.and_then(|text| text.split(['+', ';']).next()) == Some("application/grpc")
        };
        // Only HTTP/1.1 can switch protocols, or carry a host that is not the endpoint's. gRPC needs HTTP/2.
        let needs_http1 =
            || headers.contains_key(http::header::UPGRADE) || (self.needs_client_host && !is_grpc());
        let clients = match &self.http1_clients {
            Some(clients) if needs_http1() => clients,
            Some(_) | None => &self.clients,
        };
        &clients[workers::index().min(clients.len() - 1)]
    }

    /// The URI of `path` (with its query) at this endpoint.
    pub fn uri(&self, path: &str) -> Result<Uri, String> {
        let path = PathAndQuery::try_from(path).map_err(|error| format!("invalid path {path}: {error}"))?;
        let mut parts = http::uri::Parts::default();
        parts.scheme = Some(self.scheme.clone());
        parts.authority = Some(self.authority.clone());
        parts.path_and_query = Some(path);
        Uri::from_parts(parts).map_err(|error| error.to_string())
    }
}
