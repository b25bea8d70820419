//! Who is on the other side of a connection. What webpki says decides; what is added here is to whom the stranger belongs,
//! since a misspelt address should not have to be found out with a packet dump.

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

/// A server's view: callers are nodes of the cluster.
#[derive(Debug)]
pub(super) struct PeersOnly {
    pub(super) cluster: ClusterId,
    pub(super) chain: Arc<dyn ClientCertVerifier>,
}

/// A client's view: the one that was called is the node that was meant.
#[derive(Debug)]
pub(super) struct NodesOnly {
    pub(super) cluster: ClusterId,
    pub(super) chain: Arc<WebPkiServerVerifier>,
}

/// A newcomer's view: any node of the cluster that its token names.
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

/// What a failed handshake says, for people.
pub(super) fn explained(error: &io::Error) -> String {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        // rustls shows what is not its own as Rust would write it.
        Some(Error::InvalidCertificate(CertificateError::Other(OtherError(stranger)))) => {
            format!("wrong certificate: {stranger}")
        }
        // Alerts are terse: what they most likely mean is added.
        Some(Error::AlertReceived(_)) => format!("{error}: {NOT_OURS}"),
        Some(_) | None => error.to_string(),
    }
}

/// What an alert of the other side most likely means.
pub(super) const NOT_OURS: &str = "it does not take our certificate; it may be of another cluster";

/// The names count only after the chain was found good.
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

/// Somebody who is not who was expected.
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
                "it says that it is node {} of another cluster, {}; this node belongs to cluster {cluster}",
                name.node, name.cluster
            )?,
            Ok(name) => write!(f, "it says that it is node {} of this cluster", name.node)?,
            Err(unreadable) => f.write_str(unreadable)?,
        }
        why.iter().try_for_each(|why| write!(f, " ({why})"))
    }
}
