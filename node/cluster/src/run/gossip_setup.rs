//! Starts a node's gossip, and keeps its keys current.
//!
//! Two types are called `Keyring`. Gossip's has the keys that encrypt datagrams. `keyring::Keyring` has the cluster
//! secret, with which the gossip keys are encrypted in the replicated state.

use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::Arc;

use parking_lot::Mutex;

use super::settings::Settings;
use super::start::{StartError, Started};
use crate::consensus::Events;
use crate::gossip::encrypt::{Key, Keyring};
use crate::gossip::view::NodeInfo;
use crate::gossip::{self, Gossip, tunnels};
use crate::identity::ClusterId;
use crate::identity::node_identity::NodeIdentity;
use crate::identity::secret::Purpose;
use crate::identity::token::TokenHash;
use crate::keyring;
use crate::raft::replica::Replica;
use crate::state::ciphertext::Ciphertext;
use crate::state::nodes;

pub(super) fn start_gossip(settings: &Settings, started: &Started) -> Result<Gossip, StartError> {
    let name = started.identity.lock().name();
    // The seeds are the addresses that gossip contacts first: those from `--join`, and the members' last known ones.
    let mut seeds = settings.join.clone();
    let (_last_applied, known) = started.global.replica.position();
    seeds.extend(known.membership().nodes().map(|(_, member)| member.address.clone()));
    seeds.retain(|seed| *seed != started.member.address);
    let advertise = match settings.listener.advertise.as_deref().map(resolve).transpose() {
        // The name has worked in an earlier run, so its record is probably only late. Tunnels work without it.
        Err(error) if has_run_before(started, name.node) => {
            tracing::warn!("{error}; starting without it, and trying again");
            Some(tunnels::address_of(name.node))
        }
        resolved => resolved?,
    };
    let config = gossip::Config {
        cluster: name.cluster.to_string(),
        node: name.node,
        listen: settings.listener.listen,
        advertise,
        seeds,
        keys: gossip_keys(&started.global.replica, &started.keyring),
        info: NodeInfo {
            member: started.member.clone(),
            admin: settings.admin.clone(),
            version: settings.version.clone(),
            stays_learner: settings.stays_learner,
            wants_no_group: settings.wants_no_group,
        },
        interval: gossip::Config::INTERVAL,
    };
    gossip::start_on(config, &settings.listener.udp, started.tunnels.clone()).map_err(StartError::Gossip)
}

fn has_run_before(started: &Started, node: u64) -> bool {
    let is_known =
        |known: &nodes::Node| known.incarnation > 0 && known.member.address == started.member.address;
    started.global.replica.with_state(|state| state.nodes().node(node).is_some_and(is_known))
}

fn resolve(advertise: &str) -> Result<SocketAddr, StartError> {
    let failed = |reason: String| StartError::Failed(format!("--advertise {advertise}: {reason}"));
    let mut found = advertise.to_socket_addrs().map_err(|error| failed(error.to_string()))?;
    found.next().ok_or_else(|| failed("the name resolves to no address".to_owned()))
}

/// Returns the active gossip keys from the replicated state; the newest one is used for sending. If none is stored,
/// uses the initial key derived from the cluster secret.
fn gossip_keys(replica: &Replica, cluster_keys: &keyring::Keyring) -> Keyring {
    let encrypted = replica
        .with_state(|state| state.cluster().map_or_default(|cluster| cluster.secrets.gossip_keys.clone()));
    let cluster = cluster_keys.cluster();
    let secret = cluster_keys.secret();
    let mut keys: Vec<Key> = Vec::new();
    for Ciphertext(stored) in &encrypted {
        match secret.decrypt(cluster, Purpose::GossipKeys, stored) {
            Ok(bytes) => keys.extend(derive_key(&bytes, cluster)),
            Err(reason) => tracing::error!("cannot decrypt a stored gossip key: {reason}"),
        }
    }

    // The stored keys are ordered oldest first. The last one is for sending, and the one before it is still accepted.
    let initial = secret.permanent_key(cluster, Purpose::GossipKeys);
    let send = keys.pop().or_else(|| derive_key(&initial, cluster)).expect("32 bytes are enough for a key");
    Keyring { send, also: keys.pop() }
}

fn derive_key(secret: &[u8], cluster: ClusterId) -> Option<Key> {
    Key::derive(secret, &cluster.to_string())
        .inspect_err(|short| tracing::error!("a gossip key is too short: {} bytes", short.len))
        .ok()
}

/// After each change to the cluster settings, switches to the current gossip keys and removes a replaced join token.
pub(super) async fn track_key_rotation(
    replica: Replica,
    (identity, cluster_keys): (Arc<Mutex<NodeIdentity>>, keyring::Keyring),
    events: Events,
    gossip: Arc<Gossip>,
) {
    let mut changes = events.changes();
    // `cluster` counts the changes to the cluster settings. Other changes of the state also wake this task.
    let mut last_count = changes.borrow_and_update().cluster;
    while changes.changed().await.is_ok() {
        let count = changes.borrow_and_update().cluster;
        if count != last_count {
            last_count = count;
            gossip.rotate(gossip_keys(&replica, &cluster_keys));
            let token =
                replica.with_state(|state| state.cluster().and_then(|cluster| cluster.secrets.join_token));
            let identity = identity.lock();
            if let Err(error) = identity.remove_stale_token(token.map(TokenHash)) {
                tracing::warn!(why = %error, "cannot remove the obsolete join token from the data folder");
            }
        }
    }
}
