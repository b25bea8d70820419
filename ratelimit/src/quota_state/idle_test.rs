//! The buckets of agent sessions, which close when they are idle.

use super::edges_test::{close, set};
use super::quota_state_test::{Harness, budget, name};
use super::*;
use crate::selector::Dimension;
use crate::unit::Amount;
use crate::window::Window;

fn per_session(idle_ms: u64) -> Budget {
    Budget { per: vec![Dimension::Session { idle_ms }], ..budget(100, Window::Lifetime) }
}

fn spend(harness: &mut Harness, (from_s, to_s): (u64, u64), amount: Amount) {
    let state = harness.ask(from_s, 1, amount, amount);
    harness.send(to_s, 1, close(state.lease, amount, 0, state.granted - amount));
}

fn spent_at(harness: &mut Harness, at_s: u64) -> Option<Amount> {
    harness.apply(at_s, &Command::Tick);
    harness.quota_state.bucket(&name(), Timestamp(0)).map(|bucket| bucket.spent)
}

#[test]
fn a_session_keeps_its_spend_until_it_is_idle() {
    let mut harness = Harness::new(per_session(10_000), 1);
    spend(&mut harness, (0, 1), 30);
    assert_eq!(spent_at(&mut harness, 10), Some(30));
    let lease = harness.ask(10, 1, 20, 20);
    assert_eq!(spent_at(&mut harness, 25), Some(30), "a request is running");
    harness.send(26, 1, close(lease.lease, 20, 0, lease.granted - 20));
    assert_eq!(spent_at(&mut harness, 35), Some(50));
    assert_eq!(spent_at(&mut harness, 36), None);
    assert_eq!(
        harness.quota_state.closed(name().budget).1.into_iter().map(|closed| closed.spent).sum::<u64>(),
        50
    );
}

#[test]
fn a_refused_session_is_not_idle() {
    let mut harness = Harness::new(per_session(10_000), 1);
    spend(&mut harness, (0, 1), 100);
    for at_s in [9, 18, 27] {
        let denied = harness.ask(at_s, 1, 1, 1);
        assert_eq!(denied.granted, 0);
        harness.send(at_s, 1, close(denied.lease, 0, 0, 0));
        assert_eq!(spent_at(&mut harness, at_s + 8), Some(100));
    }
}

#[test]
fn the_timeout_can_change_without_losing_spend() {
    let mut harness = Harness::new(per_session(10_000), 1);
    spend(&mut harness, (0, 1), 30);
    assert!(matches!(harness.apply(2, &set(per_session(20_000))), Outcome::BudgetSet { .. }));
    spend(&mut harness, (3, 4), 30);
    assert_eq!([23, 24].map(|at_s| spent_at(&mut harness, at_s)), [Some(60), None]);
}
