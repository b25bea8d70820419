//! Recovery from a permanent loss of quorum. One surviving node makes itself the only voter and forgets all members
//! that do not respond. The controller then promotes other nodes, as in a new cluster. Forgotten nodes are refused if
//! they return.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;

use super::Node;
use crate::clock::stamp;
use crate::raft::membership::force_single_voter;
use crate::raft::reachability::PING_TIMEOUT;
use crate::raft::types::Member;
use crate::state::Proposal;
use crate::state::nodes::NodeRemoval;
use crate::transport::rtt::ping;
use crate::transport::{Lane, Target};

/// If a quorum exists, it elects a leader within this time.
const ELECTION_WAIT: Duration = Duration::from_secs(6);
const WRITE_TIMEOUT: Duration = Duration::from_secs(20);

impl Node {
    /// Returns the unreachable members that a recovery would remove. Fails if the cluster has a quorum or another node
    /// has a newer log.
    pub async fn lost_members(&self) -> Result<BTreeMap<u64, Member>, String> {
        // Catching up needs a leader with a quorum, so success proves that no recovery is needed.
        if self.global.forward.catch_up(ELECTION_WAIT).await.is_ok() {
            return Err(
                "the cluster has a majority; `tollgate node remove` removes individual nodes that are gone"
                    .to_owned(),
            );
        }

        let metrics = self.metrics();
        let view = self.gossip.peers().borrow().clone();
        let last = metrics.last_log_index.unwrap_or(0);
        if let Some(ahead) = view.values().filter(|peer| peer.applied > last).max_by_key(|peer| peer.applied)
        {
            let name = &ahead.info.member.name;
            let more = ahead.applied - last;
            return Err(format!(
                "node {name} is {more} log entries ahead of this node: run the recovery on node {name}"
            ));
        }

        // A member is lost if gossip does not see it and it does not answer a ping.
        let members = metrics.membership_config.nodes();
        let unseen = members.filter(|(node, _)| **node != self.id() && !view.contains_key(node));
        let pings = unseen.map(|(node, member)| {
            let node = *node;
            let member = member.clone();
            async move {
                let target = Target { node, address: member.address.clone(), lane: Lane::Control };
                let has_responded = ping(&self.global.peers, &target, PING_TIMEOUT).await.is_some();
                if has_responded { None } else { Some((node, member)) }
            }
        });
        let pings: Vec<_> = pings.collect();
        Ok(join_all(pings).await.into_iter().flatten().collect())
    }

    /// Forms a new quorum without the `lost` members. Their leases count as spent.
    pub async fn recover_without(&self, lost: &BTreeMap<u64, Member>) -> Result<(), String> {
        tracing::warn!(lost = ?lost.keys(), "operator recovery: making this node the only voter");
        let members = self.metrics().membership_config;
        let remaining = members.nodes().filter(|(node, _)| !lost.contains_key(node));
        let remaining = remaining.map(|(node, member)| (*node, member.clone())).collect();
        force_single_voter(&self.global.raft, remaining, |_| true).await?;
        // A node that has lost log entries normally stays out of elections. As the only voter, it must elect itself.
        self.global.abstention.clear();
        let caught_up = self.forward().catch_up(WRITE_TIMEOUT).await;
        caught_up.map_err(|error| format!("this node is not the leader yet: {error}"))?;

        for node in lost.keys().copied() {
            let proposal = Proposal::Forget(NodeRemoval { node, at: stamp() });
            let written = self.forward().write_idempotent(proposal, WRITE_TIMEOUT).await;
            written.map_err(|error| {
                format!("the quorum is restored, but node {node} could not be forgotten: {error}")
            })?;
            self.global.peers.forget(node);
        }
        Ok(())
    }
}
