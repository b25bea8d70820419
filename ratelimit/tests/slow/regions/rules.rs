//! What data format 4 adds: the partition timeout, advances that follow demand, and the recovery of rows.

use std::collections::BTreeMap;

use tollgate_ratelimit::quota_state::command::{Item, NodeId, SessionId, Target};
use tollgate_ratelimit::quota_state::outcome::Verdict::{Granted, Share, Unreachable};
use tollgate_ratelimit::quota_state::regions::{RegionCommand, Rules};
use tollgate_ratelimit::quota_state::rows::Cursor;
use tollgate_ratelimit::quota_state::{Behavior, OldRule};
use tollgate_ratelimit::unit::Unit;
use tollgate_ratelimit::window::{Rolling, Window};
use tollgate_ratelimit::{Outcome, Row, RowKey};

use super::assert_encoding;
use super::harness::{GLOBAL, Harness, LIMIT, Node, bucket, item};

const LARGE: u64 = 6_000_000_000;
/// The advance in tokens of a group without demand.
const MIN_ADVANCE: u64 = 250_000;

/// The behavior of release 0.3.0.
pub(super) const WITHOUT_STOCK: Behavior =
    Behavior::CURRENT.with(OldRule::OneBatchInFlight).with(OldRule::NoRegionalStock);

fn configured(window: Window, limit: u64, rules: Rules) -> (Harness, [Node; 3]) {
    configure(Harness::new(window), limit, rules)
}

pub(super) fn configure(mut sim: Harness, limit: u64, rules: Rules) -> (Harness, [Node; 3]) {
    sim.apply(GLOBAL, RegionCommand::Configure(rules));
    sim.limit(limit);
    let nodes = [0, 1, 2].map(|region| sim.create_group(region).expect("the first"));
    sim.sync(&nodes, 2);
    (sim, nodes)
}

fn advance(sim: &Harness, node: Node) -> u64 {
    sim.global().groups()[&node.quota_state].advances().map(|(_, amount)| amount).sum()
}

#[test]
fn a_shared_budget_of_money_starts_with_a_larger_advance_than_a_users() {
    const USD: u64 = 1_000_000_000;
    #[rustfmt::skip]
    let cases = [
        // is shared  limit in USD  advance in USD
        (false,        10_000,       2),
        (true,            100,       2),
        (true,          5_000,      10),
        (true,      1_000_000,      20),
    ];
    for (is_shared, limit, expected) in cases {
        let mut sim = Harness::new(Window::Lifetime);
        // A budget keeps its unit and its `per`, so this is a second one.
        sim.budget.name = "money".to_owned();
        sim.budget.unit = Unit::Cost;
        sim.budget.per.retain(|_| !is_shared);
        let (sim, [ap, ..]) = configure(sim, limit * USD, Rules::default());
        let largest = sim.global().groups()[&ap.quota_state].advances().map(|(_, amount)| amount).max();
        assert_eq!(largest, Some(expected * USD), "{is_shared}, {limit} USD");
    }
}

#[test]
fn a_partitioned_region_serves_until_the_partition_timeout() {
    for minutes in [1, 5, 180] {
        let rules = Rules { partition_ms: minutes * 60_000 };
        let (mut sim, [ap, eu, us]) = configured(Window::Lifetime, LIMIT, rules);
        sim.sync(&[eu, us], minutes * 50);
        assert_eq!(sim.spend(ap, "alice", 1, &[]), Granted, "{minutes} minutes");
        sim.sync(&[eu, us], minutes * 10 + 1);
        assert_eq!(sim.spend(ap, "bob", 1, &[]), Unreachable, "{minutes} minutes");
        sim.sync(&[ap, eu, us], 3);
        assert_eq!(sim.spend(ap, "bob", 1, &[]), Granted, "{minutes} minutes");
    }
}

#[test]
fn an_advance_follows_demand_and_not_the_limit() {
    let (mut sim, all @ [ap, eu, _]) = configured(Window::Lifetime, LARGE, Rules::default());
    assert_eq!([ap, eu].map(|node| advance(&sim, node)), [MIN_ADVANCE; 2]);
    assert_eq!(sim.spend(ap, "alice", 1_000_000, &all), Granted);
    sim.sync(&all, 5);
    assert!((8_000_000..32_000_000).contains(&advance(&sim, ap)), "{}", advance(&sim, ap));
    assert_eq!(advance(&sim, eu), MIN_ADVANCE);
    assert_eq!(sim.spend(ap, "bob", 8_000_000, &[]), Granted);
    sim.sync(&all, 4 * 3_600);
    assert_eq!(advance(&sim, ap), MIN_ADVANCE);
}

#[test]
fn a_lease_that_returns_long_after_the_limit_was_lowered_is_not_lent_again() {
    let windows: [fn(u64) -> Window; 2] =
        [|_| Window::Lifetime, |burst| Window::Rolling(Rolling { period_ms: 86_400_000, burst })];
    for window in windows {
        let (mut sim, all @ [ap, ..]) = configured(window(LIMIT), LIMIT, Rules::default());
        let lease = sim.ask(ap, "alice", 10).unwrap();
        assert_eq!(lease.granted, 10);
        sim.budget.window = window(1);
        sim.limit(1);
        sim.sync(&all, 45);
        sim.settle(ap, &lease, (0, 0));
        assert_ne!(sim.spend(ap, "alice", 5, &[]), Granted, "{:?}", sim.budget.window);
        sim.sync(&all, 3);
        assert_eq!(sim.spend(ap, "alice", 1, &all), Granted, "{:?}", sim.budget.window);
    }
}

fn recover(group: SessionId, source: Option<SessionId>, chunk: u32) -> RegionCommand {
    let key = RowKey { consumer: "alice".into(), model: "m".into(), backend: "b".into(), hour: 1_666 };
    let rows = vec![(key, Row { requests: 1, ..Row::default() })];
    RegionCommand::RecoverRows { group, source, chunk, rows }
}

fn requests(sim: &Harness) -> u64 {
    let rows = sim.global().rows().entries(&mut Cursor::default(), usize::MAX);
    rows.iter().map(|entry| entry.row.requests).sum()
}

#[test]
fn rows_of_a_lost_group_are_recovered_once() {
    let (mut sim, [Node { quota_state: group, session }, ..]) =
        configured(Window::Lifetime, LIMIT, Rules::default());
    assert!(matches!(sim.apply(GLOBAL, recover(group, None, 0)), Outcome::Rejected(_)), "it is still open");
    sim.apply(GLOBAL, RegionCommand::GiveUp { group });
    assert!(matches!(sim.apply(GLOBAL, recover(group, None, 1)), Outcome::Rejected(_)), "chunk 0 is missing");
    for (source, chunk, expected) in [(None, 0, 1), (None, 0, 1), (None, 1, 2), (Some(session), 0, 3)] {
        sim.apply(GLOBAL, recover(group, source, chunk));
        sim.restart();
        assert_eq!(requests(&sim), expected, "{source:?}, chunk {chunk}");
    }
}

/// The encoding of data format 4. Any change needs a new format version.
#[test]
fn log_and_snapshot_encodings_are_stable() {
    let window = Window::Rolling(Rolling { period_ms: 1_000, burst: LIMIT });
    let mut sim = Harness::new(window);
    sim.global_mut().set_behavior(WITHOUT_STOCK);
    let (mut sim, all @ [ap, eu, _]) = configure(sim, LIMIT, Rules::default());
    let lease = sim.ask(ap, "alice", 10).unwrap().lease;
    let share = Item { need: 1, ..item(Target::Share { lease, wanted: 200, refilled: 0 }) };
    assert!(matches!(sim.send(ap, share).unwrap().verdict, Share { .. }));
    sim.sync(&all, 2);
    sim.send(eu, Item { need: 1, ..item(Target::Current(bucket("bob"))) });
    let group = eu.quota_state;
    sim.apply(GLOBAL, RegionCommand::GiveUp { group });
    let sessions = BTreeMap::from([(eu.session, 1)]);
    sim.apply(GLOBAL, RegionCommand::ListSessions { group, by: NodeId(1), sessions });
    sim.apply(GLOBAL, recover(group, None, 0));
    assert_encoding(sim, "regions-4.txt");
}
