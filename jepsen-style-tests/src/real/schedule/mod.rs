//! Builds the fault schedule from the seed alone. A timeline has one fault at a time, each followed by a quiet period;
//! several timelines produce overlapping faults. The final quiet period is long enough for every node to recover.

mod fault;
mod firewall;

pub use fault::{DataFile, FaultKind, FaultTarget, InjectedFault, KINDS, LinkQuality, PartitionKind};
pub use firewall::{Blocked, Direction, Firewall, Protocols};

use crate::world::rng::Rng;

/// The time before the first fault.
const FIRST_FAULT_MS: u64 = 4_000;
/// The range of fault durations.
const MIN_FAULT_MS: u64 = 2_000;
const MAX_FAULT_MS: u64 = 12_000;
/// The range of the quiet period after each fault.
const MIN_QUIET_MS: u64 = 1_000;
const MAX_QUIET_MS: u64 = 8_000;
/// In runs of at least `LONG_RUN_S`, one fault in six has a duration in this range, which is longer than a lease is
/// valid.
const MIN_LONG_FAULT_MS: u64 = 32_000;
const MAX_LONG_FAULT_MS: u64 = 50_000;
const LONG_RUN_S: u64 = 120;
/// A firewall rule lasts one of these times. The first outlasts the recovery that is allowed, and the second also the
/// deadline of a key that is revoked early in it.
const FIREWALL_MS: [u64; 2] = [21_000, 45_000];
/// The quiet period after the last fault.
pub const FINAL_QUIET_MS: u64 = 25_000;

/// A scheduled fault. Times are in milliseconds since the start of the run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScheduledFault {
    /// When the fault starts.
    pub from_ms: u64,
    /// When the fault is repaired.
    pub until_ms: u64,
    /// The fault to inject.
    pub fault: InjectedFault,
}

/// The parameters of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The same seed produces the same schedule.
    pub seed: u64,
    /// The number of nodes.
    pub nodes: usize,
    /// The one-way latency between regions, or 0 for a single region.
    pub distance_ms: u64,
    /// The duration of the load.
    pub seconds: u64,
    /// The enabled fault kinds.
    pub kinds: Vec<FaultKind>,
    /// The maximum number of simultaneous faults, which is the number of timelines.
    pub max_concurrent: u64,
}

/// The faults of a run, sorted by start time. A timeline uses every kind of fault before it repeats a kind, so a long
/// run includes all kinds.
pub fn schedule(plan: &Plan) -> Vec<ScheduledFault> {
    let mut faults: Vec<ScheduledFault> =
        (0..plan.max_concurrent).flat_map(|index| timeline(plan, index)).collect();
    faults.sort_by_key(|scheduled| scheduled.from_ms);
    size_upgrades(plan, &mut faults);
    faults
}

/// Sets how many nodes run the new version after each upgrade fault.
///
/// In a run with other kinds of fault, each upgrade adds one node, so that those faults hit mixed versions. In a run of
/// only upgrades, the nodes are spread over them, so that all are upgraded and the data format changes under load. For
/// example, two upgrades of nine nodes reach five nodes, and then all nine.
fn size_upgrades(plan: &Plan, faults: &mut [ScheduledFault]) {
    let total = faults.len();
    let has_only_upgrades = plan.kinds == [FaultKind::Upgrade];
    let upgrades = faults.iter_mut().filter(|scheduled| matches!(scheduled.fault, InjectedFault::Upgrade(_)));
    for (number, scheduled) in (1_usize..).zip(upgrades) {
        let nodes =
            if has_only_upgrades { (number * plan.nodes).div_ceil(total) } else { number.min(plan.nodes) };
        scheduled.fault = InjectedFault::Upgrade(nodes);
    }
}

/// Draws one sequence of faults that do not overlap. `index` is the number of the timeline.
fn timeline(plan: &Plan, index: u64) -> Vec<ScheduledFault> {
    let mut rng = Rng::new(plan.seed, index);
    let end_ms = (plan.seconds * 1_000).saturating_sub(FINAL_QUIET_MS);
    let mut faults = Vec::new();
    // The timelines start one after the other.
    let mut from_ms = FIRST_FAULT_MS + index * MIN_QUIET_MS;
    let mut unused_kinds = Vec::new();
    while !plan.kinds.is_empty() && from_ms + MIN_FAULT_MS <= end_ms {
        let is_long = plan.seconds >= LONG_RUN_S && rng.chance(1, 6);
        let duration_ms = if is_long {
            rng.between(MIN_LONG_FAULT_MS, MAX_LONG_FAULT_MS)
        } else {
            rng.between(MIN_FAULT_MS, MAX_FAULT_MS)
        };
        if unused_kinds.is_empty() {
            unused_kinds.clone_from(&plan.kinds);
        }
        let kind = unused_kinds.remove(rng.index(unused_kinds.len()));
        let duration_ms = if kind == FaultKind::Firewall { rng.pick(&FIREWALL_MS) } else { duration_ms };
        let until_ms = (from_ms + duration_ms).min(end_ms);
        faults.push(ScheduledFault { from_ms, until_ms, fault: fault::draw(&mut rng, plan, kind) });
        from_ms = until_ms + rng.between(MIN_QUIET_MS, MAX_QUIET_MS);
    }
    faults
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(seed: u64, seconds: u64, kinds: &[FaultKind]) -> Plan {
        Plan { seed, nodes: 5, distance_ms: 0, seconds, kinds: kinds.to_vec(), max_concurrent: 1 }
    }

    fn all() -> Vec<FaultKind> {
        KINDS.map(|(_, kind)| kind).to_vec()
    }

    #[test]
    fn the_seed_determines_the_schedule() {
        assert_eq!(schedule(&plan(7, 60, &all())), schedule(&plan(7, 60, &all())));
        assert_ne!(schedule(&plan(7, 60, &all())), schedule(&plan(8, 60, &all())));
    }

    #[test]
    fn faults_are_sequential_and_leave_time_to_recover() {
        for seed in 0..500 {
            let planned = schedule(&plan(seed, 150, &all()));
            assert!(!planned.is_empty(), "seed {seed}");
            assert!(planned.iter().all(|one| one.from_ms < one.until_ms), "seed {seed}");
            assert!(planned.windows(2).all(|two| two[0].until_ms < two[1].from_ms), "seed {seed}");
            assert!(planned.iter().all(|one| one.until_ms + FINAL_QUIET_MS <= 150_000), "seed {seed}");
        }
    }

    #[test]
    fn a_long_run_has_every_kind() {
        for seed in 0..50 {
            let planned = schedule(&plan(seed, 600, &all()));
            let has = |fits: fn(&InjectedFault) -> bool| planned.iter().any(|one| fits(&one.fault));
            assert!(has(|fault| *fault == InjectedFault::Upgrade(1)), "seed {seed}");
            assert!(has(|fault| matches!(fault, InjectedFault::Truncate(..))), "seed {seed}");
            assert!(
                has(|fault| matches!(fault, InjectedFault::DiskFull(_) | InjectedFault::DiskFailure(_))),
                "seed {seed}"
            );
        }
    }

    #[test]
    fn several_timelines_produce_overlapping_faults() {
        let two = Plan { max_concurrent: 2, ..plan(3, 300, &all()) };
        let planned = schedule(&two);
        assert!(planned.is_sorted_by_key(|one| one.from_ms));
        assert!(planned.windows(2).any(|two| two[1].from_ms < two[0].until_ms));
    }

    #[test]
    fn a_run_of_upgrades_reaches_every_node() {
        for (seed, seconds) in (0..100).zip([35, 60, 600].into_iter().cycle()) {
            let planned = schedule(&Plan { nodes: 9, ..plan(seed, seconds, &[FaultKind::Upgrade]) });
            assert_eq!(planned.last().map(|one| &one.fault), Some(&InjectedFault::Upgrade(9)), "seed {seed}");
        }
    }

    #[test]
    fn only_a_region_with_a_group_is_cut_off() {
        let regions = |nodes, distance_ms| {
            let planned = schedule(&Plan { nodes, distance_ms, ..plan(1, 3_600, &[FaultKind::Partition]) });
            let mut found = std::collections::BTreeSet::new();
            for one in planned {
                if let InjectedFault::Partition(PartitionKind::Region(region)) = one.fault {
                    found.insert(region);
                }
            }
            found.into_iter().collect::<Vec<_>>()
        };
        assert_eq!(regions(7, 40), [[0, 3, 6]]);
        assert_eq!([regions(9, 40).len(), regions(9, 0).len(), regions(5, 40).len()], [3, 0, 0]);
    }

    #[test]
    fn only_the_requested_kinds_are_scheduled() {
        let only = |kind| (0..200).flat_map(move |seed| schedule(&plan(seed, 60, &[kind])));
        assert!(only(FaultKind::Kill).all(|one| matches!(one.fault, InjectedFault::Kill(_))));
        assert!(only(FaultKind::Pause).all(|one| matches!(one.fault, InjectedFault::Pause(_))));
        assert!(
            only(FaultKind::Partition)
                .any(|one| matches!(&one.fault, InjectedFault::Partition(PartitionKind::Halves(half)) if half.len() == 2))
        );
        assert_eq!(schedule(&plan(1, 60, &[])), []);
    }
}
