//! Usage queries over any period, with filters and grouping. A large table is scanned in steps, so that the writer can
//! run in between.

use std::collections::BTreeMap;
use std::ops::Bound;

use serde::{Deserialize, Serialize};

use super::callers::{Callers, TextId};
use super::names::NameId;
use super::{Change, Grain, Place, Row, Rows, Term};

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
    pub term: Option<Term>,
    /// The settled usage.
    pub row: Row,
    /// Requests in rows without a price. Their cost is unknown and not included in `row`.
    pub unpriced_requests: u64,
    /// Operators' corrections.
    pub change: Change,
    /// The period of the newest row in this line.
    pub last: Option<Term>,
    /// The line includes rolled-up rows that are coarser than the query, so it covers more hours than requested: all of
    /// `term`, if set.
    pub coarse: bool,
}

/// The grouping key of a result line.
type Group = (Option<TextId>, Option<TextId>, Option<NameId>, Option<NameId>, Option<Term>);

/// A query in progress. It counts all usage recorded before it began, and some of the usage recorded since.
#[derive(Debug)]
pub struct Asking {
    query: Query,
    grain: Option<Grain>,
    callers: Callers,
    only: Only,
    lines: BTreeMap<Group, Line>,
    next: Next,
    /// A rollup moves rows, so the scan restarts when this changes.
    folded_on: u32,
}

/// The query's filters, resolved to IDs.
#[derive(Debug, Default)]
struct Only {
    consumer: Option<TextId>,
    model: Option<NameId>,
    backend: Option<NameId>,
}

/// The next phase of the scan, and the last row visited.
#[derive(Clone, Copy, Debug)]
enum Next {
    Names,
    Booked(Option<Place>),
    Changes(Option<Place>),
    Nothing,
}

impl Rows {
    /// Runs a query. The result is ordered by consumer, model, backend and time.
    pub fn query(&self, query: &Query) -> Vec<Line> {
        let mut asking = Asking::new(query.clone());
        while !asking.look(self, usize::MAX) {}
        asking.lines()
    }
}

impl Line {
    fn place(&self) -> ([Option<&str>; 4], Option<Term>) {
        ([&self.consumer, &self.key, &self.model, &self.backend].map(Option::as_deref), self.term)
    }
}

impl Asking {
    /// Starts a scan.
    pub fn new(query: Query) -> Self {
        let finest =
            [(GroupBy::Hour, Grain::Hour), (GroupBy::Day, Grain::Day), (GroupBy::Month, Grain::Month)];
        Self {
            grain: finest.iter().find(|(group, _)| query.group_by.contains(group)).map(|(_, grain)| *grain),
            query,
            callers: Callers::default(),
            only: Only::default(),
            lines: BTreeMap::new(),
            next: Next::Names,
            folded_on: 0,
        }
    }

    /// Scans up to `max` more rows. Every call must pass the same table, which may have grown. Returns true when the
    /// scan is complete.
    pub fn look(&mut self, rows: &Rows, most: usize) -> bool {
        if !self.callers.read(&rows.names, most) {
            return false;
        }
        if self.folded_on != rows.folded_on {
            (self.folded_on, self.next) = (rows.folded_on, Next::Names);
            self.lines.clear();
        }
        self.next = match self.next {
            Next::Names => self.only(rows).map_or(Next::Nothing, |only| {
                self.only = only;
                Next::Booked(None)
            }),
            Next::Booked(after) => {
                let add = |line: &mut Line, place: &Place, row: &Row| {
                    line.row.merge(row);
                    line.last = line.last.max(Some(place.term));
                    if row.is_unpriced() {
                        line.unpriced_requests = line.unpriced_requests.saturating_add(row.requests);
                    }
                };
                let last = self.sum((&rows.booked, after), most, add);
                last.map_or(Next::Changes(None), |last| Next::Booked(Some(last)))
            }
            Next::Changes(after) => {
                let add = |line: &mut Line, _: &Place, change: &Change| line.change.merge(change);
                let last = self.sum((&rows.changes, after), most, add);
                last.map_or(Next::Nothing, |last| Next::Changes(Some(last)))
            }
            Next::Nothing => Next::Nothing,
        };
        matches!(self.next, Next::Nothing)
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
        lines.sort_by(|one, other| one.place().cmp(&other.place()));
        lines
    }

    /// `None` if a filter names a value that no row has.
    fn only(&self, rows: &Rows) -> Option<Only> {
        let Query { consumer, model, backend, .. } = &self.query;
        let number = |name: &Option<String>| match name {
            Some(name) => rows.names.known(name).map(Some),
            None => Some(None),
        };
        Some(Only {
            consumer: match consumer {
                Some(name) => Some(self.callers.known(name)?),
                None => None,
            },
            model: number(model)?,
            backend: number(backend)?,
        })
    }

    /// Adds up to `max` more entries to their lines. Returns the last one visited, or `None` at the end of the table.
    fn sum<T>(
        &mut self,
        (table, after): (&BTreeMap<Place, T>, Option<Place>),
        most: usize,
        add: impl Fn(&mut Line, &Place, &T),
    ) -> Option<Place> {
        let (mut last, mut seen) = (None, 0);
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        for (place, entry) in table.range((from, Bound::Unbounded)).take(most) {
            (last, seen) = (Some(*place), seen + 1);
            if let Some(line) = self.line(place) {
                add(line, place, entry);
            }
        }
        last.filter(|_| seen == most)
    }

    /// The result line for a row. `None` if the query excludes the row.
    fn line(&mut self, place: &Place) -> Option<&mut Line> {
        let (first_hour, end_hour) = (place.term.first_hour, place.term.end_hour());
        let (since_hour, until_hour) = (self.query.since_hour, self.query.until_hour.unwrap_or(u32::MAX));
        let (consumer, key) = self.callers.parts(place.consumer);
        let named = self.only.consumer.is_none_or(|only| only == consumer)
            && self.only.model.is_none_or(|only| only == place.model)
            && self.only.backend.is_none_or(|only| only == place.backend);
        if !named || end_hour <= since_hour || until_hour <= first_hour {
            return None;
        }
        let is_by = |group: GroupBy| self.query.group_by.contains(&group);
        let by = |group: GroupBy, id| is_by(group).then_some(id);
        let group = (
            (is_by(GroupBy::Consumer) || is_by(GroupBy::Key)).then_some(consumer),
            is_by(GroupBy::Key).then_some(key),
            by(GroupBy::Model, place.model),
            by(GroupBy::Backend, place.backend),
            self.grain.map(|grain| place.term.within(grain)),
        );
        let longer = self.grain.is_some_and(|grain| place.term.grain > grain);
        let line = self.lines.entry(group).or_default();
        line.coarse |= longer || first_hour < since_hour || until_hour < end_hour;
        Some(line)
    }
}
