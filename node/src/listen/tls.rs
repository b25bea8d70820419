//! Certificates of HTTPS listeners, selected by SNI and reloaded without a restart. A snapshot contains only usable
//! certificates, so none are validated here.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use arc_swap::ArcSwap;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{DistinguishedName, ServerConfig};
use tollgate_crds::{ClientValidation, InboundPort, ListenerId, ListenerTable, Protocol, Snapshot};
use tollgate_runtime::certificates::{PeerChain, TrustClient, Verifier};

use super::Address;

/// The active certificates. Clones are cheap and share updates.
#[derive(Clone, Default)]
pub(crate) struct Certificates {
    shared: Arc<ArcSwap<TlsConfigs>>,
}

/// TLS configurations by address. An address without one does not accept TLS.
#[derive(Default)]
struct TlsConfigs {
    by_port: BTreeMap<u16, Arc<ServerConfig>>,
    /// The certificates of all ports, for the node's own address.
    own: Option<Arc<ServerConfig>>,
    listeners: Arc<ListenerTable>,
    /// The configurations of the listeners that ask for client certificates. Each has its own session cache, so a
    /// session cannot be resumed at another listener.
    by_listener: BTreeMap<ListenerId, Arc<ServerConfig>>,
}

/// Ends the handshake of a client that a listener would refuse anyway.
#[derive(Debug)]
struct ClientTrust(Arc<ClientValidation>);

impl Certificates {
    /// Replaces the certificates with those of the snapshot's listeners.
    pub(crate) fn load(&self, snapshot: &Snapshot) {
        let mut by_port = BTreeMap::<u16, SniResolver>::new();
        let mut own = SniResolver::default();
        let mut by_listener = BTreeMap::new();
        for (id, listener) in snapshot.listeners.iter().enumerate() {
            let Some(port) = listener.node_port() else { continue };
            if let Some(validation) = &listener.client_validation {
                let keys = SniResolver {
                    fallback: listener.certificates.first().cloned(),
                    ..SniResolver::default()
                };
                by_listener.insert(id, server_config(keys, Some(validation)));
            }
            for key in &listener.certificates {
                let name = listener.hostname.as_ref().map(ToString::to_string);
                by_port.entry(port).or_default().add(name.clone(), Arc::clone(key));
                // A listener without an address of its own is also served on the node's address.
                if listener.address == tollgate_crds::ListenerAddress::Shared {
                    own.add(name, Arc::clone(key));
                }
            }
        }
        let by_port = by_port.into_iter().map(|(port, keys)| (port, server_config(keys, None))).collect();
        // The first certificate becomes the fallback, so without a fallback there are no certificates.
        let own = own.fallback.is_some().then(|| server_config(own, None));
        self.shared.store(Arc::new(TlsConfigs {
            by_port,
            own,
            listeners: Arc::clone(&snapshot.listener_table),
            by_listener,
        }));
    }

    /// Returns the configuration of the listener for a server name, if that listener asks for client certificates.
    pub(crate) fn with_client_validation(
        &self,
        Address { port, is_node_address }: Address,
        server_name: &str,
    ) -> Option<Arc<ServerConfig>> {
        let configs = self.shared.load();
        let port = InboundPort { port, protocol: Protocol::Https, is_node_address };
        configs.by_listener.get(&configs.listeners.find(port, server_name)?).cloned()
    }

    /// Returns the current TLS configuration for an address.
    pub(crate) fn server_config(
        &self,
        Address { port, is_node_address }: Address,
    ) -> Option<Arc<ServerConfig>> {
        let configs = self.shared.load();
        let fallback = if is_node_address { configs.own.as_ref() } else { None };
        configs.by_port.get(&port).or(fallback).cloned()
    }
}

fn server_config(keys: SniResolver, validation: Option<&Arc<ClientValidation>>) -> Arc<ServerConfig> {
    let provider = tollgate_crds::tls_provider();
    let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()
        .expect("ring has suites for TLS 1.2 and 1.3");
    let builder = match validation {
        Some(validation) => {
            builder.with_client_cert_verifier(Verifier::new(ClientTrust(Arc::clone(validation)), provider))
        }
        None => builder.with_no_client_auth(),
    };
    let mut config = builder.with_cert_resolver(Arc::new(keys));
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Arc::new(config)
}

impl TrustClient for ClientTrust {
    fn authorities(&self) -> &[DistinguishedName] {
        self.0.hints()
    }

    fn is_mandatory(&self) -> bool {
        self.0.is_mandatory
    }

    fn verify_client(
        &self,
        PeerChain { leaf, intermediates, now }: PeerChain<'_>,
    ) -> Result<(), rustls::Error> {
        if self.0.accepts_invalid { Ok(()) } else { self.0.verify(leaf, intermediates, now) }
    }
}

/// Certificates by hostname. A wildcard such as `*.example.com` matches exactly one label.
#[derive(Default)]
struct SniResolver {
    by_name: BTreeMap<String, Arc<CertifiedKey>>,
    /// The fallback for clients that send an unknown server name or none.
    fallback: Option<Arc<CertifiedKey>>,
}

impl SniResolver {
    fn add(&mut self, name: Option<String>, key: Arc<CertifiedKey>) {
        self.fallback.get_or_insert_with(|| Arc::clone(&key));
        if let Some(name) = name {
            self.by_name.entry(name.to_ascii_lowercase()).or_insert(key);
        }
    }

    fn find(&self, name: &str) -> Option<&Arc<CertifiedKey>> {
        let name = name.to_ascii_lowercase();
        if let Some(key) = self.by_name.get(&name) {
            return Some(key);
        }
        let (_, parent) = name.split_once('.')?;
        self.by_name.get(&format!("*.{parent}"))
    }
}

impl ResolvesServerCert for SniResolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let named = hello.server_name().and_then(|name| self.find(name));
        named.or(self.fallback.as_ref()).cloned()
    }
}

/// Lists only the hostnames, so that certificates and keys stay out of logs.
impl fmt::Debug for SniResolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.by_name.keys()).finish()
    }
}
