//! Runs the region simulator with limits that are too small to divide, and traffic that is mostly in one region.

use std::ops::Range;

use tollgate_jepsen::region_sim::plan::{Kind, Plan, Traffic};
use tollgate_jepsen::region_sim::small_limits::compare_plan;
use tollgate_jepsen::region_sim::{Outcome, run};
use tollgate_jepsen::world::config::Version;
use tollgate_jepsen::world::fault::{Downtime, Fault, NodeFault, RegionFault};

const KINDS: [Kind; 2] = [Kind::EverySecond, Kind::Rolling(1_000)];
const FAULT_MS: u64 = 30_000;
const HEAL_MS: u64 = 98_000;

/// Random traffic at `percent` of the limit. Region 1, which has no leader, gets three quarters of it.
fn uneven(kind: Kind, nodes: usize, limit: u64, percent: u64) -> Plan {
    let regions = vec![0, 1, 1, 1, 1, 1, 1, 2];
    let interval_us = 100_000_000 / (percent * limit);
    let traffic = Traffic { regions, interval_us, is_random: true, duration_ms: 200 };
    Plan { nodes: [nodes; 3], latency_ms: 75, length_ms: 110_000, traffic, ..Plan::healthy(kind, limit) }
}

fn served_in(outcome: &Outcome, span: &Range<u64>) -> usize {
    outcome.admitted.iter().filter(|admission| span.contains(&admission.arrived_ms)).count()
}

#[test]
fn the_busiest_region_waits_for_no_other_and_the_limit_is_used() {
    for kind in KINDS {
        for nodes in 1..=3 {
            for (limit, percent) in [(3, 70), (5, 70), (5, 130), (9, 130), (2, 200), (9, 200)] {
                let plan = uneven(kind, nodes, limit, percent);
                let comparison = compare_plan(&plan);
                assert!(comparison.per_mille() >= 950, "{plan:?}: {comparison:?}");
                assert!(comparison.median_wait_ms < plan.latency_ms, "{plan:?}: {comparison:?}");
            }
        }
    }
}

#[test]
fn a_limit_without_a_home_is_still_used() {
    for kind in KINDS {
        for nodes in [1, 3] {
            for (limit, percent) in [(2, 70), (7, 130), (9, 200)] {
                let plan = Plan { has_homes: false, ..uneven(kind, nodes, limit, percent) };
                let comparison = compare_plan(&plan);
                assert!(comparison.per_mille() >= 950, "{plan:?}: {comparison:?}");
            }
        }
    }
}

/// A rolling limit returns when the home's lease has expired, and one per second with the windows that it had not
/// leased.
#[test]
fn after_a_fault_a_limit_with_a_home_serves_as_much_as_one_without() {
    let heal = |region| (HEAL_MS, Fault::Region(region, RegionFault::Heal));
    let partitions = (1..3).map(|region| Fault::Region(region, RegionFault::Partition));
    let kills = (3..6).map(|node| Fault::Node(node, NodeFault::Kill(Downtime::For(HEAL_MS - FAULT_MS))));
    for fault in partitions.chain(kills) {
        for (kind, recovery_ms) in [(Kind::EverySecond, 8_000), (Kind::Rolling(1_000), 36_000)] {
            let [with, without] = [true, false].map(|has_homes| {
                let plan = Plan {
                    has_homes,
                    faults: vec![(FAULT_MS, fault), heal(1), heal(2)],
                    ..uneven(kind, 3, 5, 90)
                };
                let outcome = run(&plan, Version::Current).expect("no property is violated");
                served_in(&outcome, &(FAULT_MS + recovery_ms..FAULT_MS + recovery_ms + 30_000))
            });
            assert!(100 * with >= 90 * without, "{kind:?} after {fault:?}: {with} instead of {without}");
        }
    }
}
