//! Runs the quota simulator in CI. Many seeds and the regression seeds must satisfy every property, and each planted
//! fault must be detected within a few seeds.

use std::ops::Range;

use tollgate_jepsen::sim::campaign::{Campaign, Churn, minimised_trace};
use tollgate_jepsen::sim::plan::{Cluster, Plan};
use tollgate_jepsen::sim::{Tracing, run};
use tollgate_jepsen::world::observation::RunStats;
use tollgate_ratelimit::fault::{ALL, PlantedFault};

/// The number of events per run.
const EVENTS: u64 = 10_000;
const THREADS: u64 = 2;
/// The seeds that run with regional groups, a Capacity and all kinds of faults.
const COMBINED_SEEDS: Range<u64> = 0..21;

#[test]
fn five_hundred_seeds_satisfy_every_property() {
    let campaign = Campaign {
        cluster: Cluster::OneRegion,
        churn: Churn::Off,
        seeds: 0..500,
        events: EVENTS,
        fault: None,
        threads: THREADS,
    };
    let result = campaign.run(1);
    if let Some(first) = result.failed.first() {
        panic!(
            "seed {}: {}\n{}",
            first.seed,
            first.violation,
            minimised_trace(&campaign.plan(first.seed), None)
        );
    }
    assert_eq!(result.seeds, 500);
    let RunStats { admitted, refused, waited, deaths, leaders, extensions, truncated, .. } = result.stats;
    let counts = [admitted, refused, waited, deaths, leaders, extensions, truncated];
    assert!(counts.iter().all(|count| *count > 500), "too few events: {:?}", result.stats);
}

#[test]
fn combined_faults_satisfy_every_property() {
    let mut runs_with_every_fault = 0;
    for seed in COMBINED_SEEDS {
        let report = run(&Plan::new(Cluster::Combined, seed, EVENTS), None, Tracing::Off);
        assert_eq!(report.violation, None, "sim --combined --seed {seed}");

        // Each of these counts a fault that met another fault or another feature.
        let stats = report.stats;
        let coincidences = [
            stats.admitted_in_partitions,
            stats.power_losses_in_groups,
            stats.replays_in_groups,
            stats.wrong_clocks_in_groups,
            stats.draws_from_groups,
            stats.deaths_with_queue,
        ];
        if stats.leaders > 0 && coincidences.iter().all(|count| *count > 0) {
            runs_with_every_fault += 1;
        }
    }
    assert!(runs_with_every_fault >= 3, "only {runs_with_every_fault} runs had every kind of fault");
}

#[test]
fn machines_that_come_and_go_satisfy_every_property() {
    for (cluster, seeds) in [(Cluster::OneRegion, 0..60), (Cluster::Combined, 0..6)] {
        let campaign =
            Campaign { cluster, churn: Churn::On, seeds, events: EVENTS, fault: None, threads: THREADS };
        let result = campaign.run(1);
        assert!(result.failed.is_empty(), "sim --churn, {cluster:?}: {:?}", result.failed);
        assert!(result.stats.write_offs > 0, "{cluster:?}: {:?}", result.stats);
        if cluster == Cluster::OneRegion {
            assert!(result.stats.returned_forfeits > 0, "{:?}", result.stats);
        }
    }
}

#[test]
fn regression_seeds_pass() {
    #[rustfmt::skip]
    let seeds = [
        (Cluster::OneRegion,   7, "the journal recorded spend by bucket although a lease had arrived in the meantime"),
        (Cluster::OneRegion,  54, "a restart reported such spend both by bucket and by lease"),
        (Cluster::OneRegion, 817, "a node left after it had requested a session to replace a lost one"),
        (Cluster::Combined,  101, "a batch's refund to a reopened bucket was lost"),
        (Cluster::Combined,  131, "the property expected the refills that a forfeited share never reported"),
        (Cluster::Combined,  213, "the property expected the refills that a forfeited share never reported"),
    ];
    for (cluster, seed, bug) in seeds {
        let result = Campaign {
            cluster,
            churn: Churn::Off,
            seeds: seed..seed + 1,
            events: EVENTS,
            fault: None,
            threads: 1,
        }
        .run(1);
        assert!(result.failed.is_empty(), "{bug}: {:?}", result.failed);
    }
}

/// Each planted fault, and the number of seeds within which it must be detected. `LeaseSizedByLimit` needs the huge
/// limits of `machine_sim`, and is tested there.
#[rustfmt::skip]
const DETECTED_WITHIN: [(PlantedFault, u64); ALL.len() - 1] = [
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
    for fault in ALL.into_iter().filter(|fault| *fault != PlantedFault::LeaseSizedByLimit) {
        let (_, max_seeds) =
            DETECTED_WITHIN.iter().find(|(listed, _)| *listed == fault).expect("each fault has its row");
        let result = Campaign {
            cluster: Cluster::OneRegion,
            churn: Churn::Off,
            seeds: 0..*max_seeds,
            events: EVENTS,
            fault: Some(fault),
            threads: THREADS,
        }
        .run(1);
        assert!(!result.failed.is_empty(), "{fault:?} was not detected within {max_seeds} seeds");
    }
}

#[test]
fn a_batch_that_overtakes_another_is_detected() {
    if !crate::has_planted_faults() {
        return;
    }
    let fault = Some(PlantedFault::GapIgnored);
    let violates =
        |seed| run(&Plan::new(Cluster::Combined, seed, EVENTS), fault, Tracing::Off).violation.is_some();
    assert!(COMBINED_SEEDS.into_iter().any(violates));
}
