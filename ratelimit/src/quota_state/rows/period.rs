//! The time period that a row covers: a UTC hour, or a day, month or year after a rollup.

use std::fmt;

use jiff::ToSpan as _;
use jiff::civil::{Date, date};
use serde::{Deserialize, Serialize};

const EPOCH: Date = date(1970, 1, 1);
const DAY_HOURS: u32 = 24;
/// The last hour of 9999-12-31. Later hours are clamped to it.
const LAST_HOUR: u32 = 2_932_897 * DAY_HOURS - 1;

/// The length of a period, finest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Granularity {
    /// An hour.
    Hour,
    /// A day.
    Day,
    /// A calendar month.
    Month,
    /// A calendar year.
    Year,
}

/// A calendar period in UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TimePeriod {
    /// The first hour, counted from 1970-01-01.
    pub first_hour: u32,
    /// The period's length.
    pub granularity: Granularity,
}

impl TimePeriod {
    /// The period that contains `hour`.
    pub fn of(granularity: Granularity, hour: u32) -> Self {
        let hour = hour.min(LAST_HOUR);
        let first_hour = match granularity {
            Granularity::Hour => hour,
            Granularity::Day => hour - hour % DAY_HOURS,
            Granularity::Month => first_hour_of(date_of(hour).first_of_month()),
            Granularity::Year => first_hour_of(date_of(hour).first_of_year()),
        };
        Self { first_hour, granularity }
    }

    /// The enclosing period of the given `granularity`, or `self` if it is already at least that long.
    #[must_use]
    pub fn within(self, granularity: Granularity) -> Self {
        if granularity <= self.granularity { self } else { Self::of(granularity, self.first_hour) }
    }

    /// The first hour after the period.
    pub fn end_hour(self) -> u32 {
        let first = self.first_hour.min(LAST_HOUR);
        match self.granularity {
            Granularity::Hour => first + 1,
            Granularity::Day => first - first % DAY_HOURS + DAY_HOURS,
            Granularity::Month => first_hour_of(date_of(first).last_of_month()) + DAY_HOURS,
            Granularity::Year => first_hour_of(date_of(first).last_of_year()) + DAY_HOURS,
        }
    }
}

/// Months since the year 0.
pub(super) fn month_number(hour: u32) -> u32 {
    let date = date_of(hour.min(LAST_HOUR));
    u32::from(date.year().unsigned_abs()) * 12 + u32::from(date.month().unsigned_abs()) - 1
}

impl fmt::Display for TimePeriod {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let first = self.first_hour.min(LAST_HOUR);
        let day = date_of(first);
        match self.granularity {
            Granularity::Hour => write!(f, "{day}T{:02}:00Z", first % DAY_HOURS),
            Granularity::Day => write!(f, "{day}"),
            Granularity::Month => write!(f, "{:04}-{:02}", day.year(), day.month()),
            Granularity::Year => write!(f, "{:04}", day.year()),
        }
    }
}

/// The date that contains `hour`.
fn date_of(hour: u32) -> Date {
    EPOCH.checked_add(i64::from(hour / DAY_HOURS).days()).expect("hours are clamped to the year 9999")
}

fn first_hour_of(day: Date) -> u32 {
    u32::try_from(day.duration_since(EPOCH).as_hours()).expect("no date is before 1970")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[rustfmt::skip]
    fn periods_follow_the_calendar() {
        let rows = [
            (Granularity::Hour,  0,             "1970-01-01T00:00Z", 0,              1,              "the first hour"),
            (Granularity::Hour,  19_782 * 24 + 13, "2024-02-29T13:00Z", 19_782 * 24 + 13, 19_782 * 24 + 14, "any other"),
            (Granularity::Day,   23,            "1970-01-01",        0,              24,             "the first day's last"),
            (Granularity::Month, 0,             "1970-01",           0,              31 * 24,        "January"),
            (Granularity::Year,  365 * 24 - 1,  "1970",              0,              365 * 24,       "its last hour"),
            (Granularity::Day,   19_782 * 24,   "2024-02-29",        19_782 * 24,    19_783 * 24,    "a leap day"),
            (Granularity::Month, 19_782 * 24,   "2024-02",           19_754 * 24,    19_783 * 24,    "29 days"),
            (Granularity::Year,  19_782 * 24,   "2024",              19_723 * 24,    20_089 * 24,    "366 days"),
            (Granularity::Hour,  u32::MAX,      "9999-12-31T23:00Z", LAST_HOUR,      LAST_HOUR + 1,  "the calendar ends"),
            (Granularity::Day,   u32::MAX,      "9999-12-31",        LAST_HOUR - 23, LAST_HOUR + 1,  "with its last day"),
            (Granularity::Year,  u32::MAX,      "9999",              2_932_532 * 24, LAST_HOUR + 1,  "and its last year"),
        ];
        for (granularity, hour, shown, first_hour, end_hour, why) in rows {
            let term = TimePeriod::of(granularity, hour);
            assert_eq!((term.to_string().as_str(), term.first_hour, term.end_hour()), (shown, first_hour, end_hour), "{why}");
            assert_eq!(term.within(Granularity::Hour), term, "a term is never made finer: {why}");
        }
        let damaged = TimePeriod { first_hour: u32::MAX, granularity: Granularity::Month };
        assert_eq!(damaged.end_hour(), LAST_HOUR + 1, "what no one writes is still read");
        assert_eq!(damaged.to_string(), "9999-12");
    }

    #[test]
    fn periods_are_contiguous() {
        for granularity in [Granularity::Hour, Granularity::Day, Granularity::Month, Granularity::Year] {
            let mut hour = 0;
            while hour < 40_000 * DAY_HOURS {
                let term = TimePeriod::of(granularity, hour);
                assert_eq!(
                    (term.first_hour, TimePeriod::of(granularity, term.end_hour() - 1)),
                    (hour, term),
                    "{term}"
                );
                hour = term.end_hour();
            }
        }
    }
}
