//! Runs the quota simulator in CI. Many seeds and the regression seeds must satisfy every property, and each planted
//! fault must be detected within a few seeds.

use tollgate_jepsen::sim::campaign::{Campaign, story};
use tollgate_jepsen::sim::world::Figures;
use tollgate_ratelimit::fault::{ALL, Fault};

/// The number of events per run.
const EVENTS: u64 = 10_000;
const THREADS: u64 = 2;

#[test]
fn five_hundred_seeds_satisfy_every_property() {
    let found = Campaign { seeds: 0..500, events: EVENTS, fault: None, threads: THREADS }.run(1);
    if let Some(first) = found.failed.first() {
        panic!("seed {}: {}\n{}", first.seed, first.violated, story(first.seed, EVENTS, None));
    }
    assert_eq!(found.seeds, 500);
    let Figures { admitted, refused, waited, deaths, leaders, grown, cut, .. } = found.figures;
    let was_tried = [admitted, refused, waited, deaths, leaders, grown, cut];
    assert!(was_tried.iter().all(|count| *count > 500), "too few events: {:?}", found.figures);
}

#[test]
fn regression_seeds_pass() {
    #[rustfmt::skip]
    let seeds = [
        (  7, "the journal recorded spend by bucket although a lease had arrived in the meantime"),
        ( 54, "a restart reported such spend both by bucket and by lease"),
        (817, "a node left after it had requested a session to replace a lost one"),
    ];
    for (seed, why) in seeds {
        let found = Campaign { seeds: seed..seed + 1, events: EVENTS, fault: None, threads: 1 }.run(1);
        assert!(found.failed.is_empty(), "{why}: {:?}", found.failed);
    }
}

/// Each planted fault, and the number of seeds within which it must be detected.
#[rustfmt::skip]
const NOTICED_WITHIN: [(Fault, u64); ALL.len()] = [
    (Fault::SequenceUnchecked,     5),
    (Fault::ReturnedTwice,         5),
    (Fault::ReclaimedByTimeout,   10),
    (Fault::JournalForgotten,     10),
    (Fault::WindowOffByOne,        5),
    (Fault::GrantUncounted,        2),
    (Fault::ReturnStillSpendable,  2),
    (Fault::ForfeitFreed,         40),
    (Fault::TimeRunsBack,         15),
    (Fault::OverrunForgotten,     10),
    (Fault::RowsSentTwice,         5),
    (Fault::RaiseGivesAll,         5),
    (Fault::GrowthUntaken,        10),
    (Fault::GrowthForgotten,      15),
    (Fault::EndedTooLate,         10),
    (Fault::LimitByHearsay,        5),
];

#[test]
fn every_planted_fault_is_detected() {
    if !crate::has_planted_faults("sim") {
        return;
    }
    for fault in ALL {
        let (_, most) = NOTICED_WITHIN.iter().find(|(one, _)| *one == fault).expect("each fault has its row");
        let found = Campaign { seeds: 0..*most, events: EVENTS, fault: Some(fault), threads: THREADS }.run(1);
        assert!(!found.failed.is_empty(), "{fault:?} was not detected within {most} seeds");
    }
}
