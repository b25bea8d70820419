//! The simulator in CI: many seeds hold every promise, seeds that once failed go on holding them, and each guard that is
//! taken away is missed soon.

use tollgate_jepsen::sim::campaign::{Campaign, story};
use tollgate_jepsen::sim::world::Figures;
use tollgate_ratelimit::fault::{ALL, Fault};

/// So long is each run.
const EVENTS: u64 = 10_000;
const THREADS: u64 = 2;

#[test]
fn five_hundred_seeds_keep_every_promise() {
    let found = Campaign { seeds: 0..500, events: EVENTS, fault: None, threads: THREADS }.run(1);
    if let Some(first) = found.failed.first() {
        panic!("seed {}: {}\n{}", first.seed, first.violated, story(first.seed, EVENTS, None));
    }
    assert_eq!(found.seeds, 500);
    let Figures { admitted, refused, waited, deaths, leaders, grown, cut, .. } = found.figures;
    let was_tried = [admitted, refused, waited, deaths, leaders, grown, cut];
    assert!(was_tried.iter().all(|count| *count > 500), "hardly anything was tried: {:?}", found.figures);
}

#[test]
fn seeds_that_failed_once_hold() {
    #[rustfmt::skip]
    let seeds = [
        (  7, "the journal named what was spent by its bucket, behind the lease that had come meanwhile"),
        ( 54, "the same, told under both names by a restart"),
        (817, "a node left that had asked for another session in place of a lost one"),
    ];
    for (seed, why) in seeds {
        let found = Campaign { seeds: seed..seed + 1, events: EVENTS, fault: None, threads: 1 }.run(1);
        assert!(found.failed.is_empty(), "{why}: {:?}", found.failed);
    }
}

/// Each guard, and within how many seeds its absence must be noticed.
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
fn every_planted_fault_is_noticed() {
    if !crate::has_planted_faults("sim") {
        return;
    }
    for fault in ALL {
        let (_, most) = NOTICED_WITHIN.iter().find(|(one, _)| *one == fault).expect("each fault has its row");
        let found = Campaign { seeds: 0..*most, events: EVENTS, fault: Some(fault), threads: THREADS }.run(1);
        assert!(!found.failed.is_empty(), "{fault:?} was not noticed within {most} seeds");
    }
}
