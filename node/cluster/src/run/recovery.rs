//! Going on when the majority is gone for good: one survivor makes itself the only voter and forgets all who don't answer. The
//! controller then lets others vote, as it does in a new cluster. Should the lost ones come back, they are refused.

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

/// A majority that is there has a leader within this time.
const ELECTION: Duration = Duration::from_secs(6);
const WRITE: Duration = Duration::from_secs(20);

impl Node {
    /// The members that would be given up, or why this node must not go on without them.
    pub async fn lost_members(&self) -> Result<BTreeMap<u64, Member>, String> {
        if self.world.forward.catch_up(ELECTION).await.is_ok() {
            return Err(
                "the cluster has a majority; `tollgate node forget` is for single nodes that are gone"
                    .to_owned(),
            );
        }
        let (metrics, seen) = (self.metrics(), self.gossip.peers().borrow().clone());
        let last = metrics.last_log_index.unwrap_or(0);
        if let Some(ahead) = seen.values().filter(|peer| peer.applied > last).max_by_key(|peer| peer.applied)
        {
            let (name, more) = (&ahead.about.member.name, ahead.applied - last);
            return Err(format!("node {name} has {more} entries more than this one: recover there"));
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

    /// Makes a new majority without these. What they held counts as spent.
    pub async fn go_on_without(&self, lost: &BTreeMap<u64, Member>) -> Result<(), String> {
        tracing::warn!(lost = ?lost.keys(), "an operator makes this node the only voter");
        let members = self.metrics().membership_config;
        let left = members.nodes().filter(|(node, _)| !lost.contains_key(node));
        let left = left.map(|(node, member)| (*node, member.clone())).collect();
        seize(&self.world.raft, left).await?;
        self.world.abstention.end();
        self.world
            .forward
            .catch_up(WRITE)
            .await
            .map_err(|error| format!("this node does not lead yet: {error}"))?;
        for node in lost.keys().copied() {
            let written =
                self.world.forward.write_again(Proposal::Forget(Farewell { node, at: stamp() }), WRITE).await;
            written.map_err(|error| {
                format!("there is a majority, but node {node} is still to be forgotten: {error}")
            })?;
            self.world.peers.forget(node);
        }
        Ok(())
    }
}
