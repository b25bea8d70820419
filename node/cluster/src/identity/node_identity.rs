//! A node's identity, as stored in its data folder.

use std::fmt;
use std::path::Path;
use std::time::SystemTime;

use rcgen::KeyPair;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use serde::{Deserialize, Serialize};

use super::authority::{Authority, RENEW_AFTER, new_key};
use super::folder::{Folder, FolderError};
use super::joining::{Admitted, JoinGrant};
use super::record::FileFormat;
use super::secret::ClusterSecret;
use super::token::{Fingerprint, JoinToken, TokenHash, unix_seconds};
use super::{ClusterId, JoiningNode, Leaf, NodeName};
use crate::state::ciphertext::Ciphertext;
use crate::state::cluster::{self, Secrets};

const FILE: FileFormat = FileFormat { name: "identity", magic: *b"TGID", format: 1 };
const TOKEN: &str = "join-token";

/// The result of opening a data folder.
#[derive(Debug)]
pub enum OpenedFolder {
    /// The folder has no identity. The node must bootstrap a cluster or join one.
    Empty(Folder),
    /// The folder belongs to an existing node. Its incarnation has already been incremented.
    Existing(Box<NodeIdentity>),
}

/// A node's identity and its locked data folder.
pub struct NodeIdentity {
    folder: Folder,
    stored: StoredIdentity,
}

#[derive(Serialize, Deserialize)]
struct StoredIdentity {
    cluster: ClusterId,
    node: u64,
    /// The run number. It increases at each start, and when the ledger session is lost.
    incarnation: u64,
    /// The machine's boot ID at the latest start.
    boot: String,
    secret: ClusterSecret,
    /// The CA certificate, in DER.
    authority: Vec<u8>,
    /// The encrypted CA key, on the bootstrap node only. It is needed until the cluster's first entry is committed.
    encrypted_authority_key: Option<Vec<u8>>,
    certificate: Vec<u8>,
    key: Vec<u8>,
    /// When `certificate` was issued, in Unix seconds.
    issued_s: u64,
}

impl NodeIdentity {
    /// Whether the folder already contains a node identity.
    pub fn exists_in(folder: &Path) -> bool {
        folder.join(FILE.name).exists()
    }

    /// Loads the identity, if there is one. An existing node starts a new incarnation, which is persisted before use.
    pub fn open(folder: Folder) -> Result<OpenedFolder, FolderError> {
        let Some(mut stored) = FILE.read::<StoredIdentity>(&folder)? else {
            return Ok(OpenedFolder::Empty(folder));
        };
        stored.boot = read_boot_id();
        stored.incarnation += 1;
        FILE.replace(&folder, &stored)?;
        JoiningNode::remove_file(&folder)?;
        Ok(OpenedFolder::Existing(Box::new(Self { folder, stored })))
    }

    /// Creates a new cluster's first node, with the ID `node`, and writes the join token to the folder.
    pub fn bootstrap(folder: Folder, node: u64, now: SystemTime) -> Result<Self, FolderError> {
        let cluster = ClusterId::random();
        let secret = ClusterSecret::random();
        let authority = Authority::create(cluster, now);
        let key = new_key();
        let certificate = issue_certificate(&authority, node, &key, now);
        // Write the token first, so that it exists whenever the identity does.
        write_token(&folder, &JoinToken::new(cluster, authority.fingerprint(), None))?;
        let encrypted_authority_key = Some(authority.encrypted_key(&secret));
        let authority = authority.certificate().to_vec();
        let grant = JoinGrant { node, certificate: certificate.to_vec(), authority, secret };
        Self::create(folder, Admitted { cluster, grant, key }, encrypted_authority_key, now)
    }

    /// Stores the identity of a node that has just joined.
    pub fn joined(folder: Folder, admitted: Admitted, now: SystemTime) -> Result<Self, FolderError> {
        let identity = Self::create(folder, admitted, None, now)?;
        JoiningNode::remove_file(&identity.folder)?;
        Ok(identity)
    }

    fn create(
        folder: Folder,
        admitted: Admitted,
        encrypted_authority_key: Option<Vec<u8>>,
        now: SystemTime,
    ) -> Result<Self, FolderError> {
        let Admitted { cluster, grant: JoinGrant { node, certificate, authority, secret }, key } = admitted;
        let key = key.serialize_der();
        let incarnation = 1;
        let boot = read_boot_id();
        let issued_s = unix_seconds(now);
        let stored = StoredIdentity {
            cluster,
            node,
            incarnation,
            boot,
            secret,
            authority,
            encrypted_authority_key,
            certificate,
            key,
            issued_s,
        };
        FILE.replace(&folder, &stored)?;
        Ok(Self { folder, stored })
    }

    /// The node's ID and cluster.
    pub fn name(&self) -> NodeName {
        NodeName { node: self.stored.node, cluster: self.stored.cluster }
    }

    /// Starts a new incarnation without a restart, after the session was lost. It is persisted before use.
    pub fn next_incarnation(&mut self) -> Result<u64, FolderError> {
        self.stored.incarnation += 1;
        FILE.replace(&self.folder, &self.stored)?;
        Ok(self.stored.incarnation)
    }

    /// The machine's boot ID, or a random value if the system provides none.
    pub fn boot_id(&self) -> [u8; 16] {
        let hex: String = self.stored.boot.chars().filter(char::is_ascii_hexdigit).collect();
        u128::from_str_radix(&hex, 16).map_or_else(|_| rand::random(), u128::to_be_bytes)
    }

    /// The number of this run, which is greater than all earlier ones.
    pub fn incarnation(&self) -> u64 {
        self.stored.incarnation
    }

    /// The cluster secret.
    pub fn secret(&self) -> &ClusterSecret {
        &self.stored.secret
    }

    /// The cluster's CA certificate.
    pub fn authority(&self) -> CertificateDer<'static> {
        CertificateDer::from(self.stored.authority.clone())
    }

    /// The encrypted CA key for the cluster's first entry, if this node bootstrapped the cluster.
    pub fn encrypted_authority_key(&self) -> Option<&[u8]> {
        self.stored.encrypted_authority_key.as_deref()
    }

    /// The credentials in the first state of the cluster that this node created.
    pub(crate) fn initial_secrets(&self) -> Result<Secrets, FolderError> {
        let authority = self.encrypted_authority_key().map(|key| cluster::Authority {
            certificate: self.stored.authority.clone(),
            key: Ciphertext(key.to_vec()),
        });
        Ok(Secrets {
            join_token: self.token()?.map(|token| token.hash().0),
            authority,
            gossip_keys: Vec::new(),
        })
    }

    /// The locked data folder.
    pub(crate) const fn folder(&self) -> &Folder {
        &self.folder
    }

    /// The node's certificate from the cluster CA, with its private key.
    pub fn leaf(&self) -> Leaf {
        let chain = vec![CertificateDer::from(self.stored.certificate.clone()), self.authority()];
        Leaf { chain, key: PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(self.stored.key.clone())) }
    }

    /// Whether it is time to call [`renew`](Self::renew).
    pub fn renewal_is_due(&self, now: SystemTime) -> bool {
        unix_seconds(now).saturating_sub(self.stored.issued_s) >= RENEW_AFTER.as_secs()
    }

    /// Generates a new key and issues a certificate that is valid for another year.
    pub fn renew(&mut self, authority: &Authority, now: SystemTime) -> Result<(), FolderError> {
        let key = new_key();
        self.stored.certificate = issue_certificate(authority, self.stored.node, &key, now).to_vec();
        self.stored.key = key.serialize_der();
        self.stored.issued_s = unix_seconds(now);
        FILE.replace(&self.folder, &self.stored)
    }

    /// Reads the join token from the folder. Only the node that bootstrapped the cluster or rotated the token has one.
    pub fn token(&self) -> Result<Option<JoinToken>, FolderError> {
        let Some(text) = self.folder.read(TOKEN)? else { return Ok(None) };
        let token = String::from_utf8(text).map_err(|_| "expected one line of ASCII".to_owned());
        let token = token.and_then(|text| text.parse());
        token.map(Some).map_err(|reason| self.folder.corrupt(TOKEN, reason))
    }

    /// Generates a token, which takes effect once its hash is in the replicated state. Then store it with `save_token`.
    pub fn new_token(&self, expires: Option<SystemTime>) -> JoinToken {
        JoinToken::new(self.stored.cluster, Fingerprint::of(&self.stored.authority), expires)
    }

    /// Removes the folder's token unless it matches the current hash, because a replaced token is no longer valid.
    pub fn remove_stale_token(&self, current: Option<TokenHash>) -> Result<(), FolderError> {
        match self.token()? {
            Some(token) if Some(token.hash()) != current => self.folder.remove(TOKEN),
            Some(_) | None => Ok(()),
        }
    }

    /// Writes a token to the folder, readable only by its owner.
    pub fn save_token(&self, token: &JoinToken) -> Result<(), FolderError> {
        write_token(&self.folder, token)
    }
}

fn issue_certificate(
    authority: &Authority,
    node: u64,
    key: &KeyPair,
    now: SystemTime,
) -> CertificateDer<'static> {
    authority.issue(node, key.public_key_raw(), now).expect("generated keys are P-256")
}

fn write_token(folder: &Folder, token: &JoinToken) -> Result<(), FolderError> {
    folder.replace(TOKEN, format!("{token}\n").as_bytes())
}

fn read_boot_id() -> String {
    tollgate_runtime::machine::boot_id().unwrap_or_default()
}

impl fmt::Debug for NodeIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NodeIdentity({}, incarnation {})", self.name(), self.stored.incarnation)
    }
}

#[cfg(test)]
#[path = "node_identity_test.rs"]
mod tests;
