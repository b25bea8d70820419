//! Aggregates rows into the result lines of a query.

use std::cmp::{Ordering, Reverse};
use std::hash::BuildHasher as _;
use std::hint::black_box;
use std::ops::Range;

use hashbrown::{DefaultHashBuilder, HashMap, HashTable};
use tollgate_ratelimit::ledger::rows::{Entry, Texts};

use super::Query;
use crate::figures::{Figures, NAMES};
use crate::volume::{Consumers, Flat};

/// Terminates each group value of a line. This byte never occurs in UTF-8.
const END: u8 = 0xff;

/// One line of a query result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    values: Box<[u8]>,
    /// The start (inclusive) and end (exclusive) hour, if the query groups by period.
    pub hours: (u32, u32),
    /// The start hour of the line's newest row.
    pub last_hour: u32,
    /// The summed counters.
    pub figures: Figures,
}

pub(crate) struct Sums<'q> {
    query: &'q Query,
    heads: Vec<Head>,
    /// The group values of all lines, concatenated.
    values: Vec<u8>,
    /// One vector per counter, indexed by line. Most counters are 0 in all rows and allocate nothing.
    figures: [Vec<i64>; NAMES.len()],
    places: HashTable<usize>,
    hasher: DefaultHashBuilder,
    /// Caches the period that contains each hour.
    periods: HashMap<u32, (u32, u32)>,
    /// Rows awaiting line lookup, with their hashes. Their group values are in `buffer`.
    staged: Vec<(u64, Head)>,
    buffer: Vec<u8>,
    pub(super) is_coarse: bool,
}

/// A line without its counters.
struct Head {
    values: Range<usize>,
    hours: (u32, u32),
    last_hour: u32,
}

impl Line {
    /// The group values, one per `group_by` field.
    pub fn values(&self) -> impl Iterator<Item = &str> {
        let values = self.values.split_inclusive(|byte| *byte == END);
        values.map(|value| std::str::from_utf8(&value[..value.len() - 1]).unwrap_or_default())
    }
}

impl<'q> Sums<'q> {
    pub(crate) fn new(query: &'q Query) -> Self {
        Self {
            query,
            heads: Vec::new(),
            values: Vec::new(),
            figures: Default::default(),
            staged: Vec::new(),
            places: HashTable::new(),
            hasher: DefaultHashBuilder::default(),
            periods: HashMap::new(),
            buffer: Vec::new(),
            is_coarse: false,
        }
    }

    /// Adds the entries that match the query. Returns false if `entries` is empty.
    pub(super) fn add(&mut self, entries: &[Entry], consumers: &Consumers) -> bool {
        for Flat { texts, hours, figures } in entries.iter().map(|entry| consumers.flat(entry)) {
            if self.query.filters.iter().all(|filter| filter.takes(texts[filter.field.column() as usize]))
                && self.stage(&texts, hours)
            {
                let line = self.place()[0];
                for (at, more) in figures.0.into_iter().enumerate().filter(|(_, more)| *more != 0) {
                    self.add_figure(at, [(line, more)]);
                }
            }
        }
        !entries.is_empty()
    }

    /// Stages a row that has passed the filters. Returns false if the row is outside the time range.
    pub(crate) fn stage(&mut self, texts: &Texts<'_>, (first, end): (u32, u32)) -> bool {
        let Self { query, staged, hasher, periods, buffer, is_coarse, .. } = self;
        if !query.overlaps((first, end)) {
            return false;
        }
        *is_coarse |= first < query.hours.0 || query.hours.1 < end;
        let hours = query.period.map_or((0, 0), |period| {
            let around = *periods.entry(first).or_insert_with(|| period.around(first, &query.zone));
            *is_coarse |= end > around.1;
            if end > around.1 { (first, end) } else { around }
        });
        let from = buffer.len();
        for field in &query.group_by {
            buffer.extend_from_slice(field.value(texts[field.column() as usize]).as_bytes());
            buffer.push(END);
        }
        staged.push((
            hasher.hash_one((&buffer[from..], hours)),
            Head { values: from..buffer.len(), hours, last_hour: first },
        ));
        true
    }

    /// Finds or creates the line of each staged row and returns the line indexes. A million lines do not fit in the CPU
    /// cache, and one lookup causes four dependent cache misses. Each step therefore runs for all rows before the next,
    /// so that the misses overlap.
    pub(crate) fn place(&mut self) -> Vec<usize> {
        let Self { heads, values, places, hasher, staged, buffer, .. } = self;
        let likely: Vec<_> = staged.iter().filter_map(|(hash, _)| places.find(*hash, |_| true)).collect();
        let starts: Vec<usize> = likely.into_iter().map(|at| heads[*at].values.start).collect();
        black_box(starts.into_iter().filter_map(|start| values.get(start)).fold(0, |all, byte| all ^ byte));
        let lines = staged.drain(..).map(|(hash, row)| {
            let text = &buffer[row.values.clone()];
            if let Some(at) = places
                .find(hash, |at| heads[*at].hours == row.hours && values[heads[*at].values.clone()] == *text)
            {
                heads[*at].last_hour = heads[*at].last_hour.max(row.last_hour);
                return *at;
            }
            heads.push(Head { values: values.len()..values.len() + text.len(), ..row });
            values.extend_from_slice(text);
            places.insert_unique(hash, heads.len() - 1, |at| {
                hasher.hash_one((&values[heads[*at].values.clone()], heads[*at].hours))
            });
            heads.len() - 1
        });
        let lines = lines.collect();
        buffer.clear();
        lines
    }

    /// Adds amounts to one counter of the given lines.
    pub(crate) fn add_figure(&mut self, figure: usize, lines: impl IntoIterator<Item = (usize, i64)>) {
        let sums = &mut self.figures[figure];
        sums.resize(self.heads.len(), 0);
        for (line, more) in lines {
            sums[line] = sums[line].saturating_add(more);
        }
    }

    pub(crate) const fn count(&self) -> usize {
        self.heads.len()
    }

    /// The lines, ordered by group values and then by time. With `top`, the most expensive group comes first.
    pub(crate) fn lines(&self) -> impl Iterator<Item = Line> {
        let mut order: Vec<usize> = (0..self.count()).collect();
        order.sort_by(|one, other| self.compare(*one, *other)); // A stable sort exploits the runs from sorted volumes.
        if let Some(top) = self.query.top {
            let mut groups: Vec<&[usize]> =
                order.chunk_by(|one, next| self.values(*one) == self.values(*next)).collect();
            groups.sort_by_cached_key(|group| {
                Reverse(group.iter().map(|line| self.figures(*line).row()).fold(
                    (0, 0),
                    |(cost, tokens), row| {
                        (row.cost_nano_usd.saturating_add(cost), row.usage.total.saturating_add(tokens))
                    },
                ))
            });
            order = groups.into_iter().take(top).flatten().copied().collect();
        }
        order.into_iter().map(|at| {
            let Head { hours, last_hour, .. } = self.heads[at];
            Line { values: self.values(at).into(), hours, last_hour, figures: self.figures(at) }
        })
    }

    fn compare(&self, one: usize, other: usize) -> Ordering {
        // Map the terminator to the lowest byte, so that `a` sorts before `ab`.
        let lowered = |line| self.values(line).iter().map(|byte| byte.wrapping_add(1));
        lowered(one).cmp(lowered(other)).then(self.heads[one].hours.cmp(&self.heads[other].hours))
    }

    fn values(&self, line: usize) -> &[u8] {
        &self.values[self.heads[line].values.clone()]
    }

    fn figures(&self, line: usize) -> Figures {
        Figures(self.figures.each_ref().map(|sums| sums.get(line).copied().unwrap_or(0)))
    }
}
