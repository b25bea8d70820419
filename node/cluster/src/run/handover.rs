//! Lets a stopping voter wait until another node has taken its vote, in the global Raft group and in its regional
//! group.
//!
//! This code only waits. The groups' leaders change the voters when gossip shows that the node is draining; see
//! [`crate::members`]. The node waits only while a handover is possible or under way, which it judges from the
//! *eligible* members: the other members that may vote, whether or not they already do.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tollgate_ratelimit::quota_state::command::NodeId;
use tollgate_ratelimit::quota_state::regions::Phase;

use super::Node;
use crate::gossip::view::ServingState;

/// Long enough for a change of leader, plus the three seconds for which the new leader observes a node before it may
/// vote.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Node {
    /// How long a stopping node waits for gossip to show a member. That normally takes a second from the member's
    /// start.
    pub const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(5);

    /// Waits while this node has a vote that another node can take.
    pub(crate) async fn hand_over_votes(&self) {
        let started = Instant::now();
        while self.can_hand_over_global_vote(started) || self.can_hand_over_regional_vote(started) {
            if started.elapsed() >= HANDOVER_TIMEOUT {
                return tracing::warn!("no other node has taken this node's vote; stopping as a voter");
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// The other members that may vote, in one region or anywhere. For `DISCOVERY_TIMEOUT` after the handover has
    /// `started`, the members that gossip does not show yet are assumed to be eligible too.
    fn eligible_members(&self, region: Option<&str>, started: Instant) -> BTreeSet<u64> {
        // The unseen members are read first, so that none is missed when gossip shows it between the two reads.
        let is_discovering = started.elapsed() < Self::DISCOVERY_TIMEOUT;
        let mut eligible = if is_discovering { self.unseen_members(region) } else { BTreeSet::new() };
        eligible.extend(self.possible_voters(region));
        eligible
    }

    /// The other members that should be running, but that gossip does not show, in one region or anywhere. They may
    /// have started a moment ago. Members that have stopped, or whose absence is on record, are left out.
    pub fn unseen_members(&self, region: Option<&str>) -> BTreeSet<u64> {
        let seen: BTreeSet<u64> = self.gossip.peers().borrow().keys().copied().collect();
        self.replica().with_state(|state| {
            let nodes = state.nodes();
            let mut unseen = BTreeSet::new();
            for (id, known) in nodes.all() {
                let is_in_region = region.is_none_or(|region| known.member.region == region);
                let is_away = nodes.is_stopped(id) || nodes.absences_ms().contains_key(&id);
                if id != self.id() && is_in_region && !is_away && !seen.contains(&id) {
                    unseen.insert(id);
                }
            }
            unseen
        })
    }

    /// The other members that serve and may vote, in one region or anywhere.
    pub(crate) fn possible_voters(&self, region: Option<&str>) -> BTreeSet<u64> {
        let view = self.gossip.peers().borrow().clone();
        let mut possible = BTreeSet::new();
        for (id, peer) in &view {
            let may_vote = peer.status.serving_state == ServingState::Serving && !peer.info.stays_learner;
            let is_in_region = region.is_none_or(|region| peer.info.member.region == region);
            let is_member = self.replica().with_state(|state| state.nodes().node(*id).is_some());
            if *id != self.id() && may_vote && is_in_region && is_member {
                possible.insert(*id);
            }
        }
        possible
    }

    /// Whether this node votes in the global group, has a quorum, and can be replaced.
    fn can_hand_over_global_vote(&self, started: Instant) -> bool {
        // During a change, these are the voters of both the old and the new set.
        let voters: BTreeSet<u64> = self.metrics().membership_config.voter_ids().collect();
        if !voters.contains(&self.id()) || self.quorum_problem().is_some() {
            return false;
        }
        // If the cluster is configured with one voter, the vote must stay in this region.
        let wants_one_voter =
            self.replica().with_state(|state| state.cluster().is_some_and(|cluster| cluster.voters == 1));
        let region = if wants_one_voter { Some(self.member.region.as_str()) } else { None };
        self.can_be_replaced(&voters, &self.eligible_members(region, started))
    }

    /// Whether this node votes in an open regional group, and a member of its region can replace it.
    fn can_hand_over_regional_vote(&self, started: Instant) -> bool {
        let voters = self.replica().with_state(|state| {
            let mut open = state.quota().groups().values().filter(|group| group.phase == Phase::Open);
            let own = open.find(|group| group.voters.contains(&NodeId(self.id())))?;
            Some(own.voters.iter().map(|voter| voter.0).collect::<BTreeSet<u64>>())
        });
        let Some(voters) = voters else { return false };
        // The list of a group's voters is current only while the cluster's leader can be reached.
        if self.quorum_problem().is_some() {
            return false;
        }
        self.can_be_replaced(&voters, &self.eligible_members(Some(&self.member.region), started))
    }

    /// Whether an `eligible` member can take this node's place among the `voters`, or is already doing so.
    fn can_be_replaced(&self, voters: &BTreeSet<u64>, eligible: &BTreeSet<u64>) -> bool {
        let has_eligible_non_voter = !eligible.is_subset(voters);

        // A group has an odd number of voters, except during a change. If D replaces this node A, the voters go from
        // {A, B, C} through {A, B, C, D} to {B, C, D}. In the middle step D already votes, so the test above misses it.
        // An even count identifies that step, provided that none of the other voters is leaving too.
        let is_mid_change = voters.len().is_multiple_of(2);
        let other_voters_stay = voters.iter().all(|voter| *voter == self.id() || eligible.contains(voter));

        has_eligible_non_voter || (is_mid_change && other_voters_stay)
    }
}
