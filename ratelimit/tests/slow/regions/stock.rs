//! The stock that a group keeps for returning users, and the reports that it sends without waiting for earlier ones.

use tollgate_ratelimit::Outcome;
use tollgate_ratelimit::quota_state::Behavior;
use tollgate_ratelimit::quota_state::command::{Item, Keep, Target};
use tollgate_ratelimit::quota_state::outcome::Verdict::{Exhausted, Granted, Wait};
use tollgate_ratelimit::quota_state::regions::Rules;
use tollgate_ratelimit::unit::Unit;
use tollgate_ratelimit::window::{Rolling, Window};

use super::ADVANCE;
use super::harness::{GLOBAL, Harness, LIMIT, Node, REGIONS, ROLLING, bucket, item, minutes};
use super::rules::{WITHOUT_STOCK, configure};

/// More than the advance.
const RESERVATION: u64 = 150;
const COST: u64 = 5;

fn cluster(window: Window, behavior: Behavior) -> (Harness, [Node; 3]) {
    let mut sim = Harness::new(window);
    sim.global_mut().set_behavior(behavior);
    configure(sim, LIMIT, Rules::default())
}

/// Sends a request that costs little of its reservation. Returns whether it was served, with the help of `talking`.
fn request(sim: &mut Harness, node: Node, talking: &[Node]) -> bool {
    let mut lease = sim.ask(node, "alice", RESERVATION).unwrap();
    if lease.granted == 0 && !talking.is_empty() {
        sim.sync(talking, 1);
        lease = sim.send(node, Item { need: RESERVATION, ..item(Target::Lease(lease.lease)) }).unwrap();
    }
    let settled = lease.granted.min(COST);
    sim.send(node, Item { settled, keep: Keep::Close, ..item(Target::Lease(lease.lease)) });
    lease.granted > 0
}

/// The most that a node can spend at once.
fn take_all(sim: &mut Harness, node: Node, talking: &[Node]) -> u64 {
    let mut spent = 0;
    while sim.spend(node, "alice", COST, talking) == Granted {
        spent += COST;
    }
    spent
}

#[test]
fn a_returning_user_needs_no_other_region_for_fifteen_minutes() {
    for window in [Window::Lifetime, minutes(), ROLLING] {
        for (pause_s, is_local) in [(2, true), (61, true), (14 * 60, true), (17 * 60, false)] {
            let (mut sim, all @ [ap, ..]) = cluster(window.clone(), Behavior::CURRENT);
            assert!(request(&mut sim, ap, &all));
            sim.sync(&all, pause_s);
            assert_eq!(request(&mut sim, ap, &[]), is_local, "{window:?} after {pause_s} s");
        }
    }
}

#[test]
fn a_stock_leaves_other_regions_their_advance_and_all_that_they_ask_for() {
    let (mut sim, all @ [ap, eu, us]) = cluster(Window::Lifetime, Behavior::CURRENT);
    assert!(request(&mut sim, ap, &all));
    sim.sync(&all, 30);
    assert_eq!(sim.spend(eu, "alice", ADVANCE, &[]), Granted);
    assert_eq!(sim.spend(us, "alice", LIMIT - ADVANCE - COST, &all), Granted);
}

#[test]
fn a_lost_region_strands_one_more_reservation_of_a_long_window_and_none_of_a_rate() {
    for (window, max_loss) in [(Window::Lifetime, RESERVATION), (minutes(), 0), (ROLLING, 0)] {
        let [before, now] = [WITHOUT_STOCK, Behavior::CURRENT].map(|behavior| {
            let (mut sim, all @ [ap, eu, us]) = cluster(window.clone(), behavior);
            assert!(request(&mut sim, ap, &all));
            sim.sync(&all, 20);
            sim.sync(&[eu, us], 60);
            let direct = sim.direct[1];
            take_all(&mut sim, direct, &[])
        });
        assert!(before > 0 && now + max_loss >= before, "{window:?}: {now} instead of {before}");
    }
}

#[test]
fn parallel_requests_add_almost_nothing_to_what_a_lost_region_strands_of_a_long_window() {
    const SMALL: u64 = ADVANCE / 2;
    let (mut sim, all @ [ap, eu, us]) = cluster(Window::Lifetime, Behavior::CURRENT);
    let mut lease = sim.ask(ap, "alice", SMALL).unwrap();
    for _ in 0..2 {
        sim.sync(&all, 2);
        lease = sim.send(ap, Item { need: SMALL, ..item(Target::Lease(lease.lease)) }).unwrap();
    }
    assert_eq!(lease.granted, 3 * SMALL, "three requests are running");
    sim.sync(&all, 20);
    sim.sync(&[eu, us], 60);

    let direct = sim.direct[1];
    let stranded = LIMIT - take_all(&mut sim, direct, &[eu, us]) - lease.granted;
    assert!(stranded <= ADVANCE + SMALL + COST, "{stranded}");
}

#[test]
fn a_large_reservation_takes_at_most_a_fifth_of_another_regions_advance() {
    let (mut sim, all @ [ap, eu, _]) = cluster(Window::Lifetime, Behavior::CURRENT);
    // Together with the other regions' advances, this is the whole limit.
    let large = LIMIT - 2 * ADVANCE;
    let mut lease = sim.ask(ap, "alice", large).unwrap();
    sim.sync(&all, 1);
    lease = sim.send(ap, Item { need: large, ..item(Target::Lease(lease.lease)) }).unwrap();
    assert_eq!(lease.granted, large);
    sim.send(ap, Item { keep: Keep::Close, ..item(Target::Lease(lease.lease)) });
    sim.sync(&all, 30);

    assert_eq!(take_all(&mut sim, eu, &[]), ADVANCE - ADVANCE / 5);
}

#[test]
fn a_users_rate_below_the_number_of_regions_stays_with_the_first_region_that_uses_it() {
    let sim = Harness::with_unit(Window::Rolling(Rolling { period_ms: 1_000, burst: 2 }), Unit::Requests);
    let (mut sim, all @ [ap, ..]) = configure(sim, 2, Rules::default());
    assert_eq!(sim.spend(ap, "alice", 1, &all), Granted);
    sim.sync(&all, 60);

    let bypasses = REGIONS.map(|region| sim.global().bypasses_groups(&bucket("alice"), region, true));
    assert_eq!(bypasses, [false, true, true]);
    assert_eq!(sim.spend(ap, "alice", 1, &[]), Granted);
}

#[test]
fn the_stock_of_a_token_rate_pays_for_an_uncapped_request_after_a_capped_one() {
    let (mut sim, all @ [ap, ..]) = cluster(ROLLING, Behavior::CURRENT);
    let lease = sim.ask(ap, "alice", LIMIT / 8).unwrap();
    sim.send(ap, Item { settled: COST, keep: Keep::Close, ..item(Target::Lease(lease.lease)) });
    sim.sync(&all, 5);
    assert_eq!(sim.ask(ap, "alice", LIMIT * 64 / 100).unwrap().verdict, Granted);
}

#[test]
fn a_group_keeps_the_retry_time_that_it_has_named() {
    let sim = Harness::with_unit(Window::Rolling(Rolling { period_ms: 120_000, burst: 6 }), Unit::Requests);
    let (mut sim, all @ [ap, ..]) = configure(sim, 6, Rules::default());
    assert_eq!(sim.spend(ap, "alice", 6, &all), Granted);
    sim.sync(&all, 2);
    let named = sim.spend(ap, "alice", 1, &[]);
    let Exhausted { until } = named else { panic!("{named:?}") };

    sim.sync(&all, 3);
    assert_eq!(sim.spend(ap, "alice", 1, &[]), named);
    sim.sync(&all, until.since(sim.now).div_ceil(1_000));
    let retry = sim.spend(ap, "alice", 1, &[]);
    assert!(matches!(retry, Granted | Wait), "{retry:?}");
}

#[test]
fn a_lower_override_has_an_advance_of_its_own_size() {
    let (mut sim, all @ [ap, eu, _]) = cluster(Window::Lifetime, Behavior::CURRENT);
    sim.set_overrides(&[("alice", LIMIT / 2)]);
    sim.sync(&all, 3);
    assert_eq!(take_all(&mut sim, ap, &[]), ADVANCE / 2);
    assert_eq!(take_all(&mut sim, eu, &all), LIMIT / 2 - ADVANCE / 2);
}

#[test]
fn a_stock_is_ordered_at_once_if_the_advance_pays_for_only_one_request() {
    for (reservation, is_ordered) in [(ADVANCE * 3 / 4, true), (ADVANCE / 3, false)] {
        let (mut sim, [ap, ..]) = cluster(Window::Lifetime, Behavior::CURRENT);
        sim.deliver_notices(ap.quota_state);
        for user in ["alice", "bob"] {
            sim.advance(50);
            assert_eq!(sim.ask(ap, user, reservation).unwrap().verdict, Granted);
        }
        assert_eq!(sim.reports(ap.quota_state).len() > 1, is_ordered, "{reservation}");
    }
}

#[test]
fn a_request_does_not_wait_for_the_report_before_its_own() {
    let (mut sim, [ap, ..]) = cluster(Window::Lifetime, Behavior::CURRENT);
    sim.deliver_notices(ap.quota_state);
    for user in ["alice", "bob"] {
        sim.advance(50);
        assert_eq!(sim.ask(ap, user, RESERVATION).unwrap().granted, 0);
    }
    let [.., first, second] = &sim.reports(ap.quota_state)[..] else { panic!("two reports are in flight") };

    assert!(matches!(sim.apply(GLOBAL, second.clone()), Outcome::Rejected(_)), "it has overtaken {first:?}");
    sim.deliver_report(ap.quota_state);
    sim.deliver_notices(ap.quota_state);
    for user in ["alice", "bob"] {
        assert_eq!(sim.ask(ap, user, RESERVATION).unwrap().verdict, Granted);
    }
}
