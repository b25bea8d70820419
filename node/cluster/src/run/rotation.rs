//! Rotates the cluster key, and optionally the CA, by proposing one log entry.
//!
//! The entry has one *envelope* per member: the new version of the key, encrypted with that member's public key. It
//! also has all earlier versions, encrypted with the new one. Each node stores the new key once it applies the entry;
//! see `credentials`.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use tokio::time::{Instant, sleep};
use tollgate_ratelimit::time::Timestamp;

use super::Node;
use super::join_hooks::open_authority;
use crate::clock;
use crate::formats;
use crate::identity::envelope;
use crate::identity::secret::ClusterSecret;
use crate::identity::token::JoinToken;
use crate::state::ciphertext::Ciphertext;
use crate::state::cluster::Authority;
use crate::state::keys::{KeyChange, NewAuthority, Overlap, Rotation};
use crate::state::{Applied, Proposal, Refused, State};
use crate::transport::{CallError, Refusal};

/// Timeout of each exchange with the leader. It covers an election.
const LEADER_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a rotation is retried. It needs an envelope for exactly the current members, so it can fail while nodes
/// join or leave.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// What to rotate.
#[derive(Clone, Copy, Debug)]
pub struct RotationOrder {
    /// For how long the existing sign-in tokens stay valid. With `None`, they become invalid at once.
    pub overlap: Option<Duration>,
    /// Whether the CA and the join token are replaced too.
    pub replaces_authority: bool,
    /// When the new join token expires.
    pub token_expires: Option<SystemTime>,
}

/// A committed rotation.
pub struct Rotated {
    /// The new version of the cluster key.
    pub version: u32,
    /// The new join token, if the CA was replaced.
    pub join_token: Option<JoinToken>,
}

/// Why a rotation has failed. Unless the message says otherwise, nothing has changed.
#[derive(Debug, thiserror::Error)]
pub enum RotationError {
    /// Some nodes run an older release.
    #[error("this rotation needs data format {}: upgrade all nodes", formats::KEY_ROTATION)]
    OldFormat,
    /// A member could not get the new version.
    #[error(
        "the node {name} (ID {node}) has not reported its public keys: start or upgrade it. If it is lost, run `tollgate node remove {node}`"
    )]
    NoPublicKey {
        /// The node ID.
        node: u64,
        /// Its name.
        name: String,
    },
    /// The cluster has no leader.
    #[error("cannot reach the leader: {0}")]
    NoLeader(CallError),
    /// The response to the proposal was lost.
    #[error("it is unknown whether the rotation took place; see `tollgate rotate status`: {0}")]
    Unknown(CallError),
    /// The current CA cannot be opened.
    #[error("{0}")]
    Authority(Refusal),
    /// The state machine has refused the proposal.
    #[error("{0}")]
    Refused(Refused),
}

impl Node {
    /// Commits a rotation. Must run on the cluster's runtime.
    pub async fn rotate(&self, order: RotationOrder) -> Result<Rotated, RotationError> {
        let deadline = Instant::now() + MEMBERS_TIMEOUT;
        loop {
            match self.try_rotate(order).await {
                Err(RotationError::NoPublicKey { .. } | RotationError::Refused(_))
                    if Instant::now() < deadline =>
                {
                    sleep(RETRY_DELAY).await;
                }
                result => return result,
            }
        }
    }

    async fn try_rotate(&self, order: RotationOrder) -> Result<Rotated, RotationError> {
        self.forward().catch_up(LEADER_TIMEOUT).await.map_err(RotationError::NoLeader)?;
        let cluster = self.keyring.cluster();
        // If another rotation comes after this line, the proposal has an outdated version and is refused.
        let secret = self.keyring.secret().rotated();

        let mut envelopes = BTreeMap::new();
        for Recipient { node, name, key } in self.replica().with_state(recipients)? {
            let sealed = key.and_then(|key| envelope::seal(cluster, &secret, &key));
            envelopes.insert(node, Ciphertext(sealed.ok_or(RotationError::NoPublicKey { node, name })?));
        }
        let at = clock::stamp();
        let overlap = order.overlap.map(|duration| Overlap {
            oldest_version: self.keyring.oldest_sign_in_version(at),
            until: Timestamp(at.0.saturating_add(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))),
        });
        let earlier = Ciphertext(secret.encrypt_earlier(cluster));
        let rotation = Rotation { version: secret.version(), at, overlap, envelopes, earlier };
        let (authority, join_token) = if order.replaces_authority {
            let (authority, join_token) = self.new_authority(&secret, order.token_expires)?;
            (Some(authority), Some(join_token))
        } else {
            (None, None)
        };

        let proposal = Proposal::Keys(Box::new(KeyChange::Rotate { rotation, authority }));
        let written = self.forward().write_idempotent(proposal, LEADER_TIMEOUT).await;
        if let Applied::Refused(reason) = written.map_err(RotationError::Unknown)?.applied {
            return Err(RotationError::Refused(reason));
        }
        // The rotation is committed, so the caller must get its token even if this node cannot catch up now.
        let _applied_later = self.forward().catch_up(LEADER_TIMEOUT).await;
        Ok(Rotated { version: secret.version(), join_token })
    }

    /// Creates the next CA and its join token. `secret` has the new version.
    fn new_authority(
        &self,
        secret: &ClusterSecret,
        token_expires: Option<SystemTime>,
    ) -> Result<(NewAuthority, JoinToken), RotationError> {
        let current = open_authority(self.replica(), &self.keyring).map_err(RotationError::Authority)?;
        let cluster_time = self.replica().with_state(|state| state.quota().now());
        let now = clock::to_system_time(clock::stamp().max(cluster_time));
        let (next, link) = current.successor(secret.version(), now);
        let token = JoinToken::new(self.keyring.cluster(), next.fingerprint(), token_expires);
        let authority = Authority {
            certificate: next.certificate().to_vec(),
            key: Ciphertext(next.encrypted_key(secret)),
        };
        Ok((NewAuthority { authority, link: link.to_vec(), join_token: token.hash().0 }, token))
    }
}

/// A member, with its key for envelopes if it has reported one.
struct Recipient {
    node: u64,
    name: String,
    key: Option<[u8; 32]>,
}

fn recipients(state: &State) -> Result<Vec<Recipient>, RotationError> {
    if !state.has_format(formats::KEY_ROTATION) {
        return Err(RotationError::OldFormat);
    }
    let members = state.nodes().all().map(|(node, known)| Recipient {
        node,
        name: known.member.name.clone(),
        key: state.keys().holder(node).map(|holder| holder.keys.envelope),
    });
    Ok(members.collect())
}
