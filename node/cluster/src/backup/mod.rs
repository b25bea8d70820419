//! Encrypted copies of the replicated state, and new clusters that start from one.
//!
//! ```text
//!  replica ─ encrypt ─▶ bytes ─ Backup::decrypt ─▶ Backup ─ RestoreDirectory::finish ─▶ data directory ─ first start ─▶ cluster
//! ```
//!
//! A backup contains neither the cluster secret nor the CA. Encrypted resources are re-encrypted with the backup's key,
//! and again with the new cluster's secret. The two clusters share no credentials, so they refuse each other's nodes.

mod restore;

use std::num::NonZeroU32;
use std::str::FromStr;

use ring::pbkdf2;

pub use self::restore::RestoreDirectory;
pub(crate) use self::restore::prepare_first_start;
use crate::identity::ClusterId;
use crate::identity::secret::{ClusterSecret, Purpose};
use crate::keyring::Keyring;
use crate::raft::replica::Replica;
use crate::state::State;
use crate::state::archive::Segment;
use crate::state::ciphertext::Ciphertext;
use crate::state::resources::Resources;
use crate::state::snapshot::Restored;

/// The PBKDF2-HMAC-SHA256 iteration count. It is part of the backup format.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(600_000).expect("the count is not zero");

/// The key of one backup.
pub struct BackupKey([u8; 32]);

/// A decrypted copy of a cluster's state.
pub struct Backup {
    state: State,
    /// No revision or ID in the state is greater than this log index.
    index: u64,
    cluster: ClusterId,
    /// The secret that the state's resources are encrypted with.
    secret: ClusterSecret,
}

impl BackupKey {
    /// Derives a key from a passphrase. This is deliberately slow.
    pub fn derive(passphrase: &str, salt: &str) -> Self {
        let mut key = [0; 32];
        pbkdf2::derive(
            pbkdf2::PBKDF2_HMAC_SHA256,
            ITERATIONS,
            salt.as_bytes(),
            passphrase.as_bytes(),
            &mut key,
        );
        Self(key)
    }

    /// The key as 64 hexadecimal digits.
    pub fn to_hex(&self) -> String {
        hex::encode(self.0)
    }
}

impl FromStr for BackupKey {
    type Err = &'static str;

    /// The error never includes the key.
    fn from_str(text: &str) -> Result<Self, &'static str> {
        let mut key = [0; 32];
        hex::decode_to_slice(text, &mut key).map_err(|_| "expected a key of 64 hexadecimal digits")?;
        Ok(Self(key))
    }
}

/// Copies the replica's state at one log position. Returns the cluster ID, followed by the encrypted snapshot.
pub fn encrypt(replica: &Replica, keyring: &Keyring, key: &BackupKey) -> Result<Vec<u8>, String> {
    let state = replica.with_state(State::clone);
    // Read the index after the copy, so that it is not too low.
    let (last_applied, _members) = replica.position();
    let index = last_applied.map_or(0, |position| position.index);
    let cluster = ClusterId::from_bytes(state.cluster_id()).ok_or("there is no cluster yet")?;
    Backup { state, index, cluster, secret: keyring.secret() }.encrypt(key)
}

/// The key that protects the IDs which clients get for objects stored at providers, such as files. A cluster derives it
/// from its secret. A restored cluster inherits it from the backup instead, so that those IDs stay valid.
pub(crate) fn object_key(state: &State, cluster: ClusterId, secret: &ClusterSecret) -> [u8; 32] {
    if let Some(Ciphertext(encrypted)) = state.object_key()
        && let Ok(decrypted) = secret.decrypt(cluster, Purpose::Resources, encrypted)
        && let Ok(inherited) = <[u8; 32]>::try_from(decrypted)
    {
        return inherited;
    }
    secret.permanent_key(cluster, Purpose::Objects)
}

impl Backup {
    /// Decrypts and verifies the result of [`encrypt`].
    pub fn decrypt(bytes: &[u8], key: &BackupKey) -> Result<Self, String> {
        let (id, encrypted) = bytes.split_first_chunk::<16>().ok_or("the state is truncated")?;
        let cluster = ClusterId::from_bytes(*id).ok_or("the state has an invalid cluster ID")?;
        let secret = ClusterSecret::from_key(key.0);
        let snapshot = secret
            .decrypt(cluster, Purpose::Backup, encrypted)
            .map_err(|_| "cannot decrypt the state: the passphrase is wrong, or the backup was modified")?;
        // The random number only seeds an in-memory hash index. `position` holds the log index that `snapshot` wrote.
        let Restored { state, position } =
            State::read(&snapshot[..], rand::random()).map_err(|error| error.to_string())?;
        let index = <[u8; 8]>::try_from(position).map_err(|_| "the state has an invalid log index")?;
        Ok(Self { state, index: u64::from_le_bytes(index), cluster, secret })
    }

    /// The cluster that the state was copied from.
    pub const fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// The configuration resources.
    pub const fn resources(&self) -> &Resources {
        self.state.resources()
    }

    /// The keys that decrypt the resources.
    pub fn keyring(&self) -> Keyring {
        Keyring::fixed(self.cluster, self.secret.clone())
    }

    /// The segments that complete the state. The rows of a segment that was being closed are in the state itself.
    pub fn segments(&self) -> &[Segment] {
        &self.state.history().archive.segments
    }

    /// Removes the cluster's credentials, re-encrypts the resources with `key`, and encrypts the whole snapshot.
    fn encrypt(mut self, key: &BackupKey) -> Result<Vec<u8>, String> {
        self.state.remove_credentials();
        self.reencrypt(self.cluster, ClusterSecret::from_key(key.0))?;
        let snapshot = self.snapshot()?;
        let Self { state, cluster, secret, .. } = self;
        drop(state);
        let mut bytes = secret.encrypt(cluster, Purpose::Backup, &snapshot);
        // Prepend the cluster ID in plaintext: `decrypt` needs it to derive the encryption key.
        bytes.splice(..0, cluster.bytes());
        Ok(bytes)
    }

    /// Re-encrypts the resources, the MCP grants and the object key for another cluster and secret. The ciphertext of a
    /// resource or a grant is bound to its key.
    fn reencrypt(&mut self, cluster: ClusterId, secret: ClusterSecret) -> Result<(), String> {
        let convert = |purpose, name: &str, Ciphertext(old): &Ciphertext| {
            let plain = self
                .secret
                .decrypt_named(self.cluster, purpose, (old.as_slice(), name))
                .map_err(|error| format!("{name}: {error}"))?;
            Ok(Ciphertext(secret.encrypt_named(cluster, purpose, (plain.as_slice(), name))))
        };
        self.state.reencrypt(|key, old| convert(Purpose::Resources, &key.to_string(), old))?;
        self.state
            .reencrypt_mcp_grants(|key, old| convert(Purpose::McpGrants, &key.associated_data(), old))?;
        let object_key = object_key(&self.state, self.cluster, &self.secret);
        self.state.set_object_key(Ciphertext(secret.encrypt(cluster, Purpose::Resources, &object_key)));
        self.cluster = cluster;
        self.secret = secret;
        Ok(())
    }

    fn snapshot(&self) -> Result<Vec<u8>, String> {
        self.state.write(self.index.to_le_bytes().to_vec(), Vec::new()).map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod backup_test;
