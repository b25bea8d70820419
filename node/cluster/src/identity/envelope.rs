//! Delivers a new version of the cluster secret to one node, encrypted as in the base mode of HPKE (RFC 9180).
//!
//! A key rotation is replicated with one *envelope* per node, which only that node can open. An envelope is an
//! ephemeral X25519 public key, followed by the encrypted secret. The encryption key is derived from the X25519 shared
//! secret and both public keys.

use curve25519_dalek::MontgomeryPoint;
use ring::agreement::{self, EphemeralPrivateKey, UnparsedPublicKey, X25519};
use ring::rand::SystemRandom;

use super::ClusterId;
use super::secret::{ClusterSecret, Key, Purpose};
use crate::state::keys::Rotation;

/// The X25519 key with which a node opens its envelopes.
#[derive(Clone)]
pub(crate) struct EnvelopeKey(Key);

impl EnvelopeKey {
    /// Derives the key from the private key of the node's certificate, so that the node has only one to keep.
    pub(super) fn derive(cluster: ClusterId, private_key: &[u8]) -> Self {
        Self(ClusterSecret::derive(&cluster.bytes(), private_key, Purpose::Envelope).first())
    }

    pub(super) fn public(&self) -> [u8; 32] {
        MontgomeryPoint::mul_base_clamped(self.0).to_bytes()
    }

    /// Opens the envelope for `node`, and returns the cluster secret with all versions up to that of `rotation`.
    /// Returns `None` if `rotation` has no envelope that this key opens.
    pub(crate) fn open(&self, cluster: ClusterId, node: u64, rotation: &Rotation) -> Option<ClusterSecret> {
        let envelope = rotation.envelopes.get(&node)?;
        let (ephemeral, encrypted) = envelope.0.split_first_chunk()?;
        let shared = MontgomeryPoint(*ephemeral).mul_clamped(self.0);
        let key = encryption_key(shared.as_bytes(), ephemeral, &self.public());
        let newest = key.decrypt(cluster, Purpose::Envelope, encrypted).ok()?.try_into().ok()?;

        // The envelope has only the newest version, which decrypts the earlier ones.
        let secret = ClusterSecret::from_newest(cluster, newest, &rotation.earlier.0).ok()?;
        (secret.version() == rotation.version).then_some(secret)
    }
}

/// Creates an envelope with the newest version of `secret`. Returns `None` if `recipient` is not a valid public key.
pub(crate) fn seal(cluster: ClusterId, secret: &ClusterSecret, recipient: &[u8; 32]) -> Option<Vec<u8>> {
    let private = EphemeralPrivateKey::generate(&X25519, &SystemRandom::new()).ok()?;
    let public = private.compute_public_key().ok()?;
    let derive = |shared: &[u8]| encryption_key(shared, public.as_ref(), recipient);
    let key =
        agreement::agree_ephemeral(private, &UnparsedPublicKey::new(&X25519, recipient), derive).ok()?;
    Some([public.as_ref(), &key.encrypt(cluster, Purpose::Envelope, &secret.newest())].concat())
}

/// Derives an envelope's key. It is a `ClusterSecret` only in order to use that type's `encrypt` and `decrypt`.
fn encryption_key(shared: &[u8], ephemeral: &[u8], recipient: &[u8]) -> ClusterSecret {
    ClusterSecret::derive(&[ephemeral, recipient].concat(), shared, Purpose::Envelope)
}

#[cfg(test)]
mod tests {
    use tollgate_ratelimit::time::Timestamp;

    use super::*;
    use crate::state::ciphertext::Ciphertext;

    #[test]
    fn only_the_recipient_opens_an_envelope() {
        let cluster = ClusterId::random();
        let member = EnvelopeKey::derive(cluster, b"a member's key");
        let removed = EnvelopeKey::derive(cluster, b"a removed node's key");
        let secret = ClusterSecret::random().rotated().rotated();
        let rotation = Rotation {
            version: 2,
            at: Timestamp(0),
            overlap: None,
            envelopes: [(1, Ciphertext(seal(cluster, &secret, &member.public()).unwrap()))].into(),
            earlier: Ciphertext(secret.encrypt_earlier(cluster)),
        };
        assert_eq!(member.open(cluster, 1, &rotation), Some(secret.clone()));
        assert_eq!(removed.open(cluster, 1, &rotation), None);
        assert_eq!(removed.open(cluster, 2, &rotation), None);
        assert_eq!(seal(cluster, &secret, &[0; 32]), None, "anybody could open an envelope for this point");
    }
}
