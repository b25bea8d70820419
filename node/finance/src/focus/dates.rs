//! Reads times, including the local formats in which spreadsheets save them.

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
/// The numbers that are read that way: the years 2009 to 2091.
const SERIAL_DAYS: std::ops::Range<f64> = 40_000.0..70_000.0;

/// A UTC hour, counted from 1970-01-01.
pub(super) type Hour = u32;

/// Reads the times of one column. It caches the last one, because neighboring rows mostly have the same time.
#[derive(Default)]
pub(super) struct Times {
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
        ref both => choose(both, &readings(split_hour(first_of_month).0)).ok_or(AMBIGUOUS)?,
    };
    DateTime::from(date).checked_add(hour.hours()).map_err(|_| A_DATE)
}

/// Chooses between the two readings of a date, by those of the first day of a month in the same format.
fn choose(both: &[Date], first_of_month: &[Date]) -> Option<Date> {
    let order = first_of_month.iter().position(|date| date.day() == 1)?;
    if first_of_month.len() == both.len() {
        return Some(both[order]);
    }
    // `1/1/2026` shows no order. The reading in that month, or else in the month before, is the likely one.
    let month = first_of_month[order];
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

/// The dates that a text can mean. Of two, the one with the month first comes first.
fn readings(text: &str) -> Vec<Date> {
    let parts: Vec<&str> = text.split(['/', '.', '-', ' ', ',']).filter(|part| !part.is_empty()).collect();
    let month_named = |part: &&str| {
        let start = part.get(..3)?.to_ascii_lowercase();
        MONTHS.into_iter().zip(1..).find(|(name, _)| *name == start).map(|(_, month)| month)
    };
    // A weekday's name has no digits, and is skipped like a month's.
    let numbers: Vec<i16> = parts.iter().filter_map(|part| part.parse().ok()).collect();
    let orders = match (parts.iter().find_map(month_named), numbers.as_slice()) {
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
    orders.into_iter().filter_map(date).filter(|date| date.year() >= 1970).collect()
}
