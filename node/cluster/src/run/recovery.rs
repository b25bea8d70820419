//! Recovery from a permanent loss of quorum. One surviving node makes itself the only voter and forgets all members
//! that do not respond. The controller then promotes other nodes, as in a new cluster. Forgotten nodes are refused if
//! they return.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;

use super::Node;
use crate::clock::stamp;
use crate::raft::membership::seize;
use crate::raft::types::Member;
use crate::state::Proposal;
use crate::state::nodes::Farewell;
use crate::transport::distance::ping;
use crate::transport::{Lane, Target};

/// If a quorum exists, it elects a leader within this time.
const ELECTION: Duration = Duration::from_secs(6);
const WRITE: Duration = Duration::from_secs(20);

impl Node {
    /// Returns the unreachable members that a recovery would remove. Fails if the cluster has a quorum or another node
    /// has a newer log.
    pub async fn lost_members(&self) -> Result<BTreeMap<u64, Member>, String> {
        if self.world.forward.catch_up(ELECTION).await.is_ok() {
            return Err(
                "the cluster has a majority; `tollgate node forget` removes individual nodes that are gone"
                    .to_owned(),
            );
        }
        let (metrics, seen) = (self.metrics(), self.gossip.peers().borrow().clone());
        let last = metrics.last_log_index.unwrap_or(0);
        if let Some(ahead) = seen.values().filter(|peer| peer.applied > last).max_by_key(|peer| peer.applied)
        {
            let (name, more) = (&ahead.about.member.name, ahead.applied - last);
            return Err(format!("node {name} is {more} log entries ahead of this node: recover there"));
        }
        let unseen = metrics
            .membership_config
            .nodes()
            .filter(|(node, _)| **node != self.id() && !seen.contains_key(node));
        let asked = unseen.map(|(node, member)| {
            let (node, member) = (*node, member.clone());
            async move {
                let target = Target { node, address: member.address.clone(), lane: Lane::Control };
                ping(&self.world.peers, &target).await.is_none().then_some((node, member))
            }
        });
        let asked: Vec<_> = asked.collect();
        Ok(join_all(asked).await.into_iter().flatten().collect())
    }

    /// Forms a new quorum without the `lost` members. Their leases count as spent.
    pub async fn go_on_without(&self, lost: &BTreeMap<u64, Member>) -> Result<(), String> {
        tracing::warn!(lost = ?lost.keys(), "operator recovery: making this node the only voter");
        let members = self.metrics().membership_config;
        let left = members.nodes().filter(|(node, _)| !lost.contains_key(node));
        let left = left.map(|(node, member)| (*node, member.clone())).collect();
        seize(&self.world.raft, left).await?;
        self.world.abstention.end();
        self.world
            .forward
            .catch_up(WRITE)
            .await
            .map_err(|error| format!("this node is not the leader yet: {error}"))?;
        for node in lost.keys().copied() {
            let written =
                self.world.forward.write_again(Proposal::Forget(Farewell { node, at: stamp() }), WRITE).await;
            written.map_err(|error| {
                format!("the quorum is restored, but node {node} could not be forgotten: {error}")
            })?;
            self.world.peers.forget(node);
        }
        Ok(())
    }
}
