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
    /// The start (inclusive) and end (exclusive), in hours since the Unix epoch.
    pub(crate) hours: (u32, u32),
    pub(crate) segments: BTreeSet<Digest>,
}

/// The segments that lie within the time range of one month's rollup.
#[derive(Default)]
struct Month {
    rows: u64,
    segments: BTreeSet<Digest>,
}

/// The rollups that should exist for `segments`: one per large month. For an unfinished month, it covers only complete
/// weeks.
pub(crate) fn expected(segments: &[Segment]) -> Vec<Rollup> {
    let newest_hour = segments.iter().map(|segment| segment.end_hour).max().unwrap_or(0);
    let mut months: BTreeMap<(u32, u32), Month> = BTreeMap::new();
    for segment in segments {
        let (first, end) = covered_hours(segment.first_hour, newest_hour);
        if first <= segment.first_hour && segment.end_hour <= end {
            let month = months.entry((first, end)).or_default();
            month.rows += segment.rows;
            month.segments.insert(segment.digest);
        }
    }

    let large = months.into_iter().filter(|(_, month)| month.rows >= PART_ROWS as u64);
    large.map(|(hours, Month { segments, .. })| Rollup { name: name(&segments), hours, segments }).collect()
}

/// The time range of the rollup for the UTC month that contains `hour`. `newest_hour` is where the newest segment ends.
fn covered_hours(hour: u32, newest_hour: u32) -> (u32, u32) {
    let (month_start, month_end) = Period::Month.bounds(hour, &TimeZone::UTC);
    let first = month_start.saturating_add(MAX_HOURS_BEHIND);
    let end = month_end.saturating_sub(MAX_HOURS_AHEAD);
    let is_finished = end < newest_hour;
    if is_finished {
        return (first, end);
    }
    let complete_weeks = newest_hour.saturating_sub(first.saturating_add(1)) / WEEK_HOURS;
    (first, first + complete_weeks * WEEK_HOURS)
}

fn name(segments: &BTreeSet<Digest>) -> Digest {
    digest(&segments.iter().flat_map(|segment| segment.0).collect::<Vec<_>>())
}
