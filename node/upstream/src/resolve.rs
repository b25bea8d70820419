//! Builds an [`Upstream`] for each backend whenever the configuration changes.
//!
//! HTTP clients, health monitors, credentials and learned capabilities must survive a reload, so [`Upstreams`] caches
//! them. Each reload fills new caches, and reuses entries from the previous ones. The new caches then replace the
//! previous ones, which drops every entry that the configuration no longer uses.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use hashbrown::HashMap;
use http::uri::{Authority, Scheme};
use tollgate_crds::{self as crds, Backend, Distance, LoadBalancing, ResourceName, Snapshot};

use crate::auth::AuthCache;
use crate::capabilities::Capabilities;
use crate::connect::TransportConfig;
use crate::monitor::Monitor;
use crate::sharded_client::{WorkerClients, build_clients};
use crate::{Endpoint, UnusableBackend, Upstream, Upstreams, checks, host_header};

const HTTPS_PORT: u16 = 443;

/// The caches of the previous configuration.
struct PreviousCaches<'a> {
    clients: &'a HashMap<TransportConfig, WorkerClients>,
    monitors: &'a HashMap<String, Arc<Monitor>>,
    auth: &'a AuthCache,
    capabilities: &'a HashMap<ResourceName, Arc<Capabilities>>,
}

/// The entries that the new configuration uses.
#[derive(Default)]
struct NewCaches {
    clients: HashMap<TransportConfig, WorkerClients>,
    monitors: HashMap<String, Arc<Monitor>>,
    auth: AuthCache,
    capabilities: HashMap<ResourceName, Arc<Capabilities>>,
}

/// One reload in progress.
struct Reload<'a> {
    upstreams: &'a Upstreams,
    previous: PreviousCaches<'a>,
    new: NewCaches,
}

impl Upstreams {
    /// Resolves every backend of a snapshot. Unused state is dropped, and requests in flight continue.
    pub fn resolve(
        &self,
        snapshot: &Snapshot,
    ) -> (HashMap<ResourceName, Arc<Upstream>>, Vec<UnusableBackend>) {
        // All caches stay locked until they are replaced.
        let mut clients = self.clients.lock();
        let mut monitors = self.monitors.lock();
        let mut auth = self.auth_cache.lock();
        let mut capabilities = self.capabilities.lock();
        let previous = PreviousCaches {
            clients: &clients,
            monitors: &monitors,
            auth: &auth,
            capabilities: &capabilities,
        };
        let mut reload = Reload { upstreams: self, previous, new: NewCaches::default() };

        let mut resolved = HashMap::new();
        let mut unusable = Vec::new();
        for backend in &*snapshot.backends {
            match reload.build_upstream(backend) {
                Ok(upstream) => {
                    resolved.insert(backend.name.clone(), Arc::new(upstream));
                }
                Err(reason) => unusable.push(UnusableBackend { backend: backend.name.clone(), reason }),
            }
        }

        self.pools.retain(&snapshot.backends);
        let probers = checks::start(snapshot, &resolved, &self.runtime);
        *self.probers.lock() = probers;

        let new = reload.new;
        *clients = new.clients;
        *monitors = new.monitors;
        *capabilities = new.capabilities;
        *auth = new.auth;
        (resolved, unusable)
    }
}

impl Reload<'_> {
    fn build_upstream(&mut self, backend: &Backend) -> Result<Upstream, String> {
        let name: Arc<str> = backend.name.to_string().into();
        let picker_transport = match &backend.load_balancing {
            LoadBalancing::External(_) => {
                Some((scheme(backend), self.clients(TransportConfig::for_any_host(backend))?))
            }
            LoadBalancing::RoundRobin | LoadBalancing::ByLoad => None,
        };
        let mut endpoints = Vec::with_capacity(backend.endpoints.len());
        for index in 0..backend.endpoints.len() {
            endpoints.push(self.build_endpoint(backend, &name, index)?);
        }

        let auth = self.new.auth.for_backend(backend, self.previous.auth, &self.upstreams.runtime)?;
        let addresses: Vec<String> =
            endpoints.iter().map(|endpoint| endpoint.authority.to_string()).collect();
        let pool = self.upstreams.pools.for_backend(backend, &addresses)?;
        let capabilities = self.previous.capabilities.get(&backend.name).cloned().unwrap_or_default();
        self.new.capabilities.insert(backend.name.clone(), Arc::clone(&capabilities));
        Ok(Upstream {
            name,
            endpoints,
            pool,
            next_tie_breaker: AtomicU64::new(0),
            picker_transport,
            auth,
            capabilities,
            chat_only_until_ms: AtomicU64::new(0),
            silent_until_ms: AtomicU64::new(0),
        })
    }

    /// Builds the endpoint at this index of `backend.endpoints`.
    fn build_endpoint(
        &mut self,
        backend: &Backend,
        name: &Arc<str>,
        index: usize,
    ) -> Result<Endpoint, String> {
        let address = &backend.endpoints[index];
        let transport = TransportConfig::for_endpoint(backend, address);
        // Some requests, such as upgrades, need HTTP/1.1 even if the server would choose HTTP/2.
        let http1_clients = if transport.negotiates_protocol() {
            Some(self.clients(transport.clone().http1_only())?)
        } else {
            None
        };
        let clients = self.clients(transport)?;

        let scheme = scheme(backend);
        let authority = authority(backend, address)?;
        let distance = match backend.localities.get(index) {
            Some(locality) => self.upstreams.locality.distance(locality),
            None => Distance::Far,
        };
        let monitor = self.monitor(format!("{} {address}", backend.name));
        Ok(Endpoint {
            backend: Arc::clone(name),
            host: host_header(&scheme, &authority),
            scheme,
            authority,
            clients,
            http1_clients,
            needs_client_host: backend.needs_client_host,
            distance,
            monitor,
            learned: Arc::default(),
        })
    }

    /// The HTTP clients for these connection settings. They are built only if none exist yet.
    fn clients(&mut self, transport: TransportConfig) -> Result<WorkerClients, String> {
        let clients = match self.new.clients.get(&transport).or_else(|| self.previous.clients.get(&transport))
        {
            Some(existing) => Arc::clone(existing),
            None => build_clients(&transport, self.upstreams.workers)?,
        };
        self.new.clients.insert(transport, Arc::clone(&clients));
        Ok(clients)
    }

    /// The monitor with this name. It is created only if none exists yet.
    fn monitor(&mut self, name: String) -> Arc<Monitor> {
        let existing = self.new.monitors.get(&name).or_else(|| self.previous.monitors.get(&name));
        let monitor = existing.cloned().unwrap_or_else(|| Monitor::new(&name));
        self.new.monitors.insert(name, Arc::clone(&monitor));
        monitor
    }
}

fn scheme(backend: &Backend) -> Scheme {
    if backend.tls.is_some() { Scheme::HTTPS } else { Scheme::HTTP }
}

/// The host and port in request URIs, which HTTP/2 sends as `:authority`.
///
/// The default HTTPS port is omitted, as other clients do. A pool keeps it, because its addresses are compared with
/// those from an endpoint picker, which always have a port.
fn authority(backend: &Backend, address: &crds::Endpoint) -> Result<Authority, String> {
    let is_pool = backend.load_balancing != LoadBalancing::RoundRobin;
    let text = match address {
        crds::Endpoint::Host { host, port } => {
            // An IPv6 address needs brackets.
            let host = if host.contains(':') { format!("[{host}]") } else { host.clone() };
            let is_default_port = backend.tls.is_some() && *port == HTTPS_PORT;
            if is_default_port && !is_pool { host } else { format!("{host}:{port}") }
        }
        crds::Endpoint::Unix { .. } => "localhost".to_owned(),
    };
    Authority::try_from(text.as_str()).map_err(|error| format!("invalid address {text}: {error}"))
}
