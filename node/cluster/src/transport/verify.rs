//! Certificate verification between nodes. webpki validates the chain. This module also checks the cluster id and adds
//! the peer's claimed identity to errors, so that a wrong address is easy to diagnose.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::sync::Arc;

use rustls::client::danger::ServerCertVerifier as _;
use rustls::client::{WebPkiServerVerifier, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::ParsedCertificate;
use rustls::server::danger::ClientCertVerifier;
use rustls::{CertificateError, DistinguishedName, Error, OtherError, RootCertStore};
use tollgate_runtime::certificates::{PeerChain, TrustClient, TrustServer};

use crate::identity::token::Fingerprint;
use crate::identity::{ClusterId, NodeName};

/// Pinned public keys: the SHA-256 of a node's key, by node ID. A node with its pinned key is accepted regardless of
/// who signed its certificate.
///
/// After a rotation of the CA, the old CA is no longer trusted, but a node that was down still has a certificate from
/// it. Pinning lets that node reconnect. The TLS handshake proves that it has the private key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownKeys(pub Arc<BTreeMap<u64, [u8; 32]>>);

/// Server side: accepts only nodes of this cluster.
#[derive(Clone, Debug)]
pub(super) struct PeerClientVerifier {
    pub(super) cluster: ClusterId,
    pub(super) known: KnownKeys,
    /// webpki's verifier of the certificate chain.
    pub(super) chain: Arc<dyn ClientCertVerifier>,
}

/// Client side: accepts only the node that was dialed.
#[derive(Debug)]
pub(super) struct PeerServerVerifier {
    pub(super) cluster: ClusterId,
    pub(super) known: KnownKeys,
    pub(super) chain: Arc<WebPkiServerVerifier>,
}

/// Joining node: accepts any node of the cluster that the token names.
#[derive(Debug)]
pub(super) struct JoinTokenVerifier {
    pub(super) cluster: ClusterId,
    pub(super) fingerprint: Fingerprint,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

impl KnownKeys {
    /// The node of `cluster` that the certificate names, if the certificate has that node's key.
    fn identify(&self, certificate: &CertificateDer<'_>, cluster: ClusterId) -> Option<NodeName> {
        let name = NodeName::from_certificate(certificate).ok()?;
        let known = Fingerprint(*self.0.get(&name.node)?);
        let key = ParsedCertificate::try_from(certificate).ok()?.subject_public_key_info();
        (name.cluster == cluster && Fingerprint::of(&key) == known).then_some(name)
    }
}

impl TrustClient for PeerClientVerifier {
    fn authorities(&self) -> &[DistinguishedName] {
        self.chain.root_hint_subjects()
    }

    fn verify_client(&self, presented: PeerChain<'_>) -> Result<(), Error> {
        if self.known.identify(presented.leaf, self.cluster).is_some() {
            return Ok(());
        }
        self.chain
            .verify_client_cert(presented.leaf, presented.intermediates, presented.now)
            .map_err(|error| with_peer_name(&error, presented.leaf, self.cluster))?;
        check_cluster(presented.leaf, self.cluster)
    }
}

impl TrustServer for PeerServerVerifier {
    fn verify_server(
        &self,
        presented: PeerChain<'_>,
        called: &ServerName<'_>,
        ocsp: &[u8],
    ) -> Result<(), Error> {
        let PeerChain { leaf, intermediates, now } = presented;
        if self.known.identify(leaf, self.cluster).is_some_and(|name| name.server_name() == *called) {
            return Ok(());
        }
        let verified = self.chain.verify_server_cert(leaf, intermediates, called, ocsp, now);
        verified.map(|_| ()).map_err(|error| with_peer_name(&error, leaf, self.cluster))
    }
}

impl TrustServer for JoinTokenVerifier {
    fn verify_server(
        &self,
        presented: PeerChain<'_>,
        _any_node: &ServerName<'_>,
        _ocsp: &[u8],
    ) -> Result<(), Error> {
        let PeerChain { leaf, intermediates, now } = presented;
        // A joining node has no CA certificate yet. The server sends it in its chain, and the token's fingerprint
        // identifies it.
        let authority = intermediates.iter().find(|presented| Fingerprint::of(presented) == self.fingerprint);
        let Some(authority) = authority else {
            let cause =
                Some("it has another CA than the join token; `tollgate rotate ca` replaces both".to_owned());
            let claimed = NodeName::from_certificate(leaf);
            return Err(certificate_error(UnexpectedPeer { cluster: self.cluster, claimed, cause }));
        };
        let mut roots = RootCertStore::empty();
        roots.add(authority.clone())?;
        let parsed = ParsedCertificate::try_from(leaf)?;
        verify_server_cert_signed_by_trust_anchor(&parsed, &roots, intermediates, now, self.algorithms.all)?;
        check_cluster(leaf, self.cluster)
    }
}

/// Formats a handshake error for logs and messages.
pub(super) fn describe_handshake_error(error: &io::Error) -> String {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        // rustls would format a custom error with `Debug`.
        Some(Error::InvalidCertificate(CertificateError::Other(OtherError(peer)))) => {
            format!("wrong certificate: {peer}")
        }
        Some(Error::InvalidCertificate(CertificateError::ExpiredContext { .. })) => {
            format!("{error}: check this machine's clock")
        }
        // TLS alerts are terse, so add the most likely cause.
        Some(Error::AlertReceived(_)) => format!("{error}: {ALERT_HINT}"),
        Some(_) | None => error.to_string(),
    }
}

/// The most likely cause of a TLS alert from the peer.
pub(super) const ALERT_HINT: &str = "the peer rejected this node's certificate; it may belong to another cluster, \
    or this node was removed and has to join again";

/// Checks that the certificate names `cluster`. Call this only after the chain has been verified.
fn check_cluster(certificate: &CertificateDer<'_>, cluster: ClusterId) -> Result<(), Error> {
    let claimed = NodeName::from_certificate(certificate);
    if claimed.as_ref().is_ok_and(|name| name.cluster == cluster) {
        return Ok(());
    }
    Err(certificate_error(UnexpectedPeer { cluster, claimed, cause: None }))
}

/// Adds the identity that the certificate claims to a verification error.
fn with_peer_name(error: &Error, certificate: &CertificateDer<'_>, cluster: ClusterId) -> Error {
    let claimed = NodeName::from_certificate(certificate);
    let mut cause = error.to_string();
    let is_own_cluster = claimed.as_ref().is_ok_and(|name| name.cluster == cluster);
    if is_own_cluster && *error == Error::InvalidCertificate(CertificateError::UnknownIssuer) {
        cause += ". If this node has missed many rotations of the CA, it has to join again, with an empty data folder";
    }
    certificate_error(UnexpectedPeer { cluster, claimed, cause: Some(cause) })
}

fn certificate_error(peer: UnexpectedPeer) -> Error {
    Error::InvalidCertificate(CertificateError::Other(OtherError(Arc::new(peer))))
}

/// The peer's certificate is not the expected one.
#[derive(Debug, thiserror::Error)]
struct UnexpectedPeer {
    cluster: ClusterId,
    claimed: Result<NodeName, String>,
    cause: Option<String>,
}

impl fmt::Display for UnexpectedPeer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cluster, claimed, cause } = self;
        match claimed {
            Ok(name) if name.cluster != *cluster => write!(
                f,
                "the peer claims to be node {} of another cluster, {}; this node belongs to cluster {cluster}",
                name.node, name.cluster
            )?,
            Ok(name) => write!(f, "the peer claims to be node {} of this cluster", name.node)?,
            Err(unreadable) => f.write_str(unreadable)?,
        }
        if let Some(cause) = cause {
            write!(f, " ({cause})")?;
        }
        Ok(())
    }
}
