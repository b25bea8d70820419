//! Chooses the *home* of a small rate limit: the node that counts its requests for the others. The section "Homes" of
//! `PROTOCOL.md` has the rules.
//!
//! ```text
//!  requests ─▶ HomeTable ─▶ announcement ═ gossip ═▶ election ─▶ HomeTable ─▶ the node to ask
//! ```
//!
//! A home pays from its own wallet, so nothing here can exceed a limit, even if nodes disagree.

mod announcement;
mod election;
mod small_limit;

use std::collections::BTreeMap;

pub use self::announcement::MAX_ANNOUNCEMENT_BYTES;
use self::announcement::{BucketHash, Demand, MAX_ANNOUNCED};
use self::election::Election;
pub use self::election::Peer;
pub use self::small_limit::{Lender, SmallLimit, check_contention};
use crate::budget::BucketName;
use crate::quota_state::command::NodeId;
use crate::time::NodeTime;
use crate::wallet::LocalBucket;
use crate::window::{Refill, SECOND_MS};

/// Demand is measured over this many seconds, and a bucket without a request for so long is forgotten.
const WINDOW_SECONDS: u64 = 10;
/// A node votes for a home only after it has announced its demand for this long.
/// Larger: requests wait for the leader longer. Smaller: each region chooses itself before it hears of the others.
const FIRST_VOTE_MS: u64 = 1_000;
/// A new home takes its share of a rolling bucket after this long.
/// Larger: its requests wait for the leader longer. Smaller: the share stays empty for seconds.
const SETTLE_MS: u64 = 5_000;
/// A home that has failed a call is not asked for this long.
/// Larger: one lost call moves a limit back to the leader. Smaller: more requests wait for a dead node.
const FAILED_MS: u64 = 3_000;
/// A bucket keeps its place in a full announcement until another has this many times its requests.
/// Larger: light users keep a busy limit from getting a home. Smaller: limits keep losing their homes.
const HOME_WEIGHT: u64 = 4;
/// Max buckets whose demand a node measures.
const MAX_MEASURED: usize = 1_024;

/// One node's demand for small limits, and their homes.
#[derive(Debug, Default)]
pub struct HomeTable {
    usage: BTreeMap<BucketHash, Usage>,
    elections: BTreeMap<BucketHash, Election>,
    /// Each bucket's home, and since when it has been that.
    homes: BTreeMap<BucketHash, (NodeId, NodeTime)>,
    /// Until when each node that has failed a call is not asked.
    failed: BTreeMap<NodeId, NodeTime>,
}

/// This node's recent requests under one limit.
#[derive(Debug)]
struct Usage {
    since: NodeTime,
    /// Whether the last request would have waited for the leader without a home.
    is_counted_by_leader: bool,
    /// By second of the node's clock.
    requests: BTreeMap<u64, u64>,
}

impl HomeTable {
    /// The node that counts a bucket's requests, if there is one. It may be this node.
    pub fn home(&self, bucket: &BucketName, now: NodeTime) -> Option<NodeId> {
        let (home, _since) = self.homes.get(&BucketHash::of(bucket))?;
        self.failed.get(home).is_none_or(|until| *until <= now).then_some(*home)
    }

    /// Whether `node` is the bucket's home, and should take all of it as a share. In a rolling bucket, the leader first
    /// keeps room for the requests that were waiting elsewhere, so a new home asks for each request as they do.
    pub fn is_settled(&self, local_bucket: &LocalBucket, node: NodeId, now: NodeTime) -> bool {
        let settle_ms = if local_bucket.terms().refill == Refill::EverySecond { 0 } else { SETTLE_MS };
        let home = self.homes.get(&BucketHash::of(local_bucket.name()));
        home.is_some_and(|(home, since)| *home == node && now.since(*since) >= settle_ms)
    }

    /// Records a request, whether or not it is admitted. It is ignored if no node needs a home for the bucket.
    pub fn record_request(&mut self, bucket: &BucketName, is_counted_by_leader: bool, now: NodeTime) {
        let hash = BucketHash::of(bucket);
        let election = self.elections.get(&hash);
        let is_wanted = election.is_some_and(|election| election.has_votes || election.is_wanted_elsewhere);
        let has_room = self.usage.len() < MAX_MEASURED || self.usage.contains_key(&hash);
        if (is_counted_by_leader || is_wanted) && has_room {
            let new = || Usage { since: now, is_counted_by_leader, requests: BTreeMap::new() };
            let usage = self.usage.entry(hash).or_insert_with(new);
            usage.is_counted_by_leader = is_counted_by_leader;
            *usage.requests.entry(now.0 / SECOND_MS).or_default() += 1;
        }
    }

    /// Records that a home has not answered.
    pub fn record_failure(&mut self, home: NodeId, now: NodeTime) {
        self.failed.insert(home, now.plus(FAILED_MS));
    }

    /// Elects the homes from what the serving nodes have announced, and returns this node's next announcement.
    pub fn update(&mut self, own_region: &str, peers: &[Peer<'_>], now: NodeTime) -> String {
        self.failed.retain(|_, until| now < *until);
        self.elections = election::elect(own_region, peers);
        let elected = self.elections.iter().filter(|(_, election)| election.has_votes);
        let homes = elected.map(|(bucket, election)| {
            let unchanged = self.homes.get(bucket).filter(|(home, _)| *home == election.home);
            (*bucket, unchanged.copied().unwrap_or((election.home, now)))
        });
        self.homes = homes.collect();
        self.usage.retain(|_, usage| {
            usage.requests.retain(|second, _| second + WINDOW_SECONDS > now.0 / SECOND_MS);
            !usage.requests.is_empty()
        });

        let mut demands: Vec<Demand> = Vec::new();
        for (&bucket, usage) in &self.usage {
            let vote = self.elections.get(&bucket).and_then(|election| usage.vote(election, now));
            demands.push(Demand { bucket, requests: usage.requests.values().sum(), vote });
        }
        let weight = |demand: &Demand| if demand.vote.is_some() { HOME_WEIGHT } else { 1 };
        demands.sort_by_key(|demand| std::cmp::Reverse(demand.requests.saturating_mul(weight(demand))));
        demands.truncate(MAX_ANNOUNCED);
        announcement::encode(&demands)
    }
}

impl Usage {
    /// The node that this one votes for, if the limit needs a home.
    fn vote(&self, election: &Election, now: NodeTime) -> Option<NodeId> {
        let is_informed = election.has_votes || now.since(self.since) >= FIRST_VOTE_MS;
        let needs_home = self.is_counted_by_leader || election.is_wanted_elsewhere;
        (is_informed && needs_home).then_some(election.home)
    }
}

#[cfg(test)]
#[path = "home_test.rs"]
mod tests;
