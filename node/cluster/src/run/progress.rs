//! Compares the progress of this node's replica with that of other nodes, as gossip reports it.
//!
//! A node can get leases from the leader while its own replica receives nothing. Its configuration then goes out of
//! date, so it must not report ready. If no heartbeat arrives either, the leader cannot call it: it is *unreachable*.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use tollgate_ratelimit::time::NodeTime;

use super::Node;
use crate::clock;
use crate::gossip;
use crate::gossip::view::View;
use crate::identity::directory::REMOVED_MARKER;

/// A replica is stuck if other nodes are still applying entries this long after it fell behind, and it has applied
/// none.
const STUCK_AFTER_MS: u64 = 20_000;
/// A node is unreachable if it has had no heartbeat for this long, while the others have gone on. An election and a
/// switch to a peer relay take less time.
const UNREACHABLE_AFTER_MS: u64 = 8_000;
/// A cluster with a quorum applies an entry every second, and elects a leader in less than this time.
const OUTAGE_AFTER: Duration = Duration::from_secs(5);

/// When the applied index last grew on this node, in its region, and anywhere.
#[derive(Debug, Default)]
pub(super) struct Progress {
    own: Advance,
    in_region: Advance,
    anywhere: Advance,
    /// When another node was first seen to be ahead of `own`.
    behind_since: Option<NodeTime>,
    is_unreachable: bool,
}

/// The highest applied index so far, and when it was first seen.
#[derive(Clone, Copy, Debug, Default)]
struct Advance {
    index: u64,
    at: NodeTime,
}

/// The applied indexes at one moment.
#[derive(Clone, Copy, Debug)]
struct Sample {
    own: u64,
    /// The highest of this node's region.
    in_region: u64,
    /// The highest of all nodes.
    anywhere: u64,
}

/// The nodes that a replica is compared with.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Reference {
    /// Only the nodes of its region, because a region that is cut off as a whole keeps serving from its regional group.
    Region,
    /// All nodes.
    Cluster,
}

impl Advance {
    const fn record(&mut self, index: u64, now: NodeTime) {
        if index > self.index {
            *self = Self { index, at: now };
        }
    }
}

impl Progress {
    fn record(&mut self, sample: Sample, now: NodeTime) {
        if sample.own > self.own.index {
            self.behind_since = None;
        }
        self.own.record(sample.own, now);
        self.in_region.record(sample.in_region, now);
        self.anywhere.record(sample.anywhere, now);
        if self.anywhere.index > self.own.index {
            self.behind_since.get_or_insert(now);
        }
    }

    /// For how long other nodes have gone on without this one, if that is too long. Without a quorum nobody advances,
    /// so a node that merely missed the last entry is not stuck.
    fn stuck_for(&self, reference: Reference) -> Option<Duration> {
        let stuck_ms = self.behind_for_ms(reference);
        (stuck_ms >= STUCK_AFTER_MS).then(|| Duration::from_millis(stuck_ms))
    }

    /// Whether a leader exists, but has not called this node for `silence_ms`. A node without any entry has just joined
    /// through a leader.
    fn lacks_calls(&self, silence_ms: u64) -> bool {
        let has_leader =
            self.own.index == 0 || self.behind_for_ms(Reference::Cluster) >= UNREACHABLE_AFTER_MS / 2;
        has_leader && silence_ms >= UNREACHABLE_AFTER_MS
    }

    fn behind_for_ms(&self, reference: Reference) -> u64 {
        let others = match reference {
            Reference::Region => self.in_region,
            Reference::Cluster => self.anywhere,
        };
        // Measure up to the others' latest advance, not up to the present.
        let behind_since = self.behind_since.filter(|_| others.index > self.own.index);
        behind_since.map_or(0, |since| others.at.since(since))
    }

    /// The time since any node was last seen to apply an entry.
    fn cluster_idle_for(&self, now: NodeTime) -> Duration {
        Duration::from_millis(now.since(self.own.at.max(self.anywhere.at)))
    }
}

fn sample(view: &View, node: u64, own: u64) -> Sample {
    let region = view.get(&node).map(|peer| &peer.info.member.region);
    let in_region = view.values().filter(|peer| Some(&peer.info.member.region) == region);
    Sample {
        own,
        in_region: in_region.map(|peer| peer.applied).max().unwrap_or(0),
        anywhere: view.values().map(|peer| peer.applied).max().unwrap_or(0),
    }
}

fn describe_missing_calls(address: &str) -> String {
    format!("the leader does not reach this node at {address} over TCP: check --advertise and the firewall")
}

impl Node {
    /// Once per gossip round, publishes this node's applied index, records that of the others, and announces whether
    /// this node is unreachable.
    pub(super) fn track_progress(&self) -> impl Future<Output = ()> + use<> {
        let raft = self.raft().clone();
        let gossip = Arc::clone(&self.gossip);
        let progress = Arc::clone(&self.progress);
        let heartbeat_at = Arc::clone(&self.global.heartbeat_at);
        let address = self.member.address.clone();
        let node = self.id();
        async move {
            let mut ticker = tokio::time::interval(gossip::Config::INTERVAL);
            let view = gossip.peers();
            loop {
                ticker.tick().await;
                let applied = raft.metrics().borrow_watched().last_applied.as_ref().map_or(0, |at| at.index);
                gossip.set_applied_index(applied);
                let sample = sample(&view.borrow(), node, applied);
                let mut progress = progress.lock();
                progress.record(sample, clock::now());

                let is_unreachable = progress.lacks_calls(clock::now().since(*heartbeat_at.lock()));
                match (progress.is_unreachable, is_unreachable) {
                    (false, true) => tracing::warn!("{}", describe_missing_calls(&address)),
                    (true, false) => tracing::info!("the leader reaches this node again"),
                    (false, false) | (true, true) => {}
                }
                progress.is_unreachable = is_unreachable;
                gossip.announce_unreachable(is_unreachable);
            }
        }
    }

    /// Tells the operator that the leader cannot call this node, if that is so.
    pub fn unreachable_reason(&self) -> Option<String> {
        self.progress.lock().is_unreachable.then(|| describe_missing_calls(&self.member.address))
    }

    /// What a node that has joined, but has no log entry yet, is waiting for.
    pub(super) fn why_log_is_empty(&self) -> String {
        let silence_ms = clock::now().since(*self.global.heartbeat_at.lock());
        if silence_ms >= UNREACHABLE_AFTER_MS / 2 {
            return describe_missing_calls(&self.member.address);
        }
        "waiting for the leader to send the cluster's state".to_owned()
    }

    /// Completes once the cluster evidently has no quorum: no node that this one sees has applied an entry for a while.
    /// It never completes on a node that has no stored configuration, or that was removed.
    ///
    /// As long as the cluster advances, a starting node waits for it, so that it does not serve with keys that were
    /// revoked while it was down.
    pub(super) fn wait_for_outage(&self) -> impl Future<Output = ()> + use<> {
        let progress = Arc::clone(&self.progress);
        let replica = self.replica().clone();
        let claim = self.claim.clone();
        let node = self.id();
        let was_removed = self.identity().directory().path().join(REMOVED_MARKER).exists();
        async move {
            tokio::time::sleep(OUTAGE_AFTER).await;
            loop {
                let has_run_before = replica
                    .with_state(|state| state.nodes().node(node).is_some_and(|node| node.incarnation > 0));
                let is_member = has_run_before && !was_removed && !claim.is_forgotten();
                if is_member && progress.lock().cluster_idle_for(clock::now()) >= OUTAGE_AFTER {
                    return;
                }
                tokio::time::sleep(gossip::Config::INTERVAL).await;
            }
        }
    }

    /// Returns a message if this node's replica is stuck.
    pub(crate) fn stuck_replica(&self, reference: Reference) -> Option<String> {
        let stuck_s = self.progress.lock().stuck_for(reference)?.as_secs();
        let stuck =
            format!("this node's replica is stuck: other nodes have gone on without it for {stuck_s} s");
        Some(match self.unreachable_reason() {
            Some(cause) => format!("{stuck}, because {cause}"),
            None => stuck,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records one sample per second for a minute.
    fn after_a_minute(sample_at: fn(u64) -> [u64; 3]) -> Progress {
        let mut progress = Progress::default();
        for second in 1..=60 {
            let [own, in_region, anywhere] = sample_at(second);
            progress.record(Sample { own, in_region, anywhere }, NodeTime(second * 1_000));
        }
        progress
    }

    #[test]
    fn a_replica_is_stuck_only_while_others_advance_without_it() {
        type Indexes = fn(u64) -> [u64; 3];
        #[rustfmt::skip]
        let rows: [(Indexes, [bool; 2], &str); 6] = [
            // own, region, anywhere at a second                            stuck: region, cluster
            (|at| [at, at + 5, at + 5],                                     [false, false], "it follows"),
            (|at| [5, at, at],                                              [true, true],   "it stands still"),
            (|at| [5, 5, at],                                               [false, true],  "its region is cut off"),
            (|_| [5, 6, 6],                                                 [false, false], "the quorum is lost"),
            (|at| if at < 59 { [5, 5, 5] } else { [5, at, at] },            [false, false], "the quorum has just returned"),
            (|at| if at < 60 { [5, at, at] } else { [30, at, at] },         [false, false], "it moves again"),
        ];
        for (sample_at, expected, why) in rows {
            let progress = after_a_minute(sample_at);
            let stuck = [Reference::Region, Reference::Cluster]
                .map(|reference| progress.stuck_for(reference).is_some());
            assert_eq!(stuck, expected, "{why}");
            assert_eq!(progress.lacks_calls(60_000), expected[1], "without heartbeats: {why}");
            assert!(!progress.lacks_calls(100), "with heartbeats: {why}");
        }
    }
}
