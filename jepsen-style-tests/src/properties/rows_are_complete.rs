//! Every request sent to a provider appears in the quota state's rows exactly once: with its cost, or with its maximum cost
//! if the outcome is unknown. Each operator correction is recorded separately, also exactly once.

use std::collections::BTreeMap;

use tollgate_ratelimit::quota_state::rows::{Change, GroupBy, Query};
use tollgate_ratelimit::{Row, RowKey};

use super::Violation;
use crate::sim::ground_truth::ExpectedRecord;
use crate::sim::world::World;

/// Four sums of a row: requests and tokens with a known outcome, then requests and tokens with an unknown outcome.
type Sums = [i64; 4];

pub(super) fn check(world: &World) -> Result<(), Violation> {
    let mut recorded: BTreeMap<RowKey, Sums> = BTreeMap::new();
    for (key, row) in world.cluster.quota_state.rows().rows() {
        add(recorded.entry(RowKey { hour: 0, ..key }).or_default(), sums(row));
    }
    let mut min = BTreeMap::new();
    let mut max = BTreeMap::new();
    for request in &world.truth.requests {
        let sums: Sums = match request.expected {
            ExpectedRecord::Cost(tokens) => [1, signed(tokens), 0, 0],
            ExpectedRecord::Unknown(tokens) => [0, 0, 1, signed(tokens)],
            ExpectedRecord::Open | ExpectedRecord::Nothing => continue,
        };
        add(max.entry(request.key.clone()).or_default(), sums);
        if !world.truth.forgotten.contains(&request.session) {
            add(min.entry(request.key.clone()).or_default(), sums);
        }
    }
    for (key, row) in &world.truth.unreported_rows {
        let key = RowKey { hour: 0, ..key.clone() };
        for bound in [&mut min, &mut max] {
            add(bound.entry(key.clone()).or_default(), sums(row).map(|sum| -sum));
        }
    }
    let zero = Sums::default();
    for key in recorded.keys().chain(max.keys()) {
        let of = |from: &BTreeMap<RowKey, Sums>| from.get(key).copied().unwrap_or(zero);
        let recorded = of(&recorded);
        let min = of(&min);
        let max = of(&max);
        if (0..4).any(|index| recorded[index] < min[index] || recorded[index] > max[index]) {
            let detail = format!("{key:?}: {recorded:?}, expected {min:?} to {max:?}");
            return Err(Violation::new("rows are complete", detail));
        }
    }
    check_corrections(world)
}

fn check_corrections(world: &World) -> Result<(), Violation> {
    let group_by = vec![GroupBy::Consumer, GroupBy::Model, GroupBy::Backend];
    let lines = world.cluster.quota_state.rows().query(&Query { group_by, ..Query::default() });
    let named = lines.into_iter().filter_map(|line| {
        let key = RowKey { consumer: line.consumer?, model: line.model?, backend: line.backend?, hour: 0 };
        (line.change != Change::default()).then_some((key, line.change))
    });
    let recorded: BTreeMap<RowKey, Change> = named.collect();
    let expected = world.truth.corrections.iter().filter(|(_, change)| **change != Change::default());
    if recorded.iter().eq(expected) {
        return Ok(());
    }
    let detail = format!("the ledger has corrections {recorded:?}, expected {:?}", world.truth.corrections);
    Err(Violation::new("rows are complete", detail))
}

fn add(sums: &mut Sums, more: Sums) {
    sums.iter_mut().zip(more).for_each(|(sum, more)| *sum += more);
}

fn sums(row: &Row) -> Sums {
    let Row { requests, usage, unknown_requests, unknown_usage, .. } = row;
    [requests - unknown_requests, usage.total - unknown_usage.total, *unknown_requests, unknown_usage.total]
        .map(signed)
}

fn signed(sum: u64) -> i64 {
    i64::try_from(sum).expect("a run's token count fits in i64")
}
