//! Rediscovers nodes that gossip does not see. After all pods restart, DNS names resolve to old addresses for a while,
//! and chitchat resolves them only once a minute. After a long partition, chitchat has forgotten the other side.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rand::seq::IteratorRandom as _;
use tokio::net::lookup_host;
use tokio::time::{sleep, timeout};

use crate::gossip::Gossip;
use crate::raft::replica::Replica;

/// A node that sees at most half of the cluster searches for missing nodes at this interval. Other nodes search at
/// random, so that the cluster as a whole searches about once per interval.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);
const DNS_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of addresses to contact per name.
const MAX_ADDRESSES_PER_NAME: usize = 3;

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
            addresses.extend(resolve_any(&seeds).await);
            addresses.extend(resolve_any(&missing).await);
        }
        gossip.contact(addresses);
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
