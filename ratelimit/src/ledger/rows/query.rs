//! Usage queries over any period, with filters and grouping. A large table is scanned in steps, so that the writer can
//! run in between.

use std::collections::BTreeMap;
use std::ops::Bound;

use serde::{Deserialize, Serialize};

use super::callers::{Callers, TextId};
use super::names::NameId;
use super::{Change, Granularity, Row, RowId, Rows, TimePeriod};

/// A dimension to group by. Rows are summed over all other dimensions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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
    /// The period of the newest row in this line.
    pub last: Option<TimePeriod>,
    /// The line includes rolled-up rows that are coarser than the query, so it covers more hours than requested: all of
    /// `term`, if set.
    pub coarse: bool,
}

/// The grouping key of a result line.
type GroupKey = (Option<TextId>, Option<TextId>, Option<NameId>, Option<NameId>, Option<TimePeriod>);

/// A query in progress. It counts all usage recorded before it began, and some of the usage recorded since.
#[derive(Debug)]
pub struct QueryScan {
    query: Query,
    granularity: Option<Granularity>,
    callers: Callers,
    filters: Filters,
    lines: BTreeMap<GroupKey, Line>,
    phase: ScanPhase,
    /// A rollup moves rows, so the scan restarts when this changes.
    rolled_up_on: u32,
}

/// The query's filters, resolved to IDs.
#[derive(Debug, Default)]
struct Filters {
    consumer: Option<TextId>,
    model: Option<NameId>,
    backend: Option<NameId>,
}

/// The next phase of the scan, and the last row visited.
#[derive(Clone, Copy, Debug)]
enum ScanPhase {
    Names,
    Settled(Option<RowId>),
    Changes(Option<RowId>),
    Done,
}

impl Rows {
    /// Runs a query. The result is ordered by consumer, model, backend and time.
    pub fn query(&self, query: &Query) -> Vec<Line> {
        let mut scan = QueryScan::new(query.clone());
        while !scan.step(self, usize::MAX) {}
        scan.lines()
    }
}

impl Line {
    fn sort_key(&self) -> ([Option<&str>; 4], Option<TimePeriod>) {
        ([&self.consumer, &self.key, &self.model, &self.backend].map(Option::as_deref), self.term)
    }
}

impl QueryScan {
    /// Starts a scan.
    pub fn new(query: Query) -> Self {
        let finest = [
            (GroupBy::Hour, Granularity::Hour),
            (GroupBy::Day, Granularity::Day),
            (GroupBy::Month, Granularity::Month),
        ];
        Self {
            granularity: finest
                .iter()
                .find(|(group, _)| query.group_by.contains(group))
                .map(|(_, granularity)| *granularity),
            query,
            callers: Callers::default(),
            filters: Filters::default(),
            lines: BTreeMap::new(),
            phase: ScanPhase::Names,
            rolled_up_on: 0,
        }
    }

    /// Scans up to `max` more rows. Every call must pass the same table, which may have grown. Returns true when the
    /// scan is complete.
    pub fn step(&mut self, rows: &Rows, max: usize) -> bool {
        if !self.callers.read(&rows.names, max) {
            return false;
        }
        if self.rolled_up_on != rows.rolled_up_on {
            (self.rolled_up_on, self.phase) = (rows.rolled_up_on, ScanPhase::Names);
            self.lines.clear();
        }
        self.phase = match self.phase {
            ScanPhase::Names => self.resolve_filters(rows).map_or(ScanPhase::Done, |filters| {
                self.filters = filters;
                ScanPhase::Settled(None)
            }),
            ScanPhase::Settled(after) => {
                let add = |line: &mut Line, row_id: &RowId, row: &Row| {
                    line.row.merge(row);
                    line.last = line.last.max(Some(row_id.term));
                    if row.is_unpriced() {
                        line.unpriced_requests = line.unpriced_requests.saturating_add(row.requests);
                    }
                };
                let last = self.sum((&rows.settled, after), max, add);
                last.map_or(ScanPhase::Changes(None), |last| ScanPhase::Settled(Some(last)))
            }
            ScanPhase::Changes(after) => {
                let add = |line: &mut Line, _: &RowId, change: &Change| line.change.merge(change);
                let last = self.sum((&rows.changes, after), max, add);
                last.map_or(ScanPhase::Done, |last| ScanPhase::Changes(Some(last)))
            }
            ScanPhase::Done => ScanPhase::Done,
        };
        matches!(self.phase, ScanPhase::Done)
    }

    /// The result, once the scan is complete.
    pub fn lines(self) -> Vec<Line> {
        let Self { callers, lines, .. } = self;
        let text = |id: Option<TextId>| id.map(|id| callers.text(id).to_owned());
        let name = |id: Option<NameId>| id.map(|id| callers.name(id).to_owned());
        let mut lines: Vec<_> = lines
            .into_iter()
            .map(|((consumer, key, model, backend, term), line)| Line {
                consumer: text(consumer),
                key: text(key),
                model: name(model),
                backend: name(backend),
                term,
                ..line
            })
            .collect();
        lines.sort_by(|one, other| one.sort_key().cmp(&other.sort_key()));
        lines
    }

    /// `None` if a filter names a value that no row has.
    fn resolve_filters(&self, rows: &Rows) -> Option<Filters> {
        let Query { consumer, model, backend, .. } = &self.query;
        let number = |name: &Option<String>| match name {
            Some(name) => rows.names.lookup(name).map(Some),
            None => Some(None),
        };
        Some(Filters {
            consumer: match consumer {
                Some(name) => Some(self.callers.lookup(name)?),
                None => None,
            },
            model: number(model)?,
            backend: number(backend)?,
        })
    }

    /// Adds up to `max` more entries to their lines. Returns the last one visited, or `None` at the end of the table.
    fn sum<T>(
        &mut self,
        (table, after): (&BTreeMap<RowId, T>, Option<RowId>),
        max: usize,
        add: impl Fn(&mut Line, &RowId, &T),
    ) -> Option<RowId> {
        let (mut last, mut visited) = (None, 0);
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        for (row_id, entry) in table.range((from, Bound::Unbounded)).take(max) {
            (last, visited) = (Some(*row_id), visited + 1);
            if let Some(line) = self.line(row_id) {
                add(line, row_id, entry);
            }
        }
        last.filter(|_| visited == max)
    }

    /// The result line for a row. `None` if the query excludes the row.
    fn line(&mut self, row_id: &RowId) -> Option<&mut Line> {
        let (first_hour, end_hour) = (row_id.term.first_hour, row_id.term.end_hour());
        let (since_hour, until_hour) = (self.query.since_hour, self.query.until_hour.unwrap_or(u32::MAX));
        let (consumer, key) = self.callers.parts(row_id.consumer);
        let is_match = self.filters.consumer.is_none_or(|filter| filter == consumer)
            && self.filters.model.is_none_or(|filter| filter == row_id.model)
            && self.filters.backend.is_none_or(|filter| filter == row_id.backend);
        if !is_match || end_hour <= since_hour || until_hour <= first_hour {
            return None;
        }
        let is_by = |group: GroupBy| self.query.group_by.contains(&group);
        let by = |group: GroupBy, id| is_by(group).then_some(id);
        let group = (
            (is_by(GroupBy::Consumer) || is_by(GroupBy::Key)).then_some(consumer),
            is_by(GroupBy::Key).then_some(key),
            by(GroupBy::Model, row_id.model),
            by(GroupBy::Backend, row_id.backend),
            self.granularity.map(|granularity| row_id.term.within(granularity)),
        );
        let longer = self.granularity.is_some_and(|granularity| row_id.term.granularity > granularity);
        let line = self.lines.entry(group).or_default();
        line.coarse |= longer || first_hour < since_hour || until_hour < end_hour;
        Some(line)
    }
}
