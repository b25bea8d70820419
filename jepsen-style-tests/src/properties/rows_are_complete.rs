//! A property of the quota simulator: every request sent to a provider appears exactly once in the global quota state's
//! usage rows, which sum requests and tokens by consumer, model, backend and hour. It appears with its cost, or with
//! its maximum cost if the outcome is unknown.
//!
//! Each operator correction is recorded separately, also exactly once.

use std::collections::BTreeMap;

use tollgate_ratelimit::quota_state::rows::{Change, Cursor, GroupBy, Query};
use tollgate_ratelimit::{Row, RowKey};

use super::Violation;
use crate::world::World;
use crate::world::cost::{row_key, saved_tokens};
use crate::world::sent::ExpectedRecord;

const PROPERTY: &str = "rows are complete";

/// The sums of the usage rows with one key, over all hours. To merge the hours, this file sets each key's hour to 0. A
/// request is unknown if its node died before it learned the cost.
#[derive(Clone, Copy, Debug, Default)]
struct Sums {
    known_requests: i64,
    known_tokens: i64,
    unknown_requests: i64,
    unknown_tokens: i64,
    saved_tokens: i64,
}

/// What the quota state has recorded for one key, and the range that it should be in.
#[derive(Debug, Default)]
struct Comparison {
    recorded: Sums,
    min: Sums,
    max: Sums,
}

/// Checks that the global quota state's rows count as many requests as all quota states together have accepted from
/// nodes, plus one for each settled job. This holds even while nodes run.
pub(super) fn check_accepted(world: &World) -> Result<(), Violation> {
    let rows = world.global().rows().entries(&mut Cursor::default(), usize::MAX);
    let recorded: u64 = rows.iter().map(|entry| entry.row.requests).sum();
    let accepted = world.truth.reported_requests + world.truth.jobs_settled(world.global());
    let all_can_report = world.logs.keys().all(|id| world.leader_time(*id).is_some());
    // A regional group without a leader cannot report its rows, so fewer may be recorded in that case.
    if recorded > accepted || (recorded < accepted && all_can_report) {
        return Err(Violation::new(PROPERTY, format!("{recorded} of {accepted} requests are recorded")));
    }
    Ok(())
}

/// Compares the rows with the requests that were sent, and then with the operators' corrections. This holds once all
/// nodes have stopped.
pub(super) fn check_sent(world: &World) -> Result<(), Violation> {
    let mut by_key: BTreeMap<RowKey, Comparison> = BTreeMap::new();
    for (key, row) in world.global().rows().rows() {
        by_key.entry(RowKey { hour: 0, ..key }).or_default().recorded.add(Sums::of(row));
    }
    for request in &world.truth.requests {
        let sums = match request.expected {
            ExpectedRecord::Cost(tokens) => Sums {
                known_requests: 1,
                known_tokens: tokens.cast_signed(),
                saved_tokens: saved_tokens(tokens).cast_signed(),
                ..Sums::default()
            },
            ExpectedRecord::Unknown(tokens) => {
                Sums { unknown_requests: 1, unknown_tokens: tokens.cast_signed(), ..Sums::default() }
            }
            ExpectedRecord::Open | ExpectedRecord::Nothing => continue,
        };
        let comparison = by_key.entry(row_key(request.user)).or_default();
        comparison.max.add(sums);
        // The requests of a forgotten session may be missing, because no quota state accepts its batches any more.
        if !world.truth.forgotten.contains(&request.session) {
            comparison.min.add(sums);
        }
    }
    // These rows can no longer reach the global quota state, so their requests are taken out of both bounds.
    for (key, row) in &world.truth.unreported_rows {
        let comparison = by_key.entry(RowKey { hour: 0, ..key.clone() }).or_default();
        comparison.min.subtract(Sums::of(row));
        comparison.max.subtract(Sums::of(row));
    }

    for (key, Comparison { recorded, min, max }) in by_key {
        if !(min.is_at_most(recorded) && recorded.is_at_most(max)) {
            return Err(Violation::new(
                PROPERTY,
                format!("{key:?}: {recorded:?}, expected {min:?} to {max:?}"),
            ));
        }
    }
    check_corrections(world)
}

/// Checks that the corrections in the rows are exactly those that operators made.
fn check_corrections(world: &World) -> Result<(), Violation> {
    let group_by = vec![GroupBy::Consumer, GroupBy::Model, GroupBy::Backend];
    let mut recorded: BTreeMap<RowKey, Change> = BTreeMap::new();
    for line in world.global().rows().query(&Query { group_by, ..Query::default() }) {
        if let (Some(consumer), Some(model), Some(backend)) = (line.consumer, line.model, line.backend)
            && line.change != Change::default()
        {
            recorded.insert(RowKey { consumer, model, backend, hour: 0 }, line.change);
        }
    }

    let expected = world.truth.corrections.iter().filter(|(_, change)| **change != Change::default());
    if recorded.iter().eq(expected) {
        return Ok(());
    }
    let detail = format!("the rows have corrections {recorded:?}, expected {:?}", world.truth.corrections);
    Err(Violation::new(PROPERTY, detail))
}

impl Sums {
    const fn of(row: &Row) -> Self {
        Self {
            known_requests: (row.requests - row.unknown_requests).cast_signed(),
            known_tokens: (row.usage.total - row.unknown_usage.total).cast_signed(),
            unknown_requests: row.unknown_requests.cast_signed(),
            unknown_tokens: row.unknown_usage.total.cast_signed(),
            saved_tokens: row.saved.tokens.cast_signed(),
        }
    }

    const fn add(&mut self, other: Self) {
        self.known_requests += other.known_requests;
        self.known_tokens += other.known_tokens;
        self.unknown_requests += other.unknown_requests;
        self.unknown_tokens += other.unknown_tokens;
        self.saved_tokens += other.saved_tokens;
    }

    const fn subtract(&mut self, other: Self) {
        self.known_requests -= other.known_requests;
        self.known_tokens -= other.known_tokens;
        self.unknown_requests -= other.unknown_requests;
        self.unknown_tokens -= other.unknown_tokens;
        self.saved_tokens -= other.saved_tokens;
    }

    /// Whether each of the sums is at most that of `other`.
    const fn is_at_most(self, other: Self) -> bool {
        self.known_requests <= other.known_requests
            && self.known_tokens <= other.known_tokens
            && self.unknown_requests <= other.unknown_requests
            && self.unknown_tokens <= other.unknown_tokens
            && self.saved_tokens <= other.saved_tokens
    }
}
