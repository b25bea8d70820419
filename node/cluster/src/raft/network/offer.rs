//! Snapshot offers. The leader tells a follower how new its snapshot must be and polls until the follower has installed
//! one. The follower downloads the snapshot itself.
//!
//! ```text
//!  leader ── Offer, repeated ──▶ follower ── Fetch ──▶ a node in the same region, or else the leader
//! ```
//!
//! Any node can be the source, because a snapshot contains only committed entries. A transfer continues across a leader
//! change.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use openraft::Raft;
use openraft::alias::{SnapshotOf, VoteOf};
use openraft::async_runtime::WatchReceiver;
use openraft::raft::SnapshotResponse;
use rand::seq::IteratorRandom;
use serde::{Deserialize, Serialize};
use tokio::task::JoinHandle;

use super::serve::{Served, speaks_for_itself};
use super::{Way, fetch};
use crate::raft::snapshot::place;
use crate::raft::state_machine::StateMachine;
use crate::raft::types::{SnapshotHead, Types};
use crate::transport::envelope::{pack, unpack};
use crate::transport::{CallError, Handlers, Lane, Method, Refusal, Target};

/// How long a follower waits for the transfer before it responds that it is not done yet.
const NOT_YET: Duration = Duration::from_secs(2);
/// How long a new node waits for gossip to report the other nodes of its region.
const GOSSIP: Duration = Duration::from_secs(2);
/// Maximum number of nodes in the same region to try before the leader.
const MOST_NEAR: usize = 3;

/// The leader's vote and the metadata of its snapshot.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Offer {
    pub(super) vote: VoteOf<Types>,
    pub(super) meta: SnapshotHead,
}

/// Repeats the offer until the follower has caught up with the snapshot or knows a newer leader.
pub(super) async fn make(way: &Way, offer: &Offer) -> Result<SnapshotResponse<Types>, CallError> {
    loop {
        let answer =
            way.peers.call(&way.target, Method::Offer, pack(offer), Method::Offer.deadline()).await?;
        if let Some(vote) = unpack(&answer)? {
            return Ok(SnapshotResponse::new(vote));
        }
    }
}

/// Registers the handler for offers.
pub(super) fn serve(handlers: &mut Handlers, served: &Served) {
    let taker = Arc::new(Taker { served: served.clone(), transfer: Mutex::default() });
    handlers.once(Method::Offer, move |caller, message| {
        let taker = Arc::clone(&taker);
        async move {
            let offer: Offer = unpack(&message)?;
            speaks_for_itself(caller, &offer.vote)?;
            let raft = &taker.served.raft;
            if answer(raft, &offer).is_none() {
                taker.go_on(&offer);
                let (wait, index) = (raft.wait(Some(NOT_YET)), place(&offer.meta).index);
                let _perhaps_not_yet = wait.applied_index_at_least(Some(index), "a snapshot").await;
                raft.metrics().borrow_watched().running_state.clone().map_err(Refusal::failed)?;
            }
            Ok(pack(&answer(raft, &offer)))
        }
    });
}

/// Returns this node's vote if it has caught up with the offer or knows a newer leader.
fn answer(raft: &Raft<Types, StateMachine>, offer: &Offer) -> Option<VoteOf<Types>> {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    (metrics.vote > offer.vote || metrics.last_applied >= offer.meta.last_log_id).then_some(metrics.vote)
}

struct Taker {
    served: Served,
    transfer: Mutex<Option<Transfer>>,
}

struct Transfer {
    /// The vote of the leader that sent the latest offer.
    vote: VoteOf<Types>,
    task: JoinHandle<()>,
}

impl Taker {
    /// Starts a transfer unless one is running, and records the leader's vote.
    fn go_on(self: &Arc<Self>, offer: &Offer) {
        let mut transfer = self.transfer();
        let running = transfer.take().map(|before| before.task).filter(|task| !task.is_finished());
        let task = running.unwrap_or_else(|| tokio::spawn(Arc::clone(self).take(offer.clone())));
        *transfer = Some(Transfer { vote: offer.vote, task });
    }

    async fn take(self: Arc<Self>, offer: Offer) {
        let Served { raft, shelf, peers, region, .. } = &self.served;
        if offer.meta.last_membership.nodes().any(|(_, member)| member.region != *region)
            && peers.neighbours().is_empty()
        {
            tokio::time::sleep(GOSSIP).await;
        }
        for source in sources(&offer, (peers.here(), region), &peers.neighbours()) {
            let (meta, snapshot) = match fetch::from(peers, &source, &offer, shelf).await {
                Ok(fetched) => fetched,
                Err(error) => {
                    tracing::info!(node = source.node, "cannot download a snapshot: {error}");
                    continue;
                }
            };
            tracing::info!(node = source.node, bytes = snapshot.length(), "downloaded a snapshot");
            let vote = self.transfer().as_ref().map_or(offer.vote, |transfer| transfer.vote);
            // A snapshot from a later term implies a newer leader, which will send its own offer.
            if place(&meta).term <= vote.leader_id().term {
                let snapshot = SnapshotOf::<Types, _> { meta, snapshot };
                let _its_end_is_told_elsewhere = raft.install_full_snapshot(vote, snapshot).await;
            }
            return;
        }
    }

    fn transfer(&self) -> MutexGuard<'_, Option<Transfer>> {
        self.transfer.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the nodes to download from, in order. `nearby` comes from gossip and may include nodes that joined after the
/// snapshot was written.
fn sources(offer: &Offer, (here, region): (u64, &str), heard: &[u64]) -> Vec<Target> {
    let (members, leader) = (&offer.meta.last_membership, offer.vote.leader_id().voted_for);
    let known = members.nodes().filter(|(_, member)| member.region == region).map(|(node, _)| *node);
    let near: BTreeSet<u64> = known.chain(heard.iter().copied()).collect();
    let is_far = !near.contains(&leader);
    let first = near.into_iter().filter(|node| is_far && *node != here).sample(&mut rand::rng(), MOST_NEAR);
    let target = |node| {
        // If the snapshot does not list the node, the transport uses the address from gossip.
        let address = members.get_node(&node).map(|member| member.address.clone()).unwrap_or_default();
        Target { node, address, lane: Lane::Snapshot }
    };
    first.into_iter().chain([leader]).map(target).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use openraft::{Membership, Vote};

    use super::*;
    use crate::raft::types::{Member, Memberships};

    #[test]
    fn a_node_of_the_region_is_asked_before_a_far_leader() {
        let member = |region: &str| Member { region: region.to_owned(), ..Member::default() };
        let nodes: BTreeMap<u64, Member> = (1..).zip(["eu", "eu", "us", "us"].map(member)).collect();
        let members = Membership::new(vec![[1].into()], nodes).unwrap();
        let meta =
            SnapshotHead { last_membership: Memberships::new(None, members), ..SnapshotHead::default() };
        let offer = Offer { vote: Vote::new_committed(7, 1), meta };
        for (here, region, asked) in [(4, "us", vec![3, 1]), (5, "eu", vec![1]), (5, "ap", vec![1])] {
            let found: Vec<u64> = sources(&offer, (here, region), &[]).iter().map(|one| one.node).collect();
            assert_eq!(found, asked, "{region}");
        }
        assert_eq!(sources(&offer, (6, "ap"), &[5])[0].node, 5, "one that the snapshot does not know");
    }
}
