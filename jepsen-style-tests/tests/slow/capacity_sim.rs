//! The goals for provider capacity, for each vendor's rule and under faults.

use tollgate_jepsen::capacity_sim::paired::{self, Pair};
use tollgate_jepsen::capacity_sim::table::with_two_backlogs;
use tollgate_jepsen::capacity_sim::{Limits, Outage, Scenario, Team};
use tollgate_mock_provider::rate_limit::{RateLimit, Vendor};

const VENDORS: [Vendor; 5] =
    [Vendor::OpenAi, Vendor::Azure, Vendor::Anthropic, Vendor::Bedrock, Vendor::Gemini];

#[track_caller]
fn assert_goals(scenario: &Scenario) {
    let outcome = scenario.run();
    let share = with_two_backlogs(scenario).run().share(0);
    let Scenario { seed, provider, limits, outage, .. } = scenario;
    let team = &outcome.teams[1];
    let used = outcome.used;
    let throttled = outcome.throttled;
    let refused = team.refused;
    let wait_ms = team.p95_wait_ms();
    assert!(
        refused == 0 && wait_ms < 200 && used >= 0.95 && throttled < 0.01 && (0.725..=0.775).contains(&share),
        "seed {seed}, {provider:?}, {limits:?}, {outage:?}: {refused} refused, {wait_ms} ms, {used} used, \
         {throttled} throttled, share {share}"
    );
}

#[test]
fn without_a_capacity_a_batch_job_takes_the_limit() {
    let base = Scenario::batch_and_interactive(Vendor::OpenAi, 1);
    let outcome = Scenario { limits: Limits::None, ..base }.run();
    assert!(outcome.teams[1].refused > outcome.teams[1].served() as u64 / 4 && outcome.throttled > 0.3);
}

#[test]
fn declared_limits_are_shared_for_each_vendor() {
    for (vendor, seed) in VENDORS.into_iter().zip(1..) {
        assert_goals(&Scenario::batch_and_interactive(vendor, seed));
    }
}

#[test]
fn limits_are_learned_from_headers() {
    for vendor in [Vendor::OpenAi, Vendor::Azure, Vendor::Anthropic] {
        assert_goals(&Scenario { limits: Limits::Learned, ..Scenario::batch_and_interactive(vendor, 6) });
    }
}

#[test]
fn regions_and_a_lost_leader_change_nothing() {
    for outage in [None, Some(Outage::LostLeader(0))] {
        assert_goals(&Scenario {
            round_trip_ms: 150,
            outage,
            ..Scenario::batch_and_interactive(Vendor::OpenAi, 7)
        });
    }
}

#[test]
fn each_side_of_a_partition_leaves_the_other_its_share() {
    for (vendor, node) in
        [(Vendor::OpenAi, 1), (Vendor::Bedrock, 2), (Vendor::Gemini, 1), (Vendor::Gemini, 2)]
    {
        let outage = Some(Outage::Partition(node));
        assert_goals(&Scenario { round_trip_ms: 150, outage, ..Scenario::batch_and_interactive(vendor, 9) });
    }
}

#[test]
fn the_share_of_a_dead_node_follows_its_clients() {
    let base = Scenario::batch_and_interactive(Vendor::Azure, 10);
    assert_goals(&Scenario { outage: Some(Outage::LostLeader(2)), ..base });
}

#[test]
fn a_seed_gives_the_same_result_again() {
    let scenario = Scenario {
        outage: Some(Outage::Partition(2)),
        ..Scenario::batch_and_interactive(Vendor::Bedrock, 8)
    };
    assert_eq!(format!("{:?}", scenario.run()), format!("{:?}", scenario.run()));
}

#[test]
fn a_capacity_delivers_as_many_responses_as_none() {
    for seed in 0..12 {
        let scenario = paired::with_equal_sizes(&paired::draw(seed));
        let pair = Pair::run(&scenario);
        assert!(pair.is_harmless(), "{pair:?} in {scenario:?}");
    }
}

#[test]
fn with_mixed_sizes_a_capacity_delivers_as_many_responses() {
    // With seed 115, the limit on requests is reached first, and only 429s show it.
    // With seeds 44, 68 and 104, the provider alone accepts mostly small requests, so the queue must prefer them too.
    for seed in (12..24).chain([44, 68, 104, 115]) {
        let scenario = paired::draw(seed);
        let pair = Pair::run(&scenario);
        assert!(pair.is_harmless(), "{pair:?} in {scenario:?}");
    }
}

#[test]
fn a_low_limit_that_is_enforced_each_second_is_used_by_three_nodes() {
    for vendor in [Vendor::OpenAi, Vendor::Anthropic] {
        for requests in [60, 120, 180] {
            let provider =
                RateLimit { burst_ms: 1_000, ..RateLimit::new(vendor, [Some(requests), None, None]) };
            let teams = vec![Team { nodes: vec![0, 1, 2], ..Team::batch(0) }, Team::interactive()];
            let scenario = Scenario { provider, teams, ..Scenario::batch_and_interactive(vendor, 1) };
            let pair = Pair::run(&scenario);
            assert!(pair.is_harmless(), "{pair:?} in {scenario:?}");
        }
    }
}
