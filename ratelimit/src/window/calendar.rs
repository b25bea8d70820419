//! Computes calendar window boundaries in a time zone, including clock changes. Only the node that proposes a budget
//! calls this. The result goes into the command, so members with different time zone data still agree.
//!
//! A window begins at the first instant of its local hour, day, week, month or year. If the clock skips midnight, the
//! day begins at the end of the gap. An hourly window also begins at every clock change, so it is never longer than an
//! hour, and the hour that repeats in autumn is a separate window.
//!
//! A window with a custom start hour begins when the clock first shows that hour, or a later one if it is skipped.

use jiff::civil::{Date, Weekday};
use jiff::tz::{AmbiguousOffset, TimeZone, TimeZoneDatabase};
use jiff::{SignedDuration, ToSpan as _};

use super::fixed::{MAX_BOUNDARIES, Period};
use super::start::Start;
use crate::time::Timestamp;

const HOUR_S: i64 = 60 * 60;
const DAY_S: i64 = 24 * HOUR_S;

/// The time zone name is not known.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected an IANA time zone name, such as Europe/Berlin, not {zone:?}")]
pub struct UnknownZone {
    /// The name that was given.
    pub zone: String,
}

/// A time zone, and the point in each period at which windows begin.
struct Calendar {
    zone: TimeZone,
    start: Start,
}

/// Returns `count` window boundaries, starting with the last one at or before `from`. `zone` is a time zone name,
/// optionally with a custom start, as in `Europe/Berlin@4-15T9` for April 15 at 09:00.
///
/// The list is shorter if it would pass the year 9999 or `MAX_BOUNDARIES`. It is empty for seconds and minutes, whose
/// windows are computed directly.
pub fn upcoming(
    every: Period,
    zone: &str,
    from: Timestamp,
    count: usize,
) -> Result<Vec<Timestamp>, UnknownZone> {
    let unknown = || UnknownZone { zone: zone.to_owned() };
    let (name, start) = Start::split(zone).ok_or_else(unknown)?;
    let time_zone = TimeZoneDatabase::bundled().get(name).map_err(|_| unknown())?;
    // The database returns a placeholder instead of an error for the name `Etc/Unknown`.
    if time_zone.is_unknown() {
        return Err(unknown());
    }
    let calendar = Calendar { zone: time_zone, start };

    let count = count.min(MAX_BOUNDARIES);
    let mut found = Vec::with_capacity(count);
    // Start early enough to pass the last boundary before `from`.
    let mut next = instant(from).and_then(|from| from.checked_sub(look_back(every)?).ok());
    while let Some(at) = next
        && found.len() < count
    {
        next = next_boundary(every, &calendar, at);
        let Some(boundary) = next.map(timestamp) else { break };
        if boundary <= from {
            // Only the last boundary at or before `from` is kept.
            found.clear();
        }
        found.push(boundary);
    }
    Ok(found)
}

/// The first boundary after `at`. `None` at the end of the calendar, and for periods without boundaries.
fn next_boundary(every: Period, calendar: &Calendar, at: jiff::Timestamp) -> Option<jiff::Timestamp> {
    let Calendar { zone, start } = calendar;
    let step = match every {
        Period::Second | Period::Minute => return None,
        Period::Hour => return hour_after(zone, at),
        Period::Day => 1.day(),
        Period::Week => 7.days(),
        Period::Month => 1.month(),
        Period::Year => 1.year(),
    };

    // The first day of the period that contains `at`.
    let today = zone.to_datetime(at).date();
    let mut period_start = match every {
        Period::Week => {
            let days_since_monday = i64::from(today.weekday().since(Weekday::Monday));
            today.checked_sub(days_since_monday.days()).ok()?
        }
        Period::Month => today.first_of_month(),
        Period::Year => today.first_of_year(),
        Period::Second | Period::Minute | Period::Hour | Period::Day => today,
    };
    if *start != Start::default() {
        // The loop below begins with the following period. With a custom start, such as the 15th, the boundary of the
        // current period may still lie ahead, so go back by one.
        period_start = period_start.checked_sub(step).ok()?;
    }

    // Step forward until a boundary lies after `at`. That can take an extra step if the time zone skipped a date, or if
    // its clock was set back to the previous date.
    loop {
        period_start = period_start.checked_add(step).ok()?;
        let begins = first_moment(zone, start.date(every, period_start)?, start.hour)?;
        if begins > at {
            return Some(begins);
        }
    }
}

/// The instant at which `hour` begins on `date`: the first occurrence if it repeats, or the end of the gap if it is
/// skipped. For a skipped date, the same hour of the next date.
fn first_moment(zone: &TimeZone, date: Date, hour: i8) -> Option<jiff::Timestamp> {
    let found = zone.to_ambiguous_timestamp(date.at(hour, 0, 0, 0));
    let is_skipped = matches!(found.offset(), AmbiguousOffset::Gap { .. });
    if is_skipped && hour != 0 {
        // `earlier` gives an instant before the gap, so the next clock change is the end of the gap. If that is on
        // another date, the rest of this date was skipped, and the code below handles it.
        let gap_end = change_after(zone, found.earlier().ok()?)?;
        if zone.to_datetime(gap_end).date() == date {
            return Some(gap_end);
        }
    }
    // `compatible` picks the first occurrence of a repeated time, and moves a skipped time forward by the length of the
    // gap. A skipped midnight then lands on the end of the gap, because since 1970 every gap that contains a midnight
    // has started at midnight.
    found.compatible().ok()
}

/// The next full local hour or the next clock change, whichever comes first.
fn hour_after(zone: &TimeZone, at: jiff::Timestamp) -> Option<jiff::Timestamp> {
    let local_s = at.as_second() + i64::from(zone.to_offset(at).seconds());
    let past_the_hour_s = local_s.rem_euclid(HOUR_S);
    let full_hour = jiff::Timestamp::from_second(at.as_second() + HOUR_S - past_the_hour_s).ok()?;
    match change_after(zone, at) {
        Some(change) => Some(change.min(full_hour)),
        None => Some(full_hour),
    }
}

/// The first clock change after `at`.
fn change_after(zone: &TimeZone, at: jiff::Timestamp) -> Option<jiff::Timestamp> {
    let offset = zone.to_offset(at);
    // A transition can leave the offset as it is, for example if only the zone's abbreviation changes.
    let change = zone.following(at).find(|transition| transition.offset() != offset)?;
    Some(change.timestamp())
}

/// How far before `from` the search for boundaries starts: two of the longest windows, plus a margin for clock changes.
/// For example, two months have at most 62 days. `None` for periods without boundaries.
fn look_back(every: Period) -> Option<SignedDuration> {
    let seconds = match every {
        Period::Second | Period::Minute => return None,
        Period::Hour => 3 * HOUR_S,
        Period::Day => 4 * DAY_S,
        Period::Week => 16 * DAY_S,
        Period::Month => 64 * DAY_S,
        Period::Year => 734 * DAY_S,
    };
    Some(SignedDuration::from_secs(seconds))
}

/// Converts from cluster time. `None` beyond the year 9999.
fn instant(at: Timestamp) -> Option<jiff::Timestamp> {
    jiff::Timestamp::from_millisecond(i64::try_from(at.0).ok()?).ok()
}

/// Converts to cluster time, clamping instants before 1970 to 0.
fn timestamp(at: jiff::Timestamp) -> Timestamp {
    Timestamp(u64::try_from(at.as_millisecond()).unwrap_or(0))
}

#[cfg(test)]
#[path = "calendar_test.rs"]
mod tests;
