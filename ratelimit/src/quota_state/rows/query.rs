//! Sums one table with filters and grouping, for tests and simulations. Nodes answer queries with `tollgate_ledger`,
//! which also reads segments.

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
    /// Requests in rows without a price. Their cost is unknown and not included in `row`.
    pub unpriced_requests: u64,
    /// Operators' corrections.
    pub change: Change,
    /// The period of the newest row in this line. Corrections do not count.
    pub last: Option<TimePeriod>,
    /// The line includes rolled-up rows that are coarser than the query, so it covers more hours than requested: all of
    /// `term`, if set.
    pub coarse: bool,
}

impl Rows {
    /// Runs a query. The result is ordered by consumer, key, model, backend and time.
    pub fn query(&self, query: &Query) -> Vec<Line> {
        query.sum(&self.entries(&mut Cursor::default(), usize::MAX))
    }
}

impl Query {
    /// Sums the matching entries into one line per group.
    pub(super) fn sum(&self, entries: &[Entry]) -> Vec<Line> {
        let is_by = |group: GroupBy| self.group_by.contains(&group);
        let finest_first = [
            (GroupBy::Hour, Granularity::Hour),
            (GroupBy::Day, Granularity::Day),
            (GroupBy::Month, Granularity::Month),
        ];
        let granularity = finest_first.into_iter().find_map(|(group, length)| is_by(group).then_some(length));
        let mut lines: BTreeMap<_, Line> = BTreeMap::new();
        for entry in entries.iter().filter(|entry| self.matches(entry)) {
            let values = entry.values();
            let names = [
                (Column::Consumer, is_by(GroupBy::Consumer) || is_by(GroupBy::Key)),
                (Column::Key, is_by(GroupBy::Key)),
                (Column::Model, is_by(GroupBy::Model)),
                (Column::Backend, is_by(GroupBy::Backend)),
            ];
            let names = names.map(|(column, is_grouped)| is_grouped.then_some(values[column as usize]));
            let term = granularity.map(|granularity| entry.term.within(granularity));
            let line = lines.entry((names, term)).or_insert_with(|| {
                let [consumer, key, model, backend] = names.map(|name| name.map(str::to_owned));
                Line { consumer, key, model, backend, term, ..Line::default() }
            });
            line.row.merge(&entry.row);
            line.change.merge(&entry.change);
            if entry.row.is_unpriced() {
                line.unpriced_requests = line.unpriced_requests.saturating_add(entry.row.requests);
            }
            if !entry.row.is_empty() {
                line.last = line.last.max(Some(entry.term));
            }
            line.coarse |= granularity.is_some_and(|granularity| entry.term.granularity > granularity)
                || entry.term.first_hour < self.since_hour
                || self.until_hour.is_some_and(|until_hour| until_hour < entry.term.end_hour());
        }
        lines.into_values().collect()
    }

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
