//! Runs the Raft simulator in CI. The real Raft, log, state machine and snapshots must satisfy every property over many
//! seeds, and each planted fault must be detected within a few seeds.

use openraft::alias::AsyncRuntimeOf;
use tollgate_jepsen::raft_sim::campaign::Campaign;
use tollgate_jepsen::raft_sim::types::SimTypes;
use tollgate_jepsen::raft_sim::{ALL, RaftFault, distance, firewall, run};

const SEEDS: u64 = 300;
const THREADS: u64 = 2;

#[test]
fn three_hundred_seeds_satisfy_every_property() {
    let campaign = Campaign { seeds: 0..SEEDS, planted: None, threads: THREADS };
    let result = campaign.run(1);
    if let Some(first) = result.failed.first() {
        panic!("{}", campaign.describe_failure(first));
    }
    assert_eq!(result.seeds, SEEDS);
    let stats = result.stats;
    let frequent = [
        stats.requests,
        stats.edits,
        stats.reads,
        stats.unknown,
        stats.crashes,
        stats.partitions,
        stats.refreshes,
    ];
    assert!(frequent.iter().all(|count| *count > 2 * SEEDS), "too few events: {stats:?}");
    let rare = [stats.installed, stats.replaced, stats.expired, stats.absences];
    assert!(rare.iter().all(|count| *count > SEEDS / 4), "too few events: {stats:?}");
}

#[test]
fn the_runtime_passes_the_test_suite_of_openraft() {
    openraft_rt::testing::Suite::<AsyncRuntimeOf<SimTypes>>::test_all();
}

#[test]
fn runs_are_deterministic() {
    for seed in [3, 4] {
        let [one, other] = [(); 2].map(|()| run(seed, None));
        assert_eq!((one.checksum, one.stats), (other.checksum, other.stats), "seed {seed}");
    }
    assert_ne!(run(3, None).checksum, run(4, None).checksum);
}

#[test]
fn an_idle_high_latency_cluster_keeps_its_leader_for_an_hour() {
    assert_eq!(distance::run(1, 3, 150, 3_600_000).expect("a leader").spurious_elections, 0);
}

#[test]
fn a_lost_leader_is_replaced_within_ten_round_trips_and_two_seconds() {
    for one_way_ms in [0, 40, 100, 150, 200] {
        let mut times = Vec::new();
        for (seed, voters) in (0..30).zip([3, 5].into_iter().cycle()) {
            let failover = distance::run(seed, voters, one_way_ms, 5_000).expect("a leader");
            let is_fast = failover.duration_ms <= 2_000 + 20 * one_way_ms;
            assert!(
                failover.spurious_elections == 0 && is_fast,
                "seed {seed}, {one_way_ms} ms: {failover:?}"
            );
            times.push(failover.duration_ms);
        }
        times.sort_unstable();
        println!("{one_way_ms} ms one way: median {} ms, max {} ms", times[15], times[29]);
    }
}

#[test]
fn a_connected_majority_has_a_leader_behind_any_firewall() {
    let mut unchanged = 0;
    for seed in 0..SEEDS {
        let elections =
            firewall::run(seed, None).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
        unchanged += u64::from(elections == 0);
    }
    assert!((SEEDS / 5..SEEDS * 4 / 5).contains(&unchanged), "{unchanged} runs kept their leader");
}

/// Each planted fault, and the number of seeds within which it must be detected.
#[rustfmt::skip]
const DETECTED_WITHIN: [(RaftFault, u64); ALL.len()] = [
    (RaftFault::AcknowledgeBeforeDurable, 20),
    (RaftFault::SnapshotUnsynced,         10),
    (RaftFault::NoDeduplication,           3),
    (RaftFault::IdUsedAgain,              40),
];

#[test]
fn every_planted_fault_is_detected() {
    if !crate::has_planted_faults() {
        return;
    }
    for (planted, max_seeds) in DETECTED_WITHIN {
        let result = Campaign { seeds: 0..max_seeds, planted: Some(planted), threads: THREADS }.run(1);
        assert!(!result.failed.is_empty(), "{planted:?} was not detected within {max_seeds} seeds");
    }
}
