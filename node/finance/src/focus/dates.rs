//! Reads the times in a billing export, including the local formats in which spreadsheets save them.
//!
//! A date such as `3/4/2026` has two *readings*: March 4 and April 3. The row's `BillingPeriodStart` decides between
//! them, because it has the same format and is known to be the first of a month.

use jiff::civil::{Date, DateTime};
use jiff::tz::Offset;
use jiff::{Timestamp, ToSpan as _};

use crate::reconcile::invoice::whole;

// What an error says was expected.
const A_DATE: &str = "a date such as 2026-11-23 or 2026-11-23T14:00:00Z";
const AMBIGUOUS: &str = "a date whose day and month can be told apart, or the column BillingPeriodStart";
const MONTHS: [&str; 12] =
    ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
/// Spreadsheets store a time as the days since 1899-12-30. This is 1970-01-01 (ECMA-376, part 1, 18.17.4).
const SERIAL_EPOCH: f64 = 25_569.0;
/// A number in this range is read as such a count of days. It covers the years 2009 to 2091.
const SERIAL_DAYS: std::ops::Range<f64> = 40_000.0..70_000.0;

/// A UTC hour, counted from 1970-01-01.
pub(super) type Hour = u32;

/// Reads the times of one column. It caches the last one, because neighboring rows mostly have the same time.
#[derive(Default)]
pub(super) struct Times {
    /// This field and the next are the arguments of the last successful call, and `hour` is its result.
    text: String,
    first_of_month: String,
    hour: Option<Hour>,
}

impl Times {
    /// The hour that contains a time. `first_of_month` is the row's `BillingPeriodStart`, which tells `3/4/2026` from
    /// `4/3/2026`. An error describes what was expected.
    pub(super) fn hour(&mut self, text: &str, first_of_month: &str) -> Result<Hour, &'static str> {
        if let Some(hour) = self.hour
            && self.text == text
            && self.first_of_month == first_of_month
        {
            return Ok(hour);
        }
        let hour = parse(text.trim_end_matches(" UTC"), first_of_month)?;
        *self = Self { text: text.to_owned(), first_of_month: first_of_month.to_owned(), hour: Some(hour) };
        Ok(hour)
    }
}

fn parse(text: &str, first_of_month: &str) -> Result<Hour, &'static str> {
    if let Ok(days) = text.replace(',', ".").parse::<f64>()
        && SERIAL_DAYS.contains(&days)
    {
        let minutes = whole((days - SERIAL_EPOCH) * 24.0 * 60.0);
        return Hour::try_from(minutes / 60).map_err(|_| A_DATE);
    }
    let at = if let Ok(at) = text.parse::<Timestamp>() {
        at
    } else {
        let local = text.parse::<DateTime>().or_else(|_| local_time(text, first_of_month))?;
        Offset::UTC.to_timestamp(local).map_err(|_| A_DATE)?
    };
    Ok(Hour::try_from(at.as_second().div_euclid(3_600)).unwrap_or(0))
}

/// Parses a time in a local format. It is taken to be in UTC.
fn local_time(text: &str, first_of_month: &str) -> Result<DateTime, &'static str> {
    let (date, hour) = split_hour(text);
    let date = match readings(date)[..] {
        [] => return Err(A_DATE),
        [only] => only,
        ref both => {
            let (period_start, _hour) = split_hour(first_of_month);
            choose(both, &readings(period_start)).ok_or(AMBIGUOUS)?
        }
    };
    DateTime::from(date).checked_add(hour.hours()).map_err(|_| A_DATE)
}

/// Chooses between the two readings of a date. `period_start` has the readings of the first day of a month in the same
/// format. For example, `1/3/2026` must be March 1, so the format has the day first.
fn choose(both: &[Date], period_start: &[Date]) -> Option<Date> {
    // Both lists are in the same order, so the index of the correct reading carries over.
    let index = period_start.iter().position(|date| date.day() == 1)?;
    if period_start.len() == both.len() {
        return Some(both[index]);
    }
    // `1/1/2026` has only one reading, and so does not show the format. Prefer the reading that lies in the billing
    // period's month, or else in the month before.
    let month = period_start[index];
    let in_month = |month: Date| both.iter().copied().find(|date| date.first_of_month() == month);
    in_month(month).or_else(|| in_month(month.checked_sub(1.month()).ok()?))
}

/// Splits a text such as `3/4/2026 7:00 PM` into the date and the hour of the day.
fn split_hour(text: &str) -> (&str, i8) {
    let Some((start, rest)) = text.split_once(':') else { return (text, 0) };
    let Some((date, hour)) = start.rsplit_once([' ', 'T']) else { return (text, 0) };
    let hour = hour.parse::<i8>().unwrap_or(0);
    let rest = rest.to_ascii_lowercase();
    if rest.ends_with("pm") {
        (date, hour % 12 + 12)
    } else if rest.ends_with("am") {
        (date, hour % 12)
    } else {
        (date, hour)
    }
}

/// The dates that a text can mean. If there are two, the month-first reading precedes the day-first one.
fn readings(text: &str) -> Vec<Date> {
    let parts: Vec<&str> = text.split(['/', '.', '-', ' ', ',']).filter(|part| !part.is_empty()).collect();
    let month_named = |part: &&str| {
        let start = part.get(..3)?.to_ascii_lowercase();
        MONTHS.into_iter().zip(1..).find(|(name, _)| *name == start).map(|(_, month)| month)
    };
    // This skips the names of months and weekdays.
    let numbers: Vec<i16> = parts.iter().filter_map(|part| part.parse().ok()).collect();
    // Each candidate is (year, month, day).
    let candidates = match (parts.iter().find_map(month_named), numbers.as_slice()) {
        (Some(month), &[year, day]) if year >= 1970 => vec![(year, month, day)],
        (Some(month), &[day, year]) => vec![(year, month, day)],
        (None, &[year, month, day]) if year >= 1970 => vec![(year, month, day)],
        // A date with dots has the day first. With other separators and the year last, both orders are possible.
        (None, &[day, month, year]) if text.contains('.') || day == month => vec![(year, month, day)],
        (None, &[one, other, year]) => vec![(year, one, other), (year, other, one)],
        _ => Vec::new(),
    };
    let date = |(year, month, day): (i16, i16, i16)| {
        let year = if year < 100 { year + 2000 } else { year };
        Date::new(year, month.try_into().ok()?, day.try_into().ok()?).ok()
    };
    candidates.into_iter().filter_map(date).filter(|date| date.year() >= 1970).collect()
}
