//! Rediscovers nodes that gossip does not see. After all pods restart, DNS names resolve to old addresses for a while,
//! and chitchat resolves them only once a minute. After a long partition, chitchat has forgotten the other side.
//! A missing node is also tried through a tunnel, in case only UDP is blocked.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rand::seq::IteratorRandom as _;
use tokio::net::lookup_host;
use tokio::time::{sleep, timeout};

use crate::gossip::{Gossip, tunnels};
use crate::raft::replica::Replica;

/// A node that sees at most half of the cluster searches for missing nodes at this interval. Other nodes search at
/// random, so that the cluster as a whole searches about once per interval.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);
const DNS_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of addresses to contact per name.
const MAX_ADDRESSES_PER_NAME: usize = 3;
/// Maximum number of missing nodes that one search tries through a tunnel.
const MAX_TUNNELS: usize = 3;
/// The time between two lookups of this node's own name.
const OWN_NAME_INTERVAL: Duration = Duration::from_secs(2);

/// Runs for as long as the node does. `seeds` are the `--join` addresses.
pub(super) async fn run(gossip: Arc<Gossip>, replica: Replica, seeds: Vec<String>) {
    let view = gossip.peers();
    loop {
        sleep(SEARCH_INTERVAL).await;
        let visible = view.borrow().len().max(1);
        let missing: Vec<String> = replica.with_state(|state| {
            let missing = state.nodes().all().filter(|(id, _)| !view.borrow().contains_key(id));
            missing.map(|(_, node)| node.member.address.clone()).collect()
        });

        let sees_at_most_half = visible == 1 || missing.len() >= visible;
        let is_due = sees_at_most_half || (!missing.is_empty() && rand::random_range(0..visible) == 0);
        let mut addresses = Vec::new();
        if is_due {
            // This does not wait for the lookups, which can be slow.
            gossip.contact(tunnels_to_missing(&gossip, &replica));
            addresses.extend(resolve_any(&seeds).await);
            addresses.extend(resolve_any(&missing).await);
        }
        gossip.contact(addresses);
    }
}

/// The tunnel addresses of a few members that should be running, but that gossip does not see.
fn tunnels_to_missing(gossip: &Gossip, replica: &Replica) -> Vec<SocketAddr> {
    let view = gossip.peers();
    replica.with_state(|state| {
        let members = state.nodes().all().map(|(id, _)| id);
        let missing = members.filter(|id| !view.borrow().contains_key(id) && !state.nodes().is_stopped(*id));
        missing.map(tunnels::address_of).sample(&mut rand::rng(), MAX_TUNNELS)
    })
}

/// Keeps this node's gossip address among those of its `--advertise` name. After a restart, the name may resolve to the
/// node's previous address for a while, or to none.
pub(super) async fn follow_own_name(gossip: Arc<Gossip>, name: String) {
    loop {
        sleep(OWN_NAME_INTERVAL).await;
        let Ok(Ok(found)) = timeout(DNS_TIMEOUT, lookup_host(&name)).await else { continue };
        let found: Vec<SocketAddr> = found.collect();
        if !found.contains(&gossip.address())
            && let Some(address) = found.first()
        {
            tracing::info!("--advertise {name} now resolves to {address}");
            gossip.move_to(*address);
        }
    }
}

/// Returns a few addresses of a random one of `names`, or none if it cannot be resolved.
async fn resolve_any(names: &[String]) -> Vec<SocketAddr> {
    let Some(name) = names.iter().choose(&mut rand::rng()) else { return Vec::new() };
    match timeout(DNS_TIMEOUT, lookup_host(name)).await {
        Ok(Ok(found)) => found.sample(&mut rand::rng(), MAX_ADDRESSES_PER_NAME),
        Ok(Err(_)) | Err(_) => Vec::new(),
    }
}
