//! Nine tables that gossip with a delay, under traffic with random arrivals.

use std::collections::BTreeSet;

use super::*;
use crate::budget::{BudgetId, Key};
use crate::test_rng::TestRng;

const REGIONS: [&str; 3] = ["ap", "eu", "us"];
const ROUND_MS: u64 = 250;

struct Cluster {
    is_counted_by_leader: bool,
    /// The live nodes, each with its last announcement. Node `n` is in region `n / 3`.
    nodes: BTreeMap<u64, (HomeTable, String)>,
    rng: TestRng,
    now: NodeTime,
}

fn region_of(node: u64) -> &'static str {
    REGIONS[usize::try_from(node / 3).unwrap()]
}

fn bucket(key: &str) -> BucketName {
    BucketName { budget: BudgetId(1), key: Key(key.into()) }
}

impl Cluster {
    fn new(seed: u64) -> Self {
        let nodes = (0..9).map(|node| (node, Default::default())).collect();
        Self { is_counted_by_leader: true, nodes, rng: TestRng(seed), now: NodeTime(0) }
    }

    /// Sends each region these requests per second. Returns the homes that any node had meanwhile.
    fn run(&mut self, seconds: u64, rates: [u64; 3]) -> BTreeSet<Option<u64>> {
        let mut seen = BTreeSet::new();
        for _ in 0..seconds * SECOND_MS / ROUND_MS {
            for (node, (table, _)) in &mut self.nodes {
                let rate = rates[usize::try_from(node / 3).unwrap()];
                for _ in (0..ROUND_MS).filter(|_| self.rng.below(3 * SECOND_MS) < rate) {
                    table.record_request(&bucket("team"), self.is_counted_by_leader, self.now);
                }
            }
            self.gossip();
            seen.extend(self.homes());
        }
        seen
    }

    fn gossip(&mut self) {
        self.now = self.now.plus(ROUND_MS);
        let heard: Vec<_> = self.nodes.iter().map(|(node, (_, text))| (*node, text.clone())).collect();
        let peers: Vec<_> = heard
            .iter()
            .map(|(node, announcement)| Peer { node: NodeId(*node), region: region_of(*node), announcement })
            .collect();
        for (node, (table, text)) in &mut self.nodes {
            *text = table.update(region_of(*node), &peers, self.now);
        }
    }

    fn homes(&self) -> Vec<Option<u64>> {
        let home = |table: &HomeTable| table.home(&bucket("team"), self.now).map(|node| node.0);
        self.nodes.values().map(|(table, _)| home(table)).collect()
    }

    /// The one home that all nodes keep under this traffic, once they have had time to agree.
    #[track_caller]
    fn stable_home(&mut self, rates: [u64; 3]) -> u64 {
        self.run(12, rates);
        let homes = Vec::from_iter(self.run(30, rates));
        let [Some(home)] = homes[..] else { panic!("{homes:?} under {rates:?}") };
        home
    }
}

#[test]
fn the_home_follows_the_region_with_the_most_requests() {
    for seed in 0..20 {
        let mut cluster = Cluster::new(seed);
        assert_eq!(region_of(cluster.stable_home([1, 6, 1])), "eu", "seed {seed}");
        assert_eq!(region_of(cluster.stable_home([6, 1, 0])), "ap", "seed {seed}");
        cluster.run(11, [0; 3]);
        assert_eq!(cluster.homes(), [None; 9], "an idle limit has no home");
    }
}

#[test]
fn even_traffic_does_not_move_the_home() {
    for seed in 0..20 {
        Cluster::new(seed).stable_home([10; 3]);
    }
}

#[test]
fn a_lost_home_is_replaced_within_its_region() {
    let mut cluster = Cluster::new(1);
    let home = cluster.stable_home([1, 1, 9]);
    cluster.nodes.remove(&home);
    cluster.run(1, [1, 1, 9]);
    let homes = Vec::from_iter(cluster.run(5, [1, 1, 9]));
    assert!(matches!(homes[..], [Some(next)] if next != home && region_of(next) == "us"), "{homes:?}");
}

#[test]
fn a_home_that_fails_a_call_is_avoided_briefly_and_only_by_the_caller() {
    let mut cluster = Cluster::new(1);
    let home = cluster.stable_home([1, 1, 9]);
    cluster.nodes.get_mut(&0).unwrap().0.record_failure(NodeId(home), cluster.now);
    cluster.run(2, [1, 1, 9]);
    assert_eq!(cluster.homes()[..2], [None, Some(home)]);
    cluster.run(1, [1, 1, 9]);
    assert_eq!(cluster.homes(), [Some(home); 9]);
}

#[test]
fn a_limit_that_only_one_region_still_uses_returns_to_its_group() {
    let mut cluster = Cluster::new(1);
    cluster.stable_home([1, 6, 1]);
    cluster.is_counted_by_leader = false;
    cluster.stable_home([1, 6, 1]);
    cluster.run(12, [0, 6, 0]);
    assert_eq!(cluster.homes(), [None; 9]);
    cluster.run(12, [0, 6, 0]);
    assert!(cluster.nodes.values().all(|(_, announcement)| announcement.is_empty()));
}

#[test]
fn a_crowd_of_light_users_is_bounded_and_displaces_no_home() {
    let mut cluster = Cluster::new(1);
    let home = cluster.stable_home([0, 6, 0]);
    for (table, _) in cluster.nodes.values_mut() {
        for user in (0..2 * MAX_MEASURED).cycle().take(6 * MAX_MEASURED) {
            table.record_request(&bucket(&user.to_string()), true, cluster.now);
        }
        assert_eq!(table.usage.len(), MAX_MEASURED);
    }
    assert_eq!(Vec::from_iter(cluster.run(1, [0, 6, 0])), [Some(home)]);
}
