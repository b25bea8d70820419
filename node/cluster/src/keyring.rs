//! The cluster secret of a running node, which gains a version with each rotation that the node applies.
//!
//! A rotation is a log entry with one *envelope* per node: the new version, encrypted for that node. The very next
//! entry may already be encrypted with the new version, so a background task could open the envelope too late. Instead,
//! every read of the secret checks the replica for a newer rotation.
//!
//! The methods lock the replica, so none may be called inside [`Replica::with_state`].

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tollgate_ratelimit::time::Timestamp;

use crate::identity::ClusterId;
use crate::identity::envelope::EnvelopeKey;
use crate::identity::node_identity::NodeIdentity;
use crate::identity::secret::ClusterSecret;
use crate::raft::replica::Replica;
use crate::state::State;

/// The time within which a new version reaches all other nodes, unless they are cut off.
const SPREAD_TIME: Duration = Duration::from_secs(5);

/// A handle to the cluster secret. Clones share it.
#[derive(Clone)]
pub struct Keyring {
    cluster: ClusterId,
    held: Arc<Mutex<Held>>,
    /// `None` if the secret never changes.
    source: Option<Source>,
}

struct Held {
    secret: ClusterSecret,
    /// `None` until this process has seen a rotation.
    replaced: Option<Replaced>,
}

/// The secret as it was before the latest rotation.
struct Replaced {
    secret: ClusterSecret,
    /// When this process saw the rotation.
    at: Instant,
}

/// Where new versions come from.
#[derive(Clone)]
struct Source {
    replica: Replica,
    node: u64,
    key: EnvelopeKey,
}

impl Keyring {
    pub(crate) fn new(identity: &NodeIdentity, replica: Replica) -> Self {
        let source = Source { replica, node: identity.name().node, key: identity.envelope_key() };
        Self { source: Some(source), ..Self::fixed(identity.name().cluster, identity.secret().clone()) }
    }

    /// A keyring whose secret never changes.
    pub fn fixed(cluster: ClusterId, secret: ClusterSecret) -> Self {
        Self { cluster, held: Arc::new(Mutex::new(Held { secret, replaced: None })), source: None }
    }

    /// The cluster that the secret belongs to.
    pub const fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// The secret, including the version of the latest rotation that this node has applied.
    pub fn secret(&self) -> ClusterSecret {
        let secret = self.held.lock().secret.clone();
        let Some(Source { replica, node, key }) = &self.source else { return secret };
        let open_newer_rotation = |state: &State| {
            let rotation = state.keys().latest().filter(|rotation| rotation.version > secret.version())?;
            key.open(self.cluster, *node, rotation)
        };
        let Some(newer) = replica.with_state(open_newer_rotation) else { return secret };

        // Another thread may have stored this version, or a later one, in the meantime.
        let mut held = self.held.lock();
        if newer.version() > held.secret.version() {
            let replaced = std::mem::replace(&mut held.secret, newer);
            held.replaced = Some(Replaced { secret: replaced, at: Instant::now() });
        }
        held.secret.clone()
    }

    /// The secret for encrypting a value that a client may immediately send to another node, such as an MCP session ID.
    /// For `SPREAD_TIME` after a rotation this is the previous secret, because that node may not have the new one yet.
    pub fn spread_secret(&self) -> ClusterSecret {
        let secret = self.secret();
        match &self.held.lock().replaced {
            Some(replaced) if replaced.at.elapsed() < SPREAD_TIME => replaced.secret.clone(),
            Some(_) | None => secret,
        }
    }

    /// The oldest version whose sign-in tokens are accepted. Normally that is the newest version, because anyone with
    /// an old disk could forge tokens of earlier ones. A rotation may set an *overlap*, during which they stay valid.
    pub fn oldest_sign_in_version(&self, now: Timestamp) -> u32 {
        let version = self.secret().version();
        let overlap =
            |state: &State| state.keys().latest().filter(|latest| latest.version == version)?.overlap;
        match self.source.as_ref().and_then(|source| source.replica.with_state(overlap)) {
            Some(overlap) if now < overlap.until => overlap.oldest_version,
            Some(_) | None => version,
        }
    }
}
