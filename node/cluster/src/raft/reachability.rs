//! Which voters can call which, as one node learns it from its pings.
//!
//! Raft needs only the leader's calls to work. Wallets and writes also need calls *to* the leader, which a firewall
//! can drop while heartbeats still get through. Each response to a ping therefore lists the voters that the responder
//! cannot call. A call through a peer relay counts like any other.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::RaftMetrics;

use super::types::RaftTypes;

/// The min time between the starts of two pings to one voter.
pub const PING_INTERVAL: Duration = Duration::from_millis(500);
/// A ping fails after this time. It must exceed the longest supported round trip, including a reconnect.
pub const PING_TIMEOUT: Duration = Duration::from_secs(2);
/// A link counts as one-way after this many responses in a row have said so. With fewer, a node that has just
/// restarted would act on pings that failed while it was down. With more, a useless leader would stay longer.
const ONE_WAY_RESPONSES: u32 = 6;

/// The latest ping of each voter.
#[derive(Clone, Debug)]
pub struct Reachability {
    local_id: u64,
    /// `None` if the ping failed.
    pings: BTreeMap<u64, Option<Response>>,
}

#[derive(Clone, Debug)]
struct Response {
    /// The voters that the responder cannot call.
    cannot_call: BTreeSet<u64>,
    /// The number of responses in a row that have listed this node.
    one_way_responses: u32,
}

impl Reachability {
    /// Starts without any knowledge.
    pub const fn new(local_id: u64) -> Self {
        Self { local_id, pings: BTreeMap::new() }
    }

    /// Records a ping. `response` has the voters that `voter` cannot call, and is `None` if the ping failed.
    pub fn record(&mut self, voter: u64, response: Option<BTreeSet<u64>>) {
        let before = self.response(voter).map_or(0, |response| response.one_way_responses);
        let response = response.map(|cannot_call| {
            let is_one_way = cannot_call.contains(&self.local_id);
            let one_way_responses = if is_one_way { before.saturating_add(1) } else { 0 };
            Response { cannot_call, one_way_responses }
        });
        self.pings.insert(voter, response);
    }

    /// Forgets the nodes that no longer vote.
    pub fn retain(&mut self, voters: &BTreeSet<u64>) {
        self.pings.retain(|voter, _| voters.contains(voter));
    }

    /// The voters that this node cannot call, which is its response to a ping.
    pub fn cannot_call(&self) -> BTreeSet<u64> {
        let failed = self.pings.iter().filter(|(_, response)| response.is_none());
        failed.map(|(voter, _)| *voter).collect()
    }

    /// Whether `voter` has answered its latest ping.
    pub fn responds(&self, voter: u64) -> bool {
        self.response(voter).is_some()
    }

    /// Whether running voters cannot call this node, and those that can are no majority.
    pub fn is_uncallable(&self, voters: &BTreeSet<u64>) -> bool {
        self.callers_if_incomplete(voters).is_some_and(|callers| 2 * callers <= voters.len())
    }

    /// Whether running voters cannot call this node, and `candidate` is connected to a majority and to more voters.
    pub fn is_better_leader(&self, candidate: u64, voters: &BTreeSet<u64>) -> bool {
        let connected = self.connected_to(candidate, voters);
        2 * connected > voters.len() && self.callers_if_incomplete(voters).is_some_and(|own| connected > own)
    }

    /// On the leader, the best voter to take over: the best connected one, and then the one with the newest log.
    pub fn successor<C: RaftTypes>(&self, metrics: &RaftMetrics<C>) -> Option<u64> {
        let voters: BTreeSet<u64> = metrics.membership_config.voter_ids().collect();
        let followers = metrics.replication.as_ref()?.iter();
        let others = followers.filter(|(node, _)| **node != self.local_id && voters.contains(node));
        // `matched` is the last entry that a follower is known to have.
        let best = others.max_by_key(|(node, matched)| {
            (self.connected_to(**node, &voters), matched.as_ref().map(|log_id| log_id.index))
        });
        best.map(|(node, _)| *node)
    }

    /// The number of voters that can call this node, including itself. `None` if all that respond can.
    fn callers_if_incomplete(&self, voters: &BTreeSet<u64>) -> Option<usize> {
        let responses = || voters.iter().filter_map(|voter| self.response(*voter));
        let one_way = responses().filter(|response| response.one_way_responses >= ONE_WAY_RESPONSES).count();
        (one_way > 0).then(|| 1 + responses().count() - one_way)
    }

    /// The number of voters that another voter can call and be called by, including itself. 0 if it does not respond.
    fn connected_to(&self, candidate: u64, voters: &BTreeSet<u64>) -> usize {
        let Some(own) = self.response(candidate) else { return 0 };
        let is_connected = |voter: &&u64| {
            let fails_to_call = |response: &Response| response.cannot_call.contains(&candidate);
            !own.cannot_call.contains(voter) && !self.response(**voter).is_some_and(fails_to_call)
        };
        voters.iter().filter(is_connected).count()
    }

    fn response(&self, voter: u64) -> Option<&Response> {
        self.pings.get(&voter)?.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Node 1 pings the voters 2, 3 and so on `times` times. A response lists digits, and `-` is a failed ping.
    fn after_pings(responses: &[&str], times: u32) -> Reachability {
        let mut reachability = Reachability::new(1);
        for _ in 0..times {
            for (voter, response) in (2..).zip(responses) {
                let listed = response.chars().map(|digit| digit.to_digit(10).map(u64::from));
                reachability.record(voter, listed.collect());
            }
        }
        reachability
    }

    #[test]
    fn a_node_gives_way_only_to_a_better_connected_one() {
        type Row<'a> = (&'a [&'a str], u32, bool, &'a [u64], &'a str);
        #[rustfmt::skip]
        let rows: [Row<'_>; 10] = [
            // responses            pings  uncallable  better leaders
            (&["", ""],                9,  false,      &[],        "all is well"),
            (&["1", "1"],              6,  true,       &[2, 3],    "its inbound port is closed"),
            (&["1", "1"],              5,  false,      &[],        "it may just have started"),
            (&["1", ""],               9,  false,      &[3],       "only an old connection still reaches it"),
            (&["13", ""],              9,  false,      &[],        "a follower cannot call out"),
            (&["-", "-"],              9,  false,      &[],        "the others are down"),
            (&["-", ""],               9,  false,      &[],        "one may be down"),
            (&["13", "-"],             9,  true,       &[],        "nobody else could lead"),
            (&["1345", "", "", ""],    9,  false,      &[],        "one of five cannot call out"),
            (&["15", "15", "15", "-"], 9,  true,       &[2, 3, 4], "three of five can call each other"),
        ];
        for (responses, times, is_uncallable, leaders, why) in rows {
            let reachability = after_pings(responses, times);
            let voters: BTreeSet<u64> = (1..).take(responses.len() + 1).collect();
            assert_eq!(reachability.is_uncallable(&voters), is_uncallable, "{why}");
            let better =
                voters.iter().copied().filter(|voter| reachability.is_better_leader(*voter, &voters));
            assert_eq!(better.collect::<Vec<_>>(), leaders, "{why}");
        }
    }

    #[test]
    fn one_call_that_gets_through_ends_the_suspicion() {
        let mut reachability = after_pings(&["1", "1"], 9);
        reachability.record(2, Some(BTreeSet::new()));
        reachability.record(2, Some([1].into()));
        assert!(!reachability.is_uncallable(&[1, 2, 3].into()));
    }
}
