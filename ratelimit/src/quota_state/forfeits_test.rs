//! The leases of a node that is written off, that returns, and whose forfeits an operator gives back.

use super::edges_test::close;
use super::outcome::{ItemResponse, LeaseState};
use super::quota_state_test::{Harness, budget, name};
use super::*;
use crate::unit::Amount;
use crate::window::{Fixed, Period, Rolling, Window};

const WRITE_OFF: Command = Command::WriteOff { node: NodeId(1) };
const RETURN_ALL: Command = Command::ReturnForfeits { budget: None };
const DAY_S: u64 = 86_400;

/// What the budget's first bucket counts as spent, the forfeited part of that, and what is leased.
fn amounts(harness: &Harness) -> [Amount; 3] {
    let bucket = harness.quota_state.bucket(&name(), Timestamp(0));
    bucket.map_or([0; 3], |bucket| [bucket.spent, bucket.forfeited, bucket.outstanding])
}

/// A budget of 100, of which node 1 held 30 when it was written off at 100 s.
fn written_off(window: Window) -> (Harness, LeaseState) {
    let mut harness = Harness::new(budget(100, window), 2);
    let lease = harness.ask(1, 1, 30, 30);
    harness.apply(100, &Command::Tick);
    harness.apply(100, &WRITE_OFF);
    assert_eq!(amounts(&harness), [30, 30, 0]);
    (harness, lease)
}

#[test]
fn an_active_node_is_not_written_off() {
    let mut harness = Harness::new(budget(100, Window::Lifetime), 1);
    harness.ask(1, 1, 30, 30);
    harness.apply(2, &WRITE_OFF);
    assert_eq!(amounts(&harness), [0, 0, 30]);
}

#[test]
fn the_usage_of_a_node_that_kept_running_replaces_its_forfeit() {
    let (mut harness, lease) = written_off(Window::Lifetime);
    harness.apply(101, &WRITE_OFF);
    assert_eq!(harness.send(200, 1, close(lease.lease, 7, 0, 23)), ItemResponse::Closed);
    assert_eq!(amounts(&harness), [7, 0, 0]);
}

#[test]
fn a_node_that_restarts_gets_its_leases_back_to_settle_them() {
    let (mut harness, _lease) = written_off(Window::Lifetime);
    let opened = harness.apply(200, &Command::OpenSession { node: NodeId(1), incarnation: 2 });
    let Outcome::SessionOpened { earlier, .. } = opened else { panic!("{opened:?}") };
    let record = earlier[0].leases[0];
    assert_eq!([record.granted, record.settled], [30, 0]);
    assert_eq!(amounts(&harness), [0, 0, 30]);
}

#[test]
fn leases_end_a_week_after_they_were_written_off() {
    let (mut harness, _lease) = written_off(Window::Lifetime);
    harness.apply(100 + 7 * DAY_S, &Command::Tick);
    assert_eq!(harness.quota_state.leases(&name(), Timestamp(0)), []);
    assert_eq!(amounts(&harness), [30, 30, 0]);
    assert_eq!(harness.quota_state.forgotten().count(), 1, "its usage can still reach the ledger");
}

#[test]
fn returned_forfeits_can_be_spent_and_late_usage_becomes_debt() {
    let boundaries = (0..3).map(|day| Timestamp(day * DAY_S * 1_000)).collect();
    let daily = Window::Fixed(Fixed { every: Period::Day, zone: "UTC".to_owned(), boundaries });
    let (mut harness, lost) = written_off(daily);
    harness.apply(101, &Command::ReturnForfeits { budget: Some(BudgetId(2)) });
    assert_eq!(amounts(&harness), [30, 30, 0], "another budget was named");
    harness.apply(102, &RETURN_ALL);
    assert_eq!(amounts(&harness), [0, 0, 0]);

    let everything = harness.ask(103, 2, 100, 100);
    harness.send(104, 2, close(everything.lease, 100, 0, 0));
    harness.send(200, 1, close(lost.lease, 7, 0, 23));
    assert_eq!(amounts(&harness), [107, 0, 0]);
    harness.apply(DAY_S, &Command::Tick);
    let next_day = harness.quota_state.bucket(&name(), Timestamp(DAY_S * 1_000)).unwrap();
    assert_eq!(next_day.free, 93);
}

#[test]
fn a_node_whose_forfeit_was_returned_does_not_cancel_that_of_another() {
    let (mut harness, lost) = written_off(Window::Lifetime);
    harness.apply(101, &RETURN_ALL);
    harness.ask(102, 2, 40, 40);
    harness.apply(103, &Command::CloseSession { session: SessionId(2) });
    harness.send(200, 1, close(lost.lease, 7, 0, 23));
    assert_eq!(amounts(&harness), [47, 40, 0]);
}

#[test]
fn a_return_does_not_fill_a_rolling_bucket_beyond_its_capacity() {
    let rolling = Window::Rolling(Rolling { period_ms: 1_000_000, burst: 100 });
    let (mut harness, _lease) = written_off(rolling);
    harness.ask(101, 2, 1, 1);
    // The bucket refills 20 of the 30 by itself.
    harness.apply(300, &RETURN_ALL);
    let bucket = harness.quota_state.bucket(&name(), Timestamp(0)).unwrap();
    assert_eq!(bucket.free + i128::from(bucket.outstanding), 100);
    assert_eq!(bucket.forfeited, 0);
}

#[test]
fn written_off_sessions_make_room_for_new_nodes() {
    let mut harness = Harness::new(budget(100, Window::Lifetime), 0);
    for node in 1..=2 * limits::MAX_SESSIONS as u64 {
        let node_id = NodeId(node);
        let opened = harness.apply(node * 100, &Command::OpenSession { node: node_id, incarnation: 1 });
        assert!(matches!(opened, Outcome::SessionOpened { .. }), "node {node}: {opened:?}");
        harness.apply(node * 100 + 50, &Command::Tick);
        harness.apply(node * 100 + 50, &Command::WriteOff { node: node_id });
    }
}
