//! Buckets with their own limit, with and without regional groups.

use tollgate_ratelimit::quota_state::outcome::Verdict::{Granted, TooLarge};
use tollgate_ratelimit::window::Window;

use super::harness::{Harness, LIMIT, ROLLING, bucket, minutes};
use super::{ADVANCE, is_spent, three};

/// The capacity of Alice's bucket, and what it lacks.
fn state(sim: &Harness) -> (u64, u64) {
    let start = sim.budget.window.span_at(sim.now).unwrap().start;
    let view = sim.global().bucket(&bucket("alice"), start).unwrap();
    (view.limit.capacity, view.missing)
}

#[test]
fn spend_is_kept_when_an_override_is_added_changed_and_removed() {
    for window in [minutes(), Window::Lifetime, ROLLING] {
        let mut sim = Harness::new(window);
        let node = sim.direct[0];
        assert_eq!(sim.spend(node, "alice", 50, &[]), Granted);
        for (overrides, limit) in [(&[("alice", 2_000)][..], 2_000), (&[], LIMIT), (&[("alice", 80)], 80)] {
            sim.set_overrides(overrides);
            sim.restart();
            assert_eq!(state(&sim), (limit, 50), "{:?}", sim.budget.window);
            assert_eq!(sim.spend(node, "alice", limit + 1, &[]), TooLarge { limit });
            assert!(is_spent(sim.spend(node, "alice", limit - 49, &[])));
        }
        assert_eq!(sim.spend(node, "alice", 30, &[]), Granted);
        assert_eq!(sim.spend(node, "bob", LIMIT, &[]), Granted, "others have the budget's limit");
    }
}

#[test]
fn a_rolling_bucket_refills_at_its_own_rate() {
    for limit in [60, 6_000] {
        let mut sim = Harness::new(ROLLING);
        sim.set_overrides(&[("alice", limit)]);
        assert_eq!(sim.spend(sim.direct[0], "alice", limit, &[]), Granted);
        sim.advance(30_000);
        assert!(is_spent(sim.spend(sim.direct[0], "alice", limit / 2 + 1, &[])));
        assert_eq!(sim.spend(sim.direct[0], "alice", limit / 2, &[]), Granted);
    }
}

#[test]
fn groups_take_no_advance_of_a_reduced_bucket() {
    let (mut sim, all @ [ap, eu, us]) = three(Window::Lifetime);
    sim.set_overrides(&[("alice", 60), ("carol", 2_000)]);
    sim.sync(&all, 3);
    assert_ne!(sim.spend(ap, "alice", 1, &[]), Granted);
    assert_eq!(sim.spend(ap, "bob", ADVANCE, &[]), Granted, "others keep their advance");
    assert_eq!(sim.spend(eu, "carol", 2_000, &all), Granted);
    sim.sync(&[ap, eu], 40);
    assert_eq!(sim.spend(eu, "alice", 60, &[ap, eu]), Granted, "nothing is withheld for a silent region");
    assert_ne!(sim.spend(us, "alice", 1, &[]), Granted);
}

#[test]
fn an_advance_is_withheld_until_the_group_knows_of_the_override() {
    let (mut sim, [ap, eu, us]) = three(Window::Lifetime);
    sim.set_overrides(&[("alice", 150)]);
    sim.sync(&[ap, eu], 40);
    assert_eq!(sim.spend(us, "alice", ADVANCE, &[]), Granted);
    assert_ne!(sim.spend(eu, "alice", 51, &[ap, eu]), Granted);
    assert_eq!(sim.spend(eu, "alice", 50, &[ap, eu]), Granted);
}

#[test]
fn the_end_of_an_override_gives_no_advance_that_the_bucket_cannot_pay() {
    let (mut sim, all @ [ap, eu, _]) = three(Window::Lifetime);
    sim.set_overrides(&[("alice", LIMIT - 10)]);
    sim.sync(&all, 3);
    assert_eq!(sim.spend(sim.direct[0], "alice", LIMIT - 10, &all), Granted);
    sim.set_overrides(&[]);
    sim.deliver_notices(ap.quota_state);
    assert_ne!(sim.spend(ap, "alice", 11, &[]), Granted);
    assert_eq!(sim.spend(eu, "alice", 10, &all), Granted);
}

#[test]
fn an_override_below_the_spend_forgives_nothing_when_it_ends() {
    let mut sim = Harness::new(ROLLING);
    assert_eq!(sim.spend(sim.direct[0], "alice", 500, &[]), Granted);
    for (overrides, expected) in [(&[("alice", 10)][..], (10, 10)), (&[], (LIMIT, 500))] {
        sim.set_overrides(overrides);
        sim.restart();
        assert_eq!(state(&sim), expected);
    }
}
