//! Tests of the membership planner: examples, and safety and convergence from every state of five nodes.

use super::super::{Location, Revision};
use super::*;
use Health::{Behind, Lost, Ready, Unresponsive};
use Intent::{Drain, LearnerOnly, Leave, Stay, Stop};

/// A simulated cluster that applies the controller's changes.
#[derive(Clone, Debug)]
struct SimulatedCluster {
    leader: NodeId,
    membership: Membership,
    statuses: BTreeMap<NodeId, MemberStatus>,
    wanted: usize,
    preferred: Vec<NodeId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Voter,
    Learner,
}
use Role::{Learner, Voter};

type Node = (NodeId, Role, Health, Intent, &'static str);

/// Node 1 is the leader. A location is `region` or `region/zone`.
fn simulated_cluster(nodes: &[Node], wanted: usize) -> SimulatedCluster {
    let location = |text: &str| {
        let (region, zone) = text.split_once('/').unwrap_or((text, ""));
        Location { region: region.into(), zone: zone.into() }
    };
    let voters = nodes.iter().filter(|node| node.1 == Voter).map(|node| node.0).collect();
    SimulatedCluster {
        leader: 1,
        membership: Membership {
            revision: Revision { term: 1, index: 1 },
            phase: Phase::Committed,
            voters: vec![voters],
            nodes: nodes.iter().map(|node| (node.0, location(node.4))).collect(),
        },
        statuses: nodes
            .iter()
            .map(|node| (node.0, MemberStatus { location: location(node.4), health: node.2, intent: node.3 }))
            .collect(),
        wanted,
        preferred: Vec::new(),
    }
}

impl SimulatedCluster {
    fn input(&self) -> PlanInput<'_> {
        let Self { leader, membership, statuses, wanted, preferred } = self;
        PlanInput { leader: *leader, membership, statuses, voter_count: *wanted, preferred }
    }

    fn voters(&self) -> &BTreeSet<NodeId> {
        self.membership.voters.last().expect("there are voters")
    }

    /// Applies one change. Returns an error if it should not have been proposed.
    fn step(&mut self, change: Change) -> Result<(), String> {
        let input = self.input();
        let require = |holds: bool, why: &str| if holds { Ok(()) } else { Err(why.to_owned()) };
        require(change.based_on == self.membership.revision, "for another membership")?;
        require(
            self.membership.voters.iter().all(|voters| input.has_quorum(voters)),
            "no majority responds",
        )?;
        match change.step {
            Step::SetVoters(next) => {
                require(input.has_quorum(&next), "no majority of the new voters responds")?;
                require(next.contains(&self.leader), "the leader votes itself out")?;
                let new = |node: &&NodeId| !self.membership.voters.iter().any(|voters| voters.contains(node));
                let fit = |node: &NodeId| input.health(*node) == Ready && input.intent(*node) == Stay;
                require(next.iter().filter(new).all(fit), "an unready node becomes a voter")?;
                let responsive =
                    |node: &&NodeId| input.health(**node).is_responsive() && input.intent(**node) == Stay;
                let before = self.voters().iter().filter(responsive).count().min(input.target_count());
                require(next.iter().filter(responsive).count() >= before, "good voters are lost")?;
                let grows = next.len() > self.voters().len() && input.intent(self.leader) == Stay;
                require(!grows || next.len() % 2 == 1, "it grows to an even number")?;
                self.membership.voters = vec![next];
            }
            Step::TransferLeader(node) => {
                require(self.voters().contains(&node), "a non-voter cannot lead")?;
                require(input.health(node) == Ready, "a lagging node cannot lead at once")?;
                require(input.intent(self.leader) != Stay, "the leader need not go")?;
                require(node != self.leader, "it leads already")?;
                self.leader = node;
            }
            Step::Remove(node) => {
                require(!self.membership.voters.iter().any(|voters| voters.contains(&node)), "it votes")?;
                require(input.intent(node) == Leave, "nobody asked for it")?;
                self.membership.nodes.remove(&node);
                self.statuses.remove(&node);
            }
        }
        self.membership.revision.index += 1;
        Ok(())
    }

    /// Applies changes until the planner proposes none.
    fn settle(&mut self) -> Result<(), String> {
        for _ in 0..12 {
            let Some(change) = plan(self.input()) else { return self.check_converged() };
            let description = change.step.to_string();
            self.step(change).map_err(|why| format!("{description}: {why}"))?;
        }
        Err("it never ends".to_owned())
    }

    fn count(&self, fits: impl Fn(&NodeId) -> bool) -> usize {
        self.membership.nodes.keys().filter(|node| fits(node)).count()
    }

    /// Checks the invariants of the final state.
    fn check_converged(&self) -> Result<(), String> {
        let input = self.input();
        let voters = self.voters();
        if !self.membership.voters.iter().all(|voters| input.has_quorum(voters)) {
            return Ok(()); // Nothing could be done.
        }
        let require = |holds: bool, why: &str| if holds { Ok(()) } else { Err(why.to_owned()) };
        let ready = |node: &NodeId| input.health(*node) == Ready && input.intent(*node) == Stay;
        let spare = |node: &NodeId| ready(node) && !voters.contains(node);
        let going = |node: &NodeId| input.intent(*node) != Stay;
        if self.count(ready) >= input.target_count() {
            require(voters.len() == input.target_count(), "not as many voters as are wanted")?;
            require(!voters.iter().any(|node| input.health(*node) == Lost), "a lost voter was not replaced")?;
            require(!voters.iter().any(going), "a leaving voter was not replaced")?;
            let left_out = |node: &&NodeId| spare(node);
            require(!self.preferred.iter().any(|node| left_out(&node)), "a preferred node does not vote")?;
        }
        let leader_goes = input.intent(self.leader) != Stay;
        require(!leader_goes || !voters.iter().any(ready), "a leaving leader did not transfer leadership")?;
        let staying = |node: &&NodeId| **node == self.leader || input.intent(**node) == Stay;
        let others = voters.iter().filter(staying).copied().collect();
        require(*voters == others || !input.has_quorum(&others), "an unneeded leaving voter still votes")?;
        let settled = !voters.iter().any(going);
        if settled {
            require(voters.len() <= input.target_count(), "more voters than are wanted")?;
            require(
                voters.len() % 2 == 1 || self.count(spare) == 0,
                "an even number though it could be odd",
            )?;
            require(self.is_optimally_spread(), "voters could be spread better")?;
        }
        let leaves = |node: &NodeId| input.intent(*node) == Leave && !voters.contains(node);
        require(self.count(leaves) == 0, "a node that left is still a member")
    }

    /// Compares the voters with every set that swapping voters for ready learners could produce.
    fn is_optimally_spread(&self) -> bool {
        let input = self.input();
        let eligible: Vec<NodeId> = self
            .membership
            .nodes
            .keys()
            .copied()
            .filter(|node| {
                self.voters().contains(node) || input.health(*node) == Ready && input.intent(*node) == Stay
            })
            .collect();
        let now = Concentration::of(self.voters(), &self.statuses);
        (0_u32..1 << eligible.len())
            .map(|mask| {
                let chosen = eligible.iter().enumerate().filter(|(bit, _)| mask >> bit & 1 == 1);
                chosen.map(|(_, node)| *node).collect::<BTreeSet<_>>()
            })
            .filter(|set| set.len() == self.voters().len() && set.contains(&self.leader))
            .all(|set| now <= Concentration::of(&set, &self.statuses))
    }
}

fn vote(nodes: &[NodeId]) -> Step {
    Step::SetVoters(nodes.iter().copied().collect())
}

#[test]
#[rustfmt::skip]
fn a_stopping_voter_is_replaced_but_never_dropped() {
    const L: Node = (1, Voter, Ready, Stay, "eu");
    const STOPPING_LEADER: Node = (1, Voter, Ready, Stop, "eu");
    let voter = |node, intent| (node, Voter, Ready, intent, "eu");
    let spare = |node, region| (node, Learner, Ready, Stay, region);
    let cases: [(&[Node], usize, &[NodeId], &str); 9] = [
        (&[L, voter(2, Stay), voter(3, Stop), spare(4, "eu")],               3, &[1, 2, 4], "a spare takes the vote"),
        (&[L, voter(2, Stay), voter(3, Stop)],                               3, &[1, 2, 3], "a restart changes nothing"),
        (&[L, voter(2, Stop), voter(3, Stop), spare(4, "eu")],               3, &[1, 2, 4], "one spare for two"),
        (&[STOPPING_LEADER, voter(2, Stop), voter(3, Stop)],                 3, &[1, 2, 3], "all stop together"),
        (&[STOPPING_LEADER, voter(2, Stay), voter(3, Stay), spare(4, "eu")], 3, &[2, 3, 4], "the leader too"),
        (&[L, voter(2, Stay), voter(3, Stop), (4, Learner, Ready, Stop, "eu")], 3, &[1, 2, 3], "the spare stops too"),
        (&[STOPPING_LEADER, spare(2, "us")],                                 3, &[2],       "the only voter of two nodes"),
        (&[STOPPING_LEADER, spare(2, "us"), spare(3, "eu")],                 1, &[3],       "a single vote stays in its region"),
        (&[STOPPING_LEADER, spare(2, "us")],                                 1, &[1],       "or where it is"),
    ];
    for (nodes, wanted, expected, why) in cases {
        let mut cluster = simulated_cluster(nodes, wanted);
        for _ in 0..4 {
            if let Some(change) = plan(cluster.input()) {
                cluster.step(change).unwrap_or_else(|error| panic!("{why}: {error}"));
            }
        }
        assert_eq!(plan(cluster.input()), None, "{why}");
        assert_eq!(cluster.voters().iter().copied().collect::<Vec<_>>(), expected, "{why}");
    }
}

#[test]
#[rustfmt::skip]
fn plans_the_expected_step() {
    use Step::{TransferLeader, Remove};
    const L: Node = (1, Voter, Ready, Stay, "eu");
    let cases: [(&[Node], usize, Option<Step>, &str); 32] = [
        (&[L], 3, None, "alone, it votes alone"),
        (&[L, (2, Learner, Ready, Stay, "eu")], 3, None, "a second voter would only be one more that must not fail"),
        (&[L, (2, Learner, Ready, Stay, "eu"), (3, Learner, Ready, Stay, "eu")], 3, Some(vote(&[1, 2, 3])), "two at once: the number stays odd"),
        (&[L, (2, Learner, Ready, Stay, "eu"), (3, Learner, Behind, Stay, "eu")], 3, None, "a lagging learner waits"),
        (&[L, (2, Learner, Ready, Stay, "eu"), (3, Learner, Ready, Stay, "eu")], 1, None, "one is wanted"),
        (&[L, (2, Learner, Ready, Stay, "eu"), (3, Learner, Ready, Stay, "eu")], 0, None, "the minimum is one voter"),
        (&[L, (2, Learner, Ready, Stay, "eu"), (3, Learner, Ready, Stay, "eu"), (4, Learner, Ready, Stay, "eu"), (5, Learner, Ready, Stay, "eu")], 4, Some(vote(&[1, 2, 3])), "four is rounded down to three"),
        (&[L, (2, Learner, Ready, Stay, "eu"), (3, Learner, Ready, Stay, "eu"), (4, Learner, Ready, Stay, "eu"), (5, Learner, Ready, Stay, "eu")], 5, Some(vote(&[1, 2, 3, 4, 5])), "five at once"),
        (&[L, (2, Learner, Ready, Stay, "eu"), (3, Learner, Ready, Stay, "us"), (4, Learner, Ready, Stay, "ap")], 3, Some(vote(&[1, 3, 4])), "one per region"),
        (&[L, (2, Learner, Ready, Stay, "eu"), (3, Learner, Ready, Stay, "us"), (4, Learner, Ready, Stay, "us")], 3, Some(vote(&[1, 2, 3])), "two regions: one of them has two, and the oldest node serves"),
        (&[(1, Voter, Ready, Stay, "eu/a"), (2, Learner, Ready, Stay, "eu/a"), (3, Learner, Ready, Stay, "eu/b"), (4, Learner, Ready, Stay, "eu/c")], 3, Some(vote(&[1, 3, 4])), "one per zone"),
        (&[(1, Voter, Ready, Stay, "eu/a"), (2, Voter, Ready, Stay, "eu/a"), (3, Voter, Ready, Stay, "eu/b"), (4, Learner, Ready, Stay, "eu/c")], 3, Some(vote(&[1, 3, 4])), "an exchange for the sake of a zone"),
        (&[L, (2, Voter, Ready, Stay, "eu"), (3, Voter, Ready, Stay, "us"), (4, Learner, Ready, Stay, "ap")], 3, Some(vote(&[1, 3, 4])), "and of a region; never the leader"),
        (&[L, (2, Voter, Ready, Stay, "us"), (3, Voter, Ready, Stay, "ap"), (4, Learner, Ready, Stay, "sa")], 3, None, "nothing to be won"),
        (&[L, (2, Voter, Ready, Stay, "eu"), (3, Voter, Lost, Stay, "eu"), (4, Learner, Ready, Stay, "eu")], 3, Some(vote(&[1, 2, 4])), "a lost voter is replaced"),
        (&[L, (2, Voter, Ready, Stay, "eu"), (3, Voter, Unresponsive, Stay, "eu"), (4, Learner, Ready, Stay, "eu")], 3, None, "a silent one may come back"),
        (&[L, (2, Voter, Ready, Stay, "eu"), (3, Voter, Lost, Stay, "eu"), (4, Learner, Behind, Stay, "eu")], 3, None, "nobody can take its place"),
        (&[L, (2, Voter, Unresponsive, Stay, "eu"), (3, Voter, Lost, Stay, "eu"), (4, Learner, Ready, Stay, "eu")], 3, None, "no change without a quorum"),
        (&[L, (2, Voter, Ready, Stay, "eu"), (3, Voter, Lost, Leave, "eu")], 3, Some(vote(&[1, 2])), "a forgotten voter votes no more"),
        (&[L, (2, Voter, Ready, Stay, "eu"), (3, Learner, Lost, Leave, "eu")], 3, Some(Remove(3)), "and then is no member"),
        (&[L, (2, Learner, Lost, Stay, "eu")], 3, None, "nobody else is removed"),
        (&[L, (2, Voter, Ready, Stay, "eu"), (3, Voter, Ready, Drain, "eu")], 3, Some(vote(&[1, 2])), "a draining node does not vote"),
        (&[L, (2, Learner, Ready, LearnerOnly, "us"), (3, Learner, Ready, LearnerOnly, "ap"), (4, Learner, Ready, Stay, "eu")], 3, None, "a learner-only node never votes"),
        (&[L, (2, Voter, Ready, Stay, "eu"), (3, Voter, Ready, LearnerOnly, "eu"), (4, Learner, Ready, Stay, "eu")], 3, Some(vote(&[1, 2, 4])), "a voter restarted as learner-only is replaced"),
        (&[L, (2, Voter, Ready, Stay, "eu"), (3, Learner, Ready, Drain, "eu")], 3, None, "a draining learner stays a member"),
        (&[L, (2, Voter, Unresponsive, Stay, "eu"), (3, Voter, Ready, Leave, "eu")], 3, None, "without it no majority would answer"),
        (&[L, (2, Voter, Unresponsive, Stay, "eu"), (3, Voter, Ready, Leave, "eu"), (4, Learner, Ready, Stay, "eu")], 3, Some(vote(&[1, 2, 4])), "with another in its place one does"),
        (&[L, (2, Voter, Unresponsive, Stay, "eu"), (3, Voter, Ready, Leave, "eu"), (4, Learner, Ready, Stay, "eu"), (5, Learner, Ready, Stay, "eu")], 3, Some(vote(&[1, 4, 5])), "a second spare replaces the silent one in the same change"),
        (&[(1, Voter, Ready, Leave, "eu"), (2, Voter, Ready, Stay, "eu"), (3, Voter, Ready, Stay, "eu")], 3, Some(TransferLeader(2)), "a leaving leader transfers leadership first"),
        (&[(1, Voter, Ready, Leave, "eu"), (2, Learner, Ready, Stay, "eu")], 3, Some(vote(&[1, 2])), "to somebody that votes"),
        (&[(1, Voter, Ready, Leave, "eu"), (2, Learner, Behind, Stay, "eu")], 3, None, "and is ready"),
        (&[L, (2, Voter, Ready, Stay, "eu"), (3, Voter, Ready, Stay, "us"), (4, Voter, Unresponsive, Stay, "ap"), (5, Voter, Ready, Stay, "us")], 3, Some(vote(&[1, 2, 3])), "fewer are wanted: drop the unresponsive one, then one from the largest region"),
    ];
    for (number, (nodes, wanted, expected, why)) in cases.into_iter().enumerate() {
        let step = plan(simulated_cluster(nodes, wanted).input()).map(|change| change.step);
        assert_eq!(step, expected, "case {number}: {why}");
    }
}

/// The nodes, the preferred voters, the expected step, and the reason.
type Preference<'a> = (Vec<Node>, &'a [NodeId], Option<Step>, &'a str);

#[test]
#[rustfmt::skip]
fn preferred_nodes_become_voters_first() {
    const L: Node = (1, Voter, Ready, Stay, "eu");
    let three = [L, (2, Voter, Ready, Stay, "us"), (3, Voter, Ready, Stay, "ap")];
    let with = |more: &[Node]| [&three, more].concat();
    let four = (4, Learner, Ready, Stay, "eu");
let five = (5, Learner, Ready, Stay, "eu");
    let cases: [Preference<'_>; 7] = [
        (with(&[four]),                                &[4],    Some(vote(&[1, 2, 4])), "instead of the youngest of the others, wherever it stands"),
        (with(&[four]),                                &[4, 3], Some(vote(&[1, 3, 4])), "not of one that is preferred, too"),
        (with(&[four, five]),                          &[5, 4], Some(vote(&[1, 4, 5])), "as many as there is room for; never instead of the leader"),
        (with(&[(4, Learner, Behind, Stay, "eu")]),   &[4],    None,                   "once it has caught up"),
        (with(&[(4, Learner, Ready, Drain, "eu")]),   &[4],    None,                   "not while it leaves"),
        (with(&[]),                                    &[2, 9], None,                   "it votes already; of a node that is gone nothing is expected"),
        (vec![L, (2, Learner, Ready, Stay, "eu")],    &[2],    None,                   "an even number is no better"),
    ];
    for (nodes, preferred, expected, why) in cases {
        let cluster = SimulatedCluster { preferred: preferred.to_vec(), ..simulated_cluster(&nodes, 3) };
        assert_eq!(plan(cluster.input()).map(|change| change.step), expected, "{why}");
    }
}

#[test]
fn an_unfinished_change_is_waited_for_and_completed() {
    let nodes = [1, 2, 3, 4].map(|id| (id, Voter, Ready, Stay, "eu"));
    let mut cluster = simulated_cluster(&nodes, 3);
    cluster.membership.voters = vec![[1, 2, 3].into(), [1, 2, 4].into()];
    cluster.membership.phase = Phase::Proposed;
    assert_eq!(plan(cluster.input()), None, "it is not committed");
    cluster.membership.phase = Phase::Committed;
    assert_eq!(plan(cluster.input()).map(|change| change.step), Some(vote(&[1, 2, 4])));
    cluster.leader = 3;
    assert_eq!(
        plan(cluster.input()).map(|change| change.step),
        Some(Step::TransferLeader(1)),
        "a remaining voter completes it"
    );
    cluster.leader = 1;
    for (silent, why) in [([2, 3], "of the old voters"), ([2, 4], "of the new ones")] {
        let mut cluster = cluster.clone();
        for node in silent {
            cluster.statuses.get_mut(&node).unwrap().health = Unresponsive;
        }
        assert_eq!(plan(cluster.input()), None, "no majority {why} answers");
    }
}

/// Every state that a node can be in. `None` means that the node is absent.
const STATES: [Option<(Role, Health, Intent)>; 16] = [
    None,
    Some((Voter, Ready, Stay)),
    Some((Voter, Ready, Drain)),
    Some((Voter, Ready, Leave)),
    Some((Voter, Behind, Stay)),
    Some((Voter, Behind, Leave)),
    Some((Voter, Unresponsive, Stay)),
    Some((Voter, Unresponsive, Leave)),
    Some((Voter, Lost, Stay)),
    Some((Voter, Lost, Leave)),
    Some((Learner, Ready, Stay)),
    Some((Learner, Ready, Drain)),
    Some((Learner, Ready, Leave)),
    Some((Learner, Behind, Stay)),
    Some((Learner, Unresponsive, Stay)),
    Some((Learner, Lost, Leave)),
];

/// All choices of `picks` numbers below `of`, in order and with repeats.
fn choices(of: usize, picks: u32) -> impl Iterator<Item = Vec<usize>> {
    let below = move |number: usize| (0..picks).map(move |digit| number / of.pow(digit) % of).collect();
    (0..of.pow(picks)).map(below)
}

fn check(states: &[usize], leader: Intent, locations: [&'static str; 5]) {
    let others = (2..).zip(states).zip(&locations[1..]).filter_map(|((id, state), location)| {
        STATES[*state].map(|(role, health, intent)| (id, role, health, intent, *location))
    });
    let nodes: Vec<Node> = others.collect();
    // The leader is the oldest or the youngest node.
    for (wanted, leader_id) in [(3, 1), (3, 9), (5, 1), (5, 9)] {
        let mut nodes = nodes.clone();
        nodes.push((leader_id, Voter, Ready, leader, locations[0]));
        // Preferred voters override spreading, so test them only within one location.
        let preferences: &[&[NodeId]] = if locations == ["eu"; 5] { &[&[], &[3], &[5, 2]] } else { &[&[]] };
        for preferred in preferences {
            let preferred = preferred.to_vec();
            let mut cluster =
                SimulatedCluster { leader: leader_id, preferred, ..simulated_cluster(&nodes, wanted) };
            if let Err(why) = cluster.settle() {
                panic!("{why}\n{wanted} wanted of {nodes:?}\nended with {:?}", cluster.membership);
            }
        }
    }
}

/// Nodes in one location differ only in their ids, which only break ties, so two orders of each choice are enough.
#[test]
fn all_five_node_states_converge_safely() {
    let sorted = choices(STATES.len(), 4).filter(|states| states.is_sorted());
    for mut states in sorted {
        for leader in [Stay, Drain, Leave] {
            check(&states, leader, ["eu"; 5]);
            states.reverse();
            check(&states, leader, ["eu"; 5]);
        }
    }
}

/// Checks the states that affect placement, in every order, for every spread of five nodes over three regions or zones.
#[test]
fn voters_are_spread_optimally_for_all_five_node_placements() {
    let states = [1, 6, 8, 10];
    for locations in choices(3, 4) {
        for location_names in [["eu", "us", "ap"], ["eu/a", "eu/b", "us/a"]] {
            let location = |number: usize| location_names[locations[number]];
            let locations = [location_names[0], location(0), location(1), location(2), location(3)];
            for picked in choices(states.len(), 4) {
                check(&picked.iter().map(|pick| states[*pick]).collect::<Vec<_>>(), Stay, locations);
            }
        }
    }
}
