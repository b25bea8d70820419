//! Derives each bucket's home from the announcements of all nodes. Nodes with the same announcements get the same
//! result.

use std::collections::BTreeMap;

use super::announcement::{self, BucketHash};
use crate::quota_state::command::NodeId;

/// A home moves to a region that has this percentage of its region's requests, plus `MOVE_MARGIN` requests. Moving
/// costs a recall, so random differences between regions must not cause it.
const MOVE_PERCENT: u64 = 170;
const MOVE_MARGIN: u64 = 5;

/// A node that serves requests.
#[derive(Clone, Copy, Debug)]
pub struct Peer<'a> {
    /// The node's ID.
    pub node: NodeId,
    /// The node's region.
    pub region: &'a str,
    /// What the node has announced.
    pub announcement: &'a str,
}

/// The result for one bucket.
#[derive(Clone, Copy, Debug)]
pub(super) struct Election {
    pub(super) home: NodeId,
    /// Whether any node has chosen a home.
    pub(super) has_votes: bool,
    /// Whether another region than this node's has demand.
    pub(super) is_wanted_elsewhere: bool,
}

/// One region's figures for one bucket.
#[derive(Clone, Copy, Default)]
struct Tally {
    /// The demand of its nodes.
    requests: u64,
    /// The demand of all nodes that vote for it.
    votes: u64,
}

pub(super) fn elect(own_region: &str, peers: &[Peer<'_>]) -> BTreeMap<BucketHash, Election> {
    let election = |(bucket, regions): (BucketHash, BTreeMap<&str, Tally>)| {
        let election = Election {
            home: node_in(busiest(&regions)?, bucket, peers)?,
            has_votes: regions.values().any(|tally| tally.votes > 0),
            is_wanted_elsewhere: regions
                .iter()
                .any(|(region, tally)| *region != own_region && tally.requests > 0),
        };
        Some((bucket, election))
    };
    tally(peers).into_iter().filter_map(election).collect()
}

fn tally<'a>(peers: &[Peer<'a>]) -> BTreeMap<BucketHash, BTreeMap<&'a str, Tally>> {
    let regions: BTreeMap<NodeId, &str> = peers.iter().map(|peer| (peer.node, peer.region)).collect();
    let mut tallies: BTreeMap<BucketHash, BTreeMap<&str, Tally>> = BTreeMap::new();
    for peer in peers {
        for demand in announcement::decode(peer.announcement) {
            let by_region = tallies.entry(demand.bucket).or_default();
            let own = by_region.entry(peer.region).or_default();
            own.requests = own.requests.saturating_add(demand.requests);
            if let Some(region) = demand.vote.and_then(|node| regions.get(&node)) {
                let chosen = by_region.entry(region).or_default();
                chosen.votes = chosen.votes.saturating_add(demand.requests.max(1));
            }
        }
    }
    tallies
}

/// The region with the most votes, unless another has clearly more requests.
fn busiest<'a>(regions: &BTreeMap<&'a str, Tally>) -> Option<&'a str> {
    let (incumbent, current) = regions.iter().max_by_key(|(_, tally)| (tally.votes, tally.requests))?;
    let (challenger, best) = regions.iter().max_by_key(|(_, tally)| tally.requests)?;
    let threshold = current.requests.saturating_mul(MOVE_PERCENT) / 100 + MOVE_MARGIN;
    Some(if best.requests >= threshold { challenger } else { incumbent })
}

/// Spreads the buckets over a region's nodes, by rendezvous hashing. A node that comes or goes moves only its own.
fn node_in(region: &str, bucket: BucketHash, peers: &[Peer<'_>]) -> Option<NodeId> {
    let nodes = peers.iter().filter(|peer| peer.region == region).map(|peer| peer.node);
    nodes.max_by_key(|node| mix((u64::from(bucket.0) << 32) ^ node.0))
}

/// The finalizer of splitmix64. Every release must compute the same value.
const fn mix(value: u64) -> u64 {
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}
