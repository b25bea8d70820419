//! Plans the next membership change. It computes a target voter set, and moves towards it if that is currently safe.
//!
//! A *spare* is a learner that is ready to vote and intends to stay. During *joint consensus*, Raft has two voter sets,
//! the old and the new, and needs a majority of each. Node IDs only grow, so the oldest node has the lowest ID.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::placement::{Concentration, Neighbours};
use super::{Change, Health, Intent, MemberStatus, Membership, NodeId, Phase, Step};

/// The inputs of the planner.
#[derive(Clone, Copy, Debug)]
pub struct PlanInput<'a> {
    /// The leader, which runs the planner.
    pub leader: NodeId,
    /// The current membership.
    pub membership: &'a Membership,
    /// The status of each member.
    pub statuses: &'a BTreeMap<NodeId, MemberStatus>,
    /// The desired number of voters: 3 or 5. An even number is rounded down to an odd one.
    pub voter_count: usize,
    /// Nodes that an operator prefers as voters.
    pub preferred: &'a [NodeId],
}

/// A spare, which is a learner that is ready to vote, and the voter whose place it takes.
struct Swap {
    incoming: NodeId,
    outgoing: NodeId,
}

/// Returns the next change, if one is needed and safe.
pub fn plan(input: PlanInput<'_>) -> Option<Change> {
    let membership = input.membership;
    // Change nothing while the previous change is uncommitted (`Proposed`), or while a voter set lacks a quorum.
    // `membership.voters` has one set, or two during joint consensus.
    let has_quorum = membership.voters.iter().all(|voters| input.has_quorum(voters));
    if membership.phase == Phase::Proposed || !has_quorum {
        return None;
    }

    let step = match membership.voters.as_slice() {
        [] => None,
        [voters] => input.step_towards(input.target_voters(voters), voters).or_else(|| input.removal()),
        // The previous leader failed during joint consensus, so complete its change.
        [.., next] => input.complete_joint(next),
    };
    step.map(|step| Change { based_on: membership.revision, step })
}

impl PlanInput<'_> {
    /// Whether a majority of `voters` is responsive.
    fn has_quorum(&self, voters: &BTreeSet<NodeId>) -> bool {
        let responsive = voters.iter().filter(|node| self.health(**node).is_responsive()).count();
        responsive > voters.len() / 2
    }

    /// Completes a change to the voters `next`. A leader that is not among them first transfers its leadership.
    fn complete_joint(&self, next: &BTreeSet<NodeId>) -> Option<Step> {
        if next.contains(&self.leader) {
            return Some(Step::SetVoters(next.clone()));
        }
        self.first_ready(next).map(Step::TransferLeader)
    }

    /// The next step from `voters` to `target`, if one is needed and safe.
    fn step_towards(&self, mut target: BTreeSet<NodeId>, voters: &BTreeSet<NodeId>) -> Option<Step> {
        if !target.contains(&self.leader) {
            let successors = target.intersection(voters).copied().collect();
            if let Some(successor) = self.first_ready(&successors) {
                return Some(Step::TransferLeader(successor));
            }
            // No successor is ready, so the leader stays a voter until one is.
            target.insert(self.leader);
        }
        if target == *voters || !self.has_quorum(&target) {
            return None;
        }
        Some(Step::SetVoters(target))
    }

    fn first_ready(&self, nodes: &BTreeSet<NodeId>) -> Option<NodeId> {
        nodes.iter().copied().find(|node| self.health(*node) == Health::Ready)
    }

    /// Computes the target voter set from the current voters and the eligible learners.
    fn target_voters(&self, voters: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let stays = |node: &&NodeId| self.intent(**node) == Intent::Stay;
        let mut target: BTreeSet<NodeId> = voters.iter().filter(stays).copied().collect();
        let mut spare: BTreeSet<NodeId> = self.membership.nodes.keys().filter(stays).copied().collect();
        spare.retain(|node| !voters.contains(node) && self.health(*node) == Health::Ready);

        // In a cluster configured with one voter, a restart of that voter must not move the vote to another region.
        if self.target_count() == 1
            && let Some(stopping) = voters.iter().find(|node| self.intent(**node) == Intent::Stop)
        {
            spare.retain(|node| self.region(*node) == self.region(*stopping));
        }

        self.replace_all(Health::Lost, &mut target, &mut spare);

        // Reach the desired number of voters.
        for _ in 0..self.voters_to_add(target.len(), spare.len()) {
            self.add_best(&mut target, &mut spare);
        }
        while target.len() > self.target_count()
            && let Some(worst) = self.worst(&target)
        {
            target.remove(&worst);
        }
        self.keep_stopping_voters(voters, &mut target, &mut spare);

        // An unresponsive voter may come back, so it is no reason for a change. But if the voters change anyway, it
        // would make the quorum depend on every other voter, including the one that has just been promoted.
        if target != *voters {
            self.replace_all(Health::Unresponsive, &mut target, &mut spare);
        }

        self.swap_in_preferred(&mut target, &mut spare);
        self.spread(&mut target, &mut spare);
        target
    }

    /// Replaces the voters that have this health, as far as there are spares.
    fn replace_all(&self, health: Health, target: &mut BTreeSet<NodeId>, spare: &mut BTreeSet<NodeId>) {
        let unhealthy: Vec<NodeId> =
            target.iter().filter(|node| self.health(**node) == health).copied().collect();
        for node in unhealthy.into_iter().take(spare.len()) {
            target.remove(&node);
            self.add_best(target, spare);
        }
    }

    /// Fills the place of each stopping voter with a spare, or else with that voter itself. A restart therefore never
    /// leaves the cluster with fewer voters.
    fn keep_stopping_voters(
        &self,
        voters: &BTreeSet<NodeId>,
        target: &mut BTreeSet<NodeId>,
        spare: &mut BTreeSet<NodeId>,
    ) {
        // Keep the current number of voters, rounded down to an odd one. An even number is only temporary, as while the
        // only voter hands its vote to another node.
        let required = odd_floor(voters.len().min(self.target_count()));
        let mut stopping: Vec<NodeId> =
            voters.iter().copied().filter(|node| self.intent(*node) == Intent::Stop).collect();
        // If one of them must stay, it should be the leader, which saves an election.
        stopping.sort_by_key(|node| *node != self.leader);
        let replaced = stopping.len().min(spare.len()).min(required.saturating_sub(target.len()));
        for _ in 0..replaced {
            self.add_best(target, spare);
        }
        let unreplaced = required.saturating_sub(target.len());
        target.extend(stopping.into_iter().take(unreplaced));
    }

    /// Swaps in the nodes that an operator prefers.
    fn swap_in_preferred(&self, target: &mut BTreeSet<NodeId>, spare: &mut BTreeSet<NodeId>) {
        for incoming in self.preferred {
            if !spare.contains(incoming) {
                continue;
            }
            let others = target.iter().copied().filter(|node| !self.is_preferred(*node)).collect();
            let Some(outgoing) = self.worst(&others) else { return };
            spare.remove(incoming);
            target.remove(&outgoing);
            target.insert(*incoming);
        }
    }

    fn is_preferred(&self, node: NodeId) -> bool {
        self.preferred.contains(&node)
    }

    /// The desired number of voters, rounded down to an odd number, and at least 1.
    fn target_count(&self) -> usize {
        odd_floor(self.voter_count).max(1)
    }

    /// The number of voters to add to reach the largest possible odd count, up to the desired count.
    fn voters_to_add(&self, voters: usize, spare: usize) -> usize {
        let possible = (voters + spare).min(self.target_count());
        odd_floor(possible).saturating_sub(voters)
    }

    /// Adds the best spare: a preferred one first, then the one with the fewest neighbours (voters in the same region
    /// or zone), then the oldest.
    fn add_best(&self, target: &mut BTreeSet<NodeId>, spare: &mut BTreeSet<NodeId>) {
        let rank =
            |node: &NodeId| (!self.is_preferred(*node), Neighbours::of(*node, target, self.statuses), *node);
        let best = spare.iter().copied().min_by_key(rank);
        if let Some(best) = best {
            spare.remove(&best);
            target.insert(best);
        }
    }

    /// Picks the voter to remove: the least healthy first, then one that is not preferred, then the one with the most
    /// neighbours, then the newest. Never picks the leader. `Health` is ordered from best to worst.
    fn worst(&self, target: &BTreeSet<NodeId>) -> Option<NodeId> {
        let others = target.iter().copied().filter(|node| *node != self.leader);
        others.max_by_key(|node| {
            let neighbours = Neighbours::of(*node, target, self.statuses);
            (self.health(*node), !self.is_preferred(*node), neighbours, *node)
        })
    }

    /// Swaps voters for spares while that spreads the voters better over regions and zones. Each swap lowers their
    /// [`Concentration`], so the loop ends.
    fn spread(&self, target: &mut BTreeSet<NodeId>, spare: &mut BTreeSet<NodeId>) {
        while let Some(Swap { incoming, outgoing }) = self.best_swap(target, spare) {
            target.remove(&outgoing);
            target.insert(incoming);
            spare.remove(&incoming);
        }
    }

    /// The swap that lowers the concentration most, if any does. Among equal swaps, the least healthy voter leaves,
    /// then the oldest spare joins, then the newest voter leaves.
    fn best_swap(&self, target: &BTreeSet<NodeId>, spare: &BTreeSet<NodeId>) -> Option<Swap> {
        let concentration_after = |swap: &Swap| {
            let mut voters = target.clone();
            voters.remove(&swap.outgoing);
            voters.insert(swap.incoming);
            Concentration::of(&voters, self.statuses)
        };

        let replaceable = target.iter().filter(|node| **node != self.leader && !self.is_preferred(**node));
        let swaps =
            replaceable.flat_map(|&outgoing| spare.iter().map(move |&incoming| Swap { incoming, outgoing }));
        let best = swaps.min_by_key(|swap| {
            let health = self.health(swap.outgoing);
            (concentration_after(swap), Reverse(health), swap.incoming, Reverse(swap.outgoing))
        })?;

        let is_improvement = concentration_after(&best) < Concentration::of(target, self.statuses);
        is_improvement.then_some(best)
    }

    /// Removes a leaving node that is no longer a voter.
    fn removal(&self) -> Option<Step> {
        let votes = |node: &NodeId| self.membership.voters.iter().any(|voters| voters.contains(node));
        let mut leaving = self.membership.nodes.keys().filter(|node| self.intent(**node) == Intent::Leave);
        leaving.find(|node| !votes(node)).map(|node| Step::Remove(*node))
    }

    /// A node without a status counts as unresponsive.
    fn health(&self, node: NodeId) -> Health {
        self.statuses.get(&node).map_or(Health::Unresponsive, |status| status.health)
    }

    fn intent(&self, node: NodeId) -> Intent {
        self.statuses.get(&node).map_or(Intent::Stay, |status| status.intent)
    }

    fn region(&self, node: NodeId) -> Option<&str> {
        self.membership.nodes.get(&node).map(|location| location.region.as_str())
    }
}

/// The largest odd number up to `count`, or 0.
const fn odd_floor(count: usize) -> usize {
    if count.is_multiple_of(2) { count.saturating_sub(1) } else { count }
}

#[cfg(test)]
#[path = "plan_test.rs"]
mod tests;
