//! Sums one table with filters and grouping, for tests and simulations. Nodes answer queries with `tollgate_ledger`,
//! which also reads segments.
//!
//! The table has one row of usage per consumer, model, backend and hour. Old rows are *rolled up*, that is, merged into
//! one row per day, month or year. An `Entry` is a row with its names, its period (`term`) and the operators'
//! corrections to it.

use std::collections::BTreeMap;

use super::{Change, Column, Cursor, Entry, Granularity, Row, Rows, TimePeriod};

/// A dimension to group by. Rows are summed over all other dimensions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupBy {
    /// By consumer.
    Consumer,
    /// By consumer and key.
    Key,
    /// By requested model.
    Model,
    /// By the backend that responded.
    Backend,
    /// By UTC hour.
    Hour,
    /// By UTC day, unless `Hour` is also given.
    Day,
    /// By UTC month, unless a shorter period is also given.
    Month,
}

/// A usage query.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Query {
    /// The start of the range, in hours since 1970-01-01.
    pub since_hour: u32,
    /// The exclusive end of the range. `None` means no end.
    pub until_hour: Option<u32>,
    /// Only this consumer.
    pub consumer: Option<String>,
    /// Only this model.
    pub model: Option<String>,
    /// Only this backend.
    pub backend: Option<String>,
    /// The dimensions to group the result by.
    pub group_by: Vec<GroupBy>,
}

/// One line of a query result. Dimensions that are not grouped by are `None`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Line {
    /// The consumer.
    pub consumer: Option<String>,
    /// The API key name. Empty if there was no key or it is unknown.
    pub key: Option<String>,
    /// The model.
    pub model: Option<String>,
    /// The backend.
    pub backend: Option<String>,
    /// The period, at the requested granularity or coarser if the rows were rolled up.
    pub term: Option<TimePeriod>,
    /// The settled usage.
    pub row: Row,
    /// Requests in rows without a price. They are counted in `row`, but their cost is unknown and missing from it.
    pub unpriced_requests: u64,
    /// Operators' corrections.
    pub change: Change,
    /// The period of the newest row in this line. Corrections do not count.
    pub last: Option<TimePeriod>,
    /// The line includes usage from outside the requested hours or period, because a rolled-up row cannot be split. For
    /// example, a query for one hour of a day that was rolled up returns the whole day.
    pub coarse: bool,
}

impl Rows {
    /// Runs a query. The result is ordered by consumer, key, model, backend and time.
    pub fn query(&self, query: &Query) -> Vec<Line> {
        let all_entries = self.entries(&mut Cursor::default(), usize::MAX);
        query.sum(&all_entries)
    }
}

impl Line {
    fn add_entry(&mut self, entry: &Entry) {
        self.row.merge(&entry.row);
        self.change.merge(&entry.change);
        if entry.row.is_unpriced() {
            self.unpriced_requests = self.unpriced_requests.saturating_add(entry.row.requests);
        }
        // An entry with an empty row has only a correction.
        if !entry.row.is_empty() && self.last.is_none_or(|last| last <= entry.term) {
            self.last = Some(entry.term);
        }
    }
}

impl Query {
    /// Sums the matching entries into one line per group.
    pub(super) fn sum(&self, entries: &[Entry]) -> Vec<Line> {
        let is_by = |group: GroupBy| self.group_by.contains(&group);
        let granularity = self.granularity();
        let mut lines: BTreeMap<_, Line> = BTreeMap::new();
        for entry in entries.iter().filter(|entry| self.matches(entry)) {
            let values = entry.values();
            // Find the line for this entry. A dimension that is not grouped by is `None`, so its values share a line.
            let name_if = |is_grouped: bool, column: Column| is_grouped.then_some(values[column as usize]);
            let consumer = name_if(is_by(GroupBy::Consumer) || is_by(GroupBy::Key), Column::Consumer);
            let key = name_if(is_by(GroupBy::Key), Column::Key);
            let model = name_if(is_by(GroupBy::Model), Column::Model);
            let backend = name_if(is_by(GroupBy::Backend), Column::Backend);
            // The enclosing period of the requested length, or the entry's own period if that is longer.
            let term = granularity.map(|granularity| entry.term.within(granularity));
            let line = lines.entry((consumer, key, model, backend, term)).or_insert_with(|| Line {
                consumer: consumer.map(str::to_owned),
                key: key.map(str::to_owned),
                model: model.map(str::to_owned),
                backend: backend.map(str::to_owned),
                term,
                ..Line::default()
            });

            line.add_entry(entry);
            line.coarse |= self.is_too_coarse(entry.term, granularity);
        }
        lines.into_values().collect()
    }

    /// Whether a row's period is longer than the requested `granularity`, or extends beyond the requested hours.
    fn is_too_coarse(&self, term: TimePeriod, granularity: Option<Granularity>) -> bool {
        let is_too_long = granularity.is_some_and(|granularity| term.granularity > granularity);
        let starts_earlier = term.first_hour < self.since_hour;
        let ends_later = self.until_hour.is_some_and(|until_hour| until_hour < term.end_hour());
        is_too_long || starts_earlier || ends_later
    }

    /// The shortest period that the query groups by.
    fn granularity(&self) -> Option<Granularity> {
        if self.group_by.contains(&GroupBy::Hour) {
            Some(Granularity::Hour)
        } else if self.group_by.contains(&GroupBy::Day) {
            Some(Granularity::Day)
        } else if self.group_by.contains(&GroupBy::Month) {
            Some(Granularity::Month)
        } else {
            None
        }
    }

    /// Whether an entry passes the filters and overlaps the time range.
    fn matches(&self, entry: &Entry) -> bool {
        let values = entry.values();
        let passes =
            |filter: Option<&str>, column: Column| filter.is_none_or(|name| name == values[column as usize]);
        passes(self.consumer.as_deref(), Column::Consumer)
            && passes(self.model.as_deref(), Column::Model)
            && passes(self.backend.as_deref(), Column::Backend)
            && self.since_hour < entry.term.end_hour()
            && self.until_hour.is_none_or(|until_hour| entry.term.first_hour < until_hour)
    }
}
