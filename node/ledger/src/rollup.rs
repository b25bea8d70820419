//! Rollups sum a month's segments over time, so that a query by caller reads one row per user and month instead of one
//! per hour. Each node builds its own, and query results are the same without them. Segments near a month boundary are
//! excluded, so that a rollup lies within the month in every time zone.

use std::collections::{BTreeMap, BTreeSet};

use jiff::tz::TimeZone;
use tollgate_cluster::state::archive::{Digest, Segment};

use crate::query::Period;
use crate::verify::digest;

/// The maximum number of hours that a time zone is behind UTC.
const MAX_HOURS_BEHIND: u32 = 12;
/// The maximum number of hours that a time zone is ahead of UTC.
const MAX_HOURS_AHEAD: u32 = 14;
/// The number of rows summed at a time (smaller in tests). A month with fewer rows needs no rollup.
pub(crate) const PART_ROWS: usize = if cfg!(test) { 5_000 } else { 500_000 };
const WEEK_HOURS: u32 = 7 * 24;

/// The time range and the segments that one rollup file covers.
pub(crate) struct Rollup {
    /// The digest of the segments' digests.
    pub(crate) name: Digest,
    pub(crate) hours: (u32, u32),
    pub(crate) segments: BTreeSet<Digest>,
}

/// The rollups that should exist for `segments`: one per large month. For an unfinished month, it covers only complete
/// weeks.
pub(crate) fn expected(segments: &[Segment]) -> Vec<Rollup> {
    let newest = segments.iter().map(|segment| segment.end_hour).max().unwrap_or(0);
    let mut months: BTreeMap<(u32, u32), (u64, BTreeSet<Digest>)> = BTreeMap::new();
    for segment in segments {
        let (first, end) = Period::Month.bounds(segment.first_hour, &TimeZone::UTC);
        let first = first.saturating_add(MAX_HOURS_BEHIND);
        let end = end.saturating_sub(MAX_HOURS_AHEAD);
        let end = if end < newest {
            end
        } else {
            let complete_weeks = newest.saturating_sub(first.saturating_add(1)) / WEEK_HOURS;
            first + complete_weeks * WEEK_HOURS
        };
        if first <= segment.first_hour && segment.end_hour <= end {
            let (rows, digests) = months.entry((first, end)).or_default();
            *rows += segment.rows;
            digests.insert(segment.digest);
        }
    }

    let large = months.into_iter().filter(|(_, (rows, _))| *rows >= PART_ROWS as u64);
    let name = |segments: &BTreeSet<Digest>| {
        digest(&segments.iter().flat_map(|segment| segment.0).collect::<Vec<_>>())
    };
    large.map(|(hours, (_, segments))| Rollup { name: name(&segments), hours, segments }).collect()
}
