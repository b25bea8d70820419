//! Certificate verification between nodes. webpki validates the chain. This module also checks the cluster id and adds
//! the peer's claimed identity to errors, so that a wrong address is easy to diagnose.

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
use tollgate_runtime::certificates::{Shown, TrustClient, TrustServer};

use crate::identity::token::Fingerprint;
use crate::identity::{ClusterId, NodeName};

/// Server side: accepts only nodes of this cluster.
#[derive(Debug)]
pub(super) struct PeersOnly {
    pub(super) cluster: ClusterId,
    pub(super) chain: Arc<dyn ClientCertVerifier>,
}

/// Client side: accepts only the node that was dialed.
#[derive(Debug)]
pub(super) struct NodesOnly {
    pub(super) cluster: ClusterId,
    pub(super) chain: Arc<WebPkiServerVerifier>,
}

/// Joining node: accepts any node of the cluster that the token names.
#[derive(Debug)]
pub(super) struct ClusterOfToken {
    pub(super) cluster: ClusterId,
    pub(super) fingerprint: Fingerprint,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

impl TrustClient for PeersOnly {
    fn authorities(&self) -> &[DistinguishedName] {
        self.chain.root_hint_subjects()
    }

    fn trust(&self, shown: Shown<'_>) -> Result<(), Error> {
        self.chain
            .verify_client_cert(shown.leaf, shown.intermediates, shown.now)
            .map_err(|error| doubted(&error, shown.leaf, self.cluster))?;
        of_cluster(shown.leaf, self.cluster)
    }
}

impl TrustServer for NodesOnly {
    fn trust(&self, shown: Shown<'_>, called: &ServerName<'_>, ocsp: &[u8]) -> Result<(), Error> {
        let verified =
            self.chain.verify_server_cert(shown.leaf, shown.intermediates, called, ocsp, shown.now);
        verified.map(|_| ()).map_err(|error| doubted(&error, shown.leaf, self.cluster))
    }
}

impl TrustServer for ClusterOfToken {
    fn trust(&self, shown: Shown<'_>, _any_node: &ServerName<'_>, _ocsp: &[u8]) -> Result<(), Error> {
        let Shown { leaf, intermediates, now } = shown;
        let authority = intermediates.iter().find(|shown| Fingerprint::of(shown) == self.fingerprint);
        let Some(authority) = authority else {
            let error = Error::InvalidCertificate(CertificateError::UnknownIssuer);
            return Err(doubted(&error, leaf, self.cluster));
        };
        let mut roots = RootCertStore::empty();
        roots.add(authority.clone())?;
        let parsed = ParsedCertificate::try_from(leaf)?;
        verify_server_cert_signed_by_trust_anchor(&parsed, &roots, intermediates, now, self.algorithms.all)?;
        of_cluster(leaf, self.cluster)
    }
}

/// Formats a handshake error for logs and messages.
pub(super) fn explained(error: &io::Error) -> String {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        // rustls would format a custom error with `Debug`.
        Some(Error::InvalidCertificate(CertificateError::Other(OtherError(stranger)))) => {
            format!("wrong certificate: {stranger}")
        }
        // TLS alerts are terse, so add the most likely cause.
        Some(Error::AlertReceived(_)) => format!("{error}: {NOT_OURS}"),
        Some(_) | None => error.to_string(),
    }
}

/// The most likely cause of a TLS alert from the peer.
pub(super) const NOT_OURS: &str =
    "the peer rejected this node's certificate; it may belong to another cluster";

/// Checks that the certificate names `cluster`. Call this only after the chain has been verified.
fn of_cluster(certificate: &CertificateDer<'_>, cluster: ClusterId) -> Result<(), Error> {
    let shown = NodeName::of(certificate);
    if shown.as_ref().is_ok_and(|name| name.cluster == cluster) {
        return Ok(());
    }
    Err(stranger(Stranger { cluster, shown, why: None }))
}

fn doubted(error: &Error, certificate: &CertificateDer<'_>, cluster: ClusterId) -> Error {
    stranger(Stranger { cluster, shown: NodeName::of(certificate), why: Some(error.to_string()) })
}

fn stranger(stranger: Stranger) -> Error {
    Error::InvalidCertificate(CertificateError::Other(OtherError(Arc::new(stranger))))
}

/// The peer's certificate is not the expected one.
#[derive(Debug, thiserror::Error)]
struct Stranger {
    cluster: ClusterId,
    shown: Result<NodeName, String>,
    why: Option<String>,
}

impl fmt::Display for Stranger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cluster, shown, why } = self;
        match shown {
            Ok(name) if name.cluster != *cluster => write!(
                f,
                "the peer claims to be node {} of another cluster, {}; this node belongs to cluster {cluster}",
                name.node, name.cluster
            )?,
            Ok(name) => write!(f, "the peer claims to be node {} of this cluster", name.node)?,
            Err(unreadable) => f.write_str(unreadable)?,
        }
        why.iter().try_for_each(|why| write!(f, " ({why})"))
    }
}
