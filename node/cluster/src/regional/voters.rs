//! Selects a group's voters: up to three nodes of its region, spread over as many zones as possible. Uses the same
//! steps as the global membership ([`crate::members`]), except that a node is a member only while it votes or is about
//! to.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::{LocalGroup, PAIR_VOTERS, VOTERS};
use crate::gossip::view::{Peer, ServingState, View};
use crate::members::history::{History, Observation, Thresholds};
use crate::members::plan::{PlanInput, plan};
use crate::members::{Change, Health, Intent, MemberStatus, Membership, Phase, Step};
use crate::raft::membership::{COMMIT_TIMEOUT, apply_change, leader_status};
use crate::state::State;

/// Time between two checks of the voters.
/// Larger: they are replaced later. Smaller: the leader wakes more often.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A node may vote once it has been ready for this long.
/// Larger: the group lacks a voter longer. Smaller: a flapping node becomes one.
const READY_AFTER: Duration = Duration::from_secs(1);
/// A voter is replaced once it has been gone for this long.
/// Larger: a second failure more often ends the group. Smaller: a restart replaces it.
const LOST_AFTER: Duration = Duration::from_secs(15);

/// Runs for as long as this node takes part in the group.
pub(super) async fn run(local_group: Arc<LocalGroup>) {
    let raft = &local_group.consensus.raft;
    let setup = &local_group.setup;
    let started = Instant::now();
    let mut history = None;
    loop {
        // The node that the global leader chose starts the group as its only voter.
        if local_group.is_bootstrap_node() && raft.is_initialized().await == Ok(false) {
            let members = BTreeMap::from([(setup.peers.local_id(), setup.member.clone())]);
            let _retried = raft.initialize(members).await;
        }
        sleep(POLL_INTERVAL).await;

        let status = leader_status(raft);
        // A sealed group keeps its one voter until it has closed.
        let region =
            local_group.with_global_record(|group| group.sealed_by().is_none().then(|| group.region.clone()));
        let region = region.flatten();
        let (Some((membership, replication)), Some(region)) = (status, region) else {
            history = None; // Only the leader selects voters, and a new leader starts its observations afresh.
            continue;
        };

        // Only the live nodes that announce that they run this group are considered.
        let mut view = setup.gossip.peers().borrow().clone();
        view.retain(|_, peer| peer.status.groups.contains_key(&local_group.id.0));
        let mut leaving = setup.global.with_state(|state| departed_nodes(state, &region, &membership, &view));
        let eligible = eligible_nodes(&view, &leaving);

        // A node must be a learner before it can become a voter.
        if let Some(node) = next_learner(&membership, &eligible, &view) {
            let member = view[&node].info.member.clone();
            // `false` means that the call does not wait for the learner to catch up.
            let added = timeout(COMMIT_TIMEOUT, raft.add_learner(node, member, false)).await;
            if matches!(added, Ok(Ok(_))) {
                continue;
            }
        }

        // Promote, demote and remove as the global membership does.
        leaving.extend(surplus_learners(&membership, &eligible));
        let observation = Observation {
            view: &view,
            membership: &membership,
            replication: &replication,
            leaving: &leaving,
        };
        let thresholds = Thresholds { ready: READY_AFTER, lost: LOST_AFTER, ..Thresholds::default() };
        let statuses =
            history.get_or_insert_with(|| History::new(thresholds)).observe(observation, started.elapsed());
        let input = PlanInput {
            leader: replication.leader,
            membership: &membership,
            statuses: &statuses,
            voter_count: VOTERS,
            preferred: &[],
        };
        let pair = || second_voter(input).filter(|_| local_group.may_be_pair());
        if let Some(change) = plan(input).or_else(pair)
            && apply_change(raft, &change).await.is_ok()
        {
            tracing::info!(group = local_group.id.0, "regional group membership: {}", change.step);
        }
    }
}

/// The change that turns a group with one voter into a pair. The global membership never has two voters.
fn second_voter(input: PlanInput<'_>) -> Option<Change> {
    let is_ready = |status: &MemberStatus| status.health == Health::Ready && status.intent == Intent::Stay;
    let ready = input.statuses.iter().filter(|(_, status)| is_ready(status));
    let voters: BTreeSet<u64> = ready.map(|(node, _)| *node).chain([input.leader]).collect();
    let membership = input.membership;
    let is_alone =
        membership.phase != Phase::Proposed && membership.voters == [BTreeSet::from([input.leader])];
    (is_alone && voters.len() == PAIR_VOTERS)
        .then_some(Change { based_on: membership.revision, step: Step::SetVoters(voters) })
}

/// Whether a live node may vote in its region's group.
pub(super) fn may_vote(peer: &Peer) -> bool {
    !peer.info.stays_learner && peer.status.serving_state == ServingState::Serving
}

/// The nodes that must not be in the group: those of another region, and those that were removed from the cluster.
fn departed_nodes(global: &State, region: &str, membership: &Membership, view: &View) -> BTreeSet<u64> {
    let elsewhere = global.nodes().all().filter(|(_, node)| node.member.region != region).map(|(id, _)| id);
    let known = membership.nodes.keys().chain(view.keys()).copied();
    let removed = known.filter(|id| global.nodes().is_removed(*id));
    elsewhere.chain(removed).collect()
}

/// The nodes in `view` that may vote.
fn eligible_nodes(view: &View, leaving: &BTreeSet<u64>) -> BTreeSet<u64> {
    let eligible = view.iter().filter(|(id, peer)| may_vote(peer) && !leaving.contains(id));
    eligible.map(|(id, _)| *id).collect()
}

/// Selects the node to add as a learner: the oldest node in the zone with the fewest members. Returns it if the group
/// needs more members, or if two members share a zone and the selected node's zone has no member.
fn next_learner(membership: &Membership, eligible: &BTreeSet<u64>, view: &View) -> Option<u64> {
    let (members, others): (Vec<u64>, Vec<u64>) =
        eligible.iter().partition(|node| membership.nodes.contains_key(node));
    let zone = |node: &u64| &view[node].info.member.zone;
    let members_in_zone = |node: &u64| members.iter().filter(|member| zone(member) == zone(node)).count();
    let is_crowded = members.len() == VOTERS && members.iter().any(|member| members_in_zone(member) > 1);

    let best = others.into_iter().min_by_key(members_in_zone)?;
    let is_needed = members.len() < VOTERS || (is_crowded && members_in_zone(&best) == 0);
    is_needed.then_some(best)
}

/// Returns the learners that are ineligible or not needed as voters. Once the group has enough eligible voters, a
/// learner is needed only if it would bring in another zone.
fn surplus_learners(membership: &Membership, eligible: &BTreeSet<u64>) -> Vec<u64> {
    let voters: BTreeSet<u64> = membership.voters.iter().flatten().copied().collect();
    let zones: BTreeSet<_> = voters.iter().filter_map(|voter| membership.nodes.get(voter)).collect();
    let is_complete = voters.intersection(eligible).count() >= VOTERS;
    let learners = membership.nodes.iter().filter(|(node, _)| !voters.contains(node));
    let surplus = learners.filter(|(node, location)| {
        let adds_no_zone = zones.len() >= VOTERS || zones.contains(location);
        !eligible.contains(node) || (is_complete && adds_no_zone)
    });
    surplus.map(|(node, _)| *node).collect()
}
