//! Both sides of the revocation requests between nodes.
//!
//! Each node has a list of *local revocations*: keys that it rejects although the leader has not committed their
//! deletion yet. A peer can add to that list, read it, or ask the node to confirm that it serves a committed revision.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use serde::de::DeserializeOwned;
use serde_json::json;
use tollgate_cluster::member::Member;
use tollgate_cluster::state::nodes;
use tollgate_config::revocation::{Revocation, RevocationError, RevocationRequest};
use tollgate_config::{ActiveConfig, Config};
use tollgate_history::peer::PeerRequest;
use tollgate_pipeline::state::gateway::Gateway;

use crate::consensus::{ClusterError, on_cluster_runtime};

/// How long a node waits for a change to become active before it responds.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The fixed part of a request's timeout.
const BASE_TIMEOUT: Duration = Duration::from_secs(3);
/// The number of round trips that are added to `BASE_TIMEOUT`. They include connecting.
const TIMEOUT_ROUND_TRIPS: u32 = 5;
/// How many nodes a starting node asks for their revocations.
const STARTUP_PEERS: usize = 8;

/// A registered node.
pub(crate) struct Peer {
    pub(crate) id: u64,
    pub(crate) member: nodes::Member,
}

/// Why a node has not confirmed that it rejects a key.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConfirmError {
    #[error(transparent)]
    List(#[from] RevocationError),
    #[error("the change is not active after {} s", PUBLISH_TIMEOUT.as_secs())]
    NotActive,
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error("the node runs an older version")]
    OlderVersion,
    /// Nodes send each other only the message of an error.
    #[error("{message}")]
    Remote { message: String },
}

/// Responds to another node. May block.
pub fn respond(config: &Config, request: RevocationRequest) -> Vec<u8> {
    let encode = |result: Result<(), ConfirmError>| json!(result.map_err(|error| error.to_string()));
    let response = match request {
        RevocationRequest::Add(revocation) => encode(revoke(config, &[revocation])),
        RevocationRequest::List => json!({"Ok": config.revocations.all()}),
        RevocationRequest::Confirm(revision) => encode(wait_for_revision(config, revision)),
    };
    response.to_string().into_bytes()
}

/// Fetches the revocations that this node missed while it was down. Blocks until they are active or the requests time
/// out. Asks the own region first, because it is most likely on the same side of a partition.
pub fn fetch_at_startup(gateway: &Gateway) {
    let Gateway { member, config, .. } = gateway;
    let mut peers = others(member);
    peers.sort_by_cached_key(|peer| {
        (peer.member.region != member.node.member().region, !is_live(member, peer))
    });
    peers.truncate(STARTUP_PEERS);
    let fetch = || member.runtime().block_on(join_all(peers.iter().map(|peer| pull(member, config, peer))));
    // The caller runs on another runtime, where `block_on` would panic.
    // The scope waits for the thread, so its handle is not needed.
    std::thread::scope(|scope| drop(scope.spawn(fetch)));
}

/// Exchanges revocations with one random live node. Repeated on every node that has any, this reaches all nodes in a
/// few rounds.
pub(crate) async fn exchange(member: &Member, config: &Config) {
    let mut peers = others(member);
    peers.retain(|peer| is_live(member, peer));
    if peers.is_empty() {
        return;
    }
    let peer = &peers[rand::random_range(0..peers.len())];
    let Some(theirs) = pull(member, config, peer).await else { return };
    for revocation in config.revocations.all() {
        let is_known = theirs.iter().any(|known| known.hash == revocation.hash);
        if !is_known && ask::<()>(member, peer, RevocationRequest::Add(revocation)).await.is_err() {
            return;
        }
    }
}

/// Adds a peer's revocations to this node's. Returns the peer's list, or `None` if it did not respond with one.
async fn pull(member: &Member, config: &Config, peer: &Peer) -> Option<Vec<Revocation>> {
    let theirs: Vec<Revocation> = ask(member, peer, RevocationRequest::List).await.ok()?;
    let own = config.revocations.all();
    let mut missing = theirs.clone();
    missing.retain(|revocation| own.iter().all(|known| known.hash != revocation.hash));
    if let Err(error) = revoke(config, &missing) {
        tracing::warn!(from = %peer.member.name, "cannot apply the key revocations of another node: {error}");
    }
    Some(theirs)
}

/// Stores revocations, and blocks until this node rejects the keys.
pub(super) fn revoke(config: &Config, revocations: &[Revocation]) -> Result<(), ConfirmError> {
    let active = config.latest();
    let mut needed = revocations.to_vec();
    needed.retain(|revocation| !is_obsolete(&active, revocation));
    if needed.is_empty() {
        return Ok(());
    }
    config.revocations.add(&needed)?;
    wait_for(config, |active| {
        needed.iter().all(|revocation| !active.snapshot.consumers.is_enabled(&revocation.hash))
    })
}

/// Whether the configuration has deleted the key or lists it as revoked, so that its local revocation is no longer
/// needed.
pub(crate) fn is_obsolete(active: &ActiveConfig, revocation: &Revocation) -> bool {
    // A node with an older revision may not know the key yet, so the key's absence proves nothing there.
    active.view.revision >= revocation.revision
        && (active.snapshot.consumers.by_hash(&revocation.hash).is_none()
            || tollgate_config::revoked_keys::hashes(&active.view.resources)
                .any(|hash| hash == revocation.hash))
}

/// Blocks until this node serves `revision` of the resource store, or a later one.
pub(super) fn wait_for_revision(config: &Config, revision: u64) -> Result<(), ConfirmError> {
    wait_for(config, |active| active.view.revision >= revision)
}

fn wait_for(config: &Config, is_done: impl Fn(&ActiveConfig) -> bool) -> Result<(), ConfirmError> {
    let deadline = Instant::now() + PUBLISH_TIMEOUT;
    while !is_done(&config.latest()) {
        if Instant::now() >= deadline {
            return Err(ConfirmError::NotActive);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Sends a request on the cluster's runtime, which owns the peer connections.
pub(super) async fn ask<T: DeserializeOwned>(
    member: &Member,
    peer: &Peer,
    request: RevocationRequest,
) -> Result<T, ConfirmError> {
    query(member, peer, &PeerRequest::Revocation(request)).await
}

/// Sends any request to another node, and decodes its response.
pub(crate) async fn query<T: DeserializeOwned>(
    member: &Member,
    peer: &Peer,
    request: &PeerRequest,
) -> Result<T, ConfirmError> {
    let peer_query = member.node.peer_query().clone();
    let target = (peer.id, peer.member.address.clone());
    let query = request.encode();
    let within = BASE_TIMEOUT + TIMEOUT_ROUND_TRIPS * member.node.round_trip();
    let response =
        on_cluster_runtime(member, async move { peer_query.query(target, query, within).await }).await?;
    decode(&response)
}

/// An older version sends an empty or unrelated response.
fn decode<T: DeserializeOwned>(response: &[u8]) -> Result<T, ConfirmError> {
    let result: Result<T, String> =
        serde_json::from_slice(response).map_err(|_| ConfirmError::OlderVersion)?;
    result.map_err(|message| ConfirmError::Remote { message })
}

/// All registered nodes except this one.
pub(crate) fn others(member: &Member) -> Vec<Peer> {
    member.node.replica().with_state(|state| {
        let others = state.nodes().all().filter(|(id, _)| *id != member.node.id());
        others.map(|(id, known)| Peer { id, member: known.member.clone() }).collect()
    })
}

fn is_live(member: &Member, peer: &Peer) -> bool {
    member.node.gossip().peers().borrow().contains_key(&peer.id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_explicit_success_confirms() {
        #[rustfmt::skip]
        let rows = [
            (r#"{"Ok":null}"#,    None),
            (r#"{"Err":"full"}"#, Some("full")),
            ("",                  Some("the node runs an older version")),
            ("[]",                Some("the node runs an older version")),
            ("null",              Some("the node runs an older version")),
        ];
        for (response, error) in rows {
            let message = decode::<()>(response.as_bytes()).err().map(|error| error.to_string());
            assert_eq!(message.as_deref(), error, "{response}");
        }
    }

    #[test]
    fn a_node_that_lags_keeps_the_revocation_of_an_unknown_key() {
        let hash = format!("sha256:{:064}", 0);
        let active = ActiveConfig::default();
        let newer = Revocation { hash, revision: 1, by: String::new(), node: String::new(), at_ms: 0 };
        assert!(!is_obsolete(&active, &newer));
        assert!(is_obsolete(&active, &Revocation { revision: 0, ..newer }));
    }
}
