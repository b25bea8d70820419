//! The cluster secret, and encryption with keys derived from it.

use std::fmt;

use ring::aead::{self, Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use ring::hkdf;
use serde::{Deserialize, Serialize};

use super::ClusterId;

/// 256 random bits known only to the nodes of one cluster.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterSecret([u8; 32]);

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
}

/// The first byte of encrypted data. It is followed by a random nonce, the ciphertext and the tag.
const FORMAT: u8 = 1;

impl ClusterSecret {
    /// Generates the secret of a new cluster.
    pub fn random() -> Self {
        Self(rand::random())
    }

    /// Uses a backup's key in place of a cluster's secret.
    pub(crate) const fn from_key(key: [u8; 32]) -> Self {
        Self(key)
    }

    /// Derives the key for a purpose, using HKDF-SHA256 (RFC 5869) with the cluster ID as salt.
    pub fn key(&self, cluster: ClusterId, purpose: Purpose) -> [u8; 32] {
        let salt = hkdf::Salt::new(hkdf::HKDF_SHA256, &cluster.bytes());
        expand_key(&salt.extract(&self.0), purpose)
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
        let body =
            encrypt_with_nonce(&self.cipher(cluster, purpose), nonce, &associated_data(purpose, name), plain);
        [&[FORMAT][..], &nonce, &body].concat()
    }

    /// Decrypts data that `encrypt_named` produced for the same name.
    pub fn decrypt_named(
        &self,
        cluster: ClusterId,
        purpose: Purpose,
        (encrypted, name): (&[u8], &str),
    ) -> Result<Vec<u8>, DecryptError> {
        let (format, rest) = encrypted.split_first().ok_or(DecryptError::TooShort { bytes: 0 })?;
        if *format != FORMAT {
            return Err(DecryptError::UnsupportedFormat { supported: FORMAT, got: *format });
        }
        let (nonce, body) =
            rest.split_first_chunk().ok_or(DecryptError::TooShort { bytes: encrypted.len() })?;
        let mut body = body.to_vec();
        let aad = associated_data(purpose, name);
        let plain_bytes = self
            .cipher(cluster, purpose)
            .open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(&aad[..]), &mut body)
            .map_err(|_| DecryptError::AuthenticationFailed { purpose })?
            .len();
        body.truncate(plain_bytes);
        Ok(body)
    }

    fn cipher(&self, cluster: ClusterId, purpose: Purpose) -> LessSafeKey {
        let key = UnboundKey::new(&CHACHA20_POLY1305, &self.key(cluster, purpose));
        LessSafeKey::new(key.expect("the cipher takes a 32-byte key"))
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
        }
    }
}

fn expand_key(extracted: &hkdf::Prk, purpose: Purpose) -> [u8; 32] {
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
        assert_eq!(opened, Err(DecryptError::UnsupportedFormat { supported: 1, got: 9 }));
    }
}
