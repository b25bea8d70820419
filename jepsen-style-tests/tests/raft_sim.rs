//! Runs the Raft simulator in CI. The real Raft, log, state machine and snapshots must satisfy every property over many
//! seeds, and each planted fault must be detected within a few seeds.

use tollgate_jepsen::raft_sim::campaign::Campaign;
use tollgate_jepsen::raft_sim::{ALL, Planted, distance, run};

const SEEDS: u64 = 300;
const THREADS: u64 = 2;

#[test]
fn three_hundred_seeds_satisfy_every_property() {
    let campaign = Campaign { seeds: 0..SEEDS, planted: None, threads: THREADS };
    let found = campaign.run(1);
    if let Some(first) = found.failed.first() {
        panic!("{}", campaign.replay(first));
    }
    assert_eq!(found.seeds, SEEDS);
    let figures = found.figures;
    let often =
        [figures.requests, figures.edits, figures.reads, figures.unknown, figures.crashes, figures.cuts];
    assert!(often.iter().all(|count| *count > 2 * SEEDS), "too few events: {figures:?}");
    let seldom = [figures.installed, figures.replaced];
    assert!(seldom.iter().all(|count| *count > SEEDS / 4), "too few events: {figures:?}");
}

#[test]
fn runs_are_deterministic() {
    for seed in [3, 4] {
        let [one, other] = [(); 2].map(|()| run(seed, None));
        assert_eq!((one.entries, one.figures), (other.entries, other.figures), "seed {seed}");
    }
    assert_ne!(run(3, None).entries, run(4, None).entries);
}

#[test]
fn an_idle_high_latency_cluster_keeps_its_leader_for_an_hour() {
    assert_eq!(distance::run(1, 3, 150, 3_600_000).expect("a leader").needless, 0);
}

#[test]
fn a_lost_leader_is_replaced_within_ten_round_trips_and_two_seconds() {
    for one_way_ms in [0, 40, 100, 150, 200] {
        let mut times = Vec::new();
        for (seed, voters) in (0..30).zip([3, 5].into_iter().cycle()) {
            let seen = distance::run(seed, voters, one_way_ms, 5_000).expect("a leader");
            let is_soon = seen.replaced_ms <= 2_000 + 20 * one_way_ms;
            assert!(seen.needless == 0 && is_soon, "seed {seed}, {one_way_ms} ms: {seen:?}");
            times.push(seen.replaced_ms);
        }
        times.sort_unstable();
        println!("{one_way_ms} ms one way: median {} ms, max {} ms", times[15], times[29]);
    }
}

/// Each planted fault, and the number of seeds within which it must be detected.
#[rustfmt::skip]
const NOTICED_WITHIN: [(Planted, u64); ALL.len()] = [
    (Planted::AcknowledgeBeforeDurable, 20),
    (Planted::SnapshotUnsynced,         10),
    (Planted::NoDeduplication,           3),
    (Planted::IdUsedAgain,              40),
];

#[test]
fn every_planted_fault_is_detected() {
    if !crate::has_planted_faults("raft_sim") {
        return;
    }
    for (planted, most) in NOTICED_WITHIN {
        let found = Campaign { seeds: 0..most, planted: Some(planted), threads: THREADS }.run(1);
        assert!(!found.failed.is_empty(), "{planted:?} was not detected within {most} seeds");
    }
}
