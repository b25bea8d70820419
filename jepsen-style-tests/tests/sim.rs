//! Runs the quota simulator in CI. Many seeds and the regression seeds must satisfy every property, and each planted
//! fault must be detected within a few seeds.

use tollgate_jepsen::sim::campaign::{Campaign, minimised_trace};
use tollgate_jepsen::sim::world::RunStats;
use tollgate_ratelimit::fault::{ALL, PlantedFault};

/// The number of events per run.
const EVENTS: u64 = 10_000;
const THREADS: u64 = 2;

#[test]
fn five_hundred_seeds_satisfy_every_property() {
    let result = Campaign { seeds: 0..500, events: EVENTS, fault: None, threads: THREADS }.run(1);
    if let Some(first) = result.failed.first() {
        panic!("seed {}: {}\n{}", first.seed, first.violation, minimised_trace(first.seed, EVENTS, None));
    }
    assert_eq!(result.seeds, 500);
    let RunStats { admitted, refused, waited, deaths, leaders, extensions, truncated, .. } = result.stats;
    let counts = [admitted, refused, waited, deaths, leaders, extensions, truncated];
    assert!(counts.iter().all(|count| *count > 500), "too few events: {:?}", result.stats);
}

#[test]
fn regression_seeds_pass() {
    #[rustfmt::skip]
    let seeds = [
        (  7, "the journal recorded spend by bucket although a lease had arrived in the meantime"),
        ( 54, "a restart reported such spend both by bucket and by lease"),
        (817, "a node left after it had requested a session to replace a lost one"),
    ];
    for (seed, bug) in seeds {
        let result = Campaign { seeds: seed..seed + 1, events: EVENTS, fault: None, threads: 1 }.run(1);
        assert!(result.failed.is_empty(), "{bug}: {:?}", result.failed);
    }
}

/// Each planted fault, and the number of seeds within which it must be detected.
#[rustfmt::skip]
const DETECTED_WITHIN: [(PlantedFault, u64); ALL.len()] = [
    (PlantedFault::SequenceUnchecked,     5),
    (PlantedFault::ReturnedTwice,         5),
    (PlantedFault::ReclaimedByTimeout,   10),
    (PlantedFault::JournalForgotten,     10),
    (PlantedFault::WindowOffByOne,        5),
    (PlantedFault::GrantUncounted,        2),
    (PlantedFault::ReturnStillSpendable,  2),
    (PlantedFault::ForfeitFreed,         40),
    (PlantedFault::TimeRunsBack,         15),
    (PlantedFault::OverrunForgotten,     10),
    (PlantedFault::RowsSentTwice,         5),
    (PlantedFault::RaiseGivesAll,         5),
    (PlantedFault::GrowthUntaken,        10),
    (PlantedFault::GrowthForgotten,      15),
    (PlantedFault::EndedTooLate,         10),
    (PlantedFault::LimitByHearsay,        5),
];

#[test]
fn every_planted_fault_is_detected() {
    if !crate::has_planted_faults() {
        return;
    }
    for fault in ALL {
        let (_, max_seeds) =
            DETECTED_WITHIN.iter().find(|(listed, _)| *listed == fault).expect("each fault has its row");
        let result =
            Campaign { seeds: 0..*max_seeds, events: EVENTS, fault: Some(fault), threads: THREADS }.run(1);
        assert!(!result.failed.is_empty(), "{fault:?} was not detected within {max_seeds} seeds");
    }
}
