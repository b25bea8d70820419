//! Certificates of HTTPS listeners, selected by SNI and reloaded without a restart. A snapshot contains only usable
//! certificates, so none are validated here.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use arc_swap::ArcSwap;
use rustls::ServerConfig;
use rustls::crypto::ring;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tollgate_crds::Snapshot;

use super::Address;

/// The active certificates. Clones are cheap and share updates.
#[derive(Clone, Default)]
pub(crate) struct Certificates {
    shared: Arc<ArcSwap<InForce>>,
}

/// TLS configurations by address. An address without one does not accept TLS.
#[derive(Default)]
struct InForce {
    by_port: BTreeMap<u16, Arc<ServerConfig>>,
    /// The certificates of all ports, for the node's own address.
    own: Option<Arc<ServerConfig>>,
}

impl Certificates {
    /// Replaces the certificates with those of the snapshot's listeners.
    pub(crate) fn load(&self, snapshot: &Snapshot) {
        let (mut by_port, mut own) = (BTreeMap::<u16, ByName>::new(), ByName::default());
        for listener in &snapshot.listeners {
            for key in &listener.certificates {
                let name = listener.hostname.as_ref().map(ToString::to_string);
                by_port.entry(listener.port).or_default().add(name.clone(), Arc::clone(key));
                own.add(name, Arc::clone(key));
            }
        }
        let by_port = by_port.into_iter().map(|(port, keys)| (port, server_config(keys))).collect();
        let own = (!own.is_empty()).then(|| server_config(own));
        self.shared.store(Arc::new(InForce { by_port, own }));
    }

    /// Returns the current TLS configuration for an address.
    pub(crate) fn server_config(&self, Address { port, is_own }: Address) -> Option<Arc<ServerConfig>> {
        let in_force = self.shared.load();
        in_force.by_port.get(&port).or(in_force.own.as_ref().filter(|_| is_own)).cloned()
    }
}

fn server_config(keys: ByName) -> Arc<ServerConfig> {
    let mut config = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("ring has suites for TLS 1.2 and 1.3")
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(keys));
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Arc::new(config)
}

/// Certificates by hostname. A wildcard such as `*.example.com` matches exactly one label.
#[derive(Default)]
struct ByName {
    named: BTreeMap<String, Arc<CertifiedKey>>,
    /// The fallback for clients that send an unknown server name or none.
    first: Option<Arc<CertifiedKey>>,
}

impl ByName {
    fn add(&mut self, name: Option<String>, key: Arc<CertifiedKey>) {
        self.first.get_or_insert_with(|| Arc::clone(&key));
        if let Some(name) = name {
            self.named.entry(name.to_ascii_lowercase()).or_insert(key);
        }
    }

    fn is_empty(&self) -> bool {
        self.first.is_none()
    }

    fn find(&self, name: &str) -> Option<&Arc<CertifiedKey>> {
        let name = name.to_ascii_lowercase();
        let wildcard = || self.named.get(&format!("*.{}", name.split_once('.')?.1));
        self.named.get(&name).or_else(wildcard)
    }
}

impl ResolvesServerCert for ByName {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let named = hello.server_name().and_then(|name| self.find(name));
        named.or(self.first.as_ref()).cloned()
    }
}

impl fmt::Debug for ByName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.named.keys()).finish()
    }
}
