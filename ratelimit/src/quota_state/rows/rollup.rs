//! Rolls up old rows once a day: hours into days, days into months and months into years. Only complete periods are
//! rolled up, and totals do not change. Late usage for a rolled-up hour creates a new hourly row, which is rolled up
//! the next day.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::period::month_number;
use super::{Change, Granularity, MAX_ROWS, Row, RowId, Rows, TimePeriod};

/// Hours in a UTC day.
const DAY_HOURS: u32 = 24;

/// How long rows keep each granularity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    /// Days to keep hourly rows, counted from the end of their day. A table that is more than half full keeps only
    /// today's.
    pub days_of_hours: u32,
    /// Days to keep daily rows, counted from the end of their month.
    pub keep_days: u32,
    /// Months to keep monthly rows, counted from the end of their year.
    pub keep_months: u32,
}

impl Default for Retention {
    /// Keeps hours for a week and months for five years. Days are kept for over a year, so that a month can be compared
    /// with the same month a year earlier.
    fn default() -> Self {
        Self { days_of_hours: 7, keep_days: 400, keep_months: 60 }
    }
}

impl Retention {
    /// The period that a row belongs in as of `today`, in days since 1970. `term` is the period that it covers now.
    fn target_period(self, term: TimePeriod, today: u32) -> TimePeriod {
        let ended_days_ago = |term: TimePeriod, days: u32| {
            let due = (term.end_hour() / DAY_HOURS).checked_add(days);
            due.is_some_and(|due| due <= today)
        };

        let year = term.within(Granularity::Year);
        let this_month = month_number(today.saturating_mul(DAY_HOURS));
        let months_since_year = this_month.checked_sub(month_number(year.end_hour()));
        let are_months_expired = months_since_year.is_some_and(|months| months >= self.keep_months);
        // A year is merged only when both its daily and its monthly rows have expired.
        if ended_days_ago(year, self.keep_days) && are_months_expired {
            return year;
        }
        let month = term.within(Granularity::Month);
        if ended_days_ago(month, self.keep_days) {
            return month;
        }
        let day = term.within(Granularity::Day);
        if ended_days_ago(day, self.days_of_hours) { day } else { term }
    }
}

impl Rows {
    /// Rolls up the rows that are old as of `today`. A second call on the same day does nothing.
    pub fn roll_up(&mut self, today: u32, retention: Retention) {
        if self.is_archived || today <= self.rolled_up_on {
            return;
        }
        self.rolled_up_on = today;

        let is_crowded = self.settled.len() > MAX_ROWS / 2;
        let days_of_hours = if is_crowded { 0 } else { retention.days_of_hours };
        let retention = Retention { days_of_hours, ..retention };
        roll_up_table(&mut self.settled, Row::merge, |term| retention.target_period(term, today));
        roll_up_table(&mut self.changes, Change::merge, |term| retention.target_period(term, today));
    }
}

/// Merges each entry of `table` into the entry for the period that `target` assigns to it.
fn roll_up_table<T: Default>(
    table: &mut BTreeMap<RowId, T>,
    merge: fn(&mut T, &T),
    target: impl Fn(TimePeriod) -> TimePeriod,
) {
    let old: Vec<_> = table.extract_if(.., |row_id, _| target(row_id.term) != row_id.term).collect();
    for (row_id, entry) in old {
        // At most one row is inserted per row removed, so the table does not grow.
        let rolled_up = RowId { term: target(row_id.term), ..row_id };
        merge(table.entry(rolled_up).or_default(), &entry);
    }
}
