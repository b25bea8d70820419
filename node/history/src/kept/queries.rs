//! The limits and the receivers of queries that fetch or delete entries at other nodes.

use std::time::Duration;

use tollgate_cluster::run::Node;

use super::Peer;
use crate::owner::Owner;

pub(crate) const TIMEOUT: Duration = Duration::from_secs(5);
/// The max number of nodes that are asked at a time.
pub(crate) const MAX_CONCURRENT: usize = 16;
pub(crate) const MAX_ID_BYTES: usize = 72;

/// The other nodes that gossip shows, with those of this region first.
pub(crate) fn live_peers(node: &Node) -> Vec<Peer> {
    let view = node.gossip().peers();
    let view = view.borrow();
    let mut peers: Vec<_> = view.iter().filter(|(id, _)| **id != node.id()).collect();
    peers.sort_by_key(|(_, peer)| peer.info.member.region != node.member().region);
    peers.into_iter().map(|(id, peer)| (*id, peer.info.member.address.clone())).collect()
}

pub(crate) fn raw(owners: &[Owner]) -> Vec<[u8; 8]> {
    owners.iter().map(|owner| owner.0).collect()
}
