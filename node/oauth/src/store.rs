//! Reads and writes the grants in the replicated state. Keys are hashed and contents are encrypted here, so the Raft log
//! has neither a user's name nor a token.

use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hashbrown::HashSet;
use parking_lot::Mutex;
use ring::hmac;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tollgate_cluster::formats;
use tollgate_cluster::identity::secret::Purpose;
use tollgate_cluster::member::Member;
use tollgate_cluster::state::ciphertext::Ciphertext;
use tollgate_cluster::state::mcp_grants::{GrantChange, GrantKey, StoredGrant};
use tollgate_cluster::state::{Applied, Proposal, Refused};
use tollgate_config::Config;

use crate::error::Error;
use crate::grant::Grant;
use crate::user::User;

/// The timeout of an exchange with the leader. It covers an election.
pub(crate) const LEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for a read that can also do with outdated data.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// A node's access to all users' grants. Clones share it.
#[derive(Clone)]
pub struct Grants(pub(crate) Arc<Shared>);

pub(crate) struct Shared {
    pub(crate) member: Arc<Member>,
    pub(crate) config: Config,
    /// It is created at its first use, because it may come from the replicated state.
    hash_key: OnceLock<hmac::Key>,
    /// The grants for which this node runs a refresh task.
    pub(crate) refreshing: Mutex<HashSet<GrantKey>>,
    /// The number of claims that this node holds.
    pub(crate) claims: AtomicUsize,
}

impl Grants {
    pub fn new(member: Arc<Member>, config: Config) -> Self {
        let refreshing = Mutex::default();
        Self(Arc::new(Shared {
            member,
            config,
            hash_key: OnceLock::new(),
            refreshing,
            claims: AtomicUsize::new(0),
        }))
    }

    /// A keyed hash that stays the same after a key rotation, and in a cluster that is restored from a backup.
    pub(crate) fn hash(&self, parts: &[&str]) -> [u8; 16] {
        let key = self.0.hash_key.get_or_init(|| {
            let inherited = hmac::Key::new(hmac::HMAC_SHA256, &self.0.member.node.object_key());
            hmac::Key::new(hmac::HMAC_SHA256, hmac::sign(&inherited, b"tollgate mcp grants v1").as_ref())
        });
        let message = serde_json::to_vec(parts).expect("strings can be serialized");
        *hmac::sign(key, &message).as_ref().first_chunk().expect("SHA-256 has 32 bytes")
    }

    /// Case is ignored, because offboarding ends the access of every spelling.
    pub(crate) fn owner(&self, user: &str) -> [u8; 16] {
        self.hash(&["owner", &user.to_lowercase()])
    }

    pub(crate) fn key(&self, user: &User, server_id: &str) -> GrantKey {
        GrantKey { owner: self.owner(user.name()), server: self.hash(&["grant", user.name(), server_id]) }
    }

    pub(crate) fn stored(&self, key: &GrantKey) -> Option<Arc<StoredGrant>> {
        self.0.member.node.replica().with_state(|state| state.mcp_grants().get(key).cloned())
    }

    pub(crate) fn keys_of_owner(&self, owner: [u8; 16]) -> Vec<GrantKey> {
        let replica = self.0.member.node.replica();
        replica.with_state(|state| state.mcp_grants().of_owner(owner).map(|(key, _)| *key).collect())
    }

    /// Reads and decrypts an entry of this node's replica.
    pub(crate) fn read<T: DeserializeOwned>(&self, key: &GrantKey) -> Option<(Arc<StoredGrant>, T)> {
        let stored = self.stored(key)?;
        let content = self.decrypt(&key.associated_data(), &stored.content.0)?;
        Some((stored, content))
    }

    /// Reads a user's grant. One that was begun before an offboarding does not count, even after an undo.
    pub(crate) fn read_grant(&self, user: &User, key: &GrantKey) -> Option<(Arc<StoredGrant>, Grant)> {
        let (stored, grant) = self.read::<Grant>(key)?;
        self.0.config.latest().people.check_issued(user.name(), grant.connected_ms).ok()?;
        Some((stored, grant))
    }

    /// Encrypts a value, and binds it to `name`.
    pub(crate) fn encrypt(&self, name: &str, value: &impl Serialize) -> Ciphertext {
        let keyring = self.0.member.node.keyring();
        let plain = serde_json::to_vec(value).expect("grants hold plain data");
        Ciphertext(keyring.secret().encrypt_named(keyring.cluster(), Purpose::McpGrants, (&plain, name)))
    }

    pub(crate) fn decrypt<T: DeserializeOwned>(&self, name: &str, encrypted: &[u8]) -> Option<T> {
        let keyring = self.0.member.node.keyring();
        let plain = keyring.secret().decrypt_named(keyring.cluster(), Purpose::McpGrants, (encrypted, name));
        serde_json::from_slice(&plain.ok()?).ok()
    }

    /// Fails unless all nodes can store grants.
    pub(crate) fn check_format(&self) -> Result<(), Error> {
        if self.0.member.node.replica().with_state(|state| state.has_format(formats::MCP_GRANTS)) {
            return Ok(());
        }
        Err(Error::Unavailable(format!("this needs data format {}: upgrade all nodes", formats::MCP_GRANTS)))
    }

    /// Waits until this node has applied all changes that are complete.
    pub(crate) async fn catch_up(&self, within: Duration) -> Result<(), Error> {
        let forward = self.0.member.node.forward().clone();
        let result = self.0.member.runtime().spawn(async move { forward.catch_up(within).await }).await;
        result.map_err(no_leader)?.map_err(no_leader)
    }

    /// Like `catch_up`, but gives up soon, and at once without a quorum.
    pub(crate) async fn try_catch_up(&self) {
        if self.0.member.node.quorum_problem().is_none() {
            let _may_be_outdated = self.catch_up(READ_TIMEOUT).await;
        }
    }

    /// Proposes a change. The inner error is the state machine's refusal. After the outer one, the outcome is unknown.
    pub(crate) async fn write(
        &self,
        key: GrantKey,
        change: GrantChange,
    ) -> Result<Result<(), Refused>, Error> {
        self.check_format()?;
        let forward = self.0.member.node.forward().clone();
        let write = async move {
            let is_idempotent = !matches!(change, GrantChange::Put(_));
            let proposal = Proposal::McpGrant(key, Box::new(change));
            if is_idempotent {
                forward.write_idempotent(proposal, LEADER_TIMEOUT).await
            } else {
                forward.write(proposal, LEADER_TIMEOUT).await
            }
        };
        let written = self.0.member.runtime().spawn(write).await.map_err(no_leader)?.map_err(no_leader)?;
        Ok(if let Applied::Refused(refused) = written.applied { Err(refused) } else { Ok(()) })
    }
}

fn no_leader(error: impl std::fmt::Display) -> Error {
    Error::Unavailable(format!("cannot reach the cluster's leader: {error}"))
}
