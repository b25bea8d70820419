//! A node's identity, as stored in its data directory.
//!
//! The identity has the IDs of the node and its cluster, the cluster secret, and a certificate from the cluster's CA
//! (the *authority*). It also has the *incarnation*, a counter by which the leader tells the node's sessions apart.
//!
//! The node that creates a cluster *bootstraps* it. Other nodes *join* it with the join token.
//!
//! The secret gains a *version* with each rotation. The first is in the identity file, and the later ones are in a file
//! of their own. If the operator supplies a *wrapping key*, both files are *wrapped*: encrypted with that key.

use std::fmt;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::{KeyPair, PublicKeyData as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use serde::{Deserialize, Serialize};

use super::authority::{Authority, LEAF_LIFETIME, RENEW_AFTER, new_key};
use super::directory::{ADMIN_TOKEN_FILE, Directory, DirectoryError, PREVIOUS, Rewrapped};
use super::envelope::EnvelopeKey;
use super::joining::{Admitted, JoinGrant};
use super::record::FileFormat;
use super::secret::{ClusterSecret, Key};
use super::token::{Fingerprint, JoinToken, TokenHash, unix_seconds};
use super::wrapping::Wrapping;
use super::{ClusterId, JoiningNode, Leaf, NodeName, token_file};
use crate::state::ciphertext::Ciphertext;
use crate::state::cluster::{self, Secrets};
use crate::state::keys::{Holder, PublicKeys};

const FILE: FileFormat = FileFormat { name: "identity", magic: *b"TGID", format: 1 };
/// The versions of the cluster secret after the first.
const LATER_KEYS: FileFormat = FileFormat { name: "later-keys", magic: *b"TGLK", format: 1 };
/// The content of the identity file once the node has left its cluster. The file is overwritten and not deleted,
/// because a restart without it would bootstrap a new cluster.
const ERASED: &[u8] = b"erased\n";
/// If a certificate's issue time is further in the future than this, it was issued with a wrong clock.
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
    secret: ClusterSecret,
    /// Whether the keys were erased from the directory, and must not be written again.
    is_erased: bool,
}

#[derive(Clone, Serialize, Deserialize)]
struct StoredIdentity {
    cluster: ClusterId,
    node: u64,
    /// Increases with each new node session: at each start, and when the leader has dropped the current session.
    incarnation: u64,
    /// The machine's boot ID at the latest start.
    boot: String,
    /// The first version of the cluster secret.
    secret: Key,
    /// The CA certificate, in DER.
    authority: Vec<u8>,
    /// The encrypted CA key, on the bootstrap node only. It is needed until the cluster's first entry is committed.
    encrypted_authority_key: Option<Vec<u8>>,
    /// This node's certificate, in DER.
    certificate: Vec<u8>,
    /// The private key of `certificate`, in PKCS #8 DER. It never changes, because the cluster knows the node by it.
    key: Vec<u8>,
    /// When `certificate` was issued, in Unix seconds.
    issued_s: u64,
}

impl NodeIdentity {
    /// Whether the directory already contains a node identity.
    pub fn exists_in(directory: &Path) -> bool {
        directory.join(FILE.name).exists()
    }

    /// Fails if the directory has an identity that these keys do not open. Changes nothing.
    pub fn check_wrapping(directory: &Path, wrapping: &Wrapping) -> Result<(), DirectoryError> {
        let path = directory.join(FILE.name);
        // `open` reports any other problem.
        let Ok(stored) = std::fs::read(&path) else { return Ok(()) };
        wrapping.unwrap(stored).map(drop).map_err(|cause| DirectoryError::unwrap(path, cause))
    }

    /// Loads the identity, if there is one. An existing node starts a new incarnation, which is persisted before use.
    /// Afterwards, its files are wrapped as the directory is configured.
    pub fn open(directory: Directory) -> Result<OpenedDirectory, DirectoryError> {
        if directory.read(FILE.name)?.as_deref() == Some(ERASED) {
            return Err(DirectoryError::Erased { path: directory.path().to_owned() });
        }
        let stored = FILE.read::<StoredIdentity>(&directory)?;
        rewrap_previous(&directory);
        let Some(mut stored) = stored else {
            return Ok(OpenedDirectory::Empty(directory));
        };
        if let Err(error) = KeyPair::try_from(stored.key.as_slice()) {
            return Err(directory.corrupt(FILE.name, error.to_string()));
        }
        let later: Vec<Key> = LATER_KEYS.read(&directory)?.unwrap_or_default();
        let secret = ClusterSecret::from_versions(stored.secret, &later);

        token_file::rewrap(&directory)?;
        match (directory.rewrap(FILE.name)?, directory.is_wrapped()) {
            (Rewrapped::Yes, true) => tracing::info!("encrypted this node's keys with the new wrapping key"),
            (Rewrapped::Yes, false) => {
                tracing::warn!(
                    "this node's keys are no longer encrypted, because it has only a previous wrapping key"
                );
            }
            (Rewrapped::No, _) => {}
        }
        directory.rewrap(LATER_KEYS.name)?;
        stored.boot = read_boot_id();
        stored.incarnation += 1;
        FILE.replace(&directory, &stored)?;
        // A crash right after joining may have left the file of the join request behind.
        JoiningNode::remove_file(&directory)?;
        Ok(OpenedDirectory::Existing(Box::new(Self { directory, stored, secret, is_erased: false })))
    }

    /// Creates a new cluster's first node, with the ID `node`, and writes the join token to the directory.
    pub fn bootstrap(directory: Directory, node: u64, now: SystemTime) -> Result<Self, DirectoryError> {
        let cluster = ClusterId::random();
        let secret = ClusterSecret::random();
        let authority = Authority::create(cluster, now);
        let key = new_key();
        let certificate = issue_certificate(&authority, node, &key, now);
        // Write the token first, so that it exists whenever the identity does.
        token_file::erase(&directory)?;
        token_file::write(&directory, &JoinToken::new(cluster, authority.fingerprint(), None))?;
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
            secret: secret.first(),
            authority,
            encrypted_authority_key,
            certificate,
            key,
            issued_s,
        };
        // The identity is written last, because its presence marks the directory as initialized.
        write_later_keys(&directory, &secret)?;
        FILE.replace(&directory, &stored)?;
        Ok(Self { directory, stored, secret, is_erased: false })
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
        FILE.replace(self.writable()?, &self.stored)?;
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

    /// The cluster secret as it is stored. The `Keyring` of a running node may already have a newer version.
    pub fn secret(&self) -> &ClusterSecret {
        &self.secret
    }

    /// Stores the cluster secret after a rotation has added a version to it.
    pub(crate) fn store_secret(&mut self, secret: &ClusterSecret) -> Result<(), DirectoryError> {
        write_later_keys(self.writable()?, secret)?;
        self.secret = secret.clone();
        Ok(())
    }

    /// The key that opens this node's envelopes, in which it receives new versions of the cluster secret.
    pub(crate) fn envelope_key(&self) -> EnvelopeKey {
        EnvelopeKey::derive(self.stored.cluster, &self.stored.key)
    }

    /// This node's report to the cluster: its public keys, and the newest version of the secret that it has stored.
    pub(crate) fn holder(&self) -> Holder {
        let Fingerprint(certificate) = Fingerprint::of(&self.key_pair().subject_public_key_info());
        let keys = PublicKeys { certificate, envelope: self.envelope_key().public() };
        Holder { keys, version: self.secret.version(), is_wrapped: self.is_wrapped() }
    }

    /// Whether a wrapping key protects the keys on this node's disk.
    pub const fn is_wrapped(&self) -> bool {
        self.directory.is_wrapped()
    }

    /// Erases all keys and tokens from the directory. The node can never start again.
    pub(crate) fn erase(&mut self) -> Result<(), DirectoryError> {
        self.is_erased = true;
        // Try every step even if one fails: on a full disk, files cannot be replaced but can still be removed.
        let results = [
            token_file::erase(&self.directory),
            self.directory.erase(ADMIN_TOKEN_FILE),
            self.directory.erase(LATER_KEYS.name),
            self.directory.overwrite(FILE.name, ERASED),
        ];
        results.into_iter().collect()
    }

    fn writable(&self) -> Result<&Directory, DirectoryError> {
        if self.is_erased {
            return Err(DirectoryError::Erased { path: self.directory.path().to_owned() });
        }
        Ok(&self.directory)
    }

    fn key_pair(&self) -> KeyPair {
        KeyPair::try_from(self.stored.key.as_slice())
            .expect("the key was generated here, or checked by `open`")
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

    /// Whether it is time to call [`renew`](Self::renew). A certificate that a wrong clock has dated in the future is
    /// also due, because older releases made it valid only from that date on.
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

    /// Issues a certificate that is valid for another year, and trusts `authority` from now on. If that cannot be
    /// stored, nothing changes, so the renewal stays due.
    pub fn renew(&mut self, authority: &Authority, now: SystemTime) -> Result<(), DirectoryError> {
        let mut renewed = self.stored.clone();
        renewed.certificate = issue_certificate(authority, renewed.node, &self.key_pair(), now).to_vec();
        renewed.issued_s = unix_seconds(now);
        if renewed.authority != authority.certificate().as_ref() {
            renewed.authority = authority.certificate().to_vec();
            renewed.encrypted_authority_key = None;
        }
        FILE.replace(self.writable()?, &renewed)?;
        self.stored = renewed;
        Ok(())
    }

    /// Reads the join token from the directory. Only the node that bootstrapped the cluster or rotated the token has
    /// one.
    pub fn token(&self) -> Result<Option<JoinToken>, DirectoryError> {
        token_file::read(&self.directory)
    }

    /// Removes the directory's token unless it matches the current hash, because a replaced token is no longer valid.
    pub fn remove_stale_token(&self, current: Option<TokenHash>) -> Result<(), DirectoryError> {
        match self.token()? {
            Some(token) if Some(token.hash()) != current => token_file::erase(&self.directory),
            Some(_) | None => Ok(()),
        }
    }

    /// Writes a token to the directory, readable only by its owner.
    pub fn save_token(&self, token: &JoinToken) -> Result<(), DirectoryError> {
        token_file::write(self.writable()?, token)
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

/// Applies the wrapping key to the files of a removed node that were set aside in the `PREVIOUS` subdirectory. They
/// need the same protection, because they hold the keys of the same cluster.
fn rewrap_previous(directory: &Directory) {
    for name in [FILE.name, LATER_KEYS.name, token_file::PLAIN, token_file::WRAPPED] {
        if let Err(error) = directory.rewrap(&format!("{PREVIOUS}/{name}")) {
            tracing::warn!("cannot apply the wrapping key to a removed node's data: {error}");
        }
    }
}

fn write_later_keys(directory: &Directory, secret: &ClusterSecret) -> Result<(), DirectoryError> {
    if secret.later().is_empty() {
        return directory.erase(LATER_KEYS.name);
    }
    LATER_KEYS.replace(directory, &secret.later())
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
