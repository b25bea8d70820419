//! Upstreams: the live side of the snapshot's backends. Pools, breakers and credentials; they outlive a change of
//! configuration, so that an edit costs nobody a connection.
//!
//! ```text
//! snapshot.backends ── resolve ──▶ Upstream { endpoints: [ Endpoint { base, client, breaker } ] }
//! ```

pub mod answer;
mod ask;
pub mod aws;
pub mod body;
pub mod breaker;
pub mod choice;
pub mod connect;
pub mod credentials;
mod exchange;
pub mod keys;
mod lanes;
mod learned;
mod oidc;
pub mod per_model;
mod pool;
mod proofs;
mod renewal;
pub mod retry;
mod tls;
pub mod tokens;
pub mod ways;

use std::borrow::Cow;

use hashbrown::HashMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use http::Uri;
use http::uri::{Authority, PathAndQuery, Scheme};
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use tokio::runtime::Handle;
use tollgate_api::exchange::Has;
use tollgate_crds::{self as crds, Backend, Distance, Locality, Picking, ResourceName, Snapshot};

use body::UpstreamBody;
use breaker::{Breaker, Health};
use choice::Readiness;
use connect::{Connector, Reach};
pub use exchange::exchanged;
use lanes::Lanes;
pub use lanes::Place;
use learned::Learned;
pub use learned::Streams;
use pool::{Pooled, Pools};
use proofs::{Proof, Proofs};
use tollgate_runtime::workers;

/// How long an idle connection is kept for the next request; below what common load balancers allow (60 s).
const IDLE_TIMEOUT: Duration = Duration::from_secs(50);
/// Idle connections kept to one address; more are closed when their answer ends.
const MOST_IDLE: usize = 1_024;

/// An HTTP/2 connection with answers on it is asked for a sign of life after so much silence, and given up without one.
const PING_AFTER: Duration = Duration::from_secs(30);
const PING_TIMEOUT: Duration = Duration::from_secs(20);

/// After so long a server may have been replaced by a newer one, and is asked for all of OpenAI's API again.
const CHAT_ONLY_MS: u64 = 10 * 60 * 1_000;

/// A pool of connections to one address.
pub type HttpClient = Client<Connector, UpstreamBody>;

/// One pool a worker, so that a connection stays on the thread of the requests that use it.
type PerWorker = Arc<[Lanes]>;

/// All transports and breakers of this node, by what they reach.
pub struct Upstreams {
    workers: usize,
    transports: Mutex<HashMap<Reach, PerWorker>>,
    breakers: Breakers,
    proofs: Mutex<Proofs>,
    learned: Mutex<HashMap<ResourceName, Arc<Learned>>>,
    pools: Pools,
    here: Locality,
    /// Where tokens are kept.
    runtime: Handle,
}

/// Tells how many nodes serve.
pub type Nodes = Arc<dyn Fn() -> u64 + Send + Sync>;

/// Breakers by backend and address, as other nodes know them, too.
pub type Breakers = Arc<Mutex<HashMap<String, Arc<Breaker>>>>;

/// One backend, ready to be called.
pub struct Upstream {
    endpoints: Vec<Endpoint>,
    /// Knows which of them is the best for a request, where that is not the next one.
    pool: Option<Pooled>,
    turn: AtomicUsize,
    /// How addresses are called that only its picker knows.
    elsewhere: Option<(Scheme, PerWorker)>,
    /// What it is shown.
    pub proof: Proof,
    /// What its answers taught.
    pub learned: Arc<Learned>,
    /// Until then it is taken to have no more of OpenAI's API than chat completions.
    chat_only_until_ms: AtomicU64,
}

/// One address of a backend.
#[derive(Clone)]
pub struct Endpoint {
    scheme: Scheme,
    authority: Authority,
    clients: PerWorker,
    distance: Distance,
    /// Its health.
    pub breaker: Arc<Breaker>,
}

/// Why a backend of the snapshot cannot be called.
#[derive(Debug)]
pub struct Unusable {
    /// Which one.
    pub backend: ResourceName,
    /// For the operator.
    pub reason: String,
}

impl Upstreams {
    /// For a node with so many workers that stands `here`. What goes on beside requests runs on `runtime`.
    pub fn new(workers: usize, runtime: Handle, here: Locality, nodes: Nodes) -> Self {
        Self {
            workers,
            transports: Mutex::default(),
            breakers: Breakers::default(),
            proofs: Mutex::default(),
            learned: Mutex::default(),
            pools: Pools::new(runtime.clone(), nodes),
            here,
            runtime,
        }
    }

    /// All breakers that there are, now and later.
    pub fn breakers(&self) -> Breakers {
        Arc::clone(&self.breakers)
    }

    /// Resolves every backend of a snapshot. What is no longer reached is dropped; its running requests go on.
    pub fn resolve(&self, snapshot: &Snapshot) -> (HashMap<ResourceName, Arc<Upstream>>, Vec<Unusable>) {
        let mut transports = self.transports.lock().unwrap_or_else(PoisonError::into_inner);
        let mut breakers = self.breakers.lock().unwrap_or_else(PoisonError::into_inner);
        let mut proofs = self.proofs.lock().unwrap_or_else(PoisonError::into_inner);
        let before = std::mem::take(&mut *proofs);
        let mut learned = self.learned.lock().unwrap_or_else(PoisonError::into_inner);
        let learned_before = std::mem::take(&mut *learned);
        let mut kept = Kept { workers: self.workers, transports: HashMap::new(), breakers: HashMap::new() };
        let mut resolved = HashMap::new();
        let mut unusable = Vec::new();
        for backend in &snapshot.backends {
            let upstream = resolve(backend, &transports, &breakers, &mut kept).and_then(|mut upstream| {
                for (endpoint, locality) in upstream.endpoints.iter_mut().zip(&backend.localities) {
                    endpoint.distance = self.here.distance(locality);
                }
                let proof = proofs.of(backend, &before, &self.runtime)?;
                let addresses: Vec<String> =
                    upstream.endpoints.iter().map(|endpoint| endpoint.authority.to_string()).collect();
                let pool = self.pools.of(backend, &addresses)?;
                let learned = learned_before.get(&backend.name).cloned().unwrap_or_default();
                Ok(Upstream { pool, proof, learned, ..upstream })
            });
            match upstream {
                Ok(upstream) => {
                    learned.insert(backend.name.clone(), Arc::clone(&upstream.learned));
                    resolved.insert(backend.name.clone(), Arc::new(upstream));
                }
                Err(reason) => unusable.push(Unusable { backend: backend.name.clone(), reason }),
            }
        }
        self.pools.retain(&snapshot.backends);
        *transports = kept.transports;
        *breakers = kept.breakers;
        (resolved, unusable)
    }
}

struct Kept {
    workers: usize,
    transports: HashMap<Reach, PerWorker>,
    breakers: HashMap<String, Arc<Breaker>>,
}

fn resolve(
    backend: &Backend,
    transports: &HashMap<Reach, PerWorker>,
    breakers: &HashMap<String, Arc<Breaker>>,
    kept: &mut Kept,
) -> Result<Upstream, String> {
    let mut endpoints = Vec::with_capacity(backend.endpoints.len());
    let scheme = if backend.tls.is_some() { Scheme::HTTPS } else { Scheme::HTTP };
    let mut transport = |reach: Reach| {
        let clients = match kept.transports.get(&reach).or_else(|| transports.get(&reach)) {
            Some(clients) => Arc::clone(clients),
            None => clients(&reach, kept.workers)?,
        };
        kept.transports.insert(reach, Arc::clone(&clients));
        Ok::<_, String>(clients)
    };
    let elsewhere = match &backend.picking {
        Picking::Asked(_) => Some((scheme.clone(), transport(Reach::to_host(backend))?)),
        Picking::InTurn | Picking::ByLoad => None,
    };
    // Pickers name addresses with their ports.
    let is_plain = backend.picking == Picking::InTurn && backend.tls.is_some();
    for endpoint in &backend.endpoints {
        let clients = transport(Reach::of(backend, endpoint))?;
        let name = format!("{} {}", backend.name, authority(endpoint, None)?);
        let authority = authority(endpoint, is_plain.then_some(443))?;
        let breaker = kept.breakers.get(&name).or_else(|| breakers.get(&name)).cloned().unwrap_or_default();
        kept.breakers.insert(name, Arc::clone(&breaker));
        endpoints.push(Endpoint {
            scheme: scheme.clone(),
            authority,
            clients,
            distance: Distance::Far,
            breaker,
        });
    }
    Ok(Upstream {
        endpoints,
        pool: None,
        turn: AtomicUsize::new(0),
        elsewhere,
        proof: Proof::default(),
        learned: Arc::default(),
        chat_only_until_ms: AtomicU64::new(0),
    })
}

fn clients(reach: &Reach, count: usize) -> Result<PerWorker, String> {
    let connector = Connector::new(reach)?;
    let mut builder = Client::builder(TokioExecutor::new());
    builder.pool_timer(TokioTimer::new());
    builder.timer(TokioTimer::new());
    builder.pool_idle_timeout(IDLE_TIMEOUT);
    builder.pool_max_idle_per_host(MOST_IDLE);
    builder.http2_only(reach.h2);
    builder.http2_adaptive_window(true);
    builder.http2_keep_alive_interval(PING_AFTER);
    builder.http2_keep_alive_timeout(PING_TIMEOUT);
    let build = || builder.build(connector.clone());
    Ok((0..count.max(1)).map(|_| Lanes::new(reach.may_h2(), build)).collect())
}

/// What stands in `Host` and `:authority`: not the port that is `usual`, as no client says that one.
fn authority(endpoint: &crds::Endpoint, usual: Option<u16>) -> Result<Authority, String> {
    let text = match endpoint {
        crds::Endpoint::Host { host, port } if Some(*port) == usual => {
            if host.contains(':') {
                format!("[{host}]")
            } else {
                host.clone()
            }
        }
        crds::Endpoint::Host { host, port } if host.contains(':') => format!("[{host}]:{port}"),
        crds::Endpoint::Host { host, port } => format!("{host}:{port}"),
        crds::Endpoint::Unix { .. } => "localhost".to_owned(),
    };
    Authority::try_from(text.as_str()).map_err(|error| format!("address {text}: {error}"))
}

impl Upstream {
    /// Whether who picks an endpoint looks at the request.
    pub fn is_pool(&self) -> bool {
        self.pool.is_some()
    }

    /// The endpoint whose turn it is among the healthy ones, else among those that others doubt; none if all are broken.
    fn healthy(&self, model: &str, now_ms: u64) -> Option<&Endpoint> {
        let mut doubted = None;
        let sure = self.in_turn().find(|endpoint| match endpoint.breaker.check_model(model, now_ms) {
            Health::Closed => true,
            Health::HalfOpen => endpoint.breaker.probe_model(model, now_ms),
            Health::Doubted => {
                doubted = doubted.or(Some(*endpoint));
                false
            }
            Health::Open | Health::Resting => false,
        });
        sure.or(doubted)
    }

    /// One endpoint: that of this address as long as there is one, else whose turn it is.
    pub fn one(&self, address: Option<&str>, now_ms: u64) -> Option<&Endpoint> {
        let known = address.and_then(|address| self.endpoints.iter().find(|one| one.authority == address));
        known.or_else(|| self.healthy("", now_ms)).or_else(|| self.any())
    }

    /// The endpoint at an address that its picker names: it may know of one before this node does.
    fn at(&self, address: &str) -> Option<Cow<'_, Endpoint>> {
        if let Some(known) = self.endpoints.iter().find(|known| known.authority == address) {
            return Some(Cow::Borrowed(known));
        }
        let (scheme, clients) = self.elsewhere.clone()?;
        let authority = Authority::try_from(address).ok().filter(|address| address.port().is_some())?;
        Some(Cow::Owned(Endpoint {
            scheme,
            authority,
            clients,
            distance: Distance::Far,
            breaker: Arc::default(),
        }))
    }

    /// How far its nearest endpoint is.
    pub fn distance(&self) -> Distance {
        self.endpoints.iter().map(|endpoint| endpoint.distance).min().unwrap_or_default()
    }

    /// The best that any of its endpoints is for `model`, without taking a probe. An empty name stands for the backend itself.
    pub fn readiness(&self, model: &str, now_ms: u64) -> Readiness {
        if self.endpoints.is_empty() && self.elsewhere.is_some() {
            return Readiness::Ready; // Its picker knows.
        }
        let each = self.endpoints.iter().map(|endpoint| match endpoint.breaker.check_model(model, now_ms) {
            Health::Closed | Health::HalfOpen => Readiness::Ready,
            Health::Doubted => Readiness::Doubted,
            Health::Resting => Readiness::Resting,
            Health::Open => Readiness::Broken,
        });
        let best = each.min().unwrap_or(Readiness::Broken);
        let rests = self.proof.keys.as_ref().is_some_and(|keys| keys.all_rest(model, now_ms));
        if rests { best.max(Readiness::Resting) } else { best }
    }

    /// The endpoint whose turn it is, whatever its health: better a try than a certain no.
    fn any(&self) -> Option<&Endpoint> {
        self.in_turn().next()
    }

    /// How much of OpenAI's API it has, as far as is known.
    pub fn has(&self, now_ms: u64) -> Has {
        let chat_only = self.chat_only_until_ms.load(Ordering::Relaxed) > now_ms;
        if chat_only { Has::ChatOnly } else { Has::Responses }
    }

    /// It did not know what it was asked, and answered when it was asked as a chat.
    pub fn has_chat_only(&self, now_ms: u64) {
        self.chat_only_until_ms.store(now_ms + CHAT_ONLY_MS, Ordering::Relaxed);
    }

    /// The nearest first, and in turn among those that are as near.
    fn in_turn(&self) -> impl Iterator<Item = &Endpoint> {
        let turn = if self.endpoints.len() > 1 { self.turn.fetch_add(1, Ordering::Relaxed) } else { 0 };
        [Distance::Zone, Distance::Region, Distance::Far].into_iter().flat_map(move |distance| {
            let alike = self.endpoints.iter().filter(move |endpoint| endpoint.distance == distance);
            let start = turn.checked_rem(alike.clone().count()).unwrap_or(0);
            alike.clone().skip(start).chain(alike.take(start))
        })
    }
}

impl Endpoint {
    /// Host and port, as its requests name them.
    pub fn address(&self) -> &str {
        self.authority.as_str()
    }

    /// This worker's pool, and a place in it until the answer has ended.
    pub fn client(&self) -> (&HttpClient, Place) {
        self.clients[workers::index().min(self.clients.len() - 1)].take()
    }

    /// The URI of `path` (with its query) at this endpoint.
    pub fn uri(&self, path: &str) -> Result<Uri, String> {
        let path = PathAndQuery::try_from(path).map_err(|error| format!("path {path}: {error}"))?;
        let mut parts = http::uri::Parts::default();
        parts.scheme = Some(self.scheme.clone());
        parts.authority = Some(self.authority.clone());
        parts.path_and_query = Some(path);
        Uri::from_parts(parts).map_err(|error| error.to_string())
    }
}
