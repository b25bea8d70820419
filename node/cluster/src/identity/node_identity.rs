//! A node's identity, as stored in its data directory.
//!
//! The identity has the IDs of the node and its cluster, the cluster secret, and a certificate from the cluster's CA
//! (the *authority*). It also has the *incarnation*, a counter by which the leader tells the node's sessions apart.
//!
//! The node that creates a cluster *bootstraps* it. Other nodes *join* it with the join token.

use std::fmt;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::KeyPair;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use serde::{Deserialize, Serialize};

use super::authority::{Authority, LEAF_LIFETIME, RENEW_AFTER, new_key};
use super::directory::{Directory, DirectoryError};
use super::joining::{Admitted, JoinGrant};
use super::record::FileFormat;
use super::secret::ClusterSecret;
use super::token::{Fingerprint, JoinToken, TokenHash, unix_seconds};
use super::{ClusterId, JoiningNode, Leaf, NodeName};
use crate::state::ciphertext::Ciphertext;
use crate::state::cluster::{self, Secrets};

const FILE: FileFormat = FileFormat { name: "identity", magic: *b"TGID", format: 1 };
/// The name of the file with the join token.
const TOKEN: &str = "join-token";
/// A certificate that was issued later than this from now has a wrong date.
const MAX_CLOCK_SKEW: Duration = Duration::from_hours(12);

/// The result of opening a data directory.
#[derive(Debug)]
pub enum OpenedDirectory {
    /// The directory has no identity. The node must bootstrap a cluster or join one.
    Empty(Directory),
    /// The directory belongs to an existing node. Its incarnation has already been incremented.
    Existing(Box<NodeIdentity>),
}

/// A node's identity and its locked data directory.
pub struct NodeIdentity {
    directory: Directory,
    stored: StoredIdentity,
}

#[derive(Clone, Serialize, Deserialize)]
struct StoredIdentity {
    cluster: ClusterId,
    node: u64,
    /// Increases with each new node session: at each start, and when the leader has dropped the current session.
    incarnation: u64,
    /// The machine's boot ID at the latest start.
    boot: String,
    secret: ClusterSecret,
    /// The CA certificate, in DER.
    authority: Vec<u8>,
    /// The encrypted CA key, on the bootstrap node only. It is needed until the cluster's first entry is committed.
    encrypted_authority_key: Option<Vec<u8>>,
    /// This node's certificate, in DER.
    certificate: Vec<u8>,
    /// The private key of `certificate`, in PKCS #8 DER.
    key: Vec<u8>,
    /// When `certificate` was issued, in Unix seconds.
    issued_s: u64,
}

impl NodeIdentity {
    /// Whether the directory already contains a node identity.
    pub fn exists_in(directory: &Path) -> bool {
        directory.join(FILE.name).exists()
    }

    /// Loads the identity, if there is one. An existing node starts a new incarnation, which is persisted before use.
    pub fn open(directory: Directory) -> Result<OpenedDirectory, DirectoryError> {
        let Some(mut stored) = FILE.read::<StoredIdentity>(&directory)? else {
            return Ok(OpenedDirectory::Empty(directory));
        };
        stored.boot = read_boot_id();
        stored.incarnation += 1;
        FILE.replace(&directory, &stored)?;
        // A crash right after joining may have left the file of the join request behind.
        JoiningNode::remove_file(&directory)?;
        Ok(OpenedDirectory::Existing(Box::new(Self { directory, stored })))
    }

    /// Creates a new cluster's first node, with the ID `node`, and writes the join token to the directory.
    pub fn bootstrap(directory: Directory, node: u64, now: SystemTime) -> Result<Self, DirectoryError> {
        let cluster = ClusterId::random();
        let secret = ClusterSecret::random();
        let authority = Authority::create(cluster, now);
        let key = new_key();
        let certificate = issue_certificate(&authority, node, &key, now);
        // Write the token first, so that it exists whenever the identity does.
        write_token(&directory, &JoinToken::new(cluster, authority.fingerprint(), None))?;
        let encrypted_authority_key = Some(authority.encrypted_key(&secret));
        let authority = authority.certificate().to_vec();
        // The first node admits itself: it builds the grant that a joining node would receive.
        let grant = JoinGrant { node, certificate: certificate.to_vec(), authority, secret };
        Self::create(directory, Admitted { cluster, grant, key }, encrypted_authority_key, now)
    }

    /// Stores the identity of a node that has just joined.
    pub fn joined(directory: Directory, admitted: Admitted, now: SystemTime) -> Result<Self, DirectoryError> {
        let identity = Self::create(directory, admitted, None, now)?;
        // The saved join request was needed only for retries.
        JoiningNode::remove_file(&identity.directory)?;
        Ok(identity)
    }

    /// Writes the identity of a new node, in its first incarnation.
    fn create(
        directory: Directory,
        admitted: Admitted,
        encrypted_authority_key: Option<Vec<u8>>,
        now: SystemTime,
    ) -> Result<Self, DirectoryError> {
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
        FILE.replace(&directory, &stored)?;
        Ok(Self { directory, stored })
    }

    /// The node's ID and cluster.
    pub fn name(&self) -> NodeName {
        NodeName { node: self.stored.node, cluster: self.stored.cluster }
    }

    /// Starts a new incarnation without a restart, after the session was lost. It is persisted before use.
    pub fn next_incarnation(&mut self) -> Result<u64, DirectoryError> {
        self.skip_incarnations(self.stored.incarnation)
    }

    /// Starts a new incarnation that is greater than `used`. It is persisted before use.
    pub fn skip_incarnations(&mut self, used: u64) -> Result<u64, DirectoryError> {
        self.stored.incarnation = self.stored.incarnation.max(used) + 1;
        FILE.replace(&self.directory, &self.stored)?;
        Ok(self.stored.incarnation)
    }

    /// The machine's boot ID, which changes at each reboot. If the system provides none, `stored.boot` is empty and
    /// does not parse. The result is then random, so that the caller assumes a reboot.
    pub fn boot_id(&self) -> [u8; 16] {
        // The ID is a UUID, so drop its hyphens.
        let hex: String = self.stored.boot.chars().filter(char::is_ascii_hexdigit).collect();
        u128::from_str_radix(&hex, 16).map_or_else(|_| rand::random(), u128::to_be_bytes)
    }

    /// The current incarnation, which is greater than all earlier ones.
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

    /// The credentials that the bootstrap node puts into the cluster's first Raft entry: the hash of the join token,
    /// and the CA in its stored form (`cluster::Authority`), whose key is encrypted.
    pub(crate) fn initial_secrets(&self) -> Result<Secrets, DirectoryError> {
        let authority = self.encrypted_authority_key().map(|key| cluster::Authority {
            certificate: self.stored.authority.clone(),
            key: Ciphertext(key.to_vec()),
        });
        Ok(Secrets {
            join_token: self.token()?.map(|token| token.hash().0),
            authority,
            // Without stored keys, gossip uses a key derived from the cluster secret.
            gossip_keys: Vec::new(),
        })
    }

    /// The locked data directory.
    pub(crate) const fn directory(&self) -> &Directory {
        &self.directory
    }

    /// The node's certificate from the cluster CA, with its private key.
    pub fn leaf(&self) -> Leaf {
        let chain = vec![CertificateDer::from(self.stored.certificate.clone()), self.authority()];
        Leaf { chain, key: PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(self.stored.key.clone())) }
    }

    /// Whether it is time to call [`renew`](Self::renew). That is also so if a wrong clock has dated the certificate in
    /// the future, because older releases made it valid only from that date on.
    pub fn renewal_is_due(&self, now: SystemTime) -> bool {
        let now_s = unix_seconds(now);
        let is_old = now_s.saturating_sub(self.stored.issued_s) >= RENEW_AFTER.as_secs();
        let is_from_the_future = self.stored.issued_s.saturating_sub(now_s) > MAX_CLOCK_SKEW.as_secs();
        is_old || is_from_the_future
    }

    /// When this node's certificate expires, unless it is renewed.
    pub fn certificate_expires_at(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_secs(self.stored.issued_s) + LEAF_LIFETIME
    }

    /// Generates a new key and issues a certificate that is valid for another year. If that cannot be stored, nothing
    /// changes, so the renewal stays due.
    pub fn renew(&mut self, authority: &Authority, now: SystemTime) -> Result<(), DirectoryError> {
        let key = new_key();
        let mut renewed = self.stored.clone();
        renewed.certificate = issue_certificate(authority, renewed.node, &key, now).to_vec();
        renewed.key = key.serialize_der();
        renewed.issued_s = unix_seconds(now);
        FILE.replace(&self.directory, &renewed)?;
        self.stored = renewed;
        Ok(())
    }

    /// Reads the join token from the directory. Only the node that bootstrapped the cluster or rotated the token has
    /// one.
    pub fn token(&self) -> Result<Option<JoinToken>, DirectoryError> {
        let Some(text) = self.directory.read(TOKEN)? else { return Ok(None) };
        let corrupt = |reason: String| self.directory.corrupt(TOKEN, reason);
        let text = String::from_utf8(text).map_err(|_| corrupt("expected one line of ASCII".to_owned()))?;
        text.parse().map(Some).map_err(corrupt)
    }

    /// Generates a token, which takes effect once its hash is in the replicated state. Then store it with `save_token`.
    pub fn new_token(&self, expires: Option<SystemTime>) -> JoinToken {
        JoinToken::new(self.stored.cluster, Fingerprint::of(&self.stored.authority), expires)
    }

    /// Removes the directory's token unless it matches the current hash, because a replaced token is no longer valid.
    pub fn remove_stale_token(&self, current: Option<TokenHash>) -> Result<(), DirectoryError> {
        match self.token()? {
            Some(token) if Some(token.hash()) != current => self.directory.remove(TOKEN),
            Some(_) | None => Ok(()),
        }
    }

    /// Writes a token to the directory, readable only by its owner.
    pub fn save_token(&self, token: &JoinToken) -> Result<(), DirectoryError> {
        write_token(&self.directory, token)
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

fn write_token(directory: &Directory, token: &JoinToken) -> Result<(), DirectoryError> {
    directory.replace(TOKEN, format!("{token}\n").as_bytes())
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
