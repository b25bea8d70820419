//! Runtime state of the configured backends: HTTP clients, health and credentials. The module `resolve` carries this
//! state over configuration changes, so a reload does not drop connections.
//!
//! ```text
//! snapshot.backends ── resolve ──▶ Upstream { endpoints: [ Endpoint { authority, clients, monitor } ] }
//! ```
//!
//! An *endpoint* is one address of a backend. A backend is a *pool* if its endpoints are model servers that are chosen
//! by their load, either by this node or by an external *endpoint picker*. Connections are pooled inside HTTP
//! *clients*, which all endpoints with equal connection settings share.
//!
//! Each endpoint has a *monitor*, which holds its health. The rules for that are in `tollgate_routing`.

mod auth;
pub mod aws;
mod backend_health;
pub mod body;
pub mod cache_use;
mod capabilities;
mod checks;
pub mod connect;
pub mod credentials;
mod exchange;
pub mod ext_auth;
pub mod ext_proc;
mod fetch;
pub mod keys;
pub mod monitor;
mod oidc;
pub mod outbound;
pub mod pauses;
mod pool;
pub mod redact;
pub mod rejected_hints;
mod rejected_state;
mod renewal;
mod resolve;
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
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use hashbrown::HashMap;
use http::uri::{Authority, PathAndQuery, Scheme};
use http::{HeaderValue, Uri};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tollgate_api::exchange::ApiSupport;
use tollgate_crds::{Distance, Locality, ResourceName};
use tollgate_runtime::workers;

use auth::{AuthCache, BackendAuth};
use capabilities::Capabilities;
use connect::TransportConfig;
use monitor::Monitor;
use pool::{PoolHandle, Pools};
use send::Learned;
use sharded_client::{ShardedClient, WorkerClients};

pub use capabilities::StreamingSupport;
pub use exchange::exchange_token;
pub use fetch::{SendOnceError, download, send_once, send_once_over};
pub use pool::PoolGauge;
pub use sharded_client::StreamPermit;

/// How long a backend is treated as chat-only. The full OpenAI API is then tried again, in case the server was
/// upgraded.
const CHAT_ONLY_MS: u64 = 10 * 60 * 1_000;

/// The HTTP clients, health and credentials of all backends on this node.
pub struct Upstreams {
    workers: usize,
    clients: Mutex<HashMap<TransportConfig, WorkerClients>>,
    monitors: Monitors,
    auth_cache: Mutex<AuthCache>,
    capabilities: Mutex<HashMap<ResourceName, Arc<Capabilities>>>,
    /// The load of the backends that are pools of model servers.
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
    next_tie_breaker: AtomicU64,
    /// The scheme and clients for addresses that the endpoint picker returns but this node does not know.
    picker_transport: Option<(Scheme, WorkerClients)>,
    /// The credentials for this backend.
    pub auth: BackendAuth,
    /// The capabilities learned from its responses.
    pub capabilities: Arc<Capabilities>,
    /// Until this time, the backend is assumed to support only the chat completions part of the OpenAI API.
    chat_only_until_ms: AtomicU64,
    /// Until this time, an external processor's other backends are tried before this one.
    silent_until_ms: AtomicU64,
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
    clients: WorkerClients,
    /// Clients that use only HTTP/1.1. They are set if the server may choose HTTP/2 for `clients`.
    http1_clients: Option<WorkerClients>,
    /// Whether the backend must see the client's `Host` header.
    needs_client_host: bool,
    /// Whether the endpoint is in this node's zone, in its region, or elsewhere.
    distance: Distance,
    /// The endpoint's health.
    pub monitor: Arc<Monitor>,
    /// How the server behaves, such as the HTTP version that it chooses.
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
            clients: Mutex::default(),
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
        Some(Cow::Owned(Endpoint::from_picker(&self.name, scheme, authority, clients)))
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
    /// An endpoint for one request, at an address that only the endpoint picker knows. Its health is not kept.
    fn from_picker(backend: &Arc<str>, scheme: Scheme, authority: Authority, clients: WorkerClients) -> Self {
        Self {
            monitor: Monitor::new(authority.as_str()),
            backend: Arc::clone(backend),
            host: host_header(&scheme, &authority),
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

/// The value of the `Host` header for an address. It omits the scheme's default port.
fn host_header(scheme: &Scheme, authority: &Authority) -> HeaderValue {
    let default_port = if *scheme == Scheme::HTTPS { 443 } else { 80 };
    let host = if authority.port_u16() == Some(default_port) { authority.host() } else { authority.as_str() };
    HeaderValue::from_bytes(host.as_bytes()).expect("an authority is a valid header value")
}
