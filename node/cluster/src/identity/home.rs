//! A node's identity, as stored in its data folder.

use std::fmt;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::KeyPair;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use serde::{Deserialize, Serialize};

use super::authority::{Authority, RENEW_AFTER, new_key};
use super::files::Leaf;
use super::folder::{Folder, FolderError};
use super::newcomer::{Admission, Admitted};
use super::record::Form;
use super::secret::ClusterSecret;
use super::token::{Fingerprint, JoinToken, TokenHash};
use super::{ClusterId, Newcomer, NodeName};

const FILE: Form = Form { name: "identity", magic: *b"TGID", format: 1 };
const TOKEN: &str = "join-token";
/// Linux generates a new ID at each boot.
const BOOT: &str = "/proc/sys/kernel/random/boot_id";

/// The result of opening a data folder.
#[derive(Debug)]
pub enum Found {
    /// The folder has no identity. The node must bootstrap a cluster or join one.
    Nobody(Folder),
    /// The folder belongs to an existing node. Its incarnation has already been incremented.
    Known(Box<Home>),
}

/// A node's identity and its locked data folder.
pub struct Home {
    folder: Folder,
    written: Written,
    since: Since,
}

/// What kind of restart happened since the previous run in this folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Since {
    /// This is the first run.
    First,
    /// Only the process restarted, so everything that it wrote is intact.
    SameBoot,
    /// The machine rebooted, so unsynced writes may be lost.
    OtherBoot,
    /// The system provides no boot ID. Treat this as a reboot.
    Unknown,
}

#[derive(Serialize, Deserialize)]
struct Written {
    cluster: ClusterId,
    node: u64,
    incarnation: u64,
    boot: String,
    secret: ClusterSecret,
    authority: Vec<u8>,
    /// The encrypted CA key, on the bootstrap node only. It is needed until the cluster's first entry is committed.
    sealed_authority: Option<Vec<u8>>,
    certificate: Vec<u8>,
    key: Vec<u8>,
    issued_s: u64,
}

impl Home {
    /// Whether the folder already contains a node identity.
    pub fn is_in(folder: &Path) -> bool {
        folder.join(FILE.name).exists()
    }

    /// Loads the identity, if there is one. An existing node starts a new incarnation, which is persisted before use.
    pub fn open(folder: Folder) -> Result<Found, FolderError> {
        let Some(mut written) = FILE.read::<Written>(&folder)? else { return Ok(Found::Nobody(folder)) };
        let boot = boot();
        let since = match (written.boot.as_str(), boot.as_str()) {
            ("", _) | (_, "") => Since::Unknown,
            (before, now) if before == now => Since::SameBoot,
            _ => Since::OtherBoot,
        };
        written.boot = boot;
        written.incarnation += 1;
        FILE.replace(&folder, &written)?;
        Newcomer::forget(&folder)?;
        Ok(Found::Known(Box::new(Self { folder, written, since })))
    }

    /// Creates a new cluster's first node, with the ID `node`, and writes the join token to the folder.
    pub fn found(folder: Folder, node: u64, now: SystemTime) -> Result<Self, FolderError> {
        let (cluster, secret) = (ClusterId::random(), ClusterSecret::random());
        let authority = Authority::create(cluster, now);
        let key = new_key();
        let certificate = issued(&authority, node, &key, now);
        // Write the token first, so that it exists whenever the identity does.
        write_token(&folder, &JoinToken::new(cluster, authority.fingerprint(), None))?;
        let sealed_authority = Some(authority.sealed_key(&secret));
        let authority = authority.certificate().to_vec();
        let admission = Admission { node, certificate: certificate.to_vec(), authority, secret };
        Self::move_in(folder, Admitted { cluster, admission, key }, sealed_authority, now)
    }

    /// Stores the identity of a node that has just joined.
    pub fn joined(folder: Folder, admitted: Admitted, now: SystemTime) -> Result<Self, FolderError> {
        let home = Self::move_in(folder, admitted, None, now)?;
        Newcomer::forget(&home.folder)?;
        Ok(home)
    }

    fn move_in(
        folder: Folder,
        admitted: Admitted,
        sealed_authority: Option<Vec<u8>>,
        now: SystemTime,
    ) -> Result<Self, FolderError> {
        let Admitted { cluster, admission, key } = admitted;
        let Admission { node, certificate, authority, secret } = admission;
        let key = key.serialize_der();
        let (incarnation, boot, issued_s) = (1, boot(), seconds(now));
        let written = Written {
            cluster,
            node,
            incarnation,
            boot,
            secret,
            authority,
            sealed_authority,
            certificate,
            key,
            issued_s,
        };
        FILE.replace(&folder, &written)?;
        Ok(Self { folder, written, since: Since::First })
    }

    /// The node's ID and cluster.
    pub fn name(&self) -> NodeName {
        NodeName { node: self.written.node, cluster: self.written.cluster }
    }

    /// Starts a new incarnation without a restart, after the session was lost. It is persisted before use.
    pub fn begin_again(&mut self) -> Result<u64, FolderError> {
        self.written.incarnation += 1;
        FILE.replace(&self.folder, &self.written)?;
        Ok(self.written.incarnation)
    }

    /// The machine's boot ID, or a random value if the system provides none.
    pub fn boot(&self) -> [u8; 16] {
        let hex: String = self.written.boot.chars().filter(char::is_ascii_hexdigit).collect();
        u128::from_str_radix(&hex, 16).map_or_else(|_| rand::random(), u128::to_be_bytes)
    }

    /// The number of this run, which is greater than all earlier ones.
    pub fn incarnation(&self) -> u64 {
        self.written.incarnation
    }

    /// What kind of restart preceded this run.
    pub fn since(&self) -> Since {
        self.since
    }

    /// The cluster secret.
    pub fn secret(&self) -> &ClusterSecret {
        &self.written.secret
    }

    /// The cluster's CA certificate.
    pub fn authority(&self) -> CertificateDer<'static> {
        CertificateDer::from(self.written.authority.clone())
    }

    /// The encrypted CA key for the cluster's first entry, if this node bootstrapped the cluster.
    pub fn sealed_authority(&self) -> Option<&[u8]> {
        self.written.sealed_authority.as_deref()
    }

    /// The node's certificate from the cluster CA, with its private key.
    pub fn leaf(&self) -> Leaf {
        let chain = vec![CertificateDer::from(self.written.certificate.clone()), self.authority()];
        Leaf { chain, key: PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(self.written.key.clone())) }
    }

    /// Whether it is time to call [`renew`](Self::renew).
    pub fn renewal_is_due(&self, now: SystemTime) -> bool {
        seconds(now).saturating_sub(self.written.issued_s) >= RENEW_AFTER.as_secs()
    }

    /// Generates a new key and issues a certificate that is valid for another year.
    pub fn renew(&mut self, authority: &Authority, now: SystemTime) -> Result<(), FolderError> {
        let key = new_key();
        self.written.certificate = issued(authority, self.written.node, &key, now).to_vec();
        self.written.key = key.serialize_der();
        self.written.issued_s = seconds(now);
        FILE.replace(&self.folder, &self.written)
    }

    /// Reads the join token from the folder. Only the node that bootstrapped the cluster or rotated the token has one.
    pub fn token(&self) -> Result<Option<JoinToken>, FolderError> {
        let Some(text) = self.folder.read(TOKEN)? else { return Ok(None) };
        let token = String::from_utf8(text).map_err(|_| "expected one line of ASCII".to_owned());
        let token = token.and_then(|text| text.parse());
        token.map(Some).map_err(|why| self.folder.damaged(TOKEN, why))
    }

    /// Generates a token, which takes effect once its hash is in the replicated state. Then store it with `save_token`.
    pub fn new_token(&self, expires: Option<SystemTime>) -> JoinToken {
        JoinToken::new(self.written.cluster, Fingerprint::of(&self.written.authority), expires)
    }

    /// Removes the folder's token unless it matches the current hash, because a replaced token is no longer valid.
    pub fn drop_old_token(&self, now: Option<TokenHash>) -> Result<(), FolderError> {
        match self.token()? {
            Some(token) if Some(token.hash()) != now => self.folder.remove(TOKEN),
            Some(_) | None => Ok(()),
        }
    }

    /// Writes a token to the folder, readable only by its owner.
    pub fn keep_token(&self, token: &JoinToken) -> Result<(), FolderError> {
        write_token(&self.folder, token)
    }
}

fn issued(authority: &Authority, node: u64, key: &KeyPair, now: SystemTime) -> CertificateDer<'static> {
    authority.issue(node, key.public_key_raw(), now).expect("generated keys are P-256")
}

fn write_token(folder: &Folder, token: &JoinToken) -> Result<(), FolderError> {
    folder.replace(TOKEN, format!("{token}\n").as_bytes())
}

fn boot() -> String {
    std::fs::read_to_string(BOOT).unwrap_or_default().trim().to_owned()
}

fn seconds(at: SystemTime) -> u64 {
    at.duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO).as_secs()
}

impl fmt::Debug for Home {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NodeIdentity({}, incarnation {})", self.name(), self.written.incarnation)
    }
}

#[cfg(test)]
#[path = "home_test.rs"]
mod tests;
