//! UTC days, the unit of time in which invoices and the ledger are compared.

use std::ops::Range;

use jiff::civil::Date;
use jiff::{Timestamp, tz::Offset};

/// The seconds of a day.
pub(crate) const DAY_S: i64 = 86_400;

/// A UTC day, counted from 1970-01-01.
pub type Day = u32;

/// The day that contains a time.
pub fn day_of(at: Timestamp) -> Day {
    Day::try_from(at.as_second().div_euclid(DAY_S)).unwrap_or(0)
}

/// The start of a day.
pub fn start_of(day: Day) -> Timestamp {
    Timestamp::from_second(i64::from(day) * DAY_S).unwrap_or(Timestamp::MAX)
}

/// A day as a date.
pub fn date_of(day: Day) -> Date {
    Offset::UTC.to_datetime(start_of(day)).date()
}

/// The first day of the month that contains a day.
pub fn first_of_month(day: Day) -> Day {
    day - Day::from(date_of(day).day().unsigned_abs() - 1)
}

/// The days of the month that contains a day.
pub fn month_of(day: Day) -> Range<Day> {
    let first = first_of_month(day);
    first..first.saturating_add(date_of(day).days_in_month().unsigned_abs().into())
}

/// The current day.
pub fn today() -> Day {
    tollgate_runtime::clock::unix_hour(tollgate_runtime::clock::unix_ms()) / 24
}
