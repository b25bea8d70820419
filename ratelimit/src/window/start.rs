//! A custom start for calendar windows: a month, day and hour instead of the period's first midnight. It is appended to
//! the time zone name, so it is stored with the budget. For example, `Europe/Berlin@4-15T9` means April 15 at 09:00.

use std::fmt;

use jiff::ToSpan as _;
use jiff::civil::Date;

use super::fixed::Period;

/// Separates the time zone from the start. No time zone name contains it.
pub const START_SEPARATOR: char = '@';

/// A point within a period. Fields that do not apply to the period are ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Start {
    /// The month of the year, 1 to 12.
    pub month: i8,
    /// The day of the month, 1 to 31, clamped to the month's last day. For weeks, 1 (Monday) to 7.
    pub day: i8,
    /// The local hour, 0 to 23.
    pub hour: i8,
}

impl Default for Start {
    fn default() -> Self {
        Self { month: 1, day: 1, hour: 0 }
    }
}

impl Start {
    /// Appends this start to a time zone name, unless it is the default.
    pub fn append_to(self, zone: &str) -> String {
        if self == Self::default() { zone.to_owned() } else { format!("{zone}{START_SEPARATOR}{self}") }
    }

    /// Splits a name into time zone and start. `None` if the name is malformed.
    pub(super) fn split(name: &str) -> Option<(&str, Self)> {
        let Some((zone, start)) = name.split_once(START_SEPARATOR) else {
            return Some((name, Self::default()));
        };
        let (month, rest) = start.split_once('-')?;
        let (day, hour) = rest.split_once('T')?;
        let start = Self { month: month.parse().ok()?, day: day.parse().ok()?, hour: hour.parse().ok()? };
        let is_valid = (1..=12).contains(&start.month)
            && (1..=31).contains(&start.day)
            && (0..=23).contains(&start.hour);
        // Each start has one spelling, so that equal windows have equal names.
        let is_canonical = start.append_to(zone) == name;
        if is_valid && is_canonical { Some((zone, start)) } else { None }
    }

    /// The date on which the window starts, in the period whose first day is `first`.
    pub(super) fn date(self, every: Period, first: Date) -> Option<Date> {
        match every {
            Period::Second | Period::Minute | Period::Hour | Period::Day => Some(first),
            Period::Week => first.checked_add(i64::from(self.day - 1).days()).ok(),
            Period::Month => day_of(first, first.month(), self.day),
            Period::Year => day_of(first, self.month, self.day),
        }
    }
}

/// The date with this month and day in the year of `first`. `day` is clamped to the last day of the month.
fn day_of(first: Date, month: i8, day: i8) -> Option<Date> {
    let month = Date::new(first.year(), month, 1).ok()?;
    Date::new(month.year(), month.month(), day.min(month.days_in_month())).ok()
}

impl fmt::Display for Start {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}T{}", self.month, self.day, self.hour)
    }
}
