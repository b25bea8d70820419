//! Compares this node's clock with those of a few peers: at the start, after a jump, and for as long as the clock is
//! wrong. [`tollgate_ratelimit::clock_check`] decides which time to use.
//!
//! A [`Reading`] has two clocks: `wall` is the system clock, and `cluster` is the time that the node uses. It is
//! *verified* once other nodes have confirmed `cluster`. A *correction* replaces a wrong system clock with the peers'
//! time.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::FuturesUnordered;
use futures_util::{Stream, StreamExt as _, future};
use openraft::Membership;
use tokio::time::{Instant, sleep};
use tollgate_ratelimit::clock_check::{Reading, compare};
use tollgate_ratelimit::time::{NodeTime, Timestamp};

use crate::clock;
use crate::raft::replica::Replica;
use crate::raft::types::Member;
use crate::transport::{Lane, Method, Peers, Target};

/// The `QueryPeer` request that asks for a node's clocks. Versions before data format 4 cannot answer it.
pub(crate) const QUERY: &[u8] = br#""clock""#;
/// The timeout of one query. It is long enough to connect to a distant node.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Max one-way latency. A longer call spent the rest of its time on connecting.
const MAX_LATENCY_MS: u64 = 300;
/// The nodes asked in addition to the voters, from this node's region if possible.
const NEIGHBORS: usize = 2;
/// The first interval between comparisons. It doubles while the clock is in doubt.
const MIN_INTERVAL: Duration = Duration::from_millis(200);
const MAX_INTERVAL: Duration = Duration::from_secs(5);
/// How often a joining node checks whether it is a member. It begins to serve soon afterwards, and needs the right time
/// by then.
const JOIN_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A peer's clocks, and the time on this node at which the peer read them.
struct PeerReading {
    at: NodeTime,
    reading: Reading,
}

/// This node's response to [`QUERY`].
pub(crate) fn response() -> Bytes {
    let Reading { wall, cluster, is_verified } = clock::reading();
    postcard::to_vec(&(wall, cluster, is_verified)).expect("writing to a Vec cannot fail").into()
}

/// Compares clocks once. Waits only until one peer with a verified clock has responded.
pub(super) async fn before_start(peers: &Peers, members: &Membership<u64, Member>) {
    let targets = targets(peers, members);
    let mut responses = pin!(ask(peers, &targets));
    let mut all = Vec::new();
    while let Some(response) = responses.next().await {
        let is_verified = response.reading.is_verified;
        all.push(response);
        if is_verified {
            break;
        }
    }
    // A node that is not in the membership yet adopts nothing. `run` compares again once it is a member.
    if members.get_node(&peers.local_id()).is_some() {
        decide(&all, targets.len());
    }
}

/// Runs for as long as the node does.
pub(crate) async fn run(peers: Peers, replica: Replica) {
    let is_member = || replica.position().1.get_node(&peers.local_id()).is_some();
    let mut interval = MIN_INTERVAL;
    if !is_member() {
        while !is_member() {
            sleep(JOIN_POLL_INTERVAL).await;
        }
        interval = Duration::ZERO;
    }
    loop {
        sleep(interval).await;
        let (_applied, members) = replica.position();
        if !clock::is_in_doubt() || members.get_node(&peers.local_id()).is_none() {
            interval = MIN_INTERVAL;
            continue;
        }

        let targets = targets(&peers, members.membership());
        let responses: Vec<_> = ask(&peers, &targets).collect().await;
        decide(&responses, targets.len());
        interval = (2 * interval).clamp(MIN_INTERVAL, MAX_INTERVAL);
    }
}

/// The peers to ask: all other voters, and a few learners.
fn targets(peers: &Peers, members: &Membership<u64, Member>) -> Vec<Target> {
    let region = members.get_node(&peers.local_id()).map(|own| &own.region);
    let mut others: Vec<_> = members.nodes().filter(|(node, _)| **node != peers.local_id()).collect();
    let is_voter = |node: u64| members.voter_ids().any(|voter| voter == node);

    // Voters come first, then the nodes of this region.
    others.sort_by_key(|(node, member)| (!is_voter(**node), Some(&member.region) != region));
    let voters = others.iter().filter(|(node, _)| is_voter(**node)).count();
    others.truncate(voters + NEIGHBORS);

    let target = |(node, member): (&u64, &Member)| Target {
        node: *node,
        address: member.address.clone(),
        lane: Lane::Control,
    };
    others.into_iter().map(target).collect()
}

/// The readings of the peers that respond.
fn ask(peers: &Peers, targets: &[Target]) -> impl Stream<Item = PeerReading> {
    let calls: FuturesUnordered<_> = targets.iter().map(|target| ask_one(peers, target)).collect();
    calls.filter_map(future::ready)
}

/// Reads one peer's clocks. Returns `None` if the call fails or the peer's version cannot answer it.
async fn ask_one(peers: &Peers, target: &Target) -> Option<PeerReading> {
    let started = Instant::now();
    let response = peers.call(target, Method::QueryPeer, Bytes::from_static(QUERY), TIMEOUT).await.ok()?;
    let (wall, cluster, is_verified): (Timestamp, Timestamp, bool) = postcard::from_bytes(&response).ok()?;

    // The peer read its clocks about half a round trip ago.
    let latency_ms = u64::try_from(started.elapsed().as_millis() / 2).unwrap_or(u64::MAX).min(MAX_LATENCY_MS);
    let at = NodeTime(clock::now().0.saturating_sub(latency_ms));
    Some(PeerReading { at, reading: Reading { wall, cluster, is_verified } })
}

/// Adopts the time that the responses of `asked` peers support, and logs when a correction begins or ends.
fn decide(responses: &[PeerReading], asked: usize) {
    let own = clock::reading();
    let now = clock::now();
    let was_corrected = clock::correction_ms() != 0;

    // Advance each reading to the present.
    let current = responses.iter().map(|PeerReading { at, reading }| {
        let age_ms = now.since(*at);
        Reading { wall: reading.wall.plus(age_ms), cluster: reading.cluster.plus(age_ms), ..*reading }
    });
    let current: Vec<Reading> = current.collect();
    clock::adopt(compare(own, &current, asked), now, responses.len());

    let correction_ms = clock::correction_ms();
    let is_corrected = correction_ms != 0;
    if was_corrected && !is_corrected {
        tracing::info!("this node's clock agrees with its peers' clocks again");
    } else if is_corrected && !was_corrected {
        tracing::error!(
            correction_ms,
            "this node's clock differs from its peers' clocks: it uses the peers' time until it is set right"
        );
    }
}
