//! Checks that leases leave little of a budget unused and have low overhead, in scenarios like those of the
//! `efficiency` command.

use tollgate_jepsen::efficiency::{Design, Metrics, Regions, Scenario, Unused};

const SMALL: Scenario = Scenario { nodes: 3, users: 200, rate: 200, seed: 1, regions: None };
/// 0.5 %, in parts per million.
const MAX_UNUSED_PPM: u64 = 5_000;

#[test]
fn leases_leave_little_unused_and_have_low_overhead() {
    for seed in 1..=5 {
        assert_efficient(Scenario { seed, ..SMALL });
    }
}

fn assert_efficient(scenario: Scenario) {
    let Metrics { steady, tail, organisation, users, .. } = scenario.measure();
    let Unused { at_first_refusal, at_first_final_refusal, at_end, .. } = organisation;
    let at_first_refusal = at_first_refusal.expect("the load is three times the limit");
    assert!(
        at_first_refusal < MAX_UNUSED_PPM,
        "{scenario:?}: unused at the first refusal: {at_first_refusal} ppm"
    );
    assert_eq!(at_first_final_refusal.unwrap_or(0), 0, "{scenario:?}: reported exhausted too early");
    assert!(at_end < MAX_UNUSED_PPM, "{scenario:?}: never used: {at_end} ppm");

    assert!(users.len() > 3, "{scenario:?}: too few users reached their limit: {users:?}");
    for user in &users {
        assert_eq!(user.at_first_final_refusal.unwrap_or(0), 0, "{scenario:?}: exhausted early: {user:?}");
    }

    assert!(steady.admitted > 2_000 && tail.refused > 1_000, "a phase is too short: {steady:?}");
    let items = steady.items;
    assert!(items.total() < 3 * steady.admitted, "{} requests were admitted: {items:?}", steady.admitted);
    // The bound per node: two items per lease, which lasts at least 250 ms, and one report per second.
    let hot = items.organisation * 1_000 / steady.length_ms;
    assert!(hot < 9 * scenario.nodes as u64, "items per second for the hottest bucket: {hot}");
}

#[test]
fn users_budgets_are_used_up_on_many_nodes() {
    for seed in 1..=3 {
        let scenario = Scenario { nodes: 10, users: 1_000, rate: 1_000, seed, regions: None };
        let users = scenario.measure().users;
        let at_first_refusal: u64 = users.iter().filter_map(|user| user.at_first_refusal).sum();
        let mean = at_first_refusal / users.len() as u64;
        assert!(
            users.len() > 6 && mean < MAX_UNUSED_PPM,
            "{scenario:?}: unused at the first refusal: {users:?}"
        );
    }
}

#[test]
fn items_for_a_hot_bucket_do_not_grow_with_the_rate() {
    let hot = |rate| {
        let steady = Scenario { rate, ..SMALL }.measure().steady;
        steady.items.organisation * 1_000 / steady.length_ms
    };
    let slow = hot(200);
    let fast = hot(2_000);
    assert!(fast < 4 * slow, "ten times the rate: {slow} and {fast} items per second");
}

#[test]
fn regional_groups_keep_waits_as_short_as_in_one_region() {
    let regions = Some(Regions { design: Design::Groups, cut_windows: 0 });
    let metrics = Scenario { nodes: 99, users: 100_000, rate: 1_000, seed: 1, regions }.measure();
    let waits = [50, 99].map(|percent| metrics.steady.wait_ms(percent)); // In virtual time.
    assert!(waits[0] <= 10 && waits[1] < 170, "{waits:?}");
    assert!(metrics.organisation.at_end < MAX_UNUSED_PPM, "{:?}", metrics.organisation);
    assert!(
        metrics.users.iter().all(|user| user.at_first_final_refusal.unwrap_or(0) == 0),
        "{:?}",
        metrics.users
    );
    assert_eq!(metrics.unrecorded, 0);
}

#[test]
fn an_isolated_region_spends_its_sixth_of_the_limit() {
    let scenario =
        Scenario { nodes: 9, regions: Some(Regions { design: Design::Groups, cut_windows: 3 }), ..SMALL };
    let Metrics { spent: [first, second, isolated], unrecorded, .. } = scenario.measure();
    let percents = [isolated, (first + second) / 5].map(|spent| 600 * spent / scenario.limit());
    assert_eq!((percents, unrecorded), ([99, 99], 0));
}
