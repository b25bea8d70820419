//! The cluster secret of a running node, which gains versions as the node applies rotations.
//!
//! The entry right after a rotation may already be encrypted with the new version. The envelope is therefore opened on
//! first use, and not by a background task. No method may be called inside [`Replica::with_state`].

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tollgate_ratelimit::time::Timestamp;

use crate::identity::ClusterId;
use crate::identity::envelope::EnvelopeKey;
use crate::identity::node_identity::NodeIdentity;
use crate::identity::secret::ClusterSecret;
use crate::raft::replica::Replica;
use crate::state::State;
use crate::sync::lock;

/// After this time, the other nodes have a version too, unless they are cut off.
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
    /// The secret before the latest rotation that this process has seen, and when it saw that.
    replaced: Option<(ClusterSecret, Instant)>,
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

    /// A keyring that follows no cluster.
    pub fn fixed(cluster: ClusterId, secret: ClusterSecret) -> Self {
        Self { cluster, held: Arc::new(Mutex::new(Held { secret, replaced: None })), source: None }
    }

    /// The cluster that the secret belongs to.
    pub const fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// The secret, with every version that the replica may have used so far.
    pub fn secret(&self) -> ClusterSecret {
        let secret = lock(&self.held).secret.clone();
        let Some(Source { replica, node, key }) = &self.source else { return secret };
        let open = |state: &State| {
            let rotation = state.keys().latest().filter(|rotation| rotation.version > secret.version())?;
            key.open(self.cluster, *node, rotation)
        };
        let Some(newer) = replica.with_state(open) else { return secret };

        let mut held = lock(&self.held);
        if newer.version() > held.secret.version() {
            let replaced = std::mem::replace(&mut held.secret, newer);
            held.replaced = Some((replaced, Instant::now()));
        }
        held.secret.clone()
    }

    /// The secret with which to encrypt what a client may take to another node at once.
    pub fn spread_secret(&self) -> ClusterSecret {
        let secret = self.secret();
        match &lock(&self.held).replaced {
            Some((replaced, at)) if at.elapsed() < SPREAD_TIME => replaced.clone(),
            Some(_) | None => secret,
        }
    }

    /// The oldest version whose sign-in tokens are valid. An old disk could forge those of the versions before it.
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
