//! The cluster secret, which the manual calls the cluster key, and encryption with keys derived from it.
//!
//! The secret is a list of *versions*, numbered from 0, and each rotation adds one. New data is encrypted with the
//! newest version, and records that version's number so that it stays readable after later rotations. A version is
//! never used directly: HKDF derives a separate ChaCha20-Poly1305 key from it for each cluster and [`Purpose`].

use std::fmt;
use std::sync::Arc;

use ring::aead::{self, Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use ring::hkdf;

use super::ClusterId;

/// One version of the secret: 256 random bits.
pub(crate) type Key = [u8; 32];

/// All versions of a secret that only the nodes of one cluster know. Clones are cheap.
#[derive(Clone, PartialEq, Eq)]
pub struct ClusterSecret {
    /// Oldest first, and never empty.
    versions: Arc<[Key]>,
}

/// The purpose of a derived key. Keys for different purposes or clusters are independent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The private key of the certificate authority.
    Authority,
    /// Gossip keys in the replicated state.
    GossipKeys,
    /// Secrets in resources, such as provider credentials.
    Resources,
    /// The IDs of clients' MCP sessions.
    Sessions,
    /// The state in a backup. The secret is the backup's key.
    Backup,
    /// The tags that bind MCP task IDs to their owners.
    Tasks,
    /// The IDs of objects that providers store.
    Objects,
    /// Stored prompts and responses, from version 1 of the secret on.
    Content,
    /// The earlier versions of the secret.
    EarlierVersions,
    /// A new version on its way to one node.
    Envelope,
    /// The files in the data directory that have keys. The secret is the wrapping key.
    Wrapping,
    /// Users' OAuth tokens for MCP servers.
    McpGrants,
}

/// The first byte of data encrypted with version 0. It is followed by a random nonce, the ciphertext and the tag.
const FORMAT: u8 = 1;
/// The first byte for later versions. The version comes before the nonce, in four little-endian bytes.
const VERSIONED_FORMAT: u8 = 2;

impl ClusterSecret {
    /// Generates the secret of a new cluster.
    pub fn random() -> Self {
        Self::from_key(rand::random())
    }

    /// Uses any key, such as a backup's, as a secret with one version.
    pub(crate) fn from_key(key: Key) -> Self {
        Self::from_versions(key, &[])
    }

    /// Derives a secret with one version from other secret data, using HKDF-SHA256 (RFC 5869).
    pub(super) fn derive(salt: &[u8], data: &[u8], purpose: Purpose) -> Self {
        Self::from_key(derive_key(salt, data, purpose))
    }

    pub(crate) fn from_versions(first: Key, later: &[Key]) -> Self {
        Self { versions: [&[first], later].concat().into() }
    }

    /// Returns this secret with one more version.
    #[must_use]
    pub fn rotated(&self) -> Self {
        Self { versions: [&self.versions[..], &[rand::random()]].concat().into() }
    }

    /// The number of the newest version.
    pub fn version(&self) -> u32 {
        u32::try_from(self.later().len()).unwrap_or(u32::MAX)
    }

    pub(crate) fn first(&self) -> Key {
        self.versions[0]
    }

    /// The versions from 1 on.
    pub(crate) fn later(&self) -> &[Key] {
        &self.versions[1..]
    }

    pub(super) fn newest(&self) -> Key {
        self.versions[self.versions.len() - 1]
    }

    /// Encrypts all earlier versions with the newest.
    pub(crate) fn encrypt_earlier(&self, cluster: ClusterId) -> Vec<u8> {
        let earlier = self.versions[..self.versions.len() - 1].as_flattened();
        Self::from_key(self.newest()).encrypt(cluster, Purpose::EarlierVersions, earlier)
    }

    /// Restores all versions from the newest and the result of `encrypt_earlier`.
    pub(super) fn from_newest(cluster: ClusterId, newest: Key, earlier: &[u8]) -> Result<Self, DecryptError> {
        let earlier = Self::from_key(newest).decrypt(cluster, Purpose::EarlierVersions, earlier)?;
        let (earlier, _remainder) = earlier.as_chunks();
        Ok(Self { versions: [earlier, &[newest]].concat().into() })
    }

    /// Derives a key from version 0, so that no rotation changes it. For purposes whose output must stay the same.
    pub fn permanent_key(&self, cluster: ClusterId, purpose: Purpose) -> [u8; 32] {
        derive_key(&cluster.bytes(), &self.first(), purpose)
    }

    /// The key for a purpose in one version, if this secret has that version.
    pub fn key(&self, version: u32, cluster: ClusterId, purpose: Purpose) -> Option<[u8; 32]> {
        let key = self.versions.get(version as usize)?;
        Some(derive_key(&cluster.bytes(), key, purpose))
    }

    /// The number of the version with which this data was encrypted.
    pub fn version_of(encrypted: &[u8]) -> Result<u32, DecryptError> {
        split_version(encrypted).map(|(version, _rest)| version)
    }

    /// Encrypts with a random nonce, so equal inputs give different outputs.
    pub fn encrypt(&self, cluster: ClusterId, purpose: Purpose, plain: &[u8]) -> Vec<u8> {
        self.encrypt_named(cluster, purpose, (plain, ""))
    }

    /// Decrypts data that `encrypt` produced with the same secret and purpose.
    pub fn decrypt(
        &self,
        cluster: ClusterId,
        purpose: Purpose,
        encrypted: &[u8],
    ) -> Result<Vec<u8>, DecryptError> {
        self.decrypt_named(cluster, purpose, (encrypted, ""))
    }

    /// Encrypts data and binds it to `name`. Decryption with another name fails.
    pub fn encrypt_named(
        &self,
        cluster: ClusterId,
        purpose: Purpose,
        (plain, name): (&[u8], &str),
    ) -> Vec<u8> {
        let nonce: [u8; aead::NONCE_LEN] = rand::random();
        let cipher = cipher(&derive_key(&cluster.bytes(), &self.newest(), purpose));
        let body = encrypt_with_nonce(&cipher, nonce, &associated_data(purpose, name), plain);
        match self.version() {
            0 => [&[FORMAT][..], &nonce, &body].concat(),
            version => [&[VERSIONED_FORMAT][..], &version.to_le_bytes(), &nonce, &body].concat(),
        }
    }

    /// Decrypts data that `encrypt_named` produced for the same name.
    pub fn decrypt_named(
        &self,
        cluster: ClusterId,
        purpose: Purpose,
        (encrypted, name): (&[u8], &str),
    ) -> Result<Vec<u8>, DecryptError> {
        let (version, rest) = split_version(encrypted)?;
        let key = self.key(version, cluster, purpose).ok_or(DecryptError::UnknownVersion { version })?;
        let (nonce, body) =
            rest.split_first_chunk().ok_or(DecryptError::TooShort { bytes: encrypted.len() })?;
        let mut body = body.to_vec();
        let aad = associated_data(purpose, name);
        let plain_bytes = cipher(&key)
            .open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(&aad[..]), &mut body)
            .map_err(|_| DecryptError::AuthenticationFailed { purpose })?
            .len();
        body.truncate(plain_bytes);
        Ok(body)
    }
}

impl Purpose {
    fn label(self) -> &'static str {
        match self {
            Self::Authority => "tollgate authority v1",
            Self::GossipKeys => "tollgate gossip keys v1",
            Self::Resources => "tollgate resources v1",
            Self::Sessions => "tollgate sessions v1",
            Self::Backup => "tollgate backup v1",
            Self::Tasks => "tollgate tasks v1",
            Self::Objects => "tollgate objects v1",
            Self::Content => "tollgate content v1",
            Self::EarlierVersions => "tollgate earlier versions v1",
            Self::Envelope => "tollgate envelope v1",
            Self::Wrapping => "tollgate wrapping v1",
            Self::McpGrants => "tollgate mcp grants v1",
        }
    }
}

/// Splits encrypted data into the number of its secret's version, and the rest: nonce, ciphertext and tag.
fn split_version(encrypted: &[u8]) -> Result<(u32, &[u8]), DecryptError> {
    let too_short = DecryptError::TooShort { bytes: encrypted.len() };
    match encrypted.split_first().ok_or(too_short)? {
        (&FORMAT, rest) => Ok((0, rest)),
        (&VERSIONED_FORMAT, rest) => {
            let (version, rest) = rest.split_first_chunk().ok_or(too_short)?;
            Ok((u32::from_le_bytes(*version), rest))
        }
        (&got, _) => Err(DecryptError::UnsupportedFormat { supported: VERSIONED_FORMAT, got }),
    }
}

fn cipher(key: &[u8; 32]) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, key).expect("the cipher takes a 32-byte key"))
}

/// HKDF-SHA256 (RFC 5869).
fn derive_key(salt: &[u8], secret: &[u8], purpose: Purpose) -> [u8; 32] {
    let extracted = hkdf::Salt::new(hkdf::HKDF_SHA256, salt).extract(secret);
    let info = [purpose.label().as_bytes()];
    let mut key = [0; 32];
    let filled = extracted.expand(&info, hkdf::HKDF_SHA256).and_then(|okm| okm.fill(&mut key));
    filled.expect("32 bytes is within HKDF's output limit");
    key
}

fn encrypt_with_nonce(
    cipher: &LessSafeKey,
    nonce: [u8; aead::NONCE_LEN],
    aad: &[u8],
    plain: &[u8],
) -> Vec<u8> {
    let mut body = plain.to_vec();
    cipher
        .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(aad), &mut body)
        .expect("the data is far below the limit of 256 GiB per nonce");
    body
}

/// Builds the associated data. Labels contain no zero byte, so the encoding is unambiguous.
fn associated_data(purpose: Purpose, name: &str) -> Vec<u8> {
    let label = purpose.label().as_bytes();
    if name.is_empty() { label.to_vec() } else { [label, &[0], name.as_bytes()].concat() }
}

impl fmt::Debug for ClusterSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClusterSecret(..)")
    }
}

/// An error from decrypting data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecryptError {
    /// The data is too short.
    #[error("the encrypted data is too short ({bytes} bytes)")]
    TooShort {
        /// The data's length.
        bytes: usize,
    },
    /// The data has an unsupported format version.
    #[error("the encrypted data has format {got}, but this version supports {supported}")]
    UnsupportedFormat {
        /// The supported version.
        supported: u8,
        /// The data's version.
        got: u8,
    },
    /// The data was encrypted with a version of the secret that this node does not have.
    #[error(
        "the data was encrypted with version {version} of the cluster key, which this node does not have"
    )]
    UnknownVersion {
        /// The data's version.
        version: u32,
    },
    /// The data was modified, or was encrypted by another cluster or for another purpose.
    #[error("cannot decrypt {purpose:?} data: it was modified or encrypted with another key")]
    AuthenticationFailed {
        /// The expected purpose.
        purpose: Purpose,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decryption_requires_the_same_key() {
        let secret = ClusterSecret::random();
        let cluster = ClusterId::random();
        let encrypted = secret.encrypt(cluster, Purpose::Authority, b"key");
        assert_eq!(secret.decrypt(cluster, Purpose::Authority, &encrypted).unwrap(), b"key");
        assert_ne!(encrypted, secret.encrypt(cluster, Purpose::Authority, b"key"), "a nonce was reused");

        let other = Err(DecryptError::AuthenticationFailed { purpose: Purpose::Authority });
        assert_eq!(ClusterSecret::random().decrypt(cluster, Purpose::Authority, &encrypted), other);
        assert_eq!(secret.decrypt(ClusterId::random(), Purpose::Authority, &encrypted), other);
        assert!(secret.decrypt(cluster, Purpose::Resources, &encrypted).is_err());
        for at in 1..encrypted.len() {
            let mut flipped = encrypted.clone();
            flipped[at] ^= 1;
            assert_eq!(secret.decrypt(cluster, Purpose::Authority, &flipped), other, "byte {at}");
        }
        for length in 0..encrypted.len() {
            assert!(
                secret.decrypt(cluster, Purpose::Authority, &encrypted[..length]).is_err(),
                "{length} bytes"
            );
        }
    }

    #[test]
    fn named_ciphertext_requires_the_same_name() {
        let secret = ClusterSecret::random();
        let cluster = ClusterId::random();
        let encrypted = secret.encrypt_named(cluster, Purpose::Resources, (b"key", "default/a"));
        let open = |name| secret.decrypt_named(cluster, Purpose::Resources, (&encrypted, name));
        assert_eq!(open("default/a").unwrap(), b"key");
        for name in ["default/b", "", "default/"] {
            assert_eq!(
                open(name),
                Err(DecryptError::AuthenticationFailed { purpose: Purpose::Resources }),
                "{name}"
            );
        }
    }

    #[test]
    fn newer_ciphertext_format_is_reported() {
        let opened = ClusterSecret::random().decrypt(ClusterId::random(), Purpose::Resources, &[9; 40]);
        assert_eq!(opened, Err(DecryptError::UnsupportedFormat { supported: 2, got: 9 }));
    }

    #[test]
    fn a_new_version_reads_old_data_but_not_the_reverse() {
        let cluster = ClusterId::random();
        let old = ClusterSecret::random();
        let new = old.rotated().rotated();
        let read = |secret: &ClusterSecret, data: &[u8]| secret.decrypt(cluster, Purpose::Resources, data);
        assert_eq!(read(&new, &old.encrypt(cluster, Purpose::Resources, b"old")).unwrap(), b"old");

        let encrypted = new.encrypt(cluster, Purpose::Resources, b"new");
        assert_eq!(read(&new, &encrypted).unwrap(), b"new");
        assert_eq!(read(&old, &encrypted), Err(DecryptError::UnknownVersion { version: 2 }));
        assert!(
            read(&old.rotated().rotated(), &encrypted).is_err(),
            "a version does not follow from the last"
        );
        assert_eq!(
            new.permanent_key(cluster, Purpose::Objects),
            old.permanent_key(cluster, Purpose::Objects)
        );
        assert_eq!(ClusterSecret::from_newest(cluster, new.newest(), &new.encrypt_earlier(cluster)), Ok(new));
    }
}
