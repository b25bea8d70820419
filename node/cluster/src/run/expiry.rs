//! The leader's task that deals with nodes that are gone. It acts in two stages:
//!
//! 1. A node is *unreachable* if it neither responds to the leader nor appears in gossip. Its *slots*, the leases on
//!    concurrency limits, are released at once.
//! 2. A node that stays unreachable for long *expires*: it is removed from the cluster, and its other leases are
//!    *written off*, which forfeits them. [`crate::members::absence`] decides when.
//!
//! An expired node that comes back is readmitted, which undoes the write-off.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::Raft;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tollgate_ratelimit::Command;
use tollgate_ratelimit::quota_state::command::NodeId;
use tollgate_ratelimit::quota_state::regions::Phase;

use super::{Node, RETRY_DELAY, WRITE_TIMEOUT};
use crate::clock::stamp;
use crate::formats;
use crate::gossip::view::{ServingState, View};
use crate::members::absence::{Absences, Attendance, Whereabouts, limit_ms};
use crate::members::{Membership, Replication};
use crate::planted::{Planted, planted};
use crate::raft::forward::Forward;
use crate::raft::membership::leader_status;
use crate::raft::replica::Replica;
use crate::raft::state_machine::StateMachine;
use crate::raft::types::Types;
use crate::state::cluster::FORMAT;
use crate::state::presence::{self, PresenceChange, RemoveAfter};
use crate::state::{Proposal, State};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A node that has responded to the leader within this time is present.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The task that makes nodes expire.
pub(super) struct Expiry {
    pub(super) raft: Raft<Types, StateMachine>,
    pub(super) replica: Replica,
    pub(super) forward: Forward,
    /// The live nodes according to gossip.
    pub(super) view: watch::Receiver<View>,
}

/// What the leader sees of the other nodes at one moment.
struct Reachability {
    /// The live nodes according to gossip.
    view: View,
    voters: BTreeSet<u64>,
    /// The nodes that have responded to the leader recently, and the leader itself.
    responsive: BTreeSet<u64>,
}

impl Expiry {
    /// Runs for as long as the node does, and acts only while it is the leader.
    pub(super) async fn run(self) {
        let mut absences = None;
        let mut observed_at = Instant::now();
        loop {
            sleep(POLL_INTERVAL).await;
            let elapsed = std::mem::replace(&mut observed_at, Instant::now()).elapsed();
            let reachability = leader_status(&self.raft).map(|(membership, replication)| {
                Reachability::new(self.view.borrow().clone(), &membership, &replication)
            });
            let Some(reachability) = reachability.filter(Reachability::has_quorum) else {
                // Only a leader with a quorum counts absences. It starts again from the replicated totals.
                absences = None;
                continue;
            };
            let Ok(term) = self.raft.as_leader().map(|leader| leader.term()) else { continue };

            let proposals = self.replica.with_state(|state| {
                let absences =
                    absences.get_or_insert_with(|| Absences::new(state.nodes().absences_ms().clone()));
                plan(state, &reachability, absences, elapsed)
            });
            for proposal in proposals {
                self.propose(proposal, term).await;
            }
        }
    }

    async fn propose(&self, proposal: Proposal, term: u64) {
        // A failed proposal is planned again in the next pass.
        if self.forward.write_as_leader(proposal.clone(), term, WRITE_TIMEOUT).await.is_err() {
            return;
        }
        if let Proposal::Presence(PresenceChange::Expire(run)) = proposal {
            tracing::info!(
                node = run.node,
                "removed a node that has been absent for too long; it can still return"
            );
        } else if let Proposal::Presence(PresenceChange::Return { node }) = proposal {
            tracing::info!(node, "a node that was removed for its absence has returned");
        }
    }
}

impl Reachability {
    fn new(view: View, membership: &Membership, replication: &Replication) -> Self {
        let has_responded = |ago: Option<Duration>| ago.is_some_and(|ago| ago <= RESPONSE_TIMEOUT);
        let followers =
            replication.followers.iter().filter(|(_, follower)| has_responded(follower.last_response));
        let responsive = followers.map(|(node, _)| *node).chain([replication.leader]).collect();
        Self { view, voters: membership.voters.iter().flatten().copied().collect(), responsive }
    }

    fn has_quorum(&self) -> bool {
        2 * self.voters.intersection(&self.responsive).count() > self.voters.len()
    }

    fn is_reachable(&self, node: u64) -> bool {
        self.responsive.contains(&node) || self.view.contains_key(&node)
    }

    /// Describes each member for the rules in [`crate::members::absence`].
    fn attendance<'a>(&self, state: &'a State) -> Vec<Attendance<'a>> {
        let members = state.nodes().all().map(|(id, node)| {
            let whereabouts = if self.is_reachable(id) {
                Whereabouts::Present
            } else if state.nodes().is_stopped(id) {
                Whereabouts::Stopped
            } else {
                Whereabouts::Silent
            };
            Attendance {
                run: presence::Run { node: id, incarnation: node.incarnation },
                region: &node.member.region,
                whereabouts,
                is_voter: self.voters.contains(&id) || votes_in_working_group(state, id),
            }
        });
        members.collect()
    }
}

/// Whether a node votes in a regional group that still sends reports. Such a node must not expire before another has
/// taken its vote, because that would close the group. The voters of a group without a quorum do expire, so that the
/// group is given up.
fn votes_in_working_group(state: &State, node: u64) -> bool {
    let quota_state = state.quota();
    quota_state.groups().iter().any(|(id, group)| {
        group.phase == Phase::Open && quota_state.is_active(*id) && group.voters.contains(&NodeId(node))
    })
}

/// The proposals that are due now.
fn plan(
    state: &State,
    reachability: &Reachability,
    absences: &mut Absences,
    elapsed: Duration,
) -> Vec<Proposal> {
    // Older data formats have none of these proposals.
    if !state.has_format(formats::NODE_EXPIRY) {
        return Vec::new();
    }
    let mut proposals = readmissions(state, &reachability.view);
    proposals.extend(release_slots(state, reachability));
    proposals.extend(write_off_expired(state));
    proposals.extend(advance_absences(state, reachability, absences, elapsed).map(Proposal::Presence));
    proposals
}

/// Readmits the expired nodes that are serving again. The leader looks for them in gossip, because a returning node may
/// know none of the current members, and then cannot ask one of them.
fn readmissions(state: &State, view: &View) -> Vec<Proposal> {
    let mut proposals = Vec::new();
    for (&node, peer) in view {
        if peer.status.serving_state == ServingState::Serving && state.nodes().is_expired(node) {
            proposals.push(Proposal::Presence(PresenceChange::Return { node }));
        }
    }
    proposals
}

/// Releases the concurrency slots of unreachable nodes, if they hold any.
fn release_slots(state: &State, reachability: &Reachability) -> Option<Proposal> {
    let holders = state.quota().dead_slot_holders(|node| !reachability.is_reachable(node.0));
    quota_proposal(holders.into_iter().map(|node| Command::ReleaseSlots { node }).collect())
}

/// Forfeits the leases of the expired nodes that have not been written off yet.
fn write_off_expired(state: &State) -> Option<Proposal> {
    let expired = state.quota().nodes_to_write_off(|node| state.nodes().is_expired(node.0));
    quota_proposal(expired.into_iter().map(|node| Command::WriteOff { node }).collect())
}

fn quota_proposal(commands: Vec<Command>) -> Option<Proposal> {
    if commands.is_empty() {
        return None;
    }
    Some(Proposal::Quota { at: stamp(), commands })
}

/// Adds `elapsed` to the absences. Returns the change that is then due: a node's expiry, or new totals to replicate.
fn advance_absences(
    state: &State,
    reachability: &Reachability,
    absences: &mut Absences,
    elapsed: Duration,
) -> Option<PresenceChange> {
    let Some(limit_ms) = absence_limit_ms(state) else {
        *absences = Absences::new(BTreeMap::new());
        return None;
    };
    let members = reachability.attendance(state);
    let speed = if planted(Planted::FastAbsences) { 10 } else { 1 };
    for _ in 0..speed {
        absences.observe(&members, elapsed);
    }
    absences.next_change(&members, state.nodes().absences_ms(), limit_ms)
}

/// The absence after which a node expires, or `None` if no node may expire now.
fn absence_limit_ms(state: &State) -> Option<u64> {
    // No node expires until the cluster uses `FORMAT`, this release's data format. An absent node may be holding the
    // upgrade back on purpose (`--keep-format`), and removing that node would let the upgrade proceed.
    if !state.has_format(FORMAT) {
        return None;
    }
    let partition_ms = state.quota().rules().unwrap_or_default().partition_ms;
    limit_ms(state.nodes().remove_after(), partition_ms)
}

impl Node {
    /// Sets how long a node may be absent, for the whole cluster. Runs in the background until it is applied.
    pub fn set_remove_after(&self, remove_after: RemoveAfter) {
        let replica = self.replica().clone();
        let forward = self.forward().clone();
        let set = async move {
            loop {
                if replica.with_state(|state| state.has_format(formats::NODE_EXPIRY)) {
                    let proposal = Proposal::Presence(PresenceChange::RemoveAfter(remove_after));
                    match forward.write_idempotent(proposal, WRITE_TIMEOUT).await {
                        Ok(_) => return,
                        Err(error) => {
                            tracing::info!("cannot set the time after which nodes are removed yet: {error}");
                        }
                    }
                }
                sleep(RETRY_DELAY).await;
            }
        };
        self.tasks.lock().push(tokio::spawn(set));
    }
}
