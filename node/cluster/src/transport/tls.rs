//! Mutual TLS 1.3 between nodes. The credentials can be replaced at runtime.
//!
//! A joining node has no certificate. It selects the join service with a separate ALPN protocol.

use std::fmt;
use std::sync::Arc;

use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio::sync::watch;
use tollgate_runtime::certificates::{PeerChain, TrustClient as _, Verifier};

use super::verify::{KnownKeys, PeerClientVerifier, PeerServerVerifier};
use crate::identity::node_identity::NodeIdentity;
use crate::identity::{Leaf, NodeName};

/// The ALPN protocol of cluster members.
pub(crate) const PEER_ALPN: &[u8] = b"tollgate/1";
/// The ALPN protocol of joining nodes.
pub(crate) const JOIN_ALPN: &[u8] = b"tollgate-join/1";

/// A node's certificate and the CA that it trusts.
#[derive(Clone, Debug, PartialEq)]
pub struct Credentials {
    /// The node id and cluster id.
    pub name: NodeName,
    /// The certificate issued by the cluster, followed by the CA certificate and the cross-signed certificates that
    /// link it to earlier CAs.
    pub issued: Leaf,
    /// The cluster's CA certificate.
    pub authority: CertificateDer<'static>,
    /// The nodes that are recognized by their public key, even if an earlier CA signed their certificate.
    pub known: KnownKeys,
}

/// The current TLS configurations. Clones share them.
#[derive(Clone, Debug)]
pub struct Keys(Arc<watch::Sender<Arc<Tls>>>);

/// The server and client configurations built from one set of credentials.
pub(crate) struct Tls {
    pub(crate) name: NodeName,
    /// The server configuration for cluster members, which requires a client certificate.
    pub(crate) peers: Arc<ServerConfig>,
    /// The server configuration for joining nodes, which have no certificate.
    pub(crate) joiners: Arc<ServerConfig>,
    pub(crate) client: Arc<ClientConfig>,
    authority: CertificateDer<'static>,
    /// Verifies the peer of an open connection again after a rotation of the CA. This verifier of clients also works
    /// for servers, because a node uses the same certificate in both roles.
    trust: PeerClientVerifier,
}

impl Credentials {
    /// Returns the credentials stored in the node's data directory.
    pub fn from_identity(identity: &NodeIdentity) -> Self {
        Self {
            name: identity.name(),
            issued: identity.leaf(),
            authority: identity.authority(),
            known: KnownKeys::default(),
        }
    }
}

impl Keys {
    /// Builds the TLS configurations from `credentials`.
    pub fn new(credentials: &Credentials) -> Result<Self, UnusableKeys> {
        Ok(Self(Arc::new(watch::Sender::new(Arc::new(Tls::build(credentials)?)))))
    }

    /// Replaces the credentials for new connections. An open connection ends only if the CA changes and its peer then
    /// fails verification.
    pub fn replace(&self, credentials: &Credentials) -> Result<(), UnusableKeys> {
        self.0.send_replace(Arc::new(Tls::build(credentials)?));
        Ok(())
    }

    pub(crate) fn current(&self) -> Arc<Tls> {
        Arc::clone(&self.0.borrow())
    }

    /// Returns a future that completes when the peer of an open connection is no longer trusted.
    ///
    /// `chain` is the peer's certificate chain, and `accepted_by` the configuration that the handshake used. The chain
    /// is verified again each time the CA changes.
    pub(super) fn distrusted(
        &self,
        chain: &[CertificateDer<'static>],
        accepted_by: &Tls,
    ) -> impl Future<Output = ()> + Send + use<> {
        let chain = chain.to_vec();
        let mut authority = accepted_by.authority.clone();
        let mut changes = self.0.subscribe();
        async move {
            loop {
                let current =
                    changes.wait_for(|tls| tls.authority != authority).await.map(|tls| Arc::clone(&tls));
                // Never complete if the `Keys` were dropped, or for a joining node, which has no certificate.
                let (Ok(tls), [leaf, intermediates @ ..]) = (current, &chain[..]) else {
                    return std::future::pending().await;
                };
                if tls.trust.verify_client(PeerChain { leaf, intermediates, now: UnixTime::now() }).is_err() {
                    return;
                }
                authority = tls.authority.clone();
            }
        }
    }
}

impl Tls {
    fn build(credentials: &Credentials) -> Result<Self, UnusableKeys> {
        let Credentials { name, issued, authority, known } = credentials;
        let mut roots = RootCertStore::empty();
        roots
            .add(authority.clone())
            .map_err(|error| UnusableKeys(format!("invalid root certificate: {error}")))?;
        let roots = Arc::new(roots);
        let chain = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), provider())
            .build()
            .map_err(|error| UnusableKeys(error.to_string()))?;
        let trust = PeerClientVerifier { cluster: name.cluster, known: known.clone(), chain };
        let verifier = Verifier::new(trust.clone(), provider());
        Ok(Self {
            name: *name,
            peers: Arc::new(server_config(issued, verifier, PEER_ALPN)?),
            joiners: Arc::new(server_config(issued, WebPkiClientVerifier::no_client_auth(), JOIN_ALPN)?),
            client: Arc::new(client_config(credentials, roots)?),
            authority: authority.clone(),
            trust,
        })
    }
}

fn server_config(
    leaf: &Leaf,
    verifier: Arc<dyn ClientCertVerifier>,
    protocol: &[u8],
) -> Result<ServerConfig, UnusableKeys> {
    let config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .expect("ring supports TLS 1.3")
        .with_client_cert_verifier(verifier)
        .with_single_cert(leaf.chain.clone(), leaf.key.clone_key());
    let mut config = config.map_err(|error| UnusableKeys(error.to_string()))?;
    config.alpn_protocols = vec![protocol.to_vec()];
    // Disable resumption: a resumed session presents no certificate, and certificates change.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

fn client_config(credentials: &Credentials, roots: Arc<RootCertStore>) -> Result<ClientConfig, UnusableKeys> {
    let Credentials { name, issued: leaf, known, .. } = credentials;
    let chain = WebPkiServerVerifier::builder_with_provider(roots, provider())
        .build()
        .map_err(|error| UnusableKeys(error.to_string()))?;
    let verifier =
        Verifier::new(PeerServerVerifier { cluster: name.cluster, known: known.clone(), chain }, provider());
    let config = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .expect("ring supports TLS 1.3")
        // rustls requires `dangerous` for any custom verifier. This one runs webpki's checks and adds the peer's name
        // to errors.
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_client_auth_cert(leaf.chain.clone(), leaf.key.clone_key());
    let mut config = config.map_err(|error| UnusableKeys(error.to_string()))?;
    config.alpn_protocols = vec![PEER_ALPN.to_vec()];
    config.resumption = Resumption::disabled();
    Ok(config)
}

#[expect(deprecated, reason = "the provider with post-quantum algorithms, aws-lc-rs, is a large C build")]
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Tls({}, ..)", self.name)
    }
}

/// The credentials are not valid for TLS. The previous credentials stay in use.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot use the node's certificate or key: {0}")]
pub struct UnusableKeys(String);
