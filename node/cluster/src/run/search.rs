//! Looks for nodes that gossip does not hear. After a start of all pods, names lead to the old addresses for a while, and chitchat
//! looks them up only once a minute. After a long partition it has forgotten the other side.

use std::sync::Arc;
use std::time::Duration;

use rand::seq::IteratorRandom as _;
use tokio::net::lookup_host;
use tokio::time::{sleep, timeout};

use crate::gossip::Gossip;
use crate::raft::replica::Replica;

/// Between two searches of a node that hears no more than half of the others. Else all nodes together search that often.
const PAUSE: Duration = Duration::from_secs(1);
const LOOKUP: Duration = Duration::from_secs(2);
/// Of one name's addresses.
const MOST_GREETED: usize = 3;

/// Goes on while the node runs. `seeds` are the names that it was told to join.
pub(super) async fn keep(gossip: Arc<Gossip>, replica: Replica, seeds: Vec<String>) {
    let view = gossip.peers();
    loop {
        sleep(PAUSE).await;
        let heard = view.borrow().len().max(1);
        let missing: Vec<String> = replica.look(|state| {
            let missing = state.nodes().all().filter(|(id, _)| !view.borrow().contains_key(id));
            missing.map(|(_, node)| node.member.address.clone()).collect()
        });
        let is_due =
            heard == 1 || missing.len() >= heard || !missing.is_empty() && rand::random_range(0..heard) == 0;
        let mut addresses = Vec::new();
        for names in [&seeds, &missing] {
            let name = names.iter().choose(&mut rand::rng()).filter(|_| is_due);
            if let Some(name) = name
                && let Ok(Ok(found)) = timeout(LOOKUP, lookup_host(name)).await
            {
                addresses.extend(found.sample(&mut rand::rng(), MOST_GREETED));
            }
        }
        gossip.greet(addresses);
    }
}
