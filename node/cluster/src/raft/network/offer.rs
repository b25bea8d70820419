//! Snapshot offers. The leader tells a follower how new its snapshot must be and polls until the follower has installed
//! one. The follower downloads the snapshot itself.
//!
//! ```text
//!  leader ── Offer, repeated ──▶ follower ── Fetch ──▶ a node in the same region, or else the leader
//! ```
//!
//! Any node can be the source, because a snapshot contains only committed entries. A transfer continues across a leader
//! change.
//!
//! In openraft, a *vote* is a term and the node that leads or campaigns in it, so it also identifies a leader.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use openraft::Raft;
use openraft::alias::{SnapshotOf, VoteOf};
use openraft::async_runtime::WatchReceiver;
use openraft::raft::SnapshotResponse;
use parking_lot::Mutex;
use rand::seq::IteratorRandom;
use serde::{Deserialize, Serialize};
use tokio::task::JoinHandle;

use super::serve::{HandlerContext, check_sender};
use super::{RaftClient, fetch};
use crate::raft::snapshot::position_of;
use crate::raft::state_machine::StateMachine;
use crate::raft::types::{SnapshotMetadata, Types};
use crate::transport::envelope::{pack, unpack};
use crate::transport::{CallError, Handlers, Lane, Method, Refusal, Target};

/// How long a follower waits for the transfer before it responds that it is not done yet.
const POLL_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a new node waits for gossip to report the other nodes of its region.
const GOSSIP_WAIT: Duration = Duration::from_secs(2);
/// Maximum number of nodes in the same region to try before the leader.
const MAX_LOCAL_SOURCES: usize = 3;

/// The leader's vote and the metadata of its snapshot.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Offer {
    pub(super) vote: VoteOf<Types>,
    pub(super) meta: SnapshotMetadata,
}

/// Repeats the offer until the follower has caught up with the snapshot or knows a newer leader.
pub(super) async fn send(client: &RaftClient, offer: &Offer) -> Result<SnapshotResponse<Types>, CallError> {
    loop {
        let response =
            client.peers.call(&client.target, Method::Offer, pack(offer), Method::Offer.deadline()).await?;
        // The follower responds with its vote once it is done, and with `None` while the transfer is still running.
        if let Some(vote) = unpack(&response)? {
            return Ok(SnapshotResponse::new(vote));
        }
    }
}

/// Registers the handler for offers.
pub(super) fn serve(handlers: &mut Handlers, context: &HandlerContext) {
    let receiver = Arc::new(OfferReceiver { context: context.clone(), transfer: Mutex::default() });
    handlers.unary_with(Method::Offer, receiver, |receiver, caller, message| async move {
        let offer: Offer = unpack(&message)?;
        check_sender(caller, &offer.vote)?;
        let raft = &receiver.context.raft;
        if vote_if_done(raft, &offer).is_none() {
            receiver.ensure_transfer(&offer);
            let wait = raft.wait(Some(POLL_TIMEOUT));
            let index = position_of(&offer.meta).index;
            let _may_time_out = wait.applied_index_at_least(Some(index), "a snapshot").await;
            // Fail if Raft has stopped, so that the leader does not keep polling.
            raft.metrics().borrow_watched().running_state.clone().map_err(Refusal::failed)?;
        }
        Ok(pack(&vote_if_done(raft, &offer)))
    });
}

/// Returns this node's vote if it has caught up with the offer or knows a newer leader.
fn vote_if_done(raft: &Raft<Types, StateMachine>, offer: &Offer) -> Option<VoteOf<Types>> {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let knows_newer_leader = metrics.vote > offer.vote;
    let has_caught_up = metrics.last_applied >= offer.meta.last_log_id;
    if knows_newer_leader || has_caught_up { Some(metrics.vote) } else { None }
}

/// The follower's side of offers. It runs at most one transfer at a time.
struct OfferReceiver {
    context: HandlerContext,
    transfer: Mutex<Option<Transfer>>,
}

struct Transfer {
    /// The vote of the leader that sent the latest offer.
    vote: VoteOf<Types>,
    task: JoinHandle<()>,
}

impl OfferReceiver {
    /// Starts a transfer unless one is running, and records the leader's vote.
    fn ensure_transfer(self: &Arc<Self>, offer: &Offer) {
        let mut transfer = self.transfer.lock();
        let task = match transfer.take() {
            Some(previous) if !previous.task.is_finished() => previous.task,
            Some(_) | None => tokio::spawn(Arc::clone(self).download_and_install(offer.clone())),
        };
        *transfer = Some(Transfer { vote: offer.vote, task });
    }

    /// Tries the sources in order, and installs the first snapshot that arrives. If all fail, the next offer starts
    /// again.
    async fn download_and_install(self: Arc<Self>, offer: Offer) {
        let HandlerContext { raft, snapshots, peers, region, .. } = &self.context;
        let spans_regions = offer.meta.last_membership.nodes().any(|(_, member)| member.region != *region);
        if spans_regions && peers.nearby().is_empty() {
            tokio::time::sleep(GOSSIP_WAIT).await;
        }
        for source in sources(&offer, (peers.local_id(), region), &peers.nearby()) {
            let (meta, snapshot) = match fetch::download(peers, &source, &offer, snapshots).await {
                Ok(fetched) => fetched,
                Err(error) => {
                    tracing::info!(node = source.node, "cannot download a snapshot: {error}");
                    continue;
                }
            };
            tracing::info!(node = source.node, bytes = snapshot.length(), "downloaded a snapshot");
            // The leader may have changed during the download, so use the vote of the latest offer.
            let vote = self.transfer.lock().as_ref().map_or(offer.vote, |transfer| transfer.vote);
            // Skip a snapshot from a later term than the vote. It implies a newer leader, which will send its own
            // offer.
            if position_of(&meta).term <= vote.leader_id().term {
                let snapshot = SnapshotOf::<Types, _> { meta, snapshot };
                _ = raft.install_full_snapshot(vote, snapshot).await; // An error shows in the metrics.
            }
            return;
        }
    }
}

/// Returns the nodes to download from, in order. `nearby` comes from gossip and may include nodes that joined after the
/// snapshot was written.
fn sources(offer: &Offer, (local_id, region): (u64, &str), nearby: &[u64]) -> Vec<Target> {
    let members = &offer.meta.last_membership;
    let leader = offer.vote.leader_id().voted_for;
    let known = members.nodes().filter(|(_, member)| member.region == region).map(|(node, _)| *node);
    let in_region: BTreeSet<u64> = known.chain(nearby.iter().copied()).collect();
    let is_leader_remote = !in_region.contains(&leader);
    // If the leader is in this region, it is the only source.
    let local_sources = in_region
        .into_iter()
        .filter(|node| is_leader_remote && *node != local_id)
        .sample(&mut rand::rng(), MAX_LOCAL_SOURCES);
    let target = |node| {
        // If the snapshot does not list the node, the transport uses the address from gossip.
        let address = members.get_node(&node).map_or_default(|member| member.address.clone());
        Target { node, address, lane: Lane::Snapshot }
    };
    local_sources.into_iter().chain([leader]).map(target).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use openraft::{Membership, Vote};

    use super::*;
    use crate::raft::types::{Member, Memberships};

    #[test]
    fn same_region_source_is_preferred_to_a_remote_leader() {
        let member = |region: &str| Member { region: region.to_owned(), ..Member::default() };
        let nodes: BTreeMap<u64, Member> = (1..).zip(["eu", "eu", "us", "us"].map(member)).collect();
        let members = Membership::new(vec![[1].into()], nodes).unwrap();
        let meta = SnapshotMetadata {
            last_membership: Memberships::new(None, members),
            ..SnapshotMetadata::default()
        };
        let offer = Offer { vote: Vote::new_committed(7, 1), meta };
        for (here, region, expected) in [(4, "us", vec![3, 1]), (5, "eu", vec![1]), (5, "ap", vec![1])] {
            let found: Vec<u64> = sources(&offer, (here, region), &[]).iter().map(|one| one.node).collect();
            assert_eq!(found, expected, "{region}");
        }
        assert_eq!(sources(&offer, (6, "ap"), &[5])[0].node, 5, "one that the snapshot does not know");
    }
}
