//! Cluster time after a boot with a wrong date, and setting it back.

use super::edges_test::close;
use super::outcome::{ItemResponse, Rejected};
use super::quota_state_test::{Harness, ask, budget, name, report};
use super::regions::RegionCommand;
use super::*;
use crate::quota_state::command::Target;
use crate::unit::Amount;
use crate::window::{self, Fixed, Period, Rolling, Window};

const DAY_S: u64 = 86_400;
/// Noon of the first day, and the time to which a wrong clock jumps from there.
const NOON_S: u64 = DAY_S / 2;
const WRONG_S: u64 = NOON_S + 40 * DAY_S;

fn daily() -> Window {
    let boundaries = window::upcoming(Period::Day, "UTC", Timestamp(0), 64).unwrap();
    Window::Fixed(Fixed { every: Period::Day, zone: "UTC".to_owned(), boundaries })
}

fn cluster(window: Window) -> Harness {
    Harness::new(budget(100, window), 1)
}

/// Spends `amount` from a new lease, and returns what was granted.
fn spend(harness: &mut Harness, at_s: u64, amount: Amount) -> Amount {
    let state = harness.lease(at_s, 1, ask(Target::Current(name()), amount, amount));
    harness.send(at_s, 1, close(state.lease, state.granted, 0, 0));
    state.granted
}

fn rewind(harness: &mut Harness, to_s: u64) -> Outcome {
    let command = harness.quota_state.rewind_command(Timestamp(to_s * 1_000));
    harness.apply(to_s, &command)
}

#[test]
fn a_rate_limit_refills_while_time_is_ahead_and_after_a_rewind() {
    let mut harness = cluster(Window::Rolling(Rolling { period_ms: 10_000, burst: 100 }));
    harness.apply(WRONG_S, &Command::Tick);
    let mut granted = 0;
    for at_s in NOON_S..NOON_S + 200 {
        if at_s == NOON_S + 100 {
            assert_eq!(rewind(&mut harness, at_s), Outcome::Done);
        }
        harness.apply(at_s, &Command::Tick);
        granted += spend(&mut harness, at_s, 20);
    }
    // The burst of 100, and 10 per second. While time is ahead, that is 5 % less.
    assert!((2_000..=2_050).contains(&granted), "{granted}");
}

#[test]
fn a_small_lead_disappears_by_itself() {
    let mut harness = cluster(Window::Lifetime);
    harness.apply(NOON_S + 30, &Command::Tick);
    for at_s in NOON_S..=NOON_S + 600 {
        harness.apply(at_s, &Command::Tick);
    }
    assert_eq!(harness.quota_state.now(), Timestamp((NOON_S + 600) * 1_000));
}

#[test]
fn older_formats_wait_for_the_clock() {
    let mut harness = cluster(Window::Lifetime);
    harness.quota_state.set_behavior(Behavior::CURRENT.with(OldRule::TimeStopsWhileAhead));
    for at_s in [WRONG_S, NOON_S, NOON_S + 1, NOON_S + 2] {
        harness.apply(at_s, &Command::Tick);
    }
    assert_eq!(harness.quota_state.now(), Timestamp(WRONG_S * 1_000));
}

#[test]
fn a_rewind_does_not_reopen_a_spent_window() {
    let mut harness = cluster(daily());
    assert_eq!(spend(&mut harness, NOON_S, 70), 70);
    harness.apply(WRONG_S, &Command::Tick);
    assert_eq!(spend(&mut harness, NOON_S + 10, 10), 10);
    let future = harness.lease(NOON_S + 11, 1, ask(Target::Current(name()), 5, 5));

    assert_eq!(rewind(&mut harness, NOON_S + 20), Outcome::Done);
    let today = harness.quota_state.bucket(&name(), Timestamp(0)).unwrap();
    assert_eq!([today.spent, today.forfeited], [85, 5]);
    assert_eq!(harness.quota_state.total_spent(name().budget), 85, "nothing is counted twice");
    let late = harness.send(NOON_S + 21, 1, report(future.lease, 1, 0, 0));
    assert_eq!(late, ItemResponse::Rejected(Rejected::UnknownLease));
    assert_eq!(spend(&mut harness, NOON_S + 22, 16), 0);
    assert_eq!(spend(&mut harness, NOON_S + 22, 15), 15);

    for day in [1, 40] {
        harness.apply(day * DAY_S, &Command::Tick);
        assert_eq!(spend(&mut harness, day * DAY_S, 100), 100, "day {day} is whole");
    }
}

#[test]
fn a_second_wrong_boot_does_not_lose_the_spend_of_the_window() {
    let mut harness = cluster(daily());
    spend(&mut harness, NOON_S, 70);
    harness.apply(WRONG_S, &Command::Tick);
    harness.apply(WRONG_S + 10 * DAY_S, &Command::Tick);
    rewind(&mut harness, NOON_S + 20);
    assert_eq!(harness.quota_state.bucket(&name(), Timestamp(0)).unwrap().spent, 70);
}

#[test]
fn the_buckets_that_real_downtime_closed_are_dropped_when_their_time_is_up() {
    let mut harness = cluster(daily());
    spend(&mut harness, NOON_S, 70);
    for at_s in (WRONG_S..=WRONG_S + NOON_S).step_by(60) {
        harness.quota_state.apply(&Command::Tick, Timestamp(at_s * 1_000));
    }
    assert_eq!(harness.quota_state.timeline.clone().into_skipped_at(Timestamp(1)).count(), 0);
}

#[test]
fn a_rewind_is_rejected_while_a_regional_group_exists() {
    let mut harness = cluster(daily());
    harness.apply(
        WRONG_S,
        &RegionCommand::CreateGroup { region: "eu".to_owned(), first_voter: NodeId(1) }.into(),
    );
    assert!(matches!(rewind(&mut harness, NOON_S), Outcome::Rejected(_)));
    assert_eq!(harness.quota_state.now(), Timestamp(WRONG_S * 1_000));
}
