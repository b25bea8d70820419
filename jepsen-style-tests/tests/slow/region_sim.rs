//! Runs the region simulator: seeded plans, rate limits over a distance, and the faults of data format 3.

use tollgate_jepsen::region_sim::campaign::Campaign;
use tollgate_jepsen::region_sim::plan::{BUDGET, Burst, Kind, Plan, Traffic};
use tollgate_jepsen::region_sim::run;
use tollgate_jepsen::region_sim::small_limits::{KINDS, LIMITS, LOADS, Layout, compare, compare_plan};
use tollgate_jepsen::world::config::Version;
use tollgate_jepsen::world::fault::BudgetChange::{Reapply, Remove, Reserve, SetLimit};
use tollgate_jepsen::world::fault::Fault;
use tollgate_jepsen::world::fault::NodeFault::Replace;
use tollgate_jepsen::world::fault::RegionFault::{
    BootAhead, Crash, Heal, Join, LoseTwo, Partition, Split, Stop,
};
use tollgate_ratelimit::fault::{self, PlantedFault};

const DAY_MS: u64 = 86_400_000;
const WARM_UP_MS: u64 = 26_000;

#[test]
fn seeded_plans_violate_no_property() {
    let failed = Campaign { seeds: 0..100, threads: 1 }.run();
    assert!(failed.is_empty(), "{failed:#?}");
}

#[test]
fn a_bucket_with_an_override_violates_no_property() {
    for seed in 0..40 {
        let plan = Plan::new(seed);
        let default_limit = Some(if seed % 4 == 0 { plan.limit.div_ceil(2) } else { plan.limit * 10 });
        assert_eq!(run(&Plan { default_limit, ..plan }, Version::Current).err(), None, "seed {seed}");
    }
}

#[test]
fn seeds_that_once_failed_violate_no_property() {
    for seed in [100, 169, 201, 1_447, 1_749, 1_818, 2_286, 2_399, 2_760, 3_024, 3_240, 5_435] {
        assert_eq!(run(&Plan::new(seed), Version::Current).err(), None, "seed {seed}");
    }
}

/// Asserts that `plan` violates `property` under the rules of data format 3, and nothing under today's.
#[track_caller]
fn assert_fixed(property: &str, plan: &Plan) {
    let violation = run(plan, Version::Format3).expect_err("format 3 has this fault");
    assert_eq!(violation.property, property, "{violation}");
    assert_eq!(run(plan, Version::Current).err(), None);
}

fn plan(kind: Kind, limit: u64, faults: &[(u64, Fault)]) -> Plan {
    Plan { faults: faults.to_vec(), step_ms: 50, ..Plan::healthy(kind, limit) }
}

#[test]
fn a_group_leader_that_boots_a_day_ahead_does_not_spend_a_later_window() {
    let faults = [(20_000, Fault::Region(1, BootAhead(DAY_MS))), (30_000, Fault::FixClocks)];
    assert_fixed("current window", &plan(Kind::EveryMinute, 100, &faults));
}

#[test]
fn a_budget_that_is_removed_and_reapplied_in_a_partition_is_not_overspent() {
    let faults = [
        (5_900, Fault::Region(1, Partition)),
        (5_950, Fault::Budget(BUDGET, Remove)),
        (50_000, Fault::Budget(BUDGET, Reapply)),
        (120_000, Fault::Region(1, Heal)),
    ];
    assert_fixed("never overspent", &plan(Kind::Lifetime, 24, &faults));
}

#[test]
fn a_region_that_stops_cleanly_holds_nothing_of_a_lowered_limit() {
    let faults = [(20_000, Fault::Region(1, Stop)), (40_000, Fault::Budget(BUDGET, SetLimit(20)))];
    assert_fixed("a clean stop holds nothing", &plan(Kind::Lifetime, 1_000_000, &faults));
}

#[test]
fn a_region_serves_on_while_its_voters_are_replaced() {
    // Nodes 3 to 5 are the voters of region 1.
    let faults = [
        (20_000, Fault::Node(3, Replace)),
        (40_000, Fault::Node(4, Replace)),
        (80_000, Fault::ReturnForfeits),
    ];
    assert_eq!(run(&plan(Kind::Lifetime, 1_000_000, &faults), Version::Current).err(), None);
}

#[test]
fn a_lost_group_strands_an_amount_that_follows_its_demand() {
    let faults = [(20_000, Fault::Region(1, LoseTwo))];
    assert_fixed("little is stranded", &plan(Kind::Lifetime, 1_000_000, &faults));
}

#[test]
fn the_rows_of_a_lost_group_reach_the_quota_state() {
    let faults = [
        (20_000, Fault::Region(1, Partition)),
        (40_000, Fault::Region(1, LoseTwo)),
        (41_000, Fault::Region(1, Heal)),
    ];
    assert_fixed("rows are complete", &plan(Kind::EverySecond, 100, &faults));
}

#[test]
fn a_group_with_a_dead_node_finishes_closing() {
    let faults = [(20_000, Fault::Region(1, Crash)), (30_000, Fault::ToggleGroups)];
    let plan = Plan { nodes: [3, 4, 3], ..plan(Kind::Lifetime, 200, &faults) };
    assert_fixed("groups finish closing", &plan);
}

#[test]
fn a_new_region_holds_its_reserve_before_its_first_request() {
    let faults = [
        (1_000, Fault::Budget(BUDGET, Reserve(2))),
        (30_000, Fault::Region(2, Join)),
        (50_000, Fault::Region(2, Partition)),
        (60_000, Fault::Region(2, Heal)),
    ];
    let mut plan = Plan { nodes: [3, 3, 2], ..plan(Kind::Lifetime, 60, &faults) };
    plan.traffic.regions = vec![0];
    assert_fixed("reserve is local", &plan);
}

/// Sends 80 % of a rate limit, from one region and from all, with and without groups.
fn assert_rate_is_served(kind: Kind, limit: u64, period_ms: u64) {
    for (has_groups, regions) in [(true, &[1][..]), (true, &[0, 1, 2]), (false, &[1]), (false, &[0, 1, 2])] {
        let interval_us = period_ms * 1_250 / limit;
        let traffic = Traffic { regions: regions.to_vec(), interval_us, is_random: false, duration_ms: 200 };
        let length_ms = 60_000 + 2 * period_ms;
        assert_is_served(&Plan { has_groups, length_ms, traffic, ..Plan::healthy(kind, limit) });
    }
}

/// Asserts that no request is refused, and that the median request does not wait after the warm-up.
fn assert_is_served(plan: &Plan) {
    let outcome = run(plan, Version::Current).expect("no property is violated");
    assert_eq!(outcome.refused, [], "{plan:?}");
    let warm = outcome.admitted.iter().filter(|admission| admission.arrived_ms > WARM_UP_MS);
    let mut waits: Vec<u64> = warm.map(|admission| admission.wait_ms).collect(); // In virtual time.
    waits.sort_unstable();
    assert_eq!(waits[waits.len() / 2], 0, "{plan:?}");
}

#[test]
fn traffic_below_a_rolling_limit_is_admitted_without_waiting() {
    for (limit, period_ms) in [(10, 1_000), (100, 1_000), (60, 60_000), (600, 60_000)] {
        assert_rate_is_served(Kind::Rolling(period_ms), limit, period_ms);
    }
}

#[test]
fn traffic_below_the_limit_of_a_short_window_is_admitted_without_waiting() {
    assert_rate_is_served(Kind::EverySecond, 10, 1_000);
    assert_rate_is_served(Kind::EverySecond, 100, 1_000);
    assert_rate_is_served(Kind::EveryMinute, 600, 60_000);
}

#[test]
fn a_group_and_single_nodes_divide_a_window_by_their_number_of_nodes() {
    for (nodes, regions) in [([1, 3, 0], &[0, 1][..]), ([1, 4, 0], &[0, 1]), ([2, 3, 1], &[0, 1, 2])] {
        for duration_ms in [200, 3_000] {
            let traffic =
                Traffic { regions: regions.to_vec(), interval_us: 125_000, is_random: false, duration_ms };
            assert_is_served(&Plan {
                nodes,
                length_ms: 60_000,
                traffic,
                ..Plan::healthy(Kind::EverySecond, 10)
            });
        }
    }
}

/// Sends 80 % of a limit per second from all regions, and returns the percentage that is refused.
fn refused_percent(plan: Plan) -> usize {
    let interval_us = 1_280_000 / plan.limit;
    let traffic = Traffic { regions: vec![0, 1, 2], interval_us, is_random: false, duration_ms: 200 };
    let outcome =
        run(&Plan { length_ms: 90_000, traffic, ..plan }, Version::Current).expect("no property is violated");
    (100 * outcome.refused.len()).div_ceil(outcome.refused.len() + outcome.admitted.len())
}

#[test]
fn a_limit_with_fewer_requests_than_nodes_is_served_by_leases() {
    let cases = [(Kind::EverySecond, true), (Kind::EverySecond, false), (Kind::Rolling(1_000), false)];
    for (kind, has_groups) in cases {
        assert_eq!(refused_percent(Plan { has_groups, ..plan(kind, 4, &[]) }), 0, "{kind:?} {has_groups}");
    }
}

#[test]
fn a_small_rolling_limit_bypasses_the_groups_only_while_it_is_busy() {
    for (nodes, limit) in [(3, 2), (3, 6), (10, 10)] {
        let plan = Plan { nodes: [nodes; 3], ..plan(Kind::Rolling(1_000), limit, &[]) };
        assert_eq!(refused_percent(plan), 0, "{limit} per second");
    }
    let mut plan = Plan { nodes: [10; 3], length_ms: 90_000, ..plan(Kind::Rolling(1_000), 20, &[]) };
    assert!(refused_percent(plan.clone()) <= 1, "only some requests that were queued in a group time out");

    plan.traffic.interval_us = 5_000_000;
    let outcome = run(&plan, Version::Current).expect("no property is violated");
    let longest_ms = outcome.admitted.iter().map(|admission| admission.wait_ms).max();
    assert!(longest_ms < Some(2 * plan.latency_ms) && outcome.refused.is_empty(), "{outcome:?}");
}

#[test]
fn leases_alone_refuse_traffic_below_a_rate_limit() {
    let mut plan = Plan::healthy(Kind::Rolling(1_000), 10);
    plan.traffic.interval_us = 125_000;
    assert_fixed("room is used", &plan);
}

/// Asserts that every window, limit and load is served with at least this part of what an ideal counter serves.
fn assert_is_nearly_ideal(layout: Layout, min_per_mille: u64) {
    for kind in KINDS {
        for limit in LIMITS {
            for load in LOADS {
                let comparison = compare(layout, kind, limit, load);
                assert!(
                    comparison.per_mille() >= min_per_mille,
                    "{kind:?}, {limit}, {load:?}: {comparison:?}"
                );
            }
        }
    }
}

#[test]
fn one_node_serves_what_an_ideal_counter_would() {
    assert_is_nearly_ideal(Layout::OneNode, 990);
}

#[test]
fn one_region_serves_what_an_ideal_counter_would() {
    assert_is_nearly_ideal(Layout::OneRegion, 990);
}

#[test]
fn three_regions_serve_nearly_what_an_ideal_counter_would() {
    assert_is_nearly_ideal(Layout::ThreeRegions, 970);
}

#[test]
fn regional_groups_serve_nearly_what_an_ideal_counter_would() {
    assert_is_nearly_ideal(Layout::Groups, 970);
}

/// Region 1 gets three quarters of the traffic, which is 81 % of the limit.
#[test]
fn quiet_regions_leave_a_small_limit_to_a_busy_one() {
    for kind in [Kind::EverySecond, Kind::Rolling(1_000)] {
        for has_groups in [false, true] {
            for limit in [5, 9, 12] {
                let regions = vec![0, 1, 1, 1, 1, 1, 1, 2];
                let interval_us = 100_000_000 / (81 * limit);
                let traffic = Traffic { regions, interval_us, is_random: false, duration_ms: 200 };
                let plan = Plan { has_groups, traffic, ..Plan::healthy(kind, limit) };
                let comparison = compare_plan(&plan);
                assert!(comparison.per_mille() >= 970, "{plan:?}: {comparison:?}");
            }
        }
    }
}

/// Region 1 gets three quarters of the traffic, which is 99 % of the limit. Each quiet node needs just over one or two
/// requests per second, and wants a whole one more.
#[test]
fn quiet_regions_leave_their_margins_to_a_busy_one() {
    for kind in [Kind::EverySecond, Kind::Rolling(1_000)] {
        for has_groups in [false, true] {
            for limit in [30, 50] {
                let regions = vec![0, 1, 1, 1, 1, 1, 1, 2];
                let interval_us = 100_000_000 / (99 * limit);
                let traffic = Traffic { regions, interval_us, is_random: false, duration_ms: 200 };
                let plan = Plan { has_groups, traffic, ..Plan::healthy(kind, limit) };
                let comparison = compare_plan(&plan);
                assert!(comparison.per_mille() >= 970, "{plan:?}: {comparison:?}");
            }
        }
    }
}

/// Region 1 gets four fifths of the traffic, which is twice the limit. One counter would refuse half of the others'.
#[test]
fn an_overloaded_region_costs_the_quiet_ones_hardly_a_request() {
    for kind in [Kind::EverySecond, Kind::Rolling(1_000)] {
        for has_groups in [false, true] {
            let regions = vec![0, 1, 1, 1, 1, 1, 1, 1, 1, 2];
            let traffic = Traffic { regions, interval_us: 25_000, is_random: true, duration_ms: 200 };
            let plan = Plan { has_groups, traffic, length_ms: 90_000, ..Plan::healthy(kind, 20) };
            let outcome = run(&plan, Version::Current).expect("no property is violated");

            let quiet_requests = (outcome.admitted.len() + outcome.refused.len()) / 5;
            let quiet_refusals = outcome.refused.iter().filter(|refusal| refusal.region != 1).count();
            assert!(quiet_refusals * 100 < quiet_requests, "{plan:?}: {quiet_refusals} of {quiet_requests}");
        }
    }
}

#[test]
fn a_small_limit_per_second_stays_with_the_only_group_that_uses_it() {
    let traffic = Traffic { regions: vec![1], interval_us: 250_000, is_random: false, duration_ms: 200 };
    assert_is_served(&Plan { length_ms: 60_000, traffic, ..Plan::healthy(Kind::EverySecond, 5) });
}

#[test]
fn a_light_user_of_one_node_does_not_wait_for_the_next_second() {
    for interval_ms in [600, 1_020] {
        let traffic = Traffic { regions: vec![], interval_us: 1_000_000, is_random: false, duration_ms: 200 };
        let bursts =
            (0..40).map(|n| Burst { at_ms: 6_000 + n * interval_ms, node: 4, requests: 1 }).collect();
        let plan = Plan { length_ms: 50_000, traffic, bursts, ..Plan::healthy(Kind::EverySecond, 5) };
        let outcome = run(&plan, Version::Current).expect("no property is violated");

        let longest_wait_ms = outcome.admitted.iter().skip(3).map(|admission| admission.wait_ms).max();
        assert!(outcome.refused.is_empty() && longest_wait_ms < Some(plan.latency_ms), "{outcome:?}");
    }
}

#[test]
fn a_caller_who_exceeds_a_small_limit_in_one_region_is_refused_at_once() {
    for nodes in 1..=3 {
        let traffic = Traffic { regions: vec![1], interval_us: 66_000, is_random: true, duration_ms: 1_000 };
        let healthy = Plan::healthy(Kind::Rolling(1_000), 5);
        let plan =
            Plan { nodes: [nodes; 3], latency_ms: 75, step_ms: 2, length_ms: 30_000, traffic, ..healthy };
        let outcome = run(&plan, Version::Current).expect("no property is violated");

        let late = outcome.refused.iter().filter(|refusal| refusal.wait_ms > plan.latency_ms).count();
        assert!(late * 40 < outcome.refused.len(), "{nodes} nodes: {late} of {}", outcome.refused.len());
        assert!(compare_plan(&plan).per_mille() >= 950, "{nodes} nodes");
    }
}

#[test]
fn a_limit_per_second_soon_bypasses_a_group_that_has_more_busy_nodes_than_it_has_requests() {
    for seed in 0..10 {
        let traffic = Traffic { regions: vec![1], interval_us: 150_000, is_random: true, duration_ms: 200 };
        let healthy = Plan { has_homes: false, ..Plan::healthy(Kind::EverySecond, 2) };
        let plan = Plan { seed, nodes: [1, 3, 0], latency_ms: 10, length_ms: 30_000, traffic, ..healthy };
        let outcome = run(&plan, Version::Current).expect("no property is violated");

        // In the group, requests wait for seconds until their node has a share. The leader decides at once.
        let later = outcome.admitted.iter().filter(|one| one.arrived_ms >= 15_000);
        let longest_wait_ms = later.map(|admission| admission.wait_ms).max();
        assert!(longest_wait_ms.is_some_and(|ms| ms < 200), "seed {seed}: {longest_wait_ms:?}");
    }
}

/// The same traffic as above. After a lull, the home lets a request wait for the next second.
#[test]
fn the_home_of_a_limit_per_second_lets_few_requests_wait() {
    let mut waits_ms = Vec::new();
    for seed in 0..10 {
        let traffic = Traffic { regions: vec![1], interval_us: 150_000, is_random: true, duration_ms: 200 };
        let healthy = Plan::healthy(Kind::EverySecond, 2);
        let plan = Plan { seed, nodes: [1, 3, 0], latency_ms: 10, length_ms: 30_000, traffic, ..healthy };
        let outcome = run(&plan, Version::Current).expect("no property is violated");
        waits_ms
            .extend(outcome.admitted.iter().filter(|one| one.arrived_ms >= 15_000).map(|one| one.wait_ms));
    }
    let late = waits_ms.iter().filter(|wait_ms| **wait_ms >= 200).count();
    assert!(waits_ms.len() > 250 && late * 20 < waits_ms.len(), "{late} of {}", waits_ms.len());
    assert!(waits_ms.iter().all(|wait_ms| *wait_ms < 1_000), "{waits_ms:?}");
}

/// Each region gets 1.1 requests per second, and has an advance of one.
#[test]
fn a_partitioned_region_gets_its_advance_of_a_bypassed_limit_back() {
    let faults = [(30_000, Fault::Region(1, Partition)), (90_000, Fault::Region(1, Heal))];
    let mut plan = plan(Kind::EverySecond, 4, &faults);
    plan.traffic.interval_us = 300_000;
    plan.has_homes = false;
    let outcome = run(&plan, Version::Current).expect("no property is violated");

    let before = outcome.admitted.iter().filter(|one| (20_000..29_000).contains(&one.arrived_ms));
    let shortest_wait_ms = before.map(|admission| admission.wait_ms).min();
    assert!(shortest_wait_ms >= Some(2 * plan.latency_ms), "the leader counts them");
    let in_partition = 40_000..90_000;
    let served = outcome.admitted.iter().filter(|one| in_partition.contains(&one.arrived_ms)).count();
    let refused = outcome.refused.iter().filter(|one| in_partition.contains(&one.arrived_ms)).count();
    // Without its advance, the region would refuse a third of all requests.
    assert!(refused * 5 < served + refused, "{served} served, {refused} refused");
}

/// Asserts that `plan` violates `property` with a planted fault, and nothing without it.
#[track_caller]
fn assert_detected(planted: PlantedFault, property: &str, plan: &Plan) {
    assert_eq!(run(plan, Version::Current).err(), None);
    if crate::has_planted_faults() {
        fault::plant(Some(planted));
        let violation = run(plan, Version::Current).err();
        fault::plant(None);
        assert_eq!(violation.map(|violation| violation.property), Some(property));
    }
}

#[test]
fn one_member_finishes_a_pair_that_is_split() {
    let plan = Plan { nodes: [3, 2, 3], ..plan(Kind::Lifetime, 200, &[(20_000, Fault::Region(1, Split))]) };
    assert_detected(PlantedFault::SealedTwice, "one member finishes a pair", &plan);
}

#[test]
fn a_partitioned_group_gives_up_its_stock_of_a_rate() {
    let faults = [(30_000, Fault::Region(1, Partition)), (140_000, Fault::Region(1, Heal))];
    let traffic = Traffic { regions: vec![1], interval_us: 10_000_000, is_random: false, duration_ms: 200 };
    let bursts = [0, 3].map(|node| Burst { at_ms: 130_000, node, requests: 150 }).into();
    let plan = Plan { traffic, bursts, ..plan(Kind::Rolling(60_000), 120, &faults) };
    assert_detected(PlantedFault::StockNeverExpires, "never overspent", &plan);
}

/// The user sends a request every seven seconds, to any node of a region that is far from the leader.
#[test]
fn a_returning_user_waits_for_no_other_region() {
    let limits = [
        (Kind::Lifetime, 50),
        (Kind::EveryMinute, 30),
        (Kind::EverySecond, 5),
        (Kind::Rolling(1_000), 5),
        (Kind::Rolling(60_000), 30),
    ];
    for (kind, limit) in limits {
        for nodes in 1..=3 {
            let traffic =
                Traffic { regions: vec![1], interval_us: 7_000_000, is_random: false, duration_ms: 200 };
            let plan = Plan { nodes: [nodes; 3], traffic, ..Plan::healthy(kind, limit) };
            let outcome = run(&plan, Version::Current).expect("no property is violated");

            let longest_ms = outcome.admitted[1..].iter().map(|admission| admission.wait_ms).max();
            assert!(longest_ms < Some(plan.latency_ms), "{kind:?}, {nodes} nodes: {outcome:?}");
            assert_eq!(outcome.refused, []);
        }
    }
}
