//! A node that is joining a cluster. Its request is persisted, so that a retry after a lost response does not register
//! a second node.

use std::fmt;

use rcgen::{KeyPair, PublicKeyData};
use rustls::pki_types::CertificateDer;
use rustls::server::ParsedCertificate;
use serde::{Deserialize, Serialize};

use super::authority::new_key;
use super::directory::{Directory, DirectoryError};
use super::record::FileFormat;
use super::secret::ClusterSecret;
use super::token::{Fingerprint, JoinToken};
use super::{ClusterId, NodeName};

/// A node that has no ID yet.
pub struct JoiningNode {
    /// The request ID, by which the cluster recognizes retries.
    pub request: [u8; 16],
    key: KeyPair,
}

/// The credentials that the cluster returns to a joining node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinGrant {
    /// The node's Raft ID.
    pub node: u64,
    /// The node's certificate, in DER.
    pub certificate: Vec<u8>,
    /// The cluster's CA certificate, in DER.
    pub authority: Vec<u8>,
    /// The cluster secret.
    pub secret: ClusterSecret,
}

/// A joining node whose credentials were verified against the join token.
pub struct Admitted {
    pub(super) cluster: ClusterId,
    pub(super) grant: JoinGrant,
    pub(super) key: KeyPair,
}

impl Admitted {
    /// The node's assigned name.
    pub fn name(&self) -> NodeName {
        NodeName { node: self.grant.node, cluster: self.cluster }
    }
}

const FILE: FileFormat = FileFormat { name: "joining", magic: *b"TGJN", format: 1 };

#[derive(Serialize, Deserialize)]
struct StoredRequest {
    request: [u8; 16],
    key: Vec<u8>,
}

impl JoiningNode {
    /// Loads the join in progress from the directory, or starts a new one.
    pub fn load_or_create(directory: &Directory) -> Result<Self, DirectoryError> {
        if let Some(StoredRequest { request, key }) = FILE.read(directory)? {
            let key =
                KeyPair::try_from(key).map_err(|error| directory.corrupt(FILE.name, error.to_string()))?;
            directory.rewrap(FILE.name)?;
            return Ok(Self { request, key });
        }
        let key = new_key();
        let joining = Self { request: rand::random(), key };
        FILE.replace(
            directory,
            &StoredRequest { request: joining.request, key: joining.key.serialize_der() },
        )?;
        Ok(joining)
    }

    /// The public key to certify, as an uncompressed P-256 point.
    pub fn public_key(&self) -> &[u8] {
        self.key.public_key_raw()
    }

    /// Verifies that the credentials are from the token's cluster and CA, and that the certificate is for this node's
    /// key.
    pub fn accept(self, token: &JoinToken, grant: JoinGrant) -> Result<Admitted, String> {
        let certificate = CertificateDer::from(grant.certificate.as_slice());
        let name = NodeName::from_certificate(&certificate)?;
        let expected = NodeName { node: grant.node, cluster: token.cluster };
        if name != expected {
            return Err(format!("expected a certificate for {expected}, got one for {name}"));
        }
        let parsed = ParsedCertificate::try_from(&certificate).map_err(|error| error.to_string())?;
        if parsed.subject_public_key_info().as_ref() != self.key.subject_public_key_info() {
            return Err("expected a certificate for this node's key, got one for another key".to_owned());
        }
        if Fingerprint::of(&grant.authority) != token.fingerprint {
            return Err("the CA certificate does not match the fingerprint in the join token".to_owned());
        }
        Ok(Admitted { cluster: token.cluster, grant, key: self.key })
    }

    pub(super) fn remove_file(directory: &Directory) -> Result<(), DirectoryError> {
        directory.erase(FILE.name)
    }
}

impl fmt::Debug for Admitted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Admitted(node {} of {}, ..)", self.grant.node, self.cluster)
    }
}

impl fmt::Debug for JoiningNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JoiningNode(..)")
    }
}
