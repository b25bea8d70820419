//! Assigns rows to billing periods and days.
//!
//! A row belongs to the invoice of its `BillingPeriodStart`, whenever the usage took place. A period need not start at
//! midnight UTC: Google's start at midnight Pacific time.

use std::ops::Range;

use super::columns::{Column, Record};
use super::dates::{Hour, Times};
use crate::reconcile::invoice::{Day, first_of_month};

/// The number of most recent days whose costs may still change. Azure's costs can take 72 hours to appear, and those of
/// the other clouds less.
const OPEN_DAYS: Day = 3;
/// No time zone is further ahead of UTC.
const MAX_ZONE_HOURS: Hour = 14;

/// A parser for each of the time columns.
#[derive(Default)]
pub(super) struct Calendar {
    charge_starts: Times,
    charge_ends: Times,
    period_starts: Times,
    period_ends: Times,
}

/// The day and the billing period that a row is booked to.
#[derive(Clone, Copy)]
pub(super) struct When {
    /// The day on which the row counts: `charge_day` or, if that is outside the billing period, the period's nearest
    /// day.
    pub(super) day: Day,
    /// The UTC day of `ChargePeriodStart`.
    pub(super) charge_day: Day,
    /// Whether the charge is from before its billing period.
    pub(super) is_late: bool,
    /// The first day of the month whose invoice has the row.
    pub(super) month: Day,
    period_start: Option<Hour>,
    period_end: Option<Hour>,
}

/// The time that some rows cover.
pub(super) struct Coverage {
    first_day: Day,
    last_day: Day,
    /// The start of the earliest billing period and the end of the latest. `None` if a row lacks them.
    hours: Option<[Hour; 2]>,
    /// The end of the latest billing period that any row states, or 0 if none does.
    latest_end: Hour,
}

impl Calendar {
    pub(super) fn when(&mut self, record: &Record<'_>) -> Result<When, String> {
        // The second argument of `hour` is a first of a month, which shows whether `3/4/2026` has the day first. A
        // billing period starts and ends on such a day, so its bounds serve as their own reference.
        let start_text = record.get(Column::BillingPeriodStart);
        let end_text = record.get(Column::BillingPeriodEnd);
        let period_start = self.period_starts.hour(start_text, start_text).ok();
        let period_end = self.period_ends.hour(end_text, end_text).ok();
        // Ignore an end that is not after the start.
        let period_end = period_end.filter(|end| period_start.is_none_or(|start| *end > start));
        let charge_hour = self.charge_starts.hour(record.get(Column::ChargePeriodStart), start_text);
        let charge_hour =
            charge_hour.map_err(|expected| record.invalid(Column::ChargePeriodStart, expected))?;

        // Move the charge into its billing period.
        let first_hour = period_start.unwrap_or(0);
        let last_hour = period_end.map_or(Hour::MAX, |end| end.saturating_sub(1));
        let hour = charge_hour.min(last_hour).max(first_hour);
        // East of UTC, a period starts in the last UTC hours of the previous month.
        let hour_in_month = period_start.map_or(hour, |start| start + MAX_ZONE_HOURS);
        Ok(When {
            day: hour / 24,
            charge_day: charge_hour / 24,
            is_late: charge_hour / 24 < hour / 24,
            month: first_of_month(hour_in_month / 24),
            period_start,
            period_end,
        })
    }

    /// Whether a charge goes on for more than a day.
    pub(super) fn spans_days(&mut self, record: &Record<'_>, when: When) -> bool {
        let end = self
            .charge_ends
            .hour(record.get(Column::ChargePeriodEnd), record.get(Column::BillingPeriodStart));
        end.is_ok_and(|end| end / 24 > when.charge_day + 1)
    }
}

impl When {
    fn hours(self) -> Option<[Hour; 2]> {
        Some([self.period_start?, self.period_end?])
    }
}

impl Coverage {
    pub(super) fn of(when: When) -> Self {
        let latest_end = when.period_end.unwrap_or(0);
        Self { first_day: when.day, last_day: when.day, hours: when.hours(), latest_end }
    }

    pub(super) fn extend(&mut self, when: When) {
        self.first_day = self.first_day.min(when.day);
        self.last_day = self.last_day.max(when.day);
        self.latest_end = self.latest_end.max(when.period_end.unwrap_or(0));
        let both = self.hours.zip(when.hours());
        self.hours =
            both.map(|([start, end], [other_start, other_end])| [start.min(other_start), end.max(other_end)]);
    }

    pub(super) const fn hours(&self) -> Option<[Hour; 2]> {
        self.hours
    }

    /// The days from the first row to the end of the billing period, but not past today. Every day with a row is
    /// included.
    pub(super) fn days(&self, today: Day) -> Range<Day> {
        // A period may end in the middle of a UTC day. Include that day only if the exact hours are known, because the
        // comparison would otherwise count the ledger's usage of the whole day.
        let end = if self.hours.is_some() { self.latest_end.div_ceil(24) } else { self.latest_end / 24 };
        self.first_day..end.min(today + 1).max(self.last_day + 1)
    }

    /// The first day whose costs may be incomplete.
    pub(super) fn open_from(&self, today: Day) -> Day {
        // The export's date is not recorded. If its rows stop before the end of the billing period, it was made on the
        // day after the last row.
        let is_partial = self.last_day + 1 < self.latest_end / 24;
        let exported_on = if is_partial { today.min(self.last_day + 1) } else { today };
        exported_on.saturating_sub(OPEN_DAYS)
    }
}
