//! Decides when an absent node *expires*, which removes it from the cluster until it returns.
//!
//! The leader adds up each node's *absence*, and replicates the totals now and then so that the next leader can
//! continue from them. A dead node and one that is cut off look alike, so time counts as absence only under two
//! conditions:
//!
//! - A leader with a quorum has observed it. Downtime of the whole cluster and jumps of a clock do not count.
//! - Another node of the same region responds meanwhile, unless the node has stopped cleanly. A region that is
//!   partitioned as a whole therefore never loses a node.
//!
//! A voter never expires. It is replaced first, if another node can take its vote.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::NodeId;
use crate::state::presence::{PresenceChange, RemoveAfter, Run};

/// The most that one observation adds to an absence. A longer gap means that the leader itself was suspended.
const MAX_STEP: Duration = Duration::from_secs(5);
/// Absences are replicated once one has grown by the limit divided by this number, or by `MAX_UNRECORDED_MS`.
const RECORD_DIVISOR: u64 = 20;
const MAX_UNRECORDED_MS: u64 = 60_000;
/// A node expires no sooner than this long after a partitioned region must have stopped serving.
const PARTITION_MARGIN_MS: u64 = 10_000;

/// What the leader sees of one member.
#[derive(Clone, Copy, Debug)]
pub struct Attendance<'a> {
    /// The node's ID, and its latest incarnation, which increases with each start.
    pub run: Run,
    /// The node's region.
    pub region: &'a str,
    /// Whether the node is running and reachable.
    pub whereabouts: Whereabouts,
    /// Whether the node votes in the global group, or in a regional group that works.
    pub is_voter: bool,
}

/// Whether a member is running and reachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Whereabouts {
    /// The node responds to the leader, or gossip sees it.
    Present,
    /// The node has stopped cleanly.
    Stopped,
    /// The node is dead or cut off.
    Silent,
}

/// The absences that one leader keeps track of.
#[derive(Clone, Debug)]
pub struct Absences {
    absent_ms: BTreeMap<NodeId, u64>,
    /// The incarnation of each member at the last observation.
    incarnations: BTreeMap<NodeId, u64>,
}

/// The absence after which a node expires, or `None` if nodes never expire. `partition_ms` is the max time for which a
/// partitioned region keeps serving.
pub fn limit_ms(remove_after: RemoveAfter, partition_ms: u64) -> Option<u64> {
    match remove_after {
        RemoveAfter::Never => None,
        RemoveAfter::Millis(ms) => Some(ms.max(partition_ms + PARTITION_MARGIN_MS)),
    }
}

impl Absences {
    /// Continues from the absences that earlier leaders have recorded.
    pub const fn new(recorded_ms: BTreeMap<NodeId, u64>) -> Self {
        Self { absent_ms: recorded_ms, incarnations: BTreeMap::new() }
    }

    /// Adds the time since the last observation to the absence of each member that is away.
    pub fn observe(&mut self, members: &[Attendance<'_>], elapsed: Duration) {
        let elapsed_ms = u64::try_from(elapsed.min(MAX_STEP).as_millis()).unwrap_or(0);
        let present = members.iter().filter(|member| member.whereabouts == Whereabouts::Present);
        let responding_regions: BTreeSet<&str> = present.map(|member| member.region).collect();

        let mut absent_ms = BTreeMap::new();
        for member in members {
            let Run { node, incarnation } = member.run;
            let has_restarted = self.incarnations.get(&node).is_some_and(|before| *before != incarnation);
            let before_ms = if has_restarted { 0 } else { self.absent_ms.get(&node).copied().unwrap_or(0) };
            let total_ms = match member.whereabouts {
                Whereabouts::Present => 0,
                // The whole region may be cut off, so this time does not count.
                Whereabouts::Silent if !responding_regions.contains(member.region) => before_ms,
                Whereabouts::Silent | Whereabouts::Stopped => before_ms + elapsed_ms,
            };
            if total_ms > 0 {
                absent_ms.insert(node, total_ms);
            }
        }
        self.absent_ms = absent_ms;
        self.incarnations = members.iter().map(|member| (member.run.node, member.run.incarnation)).collect();
    }

    /// The change to propose after an observation, if any. `recorded_ms` are the absences in the replicated state.
    pub fn next_change(
        &self,
        members: &[Attendance<'_>],
        recorded_ms: &BTreeMap<NodeId, u64>,
        limit_ms: u64,
    ) -> Option<PresenceChange> {
        let absent_ms = |node: NodeId| self.absent_ms.get(&node).copied().unwrap_or(0);
        let overdue =
            members.iter().find(|member| !member.is_voter && absent_ms(member.run.node) >= limit_ms);
        if let Some(member) = overdue {
            return Some(PresenceChange::Expire(member.run));
        }

        let record_every_ms = (limit_ms / RECORD_DIVISOR).min(MAX_UNRECORDED_MS);
        let is_outdated = |member: &Attendance<'_>| {
            let recorded = recorded_ms.get(&member.run.node).copied().unwrap_or(0);
            let observed = absent_ms(member.run.node);
            let has_returned = observed < recorded;
            // Only a voter stays a member beyond the limit, and the further growth of its absence does not matter.
            has_returned || (recorded < limit_ms && observed >= recorded + record_every_ms)
        };
        members.iter().any(is_outdated).then(|| PresenceChange::Absences(self.absent_ms.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::Whereabouts::{Present, Silent, Stopped};
    use super::*;

    const LIMIT_MS: u64 = 100_000;
    const SECOND: Duration = Duration::from_secs(1);

    fn learner(node: NodeId, region: &str, whereabouts: Whereabouts) -> Attendance<'_> {
        Attendance { run: Run { node, incarnation: 1 }, region, whereabouts, is_voter: false }
    }

    /// Observes once per second, with a new leader every ten seconds. Returns when node 2 expires.
    fn expires_at_s<'a>(members_at: impl Fn(u64) -> Vec<Attendance<'a>>) -> Option<u64> {
        let mut recorded = BTreeMap::new();
        let mut absences = Absences::new(BTreeMap::new());
        for second in 1..=1_000 {
            let members = members_at(second);
            absences.observe(&members, SECOND);
            match absences.next_change(&members, &recorded, LIMIT_MS) {
                Some(PresenceChange::Expire(run)) if run.node == 2 => return Some(second),
                Some(PresenceChange::Absences(absent_ms)) => recorded = absent_ms,
                Some(_) | None => {}
            }
            if second % 10 == 0 {
                absences = Absences::new(recorded.clone());
            }
        }
        None
    }

    #[test]
    fn only_a_node_that_is_known_to_be_gone_expires() {
        let leader = learner(1, "eu", Present);
        let voter = Attendance { is_voter: true, ..learner(2, "eu", Silent) };
        #[rustfmt::skip]
        let rows = [
            (vec![leader, learner(2, "eu", Silent)],                           Some(100), "across changes of leader"),
            (vec![leader, learner(2, "us", Silent), learner(3, "us", Present)], Some(100), "its region responds"),
            (vec![leader, learner(2, "us", Silent), learner(3, "us", Silent)], None,      "its region is partitioned"),
            (vec![leader, learner(2, "us", Stopped)],                          Some(100), "it said that it stopped"),
            (vec![leader, voter],                                              None,      "it votes"),
        ];
        for (members, expected, why) in rows {
            assert_eq!(expires_at_s(|_| members.clone()), expected, "{why}");
        }
    }

    #[test]
    fn the_time_of_a_partition_does_not_count_when_its_first_node_returns() {
        let neighbour = |second| learner(3, "us", if second > 500 { Present } else { Silent });
        let members_at =
            |second| vec![learner(1, "eu", Present), learner(2, "us", Silent), neighbour(second)];
        assert_eq!(expires_at_s(members_at), Some(600));
    }

    #[test]
    fn a_sign_of_life_starts_the_count_again() {
        let node = |second| learner(2, "eu", if second == 90 { Present } else { Silent });
        assert_eq!(expires_at_s(|second| vec![learner(1, "eu", Present), node(second)]), Some(190));
    }

    #[test]
    fn a_suspended_leader_observes_nothing() {
        let members = [learner(1, "eu", Present), learner(2, "eu", Silent)];
        let mut absences = Absences::new(BTreeMap::new());
        absences.observe(&members, Duration::from_hours(100));
        assert_eq!(absences.absent_ms[&2], 5_000);
    }

    #[test]
    fn the_limit_outlasts_the_partition_timeout() {
        assert_eq!(limit_ms(RemoveAfter::Millis(1), 60_000), Some(70_000));
        assert_eq!(limit_ms(RemoveAfter::Never, 60_000), None);
    }
}
