//! Distinguishes a node that is down from one that gossip has not seen yet. A node serves requests several gossip
//! rounds before it sees its peers, and before they see it.
//!
//! Each start of a node raises its *incarnation* in the replicated state. A node whose incarnation differs from that of
//! a few seconds ago has just started, and is presumed to be live.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::sleep;

use super::Node;
use crate::raft::replica::Replica;
use crate::raft::types::Member;

/// After either of two nodes starts, gossip has one to two of these intervals to connect them.
const GRACE_INTERVAL: Duration = Duration::from_secs(3);

/// The incarnation of each node, as it was at least `GRACE_INTERVAL` ago.
pub(super) type PastIncarnations = Arc<Mutex<BTreeMap<u64, u64>>>;

/// Keeps `past` up to date for as long as the node runs.
pub(super) async fn track_incarnations(replica: Replica, past: PastIncarnations) {
    loop {
        let current = replica
            .with_state(|state| state.nodes().all().map(|(id, node)| (id, node.incarnation)).collect());
        sleep(GRACE_INTERVAL).await;
        *past.lock() = current;
    }
}

impl Node {
    /// Whether a member has stopped cleanly and has no vote, so that nothing depends on its return.
    pub fn is_stopped_learner(&self, node: u64) -> bool {
        self.replica().with_state(|state| state.nodes().is_stopped(node))
            && self.metrics().membership_config.voter_ids().all(|voter| voter != node)
    }

    /// Whether a majority of the voters is presumed to be live. See [`Self::presumed_live`].
    pub(crate) fn has_presumed_quorum(&self) -> bool {
        let voters: Vec<u64> = self.metrics().membership_config.voter_ids().collect();
        2 * self.presumed_live(|id, _| voters.contains(&id)).len() > voters.len()
    }

    /// Returns the members that match `filter` and that gossip sees, or has not had the time to see.
    pub fn presumed_live(&self, filter: impl Fn(u64, &Member) -> bool) -> Vec<u64> {
        let members: Vec<_> = self.replica().with_state(|state| {
            let matching = state.nodes().all().filter(|(id, node)| filter(*id, &node.member));
            matching.map(|(id, node)| (id, node.incarnation)).collect()
        });
        let view = self.gossip.peers();
        let view = view.borrow();
        let past = self.past_incarnations.lock();
        let is_live = |(id, incarnation): &(u64, u64)| {
            let has_just_started = past.get(id) != Some(incarnation);
            view.contains_key(id) || has_just_started
        };
        members.into_iter().filter(is_live).map(|(id, _)| id).collect()
    }
}
